//! What a plan can say: one step, or one reason to wait.

pub use super::recovery_step::RecoveryStep;
use super::wait::Wait;
use crate::facts::{Exclusions, Peer, Roster};
use crate::founding::{Founding, Permit};
use crate::ids::{ClusterId, ConfigurationIndex, MemberId, PodId, Pool};

/// The outcome of a pass.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    /// Do this, then look again.
    Act(Step),
    /// Nothing can be done; this is why.
    Wait(Wait),
    /// Everything is as the spec says.
    Settled,
}

impl Decision {
    /// The token of the singleton's candidate that this sends to the back of the queue.
    #[must_use]
    pub const fn requeued_token(&self) -> Option<i64> {
        if let Self::Act(Step::Requeue { token, .. }) = self { Some(*token) } else { None }
    }
}

/// One change, which is safe to repeat: the register and the roster change by compare-and-set, the rest is idempotent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Ask for another number of pods; their volumes are not touched.
    SetPods {
        /// The StatefulSet.
        pool: Pool,
        /// How many are asked for now.
        from: u8,
        /// How many are wanted.
        to: u8,
    },
    /// Change the register, if it still says `expected`.
    WriteFounding {
        /// What it said when this was decided.
        expected: Founding,
        /// What it shall say.
        next: Founding,
    },
    /// Have the snapshot file of [`Facts::restore`](crate::facts::Facts::restore) brought to an empty disk, by `Admin.Stage`.
    ///
    /// The caller starts what brings it and says in the next facts how far that is; it may take longer than a pass.
    Stage {
        /// The pod.
        pod: PodId,
        /// The member id of its disk: a disk that took its place needs the file anew.
        member: MemberId,
    },
    /// Have an empty disk drop its staged file: the cluster begins without one.
    Unstage {
        /// The pod.
        pod: PodId,
        /// The member id of its disk.
        member: MemberId,
    },
    /// Tell the founder to found: with the staged file that the permit names, or empty if it names none.
    Found {
        /// The founder.
        pod: PodId,
        /// The permit.
        permit: Permit,
        /// The initial roster.
        roster: Roster,
        /// How the initial members are reached.
        seeds: Vec<Peer>,
        /// How many revisions after the file's the cluster begins, or after revision 1 without a file; 0: the sidecar's default.
        revision_bump: i64,
        /// The keys of the file that the cluster does not get.
        exclude: Exclusions,
    },
    /// Tell a disk to forget a cluster that was never formed.
    Abandon {
        /// The pod.
        pod: PodId,
        /// The cluster.
        cluster: ClusterId,
    },
    /// Tell the leader that clients may be served.
    Form {
        /// The leader.
        pod: PodId,
        /// The cluster.
        cluster: ClusterId,
    },
    /// Write the whole roster, if the configuration is still the expected one.
    Admit {
        /// The leader.
        pod: PodId,
        /// The cluster.
        cluster: ClusterId,
        /// The configuration that this was decided on.
        expected: ConfigurationIndex,
        /// The target set.
        roster: Roster,
    },
    /// Move the leadership away from a member that is about to be restarted.
    Transfer {
        /// The leader.
        pod: PodId,
        /// The cluster.
        cluster: ClusterId,
        /// The pod that shall lead.
        to: PodId,
    },
    /// Have a voter verify its files, before another member's volume is deleted.
    Scrub {
        /// The voter's pod.
        pod: PodId,
    },
    /// Give a member whose disk is damaged or unreachable an empty one; it rejoins under a new id.
    ReplaceVolume {
        /// The pod.
        pod: PodId,
        /// Its node is lost: no kubelet would confirm the pod's end, so it is not waited for.
        lost_node: bool,
    },
    /// Restart a pod with the configuration that the spec asks for.
    RestartPod {
        /// The pod.
        pod: PodId,
    },
    /// Send a singleton's candidate to the back of the queue. If it runs the program, the next candidate takes over.
    Requeue {
        /// Its pod, which keeps running.
        pod: PodId,
        /// Its token, so that a repeated step does not reach its next run.
        token: i64,
    },
    /// A step that only a recovery takes.
    Recover(RecoveryStep),
}

impl Step {
    /// The StatefulSet that is changed, or whose pod is changed or called.
    #[must_use]
    pub const fn pool(&self) -> Pool {
        match self {
            Self::SetPods { pool, .. } => *pool,
            Self::Stage { pod, .. }
            | Self::Unstage { pod, .. }
            | Self::Found { pod, .. }
            | Self::Abandon { pod, .. }
            | Self::Form { pod, .. }
            | Self::Admit { pod, .. }
            | Self::Transfer { pod, .. }
            | Self::Scrub { pod }
            | Self::ReplaceVolume { pod, .. }
            | Self::RestartPod { pod }
            | Self::Requeue { pod, .. }
            | Self::Recover(RecoveryStep::ForceDelete { pod } | RecoveryStep::StagePrevious { pod, .. }) => {
                pod.pool
            }
            Self::WriteFounding { .. }
            | Self::Recover(RecoveryStep::Record(_) | RecoveryStep::Verify { .. }) => Pool::Main,
        }
    }

    /// Whether it ends a pod or a program, or deletes a volume: the caller must then be sure that no other operator decides for this cluster.
    #[must_use]
    pub fn is_disruptive(&self) -> bool {
        match self {
            Self::ReplaceVolume { .. } | Self::RestartPod { .. } | Self::Requeue { .. } => true,
            Self::Recover(step) => matches!(step, RecoveryStep::ForceDelete { .. }),
            Self::SetPods { from, to, .. } => *to < *from,
            Self::WriteFounding { .. }
            | Self::Stage { .. }
            | Self::Unstage { .. }
            | Self::Found { .. }
            | Self::Abandon { .. }
            | Self::Form { .. }
            | Self::Admit { .. }
            | Self::Scrub { .. }
            | Self::Transfer { .. } => false,
        }
    }
}

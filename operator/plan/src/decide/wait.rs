//! What a cluster waits for, and whether only a person can end that.

use std::time::Duration;

use super::by_hand::ByHand;
use super::words::{brief, list, named, plural};
use crate::facts::MemberPhase;
use crate::ids::{ClusterId, MemberId};
use crate::rollout::STANDBY_READY_FOR;

/// Why nothing is done; the texts go into the status, for people.
///
/// The name of a variant is a condition reason, so renaming one changes the API.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, strum::EnumDiscriminants, strum::VariantNames)]
#[strum_discriminants(
    name(WaitReason),
    derive(strum::IntoStaticStr),
    doc = "A [`Wait`] without its details."
)]
pub enum Wait {
    /// `spec.paused`.
    #[error("spec.paused is true: nothing is changed")]
    Paused,
    /// Founding needs every pod's answer.
    #[error("waiting for {} to respond: bootstrap needs every pod, because an unreachable one may hold an existing cluster", pods.join(", "))]
    PodsSilent {
        /// The silent ones.
        pods: Vec<String>,
    },
    /// A pod is neither empty nor a member of anything that could be adopted.
    #[error(
        "{pod} is {phase:?} and belongs to no cluster that could be adopted; give it an empty volume to bootstrap a new cluster"
    )]
    NotEmpty {
        /// The pod.
        pod: String,
        /// Its phase.
        phase: MemberPhase,
    },
    /// The volumes carry the mark of a cluster, but no member reports it.
    #[error("the PVCs of {} belong to cluster {cluster}, but no member reports it, so no new cluster is bootstrapped. Do not delete them: an interrupted recovery leaves the data on the volumes, and `kubectl outrigger quorum` shows how to get it back", pods.join(", "))]
    VolumesCarryCluster {
        /// The cluster.
        cluster: ClusterId,
        /// The pods whose volumes say so.
        pods: Vec<String>,
    },
    /// Members report several clusters and the register does not say which is meant.
    #[error(
        "members report several clusters ({}) and status.founding names none; wipe the volumes of those that are not wanted",
        list(clusters)
    )]
    ConflictingClusters {
        /// The clusters.
        clusters: Vec<ClusterId>,
    },
    /// A cluster that was never formed is reported, but not who founded it.
    #[error(
        "members report cluster {cluster}, which was never initialized, and none knows its bootstrap member; wipe their volumes to bootstrap again"
    )]
    UnknownFounder {
        /// The cluster.
        cluster: ClusterId,
    },
    /// The founder's disk refuses the cluster.
    #[error(
        "{pod} has abandoned cluster {cluster}, which it was chosen to bootstrap; wipe its volume to bootstrap again"
    )]
    FounderAbandoned {
        /// The founder.
        pod: String,
        /// The cluster.
        cluster: ClusterId,
    },
    /// The founder is given the snapshot that the cluster begins with.
    #[error("{pod} is receiving the snapshot to restore: {snapshot}")]
    Staging {
        /// The founder.
        pod: String,
        /// Which snapshot.
        snapshot: String,
    },
    /// A person brings the snapshot that the cluster begins with.
    #[error(
        "waiting for the snapshot to restore: upload it with `kubectl outrigger upload {cluster} -f FILE`, or copy a running etcd with `kubectl outrigger migrate`"
    )]
    AwaitsUpload {
        /// The RaftCluster's name.
        cluster: String,
    },
    /// The snapshot that the cluster shall begin with cannot be had or read.
    #[error("bootstrap is blocked, because the snapshot {snapshot} cannot be restored: {problem}")]
    RestoreFailed {
        /// Which snapshot.
        snapshot: String,
        /// Why, in the words of whoever brings it.
        problem: String,
    },
    /// A restore was begun, its founder's disk was lost, and the spec names no snapshot any more.
    #[error(
        "cluster {cluster} was being restored from a snapshot, its bootstrap member's volume was lost, and the spec no longer names a snapshot: \
         no empty cluster is bootstrapped in its place"
    )]
    RestoreRemoved {
        /// The cluster that was given up.
        cluster: ClusterId,
    },
    /// A recovery is in progress.
    #[error("recovering: {step}")]
    Recovering {
        /// What it waits for.
        step: String,
    },
    /// A recovery cannot go on without a person.
    #[error("the recovery is blocked: {why}")]
    RecoveryBlocked {
        /// The cause and the remedy.
        why: String,
    },
    /// A pod halted on a fault.
    #[error("{pod} halted: {}", brief(fault))]
    PodFaulted {
        /// The pod.
        pod: String,
        /// The fault, in its words.
        fault: String,
    },
    /// The initial voters are joining.
    #[error(
        "bootstrapping cluster {cluster}: {reported} of {needed} needed voters have applied the final configuration"
    )]
    Forming {
        /// The cluster.
        cluster: ClusterId,
        /// How many have.
        reported: usize,
        /// How many are needed.
        needed: usize,
    },
    /// A pod holds another cluster's data.
    #[error(
        "{pod} holds data of cluster {found}, which served clients; this cluster is {ours}: move that data away or wipe the volume"
    )]
    ForeignCluster {
        /// The pod.
        pod: String,
        /// Its cluster.
        found: ClusterId,
        /// The recorded one.
        ours: ClusterId,
    },
    /// Too few voters answer.
    #[error(
        "no quorum, so writes fail: {answering} of the {needed} required voters reachable{}{}",
        named("unreachable", silent),
        named("without the cluster's data", empty)
    )]
    QuorumSilent {
        /// How many answer.
        answering: usize,
        /// How many are needed.
        needed: usize,
        /// The pods that do not answer.
        silent: Vec<String>,
        /// Pods that answer without this cluster's data: only their old volumes, or the silent pods, can restore the quorum.
        empty: Vec<String>,
    },
    /// A quorum answers; nobody leads.
    #[error("a quorum is reachable ({answering} voters), but no leader is elected yet")]
    NoLeader {
        /// How many answer.
        answering: usize,
    },
    /// A quorum answers, but all of its members are drained: they vote and never campaign.
    #[error(
        "no voter can become leader: {} drained, which lasts until a restart: restart {first}",
        plural(pods),
        first = pods.first().map_or("it", String::as_str)
    )]
    AllDrained {
        /// The drained pods.
        pods: Vec<String>,
    },
    /// A joint configuration has to be left first.
    #[error("a membership change is in flight")]
    ConfigurationChanging,
    /// The present configuration is not yet on a majority's disks.
    #[error("{reported} of {needed} needed voters have persisted the current configuration")]
    ConfigurationNotDurable {
        /// How many have.
        reported: usize,
        /// How many are needed.
        needed: usize,
    },
    /// The voters are not changed while one that stays is not in step.
    #[error("not scaling while {} of the remaining voters {} not in sync: repair first", pods.join(", "), if pods.len() == 1 { "is" } else { "are" })]
    ScaleRefused {
        /// The pods that are silent, behind or not matched.
        pods: Vec<String>,
    },
    /// Rostered voters that do not vote yet, or learners that are not members yet.
    #[error("{}", super::words::joining(pods, absent))]
    Joining {
        /// Those that respond.
        pods: Vec<String>,
        /// Those whose pod does not exist or does not respond.
        absent: Vec<String>,
    },
    /// Members that the roster dropped and the configuration still has.
    #[error("{} leaving the configuration", plural(pods))]
    Leaving {
        /// The names.
        pods: Vec<String>,
    },
    /// The configuration has a member whose name nobody reports.
    #[error("the configuration has member {member}, whose name the leader does not report yet")]
    UnknownMember {
        /// Its id.
        member: MemberId,
    },
    /// Members that are silent, behind or not matched by the leader while there is nothing else to do.
    #[error("{} not in sync", plural(pods))]
    MembersUnwell {
        /// The names.
        pods: Vec<String>,
    },
    /// A faulted member, or one whose node is lost, is replaced later.
    #[error("{pod} {}; its volume is replaced if this lasts for {} s (spec.repair.unhealthyAfter)", brief(fault), after.as_secs())]
    RepairLater {
        /// The pod.
        pod: String,
        /// What happened to it, phrased to follow the pod's name.
        fault: String,
        /// The whole time that it is given: the time left would change the status every second.
        after: Duration,
    },
    /// Only a person may replace the volume of this member, which is faulted or whose node is lost.
    #[error("{pod} {}; {why}", brief(fault))]
    RepairByHand {
        /// The pod.
        pod: String,
        /// What happened to it, phrased to follow the pod's name.
        fault: String,
        /// Why the operator does not replace it.
        why: ByHand,
    },
    /// A member is neither removed nor replaced while a voter that stays has unrepaired damage.
    #[error(
        "{} kept, and may have the only intact copy of a value that is damaged on {}: if the repair does not finish, start the missing \
         members, or see what `outrigger lost list` advises",
        plural(kept),
        pods.join(", ")
    )]
    CopiesNeeded {
        /// The pods whose volumes would be given up.
        kept: Vec<String>,
        /// The voters with damage.
        pods: Vec<String>,
    },
    /// A volume that keeps failing is replaced once the other voters have verified their copies.
    #[error("the volume of {pod} keeps failing, and is replaced after the scrub of {}", pods.join(", "))]
    Scrubbing {
        /// The pod with that volume.
        pod: String,
        /// The voters whose scrub is not complete.
        pods: Vec<String>,
    },
    /// An application's volume ties a pod to a lost node.
    #[error("{advice}")]
    VolumePinned {
        /// What a person must decide.
        advice: String,
    },
    /// A member has committed entries that an elected leader contradicts: the others may have lost acknowledged writes.
    #[error(
        "{pod} has data that the other members contradict, and may be the only one to have it: no volume is replaced \
         until you have saved it; it {}",
        brief(fault)
    )]
    Diverged {
        /// The pod.
        pod: String,
        /// What happened to it, phrased to follow the pod's name.
        fault: String,
    },
    /// A member's data is whole, and its sidecar cannot read it.
    #[error(
        "{pod} has data that its sidecar, version {version}, cannot read: its volume is kept; name the newer image in \
         spec.sidecar.image{}; it {}",
        newer.as_ref().map(|newer| format!(" (others run version {newer})")).unwrap_or_default(),
        brief(fault)
    )]
    SidecarTooOld {
        /// The pod.
        pod: String,
        /// What happened to it, phrased to follow the pod's name.
        fault: String,
        /// The version of its sidecar.
        version: String,
        /// Another version that other members run, if there is one.
        newer: Option<String>,
    },
    /// Sidecars are from before the previous release.
    #[error(
        "{} on version {version}, which is too old for a rolling update: remove or update spec.sidecar.image if it is set, set \
         spec.hibernated to true, wait until the pods are gone, and set it to false",
        plural(pods)
    )]
    ColdUpgradeNeeded {
        /// The names.
        pods: Vec<String>,
        /// The version of the first.
        version: String,
    },
    /// A faulted member cannot be replaced without losing the quorum.
    #[error(
        "{pod} {}; its volume is kept: {answering} other voters are available and a quorum needs {needed}",
        brief(fault)
    )]
    RepairRefused {
        /// The pod.
        pod: String,
        /// What happened to it, phrased to follow the pod's name.
        fault: String,
        /// How many others are in step; without a leader, how many answer.
        answering: usize,
        /// How many are needed.
        needed: usize,
    },
    /// `spec.hibernated`, and no pods are wanted.
    #[error("spec.hibernated is true: no pods run; the volumes stay, and the members come back with them")]
    Hibernated,
    /// Hibernation waits for an archiver that works, but is behind.
    #[error("the pods stop once the archiver has caught up; to stop them now, remove spec.backup.continuous")]
    ArchiverCatchingUp,
    /// Outdated pods are restarted when fewer other clusters restart theirs.
    #[error(
        "the rolling update is queued: the limit of concurrent rollouts is reached (the operator's --rolls-at-once)"
    )]
    RollQueued,
    /// A restarted pod shows that the present template may not work: no other pod gets it.
    #[error(
        "the rolling update is stopped: {} not ready with the new template; fix or revert the spec, or set \
         spec.updateStrategy.activeStandby if only one pod is meant to be ready",
        plural(pods)
    )]
    RestartedNotReady {
        /// The names.
        pods: Vec<String>,
    },
    /// Updated pods are not ready yet, and nothing in them has failed.
    #[error("the rolling update waits until {} ready with the new template", plural(pods))]
    RestartedStarting {
        /// The names.
        pods: Vec<String>,
    },
    /// Exactly one pod is ready, and it is too early to tell whether the others are standbys.
    #[error(
        "only one pod is ready: the rolling update waits up to a minute to see whether the application is active/standby; set \
         spec.updateStrategy.activeStandby to skip this"
    )]
    ObservingReadiness,
    /// Updated pods have not been ready for long enough.
    #[error("the rolling update continues when {} has been ready for spec.minReadySeconds", pods.join(", "))]
    MinReadySeconds {
        /// The names.
        pods: Vec<String>,
    },
    /// A scale-down would remove the application's leader, which the operator cannot move.
    #[error(
        "the scale-down would remove {leader}, which leads the application: switch the application over to a pod that stays, or revert \
         the scale-down; {bypass}"
    )]
    RemovesApplicationLeader {
        /// The leader's pod.
        leader: String,
        /// How to go ahead without waiting.
        bypass: String,
    },
    /// A pod or a volume stays while the application has no ready leader.
    #[error("{step} waits until the application has a ready leader; {bypass}")]
    NoApplicationLeader {
        /// The step that waits.
        step: String,
        /// How to go ahead without waiting.
        bypass: String,
    },
    /// A pod or a volume stays while other pods are not ready.
    #[error("{step} waits until {} ready; {bypass}", plural(pods))]
    OtherPodsNotReady {
        /// The step that waits.
        step: String,
        /// The names.
        pods: Vec<String>,
        /// How to go ahead without waiting.
        bypass: String,
    },
    /// A pod that a scale-down has removed still runs.
    #[error("{step} waits until {pod} has terminated; {bypass}")]
    PodTerminating {
        /// The step that waits.
        step: String,
        /// The terminating pod.
        pod: String,
        /// How to go ahead without waiting.
        bypass: String,
    },
    /// No pod is restarted while the application may be promoting it.
    #[error("the application has no ready leader: the rolling update waits up to a minute for a failover")]
    AwaitingFailover,
    /// The application's leader is restarted once the other pods can take over.
    #[error(
        "{leader} leads the application and restarts last, once {} up to date and ready for {} s; {bypass}",
        plural(pods),
        STANDBY_READY_FOR.as_secs()
    )]
    ApplicationLeaderLast {
        /// The leader's pod.
        leader: String,
        /// The pods that it waits for.
        pods: Vec<String>,
        /// How to go ahead without waiting.
        bypass: String,
    },
    /// A singleton's working version is kept until the new one has proven itself.
    #[error(
        "the pods of the previous version are kept until the new one has run, passed its probes and stayed up for {} s; it is given up if \
         it exits, or is not ready {} s after its start",
        stays_up.as_secs(),
        deadline.as_secs()
    )]
    TryingNewVersion {
        /// `spec.singleton.progressDeadlineSeconds`.
        deadline: Duration,
        /// How long it must stay up.
        stays_up: Duration,
    },
    /// A singleton's new version has failed, and the previous one has taken over again.
    #[error(
        "the rolling update is stopped and the previous version is kept, because in {pod} the new one {problem}: fix or revert the spec, \
         or delete {pod} to try again"
    )]
    NewVersionFailed {
        /// The pod that has the new version.
        pod: String,
        /// What happened, phrased to follow "the new version".
        problem: String,
    },
    /// Not all pods are stopped, or the only one, while volumes vanish with them.
    #[error(
        "the PVCs of {} were deleted, and the data is lost when the pods stop: move it to new volumes first, by restarting one \
         pod at a time, each once all are in sync (scale a single member to spec.replicas: 3 first)",
        pods.join(", ")
    )]
    VolumesTerminating {
        /// The names.
        pods: Vec<String>,
    },
    /// Only a person restarts the outdated pods.
    #[error(
        "{} outdated; spec.updateStrategy.type is OnDelete: delete the pods manually, one at a time, each once all members are in sync",
        plural(pods)
    )]
    RestartByHand {
        /// The names.
        pods: Vec<String>,
    },
}

impl Wait {
    /// Every value that [`Wait::reason`] can return.
    pub const REASONS: &'static [&'static str] = <Self as strum::VariantNames>::VARIANTS;

    /// Whether only a person can end it: the condition `Stalled`.
    #[must_use]
    pub fn needs_a_person(&self) -> bool {
        match self {
            Self::NotEmpty { .. }
            | Self::VolumesCarryCluster { .. }
            | Self::ConflictingClusters { .. }
            | Self::UnknownFounder { .. }
            | Self::FounderAbandoned { .. }
            | Self::RestoreFailed { .. }
            | Self::RestoreRemoved { .. }
            | Self::RecoveryBlocked { .. }
            | Self::PodFaulted { .. }
            | Self::ForeignCluster { .. }
            | Self::AllDrained { .. }
            | Self::RepairByHand { .. }
            | Self::VolumePinned { .. }
            | Self::Diverged { .. }
            | Self::SidecarTooOld { .. }
            | Self::ColdUpgradeNeeded { .. }
            | Self::RepairRefused { .. }
            | Self::RemovesApplicationLeader { .. }
            | Self::NewVersionFailed { .. }
            | Self::VolumesTerminating { .. } => true,
            // Even if all silent pods came back, they would not complete the quorum.
            Self::QuorumSilent { answering, needed, silent, .. } => answering + silent.len() < *needed,
            Self::Paused
            | Self::Hibernated
            | Self::ArchiverCatchingUp
            | Self::PodsSilent { .. }
            | Self::Staging { .. }
            | Self::Recovering { .. }
            | Self::AwaitsUpload { .. }
            | Self::Forming { .. }
            | Self::NoLeader { .. }
            | Self::ConfigurationChanging
            | Self::ConfigurationNotDurable { .. }
            | Self::ScaleRefused { .. }
            | Self::Joining { .. }
            | Self::Leaving { .. }
            | Self::UnknownMember { .. }
            | Self::MembersUnwell { .. }
            | Self::RepairLater { .. }
            | Self::CopiesNeeded { .. }
            | Self::Scrubbing { .. }
            | Self::RollQueued
            | Self::RestartedNotReady { .. }
            | Self::RestartedStarting { .. }
            | Self::ObservingReadiness
            | Self::MinReadySeconds { .. }
            | Self::NoApplicationLeader { .. }
            | Self::OtherPodsNotReady { .. }
            | Self::PodTerminating { .. }
            | Self::AwaitingFailover
            | Self::TryingNewVersion { .. }
            | Self::ApplicationLeaderLast { .. }
            | Self::RestartByHand { .. } => false,
        }
    }

    /// One CamelCase word, for a condition's reason.
    #[must_use]
    pub fn reason(&self) -> &'static str {
        WaitReason::from(self).into()
    }
}

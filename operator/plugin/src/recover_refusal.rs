//! Why `kubectl outrigger recover` did not replace the cluster.

/// Each text says what to do next.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The cluster was never bootstrapped.
    #[error(
        "neither the status nor a PVC names a cluster, so there is nothing to recover; see the condition Ready"
    )]
    NoCluster,
    /// The spec keeps the operator from acting, or the members from responding.
    #[error("spec.{0} is true; set it to false, and run this command again")]
    Stopped(&'static str),
    /// `--lost` names something else than a pod.
    #[error("--lost {0}: the cluster has no pod of this name")]
    UnknownPod(String),
    /// `--lost` names a member that responds.
    #[error("--lost {0}: this member responds with its data; leave it out")]
    NotLost(String),
    /// Nothing is wrong.
    #[error(
        "a quorum of the voters responds, so there is nothing to recover; to roll back, use --from-backup"
    )]
    HasQuorum,
    /// Enough volumes exist.
    #[error("the quorum can return without any loss: bring back {missing} of {}", pods.join(", "))]
    CanReturn {
        /// How many more voters are needed.
        missing: usize,
        /// The voters that may still have their data.
        pods: Vec<String>,
    },
    /// A volume that cannot be read now may be the most up to date.
    #[error("{} may have newer data than the members that respond; bring that back first", .0.join(", "))]
    MayBeNewer(Vec<String>),
    /// A pod may have to be force-deleted.
    #[error("{} may still run without responding; try again, or power the node off and add --lost {}", .0.join(", "), .0.join(","))]
    MayRun(Vec<String>),
    /// Stopping the pods deletes volumes, which `--yes` does not cover.
    #[error("the PVCs {} are terminating, and their data is deleted when the pods stop; save it, and confirm without --yes", .0.join(", "))]
    Terminating(Vec<String>),
    /// Only a backup is left.
    #[error("no voter has readable data")]
    NoData,
    /// The only data would vanish with its pods.
    #[error("the PVCs of {} are terminating, so stopping the pods would delete their data", .0.join(", "))]
    SurvivorsDeleted(Vec<String>),
    /// A refusal, and the command that is accepted instead.
    #[error("{cause}.\nTo replace the cluster anyway, {remedy}")]
    Instead {
        /// Why this command is refused.
        cause: Box<Refusal>,
        /// What to run.
        remedy: String,
    },
    /// The keys to exclude are invalid, or nobody has chosen them.
    #[error("{0}")]
    Exclusions(String),
    /// `--users` without a backup or a point.
    #[error(
        "--users needs a backup or a point, because a member's volume has only its own users: leave it out"
    )]
    UsersWithoutSource,
    /// The backup cannot be used.
    #[error(
        "--from-backup {name}: {problem}; `kubectl get rbk -o wide` lists the backups and the keys of their files"
    )]
    Backup {
        /// The RaftBackup or the file.
        name: String,
        /// What is wrong with it.
        problem: String,
    },
    /// The answer was not the cluster's name.
    #[error("not confirmed, so nothing was changed; --yes skips the question")]
    NotConfirmed,
    /// Somebody else was faster.
    #[error(
        "a different recovery was requested in the meantime; run this command without options to follow it, or with --cancel"
    )]
    Concurrent,
    /// There is nothing to cancel.
    #[error(
        "no recovery is in progress or has set a responding pod's data aside, and a complete one cannot be canceled"
    )]
    NothingToCancel,
    /// The request was not processed.
    #[error(
        "the operator did not start the recovery, so the request was withdrawn; check that the operator runs, and that it and the CRD are up to date"
    )]
    NotStarted,
    /// The operator refused, or found that the quorum can return.
    #[error("the cluster was not replaced: {0}")]
    Kept(String),
    /// The recovery waits for a person.
    #[error(
        "{0}\nRun this command again to follow the recovery, or add --cancel to go back to the old cluster."
    )]
    Blocked(String),
}

//! The reasons of conditions.
//!
//! A stored condition keeps its reason as a string, because a newer operator may have written one that is not listed here.

use outrigger_plan::decide::Wait;
pub use outrigger_plan::decide::WaitReason;
use strum::VariantNames as _;

/// The reason of a condition. The name of a variant is what users see, so renaming one changes the API.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::IntoStaticStr, strum::VariantNames)]
#[allow(missing_docs, reason = "docs/reference/conditions.md explains each reason, which a test checks")]
pub enum Reason {
    /// A reason that the plan also gives. Users see the name of the inner variant.
    #[strum(transparent)]
    Wait(WaitReason),
    ApplicationCrashing,
    ArchiveBehind,
    ArchiverUnavailable,
    Archiving,
    AuthDisabled,
    AuthEnabled,
    AuthNotInSpec,
    AuthRequired,
    BackupComplete,
    BackupFailed,
    BackupOverdue,
    Behind,
    CertificateExpiring,
    CertificateMissing,
    CertificateNotLoaded,
    CertificateNotRevoked,
    CertificateUnusable,
    CertificateValid,
    CertificatesNotAccepted,
    Changing,
    ClaimsDeleted,
    ClientCertificatesRequired,
    ClientsRefused,
    ClusterNotFound,
    ContainerFailed,
    ContainersNotReady,
    Crashing,
    DiskFull,
    EnabledBeforeRecovery,
    Exited,
    FilesAtRisk,
    FilesBlocked,
    FilesDamaged,
    Gone,
    Growing,
    Hung,
    ImagesDiffer,
    InvalidUser,
    KeysLost,
    LabelFailed,
    LabelRefused,
    LeaderNotAPod,
    LeaderNotReady,
    LeaderSelected,
    LeaderUnconfirmed,
    LocalRun,
    LocalUserHasNoAccess,
    MemoryLimit,
    MemoryLow,
    MigrationUnverified,
    MinorityDiverged,
    MultipleBudgets,
    NameTaken,
    NetworkPoliciesDisabled,
    NetworkPolicy,
    NetworkPolicyNotEnforced,
    NoAuthentication,
    NoBackupYet,
    NoBaseBackup,
    NoLeaderEndpoint,
    NoLeaderKey,
    NoMajorityAgrees,
    NoPeerRecords,
    NoReadyPod,
    NoStandby,
    NodeLost,
    NotConnected,
    NotRestorable,
    OutOfMemory,
    PodOnly,
    PodUnfit,
    PodsStarting,
    ProbesFailing,
    ProgramNotReady,
    ProgressDeadlineExceeded,
    QuotaNearlyUsed,
    Refused,
    RegisterInvalid,
    RepeatedHandovers,
    ReplaceByHand,
    ReplacingVolumes,
    ResultChanged,
    RootHasNoPassword,
    SecretExists,
    SecretInvalid,
    SecretNotFound,
    SecurityIgnored,
    Settled,
    SoleVoter,
    SpecInvalid,
    StateMachinesFailing,
    StateNotSaved,
    StorageClassMissing,
    SyncFailed,
    Synced,
    SyncingUsers,
    TLSNotRequired,
    TwoOperators,
    UnsupportedVersion,
    UserExists,
    UsernameConflict,
    ValueAwaited,
    VerificationFailed,
    VolumeFailing,
    VolumesHadACluster,
    VotersInOneZone,
    VotersNotSpread,
    WaitingForCA,
    WaitingForLeader,
    WaitingForPods,
    WakingUp,
    WritesRefused,
    WrongNames,
}

impl Reason {
    /// The reason as a condition stores it.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        self.into()
    }

    /// Every value that [`Reason::as_str`] can return.
    pub fn names() -> impl Iterator<Item = &'static str> {
        Self::VARIANTS.iter().filter(|name| **name != "Wait").chain(Wait::REASONS).copied()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn each_reason_has_its_own_name() {
        let names = BTreeSet::from_iter(Reason::names());
        assert_eq!(names.len(), Reason::names().count());
        for (reason, name) in [(Reason::Settled, "Settled"), (Reason::Wait(WaitReason::Paused), "Paused")] {
            assert_eq!(reason.as_str(), name);
            assert!(names.contains(name), "{name}");
        }
    }
}

//! The reasons of the Events that the operator emits.

use strum::VariantNames as _;

use super::OperationType;

/// The reason of an Event. The name of a variant is what users see, so renaming one changes the API.
///
/// The Event for a stalled cluster has the reason of its condition instead.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::IntoStaticStr, strum::VariantNames)]
#[allow(missing_docs, reason = "docs/reference/conditions.md explains each Event")]
pub enum EventReason {
    AbandoningBegun,
    AbandoningEnded,
    ApplicationLockedOut,
    ArchiveGap,
    AuthDisabled,
    AuthEnabled,
    AuthReenabled,
    BackupComplete,
    BackupFailed,
    BackupWarning,
    ClientCAReplaced,
    Degraded,
    EvictionsBlocked,
    Formed,
    Founded,
    FounderTold,
    FoundingAbandoned,
    FoundingBegun,
    FoundingEnded,
    LeaderElected,
    LeaderServiceMoved,
    LeadershipTransferred,
    PodForceDeleted,
    PodRestarted,
    PodsScaled,
    QuorumLost,
    QuorumRestored,
    Ready,
    Recovered,
    Recovering,
    RecoveryBegun,
    RecoveryCanceled,
    RecoveryEnded,
    RecoveryRefused,
    RecoveryVerified,
    RegisterWritten,
    RepairBegun,
    RepairEnded,
    Restored,
    RolloutStuck,
    RosterWritten,
    ScaleDownBegun,
    ScaleDownEnded,
    ScaleUpBegun,
    ScaleUpEnded,
    ScrubStarted,
    SidecarUpdated,
    SingletonRequeued,
    SnapshotDropped,
    SnapshotStaged,
    StartingEmpty,
    StateMachineDiverged,
    StorageNotShrunk,
    TakenUp,
    Unreadable,
    UpdateBegun,
    UpdateEnded,
    VerificationFailed,
    VolumePinned,
    VolumeReplaced,
    WritesAccepted,
    WritesRefused,
}

impl EventReason {
    /// The reason as an Event stores it.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        self.into()
    }

    /// Every value that [`EventReason::as_str`] can return.
    pub fn names() -> impl Iterator<Item = &'static str> {
        Self::VARIANTS.iter().copied()
    }

    /// The reason for the start of an operation.
    #[must_use]
    pub const fn begun(kind: OperationType) -> Self {
        match kind {
            OperationType::Found => Self::FoundingBegun,
            OperationType::Abandon => Self::AbandoningBegun,
            OperationType::ScaleUp => Self::ScaleUpBegun,
            OperationType::ScaleDown => Self::ScaleDownBegun,
            OperationType::Repair => Self::RepairBegun,
            OperationType::Recover => Self::RecoveryBegun,
            OperationType::Update => Self::UpdateBegun,
        }
    }

    /// The reason for the end of an operation.
    #[must_use]
    pub const fn ended(kind: OperationType) -> Self {
        match kind {
            OperationType::Found => Self::FoundingEnded,
            OperationType::Abandon => Self::AbandoningEnded,
            OperationType::ScaleUp => Self::ScaleUpEnded,
            OperationType::ScaleDown => Self::ScaleDownEnded,
            OperationType::Repair => Self::RepairEnded,
            OperationType::Recover => Self::RecoveryEnded,
            OperationType::Update => Self::UpdateEnded,
        }
    }
}

//! Why a person has to replace a volume.

/// Why a volume is not replaced without a person.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ByHand {
    /// The spec says so.
    #[error("spec.repair.policy is Manual: replace its volume manually")]
    Policy,
    /// It is unknown what is on the volume, or whose data it is.
    #[error(
        "its volume may hold data that no other member has: inspect it, then replace the volume manually"
    )]
    Unproven,
    /// The volume is marked `keep`: it may hold the only copy of acknowledged writes.
    #[error("its volume is marked outrigger.dev/keep: save its data, then replace it manually")]
    Kept,
}

//! The command that raises or clears an alarm, as a proposal carries it.

/// What an alarm is about, as in etcd.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, ::prost::Enumeration)]
#[repr(i32)]
pub enum AlarmKind {
    /// A member has no space: what grows the state is refused.
    NoSpace = 0,
    /// A member's data is damaged: every change is refused.
    Corrupt = 1,
}

impl AlarmKind {
    /// Every kind.
    pub const ALL: [Self; 2] = [Self::NoSpace, Self::Corrupt];
}

/// Raises or clears an alarm.
#[derive(Clone, PartialEq, Eq, ::prost::Message)]
pub struct SetAlarm {
    /// What it is about.
    #[prost(enumeration = "AlarmKind", tag = "1")]
    pub kind: i32,
    /// The member that it is about; as in etcd, it need not exist.
    #[prost(uint64, tag = "2")]
    pub member: u64,
    /// Whether the alarm stands from now on.
    #[prost(bool, tag = "3")]
    pub is_raised: bool,
}

//! The process itself: signals, fatal errors, logging, the allocator, and the feature level that this binary supports.

pub mod allocator;
pub mod fatal;
pub(crate) mod level;
pub mod stop_signal;
pub mod telemetry;

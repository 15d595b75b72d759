//! The process itself: signals, fatal errors, and the feature level that this binary supports.

pub mod fatal;
pub(crate) mod level;
pub mod stop_signal;

//! The process itself: signals, fatal errors, and the feature level that this binary supports.

pub mod fatal;
pub(crate) mod level;
pub(crate) mod stop_signal;

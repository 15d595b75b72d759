//! The feature level that this process supports.

use outrigger_core::level::Level;

/// [`Level::UNDERSTOOD`]. A test build supports one more when `TEST_NEXT_LEVEL` is set, so that one binary can act as two versions.
pub(crate) fn supported() -> Level {
    let is_next = cfg!(feature = "next-level") && std::env::var_os("TEST_NEXT_LEVEL").is_some();
    Level(Level::UNDERSTOOD.0 + u32::from(is_next))
}

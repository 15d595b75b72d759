//! The settings of a member's value files.

use std::time::Duration;

use super::super::StoreError;

/// Longer values are stored in files. A reference to one takes 8 bytes, and reading it may take a system call.
pub const MAX_INLINE_BYTES: usize = 64;

/// How values are stored.
#[derive(Clone, Copy, Debug)]
pub struct ValueOptions {
    /// The size at which the next file is started; at most 1 GiB counts.
    pub file_bytes: u64,
    /// The size of the cache.
    pub cache_bytes: u64,
    /// Values up to this length stay in memory.
    pub max_inline_bytes: usize,
    /// After this, a read counts as hung. With `None`, reads run on the caller's thread and may take any time.
    pub read_timeout: Option<Duration>,
    /// Ends the member when a value cannot be written or synced, or only a restart can repair it.
    pub fail: fn(&StoreError) -> !,
}

impl Default for ValueOptions {
    fn default() -> Self {
        Self {
            file_bytes: 64 << 20,
            cache_bytes: 1 << 20,
            max_inline_bytes: MAX_INLINE_BYTES,
            read_timeout: None,
            fail: panic,
        }
    }
}

#[expect(clippy::panic, reason = "a failed sync cannot be retried; a member has its own handler")]
fn panic(error: &StoreError) -> ! {
    panic!("{error}")
}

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
    /// The keyspace's quota. The files stay close to it, whatever garbage they have.
    pub quota_bytes: u64,
    /// The size of the cache.
    pub cache_bytes: u64,
    /// Values up to this length stay in memory.
    pub max_inline_bytes: usize,
    /// After this, a read counts as hung. With `None`, reads run on the caller's thread and may take any time.
    pub read_timeout: Option<Duration>,
    /// Ends the member when a value cannot be written or synced, or only a restart can repair it.
    pub fail: fn(&StoreError) -> !,
}

impl ValueOptions {
    /// How much garbage may stay beside so many live bytes.
    ///
    /// It is half of them, so freeing a byte rewrites at most two. Near the quota it falls to a sixteenth, so that the volume can be small.
    #[must_use]
    pub fn allowed_garbage_bytes(&self, live_bytes: u64) -> u64 {
        let limit_bytes = self.quota_bytes.saturating_add(self.quota_bytes / 16);
        limit_bytes.saturating_sub(live_bytes).clamp(live_bytes / 16, live_bytes / 2)
    }

    /// About the most that one snapshot moves out of sparse files. Until it is written, these values are on the disk twice.
    pub(super) fn max_moved_bytes(&self) -> u64 {
        (self.quota_bytes / 32).max(self.file_bytes.saturating_mul(4))
    }

    /// How much slow readers may keep of files that are otherwise unused, beside `used_bytes` of other files.
    #[must_use]
    pub fn allowed_reader_bytes(&self, used_bytes: u64) -> u64 {
        let room_bytes = self.quota_bytes.saturating_add(self.quota_bytes / 8).saturating_sub(used_bytes);
        room_bytes.min(self.quota_bytes / 4).max(2 * self.file_bytes)
    }
}

impl Default for ValueOptions {
    fn default() -> Self {
        Self {
            file_bytes: 64 << 20,
            quota_bytes: u64::MAX,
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

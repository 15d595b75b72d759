//! How much memory a member needs. The pod templates of older clusters depend on these formulas, so they must not change.

/// The smallest limit that holds the minimum buffers and some 25,000 small keys.
pub const MIN_LIMIT_BYTES: u64 = 128 << 20;
/// What the full buffers of a member with two peers add up to.
pub const FULL_BUFFERS_BYTES: u64 = 776 << 20;

/// `StatusResponse.writes_refused` while memory is the cause. Operators of other releases compare it, so it must not change.
pub const LOW_MEMORY: &str =
    "a member is low on memory: raise its memory limit, or delete keys in batches and compact; reads go on";

/// The memory of a key, or of an old version of it, beyond what it counts toward the quota.
pub const KEY_MEMORY_BYTES: u64 = 32;

/// What the process and its minimum buffers add up to.
const MIN_BUFFERS_BYTES: u64 = 120 << 20;
const DEFAULT_CONNECTIONS: u64 = 16_384;
/// One connection can open 10,000 streams while 10,000 others have one each.
const DEFAULT_WATCH_STREAMS: u64 = 40_000;
const CONNECTION_BYTES: u64 = 64 << 10;
/// A watch stream and a keepalive stream, because the limit applies to each kind.
const STREAM_PAIR_BYTES: u64 = 2 * (24 << 10);

/// The most memory that the data can take: the whole quota twice while a snapshot is installed, and the application's state.
#[must_use]
pub fn data_bytes(quota_bytes: u64, app_limit_bytes: Option<u64>) -> u64 {
    let application = app_limit_bytes.map_or(0, |bytes| bytes.saturating_mul(7).saturating_add(80 << 20));
    quota_bytes.saturating_mul(2).saturating_add(application)
}

/// The most memory that a member of three needs with its buffers at full size, whatever its keys and its version.
#[must_use]
pub fn needed_bytes(quota_bytes: u64, app_limit_bytes: Option<u64>) -> u64 {
    data_bytes(quota_bytes, app_limit_bytes).saturating_add(FULL_BUFFERS_BYTES)
}

/// The limit that a member needs when its keyspace takes `keyspace_bytes` of memory.
///
/// A member keeps its values on disk. The keyspace counts twice, because the buffers grow with the limit too.
#[must_use]
pub fn needed_for_keyspace(keyspace_bytes: u64) -> u64 {
    keyspace_bytes.saturating_mul(2).saturating_add(MIN_BUFFERS_BYTES).max(MIN_LIMIT_BYTES)
}

/// As [`needed_for_keyspace`], for a singleton's files. Its few wrappers leave most buffers empty.
#[must_use]
pub fn needed_for_files(keyspace_bytes: u64) -> u64 {
    keyspace_bytes.saturating_add(keyspace_bytes / 4).saturating_add(80 << 20).max(MIN_LIMIT_BYTES)
}

/// The largest keyspace that a limit is sized for: the inverse of [`needed_for_keyspace`].
#[must_use]
pub const fn keyspace_for_limit(limit_bytes: u64) -> u64 {
    limit_bytes.saturating_sub(MIN_BUFFERS_BYTES) / 2
}

/// The limits of the client port that a member's memory depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClientLimits {
    /// The most client connections.
    pub connections: u64,
    /// The most watch streams.
    pub watch_streams: u64,
}

impl ClientLimits {
    /// What [`FULL_BUFFERS_BYTES`] covers.
    pub const COVERED: Self = Self { connections: 1024, watch_streams: 3072 };
    /// The defaults without a memory limit.
    pub const DEFAULT: Self = Self { connections: DEFAULT_CONNECTIONS, watch_streams: DEFAULT_WATCH_STREAMS };

    /// What a member with these limits needs in addition to [`needed_bytes`].
    #[must_use]
    pub fn extra_bytes(self) -> u64 {
        let connections = self.connections.saturating_sub(Self::COVERED.connections);
        let streams = self.watch_streams.saturating_sub(Self::COVERED.watch_streams);
        connections.saturating_mul(CONNECTION_BYTES).saturating_add(streams.saturating_mul(STREAM_PAIR_BYTES))
    }
}

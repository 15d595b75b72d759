//! What the sidecar and the operator must agree on: flags, ports, ranges, backup Jobs, memory formulas and the syntax of durations.

pub mod address;
pub mod files;
pub mod flags;
pub mod job;
pub mod memory;
pub mod migrate;
pub mod parse;
pub mod pod;
pub mod renewal;
pub mod singleton;

/// The default port for clients.
pub const CLIENT_PORT: u16 = 2379;
/// The default port for peers and the admin service.
pub const PEER_PORT: u16 = 2380;
/// The default port for probes and metrics.
pub const HTTP_PORT: u16 = 2381;
/// The loopback port for the application's own state machine.
pub const APP_PORT: u16 = 2382;

/// The smallest `--max-request-bytes`.
pub const MIN_REQUEST_BYTES: u64 = 4 << 10;
/// The largest `--max-request-bytes`.
pub const MAX_REQUEST_BYTES: u64 = 16 << 20;
/// The largest `--quota-bytes`.
pub const MAX_QUOTA_BYTES: u64 = 64 << 30;
/// The largest `--max-client-connections`.
pub const MAX_CLIENT_CONNECTIONS: u32 = 1_000_000;
/// The largest `--max-watch-streams`.
pub const MAX_WATCH_STREAMS: u32 = 10_000_000;

/// How often `--audit-write-prefix` may be given. Every write is compared with each prefix.
pub const MAX_AUDIT_PREFIXES: usize = 64;
/// The longest `--audit-write-prefix`.
pub const MAX_AUDIT_PREFIX_BYTES: usize = 1024;

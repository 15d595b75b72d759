//! The configurable limits and intervals of the client port.

use std::time::Duration;

use outrigger_core::mvcc::MAX_TXN_OPS;
use outrigger_settings::memory::ClientLimits;

use crate::memory::ClientBuffers;

/// More than one connection's share of the watch streams, so that its other calls do not wait behind them.
const CONCURRENT_STREAMS: u32 = 32_768;
/// etcd's default.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(600);

/// The limits and intervals of the client port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Capacity {
    /// The most comparisons, or operations of one branch, in a transaction.
    pub max_txn_ops: usize,
    /// How often an idle watcher that asked for progress notifications gets one.
    pub progress_interval: Duration,
    /// The most client connections.
    pub connections: usize,
    /// The most concurrent streams on one HTTP/2 connection.
    pub concurrent_streams: u32,
    /// The most watch streams. Lease keepalive streams have a separate limit of the same size.
    pub watch_streams: usize,
    /// The port's share of the memory budget.
    pub buffers: ClientBuffers,
}

impl Default for Capacity {
    fn default() -> Self {
        Self {
            max_txn_ops: MAX_TXN_OPS,
            progress_interval: PROGRESS_INTERVAL,
            connections: ClientLimits::DEFAULT.connections as usize,
            concurrent_streams: CONCURRENT_STREAMS,
            watch_streams: ClientLimits::DEFAULT.watch_streams as usize,
            buffers: ClientBuffers::FULL,
        }
    }
}

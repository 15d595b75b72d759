//! The address of the local member, and the timing of calls to it.

use std::sync::Arc;
use std::thread;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};
use tonic::transport::{Channel, Endpoint};

use crate::error::Error;
use crate::wire::ReportFailureRequest;
use crate::wire::consensus_client::ConsensusClient;

/// How long a call retries. To wait less, drop it, as `tokio::time::timeout` does.
pub const TIMEOUT: Duration = Duration::from_secs(10);
/// Keeps a deadline from overflowing.
pub(crate) const MAX_TIMEOUT: Duration = Duration::from_secs(u32::MAX as u64);
/// The delay between two attempts.
pub(crate) const PAUSE: Duration = Duration::from_millis(50);
/// The delay after a refusal of the replica's versions, which usually lasts until a person acts.
pub(crate) const UNSUPPORTED_PAUSE: Duration = Duration::from_millis(500);
/// Pings detect a member that hangs.
const PING: Duration = Duration::from_secs(10);
const PING_TIMEOUT: Duration = Duration::from_secs(5);
/// Each HTTP/2 frame costs the member a system call, and most batches fit into this size.
const FRAME_BYTES: u32 = 128 << 10;
const REPORT_TIMEOUT: Duration = Duration::from_secs(1);
/// The member keeps 1 KiB of an error, and rejects a message over 2 MiB.
const REPORT_CHARS: usize = 1024;
/// The trailer that says what became of a failed proposal.
pub(crate) const OUTCOME_TRAILER: &str = "outrigger-outcome";
/// Its value for an attempt that will never be applied.
pub(crate) const NOT_PROPOSED: &str = "not-proposed";

pub(crate) type Stub = ConsensusClient<Channel>;

/// Where the member listens; cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Member(Arc<Endpoint>);

impl PartialEq for Member {
    fn eq(&self, other: &Self) -> bool {
        self.0.uri() == other.0.uri()
    }
}

impl Member {
    pub(crate) fn new(address: &str) -> Result<Self, Error> {
        let endpoint = Endpoint::from_shared(format!("http://{address}"))
            .map_err(|source| Error::Address { address: address.to_owned(), source })?
            .http2_keep_alive_interval(PING)
            .keep_alive_timeout(PING_TIMEOUT)
            .keep_alive_while_idle(true)
            .max_frame_size(FRAME_BYTES);
        Ok(Self(Arc::new(endpoint)))
    }

    /// Returns a stub with a connection of its own, which is opened on first use.
    pub(crate) fn connect(&self) -> Stub {
        Stub::new(self.channel())
    }

    /// Returns a new connection, which is opened on first use.
    pub(crate) fn channel(&self) -> Channel {
        self.0.connect_lazy()
    }

    /// Reports a failure, best effort: an old member does not have the RPC.
    pub(crate) async fn report(&self, mut failure: ReportFailureRequest) {
        failure.error = failure.error.chars().take(REPORT_CHARS).collect();
        drop(timeout(REPORT_TIMEOUT, self.connect().report_failure(failure)).await);
    }

    /// Reports a failure before an abort. It uses its own runtime, because the caller may block the application's only thread.
    pub(crate) fn report_blocking(&self, failure: ReportFailureRequest) {
        let member = self.clone();
        let reporter = thread::Builder::new().spawn(move || {
            if let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() {
                runtime.block_on(member.report(failure));
                runtime.shutdown_background();
            }
        });
        drop(reporter.map(thread::JoinHandle::join));
    }
}

/// Waits before the next attempt. Returns false if there is no time for one.
pub(crate) async fn may_retry(deadline: Instant) -> bool {
    let has_time = Instant::now() + PAUSE < deadline;
    if has_time {
        sleep(PAUSE).await;
    }
    has_time
}

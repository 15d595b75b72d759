//! Reaches a member from a pod that has no network access to it, and no credentials.
//!
//! `kubectl outrigger adopt` runs one command in that pod and [`connect`] in a sidecar, and joins their standard input and output.

use std::io;
use std::time::Duration;

use hyper_util::rt::TokioIo;
use outrigger_proto::etcdserverpb as pb;
use outrigger_proto::mvccpb::KeyValue;
use outrigger_replicator::{Failure, FailureKind, FilesError, Keyspace, MAX_RESPONSE_BYTES};
use outrigger_settings::CLIENT_PORT;
use pb::kv_client::KvClient;
use pb::maintenance_client::MaintenanceClient;
use tokio::io::{BufReader, copy_buf, join, stdin, stdout};
use tokio::net::TcpStream;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};

const BUFFER_BYTES: usize = 1 << 20;
/// A member that answers no ping for this long is given up. A slow link has a few MiB in front of the answer.
const PING_TIMEOUT: Duration = Duration::from_secs(60);

/// The replicator's [`Keyspace`] on standard input and output.
#[derive(Clone, Debug)]
pub struct Tunnel(Channel);

impl Tunnel {
    /// The connection runs on a worker of the current runtime, so reading files does not delay its pings.
    #[must_use]
    pub fn new() -> Self {
        let mut streams = Some(TokioIo::new(join(BufReader::with_capacity(BUFFER_BYTES, stdin()), stdout())));
        let once = tower::service_fn(move |_| {
            std::future::ready(streams.take().ok_or(io::Error::from(io::ErrorKind::BrokenPipe)))
        });
        let endpoint = Endpoint::from_static("http://member")
            .http2_keep_alive_interval(PING_TIMEOUT / 6)
            .keep_alive_timeout(PING_TIMEOUT);
        Self(endpoint.connect_with_connector_lazy(once))
    }

    fn kv(&self) -> KvClient<Channel> {
        KvClient::new(self.0.clone()).max_decoding_message_size(MAX_RESPONSE_BYTES)
    }
}

impl Default for Tunnel {
    fn default() -> Self {
        Self::new()
    }
}

impl Keyspace for Tunnel {
    async fn range(&mut self, request: pb::RangeRequest) -> Result<pb::RangeResponse, Failure> {
        Ok(self.kv().range(request).await.map_err(failure)?.into_inner())
    }

    async fn stream(
        &mut self,
        request: pb::RangeRequest,
        take: &mut dyn FnMut(KeyValue) -> Result<(), FilesError>,
    ) -> Result<(), FilesError> {
        let mut parts = self.kv().range_stream(request).await.map_err(failure)?.into_inner();
        while let Some(part) = parts.message().await.map_err(failure)? {
            part.range_response.unwrap_or_default().kvs.into_iter().try_for_each(&mut *take)?;
        }
        Ok(())
    }

    async fn txn(&mut self, request: pb::TxnRequest) -> Result<pb::TxnResponse, Failure> {
        Ok(self.kv().txn(request).await.map_err(failure)?.into_inner())
    }

    async fn quota(&mut self) -> Option<u64> {
        let status = MaintenanceClient::new(self.0.clone()).status(pb::StatusRequest {}).await;
        u64::try_from(status.ok()?.into_inner().db_size_quota).ok().filter(|quota| *quota > 0)
    }
}

fn failure(status: Status) -> Failure {
    // Only an error of the connection has a source, and there is no second connection.
    let is_response = std::error::Error::source(&status).is_none();
    let is_busy = [Code::Unavailable, Code::DeadlineExceeded].contains(&status.code())
        || status.message().contains("too many requests");
    let kind = if is_response && is_busy {
        FailureKind::Temporary
    } else {
        FailureKind::of_refusal(status.code(), status.message())
    };
    Failure { kind, error: format!("a request to the member has failed: {}", status.message()).into() }
}

/// Joins standard input and output to the client port of this pod's member, until either side ends.
///
/// # Errors
/// If the member does not listen, or the connection breaks.
pub async fn connect() -> io::Result<()> {
    let stream = TcpStream::connect(("127.0.0.1", CLIENT_PORT)).await?;
    stream.set_nodelay(true)?;
    let (from_member, mut to_member) = stream.into_split();
    let mut from_member = BufReader::with_capacity(BUFFER_BYTES, from_member);
    let (mut input, mut output) = (BufReader::with_capacity(BUFFER_BYTES, stdin()), stdout());
    tokio::select! {
        sent = copy_buf(&mut input, &mut to_member) => sent.map(drop),
        received = tokio::io::copy(&mut from_member, &mut output) => received.map(drop),
    }
}

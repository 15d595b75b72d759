//! The files' requests to the cluster. After a failure, the next attempt goes to another member.

use std::time::{Duration, Instant};

use outrigger_connect::{Asked, ClientChannel, ConnectError, Endpoints};
use outrigger_proto::etcdserverpb as pb;
use outrigger_proto::mvccpb::KeyValue;
use pb::kv_client::KvClient;
use pb::maintenance_client::MaintenanceClient;
use tonic::{Status, Streaming};

use crate::error::{Failure, FailureKind, FilesError};
use crate::keyspace::Keyspace;

/// A member that hangs must leave time to turn to another one. It doubles with each failure in a row, up to `--timeout`.
const FIRST_TIMEOUT: Duration = Duration::from_secs(1);
/// A failure in the middle of a download may start it again, so a busy member gets more time.
const PART_TIMEOUT: Duration = Duration::from_secs(30);
/// The largest response that a [`Keyspace`] must be able to decode.
pub const MAX_RESPONSE_BYTES: usize = 64 << 20;
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

/// The replicator's [`Keyspace`] on the members of a cluster.
#[derive(Debug)]
pub struct Members {
    /// The first is in use.
    endpoints: Vec<Endpoints>,
    connection: Option<Asked<ClientChannel>>,
    failures: u32,
    progress: Option<Progress>,
}

/// Tells a person who waits for a long transfer how far it is.
#[derive(Debug)]
struct Progress {
    note: fn(&str),
    bytes: usize,
    noted_at: Instant,
}

impl Members {
    /// Connects at the first request.
    pub fn new(endpoints: &Endpoints) -> Self {
        let mut each: Vec<Endpoints> = endpoints.each().collect();
        // Connecting then says which flag is missing.
        each.extend(each.is_empty().then(|| endpoints.clone()));
        Self { endpoints: each, connection: None, failures: 0, progress: None }
    }

    /// The same, with a line for `note` every ten seconds of a transfer.
    pub fn noting(endpoints: &Endpoints, note: fn(&str)) -> Self {
        Self { progress: Some(Progress { note, bytes: 0, noted_at: Instant::now() }), ..Self::new(endpoints) }
    }

    fn count(&mut self, message: &impl prost::Message) {
        let Some(progress) = &mut self.progress else { return };
        progress.bytes += message.encoded_len();
        if progress.noted_at.elapsed() >= PROGRESS_INTERVAL {
            progress.noted_at = Instant::now();
            (progress.note)(&format!("{} MiB transferred so far, after compression", progress.bytes >> 20));
        }
    }

    /// One attempt. After a failure, the next one goes to another member.
    pub async fn call<T>(
        &mut self,
        request: impl AsyncFnOnce(ClientChannel) -> Result<T, Status>,
    ) -> Result<T, Failure> {
        let timeout =
            FIRST_TIMEOUT * (1 << (self.failures / u32::try_from(self.endpoints.len()).unwrap_or(1)).min(8));
        let late = || Status::deadline_exceeded(format!("no response within {timeout:?}"));
        let attempt = async {
            if let (None, Some(first)) = (&self.connection, self.endpoints.first()) {
                self.connection = tokio::time::timeout(timeout, first.client_port(|channel| channel))
                    .await
                    .ok()
                    .transpose()?;
            }
            let silent =
                || ConnectError::NoEndpoint { problems: vec!["the connection timed out".to_owned()] };
            let connection = self.connection.as_ref().ok_or_else(silent)?;
            let response = tokio::time::timeout(timeout, request(connection.client.clone()));
            connection.read(async { response.await.unwrap_or_else(|_| Err(late())) }).await
        };
        let result = attempt.await;
        result.inspect(|_| self.failures = 0).map_err(|error| self.turn_from(error))
    }

    async fn next_part(
        &mut self,
        parts: &mut Streaming<pb::RangeStreamResponse>,
    ) -> Result<Option<pb::RangeStreamResponse>, Failure> {
        let late = |_| Err(Status::deadline_exceeded(format!("no further keys within {PART_TIMEOUT:?}")));
        let part = tokio::time::timeout(PART_TIMEOUT, parts.message()).await.unwrap_or_else(late);
        let error = |status: Status| match &self.connection {
            Some(connection) => connection.refused_read(&status),
            None => ConnectError::NoEndpoint { problems: vec![status.message().to_owned()] },
        };
        part.map_err(error).map_err(|error| self.turn_from(error))
    }

    fn turn_from(&mut self, error: ConnectError) -> Failure {
        if error.is_stale_token() {
            self.endpoints.iter().for_each(Endpoints::forget_token);
        }
        self.connection = None;
        self.failures += 1;
        self.endpoints.rotate_left(1);
        let kind = if error.is_temporary() || error.is_stale_token() {
            FailureKind::Temporary
        } else if error.is_denied() {
            FailureKind::Denied
        } else if let ConnectError::Refused { code, text, .. } = &error {
            FailureKind::of_refusal(*code, text)
        } else {
            FailureKind::Other
        };
        Failure { kind, error: Box::new(error) }
    }
}

/// A connection belongs to the runtime of one thread, so a clone makes its own.
impl Clone for Members {
    fn clone(&self) -> Self {
        Self { endpoints: self.endpoints.clone(), connection: None, failures: 0, progress: None }
    }
}

impl Keyspace for Members {
    async fn range(&mut self, request: pb::RangeRequest) -> Result<pb::RangeResponse, Failure> {
        Ok(self.call(async |channel| KvClient::new(channel).range(request).await).await?.into_inner())
    }

    async fn stream(
        &mut self,
        request: pb::RangeRequest,
        take: &mut dyn FnMut(KeyValue) -> Result<(), FilesError>,
    ) -> Result<(), FilesError> {
        let open = async |channel| {
            KvClient::new(channel).max_decoding_message_size(MAX_RESPONSE_BYTES).range_stream(request).await
        };
        let mut parts = self.call(open).await?.into_inner();
        while let Some(part) = self.next_part(&mut parts).await? {
            self.count(&part);
            part.range_response.unwrap_or_default().kvs.into_iter().try_for_each(&mut *take)?;
        }
        Ok(())
    }

    async fn txn(&mut self, request: pb::TxnRequest) -> Result<pb::TxnResponse, Failure> {
        self.count(&request);
        Ok(self.call(async |channel| KvClient::new(channel).txn(request).await).await?.into_inner())
    }

    async fn quota(&mut self) -> Option<u64> {
        let status =
            self.call(async |channel| MaintenanceClient::new(channel).status(pb::StatusRequest {}).await);
        u64::try_from(status.await.ok()?.into_inner().db_size_quota).ok().filter(|quota| *quota > 0)
    }
}

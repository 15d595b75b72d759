//! The requests for the files' keys. A transaction is repeated until its outcome is known.

use std::time::Duration;

use bytes::Bytes;
use outrigger_files::{Condition, Keys, Operation, Transaction, Value, Writer};
use outrigger_files_io::Capture;
use outrigger_proto::etcdserverpb as pb;
use outrigger_proto::mvccpb::KeyValue;
use pb::compare::{CompareTarget, TargetUnion};
use pb::kv_client::KvClient;
use pb::maintenance_client::MaintenanceClient;
use pb::request_op::Request;
use pb::response_op::Response;
use tonic::{Status, Streaming};

use super::download::Download;
use super::failed;
use crate::client_port::ClientChannel;
use crate::connect::{Asked, Endpoints};
use crate::error::CliError;
use crate::kv::prefix_end;

const RETRY_AFTER: Duration = Duration::from_millis(50);
/// A member that hangs must leave time to turn to another one. It doubles with each failure in a row, up to `--timeout`.
const FIRST_TIMEOUT: Duration = Duration::from_secs(1);
/// A failure in the middle of a download starts it again, so a busy member gets more time.
const PART_TIMEOUT: Duration = Duration::from_secs(30);
const MAX_RESPONSE_BYTES: usize = 64 << 20;

/// Hears of each failed attempt, and may end the retries by returning the error.
pub(super) type OnFailure<'a> = &'a mut dyn FnMut(CliError) -> Result<(), CliError>;

pub(super) struct Store {
    pub(super) keys: Keys,
    /// The first is in use.
    endpoints: Vec<Endpoints>,
    connection: Option<Asked<ClientChannel>>,
    failures: u32,
}

impl Store {
    pub(super) fn new(endpoints: &Endpoints, keys: Keys) -> Self {
        let mut each = Vec::from_iter(endpoints.each());
        // Connecting then says which flag is missing.
        each.extend(each.is_empty().then(|| endpoints.clone()));
        Self { keys, endpoints: each, connection: None, failures: 0 }
    }

    /// One attempt. After a failure, the next one goes to another member.
    pub(super) async fn call<T>(
        &mut self,
        request: impl AsyncFnOnce(ClientChannel) -> Result<T, Status>,
    ) -> Result<T, CliError> {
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
            let silent = || CliError::NoEndpoint { problems: vec!["the connection timed out".to_owned()] };
            let connection = self.connection.as_ref().ok_or_else(silent)?;
            let response = tokio::time::timeout(timeout, request(connection.client.clone()));
            connection.read(async { response.await.unwrap_or_else(|_| Err(late())) }).await
        };
        let result = attempt.await;
        match &result {
            Ok(_) => self.failures = 0,
            Err(error) => self.turn_from(error),
        }
        result
    }

    /// Repeats a request that may be applied more than once.
    pub(super) async fn retry<T>(
        &mut self,
        request: impl AsyncFn(ClientChannel) -> Result<T, Status>,
        on_failure: OnFailure<'_>,
    ) -> Result<T, CliError> {
        loop {
            match self.call(&request).await {
                Ok(response) => return Ok(response),
                Err(error) => {
                    // Each attempt with a wrong password costs the member a hash.
                    let pause = if error.is_denied() { RETRY_AFTER * 20 } else { RETRY_AFTER };
                    on_failure(error)?;
                    tokio::time::sleep(pause).await;
                }
            }
        }
    }

    pub(super) async fn get(
        &mut self,
        key: String,
        on_failure: OnFailure<'_>,
    ) -> Result<Option<KeyValue>, CliError> {
        let request = pb::RangeRequest { key: key.into(), ..Default::default() };
        let get = async |channel| KvClient::new(channel).range(request.clone()).await;
        Ok(self.retry(get, on_failure).await?.into_inner().kvs.pop())
    }

    /// The cluster's quota, or no limit if the member does not say.
    pub(super) async fn quota(&mut self) -> Option<u64> {
        let status =
            self.call(async |channel| MaintenanceClient::new(channel).status(pb::StatusRequest {}).await);
        u64::try_from(status.await.ok()?.into_inner().db_size_quota).ok().filter(|quota| *quota > 0)
    }

    /// Passes the keys of one revision to `download`, and returns the head's revision. 0 is the latest revision.
    pub(super) async fn read(&mut self, revision: i64, download: &mut Download<'_>) -> Result<i64, CliError> {
        let key = Bytes::from(self.keys.prefix().to_owned());
        let request = pb::RangeRequest { range_end: prefix_end(&key), key, revision, ..Default::default() };
        let open = async |channel| {
            KvClient::new(channel).max_decoding_message_size(MAX_RESPONSE_BYTES).range_stream(request).await
        };
        let mut parts = self.call(open).await?.into_inner();
        let head = self.keys.head();
        let mut head_revision = 0;
        while let Some(part) = self.next_part(&mut parts).await? {
            for pair in part.range_response.unwrap_or_default().kvs {
                if pair.key == head {
                    head_revision = pair.mod_revision;
                }
                download.push(&pair.key, pair.value.into()).map_err(failed)?;
            }
        }
        Ok(head_revision)
    }

    async fn next_part(
        &mut self,
        parts: &mut Streaming<pb::RangeStreamResponse>,
    ) -> Result<Option<pb::RangeStreamResponse>, CliError> {
        let late = |_| Err(Status::deadline_exceeded(format!("no further keys within {PART_TIMEOUT:?}")));
        let part = tokio::time::timeout(PART_TIMEOUT, parts.message()).await.unwrap_or_else(late);
        let error = |status: Status| match &self.connection {
            Some(connection) => connection.refused_read(&status),
            None => CliError::NoEndpoint { problems: vec![status.message().to_owned()] },
        };
        part.map_err(error).inspect_err(|error| self.turn_from(error))
    }

    /// Carries out one transaction of a cut, and returns the revision after it.
    pub(super) async fn commit(
        &mut self,
        writer: &mut Writer,
        transaction: Transaction,
        capture: &Capture,
        on_failure: OnFailure<'_>,
    ) -> Result<i64, CliError> {
        let operation = |operation: Operation| {
            Ok::<_, CliError>(match operation {
                Operation::Put { key, value: Value::Bytes(bytes) } => put(key, bytes.into(), 0),
                Operation::Put { key, value: Value::Block(extent) } => {
                    put(key, capture.read(extent).map_err(failed)?.into(), 0)
                }
                Operation::Delete { key, end } => {
                    let request =
                        pb::DeleteRangeRequest { key: key.into(), range_end: end.into(), prev_kv: false };
                    pb::RequestOp { request: Some(Request::RequestDeleteRange(request)) }
                }
            })
        };
        let success = writer.begin(transaction).into_iter().map(operation).collect::<Result<_, _>>()?;
        let head = pb::RangeRequest { key: self.keys.head().into(), ..Default::default() };
        let request = pb::TxnRequest {
            compare: writer.conditions().into_iter().map(compare).collect(),
            success,
            failure: vec![pb::RequestOp { request: Some(Request::RequestRange(head)) }],
        };
        let txn = async |channel| KvClient::new(channel).txn(request.clone()).await;
        let mut response = self.retry(txn, on_failure).await?.into_inner();
        let revision = response.header.as_ref().map_or(0, |header| header.revision);
        if response.succeeded {
            writer.succeeded(revision);
            return Ok(revision);
        }
        let range = response.responses.pop().and_then(|op| op.response);
        let head = if let Some(Response::ResponseRange(mut range)) = range { range.kvs.pop() } else { None };
        let head = head.unwrap_or_default();
        writer.failed(&head.value, head.mod_revision).map_err(failed)?;
        Ok(head.mod_revision)
    }

    fn turn_from(&mut self, error: &CliError) {
        if error.is_stale_token() {
            self.endpoints.iter().for_each(Endpoints::forget_token);
        }
        self.connection = None;
        self.failures += 1;
        self.endpoints.rotate_left(1);
    }
}

pub(super) fn put(key: String, value: Bytes, lease: i64) -> pb::RequestOp {
    pb::RequestOp {
        request: Some(Request::RequestPut(pb::PutRequest {
            key: key.into(),
            value,
            lease,
            ..Default::default()
        })),
    }
}

pub(super) fn compare(condition: Condition) -> pb::Compare {
    let of = |key: String, target: CompareTarget, value: TargetUnion| pb::Compare {
        key: key.into(),
        target: target.into(),
        target_union: Some(value),
        ..Default::default()
    };
    match condition {
        Condition::Created(key, revision) => {
            of(key, CompareTarget::Create, TargetUnion::CreateRevision(revision))
        }
        Condition::Modified(key, revision) => of(key, CompareTarget::Mod, TargetUnion::ModRevision(revision)),
    }
}

/// For a command that a person waits for: it retries a temporary failure a few times in a row.
pub(super) fn give_up_after(mut attempts: u32) -> impl FnMut(CliError) -> Result<(), CliError> {
    move |error| {
        attempts = attempts.saturating_sub(1);
        if attempts > 0 && (error.is_temporary() || error.is_stale_token()) { Ok(()) } else { Err(error) }
    }
}

//! The requests for one election's keys. A transaction is repeated until its outcome is known.

use std::time::Duration;

use outrigger_capture::Capture;
use outrigger_files::{Condition, Cut, Keys, Operation, Transaction, Writer};
use outrigger_proto::etcdserverpb as pb;
use outrigger_proto::mvccpb::KeyValue;
use outrigger_settings::singleton::Phase;
use pb::compare::{CompareResult, CompareTarget, TargetUnion};
use pb::range_request::{SortOrder, SortTarget};
use pb::request_op::Request;
use pb::response_op::Response;

use crate::error::{Failure, FailureKind, FilesError};
use crate::keyspace::Keyspace;

const RETRY_AFTER: Duration = Duration::from_millis(50);

/// Hears of each failed attempt, and may end the retries by returning it.
pub type OnFailure<'a> = &'a mut dyn FnMut(Failure) -> Result<(), Failure>;

/// One election's files in a cluster.
#[derive(Clone, Debug)]
pub struct Store<K> {
    /// The cluster.
    pub keyspace: K,
    /// The names of the keys.
    pub keys: Keys,
    /// The mark of the RaftCluster that this client belongs to.
    pub owner: Option<String>,
    pub(crate) election: String,
}

impl<K: Keyspace> Store<K> {
    /// It sends nothing yet.
    pub fn new(keyspace: K, election: &str) -> Self {
        Self { keyspace, keys: Keys::of(election), owner: None, election: election.to_owned() }
    }

    /// Repeats a request that may be applied more than once.
    ///
    /// # Errors
    /// The one that `on_failure` returns.
    pub async fn retry<T>(
        &mut self,
        request: impl AsyncFn(&mut K) -> Result<T, Failure>,
        on_failure: OnFailure<'_>,
    ) -> Result<T, Failure> {
        loop {
            // A request's future is large, and each caller's would otherwise contain it.
            match Box::pin(request(&mut self.keyspace)).await {
                Ok(response) => return Ok(response),
                Err(failure) => pause_after(failure, on_failure).await?,
            }
        }
    }

    /// The latest value of a key.
    ///
    /// # Errors
    /// The one that `on_failure` returns.
    pub async fn get(&mut self, key: String, on_failure: OnFailure<'_>) -> Result<Option<KeyValue>, Failure> {
        Ok(self
            .range(pb::RangeRequest { key: key.into(), ..Default::default() }, on_failure)
            .await?
            .kvs
            .pop())
    }

    pub(crate) async fn range(
        &mut self,
        request: pb::RangeRequest,
        on_failure: OnFailure<'_>,
    ) -> Result<pb::RangeResponse, Failure> {
        self.retry(async |keyspace| keyspace.range(request.clone()).await, on_failure).await
    }

    /// How many keys a generation has now.
    pub(crate) async fn count(&mut self, generation: u64, on_failure: OnFailure<'_>) -> Result<u64, Failure> {
        let request = pb::RangeRequest { count_only: true, ..below(&self.keys.generation(generation)) };
        Ok(self.range(request, on_failure).await?.count.unsigned_abs())
    }

    /// The election's candidates, beginning with the leader.
    pub(crate) async fn candidates(
        &mut self,
        on_failure: OnFailure<'_>,
    ) -> Result<pb::RangeResponse, Failure> {
        let (sort_target, sort_order) = (SortTarget::Create.into(), SortOrder::Ascend.into());
        self.range(pb::RangeRequest { sort_target, sort_order, ..below(&self.election_prefix()) }, on_failure)
            .await
    }

    /// Carries out a cut's transactions up to the one that completes it, or to its last. So a second call deletes its garbage.
    pub(crate) async fn advance(
        &mut self,
        writer: &mut Writer,
        cut: &mut Cut,
        capture: &mut Capture,
        on_failure: OnFailure<'_>,
    ) -> Result<(), FilesError> {
        while let Some(transaction) = capture.next_transaction(cut, &self.keys)? {
            let completes_cut = transaction.completes_cut;
            self.commit(writer, transaction, on_failure).await?;
            if completes_cut {
                break;
            }
        }
        Ok(())
    }

    /// Carries out one transaction, and returns the revision after it.
    pub(crate) async fn commit(
        &mut self,
        writer: &mut Writer,
        transaction: Transaction,
        on_failure: OnFailure<'_>,
    ) -> Result<i64, FilesError> {
        let head = pb::RangeRequest { key: self.keys.head().into(), ..Default::default() };
        let request = pb::TxnRequest {
            compare: writer.conditions().into_iter().map(compare).collect(),
            success: writer.begin(transaction).into_iter().map(request_of).collect(),
            failure: vec![pb::RequestOp { request: Some(Request::RequestRange(head)) }],
        };
        let mut response =
            self.retry(async |keyspace| keyspace.txn(request.clone()).await, on_failure).await?;
        let revision = response.header.as_ref().map_or(0, |header| header.revision);
        if response.succeeded {
            writer.succeeded(revision);
            return Ok(revision);
        }
        let range = response.responses.pop().and_then(|op| op.response);
        let head = if let Some(Response::ResponseRange(mut range)) = range { range.kvs.pop() } else { None };
        if head.is_none() && writer.head_revision() != 0 {
            return Err(FilesError::Deleted);
        }
        let head = head.unwrap_or_default();
        writer.failed(&head.value, head.mod_revision)?;
        Ok(head.mod_revision)
    }

    pub(crate) fn election_prefix(&self) -> String {
        format!("{}/", self.election)
    }
}

pub(crate) fn name_of(candidate: &KeyValue) -> String {
    Phase::of_value(&String::from_utf8_lossy(&candidate.value)).0.to_owned()
}

pub(crate) async fn pause_after(failure: Failure, on_failure: OnFailure<'_>) -> Result<(), Failure> {
    // Each attempt with a wrong password costs the member a hash.
    let pause = if failure.kind == FailureKind::Denied { RETRY_AFTER * 20 } else { RETRY_AFTER };
    on_failure(failure)?;
    tokio::time::sleep(pause).await;
    Ok(())
}

/// The keys with a prefix, which ends with an ASCII character.
pub(crate) fn below(prefix: &str) -> pb::RangeRequest {
    let mut end = prefix.as_bytes().to_vec();
    end.last_mut().into_iter().for_each(|last| *last += 1);
    pb::RangeRequest { key: prefix.to_owned().into(), range_end: end.into(), ..Default::default() }
}

fn request_of(operation: Operation) -> pb::RequestOp {
    match operation {
        Operation::Put { key, value } => put(key, value, 0),
        Operation::Delete { key, end } => {
            let request = pb::DeleteRangeRequest { key: key.into(), range_end: end.into(), prev_kv: false };
            pb::RequestOp { request: Some(Request::RequestDeleteRange(request)) }
        }
    }
}

/// A put within a transaction.
#[must_use]
pub fn put(key: String, value: Vec<u8>, lease: i64) -> pb::RequestOp {
    let request = pb::PutRequest { key: key.into(), value: value.into(), lease, ..Default::default() };
    pb::RequestOp { request: Some(Request::RequestPut(request)) }
}

/// A transaction's comparison.
#[must_use]
pub fn compare(condition: Condition) -> pb::Compare {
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
        Condition::NoneCreatedAfter(prefix, revision) => pb::Compare {
            result: CompareResult::Less.into(),
            range_end: below(&prefix).range_end,
            ..of(prefix, CompareTarget::Create, TargetUnion::CreateRevision(revision + 1))
        },
    }
}

/// For a command that a person waits for: it retries a temporary failure a few times.
pub fn give_up_after(mut attempts: u32) -> impl FnMut(Failure) -> Result<(), Failure> {
    move |failure| {
        attempts = attempts.saturating_sub(1);
        if attempts > 0 && failure.kind == FailureKind::Temporary { Ok(()) } else { Err(failure) }
    }
}

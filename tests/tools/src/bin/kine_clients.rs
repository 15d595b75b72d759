//! Reads and updates a few keys through kine until standard input ends, and then checks that the history is linearizable.
//!
//! Usage: `kine-clients HOST:PORT...`. One of the addresses serves at a time. It prints a line after each fiftieth acknowledged write.

use std::io::Write as _;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Result, anyhow};
use outrigger_history::history::{
    Call, Clock, KeyId, Operation, Outcome, Recorder, Revision, Stored, ValueId,
};
use outrigger_history::linearizability::check;
use outrigger_proto::etcdserverpb as pb;
use pb::compare::{CompareTarget, TargetUnion};
use pb::kv_client::KvClient;
use pb::request_op::Request;
use tonic::transport::{Channel, Endpoint};

const CLIENTS: u32 = 4;
const KEYS: u32 = 6;
const TIMEOUT: Duration = Duration::from_secs(1);

static IS_DONE: AtomicBool = AtomicBool::new(false);
static VALUES: AtomicU64 = AtomicU64::new(0);
static ACKNOWLEDGED: AtomicU64 = AtomicU64::new(0);

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let endpoints =
        std::env::args().skip(1).map(|address| Ok(Endpoint::from_shared(format!("http://{address}"))?));
    let endpoints = endpoints.collect::<Result<Vec<_>>>()?;
    std::thread::spawn(|| {
        drop(std::io::read_to_string(std::io::stdin()));
        IS_DONE.store(true, Ordering::Relaxed);
    });
    let clock = Clock::start();
    let history =
        futures::future::join_all((0..CLIENTS).map(|id| client(Recorder::new(id, clock), &endpoints)))
            .await
            .concat();
    check(&history, 100_000_000).map_err(|violation| anyhow!("{violation}"))?;
    Ok(writeln!(
        std::io::stdout(),
        "linearizable: {} operations, {ACKNOWLEDGED:?} acknowledged writes",
        history.len()
    )?)
}

async fn client(mut recorder: Recorder, endpoints: &[Endpoint]) -> Vec<Operation> {
    for endpoint in endpoints.iter().cycle() {
        let mut kv = KvClient::new(endpoint.clone().timeout(TIMEOUT).connect_lazy());
        while use_key(&mut recorder, &mut kv, KeyId(rand::random_range(0..KEYS))).await {
            if IS_DONE.load(Ordering::Relaxed) {
                return recorder.into_operations();
            }
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    Vec::new()
}

/// Reads a key and replaces its value, in the only form of transaction that kine accepts. Returns false after an error.
async fn use_key(recorder: &mut Recorder, kv: &mut KvClient<Channel>, key: KeyId) -> bool {
    let range = pb::RangeRequest { key: format!("/registry/k{}", key.0).into(), ..Default::default() };
    let revision = |header: Option<pb::ResponseHeader>| Revision(header.map_or(0, |header| header.revision));
    let read = async {
        let Ok(response) = kv.range(range.clone()).await.map(tonic::Response::into_inner) else {
            return Outcome::Failed;
        };
        let stored = response.kvs.first().map(|found| Stored {
            value: ValueId::from_bytes(&found.value).unwrap_or(ValueId(u64::MAX)),
            mod_revision: Revision(found.mod_revision),
        });
        Outcome::Read { stored, revision: revision(response.header) }
    };
    let Outcome::Read { stored, .. } = recorder.record(key, Call::Get, read).await else { return false };
    let new = ValueId(VALUES.fetch_add(1, Ordering::Relaxed));
    let put = pb::PutRequest { key: range.key.clone(), value: new.to_bytes(200), ..Default::default() };
    let request = pb::TxnRequest {
        compare: vec![pb::Compare {
            key: range.key.clone(),
            target: CompareTarget::Mod.into(),
            target_union: Some(TargetUnion::ModRevision(stored.map_or(0, |stored| stored.mod_revision.0))),
            ..Default::default()
        }],
        success: vec![pb::RequestOp { request: Some(Request::RequestPut(put)) }],
        failure: Vec::from_iter(
            stored.map(|_| pb::RequestOp { request: Some(Request::RequestRange(range)) }),
        ),
    };
    let write = async {
        match kv.txn(request).await.map(tonic::Response::into_inner) {
            Ok(response) if response.succeeded => Outcome::Written { revision: revision(response.header) },
            // The header of a failed comparison can have an older revision than the write that it failed on.
            Ok(_) => Outcome::Failed,
            Err(_) => Outcome::Unknown,
        }
    };
    let outcome = recorder
        .record(key, Call::CompareAndSet { expected: stored.map(|stored| stored.value), new }, write)
        .await;
    if matches!(outcome, Outcome::Written { .. })
        && ACKNOWLEDGED.fetch_add(1, Ordering::Relaxed).is_multiple_of(50)
    {
        writeln!(std::io::stdout(), "acknowledged").unwrap_or_default();
    }
    outcome != Outcome::Unknown
}

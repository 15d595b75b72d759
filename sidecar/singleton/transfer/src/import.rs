//! `outrigger files import`: stores a directory as one cut.
//!
//! It holds a leased key meanwhile. Every transaction of the leader requires that key to be absent, so the leader's program is stopped
//! and acknowledges nothing more, and no run starts before the import has ended.

use std::path::PathBuf;
use std::time::Duration;

use outrigger_capture::Capture;
use outrigger_connect::{Endpoints, first_answer};
use outrigger_files::{Condition, Fence, Head, LimitError};
use outrigger_proto::etcdserverpb as pb;
use outrigger_replicator::{Keyspace as _, Members, Store, compare, give_up_after, put};
use pb::lease_client::LeaseClient;

use super::{archive, source};
use crate::error::{TransferError, failed};
use crate::options::ImportOptions;

/// If the import is killed, the program stays down for this long.
const TTL: Duration = Duration::from_secs(15);
/// With the pauses between them, these attempts outlast an election.
const ATTEMPTS: u32 = 100;

/// What an import has stored.
#[derive(Debug)]
pub struct Imported {
    /// The number of entries.
    pub count: u64,
    /// Their size.
    pub bytes: u64,
    /// The first few names in the top directory.
    pub top: Vec<PathBuf>,
    /// The revision that has the files that were replaced, if there were any.
    pub replaced_revision: Option<i64>,
}

/// Stores the source as the election's files.
///
/// # Errors
/// If the source is refused, or cannot be stored.
pub async fn import(endpoints: &Endpoints, args: &ImportOptions) -> Result<Imported, TransferError> {
    let mut store = Store::new(Members::noting(endpoints, args.note), &args.election);
    store.owner.clone_from(&args.owner);
    let (head, _) = store.head_for_import(args.replace).await.map_err(failed)?;
    let work = archive::work_directory()?;
    // A mistake must not stop the running program, so the source is read first.
    let mut capture = source::read(args, work.path())?;
    capture.tree.supersede(head);
    let (needed, quota) = (capture.tree.needed_bytes(), store.keyspace.quota().await.unwrap_or(u64::MAX));
    if needed > quota - quota / 10 {
        return Err(failed(LimitError::Quota { needed, others: 0, quota }));
    }

    let grant = pb::LeaseGrantRequest { id: 0, ttl: TTL.as_secs().cast_signed() };
    let grant = async |members: &mut Members| {
        members.call(async |channel| LeaseClient::new(channel).lease_grant(grant).await).await
    };
    let lease = store.retry(grant, &mut give_up_after(ATTEMPTS)).await.map_err(failed)?.into_inner().id;
    keep_alive(Members::new(endpoints), lease)?;
    let stored = store_source(&mut store, args, &mut capture, lease).await;
    let revoke =
        async |channel| LeaseClient::new(channel).lease_revoke(pb::LeaseRevokeRequest { id: lease }).await;
    // If this fails, the lease expires.
    drop(store.keyspace.call(revoke).await);
    stored
}

/// Makes the stored files those of the RaftCluster with the mark `owner`.
///
/// # Errors
/// If none are stored, or a request fails.
pub async fn accept(endpoints: &Endpoints, election: &str, owner: String) -> Result<Head, TransferError> {
    let mut store = Store::new(Members::new(endpoints), election);
    store.owner = Some(owner);
    store.accept().await.map_err(failed)
}

async fn store_source(
    store: &mut Store<Members>,
    args: &ImportOptions,
    capture: &mut Capture,
    lease: i64,
) -> Result<Imported, TransferError> {
    let fence = acquire(store, lease).await?;
    let revision = fence.token;
    let release = pb::DeleteRangeRequest { key: fence.key.clone().into(), ..Default::default() };
    let release = pb::TxnRequest {
        compare: vec![compare(Condition::Modified(fence.key.clone(), revision))],
        success: vec![pb::RequestOp { request: Some(pb::request_op::Request::RequestDeleteRange(release)) }],
        failure: Vec::new(),
    };
    let has_replaced =
        outrigger_replicator::import(store, fence, capture, args.replace).await.map_err(failed)?;
    let on_failure = &mut give_up_after(ATTEMPTS);
    store.retry(async |members| members.txn(release.clone()).await, on_failure).await.map_err(failed)?;
    let Head { count, bytes, .. } = *capture.tree.head();
    let top = capture.paths().filter(|path| path.components().count() == 1).take(8).collect();
    Ok(Imported { count, bytes, top, replaced_revision: has_replaced.then_some(revision) })
}

async fn acquire(store: &mut Store<Members>, lease: i64) -> Result<Fence, TransferError> {
    let key = store.keys.import();
    let on_failure = &mut give_up_after(ATTEMPTS);
    // A key without a lease is an adoption's. It keeps a program off files that may be incomplete, so it must outlast a failed import.
    let left = store.get(key.clone(), on_failure).await.map_err(failed)?.filter(|found| found.lease == 0);
    if left.as_ref().is_some_and(|left| store.is_own_adoption(left)) {
        return Err(TransferError::Adopting);
    }
    // The value tells this import from another one.
    let value = lease.to_string().into_bytes();
    let request = pb::TxnRequest {
        compare: vec![compare(Condition::Modified(
            key.clone(),
            left.as_ref().map_or(0, |left| left.mod_revision),
        ))],
        success: vec![put(key.clone(), value.clone(), if left.is_some() { 0 } else { lease })],
        failure: Vec::new(),
    };
    store.retry(async |members| members.txn(request.clone()).await, on_failure).await.map_err(failed)?;
    let own = store.get(key.clone(), on_failure).await.map_err(failed)?.filter(|found| found.value == value);
    Ok(Fence { key, token: own.ok_or(TransferError::Busy(TTL))?.mod_revision })
}

/// Compressing the source blocks the main thread. This one ends with the process.
fn keep_alive(mut members: Members, lease: i64) -> Result<(), TransferError> {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(TransferError::Runtime)?;
    let renew = move || {
        runtime.block_on(async {
            loop {
                tokio::time::sleep(TTL / 10).await;
                // If the lease expires, the next transaction fails.
                drop(
                    members
                        .call(async |channel| first_answer(&mut LeaseClient::new(channel), lease).await)
                        .await,
                );
            }
        })
    };
    std::thread::Builder::new().spawn::<_, ()>(renew).map(drop).map_err(TransferError::Runtime)
}

//! `outrigger files import`: stores a directory as one cut. `files remove` replaces the files with nothing in the same way.
//!
//! It holds a leased key meanwhile. Every transaction of the leader requires that key to be absent, so the leader's program is stopped
//! and acknowledges nothing more, and no run starts before the import has ended.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use outrigger_capture::Capture;
use outrigger_connect::{Endpoints, first_answer};
use outrigger_files::{Condition, Fence, Head, LimitError};
use outrigger_proto::etcdserverpb as pb;
use outrigger_replicator::{
    Failure, FailureKind, FilesError, Keyspace as _, Members, Store, compare, give_up_after, put,
};
use pb::lease_client::LeaseClient;

use super::{archive, source};
use crate::error::{TransferError, failed};
use crate::options::ImportOptions;

/// If the import is killed, the program stays down for this long.
const TTL: Duration = Duration::from_secs(15);
/// How long an import waits for a new cluster, whose pods may have to pull their images.
const FORMATION: Duration = Duration::from_secs(300);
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
    await_cluster(&mut store, args).await?;
    let (head, _) = store.head_for_import(args.replace).await.map_err(failed)?;
    let work = archive::work_directory()?;
    // A mistake must not stop the running program, so the source is read first.
    let mut capture = source::read(args, work.path())?;
    capture.tree.supersede(head);
    let (needed, quota) = (capture.tree.needed_bytes(), store.keyspace.quota().await.unwrap_or(u64::MAX));
    if needed > quota - quota / 10 {
        return Err(failed(LimitError::Quota { needed, others: 0, quota }));
    }

    let store_source =
        async |store: &mut Store<Members>, fence| store_source(store, args, &mut capture, fence).await;
    exclusively(&mut store, endpoints, store_source).await
}

/// Deletes the election's files. Returns the last revision that has them.
///
/// # Errors
/// If none are stored, an import is running, or a request fails.
pub async fn remove(
    endpoints: &Endpoints,
    election: &str,
    owner: Option<String>,
) -> Result<i64, TransferError> {
    let mut store = Store::new(Members::new(endpoints), election);
    store.owner = owner;
    if !store.has_keys().await.map_err(failed)? {
        return Err(failed(FilesError::NothingStored(election.to_owned())));
    }
    let remove = async |store: &mut Store<Members>, fence: Fence| {
        let revision = fence.token;
        store.remove(fence).await.map(|()| revision).map_err(failed)
    };
    exclusively(&mut store, endpoints, remove).await
}

/// A RaftCluster that has just been applied has no leader yet, and the member in this pod may not even listen.
async fn await_cluster(store: &mut Store<Members>, args: &ImportOptions) -> Result<(), TransferError> {
    let (began, mut is_noted) = (Instant::now(), false);
    let mut is_forming = |failure: Failure| {
        let may_form = args.owner.is_some() || failure.to_string().contains("no leader");
        let patience = if may_form { FORMATION } else { Duration::from_millis(250) };
        if failure.kind != FailureKind::Temporary || began.elapsed() >= patience {
            return Err(failure);
        }
        if may_form && !std::mem::replace(&mut is_noted, true) {
            (args.note)(&format!(
                "waiting up to {} minutes for the cluster: {failure}",
                FORMATION.as_secs() / 60
            ));
        }
        Ok(())
    };
    store.get(store.keys.head(), &mut is_forming).await.map(drop).map_err(failed)
}

/// Does the work while this process holds the import's key.
async fn exclusively<T>(
    store: &mut Store<Members>,
    endpoints: &Endpoints,
    work: impl AsyncFnOnce(&mut Store<Members>, Fence) -> Result<T, TransferError>,
) -> Result<T, TransferError> {
    let grant = pb::LeaseGrantRequest { id: 0, ttl: TTL.as_secs().cast_signed() };
    let grant = async |members: &mut Members| {
        members.call(async |channel| LeaseClient::new(channel).lease_grant(grant).await).await
    };
    let lease = store.retry(grant, &mut give_up_after(ATTEMPTS)).await.map_err(failed)?.into_inner().id;
    keep_alive(Members::new(endpoints), lease)?;
    let done = match acquire(store, lease).await {
        Ok(fence) => work(store, fence).await,
        Err(error) => Err(error),
    };
    let revoke =
        async |channel| LeaseClient::new(channel).lease_revoke(pb::LeaseRevokeRequest { id: lease }).await;
    // If this fails, the lease expires.
    drop(store.keyspace.call(revoke).await);
    done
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
    fence: Fence,
) -> Result<Imported, TransferError> {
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

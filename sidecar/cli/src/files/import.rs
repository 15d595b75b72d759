//! `outrigger files import`: stores a directory as one cut.
//!
//! It holds a leased key meanwhile. Every transaction of the leader requires that key to be absent, so the leader's program is stopped
//! and acknowledges nothing more, and no run starts before the import has ended.

use std::time::Duration;

use outrigger_capture::Capture;
use outrigger_connect::first_answer;
use outrigger_files::{Condition, Fence, Head, LimitError};
use outrigger_proto::etcdserverpb as pb;
use outrigger_replicator::{Keyspace as _, Store, compare, give_up_after, put};
use outrigger_transfer::Members;
use pb::lease_client::LeaseClient;

use super::{archive, failed, ignore, source};
use crate::args::files::ImportArgs;
use crate::connect::Endpoints;
use crate::error::CliError;
use crate::output::{Output, note};

/// If the import is killed, the program stays down for this long.
const TTL: Duration = Duration::from_secs(15);
/// With the pauses between them, these attempts outlast an election.
const ATTEMPTS: u32 = 100;

pub(super) async fn import(
    endpoints: &Endpoints,
    args: &ImportArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    let ignore = ignore(&args.ignore)?;
    let mut store = Store::new(Members::new(endpoints), &args.of.election);
    store.owner.clone_from(&args.of.files_owner);
    let (head, _) = store.head_for_import(args.replace).await.map_err(failed)?;
    let work = archive::work_directory()?;
    // A mistake must not stop the running program, so the source is read first.
    let mut capture = source::read(args, ignore, work.path())?;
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
    Ok(output.line(&stored?)?)
}

/// Returns what to tell the user.
async fn store_source(
    store: &mut Store<Members>,
    args: &ImportArgs,
    capture: &mut Capture,
    lease: i64,
) -> Result<String, CliError> {
    let fence = acquire(store, lease).await?;
    let replaced = format!("; revision {} has the files that were replaced", fence.token);
    let has_replaced =
        outrigger_replicator::import(store, fence, capture, args.replace).await.map_err(failed)?;
    let Head { count, bytes, .. } = *capture.tree.head();
    let mut top = capture.paths();
    top.retain(|path| path.components().count() == 1);
    top.sort();
    top.truncate(8);
    if let [only] = top.as_slice()
        && count > 1
        && args.root.is_none()
    {
        note(&format!(
            "all files are in the subdirectory {only:?}, as in the source; to store its contents instead, pass --root {only:?} --replace"
        ));
    }
    let election = &args.of.election;
    Ok(format!(
        "imported {count} entries, {bytes} bytes, for the election {election:?}, beginning with {top:?}{}",
        if has_replaced { &replaced } else { "" }
    ))
}

async fn acquire(store: &mut Store<Members>, lease: i64) -> Result<Fence, CliError> {
    let key = store.keys.import();
    let request = pb::TxnRequest {
        compare: vec![compare(Condition::Created(key.clone(), 0))],
        success: vec![put(key.clone(), Vec::new(), lease)],
        failure: Vec::new(),
    };
    let on_failure = &mut give_up_after(ATTEMPTS);
    store.retry(async |members| members.txn(request.clone()).await, on_failure).await.map_err(failed)?;
    let own = store.get(key.clone(), on_failure).await.map_err(failed)?.filter(|found| found.lease == lease);
    let busy = || {
        CliError::Incomplete(format!(
            "another import is running, or was killed less than {TTL:?} ago: try again"
        ))
    };
    Ok(Fence { key, token: own.ok_or_else(busy)?.create_revision })
}

/// Compressing the source blocks the main thread. This one ends with the process.
fn keep_alive(mut members: Members, lease: i64) -> Result<(), CliError> {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(CliError::Runtime)?;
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
    std::thread::Builder::new().spawn::<_, ()>(renew).map(drop).map_err(CliError::Runtime)
}

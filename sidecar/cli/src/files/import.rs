//! `outrigger files import`: stores a directory as one cut.
//!
//! It holds a leased key meanwhile. Every transaction of the leader requires that key to be absent, so the leader's program is stopped
//! and acknowledges nothing more, and no run starts before the import has ended.

use std::fs::File;
use std::path::Path;
use std::time::Duration;

use outrigger_files::{Condition, Cut, Fence, Head, Keys, Loaded, Tree, Writer};
use outrigger_files_io::{Capture, CaptureError};
use outrigger_proto::etcdserverpb as pb;
use outrigger_settings::files::Ignore;
use pb::kv_client::KvClient;
use pb::lease_client::LeaseClient;

use super::download::Download;
use super::store::{Store, compare, give_up_after, put};
use super::{archive, failed, unix_time};
use crate::args::files::ImportArgs;
use crate::connect::Endpoints;
use crate::error::CliError;
use crate::lease;
use crate::output::{Output, note};

/// If the import is killed, the program stays down for this long.
const TTL: Duration = Duration::from_secs(15);
/// With the pauses between them, these attempts outlast an election.
const ATTEMPTS: u32 = 100;

struct Source<'a> {
    directory: &'a Path,
    ignore: Ignore,
    scratch: &'a Path,
}

pub(super) async fn import(
    endpoints: &Endpoints,
    args: &ImportArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    let ignore =
        Ignore::new(&args.ignore).map_err(|problem| CliError::Usage(format!("--ignore {problem}")))?;
    let mut store = Store::new(endpoints, Keys::of(&args.of.election));
    let head = store.get(store.keys.head(), &mut give_up_after(5)).await?;
    refuse_to_replace(
        args,
        &head.map(|head| Head::parse(&head.value)).transpose().map_err(failed)?.unwrap_or_default(),
    )?;
    let work = archive::work_directory()?;
    let unpacked = work.path().join("files");
    if !args.source.is_dir() {
        unpack(&args.source, &unpacked)?;
    }
    let source = Source {
        directory: if args.source.is_dir() { &args.source } else { &unpacked },
        ignore,
        scratch: work.path(),
    };
    // A mistake must not stop the running program, so the source is checked first.
    let quota = store.quota().await.unwrap_or(u64::MAX);
    let empty = Download::new(store.keys.clone(), Box::new(|_| Ok(None))).finish().map_err(failed)?;
    source.read(empty.tree, quota)?;

    let grant = pb::LeaseGrantRequest { id: 0, ttl: TTL.as_secs().cast_signed() };
    let lease = store
        .retry(
            async |channel| LeaseClient::new(channel).lease_grant(grant).await,
            &mut give_up_after(ATTEMPTS),
        )
        .await?;
    let lease = lease.into_inner().id;
    keep_alive(Store::new(endpoints, store.keys.clone()), lease)?;
    let stored = store_source(&mut store, args, &source, lease).await;
    // If this fails, the lease expires.
    drop(
        store
            .call(async |channel| {
                LeaseClient::new(channel).lease_revoke(pb::LeaseRevokeRequest { id: lease }).await
            })
            .await,
    );
    Ok(output.line(&stored?)?)
}

/// Returns what to tell the user.
async fn store_source(
    store: &mut Store,
    args: &ImportArgs,
    source: &Source<'_>,
    lease: i64,
) -> Result<String, CliError> {
    let fence = acquire(store, lease).await?;
    let mut download = Download::new(store.keys.clone(), Box::new(|_| Ok(None)));
    let head_revision = store.read(0, &mut download).await?;
    let Loaded { tree, cleanup } = download.finish().map_err(failed)?.for_import();
    refuse_to_replace(args, tree.head())?;
    let replaced =
        (tree.head().cut > 0).then(|| format!("; revision {} has the files that were replaced", fence.token));
    let quota = store.quota().await.unwrap_or(u64::MAX);
    let (capture, cut) = source.read(tree, quota)?;
    let mut writer = Writer::new(store.keys.clone(), fence, head_revision);
    for mut cut in [cleanup, cut] {
        while let Some(transaction) = cut.next(&store.keys) {
            store.commit(&mut writer, transaction, &capture, &mut give_up_after(ATTEMPTS)).await?;
        }
    }
    let Head { count, bytes, .. } = *capture.tree().head();
    let all = capture.tree().descendants(Path::new(""));
    let top = Vec::from_iter(all.iter().filter(|path| path.components().count() == 1).take(8));
    if let [only] = top.as_slice()
        && count > 1
    {
        note(&format!(
            "warning: all files are in the subdirectory {only:?}; if the program expects its contents, import those with --replace"
        ));
    }
    let election = &args.of.election;
    Ok(format!(
        "imported {count} entries, {bytes} bytes, for the election {election:?}, beginning with {top:?}{}",
        replaced.unwrap_or_default()
    ))
}

impl Source<'_> {
    /// The changes that turn `tree` into this directory.
    fn read(&self, tree: Tree, quota: u64) -> Result<(Capture, Cut), CliError> {
        let in_use = |path: &Path| {
            CliError::Incomplete(format!(
                "{path:?} is in use, so later changes would be lost: stop its program first"
            ))
        };
        let mut capture =
            Capture::of_source(self.directory, self.ignore.clone(), tree, self.scratch.to_owned())
                .map_err(failed)?;
        match capture.begin().and_then(|()| capture.advance()) {
            Err(CaptureError::Changing(path) | CaptureError::Locked(path)) => return Err(in_use(&path)),
            read => read.map_err(failed)?,
        }
        if let Some(path) = capture.in_use() {
            return Err(in_use(&path));
        }
        let cut = capture.cut(quota, unix_time()).map_err(|error| failed(CaptureError::from(error)))?;
        if capture.tree().head().count == 0 {
            return Err(CliError::Usage("the source has no files: check its path".to_owned()));
        }
        Ok((capture, cut.unwrap_or_default()))
    }
}

fn refuse_to_replace(args: &ImportArgs, head: &Head) -> Result<(), CliError> {
    if head.cut == 0 || args.replace {
        return Ok(());
    }
    Err(CliError::Usage(format!(
        "the election {:?} has files already ({} entries, {} bytes): pass --replace to give them up",
        args.of.election, head.count, head.bytes
    )))
}

fn unpack(source: &Path, to: &Path) -> Result<(), CliError> {
    let unpacked = if source.as_os_str() == "-" {
        archive::refuse_terminal(
            &std::io::stdin(),
            "pipe the output of tar into it, and do not pass -t to kubectl exec",
        )?;
        std::fs::create_dir(to).and_then(|()| archive::unpack(std::io::stdin().lock(), to))
    } else {
        std::fs::create_dir(to).and_then(|()| archive::unpack(File::open(source)?, to))
    };
    unpacked.map_err(|error| CliError::File {
        path: source.to_owned(),
        done: "read as a directory or a tar archive",
        source: error,
    })
}

async fn acquire(store: &mut Store, lease: i64) -> Result<Fence, CliError> {
    let key = store.keys.import();
    let request = pb::TxnRequest {
        compare: vec![compare(Condition::Created(key.clone(), 0))],
        success: vec![put(key.clone(), "".into(), lease)],
        failure: Vec::new(),
    };
    store
        .retry(
            async |channel| KvClient::new(channel).txn(request.clone()).await,
            &mut give_up_after(ATTEMPTS),
        )
        .await?;
    let own =
        store.get(key.clone(), &mut give_up_after(ATTEMPTS)).await?.filter(|found| found.lease == lease);
    let busy = || {
        CliError::Incomplete(format!(
            "another import is running, or was killed less than {TTL:?} ago: try again"
        ))
    };
    Ok(Fence { key, token: own.ok_or_else(busy)?.create_revision })
}

/// Reading the source blocks the main thread. This one ends with the process.
fn keep_alive(mut store: Store, lease: i64) -> Result<(), CliError> {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(CliError::Runtime)?;
    let renew = move || {
        runtime.block_on(async {
            loop {
                tokio::time::sleep(TTL / 10).await;
                // If the lease expires, the next transaction fails.
                drop(
                    store
                        .call(async |channel| {
                            lease::first_answer(&mut LeaseClient::new(channel), lease).await
                        })
                        .await,
                );
            }
        })
    };
    std::thread::Builder::new().spawn::<_, ()>(renew).map(drop).map_err(CliError::Runtime)
}

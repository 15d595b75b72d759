//! `backup stage`: from the store to a member with an empty disk.

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use outrigger_backup::plan::{Origin, superseding};
use outrigger_backup::{ConnectRetry, Store, name};
use outrigger_connect::Endpoints;
use outrigger_proto::ancestry::{cluster_id, file_id};
use outrigger_proto::v1::{StageRequest, Staged};
use outrigger_settings::job::Saved;

use super::connection::Connection;
use super::error::RestoreError;
use super::files::Files;
use super::members::SLOW_BYTES_A_SECOND;
use super::options::{Source, StageOptions};
use super::restore::{Restored, Wanted};
use super::{Pending, work_file};

/// For the whole file, and for the member to decode it. A large file gets longer.
const STAGE_TIMEOUT: Duration = Duration::from_secs(1_800);
/// The protocol's limit.
const MAX_SOURCE_BYTES: usize = 1_024;

/// A name that no backup has.
const PROBE: &str = "no-such-backup";

/// Uploads a backup, or a point of the archive, to a member with an empty disk. Returns `None` if `allow_none` accepts an empty folder.
pub fn stage<'a>(
    endpoints: &'a Endpoints,
    files: &'a Files,
    args: StageOptions<'a>,
) -> Pending<'a, Option<Saved>> {
    Box::pin(work(endpoints, files, args))
}

async fn work(
    endpoints: &Endpoints,
    files: &Files,
    args: StageOptions<'_>,
) -> Result<Option<Saved>, RestoreError> {
    let file = work_file(args.work_dir, "db")?;
    let wanted = Wanted {
        point: args.point,
        sha256: args.sha256,
        quota_bytes: args.quota_bytes,
        users: args.users,
        to: &file.0,
    };
    let mut own = args.own_folder.map(|folder| folder.trim_matches('/'));
    let restored = match args.from {
        Source::Key(key) => wanted.file(files, key).await?,
        Source::Latest(folder) => {
            let catalog = files.find(folder).await?;
            // The end of the cluster's own folder is its newest data.
            own.take_if(|own| args.point.is_end() && *own == catalog.folder);
            // Files with other names may be snapshots too, so they do not count as an empty folder.
            if args.allow_none && args.point.is_end() && catalog.is_empty() {
                let meant = [Some(name::under(&files.prefix, folder)), args.own_folder.map(str::to_owned)];
                confirm_none(&files.store, folder, meant.iter().flatten()).await?;
                return Ok(None);
            }
            wanted.latest(files, catalog).await?
        }
    };
    if let Some(own) = own {
        ensure_nothing_newer(files, own, args.users.discarded, &restored).await?;
    }
    let mut source = args.source.unwrap_or(&restored.key).to_owned();
    while source.len() > MAX_SOURCE_BYTES {
        source.pop();
    }
    let first = StageRequest {
        member_id: args.member_id,
        total_bytes: restored.found.bytes,
        sha256: Bytes::copy_from_slice(restored.sha256.as_ref()),
        source,
        ..StageRequest::default()
    };
    let sent = ConnectRetry::within(args.connect_retry)
        .run(|| send(endpoints, args.member, first.clone(), &file.0), RestoreError::is_temporary);
    let Staged { source, bytes, keys, revision, .. } = sent.await?;
    Ok(Some(Saved { revision, keys, bytes, source: Some(source), ..restored.report() }))
}

/// Fails if the source was restored before, and the cluster has stored newer data since. The source may be a leftover in a manifest.
async fn ensure_nothing_newer(
    files: &Files,
    own: &str,
    discarded: &[String],
    source: &Restored,
) -> Result<(), RestoreError> {
    let id = source.found.cluster.map_or_else(|| file_id(source.sha256.as_ref()), cluster_id);
    let origin = Origin { id: &id, taken: source.found.taken.map(u64::cast_signed) };
    let catalog = files.catalog(own).await?;
    let Some(newer) = superseding(&catalog, origin, discarded) else { return Ok(()) };
    Err(RestoreError::Usage(format!(
        "this cluster has newer data than {} in {}: to restore that, set restoreFrom.from.latest (--latest) to {own}, without a time or \
         revision; to give it up, add {:?} to restoreFrom.discardClusterIDs (--discard-cluster-ids)",
        source.key,
        newer.describe(),
        newer.id()
    )))
}

/// Rules out two mistakes that look like an empty `folder`: the endpoint is not the store, or the backups are in a folder that was `meant`.
async fn confirm_none(
    store: &Store,
    folder: &str,
    meant: impl Iterator<Item = &String>,
) -> Result<(), RestoreError> {
    store.ensure_missing(&name::under(folder, PROBE)).await?;
    for other in meant.filter(|other| *other != folder) {
        if !store.list(other).await?.is_empty() {
            return Err(RestoreError::Usage(format!(
                "there is no backup in {folder:?}, but there are files in {other:?}: correct --latest (restoreFrom.from.latest), which includes the prefix"
            )));
        }
    }
    Ok(())
}

async fn send(
    endpoints: &Endpoints,
    member: &str,
    first: StageRequest,
    from: &Path,
) -> Result<Staged, RestoreError> {
    let within = STAGE_TIMEOUT + Duration::from_secs(2 * (first.total_bytes / SLOW_BYTES_A_SECOND));
    Connection::open(endpoints, member, Some(within)).await?.stage(first, from).await
}

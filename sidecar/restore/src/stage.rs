//! `backup stage`: from the store to a member with an empty disk.

use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use outrigger_backup::archive::Catalog;
use outrigger_backup::{Store, name};
use outrigger_proto::v1::admin_client::AdminClient;
use outrigger_proto::v1::{StageRequest, Staged};
use outrigger_text::Progress;
use serde::Serialize;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;

use super::files::Files;
use super::report::Report;
use super::restore::{Restored, Wanted};
use super::{hex, open, rfc3339, work_file};
use crate::cli::args::backup::StageArgs;
use crate::cli::connect::{self, Asked, Endpoints};
use crate::cli::error::CliError;
use crate::cli::output::{Format, Output};

/// A message's part of the file: the protocol allows 1 MiB.
const CHUNK_BYTES: u64 = 256 << 10;
/// For the whole file, and for the member to decode it.
const STAGE_TIMEOUT: Duration = Duration::from_secs(1_800);
/// The protocol's limit.
const MAX_SOURCE_BYTES: usize = 1_024;

/// A name that no backup has.
const PROBE: &str = "no-such-backup";

#[derive(Debug, Serialize)]
#[serde(untagged)]
enum Outcome {
    Staged(Done),
    /// With `--allow-none`: this folder is empty.
    NoBackup {
        #[serde(rename = "none")]
        folder: String,
    },
}

/// A file that a member has.
#[derive(Debug, Serialize)]
struct Done {
    key: String,
    revision: i64,
    keys: u64,
    bytes: u64,
    sha256: String,
    source: String,
    taken: Option<String>,
}

pub(super) async fn stage(
    endpoints: &Endpoints,
    args: &StageArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    let report = Report::open(&args.report)?;
    let done = report.finish(work(endpoints, args).await)?;
    match (output.format(), &done) {
        (Format::Json, _) => output.json(&done)?,
        (Format::Table, Outcome::NoBackup { folder }) => {
            output.line(&format!("there is no backup in {folder}: nothing was staged"))?;
        }
        (Format::Table, Outcome::Staged(Done { key, revision, keys, bytes, .. })) => {
            let said = format!(
                "{keys} keys at revision {revision}, {bytes} bytes of {key}: staged at {}",
                args.member
            );
            output.line(&said)?;
        }
    }
    Ok(())
}

async fn work(endpoints: &Endpoints, args: &StageArgs) -> Result<Outcome, CliError> {
    let member = connect::address("--member", &args.member)?;
    let (store, prefix) = open(&args.store)?;
    let file = work_file(&args.work_dir, "staged.db")?;
    let files = Files::new(store, &args.identity, &args.work_dir)?;
    let wanted = Wanted {
        point: &args.point,
        sha256: args.sha256.as_deref(),
        quota_bytes: args.quota_bytes,
        to: &file.0,
    };
    let Restored { key, found, sha256 } = match &args.key {
        Some(key) => wanted.file(&files, key).await?,
        None => {
            let folder = args.latest.as_deref().unwrap_or_default();
            let catalog = Catalog::read(&files.store, folder).await?;
            // Files with other names may be snapshots too, so they do not count as an empty folder.
            if args.allow_none
                && args.point.target().is_none()
                && catalog.others.is_empty()
                && catalog.chains.is_empty()
            {
                let meant = [Some(name::under(prefix, folder)), args.own_folder.clone()];
                confirm_none(&files.store, folder, meant.iter().flatten()).await?;
                return Ok(Outcome::NoBackup { folder: folder.to_owned() });
            }
            wanted.latest(&files, folder, &catalog).await?
        }
    };
    let digest = hex(&sha256);
    let mut source = args.source.clone().unwrap_or_else(|| key.clone());
    while source.len() > MAX_SOURCE_BYTES {
        source.pop();
    }
    let first = StageRequest {
        member_id: args.member_id,
        total_bytes: found.bytes,
        sha256: Bytes::copy_from_slice(sha256.as_ref()),
        source,
        chunk: Bytes::new(),
    };
    let sent = super::retrying(&args.store, || send(endpoints, &member, first.clone(), &file.0));
    let Staged { source, bytes, keys, revision, .. } = sent.await?;
    let taken = found.taken.and_then(|seconds| i64::try_from(seconds).ok()).map(rfc3339);
    Ok(Outcome::Staged(Done { key, revision, keys, bytes, sha256: digest, source, taken }))
}

/// Rules out two mistakes that look like an empty `folder`: the endpoint is not the store, or the backups are in a folder that was `meant`.
async fn confirm_none(
    store: &Store,
    folder: &str,
    meant: impl Iterator<Item = &String>,
) -> Result<(), CliError> {
    store.ensure_missing(&name::under(folder, PROBE)).await?;
    for other in meant.filter(|other| *other != folder) {
        if !store.list(other).await?.is_empty() {
            return Err(CliError::Usage(format!(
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
) -> Result<Staged, CliError> {
    let asked = endpoints.member(member, Some(STAGE_TIMEOUT)).await?;
    let file = File::open(from);
    let file = file.map_err(|source| CliError::File { path: from.to_owned(), done: "read", source })?;
    transmit(asked, first, (file, from)).await
}

/// Sends a file to a member with an empty disk; `first` says what comes, and `from` is what errors call it.
pub(in crate::cli) async fn transmit(
    mut asked: Asked<AdminClient<Channel>>,
    first: StageRequest,
    (mut file, from): (impl Read + Send + 'static, &Path),
) -> Result<Staged, CliError> {
    let failed = |source| CliError::File { path: from.to_owned(), done: "read", source };
    let (requests, taken) = mpsc::channel(2);
    let progress = Arc::new(Progress::start("Staging the snapshot"));
    progress.set_total(first.total_bytes);
    let sent = Arc::clone(&progress);
    let read = tokio::task::spawn_blocking(move || {
        let mut request = first;
        // The member has ended the call: its answer says why.
        while requests.blocking_send(request).is_ok() {
            let mut chunk = Vec::new();
            if Read::by_ref(&mut file).take(CHUNK_BYTES).read_to_end(&mut chunk)? == 0 {
                break;
            }
            sent.add(chunk.len());
            request = StageRequest { chunk: chunk.into(), ..StageRequest::default() };
        }
        Ok(())
    });
    let answer = asked.within.answer(asked.client.stage(ReceiverStream::new(taken))).await;
    read.await.map_err(std::io::Error::from).flatten().map_err(failed)?;
    let answer = answer.map_err(|status| asked.refused(&status))?.into_inner();
    Ok(answer.staged.unwrap_or_default())
}

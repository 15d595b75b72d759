//! `outrigger backup`: snapshots of a cluster in a bucket of S3 or a folder, by hand or by a Job of the operator.

mod members;
mod report;
mod save;
mod stage;

use std::path::{Path, PathBuf};
use std::time::Duration;

use outrigger_backup::name::{self, Home};
use outrigger_backup::{ConnectRetry, Credentials, Proxies, S3, Store, StoreError, Stored};
use outrigger_text::Progress;
use ring::digest;
use serde_json::json;
pub(super) use stage::transmit;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::args::backup::{BackupVerb, FetchArgs, ListArgs, StoreArgs};
use super::connect::Endpoints;
use super::error::CliError;
use super::snapshot::Draft;
use crate::cli::output::{Format, Output};
use crate::config::parse;
use crate::etcd_file::{self, Found};

/// How long the commands that Jobs run retry a connection by default.
const JOB_CONNECT_RETRY: Duration = Duration::from_secs(45);

pub(super) async fn run(
    endpoints: &Endpoints,
    verb: BackupVerb,
    output: &mut Output,
) -> Result<(), CliError> {
    match verb {
        BackupVerb::Save(args) => save::save(endpoints, &args, output).await,
        BackupVerb::List(args) => list(&args, output).await,
        BackupVerb::Fetch(args) => fetch(&args, output).await,
        BackupVerb::Stage(args) => stage::stage(endpoints, &args, output).await,
    }
}

/// The store, and what all keys in it begin with.
fn open(args: &StoreArgs) -> Result<(Store, &str), CliError> {
    open_with(args, JOB_CONNECT_RETRY)
}

/// As [`open`], with another default for `--connect-retry`.
fn open_with(args: &StoreArgs, default_retry: Duration) -> Result<(Store, &str), CliError> {
    let connect_retry = connect_retry(args, default_retry)?;
    if let Some(folder) = &args.folder {
        return Ok((Store::folder(folder)?, &args.folder_path));
    }
    let bucket = args.s3_bucket.clone().ok_or_else(|| {
        CliError::Usage("no store is named: give --s3-bucket BUCKET, or --folder DIR".to_owned())
    })?;
    let variable = |name: &str| std::env::var(name).ok();
    let settings = S3 {
        endpoint: args.s3_endpoint.clone(),
        region: args.s3_region.clone(),
        bucket,
        is_path_style: args.s3_path_style,
        authorities: args.s3_ca_file.clone(),
        allow_plaintext: args.s3_allow_plaintext,
        patience: duration("--s3-timeout", &args.s3_timeout)?,
        connect_retry,
        proxies: Proxies::from_env(variable),
    };
    let credentials = Credentials::from_env(variable).ok_or_else(|| {
        let fix = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY (s3.credentialsSecret), or give the service account a role with IRSA or EKS Pod Identity";
        CliError::Usage(format!("there are no credentials for the bucket: {fix}"))
    })?;
    Ok((Store::bucket(&settings, credentials)?, &args.s3_prefix))
}

/// Repeats a request to members after temporary errors, for up to `--connect-retry`.
async fn retrying<T, F: Future<Output = Result<T, CliError>>>(
    args: &StoreArgs,
    request: impl FnMut() -> F,
) -> Result<T, CliError> {
    connect_retry(args, JOB_CONNECT_RETRY)?.run(request, CliError::is_temporary).await
}

/// Starts the period of `--connect-retry`.
fn connect_retry(args: &StoreArgs, default: Duration) -> Result<ConnectRetry, CliError> {
    let given = args.connect_retry.as_deref().map(|text| duration("--connect-retry", text)).transpose()?;
    Ok(ConnectRetry::within(given.unwrap_or(default)))
}

fn duration(flag: &str, text: &str) -> Result<Duration, CliError> {
    parse::duration(text)
        .map_err(|found| CliError::Usage(format!("{flag} {text:?}: {}; {}", found.problem, found.fix)))
}

async fn list(args: &ListArgs, output: &mut Output) -> Result<(), CliError> {
    let (store, prefix) = open_with(&args.store, Duration::ZERO)?;
    let home = Home::new(prefix, &args.name)?;
    let backups = newest_first(store.list(home.path()).await?);
    match output.format() {
        Format::Json => {
            let rows = backups.iter().map(
                |(taken, file)| json!({ "taken": rfc3339(*taken), "key": file.key, "bytes": file.bytes }),
            );
            output.json(&rows.collect::<Vec<_>>())?;
        }
        Format::Table => {
            let rows = backups
                .iter()
                .map(|(taken, file)| vec![rfc3339(*taken), file.bytes.to_string(), file.key.clone()]);
            output.table(&["TAKEN", "BYTES", "KEY"], &rows.collect::<Vec<_>>())?;
        }
    }
    Ok(())
}

/// The files that are backups by their names, with the times at which they were taken. No file is younger than the store says: the clock that
/// named it was ahead, and it would be taken for the newest until that time has come.
fn newest_first(files: Vec<Stored>) -> Vec<(i64, Stored)> {
    let taken = |file: &Stored| Some(name::taken(&file.key)?.min(file.modified));
    let mut backups: Vec<_> = files.into_iter().filter_map(|file| Some((taken(&file)?, file))).collect();
    backups.sort_unstable_by(|(taken, file), (other, than)| (other, &than.key).cmp(&(taken, &file.key)));
    backups
}

async fn fetch(args: &FetchArgs, output: &mut Output) -> Result<(), CliError> {
    let report = report::Report::open(&args.report)?;
    let work = async {
        let (store, _) = open_with(&args.store, Duration::ZERO)?;
        let wanted =
            Download { key: &args.key, sha256: args.sha256.as_deref(), quota_bytes: args.quota_bytes };
        let (Found { keys, revision, bytes, .. }, sha256) = download(&store, wanted, &args.file).await?;
        Ok(Fetched { file: &args.file, key: &args.key, keys, revision, bytes, sha256: hex(&sha256) })
    };
    let fetched = report.finish(work.await)?;
    match output.format() {
        Format::Json => output.json(&fetched)?,
        Format::Table => {
            let Fetched { file, keys, revision, bytes, .. } = fetched;
            output.line(&format!(
                "{keys} keys at revision {revision}: {bytes} bytes saved at {}",
                file.display()
            ))?;
        }
    }
    Ok(())
}

/// The result of `backup fetch`.
#[derive(Debug, serde::Serialize)]
struct Fetched<'a> {
    file: &'a Path,
    key: &'a str,
    keys: usize,
    revision: i64,
    bytes: u64,
    sha256: String,
}

/// A file to download, and what it must satisfy.
#[derive(Clone, Copy, Debug)]
struct Download<'a> {
    key: &'a str,
    sha256: Option<&'a str>,
    quota_bytes: Option<u64>,
}

/// Copies a file of the store, which gets its name once it was decoded as a restore would; returns its SHA-256, too.
async fn download(
    store: &Store,
    wanted: Download<'_>,
    to: &Path,
) -> Result<(Found, digest::Digest), CliError> {
    let (key, quota_bytes) = (wanted.key, wanted.quota_bytes.unwrap_or(u64::MAX));
    let mut draft = Draft::create(to)?;
    let mut checksum = digest::Context::new(&digest::SHA256);
    // The member takes no longer one either.
    let limit_bytes = etcd_file::longest(quota_bytes);
    let progress = Progress::start("Downloading");
    let read = store.read(key, |piece| {
        progress.add(piece.len());
        checksum.update(piece);
        draft.append(piece)?;
        if draft.written() > limit_bytes {
            let said =
                format!("it has more than {limit_bytes} bytes: raise --quota-bytes (spec.consensus.quota)");
            return Err(std::io::Error::new(std::io::ErrorKind::FileTooLarge, said));
        }
        Ok(())
    });
    read.await?;
    let found = etcd_file::read_within(draft.path(), quota_bytes).map_err(|problem| problem.of(key))?;
    let sha256 = checksum.finish();
    if let Some(expected) = wanted.sha256.filter(|expected| !expected.eq_ignore_ascii_case(&hex(&sha256))) {
        return Err(CliError::OtherFile {
            key: key.to_owned(),
            found: hex(&sha256),
            expected: expected.to_owned(),
        });
    }
    let total = draft.written();
    draft.finish(total)?;
    Ok((found, sha256))
}

fn hex(digest: &digest::Digest) -> String {
    data_encoding::HEXLOWER.encode(digest.as_ref())
}

fn rfc3339(seconds: i64) -> String {
    let at = OffsetDateTime::from_unix_timestamp(seconds).unwrap_or(OffsetDateTime::UNIX_EPOCH);
    at.format(&Rfc3339).unwrap_or_default()
}

/// A file that is deleted when it is not needed any more.
#[derive(Debug)]
struct WorkFile(PathBuf);

impl Drop for WorkFile {
    fn drop(&mut self) {
        // Best effort: the folder is a Job's own, or the caller's.
        drop(std::fs::remove_file(&self.0));
    }
}

/// A file in the work directory, of this name.
///
/// # Errors
/// When there is no such directory.
fn work_file(directory: &Path, name: &str) -> Result<WorkFile, CliError> {
    if directory.is_dir() {
        return Ok(WorkFile(directory.join(name)));
    }
    Err(CliError::Usage(format!(
        "--work-dir {directory:?} is not a directory: name one with enough space for the snapshot"
    )))
}

/// What is wrong with a store that has nothing where something is wanted.
fn nothing_in(folder: &str) -> CliError {
    CliError::Store(StoreError::Missing(format!("{folder}/…")))
}

//! `outrigger backup`: snapshots of a cluster and its log archive, in an object store or a folder, by hand or by a Job of the operator.

mod archiver;
mod base;
mod extract;
mod files;
mod log;
mod members;
mod replay;
mod report;
mod restore;
mod save;
mod stage;
mod verify;

use std::path::{Path, PathBuf};
use std::time::Duration;

use outrigger_backup::archive::{Catalog, time_text};
use outrigger_backup::name::{self, Home};
use outrigger_backup::{Cloud, ConnectRetry, Credentials, Provider, Proxies, S3, Store, StoreError, Stored};
use ring::digest;
use serde_json::json;
pub(super) use stage::transmit;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use self::files::Files;
use self::restore::{Restored, Wanted};
use super::args::backup::{BackupVerb, FetchArgs, ListArgs};
use super::args::store::StoreArgs;
use super::connect::Endpoints;
use super::error::CliError;
use crate::cli::output::{Format, Output, note};
use crate::config::parse;
use crate::etcd_file::Found;

/// How long the commands that Jobs run retry a connection by default.
const JOB_CONNECT_RETRY: Duration = Duration::from_secs(45);

pub(super) async fn run(
    endpoints: &Endpoints,
    verb: BackupVerb,
    output: &mut Output,
) -> Result<(), CliError> {
    match verb {
        BackupVerb::Save(args) => save::save(endpoints, &args, output).await,
        BackupVerb::Archive(args) => archiver::run(endpoints, &args).await,
        BackupVerb::Log(args) => log::log(&args, output).await,
        BackupVerb::Extract(args) => extract::extract(&args, output).await,
        BackupVerb::Verify(args) => verify::verify(&args, output).await,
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
    let variable = |name: &str| std::env::var(name).ok();
    if let Some(bucket) = args.azure_container.as_ref().or(args.gcs_bucket.as_ref()) {
        let (provider, endpoint) = match args.azure_account.clone().filter(|_| args.azure_container.is_some())
        {
            Some(account) => (Provider::Azure { account }, &args.azure_endpoint),
            None => (Provider::Gcs { workload_identity: args.gcs_workload_identity }, &args.gcs_endpoint),
        };
        let settings = Cloud {
            provider,
            bucket: bucket.clone(),
            endpoint: endpoint.clone(),
            authorities: args.s3_ca_file.clone(),
            allow_plaintext: args.s3_allow_plaintext,
            patience: duration("--store-timeout", &args.s3_timeout)?,
            connect_retry,
            proxies: Proxies::from_env(variable),
        };
        return Ok((Store::cloud(&settings, variable)?, &args.s3_prefix));
    }
    let bucket = args.s3_bucket.clone().ok_or_else(|| {
        CliError::Usage(
            "no store is named: give --s3-bucket, --azure-container, --gcs-bucket or --folder".to_owned(),
        )
    })?;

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
    let catalog = Catalog::read(&store, home.path()).await?;
    if args.archive {
        if catalog.chains.is_empty() {
            note(&format!("{} has no archive", home.path()));
        }

        return Ok(list_windows(&catalog, output)?);
    }
    let backups = newest_first(catalog.others);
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

fn list_windows(catalog: &Catalog, output: &mut Output) -> std::io::Result<()> {
    let (mut rows, mut documents) = (Vec::new(), Vec::new());
    for chain in catalog.chains.iter().rev() {
        for (_, end) in chain.windows().iter().filter(|(_, end)| end.index < chain.archived()) {
            note(&format!("warning: a segment is missing after {end}"));
        }

        for (from, to) in chain.windows().into_iter().rev() {
            let (start, end, folder) = (time_text(from.millis), time_text(to.millis), &chain.cluster);
            documents.push(json!({ "from": start, "to": end, "from_revision": from.revision, "to_revision": to.revision, "folder": folder }));
            rows.push(vec![start, end, format!("{}-{}", from.revision, to.revision), folder.clone()]);
        }
    }
    if catalog.chains.last().is_some_and(|chain| chain.bases.is_empty()) {
        note(
            "warning: the newest part of the archive has no base, and cannot be restored: run `outrigger backup save --base`",
        );
    }
    match output.format() {
        Format::Json => output.json(&documents),
        Format::Table => output.table(&["FROM", "TO", "REVISIONS", "FOLDER"], &rows),
    }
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
        let beside = args.file.parent().filter(|parent| !parent.as_os_str().is_empty());
        let files = Files::new(store, &args.identity, beside.unwrap_or(Path::new(".")))?;
        let wanted = Wanted {
            point: &args.point,
            sha256: args.sha256.as_deref(),
            quota_bytes: args.quota_bytes,
            to: &args.file,
        };
        let Restored { key, found, sha256 } = match &args.key {
            Some(key) => wanted.file(&files, key).await?,
            None => {
                let folder = args.latest.as_deref().ok_or_else(|| {
                    CliError::Usage(
                        "name the folder of the archive with --latest PREFIX/NAMESPACE/CLUSTER".to_owned(),
                    )
                })?;
                wanted.latest(&files, folder, &Catalog::read(&files.store, folder).await?).await?
            }
        };
        let Found { keys, revision, bytes, taken, .. } = found;
        let taken = taken.map(|seconds| rfc3339(seconds.cast_signed()));
        Ok(Fetched { file: &args.file, key, taken, keys, revision, bytes, sha256: hex(&sha256) })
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
    key: String,
    taken: Option<String>,
    keys: usize,
    revision: i64,
    bytes: u64,
    sha256: String,
}

/// The backup that `--latest` selects in a folder.
fn newest_backup(catalog: &Catalog) -> Result<Option<String>, CliError> {
    let backups = newest_first(catalog.others.clone());
    let newest = outrigger_backup::succession::latest(backups.iter().map(|(_, file)| file.key.as_str()));
    Ok(newest.map_err(|ambiguous| CliError::Usage(ambiguous.to_string()))?.map(str::to_owned))
}

fn now_millis() -> i64 {
    i64::try_from(OffsetDateTime::now_utc().unix_timestamp_nanos() / 1_000_000).unwrap_or(0)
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

//! `snapshot save`, `export`, `stage` and `status`: passes the arguments to `outrigger_restore`, and prints the results.

use std::fs::File;
use std::io::{self, BufRead as _, Write as _};
use std::path::Path;

use outrigger_etcd_file::{self as etcd_file, Found};
use outrigger_proto::v1::Staged;
use outrigger_restore::{ExportOptions, Exported, StageFileOptions};
use outrigger_text::PathError;
use serde_json::json;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::args::{DamageArgs, StageFileArgs};
use super::connect::Endpoints;
use super::error::CliError;
use super::lost;
use super::terminal::Terminal;
use crate::output::{Format, Output};

pub(super) async fn save(endpoints: &Endpoints, path: &Path, output: &mut Output) -> Result<(), CliError> {
    let written = outrigger_restore::save_file(endpoints, path, &Terminal).await?;
    match output.format() {
        Format::Json => output.json(&json!({ "file": path, "bytes": written }))?,
        Format::Table => output.line(&format!("{written} bytes saved at {}", path.display()))?,
    }
    Ok(())
}

pub(super) async fn stage(
    endpoints: &Endpoints,
    args: &StageFileArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    let options = StageFileOptions {
        file: &args.file,
        bytes: args.bytes,
        sha256: args.sha256.as_deref(),
        source: args.source.as_deref(),
    };
    let (Staged { keys, revision, bytes, .. }, before) =
        outrigger_restore::stage_file(endpoints, options).await?;
    match output.format() {
        Format::Json => output.json(&json!({ "keys": keys, "revision": revision, "bytes": bytes }))?,
        Format::Table => {
            output.line(&format!(
                "{keys} keys at revision {revision}, {bytes} bytes: staged, to bootstrap a cluster from"
            ))?;
            if let Some(Staged { keys, source, .. }) = before {
                output.line(&format!("it replaces {keys} keys that were staged before: {source}"))?;
            }
        }
    }
    Ok(())
}

pub(super) fn export(
    dir: &Path,
    path: &Path,
    damage: &DamageArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    let options = ExportOptions {
        dir,
        path,
        skip_damaged: damage.skip_damaged,
        assume: &damage.assume,
        reporter: &Terminal,
    };
    let Exported { written, keys, revision, index, skipped, dropped, assumed } =
        outrigger_restore::export(options)?;
    match output.format() {
        Format::Json => {
            let skipped: Vec<_> = skipped.iter().map(lost::to_json).collect();
            let assumed: Vec<_> = assumed
                .iter()
                .map(|(index, outcome)| json!({ "index": index.0, "results": outcome.results() }))
                .collect();
            output.json(&json!({
                "file": path, "bytes": written, "keys": keys, "revision": revision, "index": index,
                "skipped": skipped, "skippedEntries": dropped, "assumedEntries": assumed,
            }))?;
        }
        Format::Table => {
            for value in &skipped {
                output.line(&format!("skipped {}: its value is damaged", lost::key_text(value)))?;
            }
            for (index, outcome) in &assumed {
                output.line(&format!("assumed {outcome} for the transaction at index {index}"))?;
            }
            for entry in dropped {
                output.line(&format!(
                    "skipped the transaction at index {entry}: it compares a damaged value"
                ))?;
            }
            let said = format!(
                "{keys} keys at revision {revision}, all up to index {index} of the log: {written} bytes saved at"
            );
            output.line(&format!("{said} {}", path.display()))?;
        }
    }
    Ok(())
}

/// Writes the snapshot of a stopped member's data to standard output, by way of a file in `work`.
///
/// # Errors
/// As for a file; and when nobody asks, or nobody reads any more.
pub(super) fn export_to_stdout(
    dir: &Path,
    work: &Path,
    when_asked: bool,
    damage: &DamageArgs,
) -> Result<(), CliError> {
    let path = work.join("export.db");
    // Standard output has the file, so what was skipped or assumed goes to standard error.
    let is_reported = damage.skip_damaged || !damage.assume.is_empty();
    let mut report =
        Output::to(if is_reported { Box::new(io::stderr()) } else { Box::new(io::sink()) }, Format::Table);
    export(dir, &path, damage, &mut report)?;
    let failed = PathError::of(&path, "read");
    let mut file = File::open(&path).map_err(failed)?;
    // The open file stays until it is read: nothing is left behind, however this ends.
    std::fs::remove_file(&path).map_err(failed)?;
    if when_asked {
        io::stdin().lock().read_line(&mut String::new()).map_err(CliError::Output)?;
    }
    let mut out = io::stdout().lock();
    io::copy(&mut file, &mut out).and_then(|_| out.flush()).map_err(CliError::Output)
}

pub(super) fn status(path: &Path, output: &mut Output) -> Result<(), CliError> {
    let Found {
        revision,
        compacted,
        keys,
        leases,
        metadata,
        app_state_bytes,
        commands,
        app_version,
        bytes,
        unpacked_bytes,
        keyspace_bytes,
        min_quota_bytes,
        has_checksum,
        taken,
        has_users,
        users,
        roles,
        ..
    } = etcd_file::read(path)?;
    let taken = taken.and_then(|seconds| {
        let taken = OffsetDateTime::from_unix_timestamp(i64::try_from(seconds).ok()?).ok()?;
        taken.format(&Rfc3339).ok()
    });
    match output.format() {
        Format::Json => output.json(&json!({
            "revision": revision, "compacted_revision": compacted, "keys": keys, "leases": leases, "metadata": metadata, "commands": commands, "bytes": bytes,
            "app_state_bytes": app_state_bytes, "has_checksum": has_checksum, "taken": taken, "has_users": has_users, "users": users, "roles": roles,
            "unpacked_bytes": unpacked_bytes, "keyspace_bytes": keyspace_bytes, "min_quota_bytes": min_quota_bytes, "app_version": app_version,
        }))?,
        Format::Table => {
            output.line(&format!("{keys} keys and {leases} leases at revision {revision}, {bytes} bytes"))?;
            let checked = if has_checksum { "its checksum is right" } else { "it has no checksum, as a copy of etcd's own file" };
            output.line(&format!("{checked}; taken: {}", taken.as_deref().unwrap_or("unknown")))?;
            if let Some(bytes) = unpacked_bytes {
                output.line(&format!("compressed; {bytes} bytes when decompressed"))?;
            }
            let quota = min_quota_bytes >> 20;
            output.line(&format!("minimum quota: {quota}Mi (spec.consensus.quota, --quota-bytes); the keys use {keyspace_bytes} bytes of it"))?;
            if metadata > 0 {
                output.line(&format!("{metadata} keys of the cluster's metadata (`outrigger metadata`)"))?;
            }
            if let Some(bytes) = app_state_bytes {
                output.line(&format!("application state: {bytes} bytes (counts toward spec.application.limit)"))?;
            }
            if commands > 0 {
                output.line(&format!("{commands} commands of the application (docs/guides/state-machine.md)"))?;
            }
            if app_version > 0 {
                output.line(&format!("application version: {app_version}"))?;
            }
            if users + roles > 0 {
                let state = if has_users { "enabled" } else { "disabled" };
                output.line(&format!("{users} users and {roles} roles; auth is {state}"))?;
            }
        }
    }
    Ok(())
}

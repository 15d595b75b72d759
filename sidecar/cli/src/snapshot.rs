//! `snapshot save FILE` streams a member's snapshot into a file that is there whole or not at all; `snapshot export DIR FILE` makes one of a stopped
//! member's data; `snapshot status FILE` reads one.

use std::path::Path;
use std::sync::Arc;

use outrigger_core::snapshot::SavedState;
use outrigger_core::types::{Index, MemberId, Term};
use outrigger_etcd_file::{self as etcd_file, Found, Origin};
use outrigger_proto::v1;
use outrigger_proto::v1::admin_client::AdminClient;
use outrigger_restore::{Content, Draft};
use outrigger_server::lifecycle::draw;
use outrigger_shell::offline::{self, Outcome};
use outrigger_storage::WalOptions;
use outrigger_storage::fs::RealFs;
use outrigger_storage::identity::DataDir;
use outrigger_text::Progress;
use serde_json::json;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use tonic::transport::Channel;

use super::args::DamageArgs;
use super::connect::{Asked, Endpoints};
use super::error::CliError;
use super::lost;
use crate::output::{Format, Output};

pub(super) async fn save(endpoints: &Endpoints, path: &Path, output: &mut Output) -> Result<(), CliError> {
    let mut asked = endpoints.admin().await?;
    let written = receive(&mut asked, Content::Snapshot, v1::SnapshotRequest::default(), path).await?;
    match output.format() {
        Format::Json => output.json(&json!({ "file": path, "bytes": written }))?,
        Format::Table => output.line(&format!("{written} bytes saved at {}", path.display()))?,
    }
    Ok(())
}

/// Streams a member's snapshot into a file, and returns its length.
pub(super) async fn receive(
    asked: &mut Asked<AdminClient<Channel>>,
    content: Content,
    request: v1::SnapshotRequest,
    path: &Path,
) -> Result<u64, CliError> {
    let progress = Progress::start("Saving the snapshot");
    let answer = match content {
        Content::Snapshot => asked.within.answer(asked.client.snapshot(request)).await,
        Content::Base => asked.within.answer(asked.client.base(request)).await,
    };
    let mut stream = answer.map_err(|status| asked.refused_read(&status))?.into_inner();
    let mut draft = Draft::create(path)?;
    let mut total = 0;
    while let Some(part) =
        asked.within.answer(stream.message()).await.map_err(|status| asked.refused_read(&status))?
    {
        total = part.total_bytes;
        draft.write(&part.chunk)?;
        progress.set_total(total);
        progress.add(part.chunk.len());
        if draft.written() > total {
            return Err(CliError::Overlong { path: path.to_owned(), total });
        }
    }
    Ok(draft.finish(total)?)
}

pub(super) fn export(
    dir: &Path,
    path: &Path,
    damage: &DamageArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    if damage
        .assume
        .iter()
        .any(|one| damage.assume.iter().any(|other| one.index == other.index && one != other))
    {
        return Err(CliError::Usage("--assume gives one transaction two different results".to_owned()));
    }
    let fs = RealFs::shared();
    let owner = owner(dir)?;
    let progress = Progress::start("Exporting");
    // Opening the directory locks it, so that no member runs on it meanwhile.
    let opened = DataDir::open(Arc::clone(&fs), dir, MemberId(draw()))?;
    let options = WalOptions { must_exist: true, ..WalOptions::new(owner.cluster, owner.member) };
    let salvaged = offline::last_state_assuming(fs, dir, options, &damage.assume)?;
    let assumed = salvaged.assumed.clone();
    let mut named = damage.assume.iter().filter_map(|assumption| assumption.index);
    if let Some(index) = named.find(|named| assumed.iter().all(|(index, _)| index != named)) {
        return Err(CliError::Usage(format!(
            "--assume names index {index}, but no transaction there needs it"
        )));
    }
    let skipped: Vec<_> = salvaged
        .damaged
        .iter()
        .map(|id| v1::LostValue { key: id.key.clone(), revision: id.revision, length: id.len })
        .collect();
    let (dropped, assumed): (Vec<_>, Vec<_>) =
        assumed.into_iter().partition(|(_, outcome)| *outcome == Outcome::Skip);
    let dropped: Vec<_> = dropped.iter().map(|(index, _)| index.0).collect();
    let view = salvaged.applier.view().without(&salvaged.damaged);
    let state = if damage.skip_damaged { salvaged.applier } else { salvaged.whole()? };
    let header = state.header();
    let origin = Origin { applied: state.applied(), term: header.term, ..owner };
    let saved = SavedState { view, metadata: header.metadata() };
    let mut draft = Draft::create(path)?;
    let written = draft.fill(|file| etcd_file::save(&saved, origin, file))?;
    draft.finish(written)?;
    drop(opened);
    drop(progress);
    let (keys, revision, index) = (saved.view.len(), saved.view.revision().0, origin.applied.0);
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

/// Whose directory it is.
fn owner(dir: &Path) -> Result<Origin, CliError> {
    let identity = DataDir::load(&*RealFs::shared(), dir)?;
    let found = identity.and_then(|identity| Some((identity.cluster?, identity.member)));
    let (cluster, member) = found.ok_or_else(|| {
        let said = "there is no member of a cluster in it: name a member's data directory (--data-dir of `outrigger run`)";
        CliError::Usage(format!("{}: {said}", dir.display()))
    })?;
    Ok(Origin { cluster, member, applied: Index(0), term: Term(0) })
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

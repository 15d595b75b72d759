//! `snapshot save FILE` streams a member's snapshot into a file that is there whole or not at all; `snapshot export DIR FILE` makes one of a stopped
//! member's data; `snapshot status FILE` reads one.

use std::fs::File;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use outrigger_core::snapshot::SavedState;
use outrigger_core::types::{Index, MemberId, Term};
use outrigger_proto::v1;
use outrigger_proto::v1::admin_client::AdminClient;
use outrigger_shell::offline;
use outrigger_storage::WalOptions;
use outrigger_storage::fs::RealFs;
use outrigger_storage::identity::DataDir;
use outrigger_text::Progress;
use serde_json::json;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use tonic::transport::Channel;

use super::connect::{Asked, Endpoints};
use super::error::CliError;
use super::lost;
use crate::cli::output::{Format, Output};
use crate::etcd_file::{self, Found, Origin};
use crate::lifecycle::draw;

pub(super) async fn save(endpoints: &Endpoints, path: &Path, output: &mut Output) -> Result<(), CliError> {
    let mut asked = endpoints.admin().await?;
    let written = receive(&mut asked, Content::Snapshot, v1::SnapshotRequest::default(), path).await?;
    match output.format() {
        Format::Json => output.json(&json!({ "file": path, "bytes": written }))?,
        Format::Table => output.line(&format!("{written} bytes saved at {}", path.display()))?,
    }
    Ok(())
}

/// The form in which a member sends its state.
#[derive(Clone, Copy, Debug)]
pub(super) enum Content {
    Snapshot,
    Base,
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
        if draft.written > total {
            return Err(CliError::Overlong { path: path.to_owned(), total });
        }
    }
    draft.finish(total)
}

pub(super) fn export(
    dir: &Path,
    path: &Path,
    skip_damaged: bool,
    output: &mut Output,
) -> Result<(), CliError> {
    let fs = RealFs::shared();
    let owner = owner(dir)?;
    let progress = Progress::start("Exporting");
    // Opening the directory locks it, so that no member runs on it meanwhile.
    let opened = DataDir::open(Arc::clone(&fs), dir, MemberId(draw()))?;
    let options = WalOptions { must_exist: true, ..WalOptions::new(owner.cluster, owner.member) };
    let salvaged = offline::last_state(fs, dir, options)?;
    let skipped: Vec<_> = salvaged
        .damaged
        .iter()
        .map(|id| v1::LostValue { key: id.key.clone(), revision: id.revision, length: id.len })
        .collect();
    let undecided: Vec<_> = salvaged.undecided.iter().map(|index| index.0).collect();
    let view = salvaged.applier.view().without(&salvaged.damaged);
    let state = if skip_damaged { salvaged.applier } else { salvaged.whole()? };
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
            output.json(&json!({
                "file": path, "bytes": written, "keys": keys, "revision": revision, "index": index,
                "skipped": skipped, "skippedEntries": undecided,
            }))?;
        }
        Format::Table => {
            for value in &skipped {
                output.line(&format!("skipped {}: its value is damaged", lost::key_text(value)))?;
            }
            for entry in undecided {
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

/// The file under a temporary name until it is complete and synced.
///
/// If this is dropped before, the temporary file is removed.
#[derive(Debug)]
pub(super) struct Draft {
    file: File,
    draft: PathBuf,
    target: PathBuf,
    written: u64,
    finished: bool,
}

impl Draft {
    pub(super) fn create(target: &Path) -> Result<Self, CliError> {
        let target = &regular_file(target)?;
        let mut name = target.file_name().map(ToOwned::to_owned).unwrap_or_default();
        if name.is_empty() {
            return Err(CliError::Usage(format!("{target:?} is not a file name: name the file to write")));
        }
        name.push(".part");
        let draft = target.with_file_name(name);
        // It has every key: for its owner alone, from the beginning. What an interrupted run left may have other rights.
        let removed = std::fs::remove_file(&draft);
        drop(removed);
        let file = File::options().read(true).write(true).create_new(true).mode(0o600).open(&draft);
        let file = file.map_err(|source| CliError::File { path: draft.clone(), done: "created", source })?;
        Ok(Self { file, draft, target: target.to_owned(), written: 0, finished: false })
    }

    fn write(&mut self, chunk: &[u8]) -> Result<(), CliError> {
        self.append(chunk).map_err(|source| self.failed(source))
    }

    pub(super) fn append(&mut self, chunk: &[u8]) -> std::io::Result<()> {
        self.file.write_all(chunk)?;
        self.written += chunk.len() as u64;
        Ok(())
    }

    /// Lets `write` fill the empty file.
    pub(super) fn fill<T>(
        &mut self,
        write: impl FnOnce(&mut File) -> std::io::Result<T>,
    ) -> Result<T, CliError> {
        let result = write(&mut self.file).map_err(|source| self.failed(source))?;
        self.written = self.file.metadata().map_err(|source| self.failed(source))?.len();
        Ok(result)
    }

    /// Where it is until it is finished.
    pub(super) fn path(&self) -> &Path {
        &self.draft
    }

    /// How much was written.
    pub(super) fn written(&self) -> u64 {
        self.written
    }

    pub(super) fn finish(mut self, total: u64) -> Result<u64, CliError> {
        if self.written != total || total == 0 {
            return Err(CliError::CutShort { path: self.target.clone(), got: self.written, total });
        }
        self.file.sync_all().map_err(|source| self.failed(source))?;
        std::fs::rename(&self.draft, &self.target).map_err(|source| self.failed(source))?;
        // Until the directory is synced, a power cut could undo the rename.
        let directory = self.target.parent().filter(|parent| !parent.as_os_str().is_empty());
        let synced =
            File::open(directory.unwrap_or(Path::new("."))).and_then(|directory| directory.sync_all());
        synced.map_err(|source| self.failed(source))?;
        self.finished = true;
        Ok(self.written)
    }

    fn failed(&self, source: std::io::Error) -> CliError {
        CliError::File { path: self.draft.clone(), done: "written", source }
    }
}

/// The file to write: a symbolic link stays, and its target is replaced.
///
/// Anything but a regular file (a device, a pipe) is refused.
fn regular_file(path: &Path) -> Result<PathBuf, CliError> {
    let refused = |problem: &str| CliError::Usage(format!("{path:?} {problem}: name a file to write"));
    match std::fs::metadata(path) {
        Ok(found) if found.is_file() => Ok(std::fs::canonicalize(path).unwrap_or_else(|_| path.to_owned())),
        Ok(found) if found.is_dir() => Err(refused("is a directory")),
        Ok(_) => Err(refused("is not a regular file and would be replaced by one")),
        Err(_) if path.is_symlink() => Err(refused("is a dangling symbolic link")),
        // If no file can be created there, creating it fails later.
        Err(_) => Ok(path.to_owned()),
    }
}

impl Drop for Draft {
    fn drop(&mut self) {
        if !self.finished {
            // Best effort: the first error is the one to report.
            drop(std::fs::remove_file(&self.draft));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn a_whole_snapshot_takes_the_place_of_the_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("backup");
        std::fs::write(&path, "old").unwrap();
        let mut draft = Draft::create(&path).unwrap();
        draft.write(b"abc").unwrap();
        draft.write(b"def").unwrap();
        assert_eq!(std::fs::read(&path).unwrap(), b"old");
        assert_eq!(draft.finish(6).unwrap(), 6);
        assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        assert_eq!(std::fs::read(&path).unwrap(), b"abcdef");
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 1);
    }

    #[test]
    fn a_snapshot_that_ends_early_leaves_what_was_there() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("backup");
        std::fs::write(&path, "old").unwrap();
        let mut draft = Draft::create(&path).unwrap();
        draft.write(b"abc").unwrap();
        assert!(matches!(draft.finish(6), Err(CliError::CutShort { got: 3, total: 6, .. })));
        assert_eq!(std::fs::read(&path).unwrap(), b"old");
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 1);
        assert!(matches!(Draft::create(Path::new("/")), Err(CliError::Usage(_))));
    }

    #[test]
    fn a_link_stays_and_what_is_no_file_is_left_alone() {
        let dir = tempfile::tempdir().unwrap();
        let (path, link, socket) =
            (dir.path().join("backup"), dir.path().join("link"), dir.path().join("socket"));
        std::fs::write(&path, "old").unwrap();
        std::os::unix::fs::symlink(&path, &link).unwrap();
        let mut draft = Draft::create(&link).unwrap();
        draft.write(b"abc").unwrap();
        draft.finish(3).unwrap();
        assert!(link.is_symlink());
        assert_eq!(std::fs::read(&path).unwrap(), b"abc");
        let _listening = std::os::unix::net::UnixListener::bind(&socket).unwrap();
        std::fs::remove_file(&path).unwrap();
        for (given, problem) in [
            (socket, "not a regular file"),
            (link, "dangling symbolic link"),
            (dir.path().to_owned(), "a directory"),
        ] {
            let refusal = Draft::create(&given).unwrap_err().to_string();
            assert!(refusal.contains(problem), "{refusal}");
        }
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 2);
    }
}

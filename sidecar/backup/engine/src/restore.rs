//! Produces the snapshot file that a restore starts from: a stored backup, or a replay of the archive.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader};
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use outrigger_backup::archive::Point;
use outrigger_backup::encryption::MAGIC;
use outrigger_core::snapshot::SavedState;
use outrigger_etcd_file::{self as etcd_file, Found, Origin};
use outrigger_settings::job::Saved;
use ring::digest::Digest;

use super::draft::Draft;
use super::error::RestoreError;
use super::files::{Files, file_error, sha256, unusable};
use super::options::{RestorePoint, UserOptions};
use super::replay::Replayed;
use super::{hex, record, rfc3339};

/// What the file must satisfy, and where it goes once it does.
#[derive(Clone, Copy, Debug)]
pub struct Wanted<'a> {
    /// Where to stop in an archive.
    pub point: RestorePoint<'a>,
    /// The expected SHA-256 of the file.
    pub sha256: Option<&'a str>,
    /// The storage quota that the file must fit.
    pub quota_bytes: Option<u64>,
    /// Which users and roles it has.
    pub users: UserOptions<'a>,
    /// The local file.
    pub to: &'a Path,
}

/// A file that was decoded as a restore would.
pub(super) struct Restored {
    /// The backup's key, or a description of the point.
    pub(super) key: String,
    pub(super) found: Found,
    pub(super) sha256: Digest,
    /// Which history was chosen, and why. `None` for a file that the user has named.
    pub(super) choice: Option<String>,
}

impl Restored {
    pub(super) fn report(self) -> Saved {
        let Self { key, found: Found { keys, revision, bytes, taken, .. }, sha256, choice } = self;
        let taken = taken.map(|seconds| rfc3339(seconds.cast_signed()));
        Saved {
            key,
            revision,
            keys: keys as u64,
            bytes,
            sha256: hex(&sha256),
            taken,
            choice,
            ..Saved::default()
        }
    }

    /// Another program's file counts as newer than any archive.
    pub(super) fn point(&self) -> Point {
        let Found { index, revision, taken, .. } = self.found;
        let millis = i64::try_from(taken.unwrap_or(0).saturating_mul(1000)).unwrap_or(0);
        Point { chain: 0, index: index.unwrap_or(u64::MAX), revision, millis }
    }
}

/// The same before it has its name.
pub(super) struct Downloaded {
    pub(super) draft: Draft,
    pub(super) restored: Restored,
}

impl<'a> Wanted<'a> {
    /// For a state that is only read, and that no cluster starts from.
    pub(super) fn unchecked(point: RestorePoint<'a>, to: &'a Path) -> Self {
        Self { point, sha256: None, quota_bytes: None, users: UserOptions::default(), to }
    }

    pub(super) async fn download(self, files: &Files, key: &str) -> Result<Downloaded, RestoreError> {
        let mut draft = Draft::create(self.to)?;
        // A member would reject a file this large, so stop downloading.
        let limit_bytes = etcd_file::longest(self.quota_bytes.unwrap_or(u64::MAX));
        let progress = files.reporter.progress("Downloading");
        let read = files.read(key, |piece| {
            progress.add(piece.len());
            draft.append(piece)?;
            if draft.written() > limit_bytes {
                let said = format!(
                    "it has more than {limit_bytes} bytes: raise --quota-bytes (spec.consensus.quota)"
                );
                return Err(io::Error::new(io::ErrorKind::FileTooLarge, said));
            }
            Ok(())
        });
        let mut sum = read.await?;
        let mut stored = BufReader::new(File::open(draft.path()).map_err(file_error(draft.path(), "read"))?);
        if stored.fill_buf().is_ok_and(|head| head.starts_with(MAGIC)) {
            let mut plaintext = files.decrypt(key, stored)?;
            // The open file outlives its name.
            drop(draft);
            draft = Draft::create(self.to)?;
            draft.fill(|file| io::copy(&mut plaintext, file)).map_err(|error| {
                let is_ciphertext =
                    matches!(&error, RestoreError::File(error) if error.source.raw_os_error().is_none());
                if is_ciphertext { unusable(key, "it is damaged: it does not decrypt") } else { error }
            })?;
            sum = sha256(draft.path())?;
        }
        let found = etcd_file::read_within(draft.path(), self.quota_bytes.unwrap_or(u64::MAX));
        let found = found.map_err(|problem| problem.of(key))?;
        record::check_backup(&files.store, key, &found).await?;
        Ok(Downloaded { draft, restored: Restored { key: key.to_owned(), found, sha256: sum, choice: None } })
    }

    pub(super) fn export(self, replayed: Replayed, key: String) -> Result<Downloaded, RestoreError> {
        let taken = UNIX_EPOCH + Duration::from_millis(u64::try_from(replayed.point.millis).unwrap_or(0));
        let (header, view) = (replayed.replay.state().header(), replayed.replay.state().view());
        let member = header.conf_state.voters.first().copied().unwrap_or_default();
        let origin = Origin { cluster: header.cluster, member, applied: header.index, term: header.term };
        let mut draft = Draft::create(self.to)?;
        let sha256 = draft.fill(|file| {
            etcd_file::save_as_of(&SavedState { view, metadata: header.metadata() }, origin, taken, file)
        })?;
        drop(replayed);
        self.read_back(draft, sha256, key)
    }

    /// Decodes a file that this process has written. The caller drops the state first, because both may not fit in memory.
    pub(super) fn read_back(
        self,
        draft: Draft,
        sha256: Digest,
        key: String,
    ) -> Result<Downloaded, RestoreError> {
        let found = etcd_file::read_just_saved(draft.path(), self.quota_bytes.unwrap_or(u64::MAX));
        let found = found.map_err(|problem| problem.of(&key))?;
        Ok(Downloaded { draft, restored: Restored { key, found, sha256, choice: None } })
    }
}

//! Produces the snapshot file that a restore starts from: a stored backup, or a replay of the archive.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader};
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use outrigger_backup::archive::{Catalog, Chain, Point, Target};
use outrigger_backup::encryption::MAGIC;
use outrigger_backup::name;
use outrigger_backup::succession::cluster_folder;
use outrigger_core::snapshot::SavedState;
use outrigger_etcd_file::{self as etcd_file, Found, Origin};
use outrigger_text::error_chain;
use ring::digest::Digest;

use super::draft::Draft;
use super::error::RestoreError;
use super::files::{Files, file_error, is_damage, sha256, unusable};
use super::options::RestorePoint;
use super::replay::{Replayed, fall_short};
use super::{hex, newest_backup, nothing_in};

/// An archive that ended this long before a backup is not newer, whatever its indexes say: the volumes may have been rolled back since.
const MAX_SKEW_MILLIS: i64 = 3_600_000;

/// What the file must satisfy, and where it goes once it does.
#[derive(Clone, Copy, Debug)]
pub struct Wanted<'a> {
    /// Where to stop in an archive.
    pub point: RestorePoint<'a>,
    /// The expected SHA-256 of the file.
    pub sha256: Option<&'a str>,
    /// The storage quota that the file must fit.
    pub quota_bytes: Option<u64>,
    /// The local file.
    pub to: &'a Path,
}

/// A file that was decoded as a restore would.
pub(super) struct Restored {
    /// The backup's key, or a description of the point.
    pub(super) key: String,
    pub(super) found: Found,
    pub(super) sha256: Digest,
}

/// The same before it has its name.
struct Candidate {
    draft: Draft,
    restored: Restored,
}

impl Wanted<'_> {
    pub(super) async fn file(self, files: &Files, key: &str) -> Result<Restored, RestoreError> {
        if self.point.target.is_some() {
            return Err(RestoreError::Usage(
                "--to-time and --to-revision replay an archive: use --latest instead of --key".to_owned(),
            ));
        }
        self.finish(self.download(files, key).await?)
    }

    /// The wanted point in a folder, or else its newest state.
    pub(super) async fn latest(
        self,
        files: &Files,
        folder: &str,
        catalog: &Catalog,
    ) -> Result<Restored, RestoreError> {
        if let Some(target) = self.point.target {
            let (replayed, chain) =
                archive_point(files, folder, catalog, target, self.point.cluster_ids).await?;
            return self.export(files, replayed, chain);
        }
        let Some(key) = newest_backup(catalog)? else {
            if catalog.chains.is_empty() {
                return Err(nothing_in(folder));
            }
            let (replayed, chain) = archive_end(files, folder, catalog).await?;
            return self.export(files, replayed, chain);
        };
        let chains = chains_of(catalog, cluster_folder(&key));
        let backup = match self.download(files, &key).await {
            Err(error) if is_damage(&error) || matches!(error, RestoreError::Snapshot(_)) => {
                let is_later = |replayed: &Replayed| Some(replayed.point.millis / 1000) >= name::taken(&key);
                let Some((replayed, chain)) =
                    Replayed::to_end(files, &chains).await?.filter(is_later).zip(chains.last())
                else {
                    return Err(error);
                };
                files.reporter.warn(&error_chain(&error));
                return self.export(files, replayed, chain);
            }
            backup => backup?,
        };
        let Found { index, revision, taken, .. } = backup.restored.found;
        let millis = i64::try_from(taken.unwrap_or(0).saturating_mul(1000)).unwrap_or(0);
        let at = Point { chain: 0, index: index.unwrap_or(u64::MAX), revision, millis };

        // A chain's number is the time of its start. After the volumes were rolled back, a later chain has lower indexes.
        let is_forked = |end: Point| end.index < at.index && end.chain.cast_signed() > at.millis + 1000;
        let is_newer =
            |end: Point| is_forked(end) || (end.index > at.index && end.millis > at.millis - MAX_SKEW_MILLIS);
        let Some(chain) = chains.iter().rfind(|chain| is_newer(chain.end())) else {
            return self.finish(backup);
        };
        let why = match Replayed::to_end(files, &chains).await {
            Ok(Some(replayed)) if replayed.point.index > at.index || is_forked(replayed.point) => {
                drop(backup);
                return self.export(files, replayed, chain);
            }
            Ok(Some(replayed)) => replayed.shortfall.unwrap_or_default(),
            Ok(None) => format!("the archive goes on to {}, but has no base", chain.end()),
            Err(error) if is_damage(&error) => error.to_string(),
            Err(error) => return Err(error),
        };
        fall_short(files, &why, at, self.point.allow_partial)?;
        self.finish(backup)
    }

    async fn download(self, files: &Files, key: &str) -> Result<Candidate, RestoreError> {
        let mut draft = Draft::create(self.to)?;
        // The member takes no longer one either.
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
                    matches!(&error, RestoreError::File { source, .. } if source.raw_os_error().is_none());
                if is_ciphertext { unusable(key, "it is damaged: it does not decrypt") } else { error }
            })?;
            sum = sha256(draft.path())?;
        }
        let found = etcd_file::read_within(draft.path(), self.quota_bytes.unwrap_or(u64::MAX));
        let found = found.map_err(|problem| problem.of(key))?;
        Ok(Candidate { draft, restored: Restored { key: key.to_owned(), found, sha256: sum } })
    }

    fn export(self, files: &Files, replayed: Replayed, chain: &Chain) -> Result<Restored, RestoreError> {
        replayed.accept(files, self.point.allow_partial)?;
        let partial = if replayed.shortfall.is_some() { " (the last reachable point)" } else { "" };
        let key =
            format!("the archive in {} up to revision {}{partial}", chain.cluster, replayed.point.revision);
        let taken = UNIX_EPOCH + Duration::from_millis(u64::try_from(replayed.point.millis).unwrap_or(0));
        let (header, view) = (replayed.replay.state().header(), replayed.replay.state().view());
        let member = header.conf_state.voters.first().copied().unwrap_or_default();
        let origin = Origin { cluster: header.cluster, member, applied: header.index, term: header.term };
        let mut draft = Draft::create(self.to)?;
        let sha256 = draft.fill(|file| {
            etcd_file::save_as_of(&SavedState { view, metadata: header.metadata() }, origin, taken, file)
        })?;
        drop(replayed);
        let found = etcd_file::read_just_saved(draft.path(), self.quota_bytes.unwrap_or(u64::MAX));
        let found = found.map_err(|problem| problem.of(&key))?;
        self.finish(Candidate { draft, restored: Restored { key, found, sha256 } })
    }

    fn finish(self, Candidate { draft, restored }: Candidate) -> Result<Restored, RestoreError> {
        let found = hex(&restored.sha256);
        if let Some(expected) = self.sha256.filter(|expected| !expected.eq_ignore_ascii_case(&found)) {
            return Err(RestoreError::OtherFile { key: restored.key, found, expected: expected.to_owned() });
        }
        let total = draft.written();
        draft.finish(total).map(|_| restored)
    }
}

pub(super) fn chains_of<'a>(catalog: &'a Catalog, cluster: &str) -> Vec<&'a Chain> {
    catalog.chains.iter().filter(|chain| chain.cluster == cluster).collect()
}

fn chain_for<'a>(
    catalog: &'a Catalog,
    folder: &str,
    target: Target,
    clusters: &[String],
) -> Result<&'a Chain, RestoreError> {
    catalog.chain_for(target, clusters).map_err(|error| unusable(folder, error))
}

/// Replays the archive that has the target, among those of `clusters` if any are given.
pub(super) async fn archive_point<'a>(
    files: &Files,
    folder: &str,
    catalog: &'a Catalog,
    target: Target,
    clusters: &[String],
) -> Result<(Replayed, &'a Chain), RestoreError> {
    let chain = chain_for(catalog, folder, target, clusters)?;
    let mut replayed = Replayed::to(files, chain, target).await?;
    // Revisions jump at a restore, so a mistyped one selects the history that the restore discarded.
    if let Some(why) = &mut replayed.shortfall
        && let Some(newest) = catalog.chains.last().filter(|newest| newest.cluster != chain.cluster)
    {
        *why = format!(
            "{target} selects {}, an earlier cluster ID than {}, which has reached {}. For the earlier one, {why}",
            chain.cluster,
            newest.cluster,
            newest.end()
        );
    }
    Ok((replayed, chain))
}

/// Replays the newest archive in a folder to its end.
pub(super) async fn archive_end<'a>(
    files: &Files,
    folder: &str,
    catalog: &'a Catalog,
) -> Result<(Replayed, &'a Chain), RestoreError> {
    let chain = chain_for(catalog, folder, Target::Time(i64::MAX), &[])?;
    let replayed = Replayed::to_end(files, &chains_of(catalog, &chain.cluster)).await?;
    Ok((replayed.ok_or_else(|| nothing_in(folder))?, chain))
}

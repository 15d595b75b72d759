//! The archive of one cluster ID, for its writers: where it ends, a new base, and retention.

use std::fs::File;
use std::io::Write as _;

use futures::{StreamExt as _, TryStreamExt as _};
use outrigger_backup::archive::{Base, Point, Segment, base_folder, log_folder, oldest_needed};
use outrigger_backup::encryption::MAGIC;
use outrigger_backup::name::Mark;
use outrigger_backup::{ConnectRetry, Store, StoreError, Stored};
use outrigger_shell::archive::base;

use super::connection::{Connector, Content};
use super::error::RestoreError;
use super::files::{Upload, file_error, unusable};
use super::members::Candidate;
use super::options::SaveOptions;
use super::{now_millis, work_file};

const DELETES_AT_ONCE: usize = 16;

pub(super) struct Archive<'a> {
    pub(super) store: &'a Store,
    pub(super) folder: String,
}

/// The newest segment, and the size of the segments since the newest base.
#[derive(Default)]
pub(super) struct End {
    pub(super) segment: Option<Segment>,
    pub(super) bytes: u64,
}

impl Archive<'_> {
    /// Oldest first.
    pub(super) async fn bases(&self) -> Result<Vec<Base>, StoreError> {
        let mut bases: Vec<Base> =
            self.store.list(&base_folder(&self.folder)).await?.iter().filter_map(Base::parse).collect();
        bases.sort_by_key(|base| base.point);
        Ok(bases)
    }

    pub(super) async fn end(&self, bases: &[Base]) -> Result<End, StoreError> {
        let (newest, mut end) = (bases.last().map(|base| base.point).unwrap_or_default(), End::default());
        // The second listing is for an archiver that has not reached the base.
        for from in [newest, Point { index: 0, ..newest }] {
            let add = |file: Stored| {
                end.segment = end.segment.max(Segment::parse(&file.key));
                end.bytes += if from == newest { file.bytes } else { 0 };
            };
            self.store.each(&log_folder(&self.folder), &from.offset(&self.folder), add).await?;
            if end.segment.is_some() {
                break;
            }
        }
        Ok(end)
    }

    /// Fails if the newest segment is encrypted.
    pub(super) async fn ensure_plaintext(&self) -> Result<(), RestoreError> {
        let Some(newest) = self.end(&self.bases().await?).await?.segment else { return Ok(()) };
        let mut stored = Vec::new();
        self.store.read(&newest.key(&self.folder), |piece| stored.write_all(piece)).await?;
        if stored.starts_with(MAGIC) {
            return Err(RestoreError::Usage(format!(
                "the archive in {} is encrypted: pass --encrypt-to. To turn encryption off, restart the archiver without it and write a key",
                self.folder
            )));
        }
        Ok(())
    }

    /// Stores a member's state as a base of the newest chain, and returns its key.
    pub(super) async fn add_base(
        &self,
        connector: &dyn Connector,
        member: &Candidate,
        args: &SaveOptions<'_>,
        mark: Option<Mark<'_>>,
    ) -> Result<String, RestoreError> {
        // The chain must exist before the state is taken, or the entries in between would be missing.
        let newest = async || {
            self.end(&self.bases().await?).await?.segment.ok_or_else(|| {
                RestoreError::Incomplete(format!(
                    "{} has no archive to take a base for: start `outrigger backup archive` first",
                    self.folder
                ))
            })
        };
        let retry = ConnectRetry::within(args.connect_retry);
        let chain = retry.run(newest, |error| matches!(error, RestoreError::Incomplete(_))).await?.end.chain;
        let file = work_file(args.work_dir, &format!("{:016x}.base", rand::random::<u64>()))?;
        member.receive(connector, Content::Base, true, &file.0).await?;
        let summary = base::summary(&mut File::open(&file.0).map_err(file_error(&file.0, "read"))?);
        let base::Summary { index, revision, .. } =
            summary.map_err(|error| unusable("the member's base", error))?;
        let point = Point { chain, index, revision, millis: now_millis() };
        let upload = Upload::new(file, args.recipients)?;
        let key = Base::key(&self.folder, point, upload.checksum(), mark);
        upload.send(self.store, &key, args.reporter).await?;
        Ok(key)
    }

    /// Deletes what no point of the `days` before the base `written` needs, also in the folders of `replaced` cluster IDs.
    pub(super) async fn prune(
        &self,
        written: &str,
        days: u32,
        replaced: &[String],
    ) -> Result<(), StoreError> {
        let bases = self.bases().await?;
        let Some(newest) = bases.iter().find(|base| base.file.key == written) else { return Ok(()) };
        let since = newest.file.modified.min(newest.point.millis / 1000) - i64::from(days) * 86_400;
        let Some(needed) = oldest_needed(&bases, since) else { return Ok(()) };
        self.delete_before(needed).await?;
        // This cluster now covers the whole window, and those have written no backup since its oldest one.
        for folder in replaced {
            Self { store: self.store, folder: folder.clone() }
                .delete_before(Point { index: 0, ..needed })
                .await?;
        }
        Ok(())
    }

    /// Bases go first, so that none is left without its segments.
    async fn delete_before(&self, needed: Point) -> Result<(), StoreError> {
        for base in self.bases().await?.iter().filter(|base| base.point < needed) {
            self.delete(&base.file.key).await?;
        }
        let is_old =
            |segment: &Segment| (segment.end.chain, segment.end.index) < (needed.chain, needed.index);
        let mut old = Vec::new();
        self.store
            .each(&log_folder(&self.folder), "", |file| old.extend(Segment::parse(&file.key).filter(is_old)))
            .await?;
        let deletes =
            futures::stream::iter(old).map(async |segment| self.delete(&segment.key(&self.folder)).await);
        deletes.buffer_unordered(DELETES_AT_ONCE).try_collect().await
    }

    async fn delete(&self, key: &str) -> Result<(), StoreError> {
        match self.store.delete(key).await {
            Err(StoreError::Missing(_)) => Ok(()),
            deleted => deleted,
        }
    }
}

//! The archive of one cluster ID, for its writers: where it ends, and a new base.

use std::fs::File;
use std::time::Duration;

use outrigger_backup::archive::{Base, Point, Segment, base_folder, log_folder};
use outrigger_backup::name::Mark;
use outrigger_backup::{ConnectRetry, Store, StoreError, Stored};
use outrigger_connect::Endpoints;
use outrigger_shell::archive::base;
use tokio::time::{Instant, sleep};

use super::connection::Content;
use super::error::RestoreError;
use super::files::{Upload, file_error, is_encrypted, unusable};
use super::members::Candidate;
use super::options::SaveOptions;
use super::verify::ARCHIVER_WAIT;
use super::{now_millis, work_file};

const LIST_INTERVAL: Duration = Duration::from_millis(500);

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

    /// Whether the newest segment is encrypted, if there is one.
    pub(super) async fn is_encrypted(&self) -> Result<Option<bool>, StoreError> {
        let Some(newest) = self.end(&self.bases().await?).await?.segment else { return Ok(None) };
        is_encrypted(self.store, &newest.key(&self.folder)).await.map(Some)
    }

    /// Whether the store lists a segment of this chain that ends at the point or later.
    pub(super) async fn reaches(&self, point: Point) -> Result<bool, StoreError> {
        let mut is_listed = false;
        let visit = |file: Stored| {
            is_listed |= Segment::parse(&file.key).is_some_and(|it| it.end.chain == point.chain)
        };
        self.store.each(&log_folder(&self.folder), &point.offset(&self.folder), visit).await?;
        Ok(is_listed)
    }

    /// Waits until the log has reached a base. Returns a warning if it does not, because then no archiver is uploading.
    pub(super) async fn await_log(&self, base: Point) -> Option<String> {
        let deadline = Instant::now() + ARCHIVER_WAIT;
        // The base is stored, even if a listing fails.
        while !self.reaches(base).await.ok()? {
            if Instant::now() >= deadline {
                return Some(format!(
                    "the log has not reached the base with {base}, so only backups and bases can be restored since its end: check that the archiver runs and can upload"
                ));
            }
            sleep(LIST_INTERVAL).await;
        }
        None
    }

    /// Stores a member's state as a base of the newest chain.
    pub(super) async fn add_base(
        &self,
        endpoints: &Endpoints,
        member: &Candidate,
        args: &SaveOptions<'_>,
        mark: Option<Mark<'_>>,
    ) -> Result<Point, RestoreError> {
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
        let end = retry.run(newest, |error| matches!(error, RestoreError::Incomplete(_))).await?.end;
        let file = work_file(args.work_dir, "base")?;
        // A restore by time takes the base as proof that there was no later commit, so the download must not count.
        let millis = now_millis();
        member.receive(endpoints, (Content::Base, true), &file.0, args.reporter).await?;
        let summary = base::summary(&mut File::open(&file.0).map_err(file_error(&file.0, "read"))?);
        let base::Summary { index, revision, .. } =
            summary.map_err(|error| unusable("the member's base", error))?;
        if index < end.index {
            return Err(RestoreError::Incomplete(format!(
                "the archive in {} is ahead of the cluster, whose volumes were rolled back: wait until `outrigger backup archive` asks for a base",
                self.folder
            )));
        }
        let point = Point { chain: end.chain, index, revision, millis };
        let upload = Upload::new(file, args.recipients)?;
        let key = Base::key(&self.folder, point, upload.checksum(), args.recipients.fingerprint(), mark);
        upload.send(self.store, &key, args.reporter).await.map(|_| point)
    }
}

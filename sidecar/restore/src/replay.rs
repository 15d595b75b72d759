//! Feeds the files of a chain to a replay, up to a target.

use std::io;
use std::ops::ControlFlow;

use futures::StreamExt as _;
use outrigger_backup::archive::{self, Base, Chain, Point, Target, time_text};
use outrigger_core::level::Level;
use outrigger_core::types::ClusterId;
use outrigger_shell::archive::{ArchiveError, Batch, Change, Position, Replay, Segment};
use outrigger_storage::fs::RealFs;
use outrigger_storage::snapshot_store::{SnapshotStore, snapshot_dir};
use outrigger_text::error_chain;
use tempfile::TempDir;

use super::error::RestoreError;
use super::files::{Files, file_error, is_damage, unusable};

pub(super) const READS_AT_ONCE: usize = 8;
/// A restore to a time may lack the commits of at most this long before it.
const MAX_UNSEEN_MILLIS: i64 = 10_000;

/// Receives each entry's change, with the point after it.
pub(super) type Observer<'a> = &'a mut dyn FnMut(Point, &Change) -> io::Result<()>;

/// A replay and its position.
pub(super) struct Replayed {
    pub(super) replay: Replay,
    pub(super) point: Point,
    /// Why it stopped before its target.
    pub(super) shortfall: Option<String>,
    base_millis: i64,
    _scratch: TempDir,
}

impl Replayed {
    /// Replays from the nearest intact base.
    pub(super) async fn to(files: &Files, chain: &Chain, target: Target) -> Result<Self, RestoreError> {
        let mut damage = None;
        for base in chain.bases_for(target) {
            match Self::start(files, base).await {
                Ok(replayed) => return replayed.advance(files, chain, target, None).await,
                Err(error) if is_damage(&error) => {
                    files.reporter.warn(&error_chain(&error));
                    damage.get_or_insert(error);
                }
                Err(error) => return Err(error),
            }
        }
        Err(damage.unwrap_or_else(|| unusable(&chain.cluster, "its archive has no base")))
    }

    /// Replays a cluster ID's archive as far as it goes. `None` if it has no base.
    pub(super) async fn to_end(files: &Files, chains: &[&Chain]) -> Result<Option<Self>, RestoreError> {
        let Some(chain) = chains.iter().rfind(|chain| !chain.bases.is_empty()) else { return Ok(None) };
        let mut replayed = Self::to(files, chain, Target::Index(chain.end().index)).await?;
        // A stray archiver may have started a chain that this one has overtaken.
        let is_beyond = |later: &Point| {
            later.index > chain.end().index
                || (later.index < chain.end().index && later.millis > chain.end().millis)
        };
        if let Some(later) = chains.last().map(|later| later.end()).filter(is_beyond) {
            replayed
                .shortfall
                .get_or_insert(format!("the archive goes on to {later} after a gap, but has no base there"));
        }
        Ok(Some(replayed))
    }

    pub(super) async fn start(files: &Files, base: &Base) -> Result<Self, RestoreError> {
        let (key, scratch) = (&base.file.key, files.scratch()?);
        std::fs::create_dir(snapshot_dir(scratch.path())).map_err(file_error(scratch.path(), "written"))?;
        let values =
            SnapshotStore::new(RealFs::shared(), scratch.path(), ClusterId(0)).with_scratch().new_values();
        let replay = Replay::start(files.download(key).await?, values, Level::UNDERSTOOD)
            .map_err(|error| invalid(key, &error))?;
        Ok(Self {
            replay,
            point: base.point,
            shortfall: None,
            base_millis: base.point.millis,
            _scratch: scratch,
        })
    }

    pub(super) async fn advance(
        mut self,
        files: &Files,
        chain: &Chain,
        target: Target,
        mut observer: Option<Observer<'_>>,
    ) -> Result<Self, RestoreError> {
        let segments: Vec<_> =
            chain.segments.iter().filter(|segment| segment.end.index > self.point.index).collect();
        for segment in segments.iter().filter(|segment| segment.has_decisions) {
            self.look_ahead(files, chain, segment).await?;
        }
        let reads = futures::stream::iter(segments).map(async |segment| {
            let key = segment.key(&chain.cluster);
            (read(files, &key).await, key)
        });
        let (mut reads, mut damage) = (reads.buffered(READS_AT_ONCE), None);
        while !self.has_reached(target)
            && let Some((segment, key)) = reads.next().await
        {
            let before = self.point.index;
            let is_beyond = segment
                .as_ref()
                .is_ok_and(|segment| segment.batches.first().is_some_and(|batch| batch.after.index > before));
            match segment.and_then(|segment| self.segment(&key, &segment, target, &mut observer)) {
                Ok(ControlFlow::Break(())) => return Ok(self),
                Ok(ControlFlow::Continue(())) => damage = damage.filter(|_| self.point.index == before),
                // A second archiver may have uploaded the same entries.
                Err(error) if is_damage(&error) => {
                    damage.get_or_insert(error_chain(&error));
                }
                Err(error) => return Err(error),
            }
            if is_beyond {
                break;
            }
        }
        let is_at_time = matches!(target, Target::Time(millis) if millis == self.point.millis);
        if !self.has_reached(target) && !is_at_time {
            self.shortfall = Some(damage.unwrap_or_else(|| {
                format!(
                    "the archive does not reach {target}: nothing later was committed, or it was not archived"
                )
            }));
        }
        Ok(self)
    }

    /// Fails unless the target was reached, or the user accepts less.
    pub(super) fn accept(&self, files: &Files, allow_partial: bool) -> Result<(), RestoreError> {
        self.shortfall.as_ref().map_or(Ok(()), |why| fall_short(files, why, self.point, allow_partial))
    }

    /// A time is reached only by seeing a later batch.
    const fn has_reached(&self, target: Target) -> bool {
        match target {
            Target::Time(_) => false,
            Target::Revision(revision) => self.point.revision >= revision,
            Target::Index(index) => self.point.index >= index,
        }
    }

    async fn look_ahead(
        &mut self,
        files: &Files,
        chain: &Chain,
        segment: &archive::Segment,
    ) -> Result<(), RestoreError> {
        let key = segment.key(&chain.cluster);
        match read(files, &key).await {
            Ok(segment) => segment
                .batches
                .iter()
                .try_for_each(|batch| self.replay.look_ahead(batch))
                .map_err(|error| invalid(&key, &error)),
            // The replay reports it if it gets there.
            Err(error) if is_damage(&error) => Ok(()),
            Err(error) => Err(error),
        }
    }

    fn segment(
        &mut self,
        key: &str,
        segment: &Segment,
        target: Target,
        observer: &mut Option<Observer<'_>>,
    ) -> Result<ControlFlow<()>, RestoreError> {
        if segment.cluster != self.replay.cluster().0 {
            return Err(unusable(key, "it belongs to another cluster ID"));
        }
        for batch in &segment.batches {
            if self.batch(key, batch, target, observer)?.is_break() {
                return Ok(ControlFlow::Break(()));
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    fn batch(
        &mut self,
        key: &str,
        batch: &Batch,
        target: Target,
        observer: &mut Option<Observer<'_>>,
    ) -> Result<ControlFlow<()>, RestoreError> {
        let failed = |error| invalid(key, &error);
        let entries = self.replay.unapplied(batch).map_err(failed)?;
        let Some(last) = entries.last().map(|entry| entry.index.0) else {
            return Ok(ControlFlow::Continue(()));
        };
        let may_stop_inside = match target {
            Target::Time(millis) if batch.seen_millis > millis => {
                let known = batch.in_sync_millis.max(self.base_millis);
                let outage = format!("from {} to {}", time_text(known), time_text(batch.seen_millis));
                let fix = "only a revision can select a commit in between";
                self.shortfall = (millis - known > MAX_UNSEEN_MILLIS)
                    .then(|| format!("the archiver was not following the cluster {outage}, so {fix}"));
                return Ok(ControlFlow::Break(()));
            }
            Target::Time(_) => false,
            Target::Revision(revision) => batch.revision == 0 || batch.revision >= revision,
            Target::Index(index) => last >= index,
        };
        if may_stop_inside || observer.is_some() {
            for entry in entries {
                let change = self.replay.explain(entry).map_err(failed)?;
                self.moved(batch);
                if let Some(observer) = observer {
                    observer(self.point, &change).map_err(RestoreError::Output)?;
                }
                if self.has_reached(target) {
                    break;
                }
            }
        } else {
            self.replay.apply(entries).map_err(failed)?;
            self.moved(batch);
        }
        if self.point.index == last && batch.revision != 0 && batch.revision != self.point.revision {
            return Err(failed(ArchiveError::Differs(last)));
        }
        Ok(if self.has_reached(target) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
    }

    fn moved(&mut self, batch: &Batch) {
        let Position { index, revision, .. } = Position::of(self.replay.state());
        self.point = Point { index: index.0, revision, millis: batch.seen_millis, ..self.point };
    }
}

/// Each base, with the point up to which it is the nearest one.
pub(super) fn spans(chain: &Chain) -> impl Iterator<Item = (&Base, Point)> {
    chain.bases.iter().zip(chain.bases.iter().skip(1).map(|next| next.point).chain([chain.end()]))
}

/// The error or the warning of a restore that ends at `last`, before its target.
pub(super) fn fall_short(
    files: &Files,
    why: &str,
    last: Point,
    allow_partial: bool,
) -> Result<(), RestoreError> {
    let problem = format!("{why}. The last reachable point is {last}");
    if !allow_partial {
        return Err(RestoreError::Incomplete(format!(
            "{problem}: to stop there, set --allow-partial (restoreFrom.from.allowPartial)"
        )));
    }
    files.reporter.warn(&problem);
    Ok(())
}

async fn read(files: &Files, key: &str) -> Result<Segment, RestoreError> {
    Segment::from_file(&files.load(key).await?.into()).map_err(|error| invalid(key, &error))
}

fn invalid(key: &str, error: &ArchiveError) -> RestoreError {
    match error {
        ArchiveError::Missing(_) => unusable(key, "a segment before it is missing"),
        ArchiveError::Damaged(_) | ArchiveError::Unchained(_) => unusable(key, error),
        // Another version or more disk space may get further, and the state may be wrong: `--allow-partial` does not cover these.
        ArchiveError::Format(_)
        | ArchiveError::Restore(_)
        | ArchiveError::Entry(_)
        | ArchiveError::Differs(_) => {
            RestoreError::Incomplete(format!("cannot replay {key}: {}", error_chain(error)))
        }
    }
}

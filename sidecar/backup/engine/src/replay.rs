//! Feeds the files of a chain to a replay, up to a revision or an index.

use std::collections::BTreeSet;
use std::io;

use futures::StreamExt as _;
use outrigger_backup::archive::{self, Base, Chain, Point, Sighting, Target, Unseen};
use outrigger_core::level::Level;
use outrigger_shell::archive::{ArchiveError, Batch, Change, Position, Replay, Segment};
use outrigger_text::error_chain;
use tempfile::TempDir;

use super::error::RestoreError;
use super::files::{Files, is_unusable, unusable};

pub(super) const READS_AT_ONCE: usize = 8;
/// The most that is loaded ahead of the replay, unless a single segment is larger.
const READ_AHEAD_BYTES: u64 = 32 << 20;

/// Receives each entry's change, with the point after it.
pub(super) type Observer<'a> = &'a mut dyn FnMut(Point, &Change) -> io::Result<()>;

/// A replay and its position.
pub(super) struct Replayed {
    pub(super) replay: Replay,
    pub(super) point: Point,
    /// The revision before the last step.
    pub(super) previous_revision: i64,
    /// Why it stopped before its target.
    pub(super) shortfall: Option<String>,
    /// The long pauses of the archiver that it has passed.
    pub(super) pauses: Vec<Unseen>,
    /// When other archivers saw the entries of the current segment. Only an observer needs that.
    also_seen: Vec<Sighting>,
    _scratch: TempDir,
}

impl Replayed {
    /// Replays from the nearest usable base.
    pub(super) async fn to(files: &Files, chain: &Chain, target: Target) -> Result<Self, RestoreError> {
        let mut problem = None;
        for base in chain.bases_for(target) {
            match Self::start(files, base).await {
                Ok(replayed) => {
                    problem.inspect(|problem| files.reporter.warn(&error_chain(problem)));
                    return replayed.advance(files, chain, target, None).await;
                }
                Err(error) if is_unusable(&error) => problem = problem.or(Some(error)),
                Err(error) => return Err(error),
            }
        }
        Err(problem.unwrap_or_else(|| unusable(&chain.cluster, "its archive has no base")))
    }

    pub(super) async fn start(files: &Files, base: &Base) -> Result<Self, RestoreError> {
        let key = &base.file.key;
        let (store, scratch) = files.scratch_store()?;
        let values = store.with_scratch().new_values();
        let replay = Replay::start(files.download(key).await?, values, Level::UNDERSTOOD)
            .map_err(|error| invalid(key, &error))?;
        Ok(Self {
            replay,
            point: base.point,
            previous_revision: base.point.revision,
            shortfall: None,
            pauses: Vec::new(),
            also_seen: Vec::new(),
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
        let start = self.point.index;
        for segment in chain.segments.iter().filter(|it| it.has_decisions && it.end.index > start) {
            self.look_ahead(files, chain, segment).await?;
        }
        let at_once = (READ_AHEAD_BYTES / chain.max_segment_bytes.max(1)) as usize;
        let (mut tried, mut problem) = (BTreeSet::new(), None);
        while !target.is_reached_at(self.point) {
            let route = chain.route(self.point.index, target, &tried);
            if route.is_empty() {
                self.shortfall = Some(problem.unwrap_or_else(|| chain.obstacle(self.point.index, target)));
                break;
            }
            let reads = futures::stream::iter(route)
                .map(async |name| (read(files, &name.key(&chain.cluster)).await, name));
            let mut reads = reads.buffered(at_once.clamp(1, READS_AT_ONCE));
            while !target.is_reached_at(self.point)
                && let Some((segment, name)) = reads.next().await
            {
                if observer.is_some() {
                    self.read_overlaps(files, chain, &name).await?;
                }
                let key = name.key(&chain.cluster);
                tried.insert(name);
                match segment.and_then(|segment| self.segment(&key, &segment, target, &mut observer)) {
                    Ok(()) => problem = None,
                    // A second archiver may have uploaded the same entries.
                    Err(error) if is_unusable(&error) => {
                        problem.get_or_insert(error_chain(&error));
                        break;
                    }
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(self)
    }

    async fn read_overlaps(
        &mut self,
        files: &Files,
        chain: &Chain,
        name: &archive::Segment,
    ) -> Result<(), RestoreError> {
        self.also_seen.clear();
        let earlier = chain.segments.iter().take_while(|other| other.after < name.end.index);
        for other in earlier.filter(|other| other.end.index > self.point.index && *other != name) {
            self.also_seen.extend(sightings(files, chain, other).await?);
        }
        Ok(())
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
            Err(error) if is_unusable(&error) => Ok(()),
            Err(error) => Err(error),
        }
    }

    fn segment(
        &mut self,
        key: &str,
        segment: &Segment,
        target: Target,
        observer: &mut Option<Observer<'_>>,
    ) -> Result<(), RestoreError> {
        if segment.cluster != self.replay.cluster().0 {
            return Err(unusable(key, "it belongs to another cluster ID"));
        }
        for batch in &segment.batches {
            if !target.is_reached_at(self.point) {
                self.batch(key, batch, target, observer)?;
            }
        }
        Ok(())
    }

    fn batch(
        &mut self,
        key: &str,
        batch: &Batch,
        target: Target,
        observer: &mut Option<Observer<'_>>,
    ) -> Result<(), RestoreError> {
        let failed = |error| invalid(key, &error);
        let entries = self.replay.unapplied(batch).map_err(failed)?;
        let Some(last) = entries.last().map(|entry| entry.index.0) else {
            return Ok(());
        };
        let unseen = Unseen { from: batch.in_sync_millis, to: batch.seen_millis };
        if unseen.is_long() {
            // All batches of one catching up begin at the same time.
            self.pauses.pop_if(|last| last.from == unseen.from);
            self.pauses.push(unseen);
        }
        let may_stop_inside = match target {
            Target::Time(_) => true,
            Target::Revision(revision) => batch.revision == 0 || batch.revision >= revision,
            Target::Index(index) => last > index,
        };
        if may_stop_inside || observer.is_some() {
            for entry in entries {
                let change = self.replay.explain(entry).map_err(failed)?;
                self.moved(batch);
                if let Some(observer) = observer {
                    observer(self.point, &change).map_err(RestoreError::Output)?;
                }
                if target.is_reached_at(self.point) {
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
        Ok(())
    }

    fn moved(&mut self, batch: &Batch) {
        let Position { index, revision, .. } = Position::of(self.replay.state());
        let also_seen = self.also_seen.iter().filter(|other| other.has(index.0));
        let millis = also_seen.map(|other| other.seen_millis).fold(batch.seen_millis, i64::min);
        self.previous_revision = self.point.revision;
        self.point = Point { index: index.0, revision, millis, ..self.point };
    }
}

/// Each base, with the point up to which it is the nearest one.
pub(super) fn spans(chain: &Chain) -> impl Iterator<Item = (&Base, Point)> {
    chain.bases.iter().zip(chain.bases.iter().skip(1).map(|next| next.point).chain([chain.end()]))
}

/// When the entries of a segment were seen. Empty, with a warning, if it is unusable.
pub(super) async fn sightings(
    files: &Files,
    chain: &Chain,
    name: &archive::Segment,
) -> Result<Vec<Sighting>, RestoreError> {
    let batches = match read(files, &name.key(&chain.cluster)).await {
        Err(error) if is_unusable(&error) => {
            files.reporter.warn(&error_chain(&error));
            return Ok(Vec::new());
        }
        segment => segment?.batches,
    };
    let lasts = batches.iter().skip(1).map(|next| next.after.index).chain([name.end.index]);
    let sightings = batches.iter().zip(lasts).map(|(batch, last)| Sighting {
        after: batch.after.index,
        last,
        seen_millis: batch.seen_millis,
        in_sync_millis: batch.in_sync_millis,
        is_behind: batch.revision == 0,
    });
    Ok(sightings.collect())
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

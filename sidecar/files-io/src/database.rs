//! Reads a SQLite database at a transaction boundary.
//!
//! In WAL mode, the new frames are the change. On any doubt, and after each change of a database with a rollback journal, every page is
//! compared with its stored hash. Losing track therefore costs time, never data.
//!
//! A comparison first takes no lock, and checks afterwards that no writer has disturbed it. Only if that keeps failing does it take the
//! lock of a reader, which can make the program's checkpoint or commit wait.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::time::Duration;

use outrigger_files::wal::{DatabaseHeader, Position};
use outrigger_files::{Draft, Entry, Kind};
use tempfile::TempDir;

use crate::error::CaptureError;
use crate::locks::{Holder, PENDING, RESERVED, SHARED};
use crate::log::{Log, Target};
use crate::plain::Reading;
use crate::scope::{JOURNAL, sibling};
use crate::stage::{self, first_bytes};
use crate::watch::Touch;

/// In WAL mode, a reader's lock only delays checkpoints, so it is taken after this many failed comparisons.
const UNLOCKED_ATTEMPTS: u32 = 2;
/// With a rollback journal, it fails the commits of a program that has no busy timeout, so it is taken only after this time.
const UNLOCKED_TIME: Duration = Duration::from_secs(1);

/// What is known about a database, as it is staged or stored.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Database {
    pub(crate) header: DatabaseHeader,
    /// `None` if it must be compared at its next event.
    pub(crate) position: Option<Position>,
    /// It must be examined again, even without an event.
    pub(crate) is_unsettled: bool,
    /// How often all its pages were compared.
    pub(crate) comparisons: u64,
}

impl Database {
    pub(crate) const fn new(header: DatabaseHeader) -> Self {
        Self { header, position: None, is_unsettled: false, comparisons: 0 }
    }

    /// Returns the next version, or `None` if the latest one stays.
    pub(crate) fn read(
        &mut self,
        reading: &mut Reading<'_>,
        header: DatabaseHeader,
    ) -> Result<Option<Draft>, CaptureError> {
        let path = reading.path;
        let is_same = !reading.touch.replaced
            && header.page_size == self.header.page_size
            && header.uses_wal == self.header.uses_wal;
        // If this attempt fails, the next one compares every page, unless `on_failure` keeps the position.
        let mut on_failure = None;
        if let Some(position) = self.position.take().filter(|_| is_same).map(|it| after(it, reading.touch))
            && let Some(mut draft) = reading.stage.tree.take_draft(path)
            && draft.entry.block_size == header.page_size
        {
            if self.follow(reading, position, header, &mut draft).map_err(CaptureError::io(path))? {
                let metadata = reading.file.metadata().map_err(CaptureError::io(path))?;
                draft.entry =
                    Entry { size: draft.entry.size, ..stage::entry(Kind::File, &metadata, header.page_size) };
                return Ok(Some(draft));
            }
            // After a rollback, the next transaction may lock the file during the comparison. With the position kept, the next attempt
            // can still see that nothing was committed, so responses do not wait for that transaction.
            if !header.uses_wal && header == self.header {
                reading.stage.tree.stage(path, draft);
                on_failure = Some(Self { position: Some(position), ..*self });
            }
        }
        self.header = header;
        self.is_unsettled = false;
        let draft = if header.uses_wal {
            self.compare_with_wal(reading)
        } else {
            self.compare_with_journal(reading).inspect_err(|_| *self = on_failure.unwrap_or(*self))
        }?;
        // A copy or an upload of a database is incomplete until its writer closes it.
        let has_frames = self.position.is_some_and(|position| position.cursor.is_some());
        if !has_frames && draft.entry.size < self.header.length && reading.watcher.unclosed.contains_key(path)
        {
            self.position = None;
            return Ok(None);
        }
        Ok(Some(draft))
    }

    /// Adds the commits since `position` to the draft. Returns false if some may be missing.
    fn follow(
        &mut self,
        reading: &mut Reading<'_>,
        position: Position,
        header: DatabaseHeader,
        draft: &mut Draft,
    ) -> io::Result<bool> {
        if !header.uses_wal {
            // A transaction that outgrows its cache writes to the file long before it commits.
            // A file that was copied over the database may have the same header, but its writer has closed it.
            let is_uncommitted = header == self.header
                && !reading.touch.closed
                && SHARED.holder(reading.file).ok() == Some(Holder::Writer);
            self.is_unsettled = position.is_file_written;
            self.position = (!position.is_file_written || is_uncommitted).then_some(position);
            return Ok(self.position.is_some());
        }
        let log = Log::open(&reading.watcher.scope.root.join(reading.path))?;
        let mut target = Target { path: reading.path, stage: reading.stage, draft };
        let Some(progress) = log.read(position.cursor, &mut target)? else { return Ok(false) };
        let meanwhile = reading.watcher.peek(reading.path)?;
        let next =
            after(Position { cursor: progress.cursor, commits: progress.commits, ..position }, meanwhile);
        self.is_unsettled = progress.is_unsettled;
        self.position = (!meanwhile.replaced && position.is_continued(&next, progress.seen)).then_some(next);
        Ok(self.position.is_some())
    }

    /// A checkpoint may write the file while it is read. It writes only pages of the current generation, whose frames are read afterwards.
    fn compare_with_wal(&mut self, reading: &mut Reading<'_>) -> Result<Draft, CaptureError> {
        let Reading { path, file, attempts, .. } = *reading;
        let failed = CaptureError::io(path);
        let changing = || CaptureError::Changing(path.to_owned());
        let full_path = reading.watcher.scope.root.join(path);
        let before = Log::open(&full_path).map_err(&failed)?;
        if attempts >= UNLOCKED_ATTEMPTS && !before.delay_checkpoints().map_err(&failed)? {
            return Err(changing());
        }
        // The last connection checkpoints as it closes, and only this lock prevents that. The program then leaves its WAL behind, so the
        // lock is for one that opens the database for each write, or has failed the comparison twice more.
        if attempts >= if before.is_connected() { 2 * UNLOCKED_ATTEMPTS } else { UNLOCKED_ATTEMPTS } {
            SHARED.share(file).map_err(&failed)?;
        }
        let generation = before.start().map_err(&failed)?;
        let mut draft = self.compare(reading, file)?;
        let mut target = Target { path, stage: reading.stage, draft: &mut draft };
        let progress = Log::open(&full_path).and_then(|log| log.read(None, &mut target)).map_err(&failed)?;
        let progress = progress.ok_or_else(changing)?;
        let meanwhile = reading.watcher.peek(path).map_err(&failed)?;
        let is_one_generation =
            generation.zip(progress.cursor).is_some_and(|(old, new)| old.shares_generation(&new));
        if meanwhile.replaced || (meanwhile.written && !is_one_generation) {
            return Err(changing());
        }
        self.is_unsettled = progress.is_unsettled;
        self.position = Some(after(
            Position { cursor: progress.cursor, commits: progress.commits, is_file_written: false },
            meanwhile,
        ));
        Ok(draft)
    }

    fn compare_with_journal(&mut self, reading: &mut Reading<'_>) -> Result<Draft, CaptureError> {
        let Reading { path, file, attempts, waited, .. } = *reading;
        let failed = CaptureError::io(path);
        // New readers must let a waiting writer go first.
        let share = || Ok::<_, io::Error>(PENDING.holder(file)? != Holder::Writer && SHARED.share(file)?);
        if SHARED.holder(file).map_err(&failed)? == Holder::Writer
            || (waited >= UNLOCKED_TIME && !share().map_err(&failed)?)
        {
            return Err(CaptureError::Locked(path.to_owned()));
        }
        let journal = abandoned_journal(file, &reading.watcher.scope.root.join(path)).map_err(&failed)?;
        // A writer that takes no locks looks dead, and commits by removing the journal, without another write to the file.
        let position = Position { is_file_written: journal.is_some(), ..Position::default() };
        let draft = if attempts == 0 && journal.is_none() {
            let draft = self.compare(reading, file)?;
            ensure_undisturbed(reading).map(|()| draft)?
        } else {
            // Copying is several times faster than hashing, so it fits between two commits more often, and holds the lock for less time.
            let copy = PrivateCopy::new(file, journal, &reading.stage.scratch).map_err(&failed)?;
            ensure_undisturbed(reading)?;
            SHARED.release(file).map_err(&failed)?;
            let copy = copy.roll_back().map_err(&failed)?;
            let header = first_bytes(&copy).map_err(&failed)?.as_ref().and_then(DatabaseHeader::parse);
            self.header = header.unwrap_or(DatabaseHeader { length: 0, ..self.header });
            self.compare(reading, &copy)?
        };
        self.position = Some(position);
        Ok(draft)
    }

    fn compare(&mut self, reading: &mut Reading<'_>, content: &File) -> Result<Draft, CaptureError> {
        let failed = CaptureError::io(reading.path);
        let described =
            stage::entry(Kind::File, &reading.file.metadata().map_err(&failed)?, self.header.page_size);
        let entry = Entry { size: content.metadata().map_err(&failed)?.len(), ..described };
        self.comparisons += 1;
        reading.stage.compare(reading.path, content, entry)
    }
}

/// What remains true of a position after these events.
fn after(position: Position, touch: Touch) -> Position {
    Position {
        commits: position.commits.filter(|_| !touch.index_reset),
        is_file_written: position.is_file_written || touch.written,
        ..position
    }
}

/// Fails if a database with a rollback journal was written since the attempt began.
fn ensure_undisturbed(reading: &mut Reading<'_>) -> Result<(), CaptureError> {
    let failed = CaptureError::io(reading.path);
    // A write is visible before its event is queued, but its writer has the lock until then.
    let is_locked = SHARED.holder(reading.file).map_err(&failed)? == Holder::Writer;
    let meanwhile = reading.watcher.peek(reading.path).map_err(&failed)?;
    if is_locked || meanwhile.written || meanwhile.replaced {
        Err(CaptureError::Changing(reading.path.to_owned()))
    } else {
        Ok(())
    }
}

/// The journal of a writer that has died during a transaction.
fn abandoned_journal(database: &File, path: &Path) -> io::Result<Option<File>> {
    let Some(journal) = stage::open(&sibling(path, JOURNAL))? else { return Ok(None) };
    let is_abandoned =
        RESERVED.holder(database)? != Holder::Writer && !matches!(first_bytes(&journal)?, None | Some([0]));
    Ok(is_abandoned.then_some(journal))
}

/// A database in the scratch directory, with its journal if that is abandoned.
struct PrivateCopy(TempDir);

impl PrivateCopy {
    const NAME: &str = "database";

    fn new(mut database: &File, journal: Option<File>, scratch: &Path) -> io::Result<Self> {
        fs::create_dir_all(scratch)?;
        let directory = tempfile::tempdir_in(scratch)?;
        let path = directory.path().join(Self::NAME);
        io::copy(&mut database, &mut File::create_new(&path)?)?;
        if let Some(mut journal) = journal {
            io::copy(&mut journal, &mut File::create_new(sibling(&path, JOURNAL))?)?;
        }
        Ok(Self(directory))
    }

    /// Has SQLite play the journal back, and returns the file.
    fn roll_back(self) -> io::Result<File> {
        let path = self.0.path().join(Self::NAME);
        if sibling(&path, JOURNAL).exists() {
            // The first read does that. This one does not parse the schema, which may need the program's extensions.
            let read = rusqlite::Connection::open(&path)
                .and_then(|copy| copy.query_row("PRAGMA schema_version", [], |_| Ok(())));
            read.map_err(io::Error::other)?;
        }
        File::open(path)
    }
}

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

use outrigger_files::wal::{DatabaseHeader, Position};
use outrigger_files::{Draft, Entry, Kind};

use crate::error::CaptureError;
use crate::locks::{Holder, PENDING, RESERVED, SHARED};
use crate::log::{Log, Target};
use crate::plain::Reading;
use crate::stage::{self, first_bytes};
use crate::watch::{JOURNAL, Touch, sibling};

/// How many comparisons are tried without a lock.
const UNLOCKED_ATTEMPTS: u32 = 3;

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
        // If this attempt fails, the next one compares.
        if let Some(position) = self.position.take().filter(|_| is_same).map(|it| after(it, reading.touch))
            && let Some(mut draft) = reading.stage.tree.take_draft(path)
            && draft.entry.block_size == header.page_size
            && self.follow(reading, position, header, &mut draft).map_err(CaptureError::io(path))?
        {
            let metadata = reading.file.metadata().map_err(CaptureError::io(path))?;
            draft.entry =
                Entry { size: draft.entry.size, ..stage::entry(Kind::File, &metadata, header.page_size) };
            return Ok(Some(draft));
        }
        self.header = header;
        self.is_unsettled = false;
        let draft = if header.uses_wal {
            self.compare_with_wal(reading)
        } else {
            self.compare_with_journal(reading)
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
            self.is_unsettled = position.is_file_written;
            self.position = Some(position);
            self.position.take_if(|_| {
                position.is_file_written
                    && (header != self.header || SHARED.holder(reading.file).ok() != Some(Holder::Writer))
            });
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
        let Reading { path, file, attempts, .. } = *reading;
        let failed = CaptureError::io(path);
        let is_written = || Ok::<_, io::Error>(SHARED.holder(file)? == Holder::Writer);
        // New readers must let a waiting writer go first.
        let share = || Ok::<_, io::Error>(PENDING.holder(file)? != Holder::Writer && SHARED.share(file)?);
        if is_written().map_err(&failed)? || (attempts >= UNLOCKED_ATTEMPTS && !share().map_err(&failed)?) {
            return Err(CaptureError::Locked(path.to_owned()));
        }
        let journal =
            stage::open(&sibling(&reading.watcher.scope.root.join(path), JOURNAL)).map_err(&failed)?;
        let recovered = journal.map(|journal| roll_back(file, journal, &reading.stage.scratch)).transpose();
        let recovered = recovered.map_err(&failed)?.flatten();
        if let Some(copy) = &recovered {
            let header = first_bytes(copy).map_err(&failed)?.as_ref().and_then(DatabaseHeader::parse);
            self.header = header.unwrap_or(DatabaseHeader { length: 0, ..self.header });
        }
        let draft = self.compare(reading, recovered.as_ref().unwrap_or(file))?;
        // A write is visible before its event is queued, but its writer has the lock until then.
        let is_locked = is_written().map_err(&failed)?;
        let meanwhile = reading.watcher.peek(path).map_err(&failed)?;
        if is_locked || meanwhile.written || meanwhile.replaced {
            return Err(CaptureError::Changing(path.to_owned()));
        }
        // A writer that takes no locks looks dead, and commits by removing the journal, without another write to the file.
        self.position = recovered.is_none().then(Position::default);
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

/// If a writer has died during a transaction, returns a private copy of the database that SQLite has rolled back.
fn roll_back(mut database: &File, mut journal: File, scratch: &Path) -> io::Result<Option<File>> {
    if RESERVED.holder(database)? == Holder::Writer || matches!(first_bytes(&journal)?, None | Some([0])) {
        return Ok(None);
    }
    fs::create_dir_all(scratch)?;
    let directory = tempfile::tempdir_in(scratch)?;
    let copy = directory.path().join("database");
    io::copy(&mut database, &mut File::create_new(&copy)?)?;
    io::copy(&mut journal, &mut File::create_new(sibling(&copy, JOURNAL))?)?;
    // The first read plays the journal back. This one does not parse the schema, which may need the program's extensions.
    let read = rusqlite::Connection::open(&copy)
        .and_then(|copy| copy.query_row("PRAGMA schema_version", [], |_| Ok(())));
    read.map_err(io::Error::other)?;
    File::open(copy).map(Some)
}

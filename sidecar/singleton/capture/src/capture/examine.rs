//! Reads one file, and stages how it differs from the tree.

use std::fs::{File, Metadata};
use std::ops::Range;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;

use outrigger_files::{CHUNK_BYTES, Doubt, Entry, Kind, LimitError, Piece};
use outrigger_settings::files::{Cause, MAX_BYTES};
use rustix::fs::OFlags;

use super::Capture;
use crate::contents::{Part, Source, inode_of, lookup, open};
use crate::error::CaptureError;
use crate::namespace::kind_of;

/// How much of the files one cut audits. Opening a file counts as a chunk.
const AUDIT_BYTES: u64 = 4 << 20;

/// A file that is where its names say.
pub(super) struct Found {
    pub(super) path: PathBuf,
    pub(super) handle: File,
    pub(super) metadata: Metadata,
}

impl Capture {
    /// Returns whether there was anything to read. A detached file keeps its doubt, because it may turn up again.
    pub(super) fn examine_doubts(&mut self) -> Result<bool, CaptureError> {
        let (mut has_read, mut result) = (false, Ok(()));
        for (file, doubt) in std::mem::take(&mut self.doubts).rows() {
            let Some(path) = self.namespace.names.path(file) else {
                self.doubts.insert(file, doubt);
                continue;
            };
            has_read = true;
            self.namespace.last_change = Some(path);
            // A suspect is compared in full anyway, and once more when it stops being one.
            if !self.suspects.contains(file) {
                // The other files go on after an error, because they may have shrunk.
                result = result.and(self.examine(file, doubt).map(drop));
            }
        }
        result.map(|()| has_read)
    }

    /// Returns whether a regular file differs in more than its time, or may. If the file cannot be read now, the next round does so.
    pub(super) fn examine(&mut self, file: u64, doubt: Doubt) -> Result<bool, CaptureError> {
        let outcome = match self.find(file) {
            Ok(Some(found)) if found.metadata.is_file() => self.examine_file(file, &found, doubt),
            Ok(Some(found)) => self.examine_other(file, &found).map(|()| false),
            Ok(None) if self.namespace.names.path(file).is_none() => Ok(false),
            Ok(None) => {
                self.namespace.doubt_names(file);
                self.doubts.update(file, |it| it.merge(doubt));
                Ok(true)
            }
            Err(error) => Err(error),
        };
        outcome.inspect_err(|_| {
            self.doubts.insert(file, Doubt::All(Cause::Unknown));
            self.described.insert(file, ());
        })
    }

    /// Stores the chunks whole that keep the log long. Returns whether there were any.
    pub(super) fn fold(&mut self, quota: u64) -> Result<bool, CaptureError> {
        let due = self.tree.due_folds(quota);
        for chunk in &due {
            let size = self.tree.entries().get(&chunk.file).map_or(0, |entry| entry.size);
            let Some(found) = self.find(chunk.file)? else { continue };
            let range = chunk.offset()..chunk.offset() + CHUNK_BYTES;
            let piece = if found.metadata.is_file() {
                Source { handle: &found.handle, file: chunk.file, size }.piece(range, &mut self.buffer)
            } else {
                Ok(Piece { file: chunk.file, range, data: &[] })
            };
            let staged = piece.and_then(|piece| self.tree.stage(&piece, true, &mut self.spool));
            staged.map_err(CaptureError::io(&found.path))?;
        }
        Ok(!due.is_empty())
    }

    /// Compares the next part of the files, and returns those that differ.
    pub(super) fn audit(&mut self) -> Result<Vec<PathBuf>, CaptureError> {
        let (mut differing, mut left) = (Vec::new(), AUDIT_BYTES);
        while left > 0 {
            let next =
                self.tree.entries().range(self.unaudited.clone()).find(|(_, it)| it.kind() == Kind::File);
            let Some((file, Entry { size, .. })) = next else {
                self.unaudited = 0..0;
                break;
            };
            // The file that was half compared may be gone.
            if file != self.unaudited.start {
                self.audited_bytes = 0;
            }
            let range = self.audited_bytes..self.audited_bytes + left;
            left = left.saturating_sub(size.saturating_sub(range.start).max(CHUNK_BYTES));
            self.audited_bytes = if range.end < size { range.end } else { 0 };
            self.unaudited.start = file + u64::from(self.audited_bytes == 0);
            let Some(found) = self.find(file)?.filter(|_| !self.suspects.contains(file)) else { continue };
            let has_changed = self.compare(file, &found, size, &range)?;
            if has_changed || found.metadata.len() != size {
                self.doubts.insert(file, Doubt::All(Cause::Unexplained));
                self.examine_doubts()?;
                differing.push(found.path);
            }
        }
        Ok(differing)
    }

    pub(super) fn find(&mut self, file: u64) -> Result<Option<Found>, CaptureError> {
        let (Some(path), Some(node)) = (self.namespace.names.path(file), self.namespace.node(file)) else {
            return Ok(None);
        };
        let flags = if node.kind == Kind::File { OFlags::empty() } else { OFlags::PATH };
        let opened = lookup().and_then(|()| open(&self.monitor.scope.root.join(&path), flags));
        let opened = opened.map_err(CaptureError::io(&path))?;
        let is_expected = |(_, metadata): &(File, Metadata)| {
            inode_of(metadata) == node.inode && kind_of(metadata) == Some(node.kind)
        };
        let found = opened.filter(is_expected).map(|(handle, metadata)| Found { path, handle, metadata });
        found.iter().filter(|found| found.metadata.is_file()).for_each(|it| self.look_for_writers(file, it));
        Ok(found)
    }

    fn examine_file(&mut self, file: u64, found: &Found, mut doubt: Doubt) -> Result<bool, CaptureError> {
        let Found { path, handle, metadata } = found;
        let size = metadata.len();
        let former = self.tree.entries().get(&file);
        let old = former.as_ref().map(|it| (it.size, it.modified_nanos));
        let entry =
            Entry { size, ..self.entry(file, found, former.as_ref().and_then(|it| it.attributes.clone()))? };
        // A suspect is read after the round has taken its events, so another status may be later than all else that was read.
        let is_described =
            former.is_none_or(|it| Entry { modified_nanos: entry.modified_nanos, ..it } != entry);
        if metadata.nlink() > entry.names.len() as u64 {
            let is_new = self.monitor.lock().watcher.watch_linked(inode_of(metadata), handle);
            if is_new.map_err(CaptureError::watch(path))? {
                doubt.merge(Doubt::All(Cause::New));
            }
        }
        if self.linked_in.remove(&file).is_some() {
            self.watch_unnamed_writers(file, found);
            doubt.merge(Doubt::All(Cause::New));
        }
        self.rewrites.note_size(file, path, old.is_some_and(|(old_size, _)| size < old_size));
        let mut has_changed = false;
        match (doubt, old) {
            (Doubt::Entry, Some(old)) if old == (size, entry.modified_nanos) => {}
            // A call that was to append has left no trace, so the event that it was counted for is another writer's.
            (Doubt::Ranges(ranges), Some((old_size, _)))
                if size == old_size && ranges.last().is_some_and(|last| last.start >= size) =>
            {
                has_changed = self.compare_all(file, found, Cause::Unexplained)?;
            }
            (Doubt::Ranges(mut ranges), Some((old_size, _))) => {
                if size != old_size {
                    ranges.insert(size.min(old_size)..u64::MAX);
                }
                for range in ranges.iter() {
                    has_changed |= self.compare(file, found, size, range)?;
                }
            }
            (Doubt::Entry | Doubt::Ranges(_), _) => {
                has_changed = self.compare_all(file, found, Cause::Status)?
            }
            (Doubt::All(cause), _) => has_changed = self.compare_all(file, found, cause)?,
        }
        self.tree.set_entry(entry);
        Ok(has_changed || is_described)
    }

    /// A writer outside the filter queues its event only after it has released the file. But it sets the file's times before it writes.
    fn compare_all(&mut self, file: u64, found: &Found, cause: Cause) -> Result<bool, CaptureError> {
        let Found { path, handle, metadata } = found;
        let bytes = metadata.len().min(metadata.blocks() * 512);
        if bytes > 2 * MAX_BYTES {
            return Err(LimitError::Bytes { bytes, largest: path.clone() }.into());
        }
        // A file that has been replaced still counts until the cut ends.
        if self.tree.entries().get(&file).is_none_or(|old| old.size < metadata.len()) {
            self.check_bytes(2 * MAX_BYTES)?;
        }
        self.monitor.meter.note_comparison(cause, bytes);
        let source = Source { handle, file, size: metadata.len() };
        source.await_writes();
        let has_changed = self.compare(file, found, metadata.len(), &(0..u64::MAX))?;
        source.await_writes();
        let after = handle.metadata().map_err(CaptureError::io(path))?;
        let version = |metadata: &Metadata| (metadata.len(), metadata.ctime(), metadata.ctime_nsec());
        let is_disturbed = version(&after) != version(metadata);
        if is_disturbed {
            self.doubts.insert(file, Doubt::All(cause));
        }
        Ok(has_changed || is_disturbed)
    }

    fn compare(
        &mut self,
        file: u64,
        found: &Found,
        size: u64,
        range: &Range<u64>,
    ) -> Result<bool, CaptureError> {
        let mut has_changed = false;
        let stage = |part: Part<'_>| {
            has_changed |= match part {
                Part::Data(piece) => self.tree.stage(&piece, false, &mut self.spool)?,
                Part::Hole(range) => self.tree.clear(file, range),
            };
            Ok(())
        };
        let source = Source { handle: &found.handle, file, size };
        source.read(range, &mut self.buffer, stage).map_err(CaptureError::io(&found.path))?;
        Ok(has_changed)
    }
}

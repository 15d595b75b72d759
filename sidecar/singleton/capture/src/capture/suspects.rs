//! The *suspects*: stored files that can change without an event. Each round compares them in full, and all output waits for a round.
//!
//! A file is one while it is known to be mapped. It is also one while somebody may have it open for writing, if the run is blind, or if
//! that writer may use a name that was removed and the file could not be watched.

use std::collections::BTreeSet;
use std::io;

use outrigger_files::{Doubt, Evidence, Inode, WatchId};
use outrigger_seccomp::{has_writer, is_planted};
use outrigger_settings::files::Cause;

use super::Capture;
use super::examine::Found;
use crate::contents::inode_of;
use crate::error::CaptureError;
use crate::holders::writable_in;

/// By the files' numbers.
#[derive(Debug, Default)]
pub(super) struct Suspects {
    pub(super) mapped: BTreeSet<u64>,
    pub(super) open: BTreeSet<u64>,
    /// In a blind run, the files that somebody has opened, and that are yet to be looked at.
    pub(super) opened: BTreeSet<u64>,
}

impl Suspects {
    pub(super) fn contains(&self, file: u64) -> bool {
        self.mapped.contains(&file) || self.open.contains(&file)
    }

    pub(super) fn all(&self) -> impl Iterator<Item = u64> {
        self.mapped.union(&self.open).copied()
    }

    /// What the absence of events will prove from now on.
    pub(super) fn outlook(&self) -> Evidence {
        if self.all().next().is_some() { Evidence::Unknown } else { Evidence::Unchanged }
    }
}

impl Capture {
    /// Returns whether one of them differs, or may.
    pub(super) fn compare_suspects(&mut self) -> Result<bool, CaptureError> {
        let mut has_changed = false;
        while let Some(file) = self.suspects.opened.pop_first() {
            has_changed |= !self.suspects.contains(file) && self.examine(file, Doubt::Entry)?;
        }
        for file in Vec::from_iter(self.suspects.all()) {
            let cause = if self.suspects.mapped.contains(&file) { Cause::Mapped } else { Cause::Open };
            // Finding it makes it a suspect again, unless its last writer has gone. A detached one may still turn up.
            let is_settled = self.namespace.names.path(file).is_some() || self.namespace.node(file).is_none();
            if is_settled && self.suspects.open.remove(&file) {
                self.linked_in.insert(file, ());
            }
            // Its writer may set an attribute through a name that was removed.
            self.described.insert(file, ());
            has_changed |= self.examine(file, Doubt::All(cause))?;
        }
        // A file that was found without a writer may have had one since this round began. Its close has been queued then.
        let may_be_stored =
            |(watch, name): &(WatchId, Vec<u8>)| self.namespace.file_named(*watch, name.clone()).is_some();
        let closed = self.monitor.lock().watcher.closed_since_round();
        Ok(has_changed || closed.is_none_or(|closed| closed.iter().any(may_be_stored)))
    }

    /// In a blind run, this follows each time that this process opens a stored file. Its own event cannot be told from another one's, so
    /// the file's events of opening are dropped first, and the answer then covers them all.
    pub(super) fn look_for_writers(&mut self, file: u64, found: &Found) {
        let mut state = self.monitor.lock();
        if !state.watcher.is_blind() {
            return;
        }
        state.watcher.forget_opens(self.namespace.watched_names(file));
        drop(state);
        let has_one =
            has_writer(&found.handle).or_else(|_| self.is_held_by_program(inode_of(&found.metadata)));
        if Evidence::of(has_one) != Evidence::Unchanged && !is_planted("open-ignored") {
            self.suspects.open.insert(file);
        }
    }

    /// For a file that may have been linked into place. Its writer's name for it may be removed, and then causes no event.
    pub(super) fn watch_unnamed_writers(&mut self, file: u64, found: &Found) {
        let state = self.monitor.lock();
        let (is_needed, is_crowded) =
            (state.program.is_some() && !state.watcher.is_blind(), state.watcher.is_crowded());
        drop(state);
        let has_none = || matches!(has_writer(&found.handle), Ok(false));
        if !is_needed || (is_crowded && has_none()) {
            return;
        }
        let watched = self.monitor.lock().watcher.watch_unnamed(inode_of(&found.metadata), &found.handle);
        if watched.is_err() && !has_none() {
            self.suspects.open.insert(file);
        }
    }

    /// Ends the watches of [`Self::watch_unnamed_writers`] for the files that have no writer. With `is_urgent`, it ends all watches that
    /// it can do without, and returns whether there were any.
    pub(super) fn shed_watches(&mut self, is_urgent: bool) -> bool {
        let watched = self.monitor.lock().watcher.watched_unnamed();
        let mut kept = 0;
        for inode in &watched {
            let file = self.namespace.file_of(*inode).filter(|file| {
                !matches!(self.find(*file), Ok(Some(found)) if matches!(has_writer(&found.handle), Ok(false)))
            });
            if file.is_some() && !is_urgent {
                kept += 1;
            } else {
                self.suspects.open.extend(file);
                self.monitor.lock().watcher.unwatch_unnamed(*inode);
            }
        }
        let watcher = &mut self.monitor.lock().watcher;
        watcher.make_room_beyond(kept);
        watcher.stop_counting() || !watched.is_empty()
    }

    /// Takes the place of a lease where the file system has none, as on gVisor.
    fn is_held_by_program(&self, inode: Inode) -> io::Result<bool> {
        let Some(program) = self.monitor.lock().program.clone() else { return Ok(false) };
        let before = program.rest()?;
        for process in program.processes()? {
            if before.is_none() || writable_in(process, &self.monitor.scope)?.contains(&inode) {
                return Ok(true);
            }
        }
        // A thread that has run may have moved its descriptor past the search.
        Ok(program.rest()? != before)
    }
}

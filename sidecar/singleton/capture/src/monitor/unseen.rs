//! The ways in which the program can change a file without an event: a shared mapping, and a hard link outside the directory.
//!
//! The filter reports the calls that prepare them. If such a call cannot be examined, the run becomes *blind*: from then on, every file
//! that anybody has open for writing is treated as mapped.

use std::collections::{HashMap, HashSet};
use std::io;
use std::ops::Range;

use outrigger_files::Inode;
use outrigger_seccomp::{Thread, is_planted};

use crate::holders::{Mapping, mappings_of};
use crate::scope::Scope;
use crate::watcher::Watcher;

/// A survey can miss a mapping that is just being made, or a process that is just being forked. So this many in a row must miss it.
const SURVEYS_TO_FORGET: u8 = 3;

#[derive(Debug, Default)]
pub(crate) struct Unseen {
    /// The files that are mapped shared and writable, whether they are stored or not.
    mapped: HashMap<Inode, Mapped>,
    /// A read-only mapping has been made from a descriptor that may be writable, so `mprotect` could make it writable.
    pub(super) may_unprotect: bool,
    /// A hard link has been made to an unknown file since all files were last listed.
    has_new_links: bool,
    /// The threads that may still be making one.
    linking: HashSet<Thread>,
    /// The last thread whose descriptors could not be examined.
    pub(crate) opaque: Option<Thread>,
}

/// The shared mappings that one survey has found.
#[derive(Debug, Default)]
pub(super) struct Survey {
    pub(super) writable: HashSet<Inode>,
    /// Their inode numbers.
    pub(super) read_only: HashSet<u64>,
    /// It has read every process of the program. If not, it proves nothing about what it has not found.
    pub(super) is_complete: bool,
}

#[derive(Clone, Copy, Debug, Default)]
struct Mapped {
    misses: u8,
    /// It is on a disk that outlasts the directory, so a store to it is output that cannot wait.
    is_lasting: bool,
}

impl Unseen {
    pub(crate) fn mapped(&self) -> impl Iterator<Item = Inode> {
        self.mapped.keys().copied()
    }

    pub(super) fn has_lasting_mapping(&self) -> bool {
        self.mapped.values().any(|mapped| mapped.is_lasting)
    }

    pub(super) fn note_mapping(&mut self, inode: Inode, is_lasting: bool, watcher: &mut Watcher) {
        let mapped = self.mapped.entry(inode).or_insert_with(|| {
            watcher.changes.inodes.entry(inode).or_default().is_unknown = true;
            Mapped::default()
        });
        *mapped = Mapped { misses: 0, is_lasting: mapped.is_lasting || is_lasting };
    }

    /// A thread is about to make this memory writable. Returns whether a part of it is on a disk that outlasts the directory.
    pub(super) fn note_unprotect(
        &mut self,
        thread: Thread,
        addresses: Range<u64>,
        scope: &Scope,
        watcher: &mut Watcher,
    ) -> io::Result<bool> {
        if !self.may_unprotect || is_planted("unprotect-ignored") {
            return Ok(false);
        }
        let overlaps =
            |it: &&Mapping| it.addresses.start < addresses.end && addresses.start < it.addresses.end;
        let mut has_lasting = false;
        for mapping in mappings_of(thread)?.iter().flatten().filter(overlaps) {
            let is_lasting =
                scope.is_lasting(&mapping.path) && !matches!(mapping.path.try_exists(), Ok(false));
            mapping.inodes().into_iter().for_each(|inode| self.note_mapping(inode, is_lasting, watcher));
            has_lasting |= is_lasting;
        }
        Ok(has_lasting)
    }

    pub(super) fn note_survey(&mut self, survey: &Survey, watcher: &mut Watcher) {
        // The device in `maps` need not be the file's, and a removed path cannot be looked up.
        let numbers: HashSet<u64> = survey.writable.iter().map(|inode| inode.number).collect();
        self.mapped.retain(|inode, mapped| {
            let is_found = numbers.contains(&inode.number);
            mapped.misses = if is_found { 0 } else { mapped.misses + u8::from(survey.is_complete) };
            if mapped.misses == SURVEYS_TO_FORGET {
                watcher.changes.inodes.entry(*inode).or_default().is_unknown = true;
            }
            // It may only have been made read-only, which can be undone.
            self.may_unprotect |= !is_found && survey.read_only.contains(&inode.number);
            mapped.misses < SURVEYS_TO_FORGET
        });
        survey.writable.iter().for_each(|inode| self.note_mapping(*inode, false, watcher));
        self.collect_links(None);
    }

    /// A thread is about to make a hard link to a file that could not be given a watch.
    pub(super) fn note_link(&mut self, thread: Thread) {
        self.linking.insert(thread);
    }

    /// A thread is about to write, and nobody knows to what. If that is a link outside the directory, its file needs a watch first.
    pub(super) fn note_unknown_write(&mut self, thread: Thread, watcher: &mut Watcher) {
        // The descriptor of any other thread is only closed, or its lookup has failed this once.
        let is_opaque = !thread.is_examinable() && !thread.is_gone();
        self.opaque = Some(thread).filter(|_| is_opaque).or(self.opaque);
        self.collect_links(Some(thread));
        if std::mem::take(&mut self.has_new_links) || !self.linking.is_empty() {
            if is_opaque {
                watcher.become_blind();
            }
            watcher.changes.is_incomplete = true;
        }
    }

    /// `caller` is in its next call.
    fn collect_links(&mut self, caller: Option<Thread>) {
        let count = self.linking.len();
        self.linking.retain(|thread| Some(*thread) != caller && !super::writes::has_left_call(*thread));
        self.has_new_links |= self.linking.len() < count;
    }
}

//! Prepares the value files for a snapshot: empties the sparse and the damaged ones, and syncs the others.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError};

use outrigger_core::mvcc::View;

use super::super::StoreError;
use super::file::{OpenFile, Shared};

use super::victims::{self, Usage};
use super::{ValueList, ValueLog};
use crate::fs::Naming;

impl ValueLog {
    /// Moves the view's values out of sparse and damaged files, syncs its values, and lists the files that its snapshot refers to.
    ///
    /// On a full disk, `make_room` is called until it returns false. Values then stay where they are, and those that could not be written are
    /// not covered by the list. `go_on` is called after each moved value. Only one call may run at a time.
    ///
    /// # Errors
    /// Those of `go_on`, and when the disk fails.
    pub(in crate::snapshot_store) fn prepare<E: From<StoreError>>(
        &self,
        view: &View,
        may_move: impl FnOnce() -> Result<bool, StoreError>,
        mut make_room: impl FnMut() -> bool,
        go_on: impl FnMut() -> Result<(), E>,
    ) -> Result<ValueList, E> {
        if self.table.entries().is_empty() {
            return Ok(ValueList::default());
        }
        let mut usage = self.usage(view);
        let victims = victims::choose(usage.values().copied().collect(), self.options());
        victims.iter().for_each(|id| self.close(*id));
        if victims.iter().any(|id| usage.get(id).is_some_and(|file| file.live_values > 0)) && may_move()? {
            self.empty(view, &victims, &mut make_room, go_on)?;
            usage = self.usage(view);
        }
        for appender in [&self.new_values, &self.moved_values] {
            while !appender.finish_page(&self.table) && make_room() {}
        }
        let is_live = |file: &Arc<OpenFile>| usage.get(&file.id).is_some_and(|usage| usage.live_values > 0);
        let mut emptied = self.table.files();
        emptied.retain(|file| victims.contains(&file.id) && !is_live(file));
        emptied.iter().for_each(|file| file.set_damaged(false));
        self.pins().note_emptied(emptied.iter().map(|file| file.id).collect());
        let mut live: Vec<_> = self.table.entries().values().cloned().collect();
        live.retain(|entry| is_live(&entry.file));
        let synced = live.iter().map(|entry| (entry.file.id, entry.file.sync()));
        let list = ValueList(synced.filter(|(_, len)| *len > 0).collect());
        let handles = live.into_iter().map(|entry| entry.handle).collect();
        *self.prepared.lock().unwrap_or_else(PoisonError::into_inner) = Some((list.clone(), handles));
        let Shared { fs, dir, .. } = &*self.table.shared;
        fs.sync_dir(dir).naming("sync the directory", dir).map_err(StoreError::from)?;
        Ok(list)
    }

    fn usage(&self, view: &View) -> BTreeMap<u64, Usage> {
        let open = [self.new_values.file_id(), self.moved_values.file_id()];
        let unused = |file: &Arc<OpenFile>| {
            let (id, is_open) = (file.id, open.contains(&Some(file.id)));
            (id, Usage { id, len: file.len(), is_open, is_damaged: file.is_damaged(), ..Usage::default() })
        };
        let mut usage: BTreeMap<_, _> = self.table.files().iter().map(unused).collect();
        for value in view.stored_values() {
            if let Some(file) = usage.get_mut(&value.file) {
                file.live_values += 1;
                file.live_bytes += u64::from(value.extent.len);
            }
        }
        usage
    }

    /// Moves the values one file after the other, so that a disk that fills up meanwhile still gains whole files.
    fn empty<E>(
        &self,
        view: &View,
        victims: &[u64],
        mut make_room: impl FnMut() -> bool,
        mut go_on: impl FnMut() -> Result<(), E>,
    ) -> Result<(), E> {
        let mut values: BTreeMap<u64, Vec<_>> = victims.iter().map(|id| (*id, Vec::new())).collect();
        for value in view.stored_values() {
            if let Some(of_file) = values.get_mut(&value.file) {
                of_file.push(value);
            }
        }
        for id in victims {
            let Some(entry) = self.table.entries().get(id).cloned() else { continue };
            let mut of_file = values.remove(id).unwrap_or_default();
            of_file.sort_unstable_by_key(|value| value.extent.offset);
            for value in of_file {
                // The snapshot can still refer to the damaged file, and a later one tries again.
                let Some(bytes) = entry.file.read_to_move(value.reference()) else { continue };
                loop {
                    match self.moved_values.append(&self.table, &bytes) {
                        Some(place) => break value.reference().owner.move_to(place),
                        None if make_room() => {}
                        None => return Ok(()),
                    }
                }
                go_on()?;
            }
        }
        Ok(())
    }
}

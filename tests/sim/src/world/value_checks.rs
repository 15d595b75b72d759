//! What must hold for value files: large values end up in them, and garbage is deleted.

use std::collections::BTreeSet;
use std::path::PathBuf;

use outrigger_core::event::Event;
use outrigger_core::mvcc::{KeySpace, View};
use outrigger_core::state_machine::StateMachine as _;
use outrigger_storage::snapshot_store::{SnapshotId, SnapshotStore, snapshot_dir};

use super::process::Running;
use super::{MS, SECOND, Time, World, pods};
use crate::disk::{SimDisk, VALUE_FILE_PREFIX};

/// An idle member has freed its disk within this time after a snapshot was requested.
const FREED_WITHIN: Time = 10 * SECOND;
/// One file takes new values and one takes moved values. Both stay while they are open.
const OPEN_FILES: usize = 2;
/// How far a file may exceed its size: by its last value, and by padding.
const OVERSHOOT_BYTES: u64 = 8 << 10;

/// A rule, and how it is broken.
type Breach = (&'static str, String);

pub(super) fn value_file(id: u64) -> PathBuf {
    snapshot_dir(&pods::data_dir()).join(format!("{VALUE_FILE_PREFIX}{id:020}"))
}

/// The names of the value files on a disk.
pub(super) fn value_files(disk: &SimDisk) -> Vec<String> {
    let mut names = disk.files(&snapshot_dir(&pods::data_dir()));
    names.retain(|name| name.starts_with(VALUE_FILE_PREFIX));
    names
}

/// Whether a snapshot file has format version 2.
pub(super) fn refers_to_values(disk: &SimDisk, SnapshotId { index, term }: SnapshotId) -> bool {
    let path = snapshot_dir(&pods::data_dir()).join(format!("snap-{:020}-{:020}", index.0, term.0));
    disk.content(&path).is_some_and(|file| file.get(12..16) == Some(&2_u32.to_le_bytes()[..]))
}

/// A copy that needs no value file, so that it can outlive the disk.
pub(super) fn in_memory(view: &View) -> View {
    let restored = KeySpace::restore(&mut KeySpace::snapshot_chunks(view).map(Ok));
    restored.unwrap_or_else(|error| unreachable!("{error}")).view()
}

impl World {
    /// Requests a snapshot of every member, now that nobody writes, and waits until their value files are in order.
    pub(super) fn check_value_files(&mut self) {
        let pods = self.operator.pods();
        for pod in &pods {
            self.with_process(*pod, |world, process| world.node_event(process, Event::SnapshotDue));
        }
        let end = self.now + FREED_WITHIN;
        while self.violation.is_none() {
            self.run_until(self.now + 500 * MS);
            let mut members = pods.iter().filter_map(|pod| self.process(*pod)?.running());
            let found = members.find_map(|running| {
                let found = running.values.inspect(|| check_idle(running));
                found.err().map(|(rule, what)| (rule, format!("{}: {what}", running.own.name)))
            });
            let Some((rule, what)) = found else { return };
            if self.now >= end {
                self.broken(rule, what);
            }
        }
    }
}

fn check_idle(running: &Running) -> Result<(), Breach> {
    let (view, disk, options) = (&running.view, &running.values.disk, running.values.options);
    let is_large = |len: &usize| *len > options.max_inline_bytes;
    let large = view
        .versions()
        .filter_map(|version| Some(version.ok()?.content?.value.len()))
        .filter(is_large)
        .count();
    let stored = view.stored_values().map(|value| value.extent.len as usize).filter(is_large).count();
    if stored < large {
        return Err(("large values leave the memory", format!("{stored} of {large} are in files")));
    }

    let mut used: BTreeSet<u64> = view.stored_values().map(|value| value.file).collect();
    // The member's own store would pin the files.
    let store = SnapshotStore::new(disk.shared(), &pods::data_dir(), running.cluster);
    for id in store.list().unwrap_or_default() {
        let values = store.open(id).and_then(|snapshot| store.values_of(&snapshot));
        used.extend(
            values.map_err(|error| ("a snapshot has its value files", error.to_string()))?.files.keys(),
        );
    }
    let files = value_files(disk);
    if files.len() > used.len() + OPEN_FILES {
        return Err(("unused value files are deleted", format!("it uses {used:?} of {files:?}")));
    }

    let dir = snapshot_dir(&pods::data_dir());
    let disk_bytes: u64 =
        files.iter().filter_map(|name| disk.content(&dir.join(name))).map(|file| file.len() as u64).sum();
    let live_bytes: u64 = view.stored_values().map(|value| u64::from(value.extent.len)).sum();
    // Padding may take half of a small file. Besides the open files, the one that the snapshot closed may be sparse.
    if disk_bytes > 2 * live_bytes + (OPEN_FILES as u64 + 1) * (options.file_bytes + OVERSHOOT_BYTES) {
        return Err(("sparse value files are rewritten", format!("{disk_bytes} bytes hold {live_bytes}")));
    }
    Ok(())
}

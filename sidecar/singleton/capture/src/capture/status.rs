//! Reads what a file has beside its contents.
//!
//! Extended attributes take further calls, so they are read only after an event that can have changed them.

use std::fs::{File, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use outrigger_files::{Attributes, CAPABILITIES, Entry, Kind, LimitError, MAX_LINKS, MAX_SIZE, ROOT, Root};
use rustix::fs::OFlags;

use super::Capture;
use super::examine::Found;
use crate::attributes::read_attributes;
use crate::contents::{as_owner_of, modified_nanos, open};
use crate::error::CaptureError;
use crate::namespace::{await_name_changes, kind_of};
use crate::watcher::own_path;

const MODE_BITS: u32 = 0o7777;

/// What the directory itself is compared with.
#[derive(Debug)]
pub(super) enum Baseline {
    /// It is the source of an import.
    Imported,
    /// A program runs on it, and this was last read.
    Seen(Root),
}

impl Baseline {
    /// If the directory cannot be read now, all of its properties count as changed once it can.
    pub(super) fn before_run(root: &Path) -> Self {
        let opened = open(root, OFlags::PATH).ok().flatten();
        let read =
            |(handle, metadata): (File, Metadata)| Some(root_of(&metadata, attributes_of(&handle).ok()?));
        Self::Seen(opened.and_then(read).unwrap_or_default())
    }
}

impl Capture {
    /// Stages a directory, a symbolic link or a FIFO.
    pub(super) fn examine_other(&mut self, file: u64, found: &Found) -> Result<(), CaptureError> {
        if found.metadata.is_dir() {
            // Its time may show a change of names whose event is not queued yet.
            let path = own_path(&found.handle);
            as_owner_of(&path, || File::open(&path)).iter().for_each(await_name_changes);
        }
        if file == ROOT {
            return self.examine_root(found);
        }
        let old = self.tree.entries().get(&file);
        let mut entry = self.entry(file, found, old.and_then(|old| old.attributes))?;
        if found.metadata.is_symlink() {
            let target = rustix::fs::readlinkat(&found.handle, "", Vec::new());
            entry.target = target.map_err(CaptureError::io(&found.path))?.into_bytes();
        }
        self.tree.set_entry(entry);
        Ok(())
    }

    /// The entry without a size or a target. `known` are the attributes of the former one.
    pub(super) fn entry(
        &mut self,
        file: u64,
        Found { path, handle, metadata }: &Found,
        known: Option<Attributes>,
    ) -> Result<Entry, CaptureError> {
        let names = self.namespace.names.of_file(file);
        if names.len() > MAX_LINKS || metadata.len() > MAX_SIZE {
            return Err(LimitError::File(path.clone()).into());
        }
        // A write removes a file's capabilities, and causes no event for that.
        let is_described = self.described.remove(&file).is_some();
        let known = known.filter(|known| !is_described && known.get(CAPABILITIES).is_none());
        let attributes = known.map_or_else(|| attributes_of(handle), Ok).map_err(CaptureError::io(path))?;
        let entry = Entry {
            file,
            kind: kind_of(metadata).unwrap_or(Kind::File).into(),
            names,
            mode: metadata.mode() & MODE_BITS,
            user: metadata.uid(),
            group: metadata.gid(),
            attributes: Some(attributes),
            ..Entry::default()
        };
        LimitError::check_attributes(path, entry.attributes.as_ref())?;
        Ok(entry.with_time(Some(modified_nanos(metadata))))
    }

    fn examine_root(&mut self, found: &Found) -> Result<(), CaptureError> {
        let attributes = attributes_of(&found.handle).map_err(CaptureError::io(&self.monitor.scope.root))?;
        match &mut self.baseline {
            Baseline::Imported => {
                self.tree.set_root(Root::imported(Some(modified_nanos(&found.metadata)), &attributes))?;
            }
            Baseline::Seen(before) => {
                let now = root_of(&found.metadata, attributes);
                self.tree.set_root(self.tree.root().after_change(before, &now))?;
                *before = now;
            }
        }
        Ok(())
    }
}

fn attributes_of(handle: &File) -> io::Result<Attributes> {
    let path = own_path(handle);
    as_owner_of(&path, || read_attributes(&path, true))
}

fn root_of(metadata: &Metadata, attributes: Attributes) -> Root {
    Root {
        mode: Some(metadata.mode() & MODE_BITS),
        user: Some(metadata.uid()),
        group: Some(metadata.gid()),
        modified_nanos: Some(modified_nanos(metadata)),
        attributes: Some(attributes),
    }
}

//! The value files of a cluster that is bootstrapped from a backup too large for memory.
//!
//! They are written in their final place, and the first snapshot refers to them. Until the cluster ID is written, they belong to an
//! unfinished bootstrap, which the next attempt or start deletes.

use std::io;
use std::sync::Arc;

use outrigger_core::mvcc::View;
use outrigger_core::roster::Route;
use outrigger_core::snapshot::SnapshotHeader;
use outrigger_core::values::{Place, ValueStore};
use outrigger_storage::snapshot_store::{SnapshotStore, ValueOptions, snapshot_dir};

use crate::founding::{self, Failure, Ground};
use crate::snapshots::Snapshots;

/// Takes the values of an import.
#[derive(Debug)]
pub struct RestoredValues(SnapshotStore);

impl RestoredValues {
    /// The directory must hold nothing of an earlier attempt.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn create(ground: Ground<'_>, options: ValueOptions) -> io::Result<Self> {
        ground.fs.create_dir(&snapshot_dir(ground.dir))?;
        Ok(Self(SnapshotStore::new(Arc::clone(ground.fs), ground.dir, ground.cluster).with_values(options)))
    }

    /// As [`founding::found`], for the view that was imported into these files.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn found(
        &self,
        ground: Ground<'_>,
        header: SnapshotHeader,
        seeds: &[Route],
        view: &View,
    ) -> Result<(), Failure> {
        Snapshots::new(self.0.clone()).write_view(&header, view, |_| Ok(()))?;
        founding::begin_at(ground, header, seeds)
    }
}

impl ValueStore for RestoredValues {
    fn max_inline_bytes(&self) -> usize {
        self.0.values().max_inline_bytes()
    }

    fn append(&self, value: &[u8]) -> Option<Place> {
        self.0.values().append_syncing(value)
    }
}

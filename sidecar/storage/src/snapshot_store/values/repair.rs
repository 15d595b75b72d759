//! Replaces a value that cannot be read by another member's copy (ADR 14).

use std::fmt::Debug;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{OnceLock, Weak};

use bytes::Bytes;
use outrigger_core::values::{Copies, ValueId, ValueRef};

use super::super::StoreError;
use super::ValueLog;

/// The other members of the cluster.
pub trait Peers: Send + Sync + Debug {
    /// Fetches a value whose read failed with `cause`. Blocks. `view` is that of a waiting applier.
    ///
    /// # Errors
    /// When no member returned bytes that match `id`.
    fn fetch(&self, id: &ValueId, view: Option<&dyn Copies>, cause: &StoreError) -> Result<Bytes, NoCopy>;
}

/// Why a value was not repaired.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoCopy {
    /// No member can supply it. A read then faults the volume, unless its WAL has the value.
    Lost,
    /// A member did not respond, or the version was compacted meanwhile. The volume is left as it is.
    NotNow,
}

/// The repairs of one data directory.
#[derive(Debug, Default)]
pub(super) struct Repairs {
    /// Weak, because both refer to the files that refer to this.
    links: OnceLock<(Weak<dyn Peers>, Weak<ValueLog>)>,
    count: AtomicU64,
}

impl Repairs {
    pub(super) fn enable(&self, peers: Weak<dyn Peers>, log: Weak<ValueLog>) {
        self.links.get_or_init(|| (peers, log));
    }

    pub(super) fn is_enabled(&self) -> bool {
        self.links.get().is_some()
    }

    pub(super) fn count(&self) -> u64 {
        self.count.load(Ordering::Relaxed)
    }

    pub(super) fn fetch(
        &self,
        value: ValueRef<'_>,
        view: Option<&dyn Copies>,
        cause: &StoreError,
    ) -> Result<Bytes, NoCopy> {
        let (peers, _) = self.links.get().ok_or(NoCopy::Lost)?;
        let id = value.owner.id();
        let bytes = peers.upgrade().ok_or(NoCopy::NotNow)?.fetch(&id, view, cause)?;
        if !id.matches(&bytes) {
            return Err(NoCopy::Lost);
        }
        self.count.fetch_add(1, Ordering::Relaxed);
        Ok(bytes)
    }

    /// Points the row to a new copy in another file. On a full disk the next read fetches the value again.
    pub(super) fn store(&self, file: u64, value: ValueRef<'_>, bytes: &[u8]) {
        let Some(log) = self.links.get().and_then(|(_, log)| log.upgrade()) else { return };
        log.close(file);
        if let Some(place) = log.moved_values.append(&log.table, bytes) {
            value.owner.move_to(place);
        }
    }
}

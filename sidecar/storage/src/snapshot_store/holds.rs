//! Promises to apply an entry only as the cluster decides (ADR 15).
//!
//! Each is an empty file, `snap/hold-<index>` or `snap/hold-<index>.confirmed`. It is kept until a snapshot covers the entry, because a
//! restart replays the entry.

use std::collections::BTreeMap;

use outrigger_core::types::Index;

use super::{SnapshotStore, StoreError};
use crate::fs::Naming;

const PREFIX: &str = "hold-";
const CONFIRMED: &str = ".confirmed";

/// Why an entry is held.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Hold {
    /// This member has never applied it.
    Unapplied,
    /// A person has accepted that its outcome may change. It is no longer created, but a volume may have one.
    Confirmed,
}

pub(super) fn parse(name: &str) -> Option<(Index, Hold)> {
    let rest = name.strip_prefix(PREFIX)?;
    let (index, hold) =
        rest.strip_suffix(CONFIRMED).map_or((rest, Hold::Unapplied), |index| (index, Hold::Confirmed));
    Some((Index(index.parse().ok()?), hold))
}

impl SnapshotStore {
    /// Persists a hold.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn hold(&self, index: Index, hold: Hold) -> Result<(), StoreError> {
        let suffix = if hold == Hold::Confirmed { CONFIRMED } else { "" };
        let path = self.dir.join(format!("{PREFIX}{:020}{suffix}", index.0));
        let created = self.fs.create(&path).and_then(|file| file.sync_all()).naming("create", &path);
        match created.and_then(|()| self.fs.sync_dir(&self.dir).naming("sync the directory", &self.dir)) {
            // The member must not go on to apply an entry that its next start finds held.
            Err(failure) if self.fs.exists(&path).unwrap_or(true) => {
                (self.values.options().fail)(&failure.into())
            }
            written => Ok(written?),
        }
    }

    /// The held entries. A process that was killed may not have synced the last one, so call [`SnapshotStore::hold`] before reporting it.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn holds(&self) -> Result<BTreeMap<Index, Hold>, StoreError> {
        let names = self.fs.list(&self.dir).naming("list", &self.dir)?;
        let mut holds = BTreeMap::new();
        for (index, hold) in names.iter().filter_map(|entry| parse(&entry.name)) {
            holds.entry(index).and_modify(|other: &mut Hold| *other = hold.max(*other)).or_insert(hold);
        }
        Ok(holds)
    }
}

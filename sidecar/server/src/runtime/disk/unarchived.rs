//! Delays the release of WAL segments that an archiver has not stored yet, as long as the volume has space to spare.

use std::path::PathBuf;
use std::sync::Arc;

use outrigger_core::types::Index;

use crate::handle::archive::ArchiverReport;

/// A restart reads the whole WAL.
const MAX_WAL_BYTES: u64 = 2 << 30;

/// Decides how much of the WAL stays for an archiver.
#[derive(Debug, Default)]
pub struct Unarchived {
    /// The archiver's progress.
    pub report: Arc<ArchiverReport>,
    /// A directory on the WAL's volume.
    pub dir: PathBuf,
}

impl Unarchived {
    /// The index below which a WAL of `wal_bytes` is released, if the node needs nothing below `unneeded`.
    pub(super) fn release_below(&self, unneeded: Index, wal_bytes: u64) -> Index {
        let free_bytes =
            || rustix::fs::statvfs(&self.dir).map_or(0, |disk| disk.f_bavail.saturating_mul(disk.f_frsize));
        let needed = self.report.first_needed();
        needed.filter(|needed| *needed < unneeded && may_keep(wal_bytes, free_bytes())).unwrap_or(unneeded)
    }
}

const fn may_keep(wal_bytes: u64, free_bytes: u64) -> bool {
    wal_bytes <= MAX_WAL_BYTES && wal_bytes <= free_bytes / 2
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_wal_stays_below_half_of_the_free_space_and_its_limit() {
        assert!(may_keep(100, 200) && !may_keep(101, 200));
        assert!(may_keep(MAX_WAL_BYTES, u64::MAX) && !may_keep(MAX_WAL_BYTES + 1, u64::MAX));
    }
}

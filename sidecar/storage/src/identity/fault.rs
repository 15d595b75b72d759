//! The file `fault`: it keeps a member that halted for good halted after a restart.
//!
//! Only faults that a replay of the log would not find again are written. The file is never deleted: only a new volume
//! clears the fault.

use std::path::Path;

use crate::fs::{FileSystem, read_file, replace_file};
use crate::snapshot_store::give_back;

use super::file::{Fault, FaultKind, MAX_FILE_BYTES, decode_fault, encode_fault};
use super::{DataDir, IdentityError};

const FAULT: &str = "fault";

impl DataDir {
    /// Why this member halted for good, if it did; it must neither vote nor serve again.
    #[must_use]
    pub const fn fault(&self) -> Option<&Fault> {
        self.fault.as_ref()
    }

    /// Halts this member for good; durable when this returns.
    ///
    /// # Errors
    /// When the disk fails: a restart would then let the member vote again.
    pub fn set_fault(&mut self, fault: Fault) -> Result<(), IdentityError> {
        // In memory first: even if the write fails, this process must not run the member again.
        let bytes = encode_fault(self.fault.insert(fault));
        let write = || replace_file(&*self.fs, &self.dir.join(FAULT), &bytes);
        match write() {
            Err(failure) if failure.is_no_space() && give_back(&*self.fs, &self.dir)? => write()?,
            other => other?,
        }
        Ok(())
    }
}

/// Loads the fault; a file that does not decode halts the member too, because only a fault creates it.
pub(super) fn load(fs: &dyn FileSystem, dir: &Path) -> Result<Option<Fault>, IdentityError> {
    let path = dir.join(FAULT);
    let Some(bytes) = read_file(fs, &path, MAX_FILE_BYTES)? else { return Ok(None) };
    Ok(Some(decode_fault(&bytes).unwrap_or_else(|| Fault {
        kind: FaultKind::Diverged,
        text: format!("this member halted permanently, and {} no longer records why", path.display()),
    })))
}

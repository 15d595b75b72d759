//! The directory of the segments that wait for the store. Its archiver holds a lock on it, so an unlocked one belongs to a killed process.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

const PREFIX: &str = "outrigger-spool-";
const LOCK: &str = "LOCK";

/// It is deleted on drop.
pub(super) struct Spool {
    pub(super) path: PathBuf,
    _lock: File,
}

impl Spool {
    /// Also deletes the spools that earlier archivers have left in `work_dir`.
    pub(super) fn create(work_dir: &Path) -> io::Result<Self> {
        for entry in fs::read_dir(work_dir).into_iter().flatten().flatten() {
            let is_unlocked = || {
                File::options()
                    .write(true)
                    .open(entry.path().join(LOCK))
                    .is_ok_and(|lock| lock.try_lock().is_ok())
            };
            if entry.file_name().to_string_lossy().starts_with(PREFIX) && is_unlocked() {
                drop(fs::remove_dir_all(entry.path()));
            }
        }
        // It gets its name only once it is locked.
        let draft =
            tempfile::Builder::new().permissions(Permissions::from_mode(0o700)).tempdir_in(work_dir)?;
        let lock = File::create(draft.path().join(LOCK))?;
        // On a file system without locks, no spool counts as unlocked either.
        drop(lock.try_lock());
        let path = work_dir.join(format!("{PREFIX}{:016x}", rand::random::<u64>()));
        fs::rename(draft.keep(), &path)?;
        Ok(Self { path, _lock: lock })
    }
}

impl Drop for Spool {
    fn drop(&mut self) {
        drop(fs::remove_dir_all(&self.path));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_spools_of_dead_archivers_are_deleted() {
        let work = tempfile::tempdir().unwrap();
        let running = Spool::create(work.path()).unwrap();
        let [dead, foreign] = ["outrigger-spool-1", "data"].map(|name| work.path().join(name));
        for dir in [&dead, &foreign] {
            fs::create_dir(dir).unwrap();
            fs::write(dir.join(LOCK), "").unwrap();
        }
        let stopped = Spool::create(work.path()).unwrap().path.clone();
        assert_eq!(
            [&running.path, &foreign, &dead, &stopped].map(|dir| dir.exists()),
            [true, true, false, false]
        );
    }
}

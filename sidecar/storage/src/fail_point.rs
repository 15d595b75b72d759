//! Places where a test makes the disk fail, or wait, while the log is written: `wal-write`, `wal-sync`, `wal-allocate`.
//! The place `apply` delays the applier, `snapshot` holds snapshots back, and `value-read` makes reads of value files fail or hang.
//!
//! Without the feature `fail-points` these are plain calls. The action at a place is written in the syntax of the crate
//! `fail`: `return(eio)`, `return(enospc)`, `return(short)` (writes a part and then reports a full disk),
//! `sleep(200)` (a slow disk) or `pause` (a hung one). A frequency or a count may precede it, as in `10%return(eio)` or `1*return(short)`.

use std::io;

use crate::fs::File;

#[cfg(feature = "fail-points")]
pub use following::{VARIABLE, follow};

/// Writes a part of a segment, unless a test lets it fail.
pub(crate) fn write_at(file: &dyn File, bytes: &[u8], offset: u64) -> io::Result<()> {
    #[cfg(feature = "fail-points")]
    fail::fail_point!("wal-write", |what| {
        if what.as_deref() == Some("short") {
            file.write_at(bytes.get(..bytes.len() / 2).unwrap_or_default(), offset)?;
        }
        Err(following::error(what.as_deref()))
    });
    file.write_at(bytes, offset)
}

/// Syncs what was written, unless a test lets it fail.
pub(crate) fn sync_data(file: &dyn File) -> io::Result<()> {
    #[cfg(feature = "fail-points")]
    fail::fail_point!("wal-sync", |what| Err(following::error(what.as_deref())));
    file.sync_data()
}

/// Allocates a new segment's space, unless a test lets it fail.
pub(crate) fn allocate(file: &dyn File, len: u64) -> io::Result<()> {
    #[cfg(feature = "fail-points")]
    fail::fail_point!("wal-allocate", |what| Err(following::error(what.as_deref())));
    file.allocate(len)
}

/// Precedes a blocking read of a value file.
pub(crate) fn before_value_read() -> io::Result<()> {
    #[cfg(feature = "fail-points")]
    fail::fail_point!("value-read", |what| Err(following::error(what.as_deref())));
    Ok(())
}

/// Whether a test has emptied the page cache with `value-cold=return`.
pub(crate) fn are_values_cold() -> bool {
    #[cfg(feature = "fail-points")]
    fail::fail_point!("value-cold", |_| true);
    false
}

/// Whether a test holds new snapshots back with `snapshot=return`.
#[inline]
#[must_use]
pub fn are_snapshots_held() -> bool {
    #[cfg(feature = "fail-points")]
    fail::fail_point!("snapshot", |_| true);
    false
}

/// Returns at once, unless a test delays the applier.
#[inline]
pub fn before_apply() {
    #[cfg(feature = "fail-points")]
    fail::fail_point!("apply");
}

#[cfg(feature = "fail-points")]
mod following {
    use std::io;
    use std::path::{Path, PathBuf};
    use std::time::Duration;

    /// The environment variable that names the file to follow.
    pub const VARIABLE: &str = "OUTRIGGER_FAIL_POINTS";

    const EIO: i32 = 5;
    const EVERY: Duration = Duration::from_millis(10);

    pub(super) fn error(what: Option<&str>) -> io::Error {
        match what {
            Some("enospc" | "short") => io::ErrorKind::StorageFull.into(),
            _ => io::Error::from_raw_os_error(EIO),
        }
    }

    /// Applies the fail points in the file at `path`, now and whenever the file changes.
    ///
    /// Each line is `place=action`. Places that are not in the file are off. Once a text is applied, it is written to
    /// the same path with the suffix `.done`.
    ///
    /// # Errors
    /// When the thread cannot be started.
    pub fn follow(path: PathBuf) -> io::Result<()> {
        let thread = std::thread::Builder::new().name("fail-points".to_owned());
        thread.spawn(move || {
            let mut known = None;
            loop {
                let text = std::fs::read_to_string(&path).unwrap_or_default();
                if known.as_ref() != Some(&text) {
                    let said = configure(&text);
                    // If the text is invalid, the waiting test finds the error in this file.
                    drop(std::fs::write(done(&path), said.err().unwrap_or_else(|| text.clone())));
                    known = Some(text);
                }
                std::thread::sleep(EVERY);
            }
        })?;
        Ok(())
    }

    fn done(path: &Path) -> PathBuf {
        let mut name = path.as_os_str().to_owned();
        name.push(".done");
        PathBuf::from(name)
    }

    fn configure(text: &str) -> Result<(), String> {
        for (place, _) in fail::list() {
            fail::remove(place);
        }
        for line in text.lines() {
            let (place, actions) =
                line.split_once('=').ok_or_else(|| format!("{line} is no place=actions"))?;
            fail::cfg(place, actions)?;
        }
        Ok(())
    }
}

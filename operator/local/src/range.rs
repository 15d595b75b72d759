//! Which loopback range a run takes: the one that was asked for, or else the first that is free, from the default on.
//!
//! The lock file of a range is in a directory that belongs to the user alone, so that the files of one user never block another. The runs
//! of other users are noticed by their ports.

use std::fs::{self, DirBuilder};
use std::io;
use std::net::TcpListener;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use outrigger_resources::cluster::ids::PodId;
use outrigger_text::error_chain;

use crate::errors::LocalError;
use crate::file_lock::FileLock;
use crate::loopback::{CLIENT_PORT, HTTP_PORT, Loopback, LoopbackError, PEER_PORT};

/// How many ranges are tried beside the first one.
const TRIED: usize = 32;
/// The pause between two checks of ports that the members of a killed run may still hold.
const ASKED_EACH: Duration = Duration::from_millis(100);

/// A range, locked.
#[derive(Debug)]
pub(crate) struct Taken {
    pub(crate) range: Loopback,
    pub(crate) lock: FileLock,
    /// Why the first range was not taken; absent if it was, or if the range was given.
    pub(crate) instead: Option<String>,
}

/// What a run needs of a range.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Need<'a> {
    /// Who takes the range, as named in the error of the next run that wants it.
    pub(crate) holder: &'a str,
    /// How many members will listen.
    pub(crate) pods: u8,
    /// How long to wait for the ports of the first range: the members of a killed run end a moment after it.
    pub(crate) patience: Duration,
}

/// Takes `given`, or else the first free range from `first` on.
///
/// # Errors
/// `given` is held by another run, or no range is free; the error is then that of the first range.
pub(crate) fn take(given: Option<Loopback>, first: Loopback, need: Need<'_>) -> Result<Taken, LocalError> {
    let directory = lock_directory()?;
    if let Some(range) = given {
        return Ok(Taken { range, lock: range.lock(&directory, need.holder)?, instead: None });
    }
    let trouble = match attempt(first, &directory, need) {
        Ok(taken) => return Ok(taken),
        Err(trouble) => trouble,
    };
    let others = std::iter::successors(Some(first.other()), |range| Some(range.other()));
    let need = Need { patience: Duration::ZERO, ..need };
    let free = others.take(TRIED).find_map(|range| attempt(range, &directory, need).ok());
    match free {
        Some(taken) => Ok(Taken { instead: Some(in_short(&trouble)), ..taken }),
        None => Err(trouble),
    }
}

fn attempt(range: Loopback, directory: &Path, need: Need<'_>) -> Result<Taken, LocalError> {
    let lock = range.lock(directory, need.holder)?;
    let deadline = Instant::now() + need.patience;
    loop {
        match (0..need.pods).try_for_each(|ordinal| check_ports(range, PodId::main(ordinal))) {
            Ok(()) => return Ok(Taken { range, lock, instead: None }),
            Err(error) if Instant::now() >= deadline => return Err(error),
            // Blocking is harmless here: nothing else runs in this process yet.
            Err(_) => std::thread::sleep(ASKED_EACH),
        }
    }
}

/// The error without its advice: another range was taken already.
fn in_short(trouble: &LocalError) -> String {
    if let LocalError::Loopback(LoopbackError::Held { range, holder, .. }) = trouble {
        return format!("{range} is held by {holder}");
    }
    if let LocalError::PortTaken { address, .. } = trouble {
        return format!("another process listens on {address}");
    }
    error_chain(trouble)
}

/// Whether a member's ports can be listened on.
///
/// # Errors
/// Another process has one of them.
pub(crate) fn check_ports(range: Loopback, ordinal: PodId) -> Result<(), LocalError> {
    for port in [CLIENT_PORT, PEER_PORT, HTTP_PORT] {
        let address = range.socket(ordinal, port);
        TcpListener::bind(address).map(drop).map_err(|source| LocalError::PortTaken {
            address,
            other: range.other().to_string(),
            source,
        })?;
    }
    Ok(())
}

/// The session's runtime directory, or else a directory below the temporary one.
fn lock_directory() -> Result<PathBuf, LocalError> {
    let user = rustix::process::geteuid().as_raw();
    let session = std::env::var_os("XDG_RUNTIME_DIR").map(PathBuf::from);
    // `su` and `sudo` may leave the variable set to another user's directory.
    match session.filter(|path| path.is_absolute() && is_private(path, user)) {
        Some(path) => Ok(path),
        None => private_below(&std::env::temp_dir(), user),
    }
}

fn private_below(parent: &Path, user: u32) -> Result<PathBuf, LocalError> {
    let path = parent.join(format!("outrigger-{user}"));
    match DirBuilder::new().mode(0o700).create(&path) {
        Err(source) if source.kind() != io::ErrorKind::AlreadyExists => {
            Err(LocalError::File { what: "create the directory", path, source })
        }
        // All users may write to the temporary directory, so another user may have created this one.
        Ok(()) | Err(_) if is_private(&path, user) => Ok(path),
        Ok(()) | Err(_) => Err(LocalError::NotPrivate { path }),
    }
}

fn is_private(path: &Path, user: u32) -> bool {
    // Does not follow links: another user may have made the link.
    let found = fs::symlink_metadata(path);
    found.is_ok_and(|found| found.is_dir() && found.uid() == user && found.mode() & 0o077 == 0)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    const NEED: Need<'static> =
        Need { holder: "process 7 (cluster orders)", pods: 3, patience: Duration::ZERO };

    fn range(text: &str) -> Loopback {
        text.parse().unwrap()
    }

    #[test]
    fn a_range_that_somebody_has_is_passed_over_and_said() {
        let first = range("127.0.211.0/24");
        let one = take(None, first, NEED).unwrap();
        assert_eq!((one.range, &one.instead), (first, &None));
        // Another user's lock is not seen; their cluster's ports are.
        let _theirs = TcpListener::bind("127.0.212.2:2379").unwrap();
        let other = take(None, first, NEED).unwrap();
        assert_eq!(other.range, range("127.0.213.0/24"));
        assert_eq!(other.instead.unwrap(), "127.0.211.0/24 is held by process 7 (cluster orders)");
        let third = take(None, range("127.0.212.0/24"), NEED).unwrap();
        assert_eq!(third.instead.unwrap(), "another process listens on 127.0.212.2:2379");
    }

    #[test]
    fn a_range_that_was_asked_for_is_taken_or_refused() {
        let asked = range("127.0.216.0/24");
        let _held = take(Some(asked), asked, NEED).unwrap();
        let error = take(Some(asked), asked, NEED).unwrap_err().to_string();
        assert!(error.contains("127.0.216.0/24 is held by process 7"), "{error}");
    }

    #[test]
    fn the_locks_are_in_a_directory_of_this_user_alone() {
        let parent = tempfile::tempdir().unwrap();
        let user = rustix::process::geteuid().as_raw();
        let mine = private_below(parent.path(), user).unwrap();
        assert_eq!(fs::metadata(&mine).unwrap().mode() & 0o777, 0o700);
        assert_eq!(private_below(parent.path(), user).unwrap(), mine, "a second time");
        fs::set_permissions(&mine, fs::Permissions::from_mode(0o777)).unwrap();
        assert!(private_below(parent.path(), user).is_err(), "anybody may write there");
        // A directory with another user's id in its name is refused if that user does not own it.
        let error = private_below(parent.path(), user + 1).unwrap_err().to_string();
        assert!(error.contains("XDG_RUNTIME_DIR"), "{error}");
    }
}

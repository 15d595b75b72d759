//! The address of a member's admin socket, and the connection to it.

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd as _;
use std::path::{Path, PathBuf};

use tokio::net::UnixStream;

/// The socket's name in the data directory.
pub const NAME: &str = "admin.sock";
/// Longest path that a socket's address holds: 108 bytes with the zero at its end (unix(7)).
const MAX_PATH_BYTES: usize = 107;

/// A socket's path in a form that fits into a socket address.
#[derive(Debug)]
pub struct Address {
    /// The path to bind or connect to.
    pub path: PathBuf,
    /// A long path is reached through this directory's descriptor, which must stay open while the path is used.
    _directory: Option<File>,
}

impl Address {
    /// The address of the socket at `path`.
    ///
    /// # Errors
    /// The path is long, and its directory cannot be opened.
    pub fn of(path: &Path) -> io::Result<Self> {
        if path.as_os_str().len() <= MAX_PATH_BYTES {
            return Ok(Self { path: path.to_path_buf(), _directory: None });
        }
        let (Some(parent), Some(name)) = (path.parent(), path.file_name()) else {
            return Err(io::ErrorKind::InvalidFilename.into());
        };
        let directory = File::open(parent)?;
        let path = Path::new("/proc/self/fd").join(directory.as_raw_fd().to_string()).join(name);
        Ok(Self { path, _directory: Some(directory) })
    }
}

/// Connects to the socket at `path`, however long the path is.
///
/// # Errors
/// Any I/O error.
pub async fn connect(path: &Path) -> io::Result<UnixStream> {
    let address = Address::of(path)?;
    UnixStream::connect(&address.path).await
}

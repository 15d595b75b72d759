//! The files in a cluster's data directory, and the lock on it.
//!
//! ```text
//! .outrigger/orders/
//!   status.yaml          the status and the number of pods: what an API server would keep
//!   manifest.yaml        a copy of the manifest, if it came from standard input or a pipe
//!   volumes/orders-0/    one member's data, in place of a volume
//!   marks/orders-0       the cluster id that the volume belongs to: the claim's annotation
//!   certificates/        the certificates of the members and the operator, in `current/`
//!   authority/           the authority that signs them
//!   removed/             volumes that were wiped or replaced, by time
//!   apps/orders-0/       what the application beside the member keeps, with --app
//!   logs/orders-0.log    what the member printed; orders-0-app.log: the application
//!   control.sock         the socket by which `outrigger-local scale` and other commands reach the run
//! ```

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use crate::errors::LocalError;
use crate::file_lock::FileLock;

/// The directories that a run creates below its root.
const DIRECTORIES: [&str; 7] = ["volumes", "apps", "marks", "certificates", "authority", "removed", "logs"];

/// The directory that holds each cluster's data by default.
pub(crate) const DEFAULT_PARENT: &str = ".outrigger";

/// The link to the current set of files, below a directory of certificates.
pub(crate) const CURRENT: &str = "current";

/// Paths below one cluster's data directory.
#[derive(Clone, Debug)]
pub struct Layout {
    root: PathBuf,
}

impl Layout {
    /// The default place: `.outrigger/NAME` below the working directory.
    #[must_use]
    pub fn default_root(name: &str) -> PathBuf {
        Path::new(DEFAULT_PARENT).join(name)
    }

    /// Below `root`; nothing is created yet.
    #[must_use]
    pub fn new(root: PathBuf) -> Self {
        Self { root }
    }

    /// Creates the directories.
    ///
    /// # Errors
    /// A directory cannot be made.
    pub fn create(root: &Path) -> Result<Self, LocalError> {
        for directory in DIRECTORIES {
            let path = root.join(directory);
            fs::create_dir_all(&path).map_err(|source| LocalError::File {
                what: "create the directory",
                path: path.clone(),
                source,
            })?;
        }
        // Members get absolute paths, so that their logs and messages can be followed from anywhere.
        let root = fs::canonicalize(root).map_err(|source| LocalError::File {
            what: "resolve the directory",
            path: root.to_owned(),
            source,
        })?;
        Ok(Self::new(root))
    }

    /// The directory itself.
    #[must_use]
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// The record.
    #[must_use]
    pub fn record(&self) -> PathBuf {
        self.root.join("status.yaml")
    }

    /// The copy of a manifest that came from standard input or a pipe.
    #[must_use]
    pub fn manifest(&self) -> PathBuf {
        self.root.join("manifest.yaml")
    }

    /// All volumes.
    #[must_use]
    pub fn volumes(&self) -> PathBuf {
        self.root.join("volumes")
    }

    /// One member's volume.
    #[must_use]
    pub fn volume(&self, pod: &str) -> PathBuf {
        self.volumes().join(pod)
    }

    /// What the application beside a member keeps.
    #[must_use]
    pub fn app(&self, pod: &str) -> PathBuf {
        self.root.join("apps").join(pod)
    }

    /// The cluster id that a volume belongs to.
    #[must_use]
    pub fn mark(&self, pod: &str) -> PathBuf {
        self.root.join("marks").join(pod)
    }

    /// The certificates of the members and the operator.
    #[must_use]
    pub fn certificates(&self) -> PathBuf {
        self.root.join("certificates")
    }

    /// The current set of certificates.
    #[must_use]
    pub fn current_certificates(&self) -> PathBuf {
        self.certificates().join(CURRENT)
    }

    /// The authority that signs the certificates.
    #[must_use]
    pub fn authority(&self) -> PathBuf {
        self.root.join("authority")
    }

    /// Where a volume goes that was wiped at `unix_ms`.
    #[must_use]
    pub fn removed(&self, pod: &str, unix_ms: i64) -> PathBuf {
        self.root.join("removed").join(format!("{pod}-{unix_ms}"))
    }

    /// All logs.
    #[must_use]
    pub fn logs(&self) -> PathBuf {
        self.root.join("logs")
    }

    /// One member's log.
    #[must_use]
    pub fn log(&self, pod: &str) -> PathBuf {
        self.logs().join(format!("{pod}.log"))
    }

    /// The control socket.
    #[must_use]
    pub fn socket(&self) -> PathBuf {
        self.root.join("control.sock")
    }

    fn lock_file(&self) -> PathBuf {
        self.root.join("runner.lock")
    }

    /// Whether no run uses the directory; a directory that does not exist is free.
    ///
    /// # Errors
    /// The lock file cannot be opened or locked.
    pub fn is_free(&self) -> io::Result<bool> {
        FileLock::is_free(&self.lock_file())
    }

    /// Removes everything that a run makes, and the directory if nothing else is in it: `--data-dir` may name one that holds
    /// more than this cluster.
    ///
    /// # Errors
    /// A file or directory cannot be removed.
    pub fn remove(&self) -> Result<(), LocalError> {
        let failed = |path: PathBuf| {
            move |source: io::Error| {
                let absent = source.kind() == io::ErrorKind::NotFound;
                if absent { Ok(()) } else { Err(LocalError::File { what: "remove", path, source }) }
            }
        };
        for name in DIRECTORIES {
            let path = self.root.join(name);
            fs::remove_dir_all(&path).or_else(failed(path))?;
        }
        // The lock file is removed last, so that no other run starts here in between.
        let temporary = self.record().with_extension("tmp");
        for path in [self.socket(), self.manifest(), temporary, self.record(), self.lock_file()] {
            fs::remove_file(&path).or_else(failed(path))?;
        }
        match fs::remove_dir(&self.root) {
            Err(error) if error.kind() != io::ErrorKind::DirectoryNotEmpty => {
                failed(self.root.clone())(error)
            }
            Ok(()) | Err(_) => Ok(()),
        }
    }

    /// Locks the directory for one run.
    ///
    /// # Errors
    /// Another run has it, or the file cannot be made.
    pub fn lock(&self, name: &str) -> Result<FileLock, LocalError> {
        let path = self.lock_file();
        match FileLock::take(&path, &format!("process {}", std::process::id())) {
            Ok(Ok(lock)) => Ok(lock),
            Ok(Err(holder)) => {
                Err(LocalError::DataDirInUse { path: self.root.clone(), holder, name: name.to_owned() })
            }
            Err(source) => Err(LocalError::File { what: "lock", path, source }),
        }
    }
}

//! What an API server would keep of a cluster, in one file: the status with its founding register, the number of pods, and the replicas
//! that `outrigger-local scale` set.
//!
//! The register is changed by compare-and-set against the *file*, not against memory, so that an edit by hand since the last write is a
//! conflict. The file is written and fsynced under another name and then renamed, so that a crash never leaves half of it.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use outrigger_resources::cluster::founding::Founding;
use outrigger_resources::cluster::ids::{PerPool, Pool};
use outrigger_resources::cluster::register::{self, RegisterError};
use outrigger_resources::crd::{DeletionPolicy, RaftClusterStatus};
use serde::{Deserialize, Serialize};

/// The file's content.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Content {
    /// The cluster's name.
    #[serde(default)]
    pub name: String,
    /// When the cluster was first run, in seconds since 1970.
    pub created_unix_seconds: i64,
    /// How many pods are asked for; a StatefulSet's `spec.replicas`.
    pub pods: u8,
    /// Whether the arbiter runs too.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub arbiter: bool,
    /// The size that the members were first started with.
    pub initial_size: u8,
    /// The manifest that is followed, or was in the last run; absent in older records.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub followed: Option<Followed>,
    /// The replicas that `outrigger-local scale` set; they override the manifest's until those are edited.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scaled: Option<u8>,
    /// The status.
    #[serde(default)]
    pub status: RaftClusterStatus,
}

impl Content {
    /// How many processes each pool has.
    #[must_use]
    pub fn sizes(&self) -> PerPool<u8> {
        PerPool::voters(self.pods, self.arbiter.into())
    }
}

/// The parts of the manifest that are kept: enough to say how to start the run again, and to delete its data without the manifest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Followed {
    /// The file.
    pub path: PathBuf,
    /// Its own `spec.replicas`, whatever `outrigger-local scale` said since.
    pub replicas: u8,
    /// Its `spec.deletionPolicy`.
    pub deletion_policy: DeletionPolicy,
}

/// Why the record cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum RecordError {
    /// It cannot be read or written.
    #[error("cannot {what} {}", path.display())]
    Io {
        /// What was tried.
        what: &'static str,
        /// The file.
        path: PathBuf,
        /// The system's error.
        #[source]
        source: io::Error,
    },
    /// It is not YAML of the expected shape.
    #[error("{} cannot be read: restore it, or remove it to have the cluster adopted from its members", path.display())]
    Malformed {
        /// The file.
        path: PathBuf,
        /// What is wrong.
        #[source]
        source: serde_yaml::Error,
    },
    /// The register in it is incomplete or malformed.
    #[error("{} holds no valid bootstrap state", path.display())]
    Register {
        /// The file.
        path: PathBuf,
        /// What is wrong.
        #[source]
        source: RegisterError,
    },
    /// The register is no longer what the decision was made on.
    #[error("the bootstrap state is \"{found}\", and \"{expected}\" was expected: retrying")]
    Conflict {
        /// What the decision was made on.
        expected: Box<Founding>,
        /// What the file says.
        found: Box<Founding>,
    },
    /// The register does not allow this change.
    #[error("the bootstrap state cannot change from \"{from}\" to \"{to}\"")]
    Unlawful {
        /// Its present state.
        from: Box<Founding>,
        /// The state that was asked for.
        to: Box<Founding>,
    },
}

/// The record on disk.
#[derive(Debug)]
pub struct Record {
    path: PathBuf,
    content: Content,
}

impl Record {
    /// Reads the record, or begins one with `initial`.
    ///
    /// # Errors
    /// The file exists and cannot be used; it is never treated as absent.
    pub fn open(path: PathBuf, initial: Content) -> Result<Self, RecordError> {
        match read(&path)? {
            Some(content) => Ok(Self { path, content }),
            None => {
                let record = Self { path, content: initial };
                record.write(&record.content)?;
                Ok(record)
            }
        }
    }

    /// Reads a record without creating one; absent if there is none.
    ///
    /// # Errors
    /// It is there and cannot be read.
    pub fn peek(path: &Path) -> Result<Option<Content>, RecordError> {
        read(path)
    }

    /// The record's content.
    #[must_use]
    pub fn content(&self) -> &Content {
        &self.content
    }

    /// The register.
    ///
    /// # Errors
    /// The register is incomplete or malformed.
    pub fn founding(&self) -> Result<Founding, RecordError> {
        register::from_status(&self.content.status.founding)
            .map_err(|source| RecordError::Register { path: self.path.clone(), source })
    }

    /// Changes the register if the file still says `expected`.
    ///
    /// # Errors
    /// [`RecordError::Conflict`] if it says something else, [`RecordError::Unlawful`] if there is no way from there to `next`.
    pub fn change_founding(&mut self, expected: &Founding, next: &Founding) -> Result<(), RecordError> {
        if let Some(content) = read(&self.path)? {
            self.content.status.founding = content.status.founding;
        }
        let found = self.founding()?;
        if found != *expected {
            return Err(RecordError::Conflict {
                expected: Box::new(expected.clone()),
                found: Box::new(found),
            });
        }
        if !found.may_become(next) {
            return Err(RecordError::Unlawful { from: Box::new(found), to: Box::new(next.clone()) });
        }
        let mut content = self.content.clone();
        content.status.founding = register::to_status(next);
        self.replace(content)
    }

    /// Records the number of pods that are wanted.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn set_pods(&mut self, sizes: PerPool<u8>) -> Result<(), RecordError> {
        let content =
            Content { pods: sizes[Pool::Main], arbiter: sizes[Pool::Arbiter] > 0, ..self.content.clone() };
        self.replace(content)
    }

    /// Records which manifest is followed, and the replicas that `outrigger-local scale` set.
    ///
    /// # Errors
    /// The file cannot be written; nothing is changed then.
    pub fn set_followed(
        &mut self,
        name: &str,
        followed: Followed,
        scaled: Option<u8>,
    ) -> Result<(), RecordError> {
        let name = name.to_owned();
        let content = Content { name, followed: Some(followed), scaled, ..self.content.clone() };
        self.replace(content)
    }

    /// Writes the status without its register, if anything changed.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn set_status(&mut self, status: RaftClusterStatus) -> Result<(), RecordError> {
        let founding = self.content.status.founding.clone();
        let content = Content { status: RaftClusterStatus { founding, ..status }, ..self.content.clone() };
        self.replace(content)
    }

    fn replace(&mut self, content: Content) -> Result<(), RecordError> {
        if content != self.content {
            self.write(&content)?;
            self.content = content;
        }
        Ok(())
    }

    fn write(&self, content: &Content) -> Result<(), RecordError> {
        let yaml = serde_yaml::to_string(content)
            .map_err(|source| RecordError::Malformed { path: self.path.clone(), source })?;
        replace_file(&self.path, yaml.as_bytes()).map_err(|source| RecordError::Io {
            what: "write",
            path: self.path.clone(),
            source,
        })
    }
}

/// Replaces a file whole: temporary file, fsync, rename, fsync of the directory.
///
/// # Errors
/// The file cannot be written.
pub fn replace_file(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let temporary = path.with_extension("tmp");
    let mut file = File::create(&temporary)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    fs::rename(&temporary, path)?;
    match path.parent() {
        Some(parent) => File::open(parent)?.sync_all(),
        None => Ok(()),
    }
}

fn read(path: &Path) -> Result<Option<Content>, RecordError> {
    let text = match fs::read_to_string(path) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(source) => return Err(RecordError::Io { what: "read", path: path.to_owned(), source }),
    };
    serde_yaml::from_str(&text)
        .map(Some)
        .map_err(|source| RecordError::Malformed { path: path.to_owned(), source })
}

#[cfg(test)]
mod tests {
    use super::*;
    use outrigger_resources::cluster::founding::Permit;
    use outrigger_resources::cluster::ids::{ClusterId, MemberId};

    fn open(directory: &Path) -> Result<Record, RecordError> {
        let initial = Content { created_unix_seconds: 1, pods: 0, initial_size: 3, ..Content::default() };
        Record::open(directory.join("status.yaml"), initial)
    }

    fn permitted(cluster: u64) -> Founding {
        Founding::Permitted(Permit {
            cluster: ClusterId::from_wire(cluster).unwrap(),
            founder: "orders-0".to_owned(),
            founder_member: MemberId::from_wire(7).unwrap(),
            size: PerPool::voters(3, 0),
            staged: None,
        })
    }

    #[test]
    fn what_was_written_is_there_after_a_restart() {
        let directory = tempfile::tempdir().unwrap();
        let mut record = open(directory.path()).unwrap();
        record.set_pods(PerPool::voters(3, 0)).unwrap();
        record.change_founding(&Founding::None, &permitted(1)).unwrap();
        let again = open(directory.path()).unwrap();
        assert_eq!(again.content(), record.content());
        assert_eq!(again.founding().unwrap(), permitted(1));
    }

    #[test]
    fn the_register_is_compared_with_the_file_and_not_with_memory() {
        let directory = tempfile::tempdir().unwrap();
        let mut one = open(directory.path()).unwrap();
        let mut other = open(directory.path()).unwrap();
        one.change_founding(&Founding::None, &permitted(1)).unwrap();
        let error = other.change_founding(&Founding::None, &permitted(2)).unwrap_err();
        assert!(matches!(error, RecordError::Conflict { .. }), "{error}");
        assert_eq!(open(directory.path()).unwrap().founding().unwrap(), permitted(1));
    }

    #[test]
    fn an_unlawful_change_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let mut record = open(directory.path()).unwrap();
        let latched = Founding::Latched(ClusterId::from_wire(1).unwrap());
        record.change_founding(&Founding::None, &latched).unwrap();
        let error = record.change_founding(&latched, &permitted(2)).unwrap_err();
        assert!(matches!(error, RecordError::Unlawful { .. }), "{error}");
    }

    #[test]
    fn a_status_never_overwrites_the_register() {
        let directory = tempfile::tempdir().unwrap();
        let mut record = open(directory.path()).unwrap();
        record.change_founding(&Founding::None, &permitted(1)).unwrap();
        record.set_status(RaftClusterStatus { voters: 3, ..RaftClusterStatus::default() }).unwrap();
        assert_eq!(record.founding().unwrap(), permitted(1));
        assert_eq!(record.content().status.voters, 3);
    }

    #[test]
    fn a_damaged_record_is_an_error_and_never_an_empty_one() {
        let directory = tempfile::tempdir().unwrap();
        drop(open(directory.path()).unwrap());
        fs::write(directory.path().join("status.yaml"), "pods: [").unwrap();
        assert!(matches!(open(directory.path()), Err(RecordError::Malformed { .. })));
    }
}

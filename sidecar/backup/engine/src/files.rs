//! Moves files between a store and this machine, with their checksums and their encryption.

use std::fmt::Display;
use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, Read, Seek as _, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use outrigger_backup::catalog::Catalog;
use outrigger_backup::encryption::{Identities, KeyError, MAGIC, Recipients};
use outrigger_backup::name::Checksum;
use outrigger_backup::{ConnectRetry, Store, StoreError};
use outrigger_core::types::ClusterId;
use outrigger_etcd_file::{self as etcd_file, FileError};
use outrigger_storage::fs::RealFs;
use outrigger_storage::snapshot_store::{SnapshotStore, snapshot_dir};
use outrigger_text::{PathError, error_chain};
use ring::digest::{self, Digest};
use tempfile::TempDir;

use super::WorkFile;
use super::error::RestoreError;
use super::reporter::Reporter;

const BUFFER_BYTES: usize = 256 << 10;
/// How long the read of a listed file is retried after its first temporary error.
const OUTAGE_RETRY: Duration = Duration::from_secs(90);

pub(super) fn unusable(key: &str, problem: impl Display) -> RestoreError {
    RestoreError::Unusable { key: key.to_owned(), problem: problem.to_string() }
}

pub(super) fn file_error(path: &Path, done: &'static str) -> impl Fn(io::Error) -> RestoreError + Copy {
    move |source| PathError::of(path, done)(source).into()
}

pub(super) fn sha256(path: &Path) -> Result<Digest, RestoreError> {
    File::open(path).and_then(etcd_file::checksum).map_err(file_error(path, "read"))
}

/// A local file in the form in which it is stored.
pub(super) struct Upload {
    file: WorkFile,
    plaintext: Digest,
    stored: Digest,
}

impl Upload {
    pub(super) fn new(file: WorkFile, recipients: &Recipients) -> Result<Self, RestoreError> {
        let plaintext = sha256(&file.0)?;
        if recipients.is_empty() {
            return Ok(Self { file, plaintext, stored: plaintext });
        }
        let encrypted = WorkFile(file.0.with_extension("age"));
        let encrypt = || {
            recipients.copy(
                BufReader::with_capacity(BUFFER_BYTES, File::open(&file.0)?),
                BufWriter::new(File::create(&encrypted.0)?),
            )
        };
        encrypt().map_err(file_error(&encrypted.0, "written"))?;
        Ok(Self { stored: sha256(&encrypted.0)?, file: encrypted, plaintext })
    }

    pub(super) fn checksum(&self) -> Checksum {
        Checksum::new(self.stored.as_ref())
    }

    /// Uploads the file, reads it back, and deletes it if it differs. Returns the SHA-256 of the plaintext.
    pub(super) async fn send(
        self,
        store: &Store,
        key: &str,
        reporter: &dyn Reporter,
    ) -> Result<Digest, RestoreError> {
        let progress = reporter.progress("Uploading");
        store.put(key, &self.file.0).await?;
        drop(progress);
        let progress = reporter.progress("Verifying the upload");
        let mut checksum = digest::Context::new(&digest::SHA256);
        let read = store.read(key, |piece| {
            progress.add(piece.len());
            checksum.update(piece);
            Ok(())
        });
        let problem = match read.await {
            Ok(()) if checksum.finish().as_ref() == self.stored.as_ref() => return Ok(self.plaintext),
            Ok(()) => RestoreError::Altered { key: key.to_owned() },
            Err(error) => error.into(),
        };
        // The first error is the one to report.
        drop(store.delete(key).await);
        Err(problem)
    }
}

/// Reads the files of a store.
#[derive(Debug)]
pub struct Files {
    pub(super) store: Store,
    pub(super) reporter: Box<dyn Reporter>,
    /// The prefix that the store's settings give to new backups.
    pub(super) prefix: String,
    identities: Identities,
    work_dir: PathBuf,
}

impl Files {
    /// `identities` decrypt the files, and `work_dir` holds temporary copies.
    #[must_use]
    pub fn new(
        store: Store,
        prefix: &str,
        identities: Identities,
        work_dir: &Path,
        reporter: Box<dyn Reporter>,
    ) -> Self {
        Self { store, reporter, prefix: prefix.to_owned(), identities, work_dir: work_dir.to_owned() }
    }

    /// A private directory that is deleted on drop.
    pub(super) fn scratch(&self) -> Result<TempDir, RestoreError> {
        let private = std::os::unix::fs::PermissionsExt::from_mode(0o700);
        tempfile::Builder::new()
            .permissions(private)
            .tempdir_in(&self.work_dir)
            .map_err(file_error(&self.work_dir, "written"))
    }

    /// A place for the values of a state, and its directory.
    pub(super) fn scratch_store(&self) -> Result<(SnapshotStore, TempDir), RestoreError> {
        let scratch = self.scratch()?;
        std::fs::create_dir(snapshot_dir(scratch.path())).map_err(file_error(scratch.path(), "written"))?;
        let store = SnapshotStore::new(RealFs::shared(), scratch.path(), ClusterId(0));
        Ok((store, scratch))
    }

    pub(super) async fn catalog(&self, folder: &str) -> Result<Catalog, RestoreError> {
        Ok(Catalog::read(&self.store, folder).await?)
    }

    /// Repeats a read during an outage of the store. It is for listed files only, so that a wrong endpoint fails at once.
    pub(super) async fn retrying<T>(
        &self,
        read: impl AsyncFn() -> Result<T, RestoreError>,
    ) -> Result<T, RestoreError> {
        match read().await {
            Err(error) if error.is_temporary() => {
                self.reporter.warn(&format!("retrying for {OUTAGE_RETRY:?}: {}", error_chain(&error)));
                ConnectRetry::within(OUTAGE_RETRY).run(|| read(), RestoreError::is_temporary).await
            }
            result => result,
        }
    }

    /// Reads a file as it is stored, and verifies the checksum in its name, if there is one.
    pub(super) async fn read(
        &self,
        key: &str,
        mut take: impl FnMut(&[u8]) -> io::Result<()>,
    ) -> Result<Digest, RestoreError> {
        let mut sum = digest::Context::new(&digest::SHA256);
        self.store
            .read(key, |piece| {
                sum.update(piece);
                take(piece)
            })
            .await?;
        verified(key, sum.finish())
    }

    /// The plaintext of a small file. Its checksum is computed on another thread, so that a replay can go on meanwhile.
    pub(super) async fn load(&self, key: &str) -> Result<Vec<u8>, RestoreError> {
        let read = async || {
            let mut stored = Vec::new();
            self.store.read(key, |piece| stored.write_all(piece)).await?;
            Ok(stored)
        };
        let stored = self.retrying(read).await?;
        let hashed = tokio::task::spawn_blocking(move || (digest::digest(&digest::SHA256, &stored), stored));
        let (sum, stored) = hashed.await.map_err(|error| RestoreError::Runtime(error.into()))?;
        verified(key, sum)?;
        if !stored.starts_with(MAGIC) {
            return Ok(stored);
        }
        let mut plaintext = Vec::with_capacity(stored.len());
        self.decrypt(key, stored.as_slice())?
            .read_to_end(&mut plaintext)
            .map_err(|error| unusable(key, error))?;
        Ok(plaintext)
    }

    /// The plaintext of a large file.
    pub(super) async fn download(&self, key: &str) -> Result<Box<dyn Read>, RestoreError> {
        let failed = file_error(&self.work_dir, "written");
        let read = async || {
            let mut file = tempfile::tempfile_in(&self.work_dir).map_err(failed)?;
            self.read(key, |piece| file.write_all(piece)).await?;
            Ok(file)
        };
        let mut file = self.retrying(read).await?;
        file.rewind().map_err(failed)?;
        self.decrypt(key, BufReader::with_capacity(BUFFER_BYTES, file))
    }

    pub(super) fn decrypt<'a>(
        &self,
        key: &str,
        file: impl BufRead + 'a,
    ) -> Result<Box<dyn Read + 'a>, RestoreError> {
        self.identities.open(file).map_err(|source| {
            if matches!(source, KeyError::Damaged) {
                unusable(key, source)
            } else {
                RestoreError::Key { key: key.to_owned(), source }
            }
        })
    }
}

fn verified(key: &str, sum: Digest) -> Result<Digest, RestoreError> {
    if Checksum::of(key).is_some_and(|expected| expected != Checksum::new(sum.as_ref())) {
        return Err(unusable(key, "it is damaged: its SHA-256 is not the one in its name"));
    }
    Ok(sum)
}

/// Whether the file is damaged, missing or encrypted to another key. Only then may a restore go on without it.
pub(super) const fn is_unusable(error: &RestoreError) -> bool {
    matches!(
        error,
        RestoreError::Unusable { .. }
            | RestoreError::Store(StoreError::Missing(_))
            | RestoreError::Key { source: KeyError::Wrong, .. }
            | RestoreError::Snapshot(
                FileError::Pages { .. } | FileError::Checksum { .. } | FileError::Content { .. }
            )
    )
}

/// Whether a small file is encrypted.
pub(super) async fn is_encrypted(store: &Store, key: &str) -> Result<bool, StoreError> {
    let mut stored = Vec::new();
    store.read(key, |piece| stored.write_all(piece)).await?;
    Ok(stored.starts_with(MAGIC))
}

#[cfg(test)]
mod tests {
    use super::*;

    const PUBLIC: &str = "age1h880hvpt7ls0uleu2fsdxgd9m4nw94q8cjsrjq3uqrh9a8u9v3sq79hxhe";

    #[test]
    fn the_snapshot_reader_recognizes_an_encrypted_upload() {
        let folder = tempfile::tempdir().unwrap();
        let file = WorkFile(folder.path().join("a.db"));
        std::fs::write(&file.0, "plaintext").unwrap();
        let keys = vec![PUBLIC.to_owned()];
        let upload = Upload::new(file, &Recipients::parse(&keys).unwrap()).unwrap();
        let refusal = outrigger_text::error_chain(&etcd_file::read(&upload.file.0).unwrap_err());
        assert!(refusal.contains("it is encrypted"), "{refusal}");
    }
}

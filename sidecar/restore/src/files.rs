//! Moves files between a store and this machine, with their checksums and their encryption.

use std::fmt::Display;
use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, Read, Seek as _, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use outrigger_backup::encryption::{Identities, KeyError, MAGIC, Recipients};
use outrigger_backup::name::{Checksum, Home};
use outrigger_backup::{Store, StoreError};
use outrigger_text::{Progress, read_text};
use ring::digest::{self, Digest};
use tempfile::TempDir;

use super::{WorkFile, open_with};
use crate::cli::args::archive::SourceArgs;
use crate::cli::args::store::{EncryptArgs, IdentityArgs};
use crate::cli::error::CliError;
use crate::etcd_file;

const BUFFER_BYTES: usize = 256 << 10;
/// Room for thousands of keys.
const MAX_IDENTITY_BYTES: u64 = 1 << 20;

pub(super) fn recipients(args: &EncryptArgs) -> Result<Recipients, CliError> {
    Recipients::parse(&args.encrypt_to).map_err(|error| CliError::Usage(error.to_string()))
}

pub(super) fn unusable(key: &str, problem: impl Display) -> CliError {
    CliError::Unusable { key: key.to_owned(), problem: problem.to_string() }
}

pub(super) fn file_error(path: &Path, done: &'static str) -> impl Fn(io::Error) -> CliError + Copy {
    move |source| CliError::File { path: path.to_owned(), done, source }
}

pub(super) fn sha256(path: &Path) -> Result<Digest, CliError> {
    File::open(path).and_then(etcd_file::checksum).map_err(file_error(path, "read"))
}

/// A local file in the form in which it is stored.
pub(super) struct Upload {
    file: WorkFile,
    plaintext: Digest,
    stored: Digest,
}

impl Upload {
    pub(super) fn new(file: WorkFile, recipients: &Recipients) -> Result<Self, CliError> {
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
    pub(super) async fn send(self, store: &Store, key: &str) -> Result<Digest, CliError> {
        let progress = Progress::start("Uploading");
        store.put(key, &self.file.0).await?;
        drop(progress);
        let progress = Progress::start("Verifying the upload");
        let mut checksum = digest::Context::new(&digest::SHA256);
        let read = store.read(key, |piece| {
            progress.add(piece.len());
            checksum.update(piece);
            Ok(())
        });
        let problem = match read.await {
            Ok(()) if checksum.finish().as_ref() == self.stored.as_ref() => return Ok(self.plaintext),
            Ok(()) => CliError::Altered { key: key.to_owned() },
            Err(error) => error.into(),
        };
        // The first error is the one to report.
        drop(store.delete(key).await);
        Err(problem)
    }
}

/// Reads the files of a store.
pub(super) struct Files {
    pub(super) store: Store,
    identities: Identities,
    work_dir: PathBuf,
}

impl Files {
    pub(super) fn new(store: Store, args: &IdentityArgs, work_dir: &Path) -> Result<Self, CliError> {
        let identities = args.identity.as_deref().map(identities).transpose()?.unwrap_or_default();
        Ok(Self { store, identities, work_dir: work_dir.to_owned() })
    }

    /// Also returns the folder that the arguments name.
    pub(super) fn of(args: &SourceArgs) -> Result<(Self, String), CliError> {
        let (store, prefix) = open_with(&args.store, Duration::ZERO)?;
        let folder = match &args.latest {
            Some(folder) => folder.clone(),
            None => Home::new(prefix, args.name.as_deref().unwrap_or_default())?.path().to_owned(),
        };
        Ok((
            Self::new(store, &args.identity, &args.work_dir.clone().unwrap_or_else(std::env::temp_dir))?,
            folder,
        ))
    }

    /// A private directory that is deleted on drop.
    pub(super) fn scratch(&self) -> Result<TempDir, CliError> {
        let private = std::os::unix::fs::PermissionsExt::from_mode(0o700);
        tempfile::Builder::new()
            .permissions(private)
            .tempdir_in(&self.work_dir)
            .map_err(file_error(&self.work_dir, "written"))
    }

    /// Reads a file as it is stored, and verifies the checksum in its name, if there is one.
    pub(super) async fn read(
        &self,
        key: &str,
        mut take: impl FnMut(&[u8]) -> io::Result<()>,
    ) -> Result<Digest, CliError> {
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
    pub(super) async fn load(&self, key: &str) -> Result<Vec<u8>, CliError> {
        let mut stored = Vec::new();
        self.store.read(key, |piece| stored.write_all(piece)).await?;
        let hashed = tokio::task::spawn_blocking(move || (digest::digest(&digest::SHA256, &stored), stored));
        let (sum, stored) = hashed.await.map_err(|error| CliError::Runtime(error.into()))?;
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
    pub(super) async fn download(&self, key: &str) -> Result<Box<dyn Read>, CliError> {
        let failed = file_error(&self.work_dir, "written");
        let mut file = tempfile::tempfile_in(&self.work_dir).map_err(failed)?;
        self.read(key, |piece| file.write_all(piece)).await?;
        file.rewind().map_err(failed)?;
        self.decrypt(key, BufReader::with_capacity(BUFFER_BYTES, file))
    }

    pub(super) fn decrypt<'a>(
        &self,
        key: &str,
        file: impl BufRead + 'a,
    ) -> Result<Box<dyn Read + 'a>, CliError> {
        self.identities.open(file).map_err(|source| {
            if matches!(source, KeyError::Damaged) {
                unusable(key, source)
            } else {
                CliError::Key { key: key.to_owned(), source }
            }
        })
    }
}

fn verified(key: &str, sum: Digest) -> Result<Digest, CliError> {
    if Checksum::of(key).is_some_and(|expected| expected != Checksum::new(sum.as_ref())) {
        return Err(unusable(key, "it is damaged: its SHA-256 is not the one in its name"));
    }
    Ok(sum)
}

/// Whether another attempt, with any key, would fail too. Only then may a restore go on without the file.
pub(super) const fn is_damage(error: &CliError) -> bool {
    matches!(error, CliError::Unusable { .. } | CliError::Store(StoreError::Missing(_)))
}

fn identities(path: &Path) -> Result<Identities, CliError> {
    if path.to_string_lossy().contains("AGE-SECRET-KEY-") {
        return Err(CliError::Usage("--identity is a private key: pass the name of its file".to_owned()));
    }
    let text = if path.as_os_str() == "-" {
        read_text(io::stdin().take(MAX_IDENTITY_BYTES))
    } else {
        File::open(path).and_then(|file| read_text(file.take(MAX_IDENTITY_BYTES)))
    };
    Identities::parse(&text.map_err(file_error(path, "read"))?)
        .map_err(|error| CliError::Usage(error.to_string()))
}

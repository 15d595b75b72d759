//! Saves etcd's snapshot in a file without a name, so that nothing is left however the command ends.

use std::fs::File;
use std::io::{self, Read, Seek as _, Write as _};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::mpsc::Receiver;

use outrigger_proto::id::draw;
use outrigger_text::{PathError, Progress};
use ring::digest;

use super::store::Store;
use crate::error::MigrateError;

/// This file, the staged copy, and the cluster's first snapshot. The first is closed before the last is written.
const COPIES_AT_ONCE: u64 = 2;

/// A snapshot whose checksum is correct.
pub(super) struct Download {
    file: File,
    pub(super) bytes: u64,
    pub(super) sha256: digest::Digest,
}

impl Download {
    pub(super) async fn from(etcd: &Store, expected_bytes: u64, dir: &Path) -> Result<Self, MigrateError> {
        let failed = PathError::of(dir, "written");
        let volume = rustix::fs::statvfs(dir).map_err(io::Error::from).map_err(failed)?;
        let (free, needed) =
            (volume.f_bavail.saturating_mul(volume.f_frsize), expected_bytes.saturating_mul(COPIES_AT_ONCE));
        if free < needed {
            return Err(MigrateError::NoSpace {
                dir: dir.to_owned(),
                needed_mib: needed.div_ceil(1 << 20),
                free_mib: free >> 20,
            });
        }
        let mut file = unlinked(dir).map_err(failed)?;
        let progress = Progress::always("Reading etcd's snapshot");
        progress.set_total(expected_bytes);
        let (mut stream, mut sum, mut is_whole) =
            (etcd.snapshot().await?, digest::Context::new(&digest::SHA256), false);
        while let Some(part) = etcd.next(&mut stream).await? {
            // The last message is the SHA-256 of all before it.
            is_whole = part.remaining_bytes == 0 && sum.clone().finish().as_ref() == part.blob;
            sum.update(&part.blob);
            file.write_all(&part.blob).map_err(failed)?;
            progress.add(part.blob.len());
        }
        if !is_whole {
            return Err(MigrateError::Checksum);
        }
        Ok(Self { bytes: file.stream_position().map_err(failed)?, file, sha256: sum.finish() })
    }

    /// Reads the file, but its end only after the approval.
    pub(super) fn reader(&self, approval: Receiver<()>) -> Result<impl Read + use<>, MigrateError> {
        let file = File::open(self.path()).map_err(PathError::of(&self.path(), "read"))?;
        Ok(Withheld { file: file.take(self.bytes.saturating_sub(1)), approval: Some(approval) })
    }

    pub(super) fn path(&self) -> PathBuf {
        format!("/proc/self/fd/{}", self.file.as_raw_fd()).into()
    }
}

struct Withheld {
    file: io::Take<File>,
    approval: Option<Receiver<()>>,
}

impl Read for Withheld {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if let Some(approval) = self.approval.take_if(|_| self.file.limit() == 0) {
            approval.recv().map_err(io::Error::other)?;
            self.file.set_limit(u64::MAX);
        }
        self.file.read(buffer)
    }
}

fn unlinked(dir: &Path) -> io::Result<File> {
    let path = dir.join(format!("migrate-{:016x}.tmp", draw()));
    let file = File::options().read(true).write(true).create_new(true).mode(0o600).open(&path)?;
    std::fs::remove_file(path).map(|()| file)
}

//! The data directory: which member and cluster own it, and the lock that keeps other processes out.
//!
//! ```text
//! DIR/LOCK            held by flock while the member runs
//! DIR/identity        member id, cluster id, boot counter, own address, abandoned clusters
//! DIR/resolved        last addresses of names; may be lost without harm
//! DIR/fault           why the member halted for good
//! DIR/staged          what the snapshot file is that a founding is to begin with
//! DIR/staged.db       that file
//! DIR/wal/            the log
//! DIR/snap/           snapshots
//! DIR/removed-<id>/   identity, resolved, wal/ and snap/ of a removed member
//! DIR-<cluster id>/   the whole directory of a cluster that a recovery has replaced
//! ```
//!
//! The member id is written first and the cluster id last. A crash while founding or joining therefore leaves a
//! directory without a cluster id, which counts as an empty disk, whatever else it holds. If the identity file is
//! missing or damaged and there is a log, the directory is refused: the log's member id is unknown, and old data must
//! not get a new id.

mod aside;
mod fault;
mod file;
mod resolved;
mod retired;
mod staged;

#[cfg(test)]
mod tests;

use outrigger_mutants::mutant;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use outrigger_core::types::{ClusterId, MemberId};

use crate::fs::{FileSystem, IoFailure, Lock, Naming, read_file, remove_tree, replace_file, sync_parent};
use crate::segment::wal_dir;
use crate::snapshot_store::{give_back, snapshot_dir};

pub use file::{Fault, FaultKind, Identity, Resolved};
pub use file::{Sha256, Staged};
pub use resolved::ResolvedFile;
pub use retired::{Retirement, delete_retired, retired_dirs, retired_path};

const LOCK: &str = "LOCK";
/// The name of the identity file in the data directory.
pub const IDENTITY: &str = "identity";
const RESOLVED: &str = "resolved";

/// Why a data directory, or an operation on it, is refused.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// Another process uses the directory.
    #[error(
        "data directory {} is in use by another process: stop that one, or give this member a directory of its own",
        dir.display()
    )]
    Locked {
        /// The directory.
        dir: PathBuf,
    },
    /// The identity file does not validate.
    #[error(
        "{} is damaged: without it the WAL's owner is unknown. Restore it, or move the whole directory away and let \
         this member join as a new one",
        path.display()
    )]
    Damaged {
        /// The file.
        path: PathBuf,
    },
    /// The identity file is valid, but has another format version.
    #[error("{} has format version {version}, which this version cannot read: run the newer one", path.display())]
    Version {
        /// The file.
        path: PathBuf,
        /// The file's format version.
        version: u32,
    },
    /// There is a log, but no identity.
    #[error(
        "data directory {} holds a WAL but no identity file: restore it, or move the whole directory away and let this member join \
         as a new one",
        dir.display()
    )]
    Lost {
        /// The directory.
        dir: PathBuf,
    },
    /// The directory belongs to another cluster already.
    #[error(
        "data directory {} belongs to cluster {found:016x}, not to {wanted:016x}: give each cluster a directory of its own",
        dir.display(), found = found.0, wanted = wanted.0
    )]
    OtherCluster {
        /// The directory.
        dir: PathBuf,
        /// The cluster that owns it.
        found: ClusterId,
        /// The cluster that was requested.
        wanted: ClusterId,
    },
    /// The cluster's founding was abandoned.
    #[error("the bootstrap of cluster {id:016x} was abandoned: this id cannot be used again", id = cluster.0)]
    Abandoned {
        /// The cluster.
        cluster: ClusterId,
    },
    /// The id 0 is not valid.
    #[error("0 is not a valid member or cluster id: generate another one")]
    ZeroId,
    /// The requested new member id is the one that the directory already has.
    #[error("member id {id:016x} was used by this directory before: generate a new one, ids are never reused", id = member.0)]
    ReusedId {
        /// The id.
        member: MemberId,
    },
    /// The disk failed.
    #[error(transparent)]
    Io(#[from] IoFailure),
}

/// An open data directory; dropping it releases the lock.
#[derive(Debug)]
pub struct DataDir {
    fs: Arc<dyn FileSystem>,
    dir: PathBuf,
    identity: Identity,
    resolved: Resolved,
    fault: Option<Fault>,
    staged: Option<Staged>,
    _lock: Box<dyn Lock>,
}

impl DataDir {
    /// Opens and locks `dir`, and counts the boot.
    ///
    /// `fresh` is a newly drawn member id. It is used if the directory has no identity, or to finish a move aside that
    /// a crash interrupted. All changes are durable when this returns.
    ///
    /// # Errors
    /// When another process holds the lock, the identity is damaged or lost, or the disk fails.
    pub fn open(fs: Arc<dyn FileSystem>, dir: &Path, fresh: MemberId) -> Result<Self, IdentityError> {
        if fresh.0 == 0 {
            return Err(IdentityError::ZeroId);
        }
        let is_there = fs.exists(dir).naming("look for", dir)?;
        if !is_there {
            fs.create_dir(dir).naming("create the directory", dir)?;
        }
        sync_name(&*fs, dir, is_there)?;
        let lock_path = dir.join(LOCK);
        let lock = fs.lock(&lock_path).naming("lock", &lock_path)?;
        let lock = lock.ok_or_else(|| IdentityError::Locked { dir: dir.to_path_buf() })?;
        let identity = match Self::load(&*fs, dir)? {
            Some(identity) => identity,
            None => Identity { member: fresh, ..Identity::default() },
        };
        let (resolved, fault) = (load_resolved(&*fs, dir)?, fault::load(&*fs, dir)?);
        let staged = staged::load(&*fs, dir, identity.cluster.is_none())?;
        let mut data_dir =
            Self { resolved, fault, staged, fs, dir: dir.to_path_buf(), identity, _lock: lock };
        if data_dir.identity.is_moving {
            data_dir.finish_move(fresh)?;
        }
        data_dir.count_boot()?;
        if data_dir.identity.cluster.is_none() {
            data_dir.clear_unfounded()?;
        }
        Ok(data_dir)
    }

    /// Counts one more boot, durably.
    ///
    /// [`DataDir::open`] does this too. Call it before running the member again without opening the directory.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn count_boot(&mut self) -> Result<(), IdentityError> {
        self.update(|identity| identity.boot += 1)
    }

    /// Reads the identity without locking or changing the directory; `None` if there is none.
    ///
    /// # Errors
    /// When the file is damaged, or lost beside a log, or the disk fails.
    pub fn load(fs: &dyn FileSystem, dir: &Path) -> Result<Option<Identity>, IdentityError> {
        let path = dir.join(IDENTITY);
        match read_file(fs, &path, file::MAX_FILE_BYTES)? {
            Some(bytes) => match (file::decode_identity(&bytes), file::other_version(&bytes)) {
                (Some(identity), _) => Ok(Some(identity)),
                (None, Some(version)) => Err(IdentityError::Version { path, version }),
                (None, None) => Err(IdentityError::Damaged { path }),
            },
            None => {
                let wal = wal_dir(dir);
                if fs.list(&wal).naming("list", &wal)?.is_empty() {
                    Ok(None)
                } else {
                    Err(IdentityError::Lost { dir: dir.to_path_buf() })
                }
            }
        }
    }

    /// The directory's path.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.dir
    }

    /// The member and the cluster that own the directory.
    #[must_use]
    pub const fn identity(&self) -> &Identity {
        &self.identity
    }

    /// Makes the directory belong to `cluster`, as the last step of founding or joining.
    ///
    /// The log, and a founder's snapshot, must be durable before this call. Idempotent.
    ///
    /// # Errors
    /// When the cluster was abandoned, or the directory belongs to another one, or the disk fails.
    pub fn set_cluster(&mut self, cluster: ClusterId) -> Result<(), IdentityError> {
        if cluster.0 == 0 {
            return Err(IdentityError::ZeroId);
        }
        if self.identity.abandoned.contains(&cluster) {
            return Err(IdentityError::Abandoned { cluster });
        }
        match self.identity.cluster {
            Some(found) if found == cluster => Ok(()),
            Some(found) => Err(IdentityError::OtherCluster { dir: self.dir.clone(), found, wanted: cluster }),
            None => {
                self.update(|identity| identity.cluster = Some(cluster))?;
                // The directory belongs to the cluster whether or not this succeeds; the next opening repeats it.
                drop(self.drop_staged());
                Ok(())
            }
        }
    }

    /// Deletes the log and the snapshots that an unfinished founding or joining left.
    ///
    /// Call it before each attempt; [`DataDir::open`] does it too.
    ///
    /// # Errors
    /// When the directory belongs to a cluster, or the disk fails.
    pub fn clear_unfounded(&mut self) -> Result<(), IdentityError> {
        if let Some(found) = self.identity.cluster {
            return Err(IdentityError::OtherCluster { dir: self.dir.clone(), found, wanted: ClusterId(0) });
        }
        let mut is_changed = false;
        for folder in [wal_dir(&self.dir), snapshot_dir(&self.dir)] {
            if self.fs.exists(&folder).naming("look for", &folder)? {
                remove_tree(&*self.fs, &folder)?;
                is_changed = true;
            }
        }
        if is_changed {
            self.fs.sync_dir(&self.dir).naming("sync the directory", &self.dir)?;
        }
        Ok(())
    }

    /// Replaces the member id of a directory that belongs to no cluster.
    ///
    /// This is for a member that was added to a cluster and removed again before it learned of either: a removed id is
    /// never reused.
    ///
    /// # Errors
    /// When the directory belongs to a cluster, an id is 0 or reused, or the disk fails.
    pub fn begin_anew(&mut self, fresh: MemberId) -> Result<(), IdentityError> {
        if let Some(found) = self.identity.cluster {
            return Err(IdentityError::OtherCluster { dir: self.dir.clone(), found, wanted: ClusterId(0) });
        }
        if fresh.0 == 0 {
            return Err(IdentityError::ZeroId);
        }
        if fresh == self.identity.member {
            return Err(IdentityError::ReusedId { member: fresh });
        }
        self.clear_unfounded()?;
        self.update(|identity| identity.member = fresh)
    }

    /// Refuses `cluster` for ever, because its founder's disk is lost.
    ///
    /// A directory that belongs to `cluster` is moved aside and starts again without a cluster, as member `fresh`: the
    /// old id may be in the abandoned log. The log must be closed. Any other directory keeps its member id. Idempotent.
    ///
    /// # Errors
    /// When an id is 0 or reused, or the disk fails.
    pub fn abandon(&mut self, cluster: ClusterId, fresh: MemberId) -> Result<(), IdentityError> {
        if cluster.0 == 0 || fresh.0 == 0 {
            return Err(IdentityError::ZeroId);
        }
        if fresh == self.identity.member {
            return Err(IdentityError::ReusedId { member: fresh });
        }
        let is_ours = self.identity.cluster == Some(cluster);
        if !is_ours && self.identity.abandoned.contains(&cluster) {
            return Ok(());
        }
        if mutant!(AbandonNotDurable) {
            self.update(|identity| identity.is_moving = is_ours)?;
            if is_ours {
                self.finish_move(fresh)?;
            }
            self.identity.abandoned.push(cluster);
            return Ok(());
        }
        // One write for both fields: a crash between two writes would restart the member in the abandoned cluster.
        self.update(|identity| {
            if !identity.abandoned.contains(&cluster) {
                identity.abandoned.push(cluster);
            }
            identity.is_moving = is_ours;
        })?;
        if is_ours {
            self.finish_move(fresh)?;
        }
        Ok(())
    }

    /// Sets this member's name and address, and returns the address version.
    ///
    /// The version is at least `at_least`, the newest version in the log. A changed address gets a higher version than
    /// that.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn set_address(&mut self, name: &str, address: &str, at_least: u64) -> Result<u64, IdentityError> {
        if self.identity.name.is_empty() && mutant!(OldIdOnEmptyDisk) {
            self.update(|identity| {
                identity.member = MemberId(1 + u64::from(crc32c::crc32c(name.as_bytes())))
            })?;
        }
        let is_moved = self.identity.address != address;
        if is_moved || self.identity.name != name || self.identity.address_version < at_least {
            self.update(|identity| {
                identity.address_version = identity.address_version.max(at_least) + u64::from(is_moved);
                name.clone_into(&mut identity.name);
                address.clone_into(&mut identity.address);
            })?;
        }
        Ok(self.identity.address_version)
    }

    /// Changes the identity on disk, then in memory.
    fn update(&mut self, change: impl FnOnce(&mut Identity)) -> Result<(), IdentityError> {
        let mut identity = self.identity.clone();
        change(&mut identity);
        let write = || replace_file(&*self.fs, &self.dir.join(IDENTITY), &file::encode_identity(&identity));
        match write() {
            // Every start writes the boot counter. Without this, a member could not start on a full disk.
            Err(failure) if failure.is_no_space() && give_back(&*self.fs, &self.dir)? => write()?,
            other => other?,
        }
        self.identity = identity;
        Ok(())
    }
}

/// Makes the name of the data directory durable.
///
/// This also applies to an existing directory. An earlier start may have ended before its sync, and a power cut would
/// then remove the directory with all its durable contents. If the parent cannot be opened, or is on a read-only file
/// system, the directory is the mount point of a volume, and its name cannot be lost.
fn sync_name(fs: &dyn FileSystem, dir: &Path, is_there: bool) -> Result<(), IoFailure> {
    match sync_parent(fs, dir) {
        Err(failure) if is_there && is_of_others(&failure) => Ok(()),
        other => other,
    }
}

fn is_of_others(failure: &IoFailure) -> bool {
    let kind = failure.source.kind();
    matches!(kind, io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem)
}

/// Loads the resolved addresses; a damaged file counts as empty, because the addresses are optional.
fn load_resolved(fs: &dyn FileSystem, dir: &Path) -> Result<Resolved, IdentityError> {
    let bytes = read_file(fs, &dir.join(RESOLVED), file::MAX_FILE_BYTES)?;
    Ok(bytes.and_then(|bytes| file::decode_resolved(&bytes)).unwrap_or_default())
}

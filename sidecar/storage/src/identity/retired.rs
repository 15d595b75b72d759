//! Data directories of clusters that a recovery has replaced.
//!
//! The whole directory is renamed to `DIR-<cluster id>` before it is opened, so a member of a retired cluster never runs. One rename is
//! atomic: after a crash the data is under exactly one of the two names.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use outrigger_core::types::{ClusterId, MemberId};

use super::{DataDir, IdentityError, LOCK, fault};
use crate::fs::{FileSystem, Naming, remove_tree, sync_parent};
use crate::snapshot_store::release_reserve;

/// Which clusters a recovery has replaced.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Retirement {
    /// Clusters whose members must not run and that must not be joined. The last one is being replaced, or was replaced last.
    pub retired: Vec<ClusterId>,
    /// A cluster whose recovery was canceled. Its directory is moved back.
    pub resumed: Option<ClusterId>,
}

/// Where the data directory `dir` is kept once `cluster` is retired.
#[must_use]
pub fn retired_path(dir: &Path, cluster: ClusterId) -> PathBuf {
    with_suffix(dir, &format!("{:016x}", cluster.0))
}

fn with_suffix(dir: &Path, suffix: &str) -> PathBuf {
    let name = dir.file_name().unwrap_or_default().to_string_lossy();
    dir.with_file_name(format!("{name}-{suffix}"))
}

impl DataDir {
    /// As [`DataDir::open`], after moving a retired cluster's data away and a resumed cluster's data back.
    ///
    /// # Errors
    /// As [`DataDir::open`].
    pub fn open_unless_retired(
        fs: &Arc<dyn FileSystem>,
        dir: &Path,
        fresh: MemberId,
        retirement: &Retirement,
    ) -> Result<Self, IdentityError> {
        if !retirement.retired.is_empty() {
            let cluster = Self::load(&**fs, dir)?.and_then(|identity| identity.cluster);
            if let Some(cluster) = cluster.filter(|cluster| retirement.retired.contains(cluster)) {
                retire(&**fs, dir, cluster)?;
            }
        }
        let opened = Self::open(Arc::clone(fs), dir, fresh)?;
        let Some(resumed) = retirement.resumed else { return Ok(opened) };
        let kept = retired_path(dir, resumed);
        if opened.identity.cluster.is_some() || !fs.exists(&kept).naming("look for", &kept)? {
            return Ok(opened);
        }
        remove_tree(&**fs, dir)?;
        drop(opened);
        fs.rename(&kept, dir).naming("move back", &kept)?;
        Self::open(Arc::clone(fs), dir, fresh)
    }

    /// Whether the member of a directory that is not open has halted permanently.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn has_halted(fs: &dyn FileSystem, dir: &Path) -> Result<bool, IdentityError> {
        Ok(fault::load(fs, dir)?.is_some())
    }
}

fn retire(fs: &dyn FileSystem, dir: &Path, cluster: ClusterId) -> Result<(), IdentityError> {
    // The process of a force-deleted pod may still use the directory.
    let lock_path = dir.join(LOCK);
    let lock = fs.lock(&lock_path).naming("lock", &lock_path)?;
    let _lock = lock.ok_or_else(|| IdentityError::Locked { dir: dir.to_path_buf() })?;
    release_reserve(fs, dir)?;
    let target = retired_path(dir, cluster);
    // An earlier member of the same cluster on this volume gets a number.
    let (mut free, mut number) = (target.clone(), 0);
    while fs.exists(&free).naming("look for", &free)? {
        number += 1;
        free = with_suffix(&target, &number.to_string());
    }
    if free != target {
        fs.rename(&target, &free).naming("rename", &target)?;
    }
    fs.rename(dir, &target).naming("move aside", dir)?;
    Ok(sync_parent(fs, dir)?)
}

/// The retired directories next to the data directory `dir`.
///
/// # Errors
/// When the disk fails.
pub fn retired_dirs(fs: &dyn FileSystem, dir: &Path) -> Result<Vec<PathBuf>, IdentityError> {
    let parent = dir.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let prefix = format!("{}-", dir.file_name().unwrap_or_default().to_string_lossy());
    let is_retired = |name: &str| {
        let id = name.strip_prefix(&prefix).and_then(|rest| rest.split('-').next());
        id.is_some_and(|id| id.len() == 16 && id.bytes().all(|digit| digit.is_ascii_hexdigit()))
    };
    let entries = fs.list(parent).naming("list", parent)?.into_iter();
    let retired = entries.filter(|entry| entry.is_dir && is_retired(&entry.name));
    Ok(retired.map(|entry| dir.with_file_name(entry.name)).collect())
}

/// Deletes one of [`retired_dirs`].
///
/// # Errors
/// When the disk fails.
pub fn delete_retired(fs: &dyn FileSystem, retired: &Path) -> Result<(), IdentityError> {
    remove_tree(fs, retired)?;
    Ok(sync_parent(fs, retired)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fs::RealFs;

    const OLD: ClusterId = ClusterId(0xa);

    /// A volume with member 1 of the old cluster.
    fn volume() -> (tempfile::TempDir, PathBuf) {
        let volume = tempfile::tempdir().unwrap();
        let dir = volume.path().join("data");
        DataDir::open(RealFs::shared(), &dir, MemberId(1)).unwrap().set_cluster(OLD).unwrap();
        (volume, dir)
    }

    fn open(dir: &Path, fresh: u64, retirement: &Retirement) -> Result<DataDir, IdentityError> {
        DataDir::open_unless_retired(&RealFs::shared(), dir, MemberId(fresh), retirement)
    }

    fn owner(opened: Result<DataDir, IdentityError>) -> (u64, Option<ClusterId>) {
        let identity = opened.unwrap().identity().clone();
        (identity.member.0, identity.cluster)
    }

    fn retired() -> Retirement {
        Retirement { retired: vec![OLD], resumed: None }
    }

    fn resumed() -> Retirement {
        Retirement { retired: Vec::new(), resumed: Some(OLD) }
    }

    #[test]
    fn a_retired_member_is_kept_and_only_a_cancellation_brings_it_back() {
        let (_volume, dir) = volume();
        assert_eq!(owner(open(&dir, 2, &retired())), (2, None));
        assert_eq!(retired_dirs(&RealFs, &dir).unwrap(), [dir.with_file_name("data-000000000000000a")]);
        assert_eq!(owner(open(&dir, 3, &Retirement::default())), (2, None));
        assert_eq!(owner(open(&dir, 4, &resumed())), (1, Some(OLD)));
        assert!(retired_dirs(&RealFs, &dir).unwrap().is_empty());
    }

    #[test]
    fn a_directory_in_use_is_not_moved() {
        let (_volume, dir) = volume();
        let _running = open(&dir, 2, &Retirement::default()).unwrap();
        assert!(matches!(open(&dir, 3, &retired()), Err(IdentityError::Locked { .. })));
        assert!(retired_dirs(&RealFs, &dir).unwrap().is_empty());
    }

    #[test]
    fn a_later_member_is_never_overwritten_and_never_overwrites() {
        let (_volume, dir) = volume();
        open(&dir, 2, &retired()).unwrap().set_cluster(OLD).unwrap();
        assert_eq!(owner(open(&dir, 3, &resumed())), (2, Some(OLD)));
        assert_eq!(owner(open(&dir, 4, &retired())), (4, None));
        let kept = retired_dirs(&RealFs, &dir).unwrap();
        let member = |dir: &PathBuf| DataDir::load(&RealFs, dir).unwrap().unwrap().member.0;
        assert_eq!(kept.iter().map(member).collect::<Vec<_>>(), [2, 1]);
        delete_retired(&RealFs, &kept[1]).unwrap();
        assert_eq!(retired_dirs(&RealFs, &dir).unwrap(), kept[..1]);
    }
}

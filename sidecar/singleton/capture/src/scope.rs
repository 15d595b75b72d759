//! Which paths of a directory are stored.

use std::ffi::OsStr;
use std::fs;
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use outrigger_settings::files::Ignore;

use crate::sqlite;

/// The wrapper's subdirectory.
pub(crate) const OWN: &str = ".outrigger";
/// The subdirectories of the wrapper and of ext4.
const ALWAYS_RESERVED: [&str; 2] = [OWN, "lost+found"];
/// File systems that keep nothing when their node is lost. Any other one may.
const TRANSIENT: [&str; 20] = [
    "autofs",
    "binfmt_misc",
    "bpf",
    "cgroup",
    "cgroup2",
    "configfs",
    "debugfs",
    "devpts",
    "devtmpfs",
    "efivarfs",
    "fusectl",
    "hugetlbfs",
    "mqueue",
    "proc",
    "pstore",
    "securityfs",
    "selinuxfs",
    "sysfs",
    "tmpfs",
    "tracefs",
];

/// Which paths of a directory are stored.
#[derive(Clone, Debug)]
pub(crate) struct Scope {
    pub(crate) root: PathBuf,
    pub(crate) ignore: Ignore,
    /// Paths that belong to somebody else: other volumes that are mounted below the root, and those of the wrapper and of ext4.
    reserved: Vec<PathBuf>,
    /// The program can write to a volume that may outlive its node.
    pub(crate) has_other_volume: bool,
}

impl Scope {
    pub(crate) fn new(root: &Path, ignore: Ignore) -> io::Result<Self> {
        let root = root.canonicalize()?;
        // procfs takes the table as UTF-8, and leaves its escapes. A volume whose name it changed would be stored and replaced.
        let table = fs::read("/proc/self/mountinfo")?;
        let mounts =
            table.split(|byte| *byte == b'\n').filter_map(|line| line.split(|byte| *byte == b' ').nth(4));
        let nested = mounts.filter_map(|mount| Some(unescape(mount).strip_prefix(&root).ok()?.to_owned()));
        let reserved =
            nested.filter(|path| path.parent().is_some()).chain(ALWAYS_RESERVED.map(PathBuf::from)).collect();
        let has_other_volume = other_volumes(&table, &root).any(|mount_point| mount_point.is_dir());
        Ok(Self { root, ignore, reserved, has_other_volume })
    }

    /// Whether a path in a stored directory is neither stored nor replaced.
    pub(crate) fn excludes(&self, path: &Path, is_directory: bool) -> bool {
        self.is_reserved(path) || self.ignores(path, is_directory)
    }

    /// Whether a pattern matches a path, given that none matches its directory.
    pub(crate) fn ignores(&self, path: &Path, is_directory: bool) -> bool {
        if self.ignore.is_empty() {
            return false;
        }
        // A database without its journal would be corrupt, so the two are stored together or not at all.
        let database = sqlite::database_of(path).filter(|database| self.root.join(database).is_file());
        self.ignore.matches(database.filter(|_| !is_directory).unwrap_or(path), is_directory)
    }

    /// Whether this absolute path is the root, or is stored.
    pub(crate) fn stores(&self, path: &Path, is_directory: bool) -> bool {
        path.strip_prefix(&self.root).is_ok_and(|relative| {
            let mut paths = relative.ancestors().filter(|path| !path.as_os_str().is_empty());
            !paths.any(|path| self.excludes(path, is_directory || path != relative))
        })
    }

    pub(crate) fn unignored_mount_point(&self) -> Option<&Path> {
        let is_left_out = |path: &Path| {
            ALWAYS_RESERVED.iter().any(|name| path == *name)
                || (path.parent().is_some() && self.ignores(path, self.root.join(path).is_dir()))
        };
        self.reserved.iter().map(PathBuf::as_path).find(|path| !path.ancestors().any(is_left_out))
    }

    pub(crate) fn has_reserved_below(&self, directory: &Path) -> bool {
        self.reserved.iter().any(|reserved| reserved.starts_with(directory))
    }

    pub(crate) fn is_mount_point(&self, path: &Path) -> bool {
        self.reserved.iter().any(|reserved| path == reserved)
    }

    pub(crate) fn is_reserved(&self, path: &Path) -> bool {
        self.reserved.iter().any(|reserved| path.starts_with(reserved))
    }
}

/// The writable mounts of `/proc/self/mountinfo` that the root is not on, without the transient ones and a pod's emptyDirs.
fn other_volumes(table: &[u8], root: &Path) -> impl Iterator<Item = PathBuf> {
    table.split(|byte| *byte == b'\n').filter_map(move |line| {
        let fields: Vec<&[u8]> = line.split(|byte| *byte == b' ').collect();
        let [_, _, _, source, mount_point, options, rest @ ..] = fields.as_slice() else { return None };
        let kind = rest.iter().skip_while(|field| **field != b"-").nth(1)?;
        let is_transient = TRANSIENT.iter().any(|name| name.as_bytes() == *kind)
            || unescape(source).iter().any(|name| name == "kubernetes.io~empty-dir");
        Some(unescape(mount_point))
            .filter(|path| options.starts_with(b"rw") && !is_transient && !root.starts_with(path))
    })
}

/// The kernel writes a space, a tab, a newline and a backslash in octal.
fn unescape(mount_point: &[u8]) -> PathBuf {
    let mut parts = mount_point.split(|byte| *byte == b'\\');
    let mut path = parts.next().unwrap_or_default().to_vec();
    for (digits, rest) in parts.filter_map(<[u8]>::split_first_chunk::<3>) {
        path.extend(str::from_utf8(digits).ok().and_then(|digits| u8::from_str_radix(digits, 8).ok()));
        path.extend(rest);
    }
    OsStr::from_bytes(&path).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_writable_volume_that_may_outlive_the_node_is_another_one() {
        let table = b"1 0 0:9 / / rw - overlay overlay rw
2 1 0:5 / /dev/shm rw,nosuid shared:2 - tmpfs shm rw
3 1 8:1 /pods/u/volumes/kubernetes.io~empty-dir/data /data rw - ext4 /dev/sda1 rw
4 1 8:1 /pods/u/volumes/kubernetes.io~empty-dir/tmp /tmp rw - ext4 /dev/sda1 rw
5 1 8:1 /pods/u/volumes/kubernetes.io~configmap/c /config ro - ext4 /dev/sda1 rw
6 1 8:1 /local-path/pvc-1 /local rw - ext4 /dev/sda1 rw
7 1 0:7 / /data/in\\040box rw master:1 - nfs4 host:/ rw
8 1 0:8 / /data/caf\xe9 rw - nfs4 host:/ rw
";
        let found: Vec<PathBuf> = other_volumes(table, Path::new("/data")).collect();
        assert_eq!(
            found,
            [&b"/local"[..], b"/data/in box", b"/data/caf\xe9"]
                .map(|name| Path::new(OsStr::from_bytes(name)))
        );
    }
}

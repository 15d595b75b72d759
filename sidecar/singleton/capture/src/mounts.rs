//! The mounts of `/proc/self/mountinfo`, and which of them show a part of the stored directory under another path.
//!
//! Each `subPath` of a volume is such an *alias*. inotify watches inodes, so it reports the changes through an alias by itself. But the
//! paths of the program's descriptors must be translated, and what an alias shows must never be replaced.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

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

/// One line of the table.
#[derive(Debug)]
pub(crate) struct Mount<'a> {
    device: &'a [u8],
    /// The path within its file system.
    source: PathBuf,
    pub(crate) point: PathBuf,
    /// It is writable, and is neither transient nor a pod's emptyDir.
    pub(crate) may_outlive_node: bool,
}

/// procfs takes the table as UTF-8, and leaves its escapes. A volume whose name it changed would be stored and replaced.
pub(crate) fn parse(table: &[u8]) -> Vec<Mount<'_>> {
    fn mount(line: &[u8]) -> Option<Mount<'_>> {
        let fields: Vec<&[u8]> = line.split(|byte| *byte == b' ').collect();
        let [_, _, device, source, point, options, rest @ ..] = fields.as_slice() else { return None };
        let (kind, source) = (rest.iter().skip_while(|field| **field != b"-").nth(1)?, unescape(source));
        let is_transient = TRANSIENT.iter().any(|name| name.as_bytes() == *kind)
            || source.iter().any(|name| name == "kubernetes.io~empty-dir");
        Some(Mount {
            device,
            source,
            point: unescape(point),
            may_outlive_node: options.starts_with(b"rw") && !is_transient,
        })
    }
    table.split(|byte| *byte == b'\n').filter_map(mount).collect()
}

/// Where a directory and its parts appear.
#[derive(Clone, Debug)]
pub(crate) struct Views {
    /// Mount points, each with the path within the directory that it shows, or `None` if it hides one behind another volume.
    points: Vec<(PathBuf, Option<PathBuf>)>,
    /// The paths within the directory that an alias shows, or that have a mount point of an alias.
    pub(crate) pinned: Vec<PathBuf>,
}

impl Views {
    pub(crate) fn of(root: &Path, mounts: &[Mount<'_>]) -> Self {
        let mut views = Self { points: vec![(root.to_owned(), Some(PathBuf::new()))], pinned: Vec::new() };
        let around = mounts.iter().filter_map(|mount| Some((mount, root.strip_prefix(&mount.point).ok()?)));
        let Some((own, below)) = around.max_by_key(|(mount, _)| mount.point.as_os_str().len()) else {
            return views;
        };
        let source = own.source.join(below);
        let mut others = Vec::from_iter(
            mounts.iter().filter(|it| !root.starts_with(&it.point) && !it.point.starts_with(root)),
        );
        others.sort_by_key(|mount| mount.point.as_os_str().len());
        for Mount { device, source: shown, point, .. } in others {
            let shown =
                shown.strip_prefix(&source).ok().filter(|_| *device == own.device).map(Path::to_owned);
            let covered = views.locate(point);
            if shown.is_some() || covered.is_some() {
                views.pinned.extend(shown.clone().into_iter().chain(covered));
                views.points.push((point.clone(), shown));
            }
        }
        views
    }

    /// The path within the directory that an absolute path leads to.
    pub(crate) fn locate(&self, path: &Path) -> Option<PathBuf> {
        let around = self
            .points
            .iter()
            .filter_map(|(point, shown)| Some((path.strip_prefix(point).ok()?, point, shown)));
        let (below, _, shown) = around.max_by_key(|(_, point, _)| point.as_os_str().len())?;
        Some(shown.as_ref()?.iter().chain(below).collect())
    }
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
        let table = b"2 1 0:5 / /dev/shm rw,nosuid shared:2 - tmpfs shm rw
4 1 8:1 /pods/u/volumes/kubernetes.io~empty-dir/tmp /tmp rw - ext4 /dev/sda1 rw
5 1 8:1 /pods/u/volumes/kubernetes.io~configmap/c /config ro - ext4 /dev/sda1 rw
6 1 8:1 /local-path/pvc-1 /local rw - ext4 /dev/sda1 rw
7 1 0:7 / /data/in\\040box rw master:1 - nfs4 host:/ rw
8 1 0:8 / /data/caf\xe9 rw - nfs4 host:/ rw
";
        let found: Vec<PathBuf> =
            parse(table).into_iter().filter(|it| it.may_outlive_node).map(|it| it.point).collect();
        assert_eq!(
            found,
            [&b"/local"[..], b"/data/in box", b"/data/caf\xe9"]
                .map(|name| Path::new(OsStr::from_bytes(name)))
        );
    }

    #[test]
    fn a_path_through_a_sub_path_leads_into_the_directory_unless_another_volume_covers_it() {
        let table = b"1 0 0:9 / / rw - overlay overlay rw
2 1 8:1 /v/data /whole rw - ext4 /dev/sda1 rw
3 4 8:1 /v/data/up/loads /app/media rw - ext4 /dev/sda1 rw
4 1 8:1 /v/data/db /app rw - ext4 /dev/sda1 rw
5 4 8:1 /v/config /app/conf ro - ext4 /dev/sda1 rw
6 1 8:2 /v/data/db /other-disk rw - ext4 /dev/sda2 rw
7 1 8:1 /v/data-2 /neighbor rw - ext4 /dev/sda1 rw
";
        let views = Views::of(Path::new("/whole"), &parse(table));
        for (path, within) in [
            ("/whole/db/conf/a", Some("db/conf/a")),
            ("/app", Some("db")),
            ("/app/a", Some("db/a")),
            ("/app/media/a", Some("up/loads/a")),
            ("/app/conf/a", None),
            ("/other-disk/a", None),
            ("/neighbor/a", None),
            ("/application", None),
        ] {
            assert_eq!(views.locate(Path::new(path)), within.map(PathBuf::from), "{path}");
        }
        assert_eq!(views.pinned, ["db", "db/conf", "up/loads", "db/media"].map(PathBuf::from));
    }
}

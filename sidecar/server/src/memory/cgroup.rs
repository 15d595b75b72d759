//! Finds the memory limit of this process's cgroup (Linux, Documentation/admin-guide/cgroup-v2.rst and cgroup-v1/memory.rst).

use std::fs;
use std::path::{Component, Path, PathBuf};

use procfs::process::MountInfo;

/// Version 1 reports "no limit" as the largest multiple of the page size in 63 bits.
const UNLIMITED_BYTES: u64 = 1 << 62;

/// The version of a cgroup hierarchy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Version {
    /// A hierarchy for each controller.
    V1,
    /// The unified hierarchy.
    V2,
}

impl Version {
    /// The name of the file with a cgroup's memory limit.
    #[must_use]
    pub const fn limit_file(self) -> &'static str {
        match self {
            Self::V1 => "memory.limit_in_bytes",
            Self::V2 => "memory.max",
        }
    }
}

/// A process's cgroup in the hierarchy that has the memory controller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cgroup {
    /// The hierarchy's version.
    pub version: Version,
    /// Where the hierarchy is mounted. In a container this is usually the container's own cgroup.
    pub mount_point: PathBuf,
    /// The cgroup's directory, at or below the mount point.
    pub directory: PathBuf,
}

impl Cgroup {
    /// This process's cgroup; `None` if it is not mounted.
    #[must_use]
    pub fn own() -> Option<Self> {
        let read = |path| fs::read(path).ok().map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
        Self::find(&read("/proc/self/cgroup")?, &read("/proc/self/mountinfo")?)
    }

    /// The smallest limit of this cgroup and its visible ancestors; `None` if none has a limit.
    #[must_use]
    pub fn limit_bytes(&self) -> Option<u64> {
        self.limits().map(|(bytes, _)| bytes).min()
    }

    /// The limits of this cgroup and its visible ancestors with their directories, innermost first.
    pub(super) fn limits(&self) -> impl Iterator<Item = (u64, &Path)> {
        let visible = self.directory.ancestors().take_while(|path| path.starts_with(&self.mount_point));
        // Version 2 reports "no limit" as `max`, and its root has no such file.
        let limit = |path: &Path| {
            fs::read_to_string(path.join(self.version.limit_file())).ok()?.trim().parse::<u64>().ok()
        };
        visible
            .filter_map(move |path| Some((limit(path)?, path)))
            .filter(|(bytes, _)| *bytes < UNLIMITED_BYTES)
    }

    fn find(cgroups: &str, mountinfo: &str) -> Option<Self> {
        // Each line is `hierarchy:controllers:path`. Version 2 lists no controllers, and has those that version 1 leaves.
        let path_of = |controller: &str| {
            cgroups.lines().find_map(|line| {
                let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
                controllers.split(',').any(|name| name == controller).then_some(Path::new(path))
            })
        };
        let (version, path) = match path_of("memory") {
            Some(path) => (Version::V1, path),
            None => (Version::V2, path_of("")?),
        };
        let is_hierarchy = |mount: &MountInfo| match version {
            Version::V1 => mount.fs_type == "cgroup" && mount.super_options.contains_key("memory"),
            Version::V2 => mount.fs_type == "cgroup2",
        };
        let mounts = mountinfo.lines().filter_map(|line| MountInfo::from_line(line).ok());
        // A later mount hides an earlier one at the same place.
        mounts.rev().filter(is_hierarchy).find_map(|mount| {
            // mountinfo escapes a backslash, which systemd uses in the names of cgroups.
            let below = path.strip_prefix(mount.root.replace("\\134", "\\")).ok()?;
            // A cgroup outside of the process's cgroup namespace has a path that begins with `/..`.
            let is_inside = below.components().all(|part| part != Component::ParentDir);
            let directory = mount.mount_point.join(below);
            is_inside.then_some(Self { version, mount_point: mount.mount_point, directory })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HYBRID: &str = "37 36 0:33 / /cg/cpu rw - cgroup cgroup rw,cpu\n\
                          40 36 0:36 / /cg/memory rw - cgroup cgroup rw,memory\n\
                          46 36 0:42 / /cg/unified rw - cgroup2 cgroup2 rw";
    const UNIFIED: &str = "bad line\n30 24 0:26 / /cg ro,nosuid shared:4 - cgroup2 cgroup rw,nsdelegate";
    const V1_CONTAINER: &str = "40 36 0:36 /pods/a\\134x2db /cg/memory ro - cgroup cgroup rw,memory";

    #[test]
    fn the_cgroup_is_found_on_hosts_and_in_containers() {
        for (cgroups, mountinfo, expected) in [
            ("4:memory:/a/b\n1:cpu:/\n0::/c", HYBRID, Some((Version::V1, "/cg/memory/a/b"))),
            ("4:cpuset,memory:/pods/a\\x2db", V1_CONTAINER, Some((Version::V1, "/cg/memory"))),
            ("4:memory:/elsewhere", V1_CONTAINER, None),
            ("0::/system.slice/a:b.service", UNIFIED, Some((Version::V2, "/cg/system.slice/a:b.service"))),
            ("0::/", UNIFIED, Some((Version::V2, "/cg"))),
            ("0::/../other", UNIFIED, None),
            ("0::/", "", None),
            ("", UNIFIED, None),
        ] {
            let found = Cgroup::find(cgroups, mountinfo).map(|cgroup| (cgroup.version, cgroup.directory));
            assert_eq!(found, expected.map(|(version, path)| (version, path.into())), "{cgroups}");
        }
    }

    #[test]
    fn the_limit_is_the_smallest_up_to_the_mount_point() {
        for (version, none) in [(Version::V1, "9223372036854771712\n"), (Version::V2, "max\n")] {
            let outside = tempfile::tempdir().unwrap();
            let mount_point = outside.path().join("mount");
            let directory = mount_point.join("pod/container");
            fs::create_dir_all(&directory).unwrap();
            let set = |path: &Path, text| fs::write(path.join(version.limit_file()), text).unwrap();
            let cgroup = Cgroup { version, mount_point, directory };
            set(outside.path(), "1\n");
            set(&cgroup.directory, none);
            assert_eq!(cgroup.limit_bytes(), None);
            set(&cgroup.mount_point, "2000\n");
            assert_eq!(cgroup.limit_bytes(), Some(2000));
            set(&cgroup.mount_point.join("pod"), "1000\n");
            set(&cgroup.directory, "3000\n");
            assert_eq!(cgroup.limit_bytes(), Some(1000));
        }
    }
}

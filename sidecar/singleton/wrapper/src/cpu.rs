//! Keeps the wrapper running under a CPU limit, which it shares with the program.
//!
//! On a core that it shares with 200 busy threads at 100m, the wrapper waits for up to ten seconds. A lower priority for the program does
//! not prevent that on every kernel. But the kernel hands out the quota to each core in turn, so the wrapper keeps one core to itself
//! whenever the others are enough for the whole limit. Its wait then depends only on the number of cores, and the TTL must cover that.

use std::io;
use std::path::Path;
use std::time::Duration;

use procfs::ProcessCGroup;
use procfs::process::{MountInfo, Process};
use rustix::process::{Resource, Rlimit};
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};

use crate::options::Scheduling;

/// What a core or a thread takes from the quota at a time: the default of `sched_cfs_bandwidth_slice_us`.
const SLICE: Duration = Duration::from_millis(5);
/// The busy threads that the TTL allows for if the wrapper has no core of its own.
const BUSY_THREADS: usize = 200;
/// The highest nice value.
const LOWEST_PRIORITY: i32 = 19;

/// A cgroup may use `quota` of CPU time in each `period`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Limit {
    quota: Duration,
    period: Duration,
}

impl Limit {
    /// The lowest limit of this process's cgroup and its visible ancestors.
    pub(super) fn own() -> Option<Self> {
        let cgroups = Process::myself().and_then(|own| own.cgroups()).ok()?;
        // The name of any other mount may be invalid UTF-8, which procfs rejects with the whole table.
        let mountinfo = std::fs::read("/proc/self/mountinfo").ok()?;
        let mountinfo = String::from_utf8_lossy(&mountinfo);
        cgroups.0.iter().find_map(|cgroup| Self::of_cgroup(cgroup, &mountinfo))
    }

    fn of_cgroup(cgroup: &ProcessCGroup, mountinfo: &str) -> Option<Self> {
        // Version 2 lists no controllers.
        let is_hierarchy = |mount: &MountInfo| match cgroup.controllers.as_slice() {
            [] => mount.fs_type == "cgroup2",
            names => {
                names.iter().any(|name| name == "cpu")
                    && mount.fs_type == "cgroup"
                    && mount.super_options.contains_key("cpu")
            }
        };
        let of_mount = |mount: MountInfo| {
            // In a container, the root of the mount is the container's own cgroup. mountinfo escapes the backslashes of systemd's names.
            let below = Path::new(&cgroup.pathname).strip_prefix(mount.root.replace("\\134", "\\"));
            let folder = mount.mount_point.join(below.unwrap_or(Path::new("")));
            let visible = folder.ancestors().take_while(|path| path.starts_with(&mount.mount_point));
            visible.filter_map(Self::of_folder).min_by_key(|limit| limit.millicores())
        };
        // A later mount hides an earlier one at the same place.
        mountinfo
            .lines()
            .rev()
            .filter_map(|line| MountInfo::from_line(line).ok())
            .filter(is_hierarchy)
            .find_map(of_mount)
    }

    fn of_folder(folder: &Path) -> Option<Self> {
        let read = |file: &str| std::fs::read_to_string(folder.join(file)).ok();
        let v1 = || Some(read("cpu.cfs_quota_us")? + &read("cpu.cfs_period_us")?);
        Self::parse(&read("cpu.max").or_else(v1)?)
    }

    /// Reads the quota and the period in microseconds. Without a limit, the quota is `max` or -1.
    fn parse(text: &str) -> Option<Self> {
        let mut times = text.split_whitespace().map(|word| word.parse().ok().filter(|micros| *micros > 0));
        let mut next = || times.next().flatten().map(Duration::from_micros);
        Some(Self { quota: next()?, period: next()? })
    }

    pub(super) fn millicores(self) -> u128 {
        self.quota.as_micros() * 1000 / self.period.as_micros()
    }

    /// Whether the program can still use the whole limit without one of the cores.
    fn spares_a_core(self, cores: usize) -> bool {
        self.millicores() <= (cores as u128).saturating_sub(1) * 1000
    }

    /// The shortest TTL whose last tenth covers the wrapper's wait for its turn.
    pub(super) fn safe_ttl(self, cores: usize) -> Duration {
        if self.millicores() >= cores as u128 * 1000 {
            return Duration::ZERO;
        }
        let turns = if self.spares_a_core(cores) { cores } else { cores.max(BUSY_THREADS) };
        // One more period passes until the next refill, and one because a core overdraws its slice.
        let periods = (SLICE.as_micros() * turns as u128).div_ceil(self.quota.as_micros()) + 2;
        let wait = self.period.as_millis() * periods;
        Duration::from_secs(u64::try_from((wait * 10).div_ceil(1000)).unwrap_or(u64::MAX).min(3600))
    }
}

/// The cores that this process may run on.
pub(super) fn cores() -> Vec<usize> {
    let allowed = sched_getaffinity(None).unwrap_or_default();
    (0..CpuSet::MAX_CPU).filter(|core| allowed.is_set(*core)).collect()
}

/// Moves this thread, and those that it starts later, to a core of their own if `limit` allows. Returns the other cores, or none.
pub(super) fn reserve_core(limit: Limit, mut cores: Vec<usize>) -> io::Result<Vec<usize>> {
    if !limit.spares_a_core(cores.len()) {
        return Ok(Vec::new());
    }
    // The wrappers of one node should not all choose the same core.
    let own = cores.remove(super::now().subsec_micros() as usize % cores.len());
    restrict_to(&[own]).map(|()| cores)
}

/// Schedules this process, which is about to become the program, behind the wrapper.
pub(super) fn give_way(args: &Scheduling) -> io::Result<()> {
    if let Some(limit) = args.open_files {
        let maximum = rustix::process::getrlimit(Resource::Nofile).maximum;
        rustix::process::setrlimit(Resource::Nofile, Rlimit { current: Some(limit), maximum })?;
    }
    if !args.cores.is_empty() {
        restrict_to(&args.cores)?;
    }
    if args.low_priority {
        rustix::process::setpriority_process(None, LOWEST_PRIORITY)?;
    }
    Ok(())
}

fn restrict_to(cores: &[usize]) -> io::Result<()> {
    let mut set = CpuSet::new();
    cores.iter().filter(|core| **core < CpuSet::MAX_CPU).for_each(|core| set.set(*core));
    Ok(sched_setaffinity(None, &set)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_limit_up_to_the_mount_point_is_found_on_hosts_and_in_containers() {
        let folder = tempfile::tempdir().unwrap();
        for (file, text) in [
            ("cpu.max", "1000 100000"),
            ("v2/cpu.max", "90000 100000"),
            ("v2/pod/cpu.max", "20000 100000"),
            ("v2/pod/app/cpu.max", "50000 100000"),
            ("v1/app/cpu.cfs_quota_us", "30000\n"),
            ("v1/app/cpu.cfs_period_us", "100000\n"),
        ] {
            let path = folder.path().join(file);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }
        let at = folder.path().display();
        let mountinfo = format!(
            "30 24 0:26 / {at}/v2 ro - cgroup2 cgroup rw\nbad line\n37 24 0:33 /a\\134x2db {at}/v1 ro - cgroup cgroup rw,cpu,cpuacct"
        );
        for (controllers, path, millicores) in [
            (vec![], "/pod/app", Some(200)),
            (vec![], "/", Some(900)),
            (vec!["cpu", "cpuacct"], "/a\\x2db/app", Some(300)),
            (vec!["cpu", "cpuacct"], "/a\\x2db", None),
            (vec!["cpuset"], "/a\\x2db/app", None),
        ] {
            let controllers = controllers.into_iter().map(str::to_owned).collect();
            let cgroup = ProcessCGroup { hierarchy: 0, controllers, pathname: path.to_owned() };
            assert_eq!(
                Limit::of_cgroup(&cgroup, &mountinfo).map(Limit::millicores),
                millicores,
                "{cgroup:?}"
            );
        }
    }

    #[test]
    fn the_safe_ttl_grows_with_the_cores_and_is_longest_without_one_to_spare() {
        for (limit, cores, seconds) in [
            ("10000 100000", 2, 3),
            ("10000 100000", 64, 34),
            ("50000\n100000\n", 16, 4),
            ("200000 100000", 96, 5),
            ("10000 100000", 1, 102),
            ("150000 100000", 2, 9),
            ("200000 100000", 2, 0),
        ] {
            assert_eq!(Limit::parse(limit).unwrap().safe_ttl(cores).as_secs(), seconds, "{limit}, {cores}");
        }
        assert_eq!([Limit::parse("max 100000"), Limit::parse("-1\n100000\n")], [None, None]);
    }
}

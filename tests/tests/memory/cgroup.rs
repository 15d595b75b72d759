//! A cgroup with a memory limit, which a test creates and removes.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::{Context, Result, ensure};
use outrigger_server::memory::{Cgroup, Version};
use outrigger_tests::cluster::Cluster;
use outrigger_tests::process::{Process, Spec};

/// Create it before the processes that run in it, so that it is dropped after them.
pub(crate) struct Limited {
    directory: PathBuf,
    version: Version,
    pub(crate) limit_bytes: u64,
}

impl Limited {
    /// An empty cgroup with this limit and without swap.
    pub(crate) fn new(limit_bytes: u64) -> Result<Self> {
        static CREATED: AtomicUsize = AtomicUsize::new(0);
        let own = Cgroup::own().context("no cgroup with the memory controller is mounted")?;
        let (parent, swap_file) = match own.version {
            Version::V1 => (own.directory, "memory.swappiness"),
            // A cgroup that has processes, as this one's does, cannot pass controllers on to its children.
            Version::V2 => (own.mount_point, "memory.swap.max"),
        };
        let number = CREATED.fetch_add(1, Ordering::Relaxed);
        let directory = parent.join(format!("outrigger-memory-{}-{number}", std::process::id()));
        fs::create_dir(&directory)
            .with_context(|| format!("creating {}: run as root", directory.display()))?;
        let limited = Self { directory, version: own.version, limit_bytes };
        fs::write(limited.directory.join(own.version.limit_file()), limit_bytes.to_string()).with_context(
            || format!("enable the memory controller for the children of {}", parent.display()),
        )?;
        let swap_file = limited.directory.join(swap_file);
        if swap_file.exists() {
            fs::write(swap_file, "0")?;
        }
        Ok(limited)
    }

    /// Starts a process that enters the cgroup before it executes its program.
    pub(crate) fn spawn(&self, spec: Spec) -> Result<Process> {
        let script = r#"echo 0 >"$0/cgroup.procs" && exec "$@""#;
        let shell: [OsString; 4] =
            ["-c".into(), script.into(), self.directory.clone().into(), spec.program.into()];
        let arguments = shell.into_iter().chain(spec.arguments).collect();
        Process::spawn(Spec { program: Path::new("/bin/sh").to_owned(), arguments, ..spec })
    }

    /// Starts a member in the cgroup.
    pub(crate) fn spawn_member(&self, cluster: &mut Cluster, place: usize) -> Result<()> {
        // On a busy machine, heartbeats may be late.
        let spec = cluster.spec(place, cluster.members.len())?.replaced("--election-timeout", "3s")?;
        cluster.member_mut(place)?.process = Some(self.spawn(spec)?);
        Ok(())
    }

    /// Fails if the kernel has killed a process in the cgroup.
    pub(crate) fn check_no_oom_kill(&self) -> Result<()> {
        let file = match self.version {
            Version::V1 => "memory.oom_control",
            Version::V2 => "memory.events",
        };
        let events = fs::read_to_string(self.directory.join(file))?;
        ensure!(events.lines().any(|line| line == "oom_kill 0"), "OOM kill in {}", self.directory.display());
        Ok(())
    }
}

impl Drop for Limited {
    fn drop(&mut self) {
        // `drop` cannot report an error, and an empty cgroup that stays does no harm.
        drop(fs::remove_dir(&self.directory));
    }
}

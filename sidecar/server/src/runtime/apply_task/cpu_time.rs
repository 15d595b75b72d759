//! Tells a long apply from a stalled one by the CPU time of the applier's thread.
//!
//! One entry or snapshot can take seconds without a result. Its thread uses CPU time meanwhile, and a blocked thread does not.

use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use procfs::FromRead as _;
use procfs::process::Stat;

/// Observes the CPU time of one thread. Without `/proc`, it never sees any.
#[derive(Clone, Debug, Default)]
pub(super) struct CpuTime {
    stat: Arc<OnceLock<Option<PathBuf>>>,
    /// In the kernel's clock ticks, usually 10 ms.
    last_seen: u64,
}

impl CpuTime {
    /// Makes this value and its clones observe the calling thread.
    pub(super) fn observe_this_thread(&self) {
        self.stat.get_or_init(|| std::fs::canonicalize("/proc/thread-self/stat").ok());
    }

    /// Whether the thread has used CPU time since the last call.
    pub(super) fn has_grown(&mut self) -> bool {
        let Some(Some(path)) = self.stat.get() else { return false };
        let Ok(stat) = Stat::from_file(path) else { return false };
        let used = stat.utime + stat.stime;
        std::mem::replace(&mut self.last_seen, used) < used
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::time::{Duration, Instant};

    use super::*;

    fn spin_until(mut is_done: impl FnMut() -> bool) {
        let started = Instant::now();
        while !is_done() {
            assert!(started.elapsed() < Duration::from_secs(30), "no CPU time was seen");
        }
    }

    #[test]
    fn a_busy_thread_uses_cpu_time_and_a_blocked_one_does_not() {
        let mut other = CpuTime::default();
        let observed = other.clone();
        let (block, blocks) = mpsc::channel::<()>();
        let thread = std::thread::spawn(move || {
            observed.observe_this_thread();
            spin_until(|| blocks.try_recv().is_ok());
            blocks.recv().unwrap_err();
        });
        for _ in 0..3 {
            spin_until(|| other.has_grown());
        }
        block.send(()).unwrap();
        let path = other.stat.get().cloned().flatten().unwrap();
        spin_until(|| Stat::from_file(&path).unwrap().state == 'S');
        other.has_grown();

        let mut own = CpuTime::default();
        own.observe_this_thread();
        for _ in 0..5 {
            spin_until(|| own.has_grown());
        }
        assert!(!other.has_grown(), "the CPU time of other threads does not count");
        drop(block);
        thread.join().unwrap();
    }
}

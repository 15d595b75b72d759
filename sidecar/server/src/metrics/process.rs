//! The process's own memory, descriptors and CPU time, read from `/proc` at a scrape.

use std::fs;
use std::sync::atomic::AtomicU64;

use procfs::FromRead as _;
use procfs::process::{Stat, StatM};
use prometheus_client::metrics::gauge::Gauge;
use rustix::process::{Resource, getrlimit};

use super::clamp;

/// Named as Prometheus's own client libraries name them, so that the usual dashboards work.
#[derive(Debug, Default)]
pub(super) struct ProcessMetrics {
    pub(super) resident_bytes: Gauge,
    pub(super) virtual_bytes: Gauge,
    pub(super) open_fds: Gauge,
    pub(super) max_fds: Gauge,
    pub(super) start_time_seconds: Gauge,
    pub(super) cpu_seconds: Gauge<f64, AtomicU64>,
    pub(super) uptime_seconds: Gauge<f64, AtomicU64>,
}

impl ProcessMetrics {
    pub(super) fn refresh(&self, uptime: std::time::Duration) {
        self.uptime_seconds.set(uptime.as_secs_f64());
        // Set once, because alerts take a change for a restart.
        if self.start_time_seconds.get() == 0 {
            let now = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
            self.start_time_seconds.set(clamp(now.saturating_sub(uptime).as_secs()));
        }
        self.max_fds.set(getrlimit(Resource::Nofile).current.map_or(i64::MAX, clamp));
        if let Ok(memory) = StatM::from_file("/proc/self/statm") {
            let bytes = memory.resident.saturating_mul(procfs::page_size());
            self.resident_bytes.set(i64::try_from(bytes).unwrap_or(i64::MAX));
        }
        if let Ok(stat) = Stat::from_file("/proc/self/stat") {
            self.virtual_bytes.set(clamp(stat.vsize));
            self.cpu_seconds.set((stat.utime + stat.stime) as f64 / procfs::ticks_per_second() as f64);
        }
        if let Ok(open) = open_files() {
            self.open_fds.set(i64::try_from(open).unwrap_or(i64::MAX));
        }
    }
}

/// Since Linux 6.2 the directory's size is the count, which saves listing thousands of connections.
fn open_files() -> std::io::Result<u64> {
    match fs::metadata("/proc/self/fd")?.len() {
        // The listing itself holds one descriptor open.
        0 => Ok(fs::read_dir("/proc/self/fd")?.count().saturating_sub(1) as u64),
        count => Ok(count),
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::*;

    #[test]
    fn cpu_time_grows_while_the_process_is_busy() {
        let (metrics, started) = (ProcessMetrics::default(), Instant::now());
        metrics.refresh(Duration::ZERO);
        let before = metrics.cpu_seconds.get();
        while metrics.cpu_seconds.get() <= before {
            assert!(started.elapsed() < Duration::from_secs(30), "it stays at {before}");
            metrics.refresh(Duration::ZERO);
        }
    }

    #[test]
    fn resident_memory_is_reported_in_bytes() {
        let _resident = std::hint::black_box(vec![1_u8; 16 << 20]);
        let metrics = ProcessMetrics::default();
        metrics.refresh(Duration::ZERO);
        assert!(metrics.resident_bytes.get() >= 16 << 20, "{metrics:?}");
    }
}

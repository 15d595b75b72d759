//! The scrub's thread.
//!
//! It only reads, and a read of a failing disk can hang. So a stopping member does not wait for it.

use std::sync::Arc;
use std::time::Duration;

use outrigger_core::event::Event;
use outrigger_core::types::Index;
use outrigger_shell::scrub::{Load, Report, Scrubber};
use outrigger_text::error_chain;
use procfs::FromRead as _;
use procfs::process::Stat;
use tokio::sync::mpsc::UnboundedSender;

use crate::handle::inbox::NodeHandle;
use crate::metrics::Metrics;

/// The longest time between two polls, without and with damage.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const REPAIR_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The shortest time over which the load is measured. CPU time is counted in steps of 10 ms.
const LOAD_WINDOW: Duration = Duration::from_millis(250);
/// A member is busy above either rate: writes may wait for the disk and use little CPU time.
const BUSY_CORES: f64 = 0.1;
const BUSY_ENTRIES_PER_SECOND: f64 = 20.0;

/// Starts the thread, which runs until the node's [`crate::handle::scrub::ScrubHandle`] is stopped.
///
/// # Errors
/// When the system cannot start a thread.
pub fn start(
    scrubber: Scrubber,
    node: NodeHandle,
    events: UnboundedSender<Event>,
    metrics: Arc<Metrics>,
) -> std::io::Result<()> {
    let work = move || run(scrubber, &node, &events, &metrics);
    std::thread::Builder::new().name("scrub".to_string()).spawn(work).map(drop)
}

fn run(mut scrubber: Scrubber, node: &NodeHandle, events: &UnboundedSender<Event>, metrics: &Metrics) {
    let (handle, mut request) = (node.scrub(), 0);
    let mut meter = LoadMeter::default();
    loop {
        let applied = node.summary().unwrap_or_default().applied;
        // The load is also measured between passes. Otherwise a pass would start with the average load since the last one.
        let load = meter.load(handle.now(), applied);
        if handle.now() >= scrubber.due_at() {
            scrubber.step(handle.now(), || node.try_view().map(|published| published.kv.clone()));
            scrubber.pause(handle.now(), load);
        }
        // The files of a stopped member may have been moved away, which is no damage.
        if handle.state().is_stopped {
            return;
        }
        scrubber.read_board(node.repairs());
        let before = scrubber.report();
        for event in scrubber.poll(handle.now(), applied) {
            // The driver may have ended.
            drop(events.send(event));
        }
        for finding in scrubber.take_findings() {
            tracing::warn!(
                error = error_chain(&finding),
                "a file is damaged; a new snapshot will replace it"
            );
        }
        let report = scrubber.report();
        log_changes(&before, &report);
        metrics.scrub_changed(&before, &report);
        let interval = if report.repairs.damaged_files > 0 { REPAIR_POLL_INTERVAL } else { POLL_INTERVAL };
        let timeout = scrubber.due_at().saturating_sub(handle.now()).min(interval);
        request = handle.publish_and_wait(report, request, timeout);
        scrubber.request(request);
    }
}

fn log_changes(before: &Report, after: &Report) {
    let repairs = after.repairs;
    if after.failing_since.is_some() && before.failing_since.is_none() {
        tracing::error!(episodes = after.episodes, "the volume keeps failing, and should be replaced");
    }
    if repairs.files > before.repairs.files {
        tracing::info!(
            files = repairs.files - before.repairs.files,
            "damaged files were replaced by a new snapshot"
        );
    }
    if repairs.damaged_files == 0 && before.repairs.damaged_files > 0 {
        tracing::info!(
            value_repairs = repairs.values,
            file_repairs = repairs.files,
            "no damaged file is left"
        );
    }
    if let Some(pass) = after.last_pass.filter(|_| after.last_pass != before.last_pass) {
        let seconds = (pass.ended - pass.started).as_secs();
        tracing::info!(bytes = pass.bytes, seconds, damaged_files = repairs.damaged_files, "scrub completed");
    }
}

/// Measures what the rest of the process does.
#[derive(Debug, Default)]
struct LoadMeter {
    measured: Duration,
    applied: Index,
    cpu_seconds: f64,
    is_idle: bool,
}

impl LoadMeter {
    fn load(&mut self, now: Duration, applied: Index) -> Load {
        if now >= self.measured + LOAD_WINDOW {
            let (seconds, cpu_seconds) =
                ((now - self.measured).as_secs_f64(), others_cpu_seconds().unwrap_or(0.0));
            let entries = applied.0.saturating_sub(self.applied.0) as f64;
            let is_idle = entries < BUSY_ENTRIES_PER_SECOND * seconds
                && cpu_seconds - self.cpu_seconds < BUSY_CORES * seconds;
            *self = Self { measured: now, applied, cpu_seconds, is_idle };
        }
        if self.is_idle { Load::Idle } else { Load::Busy }
    }
}

/// The CPU time of all threads but this one.
fn others_cpu_seconds() -> Option<f64> {
    let ticks = |path| Stat::from_file(path).ok().map(|stat| stat.utime + stat.stime);
    let others = ticks("/proc/self/stat")?.saturating_sub(ticks("/proc/thread-self/stat")?);
    Some(others as f64 / procfs::ticks_per_second() as f64)
}

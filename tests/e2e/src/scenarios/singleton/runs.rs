//! A log of a program's runs, taken from this machine's process table. It also sees a node that is cut off.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use outrigger_tests::wait;

use crate::subject::CHANGE;

/// The beginning of the program's command line.
pub(crate) const PROGRAM: &str = "/busybox\0httpd\0-f\0-p\x008080\0-h\0/etc";
const SAMPLE_EVERY: Duration = Duration::from_millis(20);

#[derive(Clone, Debug)]
pub(crate) struct Run {
    pub(crate) number: usize,
    pub(crate) pod: String,
    /// The time since the previous run was last seen.
    pub(crate) gap: Duration,
    pub(crate) first_seen: Instant,
    last_seen: Instant,
    /// Empty if the program overwrites its environment, as nginx does.
    token: String,
}

#[derive(Debug, Default)]
struct Log {
    runs: Vec<Run>,
    overlap: Option<Vec<String>>,
}

/// Samples until it is dropped.
pub(crate) struct Runs(Arc<Mutex<Log>>);

impl Runs {
    /// The runs of [`PROGRAM`] in the cluster `web`.
    pub(crate) fn start() -> Self {
        Self::of("web", PROGRAM)
    }

    /// The runs of the processes in a cluster's pods whose command line begins with `command`.
    pub(crate) fn of(cluster: &'static str, command: &'static str) -> Self {
        let log = Arc::default();
        let weak = Arc::downgrade(&log);
        std::thread::spawn(move || {
            while let Some(log) = weak.upgrade() {
                Self(log).sample(cluster, command);
                std::thread::sleep(SAMPLE_EVERY);
            }
        });
        Self(log)
    }

    fn log(&self) -> MutexGuard<'_, Log> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn sample(&self, cluster: &str, command: &str) {
        let read = |folder: &Path, file: &str| std::fs::read_to_string(folder.join(file)).unwrap_or_default();
        let is_program = |folder: &PathBuf| read(folder, "cmdline").starts_with(command);
        let found = Vec::from_iter(
            std::fs::read_dir("/proc").into_iter().flatten().flatten().map(|it| it.path()).filter(is_program),
        );
        // A scan is not atomic. A process that still has its root directory afterwards was alive at the end of the scan.
        let pods = BTreeMap::from_iter(found.iter().filter_map(|folder| {
            let environment = read(folder, "environ");
            let token = environment.split('\0').find(|it| it.starts_with("OUTRIGGER_FENCING_TOKEN="));
            let pod = read(folder, "root/etc/hostname").trim().to_owned();
            pod.starts_with(cluster).then(|| (pod, token.unwrap_or_default().to_owned()))
        }));
        let (mut log, now) = (self.log(), Instant::now());
        if pods.len() > 1 {
            log.overlap = Some(pods.into_keys().collect());
        } else if let Some((pod, token)) = pods.into_iter().next() {
            match log.runs.last_mut() {
                Some(last) if last.pod == pod && (last.token == token || token.is_empty()) => {
                    last.last_seen = now
                }
                last => {
                    let (number, gap) =
                        last.map_or((0, Duration::ZERO), |last| (last.number + 1, now - last.last_seen));
                    log.runs.push(Run { number, pod, gap, first_seen: now, last_seen: now, token });
                }
            }
        }
    }

    /// Waits until the program runs, in the run with this number or a later one. Fails if two have ever overlapped.
    pub(crate) async fn at_least(&self, number: usize) -> Result<Run> {
        let asked = Instant::now();
        let run = wait::until_ok(&format!("run {number} of the program"), CHANGE, async || {
            let last = self.log().runs.last().cloned().context("it has never run")?;
            ensure!(
                last.number >= number && last.last_seen > asked,
                "run {} was in {}",
                last.number,
                last.pod
            );
            Ok(last)
        })
        .await;
        let overlap = self.log().overlap.clone();
        ensure!(overlap.is_none(), "the program ran in {overlap:?} at once");
        run
    }
}

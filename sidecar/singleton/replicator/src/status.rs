//! What the wrapper says about the files: in its log, and to the operator.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use outrigger_capture::{Findings, Meter, Monitor};
use outrigger_seccomp::{Observation, is_planted};
use outrigger_settings::files::{Metrics, Report};
use parking_lot::Mutex;

/// A Raft election or a restart of the sidecar takes less, and is no news.
const STALL: Duration = Duration::from_secs(5);
/// A call that has waited this long can make a probe time out.
const NOTICEABLE_WAIT: Duration = Duration::from_millis(250);
/// For how long an undone change is a warning. It stays in the log.
const UNDONE_FOR: Duration = Duration::from_secs(3600);
/// How many files are named for each kind of warning.
pub(crate) const NAMED_FILES: usize = 3;
/// How many dropped paths the log names.
const NAMED_DROPPED: usize = 100;

const STUCK: &str = "a call on the directory does not return: check the node's disk";

/// The report, shared between threads.
#[derive(Clone, Debug)]
pub struct Status {
    shared: Arc<Mutex<Shared>>,
    pub(crate) meter: Meter,
    log: fn(&str),
}

#[derive(Debug, Default)]
struct Shared {
    report: Report,
    failing_since: Option<Instant>,
    monitor: Option<Arc<Monitor>>,
    /// Why this leader has given way.
    given_way: Option<String>,
    node: Node,
}

/// What outlasts the runs.
#[derive(Debug, Default)]
struct Node {
    /// The last change by another process that was undone.
    undone: Option<(Instant, String)>,
    limitations: Vec<String>,
    /// Why the files cannot be stored or followed here, why the disk cannot be written, and since when.
    faults: [Option<(Instant, String)>; 2],
    /// The directory's thread stands still.
    is_stuck: bool,
    /// When the directory was last known to have the stored files. It is `None` without files.
    current_at: Option<Instant>,
    /// Why it was last said to be unfit.
    logged_unfit: Option<String>,
}

impl Node {
    /// With the time for which it has lasted.
    fn fault(&self) -> Option<(String, Duration)> {
        let oldest = self.faults.iter().flatten().min_by_key(|(since, _)| *since);
        let stuck = self.is_stuck.then(|| (STUCK.to_owned(), Duration::ZERO));
        stuck.or_else(|| oldest.map(|(since, text)| (text.clone(), since.elapsed())))
    }
}

impl Shared {
    fn unfit(&self) -> Option<String> {
        let fault = self.node.fault().filter(|_| !is_planted("unfit-campaigns"));
        if self.monitor.is_some() { self.given_way.clone() } else { fault.map(|(text, _)| text) }
    }
}

impl Status {
    /// The status of a standby.
    #[must_use]
    pub fn new(log: fn(&str)) -> Self {
        Self { shared: Arc::default(), meter: Meter::default(), log }
    }

    /// The wrapper has files, and begins to follow them on a node with these limitations.
    pub(crate) fn begin(&self, limitations: Vec<String>) {
        limitations.iter().for_each(|limitation| (self.log)(&format!("on this node, {limitation}")));
        self.shared.lock().node = Node { limitations, current_at: Some(Instant::now()), ..Node::default() };
    }

    /// The report for the operator.
    #[must_use]
    pub fn report(&self) -> Report {
        let shared = self.shared.lock();
        let mut report = shared.report.clone();
        let (node, monitor) = (&shared.node, shared.monitor.clone());
        let undone = node.undone.iter().filter(|(since, _)| since.elapsed() < UNDONE_FOR);
        report.warnings.extend(undone.map(|(_, text)| text.clone()));
        (report.limitations, report.unfit) = (node.limitations.clone(), shared.unfit());
        let fault =
            node.fault().filter(|(_, lasted)| monitor.is_some() && (node.is_stuck || *lasted >= STALL));
        report.blocked = report.blocked.or(fault.map(|(text, _)| text));
        let (current_at, micros) = (node.current_at, |time: Duration| time.as_micros() as u64);
        drop(shared);
        report.metrics = current_at.map(|current_at| Metrics {
            lag_micros: monitor.is_none().then(|| micros(current_at.elapsed())),
            longest_wait_micros: monitor.map_or(0, |monitor| micros(monitor.oldest_output())),
            ..self.meter.read()
        });
        report
    }

    /// Why this candidate must stay out of the election. A change is logged.
    #[must_use]
    pub fn unfit(&self) -> Option<String> {
        let mut shared = self.shared.lock();
        let unfit = shared.unfit();
        match (std::mem::replace(&mut shared.node.logged_unfit, unfit.clone()), &unfit) {
            (None, Some(reason)) => (self.log)(&format!("staying out of the election, because {reason}")),
            (Some(_), None) => (self.log)("this node can serve the files again"),
            (None, None) | (Some(_), Some(_)) => {}
        }
        unfit
    }

    /// Says why this node cannot store or follow the files, or that it can.
    pub(crate) fn note_fault(&self, fault: Option<String>) {
        let [known, _] = &mut self.shared.lock().node.faults;
        renew(known, fault);
    }

    /// The same for its disk.
    pub(crate) fn note_disk(&self, fault: Option<String>) {
        let [_, known] = &mut self.shared.lock().node.faults;
        renew(known, fault);
    }

    pub(crate) fn set_stuck(&self, is_stuck: bool) {
        self.shared.lock().node.is_stuck = is_stuck;
    }

    pub(crate) fn is_stuck(&self) -> bool {
        self.shared.lock().node.is_stuck
    }

    /// What this node has kept a run from doing, and for how long, until the run gives way.
    pub(crate) fn leaders_fault(&self) -> Option<(String, Duration)> {
        let shared = self.shared.lock();
        shared.node.fault().filter(|_| shared.monitor.is_some() && shared.given_way.is_none())
    }

    pub(crate) fn give_way(&self, fault: String) {
        let mut shared = self.shared.lock();
        shared.given_way = shared.monitor.as_ref().map(|_| fault);
    }

    /// The directory has the files that were stored at this time.
    pub(crate) fn note_current(&self, at: Instant) {
        self.shared.lock().node.current_at = Some(at);
    }

    /// Whether the program stands still in a call that waits for the cluster. A restart would not help it.
    #[must_use]
    pub fn is_holding_program(&self) -> bool {
        let monitor = self.shared.lock().monitor.clone();
        monitor.is_some_and(|monitor| monitor.longest_wait() >= NOTICEABLE_WAIT)
    }

    pub(crate) fn begin_run(&self, token: i64, monitor: Arc<Monitor>) {
        let report = Report { token, ..Report::default() };
        self.reset(Shared { report, monitor: Some(monitor), ..Shared::default() });
    }

    pub(crate) fn end_run(&self) {
        self.reset(Shared::default());
        self.note_current(Instant::now());
    }

    fn reset(&self, next: Shared) {
        let mut shared = self.shared.lock();
        *shared = Shared { node: std::mem::take(&mut shared.node), ..next };
    }

    /// The directory was changed while no program ran on it, and is brought back to the stored state.
    pub(crate) fn note_undone(&self, doubt: &str) {
        self.shared.lock().node.undone = Some((Instant::now(), doubt.to_owned()));
    }

    /// The directory has the files of this head and revision.
    pub(crate) fn note_head(&self, head: &outrigger_files::Head, revision: i64) {
        let report = &mut self.shared.lock().report;
        (report.bytes, report.count) = (head.bytes, head.count);
        (report.revision, report.stored_at) = (revision, head.time);
    }

    pub(crate) fn update(&self, change: impl FnOnce(&mut Report)) {
        change(&mut self.shared.lock().report);
    }

    /// An attempt has failed. It is reported if the next ones fail too.
    pub(crate) fn failed(&self, reason: &str) {
        let since = *self.shared.lock().failing_since.get_or_insert_with(Instant::now);
        if since.elapsed() >= STALL {
            self.block(reason);
        }
    }

    pub(crate) fn block(&self, reason: &str) {
        let previous = self.shared.lock().report.blocked.replace(reason.to_owned());
        // Sizes change, and with several endpoints the errors take turns.
        let kind = |text: &str| text.replace(|letter: char| letter.is_ascii_digit(), "");
        if previous.is_none_or(|previous| kind(&previous) != kind(reason)) {
            (self.log)(reason);
        }
    }

    pub(crate) fn progressed(&self) {
        let mut shared = self.shared.lock();
        shared.failing_since = None;
        if shared.report.blocked.take().is_some() {
            (self.log)("the files are no longer blocked");
        }
    }

    /// A pattern of `ignore` drops these paths, which this revision still has.
    pub(crate) fn note_dropped(&self, paths: &[PathBuf], revision: i64) {
        (self.log)(&format!(
            "a pattern of ignore drops {} from the stored files; `outrigger files export --rev {revision}` has them until that revision \
             is compacted",
            name_paths(paths, NAMED_DROPPED)
        ));
    }

    /// `needed` is what the quota counts for the files.
    pub(crate) fn set_findings(
        &self,
        findings: &Findings,
        needed: u64,
        quota: u64,
        observation: Observation,
    ) {
        let outside = findings.outside.iter().map(|path| {
            format!("the program writes the database {path:?}, which is outside the stored directory, so a failover would lose it: move it there")
        });
        let unreported = findings.unreported.iter().map(|path| {
            format!(
                "{path:?} was changed without an event, as through a memory mapping or a hard link of a process outside the program, so a \
                 failover could lose such a change: run that process with `kubectl outrigger exec`, or ignore the file"
            )
        });
        let crowded = (needed > quota / 20 * 9).then(|| {
            format!(
                "the files take over 45 % of the quota of {} MiB, which must also hold a second copy during a VACUUM: \
                 raise spec.consensus.quota (--quota-bytes)",
                quota >> 20
            )
        });
        let mapped = findings.mapped.iter().map(|path| {
            format!("{path:?} is written through a memory mapping, so it is read in full before each response: turn that off if the program allows it")
        });
        let remedy = if observation.may_trace && !observation.keeps_dumpable {
            "set singleton.files.keepDumpable (--keep-dumpable), which lets the other processes of its user read its memory"
        } else {
            "add the capability SYS_PTRACE to the program's container"
        };
        let opaque = findings.opaque.map(|_| {
            format!(
                "a process of the program is not dumpable, as after a change of its user, so each of its writes waits for the cluster, \
                 and its files are read in full: {remedy}"
            )
        });
        let advice = opaque.into_iter().chain(mapped).next();
        let mut shared = self.shared.lock();
        let warnings: Vec<String> = outside.chain(unreported).chain(crowded).collect();
        for warning in warnings.iter().filter(|warning| !shared.report.warnings.contains(warning)) {
            (self.log)(&format!("warning: {warning}"));
        }
        if let Some(advice) = advice.as_ref().filter(|_| shared.report.advice.is_none()) {
            (self.log)(advice);
        }
        shared.report.warnings = warnings;
        shared.report.advice = advice;
    }
}

/// The first few paths, and how many more there are.
pub(crate) fn name_paths(paths: &[PathBuf], count: usize) -> String {
    let named: Vec<String> = paths.iter().take(count).map(|path| format!("{path:?}")).collect();
    let more = paths.len() - named.len();
    if more > 0 { format!("{} and {more} more", named.join(", ")) } else { named.join(", ") }
}

/// A fault keeps its beginning for as long as one follows another.
fn renew(known: &mut Option<(Instant, String)>, fault: Option<String>) {
    let since = known.take().map_or_else(Instant::now, |(since, _)| since);
    *known = fault.map(|text| (since, text));
}

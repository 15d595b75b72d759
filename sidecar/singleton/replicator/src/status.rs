//! What the wrapper says about the files: in its log, and to the operator.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use outrigger_capture::{Findings, Monitor};
use outrigger_settings::files::Report;
use parking_lot::Mutex;

/// A Raft election or a restart of the sidecar takes less, and is no news.
const STALL: Duration = Duration::from_secs(5);
/// A call that has waited this long can make a probe time out.
const NOTICEABLE_WAIT: Duration = Duration::from_millis(250);
/// For how long dropped files and undone changes are a warning. They stay in the log.
const DROPPED_FOR: Duration = Duration::from_secs(3600);
/// How many files are named for each kind of warning.
pub(crate) const NAMED_FILES: usize = 3;
/// How many dropped paths the log names, and how many the report does.
const NAMED_DROPPED: [usize; 2] = [100, 10];

/// The report, shared between threads.
#[derive(Clone, Debug)]
pub struct Status {
    shared: Arc<Mutex<Shared>>,
    log: fn(&str),
}

#[derive(Debug, Default)]
struct Shared {
    report: Report,
    failing_since: Option<Instant>,
    monitor: Option<Arc<Monitor>>,
    dropped: Option<(Instant, String)>,
    /// The last change by another process that was undone. It outlasts the runs.
    undone: Option<(Instant, String)>,
}

impl Status {
    /// The status of a standby.
    #[must_use]
    pub fn new(log: fn(&str)) -> Self {
        Self { shared: Arc::default(), log }
    }

    /// The report for the operator.
    #[must_use]
    pub fn report(&self) -> Report {
        let shared = self.shared.lock();
        let mut report = shared.report.clone();
        let undone = shared.undone.iter().filter(|(since, _)| since.elapsed() < DROPPED_FOR);
        report.warnings.extend(undone.map(|(_, text)| text.clone()));
        report
    }

    /// Whether the program stands still in a call that waits for the cluster. A restart would not help it.
    #[must_use]
    pub fn is_holding_program(&self) -> bool {
        let monitor = self.shared.lock().monitor.clone();
        monitor.is_some_and(|monitor| monitor.longest_wait() >= NOTICEABLE_WAIT)
    }

    pub(crate) fn is_leading(&self) -> bool {
        self.shared.lock().monitor.is_some()
    }

    pub(crate) fn begin_run(&self, token: i64, monitor: Arc<Monitor>) {
        let report = Report { token, ..Report::default() };
        self.reset(Shared { report, monitor: Some(monitor), ..Shared::default() });
    }

    pub(crate) fn end_run(&self) {
        self.reset(Shared::default());
    }

    fn reset(&self, next: Shared) {
        let mut shared = self.shared.lock();
        *shared = Shared { undone: shared.undone.take(), ..next };
    }

    /// The directory was changed while no program ran on it, and is brought back to the stored state.
    pub(crate) fn note_undone(&self, doubt: &str) {
        self.shared.lock().undone = Some((Instant::now(), doubt.to_owned()));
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

    /// A new pattern of `ignore` drops these paths, which this revision still has.
    pub(crate) fn note_dropped(&self, paths: &[PathBuf], revision: i64) {
        let [for_log, for_report] = NAMED_DROPPED.map(|count| {
            let named: Vec<String> = paths.iter().take(count).map(|path| format!("{path:?}")).collect();
            let more = paths.len() - named.len();
            let rest = if more > 0 { format!(" and {more} more") } else { String::new() };
            format!(
                "a new ignore pattern drops {}{rest} from the stored files: if that is a mistake, `outrigger files export --rev {revision}` \
                 has them until that revision is compacted",
                named.join(", ")
            )
        });
        (self.log)(&format!("warning: {for_log}"));
        let mut shared = self.shared.lock();
        shared.report.warnings.push(for_report.clone());
        shared.dropped = Some((Instant::now(), for_report));
    }

    /// `needed` is what the quota counts for the files.
    pub(crate) fn set_findings(&self, findings: &Findings, needed: u64, quota: u64) {
        let outside = findings.outside.iter().map(|path| {
            format!("the program writes the database {path:?}, which is outside the stored directory, so a failover would lose it: move it there")
        });
        let unreported = findings.unreported.iter().map(|path| {
            format!(
                "{path:?} was changed from outside the program through a memory mapping or a hard link, which is noticed only once an \
                 hour, so a failover could lose such a change: write it normally, or ignore it"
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
        let opaque = findings.opaque.map(|thread| {
            format!(
                "process {thread} has closed its descriptors to the wrapper, so each of its writes waits for the cluster: start it as its \
                 own user, or add the capability SYS_PTRACE"
            )
        });
        let advice = mapped.chain(opaque).next();
        let mut shared = self.shared.lock();
        let dropped = shared
            .dropped
            .iter()
            .filter(|(since, _)| since.elapsed() < DROPPED_FOR)
            .map(|(_, text)| text.clone());
        let warnings: Vec<String> = dropped.chain(outside).chain(unreported).chain(crowded).collect();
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

//! What the wrapper says about the files: in its log, and to the operator.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use outrigger_files_io::Findings;
use outrigger_settings::files::Report;

use crate::wrapper_log::log;

/// A Raft election or a restart of the sidecar takes less, and is no news.
const STALL: Duration = Duration::from_secs(5);
/// How long a file may stay open with changes before that is reported.
pub(super) const UNCLOSED_FOR: Duration = Duration::from_secs(60);
/// How many files are named for each kind of warning.
pub(super) const NAMED_FILES: usize = 3;

/// The report, shared between threads.
#[derive(Clone, Debug, Default)]
pub(crate) struct Status(Arc<Mutex<Shared>>);

#[derive(Debug, Default)]
struct Shared {
    report: Report,
    failing_since: Option<Instant>,
}

impl Status {
    pub(crate) fn report(&self) -> Report {
        self.lock().report.clone()
    }

    pub(super) fn reset(&self, token: i64) {
        *self.lock() = Shared { report: Report { token, ..Report::default() }, ..Shared::default() };
    }

    pub(super) fn update(&self, change: impl FnOnce(&mut Report)) {
        change(&mut self.lock().report);
    }

    /// An attempt has failed. It is reported if the next ones fail too.
    pub(super) fn failed(&self, reason: &str) {
        if self.lock().failing_since.get_or_insert_with(Instant::now).elapsed() >= STALL {
            self.block(reason);
        }
    }

    pub(super) fn block(&self, reason: &str) {
        let previous = self.lock().report.blocked.replace(reason.to_owned());
        // Sizes change, and with several endpoints the errors take turns.
        let kind = |text: &str| text.replace(|letter: char| letter.is_ascii_digit(), "");
        if previous.is_none_or(|previous| kind(&previous) != kind(reason)) {
            log(reason);
        }
    }

    pub(super) fn progressed(&self) {
        let mut shared = self.lock();
        shared.failing_since = None;
        if shared.report.blocked.take().is_some() {
            log("the files are no longer blocked");
        }
    }

    /// `needed` is what the quota counts for the files.
    pub(super) fn set_findings(&self, findings: &Findings, needed: u64, quota: u64) {
        let unclosed = findings.unclosed.iter().map(|path| {
            format!(
                "{path:?} was changed over a minute ago and has not been closed since, so a failover would lose that change: it is no \
                 SQLite database, so ignore it or keep it elsewhere"
            )
        });
        let unreported = findings.unreported.iter().map(|path| {
            format!(
                "{path:?} was changed through a memory mapping or a hard link, which is noticed only once an hour, so a failover could \
                 lose such a change: ignore it, or configure the program to write it normally"
            )
        });
        let crowded = (needed > quota / 3).then(|| {
            format!(
                "the files take over a third of the quota of {} MiB, which must also hold a second copy during a VACUUM, and the history: \
                 raise spec.consensus.quota (--quota-bytes)",
                quota >> 20
            )
        });
        let warnings = Vec::from_iter(unclosed.chain(unreported).chain(crowded));
        let journaled = findings.journaled.iter().map(|path| {
            format!("{path:?} has a rollback journal, so it is read in full after each change: journal_mode=WAL is much faster")
        });
        let reopened = findings.reopened.iter().map(|path| {
            format!("{path:?} is often read in full, because the program removes or truncates its WAL: keeping one connection open is much faster")
        });
        let advice = journaled.chain(reopened).next();
        let mut shared = self.lock();
        for warning in warnings.iter().filter(|warning| !shared.report.warnings.contains(warning)) {
            log(&format!("warning: {warning}"));
        }
        advice.iter().filter(|_| shared.report.advice != advice).for_each(|advice| log(advice));
        shared.report.warnings = warnings;
        shared.report.advice = advice;
    }

    fn lock(&self) -> MutexGuard<'_, Shared> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

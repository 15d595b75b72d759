//! Saves that are not due by size: those that an administrator asks for, and retries of one that failed.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use outrigger_proto::v1::SaveApplicationResponse as Saved;
use tokio::sync::watch;
use tokio::time::Instant;
use tonic::{Code, Status};

use crate::metrics::error_text;

/// A replica whose save failed is asked again this often, even if others save, so that the failure clears once it works.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);
/// A library cancels its upload and reports the error in separate requests. The report may come this much later.
const REPORT_WITHIN: Duration = Duration::from_secs(1);
/// How often a save on demand starts again because another member's save replaced it.
const ATTEMPTS: u32 = 3;

/// Connects those who wait for a save with the replica's stream.
#[derive(Debug, Default)]
pub(crate) struct SaveDemand {
    wanted: Mutex<Wanted>,
    /// How the last save ended, as the member saw it.
    outcome: watch::Sender<Option<Result<Saved, Status>>>,
    /// The last error of a save, as the replica reported it.
    report: watch::Sender<String>,
}

#[derive(Debug, Default)]
struct Wanted {
    /// A state with this command is wanted.
    number: Option<u64>,
    retry_at: Option<Instant>,
}

impl SaveDemand {
    fn wanted(&self) -> MutexGuard<'_, Wanted> {
        // A panic leaves no change half done, so a poisoned lock can be used.
        self.wanted.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until the replica has saved a state that includes command `number`.
    pub(crate) async fn save(&self, number: u64) -> Result<Saved, Status> {
        let (mut outcome, mut report) = (self.outcome.subscribe(), self.report.subscribe());
        let mut attempts = 1;
        let status = loop {
            {
                let mut wanted = self.wanted();
                wanted.number = wanted.number.max(Some(number));
            }
            tokio::select! {
                biased;
                _ = report.changed() => return Err(failed(&report)),
                _ = outcome.changed() => {}
            }
            let ended = outcome.borrow_and_update().clone();
            match ended {
                Some(Ok(saved)) if saved.number >= number => return Ok(saved),
                Some(Err(status)) if status.code() == Code::Aborted && attempts < ATTEMPTS => attempts += 1,
                Some(Err(status)) => break status,
                // That save had begun before this request.
                Some(Ok(_)) | None => {}
            }
        };
        match tokio::time::timeout(REPORT_WITHIN, report.changed()).await {
            Ok(_) => Err(failed(&report)),
            Err(_) => Err(Status::failed_precondition(format!("save failed: {}", status.message()))),
        }
    }

    /// Whether a replica that was given the commands up to `sent` is to be asked now. Each demand is returned once.
    pub(super) fn take(&self, sent: u64) -> bool {
        let (mut wanted, now) = (self.wanted(), Instant::now());
        let is_retry = wanted.retry_at.is_some_and(|at| at <= now);
        if is_retry {
            wanted.retry_at = Some(now + RETRY_INTERVAL);
        }
        wanted.number.take_if(|number| *number <= sent).is_some() || is_retry
    }

    /// A save has ended.
    pub(super) fn ended(&self, outcome: Result<Saved, Status>) {
        if let Ok(saved) = &outcome {
            let mut wanted = self.wanted();
            wanted.retry_at = None;
            wanted.number.take_if(|number| *number <= saved.number);
        }
        self.outcome.send_replace(Some(outcome));
    }

    /// The replica has disconnected, so those who wait get no state from it.
    pub(super) fn disconnected(&self) {
        self.wanted().number = None;
        self.ended(Err(Status::unavailable("the application disconnected: see its log")));
    }

    /// The replica's `save` has failed, or its state is too large.
    pub(super) fn reported(&self, error: &str) {
        *self.wanted() = Wanted { number: None, retry_at: Some(Instant::now() + RETRY_INTERVAL) };
        self.report.send_replace(error_text(error));
    }
}

fn failed(report: &watch::Receiver<String>) -> Status {
    Status::failed_precondition(format!("save failed: {}", report.borrow().as_str()))
}

#[cfg(test)]
mod tests {
    use tokio::task::yield_now;

    use super::*;

    fn saved(number: u64) -> Saved {
        Saved { number, ..Saved::default() }
    }

    #[tokio::test(start_paused = true)]
    async fn a_save_that_began_earlier_does_not_satisfy_a_demand() {
        let demand = SaveDemand::default();
        let replica = async {
            assert!(!demand.take(4), "it lacks command 5");
            demand.ended(Ok(saved(4)));
            yield_now().await;
            assert!(demand.take(5) && !demand.take(5));
            demand.ended(Ok(saved(5)));
        };
        let (outcome, ()) = tokio::join!(biased; demand.save(5), replica);
        assert_eq!(outcome.unwrap(), saved(5));
    }

    #[tokio::test(start_paused = true)]
    async fn a_late_report_explains_a_cancelled_upload_and_is_retried_until_a_save_works() {
        let demand = SaveDemand::default();
        let replica = async {
            demand.ended(Err(Status::cancelled("reset")));
            tokio::time::sleep(REPORT_WITHIN / 2).await;
            demand.reported("disk on fire");
        };
        let (outcome, ()) = tokio::join!(biased; demand.save(1), replica);
        assert_eq!(outcome.unwrap_err().message(), "save failed: disk on fire");
        assert!(!demand.take(1));
        tokio::time::advance(RETRY_INTERVAL).await;
        assert!(demand.take(1) && !demand.take(1));
        demand.ended(Ok(saved(1)));
        tokio::time::advance(RETRY_INTERVAL).await;
        assert!(!demand.take(1));
    }
}

//! Gives a busy replica its commands in fewer, larger messages while no caller at this member waits for it.
//!
//! Waking the application's process costs more than applying a small command.

use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep_until};

/// The most that pacing delays a command.
const PAUSE: Duration = Duration::from_millis(10);
/// A replica that gets this many commands at once is busy.
const BUSY_COMMANDS: u64 = 16;

/// Whether one stream's next commands wait.
#[derive(Debug, Default)]
pub(super) struct Pacing {
    paused_until: Option<Instant>,
}

impl Pacing {
    /// Records that the replica has caught up with a message of `count` commands, none of which a caller waits for.
    pub(super) fn caught_up(&mut self, count: u64) {
        self.paused_until = (count >= BUSY_COMMANDS).then(|| Instant::now() + PAUSE);
    }

    pub(super) const fn is_paused(&self) -> bool {
        self.paused_until.is_some()
    }

    /// Waits until the pause is over, or a caller ends it. Cancel safe.
    ///
    /// In the second half of the pause, a change of the log ends it too. A round of replication is then over, so the work delays no append.
    pub(super) async fn resume<T: Send + Sync>(&mut self, has_waiter: &Notify, log: &watch::Receiver<T>) {
        let Some(until) = self.paused_until else { return };
        let mut log = log.clone();
        log.mark_unchanged();
        let round_over = async { while log.changed().await.is_ok() && Instant::now() + PAUSE / 2 < until {} };
        tokio::select! {
            () = sleep_until(until) => {}
            () = has_waiter.notified() => {}
            () = round_over => {}
        }
        self.paused_until = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_busy_replica_without_callers_waits() {
        for (count, is_awaited, millis) in [(15, false, 0), (16, false, 10), (16, true, 0)] {
            let (mut pacing, has_waiter, start) = (Pacing::default(), Notify::new(), Instant::now());
            if is_awaited {
                has_waiter.notify_one();
            }
            pacing.caught_up(count);
            let (_applier, log) = watch::channel(());
            pacing.resume(&has_waiter, &log).await;
            assert_eq!((start.elapsed().as_millis(), pacing.is_paused()), (millis, false));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_first_commit_in_the_second_half_ends_a_pause() {
        let (mut pacing, start, (applier, log)) = (Pacing::default(), Instant::now(), watch::channel(()));
        tokio::spawn(async move {
            while applier.send(()).is_ok() {
                tokio::time::sleep(Duration::from_millis(3)).await;
            }
        });
        pacing.caught_up(16);
        pacing.resume(&Notify::new(), &log).await;
        assert_eq!(start.elapsed().as_millis(), 6);
    }
}

//! Decides when proposals wait for a larger batch.
//!
//! A round of replication costs each member a sync, several messages and several wake-ups, however few entries it has. So new
//! proposals wait while more are in flight than are queued. A lone client never waits. The wait is bounded, so that rounds
//! still overlap when disks are slow or peers are distant.

use std::pin::Pin;
use std::time::Duration;

use outrigger_core::node::Backlog;
use tokio::time::{Instant, Sleep};

/// The longest wait. The timer has a resolution of 1 ms, so an idle member may add that much.
const MAX_WAIT: Duration = Duration::from_millis(1);
/// A batch of this size does not wait: its bytes cost more than its round.
const FULL_BYTES: usize = 256 << 10;

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Batching {
    /// The end of the wait; `None` while no proposals are held.
    deadline: Option<Instant>,
    /// Kept between waits, because registering a timer costs a system call and postponing one does not.
    timer: Option<Pin<Box<Sleep>>>,
}

impl Batching {
    /// Whether the queued proposals wait for a later flush.
    pub(super) fn holds(&mut self, backlog: Backlog, now: Instant) -> bool {
        let Backlog { queued, queued_bytes, in_flight } = backlog;
        let may_grow = queued > 0 && queued < in_flight && queued_bytes < FULL_BYTES;
        let deadline = self.deadline.unwrap_or(now + MAX_WAIT);
        self.deadline = (may_grow && now < deadline).then_some(deadline);
        self.deadline.is_some()
    }

    /// Whether a turn may yield to gather more proposals: not while they are held anyway.
    pub(super) const fn gathers(&self) -> bool {
        self.deadline.is_none()
    }

    /// Completes when the held proposals must be flushed; never, if none are held.
    pub(super) async fn due(&mut self) {
        let Some(deadline) = self.deadline else { return std::future::pending().await };
        let timer = self.timer.get_or_insert_with(|| Box::pin(tokio::time::sleep_until(deadline)));
        if timer.deadline() != deadline {
            timer.as_mut().reset(deadline);
        }
        timer.await;
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    const fn backlog(queued: usize, in_flight: usize) -> Backlog {
        Backlog { queued, queued_bytes: queued * 100, in_flight }
    }

    #[test]
    fn only_a_batch_that_is_small_beside_what_is_in_flight_waits() {
        for (case, backlog, waits) in [
            ("a lone client", backlog(1, 0), false),
            ("two clients", backlog(1, 1), false),
            ("nothing queued", backlog(0, 64), false),
            ("few queued", backlog(3, 64), true),
            ("many bytes queued", Backlog { queued_bytes: FULL_BYTES, ..backlog(3, 64) }, false),
        ] {
            assert_eq!(Batching::default().holds(backlog, Instant::now()), waits, "{case}");
        }
    }

    #[test]
    fn later_proposals_do_not_prolong_the_wait_and_the_next_batch_has_its_own() {
        let (mut batching, start) = (Batching::default(), Instant::now());
        assert!(batching.holds(backlog(1, 64), start));
        assert!(batching.holds(backlog(2, 64), start + MAX_WAIT / 2));
        assert!(!batching.holds(backlog(3, 64), start + MAX_WAIT));
        assert!(batching.holds(backlog(1, 67), start + MAX_WAIT));
        assert!(!batching.holds(backlog(1, 0), start + MAX_WAIT), "the round has ended");
    }

    #[tokio::test(start_paused = true)]
    async fn the_timer_ends_each_wait_and_is_silent_otherwise() {
        let mut batching = Batching::default();
        for _ in 0..2 {
            assert!(batching.holds(backlog(1, 64), Instant::now()));
            assert!(batching.due().now_or_never().is_none());
            batching.due().await;
            assert!(!batching.holds(backlog(1, 64), Instant::now()));
            assert!(batching.due().now_or_never().is_none());
        }
    }
}

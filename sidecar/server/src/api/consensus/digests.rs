//! Feeds one stream's results and state digests to the divergence detector.

use std::time::Instant;

use outrigger_core::app_log::AppLog;
use outrigger_core::status::NodeStatus;
use outrigger_proto::v1;
use outrigger_proto::v1::apply_response::Kind;
use outrigger_proto::v1::report_failure_request::Operation;
use outrigger_shell::app::divergence::ClusterView;
use outrigger_shell::app::feed::AppFeed;
use outrigger_shell::app::saver;
use outrigger_shell::digest_pace::DigestPace;
use tonic::Status;

use super::outgoing::Outgoing;
use crate::metrics::{ApplicationMetrics, DivergenceMonitor};

/// Stands for the results that no caller gets, which therefore need not be equal: those of skipped commands, and those that are too large.
const IGNORED: &[u8] = b"the result is ignored";

/// The digests of one stream.
pub(super) struct Digests<'a> {
    metrics: &'a ApplicationMetrics,
    monitor: &'a DivergenceMonitor,
    /// `None` if the replica offers no state digest, or detection is off.
    pace: Option<DigestPace>,
    started: Instant,
    /// The last command of the replay.
    replay_up_to: u64,
}

impl<'a> Digests<'a> {
    pub(super) fn connected(
        metrics: &'a ApplicationMetrics,
        hello: &v1::AppHello,
        replay_up_to: u64,
    ) -> Self {
        let monitor = metrics.divergence();
        let is_enabled = monitor
            .with(|detector| {
                detector.connected(hello.position);
                detector.replays(hello.position + 1..replay_up_to + 1);
            })
            .is_some();
        let pace = (is_enabled && hello.offers_digest).then(DigestPace::default);
        Self { metrics, monitor, pace, started: Instant::now(), replay_up_to }
    }

    /// The replica is given the saved state after command `number`.
    pub(super) fn loading(&self, number: u64) {
        self.monitor.with(|detector| detector.loading(number));
    }

    /// Records an answer that the feed has accepted; `result` is `None` if no caller gets it.
    pub(super) fn answered(&self, number: u64, result: Option<&[u8]>) {
        let result = result.unwrap_or(IGNORED);
        if self.monitor.with(|detector| detector.answered(number, result)) == Some(true) {
            self.monitor.replay_differs(number);
        }
        // In a rolling update, the peers that still know the earlier results restart next.
        if number == self.replay_up_to {
            self.monitor.poll_now();
        }
    }

    /// A message with answers has arrived.
    pub(super) fn progressed(&mut self) {
        if let Some(pace) = &mut self.pace {
            pace.answered(self.started.elapsed());
        }
    }

    /// Requests a state digest between the commands that wait to be sent, if one is due.
    pub(super) fn interleave(&mut self, outgoing: &mut Outgoing) {
        if let Some(pace) = &mut self.pace {
            outgoing.insert_digest(|commands| pace.choose(self.started.elapsed(), commands));
        }
    }

    /// Requests a state digest if the replica is idle. Called every second.
    pub(super) fn tick(
        &mut self,
        outgoing: &mut Outgoing,
        feed: &AppFeed,
        status: &NodeStatus,
        log: &AppLog,
    ) {
        let (now, last) = (self.started.elapsed(), log.last().number);
        if self.pace.as_mut().is_some_and(|pace| pace.tick(now, last, feed.position())) {
            outgoing.push(Kind::TakeDigest(v1::TakeDigest {}));
        }
        // A member without peers has no other task that does this.
        self.monitor.with(|detector| detector.set_cluster(ClusterView::of(status, log)));
        self.monitor.publish();
    }

    /// Records a state digest.
    pub(super) fn received(&mut self, state: &v1::StateDigest) -> Result<(), Status> {
        let now = self.started.elapsed();
        let Some(asked) = self.pace.as_mut().and_then(|pace| pace.received(now)) else {
            return Err(Status::invalid_argument(
                "no digest was requested: send one StateDigest for each TakeDigest",
            ));
        };
        if state.digest.is_empty() {
            return Ok(());
        }
        if state.number != asked {
            return Err(Status::invalid_argument(format!(
                "StateDigest.number is {}, expected {asked}: take the digest before applying the commands that follow TakeDigest",
                state.number
            )));
        }
        self.monitor.with(|detector| detector.state_digest(asked, &state.digest));
        self.metrics.succeeded(Operation::Digest);
        Ok(())
    }

    /// This member's turn in saving, or `None` if its replica must not save. Nobody waits for a leader that must not.
    pub(super) fn turn(&self, status: &NodeStatus) -> Option<u32> {
        self.monitor.check_save().ok()?;
        let leader = status.members.iter().find(|member| Some(member.route.id) == status.leader);
        let skips_leader = leader
            .and_then(|leader| self.monitor.with(|detector| detector.is_peer_outvoted(&leader.route.name)));
        Some(saver::turn(status).saturating_sub(u32::from(skips_leader == Some(true))))
    }
}

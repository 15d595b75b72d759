//! Holds proposals back while others are in flight. The sidecar's driver does so by a fixed rule; any bounded wait must be safe.

use super::event::{At, Happening, Input};
use super::process::Running;
use super::{MS, Time, World};
use crate::random::Random;

const PURPOSE: u64 = 0xba7c;
const MAX_WAIT: Time = 3 * MS;

#[derive(Debug)]
pub(super) struct Batching {
    random: Random,
    /// The end of the wait; `None` while no proposals are held.
    deadline: Option<Time>,
}

impl Batching {
    pub(super) fn new(seed: u64, at: At) -> Self {
        Self { random: Random::new(seed, PURPOSE ^ u64::from(at.incarnation) << 16), deadline: None }
    }
}

impl World {
    /// Decides whether the next flush leaves the queued proposals for a later turn.
    pub(super) fn hold_proposals(&mut self, at: At, running: &mut Running) {
        let (backlog, batching) = (running.node().backlog(), &mut running.batching);
        if backlog.queued == 0 || backlog.in_flight == 0 {
            batching.deadline = None;
        } else if let Some(deadline) = batching.deadline {
            batching.deadline = (self.now < deadline).then_some(deadline);
        } else if batching.random.chance(500) {
            let deadline = self.now + batching.random.within(1, MAX_WAIT);
            batching.deadline = Some(deadline);
            self.coverage.note("proposals held for a larger batch");
            self.at(deadline, Happening::Process(at, Input::Turn));
        }
        running.node_loop.hold_proposals(batching.deadline.is_some());
    }
}

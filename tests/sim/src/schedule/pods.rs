//! The numbers by which a schedule and the world name the pods of all pools.

use outrigger_plan::ids::{PodId, Pool};

use super::{FIRST_LEARNER, Schedule};

/// In a run with an arbiter, it has this number. Two pods and the arbiter are then the first three, which most faults hit.
pub const ARBITER: u8 = 2;

/// Converts between a run's numbers and the operator's pods.
#[derive(Clone, Copy, Debug)]
pub struct Numbering {
    has_arbiter: bool,
    has_learners: bool,
}

impl Numbering {
    /// The numbering of a run.
    #[must_use]
    pub const fn of(schedule: &Schedule) -> Self {
        Self { has_arbiter: schedule.arbiter, has_learners: schedule.learners > 0 }
    }

    /// The pod with this number.
    #[must_use]
    pub fn id(self, number: u8) -> PodId {
        match number - u8::from(self.has_arbiter && number > ARBITER) {
            _ if self.has_arbiter && number == ARBITER => Pool::Arbiter.pod(0),
            place if self.has_learners && place >= FIRST_LEARNER => Pool::Learners.pod(place - FIRST_LEARNER),
            place => PodId::main(place),
        }
    }

    /// The number of this pod.
    #[must_use]
    pub fn number(self, pod: PodId) -> u8 {
        let place = match pod.pool {
            Pool::Main => pod.ordinal,
            Pool::Arbiter => return ARBITER,
            Pool::Learners => FIRST_LEARNER + pod.ordinal,
        };
        place + u8::from(self.has_arbiter && place >= ARBITER)
    }
}

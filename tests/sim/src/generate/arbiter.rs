//! Gives a schedule `spec.arbiter`, and moves between even and odd numbers of replicas among its other faults.

use crate::random::Random;
use crate::schedule::{FIRST_LEARNER, Fault, Kind, MOST_LEARNERS, Schedule};

const PURPOSE: u64 = 0x5c4e_a2b1;
/// One seed in this many describes a run with an arbiter.
pub const SEEDS_PER_ARBITER: u64 = 7;

/// Whether a seed describes a run with an arbiter.
#[must_use]
pub fn has_arbiter(seed: u64) -> bool {
    seed % SEEDS_PER_ARBITER == 3
}

pub(super) fn convert(schedule: &mut Schedule) {
    if !has_arbiter(schedule.seed) {
        return;
    }
    let mut random = Random::new(schedule.seed, PURPOSE);
    let most = if schedule.learners > 0 { FIRST_LEARNER } else { 5 };
    let size = |random: &mut Random| {
        random.pick(&[1, 2, 2, 2, 2, 2, 3, 3, 4, 4, 5]).map_or(2, |size| most.min(*size))
    };
    (schedule.arbiter, schedule.replicas) = (true, size(&mut random).max(2));
    schedule.learners = schedule.learners.min(MOST_LEARNERS - 1);
    for fault in &mut schedule.faults {
        if let Kind::Scale { replicas } = &mut fault.kind {
            *replicas = size(&mut random);
        } else if let Kind::ScaleLearners { learners } = &mut fault.kind {
            *learners = (*learners).min(MOST_LEARNERS - 1);
        }
    }
    let mut at_ms = random.within(2_000, 200_000);
    while at_ms < u64::from(schedule.seconds) * 1_000 {
        schedule.faults.push(Fault { at_ms, kind: Kind::Scale { replicas: size(&mut random) } });
        at_ms += if random.chance(300) { random.within(200, 8_000) } else { random.within(8_000, 250_000) };
    }
    schedule.faults.sort_by_key(|fault| fault.at_ms);
}

//! Turns a schedule for five or seven voters into one for three voters and learners, with the same pods and faults.

use crate::random::Random;
use crate::schedule::{FIRST_LEARNER, Fault, Kind, MOST_LEARNERS, Schedule};

const PURPOSE: u64 = 0x5c4e_1ea2;

/// Converts half of the schedules that have more than three voters. The draws are separate, so no other schedule changes.
pub(super) fn convert(schedule: &mut Schedule) {
    let mut random = Random::new(schedule.seed, PURPOSE);
    if schedule.replicas <= FIRST_LEARNER || !random.chance(500) {
        return;
    }
    schedule.learners = schedule.replicas - FIRST_LEARNER;
    schedule.replicas = if random.chance(200) { 1 } else { FIRST_LEARNER };
    for fault in &mut schedule.faults {
        if let Kind::Scale { replicas } = fault.kind
            && replicas > FIRST_LEARNER
        {
            fault.kind = Kind::ScaleLearners { learners: replicas - FIRST_LEARNER };
        }
    }
    let mut at_ms = random.within(20_000, 200_000);
    while at_ms < u64::from(schedule.seconds) * 1_000 {
        schedule.faults.push(Fault { at_ms, kind: scale(&mut random) });
        at_ms += random.within(1_000, 200_000);
    }
    schedule.faults.sort_by_key(|fault| fault.at_ms);
}

pub(super) fn scale(random: &mut Random) -> Kind {
    Kind::ScaleLearners { learners: random.below(usize::from(MOST_LEARNERS) + 1) as u8 }
}

//! Makes the schedule of a run with a database: spec edits that overlap each other, and crashes in the middle of them.
//!
//! Some runs also have disk and network faults around the edits. The others have none, because such a fault can take the database down
//! by itself, which hides a step that would have done so.

use super::Shape;
use crate::random::Random;
use crate::schedule::{Container, DatabaseFault, FIRST_LEARNER, Fault, Impairment, Kind, Schedule, Target};

const PURPOSE: u64 = 0x5c4e_da7a;
const OF_IMPAIRMENTS: u64 = 0x5c4e_fa17;
/// One run with a database in this many has disk and network faults.
const RUNS_PER_IMPAIRED: u64 = 3;

/// One seed in this many describes a run with a database.
pub const SEEDS_PER_DATABASE: u64 = 6;

/// Whether a seed describes a run with a database.
#[must_use]
pub fn has_database(seed: u64) -> bool {
    seed % SEEDS_PER_DATABASE == SEEDS_PER_DATABASE - 1
}

pub(super) fn schedule(seed: u64, shape: Shape) -> Schedule {
    let mut random = Random::new(seed, PURPOSE);
    let has_learners = shape.replicas.is_none() && random.chance(400);
    let learners = if has_learners { random.within(1, 3) as u8 } else { 0 };
    let drawn = if has_learners || random.chance(400) { FIRST_LEARNER } else { 5 };
    let mut faults = Vec::new();
    let is_impaired = seed / SEEDS_PER_DATABASE % RUNS_PER_IMPAIRED == 1;
    let mut of_impairments = Random::new(seed, OF_IMPAIRMENTS);
    let mut at_ms = random.within(20_000, 40_000);
    while at_ms < u64::from(shape.seconds) * 1_000 {
        let is_edit = random.chance(700);
        let kind = if is_edit { edit(has_learners, &mut random) } else { disturbance(&mut random) };
        if is_impaired && is_edit && of_impairments.chance(700) {
            faults.push(impairment(at_ms, &mut of_impairments));
        }
        faults.extend(sequels(&Fault { at_ms, kind: kind.clone() }, &mut random));
        faults.push(Fault { at_ms, kind });
        // Most operations take less than the long gap, and more than the short one.
        at_ms += if random.chance(500) { random.within(200, 25_000) } else { random.within(25_000, 80_000) };
    }
    faults.sort_by_key(|fault| fault.at_ms);
    let mut schedule = Schedule {
        seed,
        replicas: shape.replicas.unwrap_or(drawn),
        learners,
        arbiter: false,
        clients: 1,
        seconds: shape.seconds,
        mutant: None,
        restores: false,
        apps: false,
        auth: false,
        database: true,
        faults,
    };
    if shape.replicas.is_none() {
        super::arbiter::convert(&mut schedule);
    }
    schedule.drop_late_faults();
    schedule
}

fn edit(has_learners: bool, random: &mut Random) -> Kind {
    let container = if random.chance(650) { Container::Database } else { Container::Sidecar };
    match random.below(20) {
        0..=5 if has_learners => super::learners::scale(random),
        6 if has_learners => Kind::Scale { replicas: if random.chance(300) { 1 } else { FIRST_LEARNER } },
        0..=6 => Kind::Scale { replicas: random.pick(&[1, 3, 3, 3, 3, 5, 5, 5, 7]).copied().unwrap_or(3) },
        7..=12 => Kind::Database(DatabaseFault::Edit { container, broken: false }),
        13..=15 => Kind::Database(DatabaseFault::Edit { container, broken: true }),
        16..=18 => Kind::Database(DatabaseFault::StorageClass),
        _ => Kind::Database(DatabaseFault::Hibernate { ms: random.within(1_000, 60_000) as u32 }),
    }
}

fn disturbance(random: &mut Random) -> Kind {
    let pod = random.below(5) as u8;
    match random.below(12) {
        0 => Kind::OperatorCrash,
        1 => Kind::Transfer { to: pod },
        2..=4 => Kind::Database(DatabaseFault::Switchover { to: pod }),
        5..=8 => crash(Target::Primary, random),
        9 => crash(Target::Standby, random),
        _ => crash(Target::Pod(pod), random),
    }
}

fn crash(target: Target, random: &mut Random) -> Kind {
    let container = if random.chance(700) { Container::Database } else { Container::Sidecar };
    Kind::Database(DatabaseFault::Crash { target, container, ms: random.within(1_000, 100_000) as u32 })
}

/// A fault that begins shortly before an edit, at its first step, or in the middle of the operation.
fn impairment(edit_ms: u64, random: &mut Random) -> Fault {
    let at_ms = match random.below(3) {
        0 => edit_ms - random.within(0, 15_000),
        1 => edit_ms + random.within(0, 3_000),
        _ => edit_ms + random.within(3_000, 60_000),
    };
    let target = match random.below(6) {
        0 | 1 => Target::Primary,
        2 | 3 => Target::Standby,
        4 => Target::RaftLeader,
        _ => Target::Pod(random.below(5) as u8),
    };
    let how = match random.below(10) {
        0 => Impairment::Partition,
        1 => Impairment::NothingArrives,
        2 => Impairment::NothingLeaves,
        3 => Impairment::OneWay { to: random.below(3) as u8 },
        4 => Impairment::SlowNetwork { extra_ms: random.within(5, 300) as u16 },
        5 => Impairment::LossyNetwork { drop: random.within(10, 200) as u16 },
        6 => Impairment::SlowDisk { sync_ms: random.within(10, 800) as u16 },
        7 => Impairment::HungDisk,
        8 => Impairment::FullDisk,
        _ => Impairment::PowerLoss,
    };
    // The long ones outlast the leader key, and the operator's wait for a failover.
    let ms = if random.chance(600) { random.within(1_000, 20_000) } else { random.within(20_000, 100_000) };
    Fault { at_ms, kind: Kind::Database(DatabaseFault::Impair { target, how, ms: ms as u32 }) }
}

/// What follows a fault: the revert of a broken template, a disturbance in the middle of an operation, or a second crash.
fn sequels(fault: &Fault, random: &mut Random) -> Vec<Fault> {
    let mut faults = Vec::new();
    if let Kind::Database(DatabaseFault::Edit { broken: true, .. }) = fault.kind {
        let at_ms = fault.at_ms + random.within(5_000, 150_000);
        faults.push(Fault { at_ms, kind: Kind::Database(DatabaseFault::Revert) });
        // After a hibernation every pod has the broken template, so the revert starts without a primary.
        let hibernate = Kind::Database(DatabaseFault::Hibernate { ms: 15_000 });
        faults.extend(random.chance(200).then_some(Fault { at_ms: fault.at_ms + 1_000, kind: hibernate }));
    }
    if let Kind::Database(DatabaseFault::Crash { target: Target::Primary, .. }) = fault.kind {
        faults.extend(
            random.chance(400).then(|| Fault { at_ms: fault.at_ms, kind: crash(Target::Standby, random) }),
        );
    } else if random.chance(300) {
        faults.push(Fault { at_ms: fault.at_ms + random.within(0, 12_000), kind: disturbance(random) });
    }
    faults
}

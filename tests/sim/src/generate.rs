//! Makes a schedule from a seed.
//!
//! Each run draws a few kinds of faults and a rate. Over many seeds all kinds are combined; within one run the same kinds recur
//! often enough to reach unusual states.

mod arbiter;
mod database;
mod learners;
mod values;

pub use arbiter::{SEEDS_PER_ARBITER, has_arbiter};
pub use database::{SEEDS_PER_DATABASE, has_database};

use crate::random::Random;
use crate::schedule::{Fault, Kind, Schedule, ValueCall};

/// How long a generated run is, and how large at most.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shape {
    /// Simulated seconds of the safety phase.
    pub seconds: u32,
    /// `spec.replicas`; `None`: drawn, mostly 3.
    pub replicas: Option<u8>,
}

const PURPOSE: u64 = 0x5c4e_d01e;
const OF_APPS: u64 = 0x5c4e_a995;
const OF_AUTH: u64 = 0x5c4e_a071;
const OF_HUNG_DISKS: u64 = 0x5c4e_d15c;
const OF_VALUES: u64 = 0x5c4e_7a1e;
const OF_JOINS: u64 = 0x5c4e_701a;
const OF_RESTORES: u64 = 0x5c4e_4e57;
const OF_TEARS: u64 = 0x5c4e_7ea5;
const OF_MEMORY: u64 = 0x5c4e_3e30;

/// The schedule of a seed.
#[must_use]
pub fn schedule(seed: u64, shape: Shape) -> Schedule {
    if has_database(seed) { database::schedule(seed, shape) } else { without_database(seed, shape) }
}

/// A seed's faults of disks, processes and the network.
pub(crate) fn without_database(seed: u64, shape: Shape) -> Schedule {
    let mut random = Random::new(seed, PURPOSE);
    let drawn = match random.below(20) {
        0 => 1,
        1..=14 => 3,
        15..=18 => 5,
        _ => 7,
    };
    let replicas = shape.replicas.unwrap_or(drawn);
    let clients = 1 + random.below(4) as u8;
    let temper = temper(&mut random);
    let every_ms = [1_500, 4_000, 10_000, 25_000].get(random.below(4)).copied().unwrap_or(4_000);
    let end_ms = u64::from(shape.seconds) * 1_000;
    let mut faults = Vec::new();
    // Half of the runs are disturbed from the very first moment, founding included.
    let mut at_ms = if random.chance(500) { random.within(0, 2_000) } else { random.within(5_000, 15_000) };
    if random.chance(100) {
        // The founder's disk is wiped while the cluster is being founded.
        let early = random.within(2_500, 4_500);
        faults.push(Fault { at_ms: early, kind: Kind::Wipe { pod: 0 } });
        at_ms = at_ms.max(early + 1);
    }
    if random.chance(150) {
        // The founder's process ends at some write of the founding.
        let changes = random.within(0, 24) as u32;
        let kind = Kind::Fuse { pod: 0, changes, power: random.chance(500) };
        faults.push(Fault { at_ms: random.within(1_500, 4_000), kind });
    }
    if random.chance(60) {
        at_ms = at_ms.max(founding_in_the_dark(&mut faults, &mut random));
    }
    while at_ms < end_ms {
        let kind = random.pick(&temper).copied().unwrap_or(0);
        // A scale may add pods beyond the first ones: then half of the faults are drawn from all pods.
        let more = temper.contains(&SCALE) && random.chance(500);
        let pods = if more { MOST_PODS } else { replicas.max(3) };
        faults.push(Fault { at_ms, kind: fault(kind, pods, &mut random) });
        if kind == KILL && random.chance(500) {
            at_ms = crash_loop(at_ms, &mut faults, &mut random);
        }
        if kind == SCALE && random.chance(400) {
            faults.push(crash_after_scale(at_ms, &mut random));
        }
        at_ms += random.within(every_ms / 4, every_ms * 2);
    }
    let restores = around_the_start(seed, &mut faults, &mut random);
    let (pods, mut of_values) = (replicas.max(3), Random::new(seed, OF_VALUES));
    faults.extend(recurring(HUNG_DISK, end_ms, pods, &mut Random::new(seed, OF_HUNG_DISKS)));
    faults.extend(recurring(VALUE_ROT, end_ms, pods, &mut of_values));
    faults.extend(recurring(FAILED_VALUE_CALL, end_ms, pods, &mut of_values));
    faults.extend(recurring(LOW_MEMORY, end_ms, pods, &mut Random::new(seed, OF_MEMORY)));
    faults.extend(values::faults(seed, end_ms, pods));
    faults.sort_by_key(|fault| fault.at_ms);

    let mut schedule = Schedule {
        seed,
        replicas,
        learners: 0,
        arbiter: false,
        clients,
        seconds: shape.seconds,
        mutant: None,
        restores,
        // Drawn apart, so that the other seeds stay as they were.
        apps: Random::new(seed, OF_APPS).chance(250),
        auth: Random::new(seed, OF_AUTH).chance(100),
        database: false,
        faults,
    };
    if shape.replicas.is_none() {
        learners::convert(&mut schedule);
        arbiter::convert(&mut schedule);
    }
    schedule
}

/// A pod that comes back to the volume of a removed member may crash while it moves the old data aside.
fn crash_after_scale(at_ms: u64, random: &mut Random) -> Fault {
    let kind = Kind::Fuse {
        pod: random.within(2, 5) as u8,
        changes: random.within(4, 40) as u32,
        power: random.chance(500),
    };
    Fault { at_ms: at_ms + random.within(500, 8_000), kind }
}

/// Faults of one kind, for a fifth of the runs. They are drawn apart, so that the other faults of every seed stay as they were.
fn recurring(kind: usize, end_ms: u64, pods: u8, random: &mut Random) -> Vec<Fault> {
    let mut faults = Vec::new();
    if !random.chance(200) {
        return faults;
    }
    let mut at_ms = random.within(0, 30_000);
    while at_ms < end_ms {
        faults.push(Fault { at_ms, kind: fault(kind, pods, random) });
        at_ms += random.within(1_000, 40_000);
    }
    faults
}

/// Disturbs the joins, and the restore if the cluster begins with one. Returns whether it does.
fn around_the_start(seed: u64, faults: &mut Vec<Fault>, random: &mut Random) -> bool {
    faults.extend(end_in_joining(&mut Random::new(seed, OF_JOINS)));
    faults.extend(repeated_tears(&mut Random::new(seed, OF_TEARS)));
    let restores = random.chance(120);
    if restores {
        around_a_restore(faults, random);
        faults.extend(wipe_after_permit(&mut Random::new(seed, OF_RESTORES)));
    }
    restores
}

/// Disturbs a founding with a snapshot: the founder's disk is lost before or after the permit, operators die between steps or are two.
fn around_a_restore(faults: &mut Vec<Fault>, random: &mut Random) {
    let pod = 0;
    for (per_mille, kind) in [
        (500, Kind::Wipe { pod }),
        (300, Kind::Fuse { pod, changes: random.within(0, 60) as u32, power: random.chance(500) }),
        (300, Kind::OperatorCrash),
        (300, Kind::OperatorCrash),
        (400, Kind::TwoOperators { ms: random.within(2_000, 60_000) as u32 }),
    ] {
        if random.chance(per_mille) {
            faults.push(Fault { at_ms: random.within(500, 8_000), kind });
        }
    }
}

/// Wipes the founder's disk at about the time of its permit. An undisturbed restore forms within a second of that.
fn wipe_after_permit(random: &mut Random) -> Option<Fault> {
    random.chance(500).then(|| Fault { at_ms: random.within(3_500, 5_000), kind: Kind::Wipe { pod: 0 } })
}

/// Ends a process at one of its first writes after all pods have started, which are those of its join.
fn end_in_joining(random: &mut Random) -> Option<Fault> {
    let kind = Kind::Fuse { pod: 1, changes: random.within(0, 4) as u32, power: random.chance(500) };
    random.chance(100).then_some(Fault { at_ms: 3_100, kind })
}

/// Tears many consecutive WAL writes of one member, so that a write meets the remains of an earlier one.
fn repeated_tears(random: &mut Random) -> Option<Fault> {
    let kind = Kind::TornWrites { pod: 1, times: 40 };
    random.chance(150).then(|| Fault { at_ms: random.within(8_000, 12_000), kind })
}

/// The most pods that a scale asks for.
const MOST_PODS: u8 = 7;
/// Hosts that a partition divides: the pods', the clients' and the operator's.
const HOSTS: u8 = 9;

/// The operator's host.
const OPERATOR: u8 = HOSTS - 1;

/// Places in [`Kind::NAMES`].
const KILL: usize = 0;
const SCALE: usize = 16;
const HUNG_DISK: usize = 32;
const SCALE_LEARNERS: usize = 33;
const VALUE_ROT: usize = 34;
const FAILED_VALUE_CALL: usize = 35;
const LOW_MEMORY: usize = 36;

/// Wipes the founder's disk when the cluster has just been formed.
///
/// One of the other members cannot have heard that it was formed; the other one cannot tell the operator.
fn founding_in_the_dark(faults: &mut Vec<Fault>, random: &mut Random) -> u64 {
    let at_ms = random.within(2_000, 16_000);
    // Slow messages prolong the moment in which only some members have heard.
    let extra_ms = random.within(200, 1_500) as u16;
    faults.push(Fault { at_ms: 1_000, kind: Kind::SlowNetwork { extra_ms, ms: at_ms as u32 + 5_000 } });
    let ms = random.within(5_000, 25_000) as u32;
    let (deaf, mute) = if random.chance(500) { (1, 2) } else { (2, 1) };
    for (from, to) in [(deaf, 0), (0, deaf), (deaf, mute), (mute, deaf), (mute, OPERATOR)] {
        faults.push(Fault { at_ms, kind: Kind::OneWay { from, to, ms } });
    }
    let lost_ms = at_ms + random.within(200, 4_000);
    faults.push(Fault { at_ms: lost_ms, kind: Kind::Wipe { pod: 0 } });
    lost_ms + 1
}

/// Ends the process of the last fault again and again, often with a slow applier: leftovers of one boot meet the start of the
/// next.
fn crash_loop(begin_ms: u64, faults: &mut Vec<Fault>, random: &mut Random) -> u64 {
    let Some(Kind::Kill { pod }) = faults.last().map(|fault| fault.kind.clone()) else { return begin_ms };
    let mut at_ms = begin_ms;
    let ends = random.within(3, 8);
    let slow = Kind::SlowApplier { pod, ms: (ends * 3_000) as u32 };
    if random.chance(600) {
        faults.push(Fault { at_ms, kind: slow });
    }
    for _ in 0..ends {
        at_ms += random.within(1_000, 4_500);
        let kind = if random.chance(300) { Kind::PowerCut { pod } } else { Kind::Kill { pod } };
        faults.push(Fault { at_ms, kind });
    }
    at_ms
}

/// Draws four to ten kinds of faults, which may repeat; [`recurring`] and [`learners`] draw the others.
fn temper(random: &mut Random) -> Vec<usize> {
    let kinds = random.within(4, 11);
    (0..kinds).map(|_| random.below(HUNG_DISK)).collect()
}

/// Draws a fault of this kind for one of `pods` pods; on a missing pod it does nothing.
fn fault(kind: usize, pods: u8, random: &mut Random) -> Kind {
    let pod = random.below(usize::from(pods)) as u8;
    let ms = match random.below(4) {
        0 => random.within(50, 500) as u32,
        1 | 2 => random.within(500, 5_000) as u32,
        _ => random.within(5_000, 25_000) as u32,
    };
    match kind {
        KILL => Kind::Kill { pod },
        1 => Kind::PowerCut { pod },
        2 => Kind::PowerCutAll,
        3 | 4 => Kind::Fuse { pod, changes: random.within(0, 60) as u32, power: kind == 4 },
        5 => Kind::Wipe { pod },
        6 => Kind::Pause { pod, ms },
        7 => {
            let side = (0..HOSTS).filter(|_| random.chance(450)).collect();
            Kind::Partition { side, ms }
        }
        8 => {
            let from = random.below(usize::from(pods)) as u8;
            Kind::OneWay { from, to: pod, ms }
        }
        9 => Kind::Lossy {
            drop: random.within(0, 200) as u16,
            duplicate: random.within(0, 200) as u16,
            late: random.within(0, 300) as u16,
            ms,
        },
        10 => Kind::SlowNetwork { extra_ms: random.within(5, 300) as u16, ms },
        11 => Kind::SlowDisk { pod, sync_ms: random.within(10, 800) as u16, ms },
        12 => Kind::FullDisk { pod, ms },
        13 => Kind::FailedSync { pod },
        14 => Kind::Rot { pod },
        15 => Kind::Transfer { to: pod },
        SCALE => Kind::Scale { replicas: [1, 3, 3, 5, 5, 7].get(random.below(6)).copied().unwrap_or(3) },
        17 => Kind::Snapshot { pod },
        18 => Kind::ClockDrift { pod, per_mille: random.within(500, 2_000) as u16, ms },
        19 => Kind::Move { pod },
        20 => Kind::FalseAlarm { pod },
        21 => Kind::OperatorCrash,
        22 => Kind::TwoOperators { ms },
        23 => Kind::SlowOperator { delay_ms: random.within(100, 8_000) as u32, ms },
        24 => Kind::ForgetRegister,
        25 => Kind::Roll,
        26 => Kind::SlowApplier { pod, ms },
        29 => Kind::FailedRead { pod },
        30 => Kind::MisplacedWrite { pod },
        31 => Kind::UsedUpQuota { pod, ms },
        LOW_MEMORY => Kind::LowMemory { pod, ms },
        HUNG_DISK => Kind::HungDisk { pod, ms },
        SCALE_LEARNERS => learners::scale(random),
        VALUE_ROT => Kind::ValueRot { pod },
        FAILED_VALUE_CALL => {
            let call = random.pick(&ValueCall::ALL).copied().unwrap_or(ValueCall::Sync);
            Kind::FailedValueCall { pod, call, power: random.chance(500) }
        }
        28 => Kind::TornWrites { pod, times: random.within(1, 5) as u8 },
        _ => Kind::FuseAtStart { pod, changes: random.within(0, 40) as u32, power: random.chance(500) },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_gives_one_schedule_and_a_file_keeps_it() {
        let shape = Shape { seconds: 600, replicas: None };
        let first = schedule(7, shape);
        assert_eq!(first, schedule(7, shape));
        assert_ne!(first.faults, schedule(8, shape).faults);
        let text = serde_json::to_string(&first).unwrap();
        assert_eq!(serde_json::from_str::<Schedule>(&text).unwrap(), first);
    }

    #[test]
    fn every_kind_is_drawn_under_its_own_name() {
        let mut random = Random::new(1, 0);
        for (kind, name) in Kind::NAMES.iter().enumerate() {
            assert_eq!(fault(kind, 3, &mut random).name(), *name);
        }
    }
}

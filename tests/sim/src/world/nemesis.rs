//! Carries faults out, ends them, and heals everything; `liveness` judges the healed cluster.
//!
//! Faults that take acknowledged data from a disk are in `losses`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use outrigger_core::event::Event;
use outrigger_core::types::{Index, MemberId};
use outrigger_plan::founding::Founding;

use super::event::{Happening, Input};
use super::memory::Memory;
use super::process::AdminCaller;
use super::streams::{HOSTS, Lossy};
use super::{MS, SECOND, Time, World, pods};
use crate::disk::Damage;
use crate::random::Random;
use crate::schedule::{Kind, ValueCall, ValueFault};

#[derive(Debug, Default)]
pub(super) struct Nemesis {
    /// By the number of a volume, the files on it that were damaged.
    pub(super) rotten: BTreeMap<u64, BTreeSet<PathBuf>>,
    /// Faults that have had no effect yet, by name and pod.
    armed: BTreeSet<(&'static str, u8)>,
    /// All faults have ended; later ones in the schedule are ignored.
    pub(super) is_over: bool,
    power: BTreeMap<u8, bool>,
    pub(super) memory: Memory,
    pub(super) last_loss: Option<Time>,
    /// The newest voters that any member knows, for the coverage.
    pub(super) voters: Vec<MemberId>,
    pub(super) voters_at: Index,
}

impl Nemesis {
    /// Whether the pod's next end is a power cut.
    pub(super) fn loses_power(&mut self, pod: u8) -> bool {
        self.power.remove(&pod).unwrap_or(false)
    }

    pub(super) fn next_loss(&mut self, pod: u8, power: bool) {
        self.power.insert(pod, power);
    }
}

impl World {
    /// Whether the pod's present disk still has a damaged file: damage in a deleted file excuses nothing.
    pub(super) fn has_rotten(&self, pod: u8) -> bool {
        let Some(volume) = self.pod(pod).map(|pod| &pod.volume) else { return false };
        let damaged = self.nemesis.rotten.get(&volume.number);
        damaged.is_some_and(|files| files.iter().any(|path| volume.disk.is_damaged(path)))
    }

    pub(super) fn fault(&mut self, fault: usize) {
        let Some(kind) = self.schedule.faults.get(fault).map(|fault| fault.kind.clone()) else { return };
        if self.nemesis.is_over {
            return;
        }
        let (name, felt_by) = (kind.name(), kind.felt_by());
        if self.carry_out(fault, kind) {
            self.tell(None, || format!("fault: {name}"), fault as u64);
            match felt_by {
                Some(pod) => drop(self.nemesis.armed.insert((name, pod))),
                None => self.coverage.note(name),
            }
        }
    }

    /// Counts a fault when it first has an effect.
    pub(super) fn feel(&mut self, name: &'static str, pod: u8) {
        if !self.nemesis.armed.is_empty() && self.nemesis.armed.remove(&(name, pod)) {
            self.coverage.note(name);
        }
    }

    /// Counts the disk faults that a pod has felt since the last call.
    pub(super) fn feel_disk(&mut self, pod: u8) {
        let Some(there) = self.pod_mut(pod) else { return };
        let now = there.volume.disk.counts();
        let before = std::mem::replace(&mut there.volume.counted, now);
        self.coverage.add("value file met a full disk", now.full_for_values - before.full_for_values);
        for (name, is_felt) in [
            ("full disk", now.full > before.full),
            ("hung reads", now.timed_out > before.timed_out),
            ("failed sync", now.failed_syncs > before.failed_syncs),
            ("failed read", now.failed_reads > before.failed_reads),
            ("failed call to a value file", now.failed_value_calls > before.failed_value_calls),
        ] {
            if is_felt {
                self.feel(name, pod);
            }
        }
    }

    /// Counts the fuse if it has ended the pod's process; it is void in any case.
    pub(super) fn feel_fuse(&mut self, pod: u8, is_burnt: bool) {
        for name in ["kill at a write", "power cut at a write", "end at a write of the start"] {
            if is_burnt {
                self.feel(name, pod);
            }
            self.nemesis.armed.remove(&(name, pod));
        }
    }

    /// Carries a fault out; `false` if there was nothing that it could happen to.
    fn carry_out(&mut self, fault: usize, kind: Kind) -> bool {
        match kind {
            Kind::Kill { pod } => self.crash(pod, false),
            Kind::PowerCut { pod } => self.crash(pod, true),
            Kind::PowerCutAll => {
                let crashed = (0..self.pods.len() as u8).filter(|pod| self.crash(*pod, true)).count();
                crashed > 0
            }
            Kind::TornWrites { pod, times } => self.change_pod(pod, |pod| pod.to_tear = times),
            Kind::Wipe { pod } => self.wipe(pod),
            Kind::Rot { pod } => self.damage(pod, |disk, chance| {
                let (path, offset) = pods::durable_byte(disk, chance)?;
                let bit = chance.below(8) as u8;
                Some((path, offset, Damage::Flip(bit)))
            }),
            Kind::ValueRot { pod } => self.damage_some_values(pod),
            Kind::Values(of_values) => self.value_fault(fault, of_values),
            // For that moment, a value would have no readable copy.
            Kind::FailedValueCall { pod, call: ValueCall::Read, .. } if self.is_guardian(pod) => false,
            Kind::MisplacedWrite { pod } => self.damage(pod, |disk, chance| {
                let (path, offset, found) = pods::misplaced_block(disk, chance)?;
                Some((path, offset, Damage::Holds(found)))
            }),
            Kind::FuseAtStart { pod, changes, power } => {
                // Mostly the process is only killed: the next one can read unsynced data, and must not take it for durable.
                let first = power && self.chance.chance(300);
                self.crash(pod, first) && self.light_fuse(pod, changes, power)
            }
            Kind::Move { pod } => {
                if self.process(pod).is_some() {
                    self.moves(pod);
                }
                self.crash(pod, false)
            }
            Kind::Database(fault) => self.database_fault(fault),
            Kind::Transfer { to } => self.transfer_to(to),
            Kind::Snapshot { pod } => self.tell_node(pod, |_| Event::SnapshotDue),
            Kind::FalseAlarm { pod } => self.tell_node(pod, |term| Event::LeaderGone { term }),
            Kind::Fuse { .. }
            | Kind::FullDisk { .. }
            | Kind::FailedSync { .. }
            | Kind::FailedRead { .. }
            | Kind::FailedValueCall { .. } => self.of_a_disk(fault, &kind),
            Kind::Pause { .. }
            | Kind::Partition { .. }
            | Kind::OneWay { .. }
            | Kind::Lossy { .. }
            | Kind::SlowNetwork { .. }
            | Kind::SlowDisk { .. }
            | Kind::HungDisk { .. }
            | Kind::ClockDrift { .. }
            | Kind::SlowApplier { .. }
            | Kind::LowMemory { .. }
            | Kind::UsedUpQuota { .. } => self.for_a_while(&kind),
            Kind::Scale { .. }
            | Kind::ScaleLearners { .. }
            | Kind::OperatorCrash
            | Kind::TwoOperators { .. }
            | Kind::SlowOperator { .. }
            | Kind::ForgetRegister
            | Kind::Roll => self.of_the_cluster(&kind),
        }
    }

    /// Ends one in ten processes while they move their data aside; a scheduled fault almost never hits these few writes.
    pub(super) fn may_interrupt_move(&mut self, pod: u8, fresh: MemberId) {
        let mut random = Random::new(self.schedule.seed, fresh.0);
        if !self.nemesis.is_over && random.chance(100) {
            self.light_fuse(pod, random.within(0, 12) as u32, random.chance(500));
        }
    }

    pub(super) fn light_fuse(&mut self, pod: u8, changes: u32, power: bool) -> bool {
        let Some(there) = self.pod(pod) else { return false };
        there.volume.disk.with_faults(|faults| faults.stop_at = Some(u64::from(changes)));
        self.nemesis.next_loss(pod, power);
        true
    }

    #[allow(clippy::wildcard_enum_match_arm, reason = "its caller has named the kinds that come here")]
    fn of_a_disk(&mut self, fault: usize, kind: &Kind) -> bool {
        let pod = match kind {
            Kind::Fuse { pod, .. }
            | Kind::FullDisk { pod, .. }
            | Kind::FailedSync { pod }
            | Kind::FailedRead { pod }
            | Kind::FailedValueCall { pod, .. } => *pod,
            _ => return false,
        };
        let Some(disk) = self.process(pod).map(|process| process.disk.clone()) else { return false };
        self.feel_disk(pod);
        match kind {
            Kind::Fuse { changes, power, .. } => {
                self.light_fuse(pod, *changes, *power);
            }
            Kind::FullDisk { ms, .. } => {
                let used = disk.used_bytes();
                disk.with_faults(|faults| faults.capacity = Some(used));
                self.after(u64::from(*ms) * MS, Happening::FaultEnds(fault));
            }
            Kind::FailedRead { .. } => disk.with_faults(|faults| faults.failing_read = true),
            Kind::FailedValueCall { call, power, .. } => {
                disk.with_faults(|faults| faults.failing_value_call = Some(*call));
                self.nemesis.next_loss(pod, *power);
            }
            _ => disk.with_faults(|faults| faults.failing_sync = true),
        }
        true
    }

    #[allow(clippy::wildcard_enum_match_arm, reason = "its caller has named the kinds that come here")]
    fn of_the_cluster(&mut self, kind: &Kind) -> bool {
        match kind {
            // The operator cannot wait for damage that nobody has noticed yet.
            Kind::Scale { replicas } if self.is_guardian(self.first_without_vote(*replicas)) => return false,
            Kind::Scale { replicas } => {
                if self.first_without_vote(self.operator.replicas) < 3 {
                    self.damage.grown_at = Some(self.now);
                }
                return std::mem::replace(&mut self.operator.replicas, *replicas) != *replicas;
            }
            Kind::ScaleLearners { learners } => {
                return std::mem::replace(&mut self.operator.learners, *learners) != *learners;
            }
            Kind::OperatorCrash => self.operator_crashes(0),
            Kind::TwoOperators { ms } => self.second_operator(self.now + u64::from(*ms) * MS),
            Kind::SlowOperator { delay_ms, ms } => {
                self.operator.slow = (self.now + u64::from(*ms) * MS, u64::from(*delay_ms) * MS);
            }
            Kind::Roll => {
                self.pods.iter_mut().for_each(|pod| pod.outdated = pod.wanted);
                return self.pods.iter().any(|pod| pod.wanted);
            }
            // Only for a formed cluster: whoever deletes the register of another one has to clean up by hand, and is told so.
            Kind::ForgetRegister
                if matches!(self.operator.register, Founding::Latched(_)) && self.known.formed.is_some() =>
            {
                self.operator.register = Founding::None;
                self.operator.version += 1;
            }
            _ => return false,
        }
        true
    }

    /// Carries out a fault that ends by itself, at a time that is set here.
    #[allow(clippy::wildcard_enum_match_arm, reason = "its caller has named the kinds that come here")]
    pub(super) fn for_a_while(&mut self, kind: &Kind) -> bool {
        let now = self.now;
        let until = |ms: &u32| now + u64::from(*ms) * MS;
        match kind {
            Kind::Partition { side, ms } => {
                let all = 0..HOSTS;
                for (from, to) in all.clone().flat_map(|from| all.clone().map(move |to| (from, to))) {
                    if side.contains(&from) != side.contains(&to) {
                        self.links.cut.insert((from, to), (until(ms), kind.name()));
                    }
                }
                !side.is_empty()
            }
            Kind::OneWay { from, to, ms } => {
                self.links.cut.insert((*from, *to), (until(ms), kind.name()));
                from != to
            }
            Kind::Lossy { drop, duplicate, late, ms } => {
                let of = |per_mille: &u16| u32::from(*per_mille);
                self.links.lossy =
                    Lossy { until: until(ms), drop: of(drop), duplicate: of(duplicate), late: of(late) };
                true
            }
            Kind::SlowNetwork { extra_ms, ms } => {
                self.links.slow = (until(ms), u64::from(*extra_ms) * MS);
                true
            }
            Kind::Pause { pod, ms } => self.change_pod(*pod, |pod| {
                // A shorter pause does not end a longer one.
                pod.paused_until = pod.paused_until.max(until(ms));
            }),
            Kind::SlowDisk { pod, sync_ms, ms } => {
                self.change_pod(*pod, |pod| pod.slow_disk = (until(ms), u64::from(*sync_ms) * MS))
            }
            Kind::HungDisk { pod, ms } => {
                // Healing cannot speed up a write that is already scheduled.
                let end = until(ms).min(u64::from(self.schedule.seconds) * SECOND);
                self.change_pod(*pod, |pod| pod.hung_disk = end)
            }
            Kind::ClockDrift { pod, per_mille, ms } => {
                self.change_pod(*pod, |pod| pod.drift = (until(ms), u64::from(*per_mille)))
            }
            Kind::SlowApplier { pod, ms } => self.change_pod(*pod, |pod| pod.slow_applier = until(ms)),
            Kind::LowMemory { pod, ms } => {
                self.nemesis.memory.episodes.insert(*pod, now..until(ms));
                self.process(*pod).is_some()
            }
            Kind::UsedUpQuota { pod, ms } => self.change_pod(*pod, |pod| pod.without_quota_until = until(ms)),
            _ => false,
        }
    }

    pub(super) fn change_pod(&mut self, pod: u8, change: impl FnOnce(&mut pods::Pod)) -> bool {
        match self.pod_mut(pod).filter(|pod| pod.process.is_some()) {
            Some(there) => {
                change(there);
                true
            }
            None => false,
        }
    }

    pub(super) fn fault_ends(&mut self, fault: usize) {
        let Some(kind @ (Kind::FullDisk { pod, .. } | Kind::Values(ValueFault::HungReads { pod, .. }))) =
            self.schedule.faults.get(fault).map(|fault| fault.kind.clone())
        else {
            return;
        };
        self.feel_disk(pod);
        if let Some(there) = self.pod(pod) {
            there.volume.disk.with_faults(|faults| {
                if matches!(kind, Kind::FullDisk { .. }) {
                    faults.capacity = None;
                } else {
                    faults.value_reads_time_out = false;
                }
            });
        }
    }

    pub(super) fn crash(&mut self, pod: u8, power: bool) -> bool {
        let is_up = self.process(pod).is_some();
        if is_up {
            self.end_process(pod, power);
            self.start_pod_after(pod, 100 * MS, 3 * SECOND);
        }
        is_up
    }

    pub(super) fn transfer_to(&mut self, to: u8) -> bool {
        let leader = (0..self.pods.len() as u8).find(|pod| {
            self.process(*pod).and_then(|process| process.running()).is_some_and(|it| it.told.leads.is_some())
        });
        let Some(leader) = leader else { return false };
        self.with_process(leader, |world, process| {
            world.transfer(process, Some(world.name_of(to)), AdminCaller::Person)
        });
        true
    }

    pub(super) fn tell_node(
        &mut self,
        pod: u8,
        event: impl FnOnce(outrigger_core::types::Term) -> Event,
    ) -> bool {
        let Some(term) =
            self.process(pod).and_then(|process| process.running()).map(|it| it.node().glance().term)
        else {
            return false;
        };
        self.with_process(pod, |world, process| world.node_event(process, event(term)));
        true
    }

    /// Ends all faults.
    pub(super) fn heal(&mut self) {
        self.tell(None, || "everything is healed".to_owned(), 11);
        self.nemesis.is_over = true;
        self.nemesis.memory.episodes.clear();
        self.database.heal();
        self.links.cut.clear();
        self.links.lossy = Lossy::default();
        self.links.slow = (0, 0);
        self.operator.second_until = 0;
        self.operator.slow = (0, 0);
        for pod in 0..self.pods.len() as u8 {
            self.feel_disk(pod);
            let now = self.now;
            let Some(there) = self.pod_mut(pod) else { continue };
            let was_paused = there.paused_until > now;
            there.paused_until = 0;
            there.slow_disk = (0, 0);
            there.slow_applier = 0;
            there.without_quota_until = 0;
            there.drift = (0, 1_000);
            there.to_tear = 0;
            there.volume.disk.with_faults(|faults| {
                faults.stop_at = None;
                faults.failing_sync = false;
                faults.failing_read = false;
                faults.value_reads_time_out = false;
                faults.failing_value_call = None;
                faults.capacity = None;
            });
            let at = there.process.as_ref().map(|process| process.at);
            if let Some(at) = at.filter(|_| was_paused) {
                self.after(0, Happening::Process(at, Input::Resumes));
            }
        }
        self.upgrade_all();
    }
}

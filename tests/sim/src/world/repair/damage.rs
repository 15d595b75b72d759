//! Damages value files so that each value keeps one intact copy.
//!
//! That copy is on the value's *guardian*. Either the first pod guards all values, and the others may lose whole files, or the first three
//! guard a third each. A guardian keeps its volume and its membership until no member refers to a damaged file.

use std::collections::BTreeSet;

use outrigger_core::mvcc::StoredValue;
use outrigger_core::values::NO_FILE;
use outrigger_plan::founding::Founding;
use outrigger_storage::fs::FileSystem as _;

use super::LOST_KEY;
use super::checks::marked_view;
use super::scenario::LostKey;
use crate::random::Random;
use crate::schedule::{ValueCall, ValueFault};
use crate::world::event::Happening;
use crate::world::process::Running;
use crate::world::value_checks::value_file;
use crate::world::{MS, SECOND, Time, World};

const PURPOSE: u64 = 0xda3a;
/// A slow operator may act on an earlier size for this long.
const SCALED_WITHIN: Time = 30 * SECOND;

#[derive(Debug)]
pub(in crate::world) struct ValueDamage {
    pub(super) random: Random,
    /// The pods below this ordinal are the guardians.
    pub(in crate::world) guardians: u8,
    /// The number of the volume and the ID of each file that was damaged.
    pub(super) files: BTreeSet<(u64, u64)>,
    /// When `spec.replicas` last changed while one of the first three pods had no vote.
    pub(in crate::world) grown_at: Option<Time>,
    /// Whether [`LOST_KEY`] is in use.
    pub(in crate::world) may_lose: bool,
    pub(super) lost_key: LostKey,
}

impl ValueDamage {
    pub(in crate::world) fn new(seed: u64) -> Self {
        Self {
            random: Random::new(seed, PURPOSE),
            guardians: 0,
            files: BTreeSet::new(),
            grown_at: None,
            may_lose: false,
            lost_key: LostKey::default(),
        }
    }
}

impl World {
    /// Returns false if the fault had no effect.
    pub(in crate::world) fn value_fault(&mut self, number: usize, fault: ValueFault) -> bool {
        match fault {
            ValueFault::Scattered => self.scatter_damage(),
            ValueFault::LostFile { pod, stopped } | ValueFault::TruncatedFile { pod, stopped } => {
                self.damage_file(pod, matches!(fault, ValueFault::LostFile { .. }))
                    && (!stopped || self.crash(pod, false))
            }
            ValueFault::HungReads { pod, ms } => {
                let Some(process) = self.process(pod) else { return false };
                process.disk.with_faults(|faults| faults.value_reads_time_out = true);
                self.after(u64::from(ms) * MS, Happening::FaultEnds(number));
                true
            }
            ValueFault::UnappliedCopy => self.start_unapplied_scenario(),
            ValueFault::LastCopy | ValueFault::NoCopy => self.start_scenario(fault == ValueFault::NoCopy),
        }
    }

    pub(super) fn member_at(&self, pod: u8) -> Option<&Running> {
        self.process(pod)?.running()
    }

    /// Whether any value file of the pod's volume was ever damaged.
    pub(in crate::world) fn had_value_damage(&self, pod: u8) -> bool {
        let volume = self.disk_number(pod);
        self.damage.files.iter().any(|(damaged, _)| *damaged == volume)
    }

    /// Whether a fault explains that a value of this file cannot be read. A later process may reuse the ID of a deleted file.
    pub(super) fn is_damaged(&self, running: &Running, file: u64) -> bool {
        if file == NO_FILE {
            return !self.damage.files.is_empty();
        }
        let disk = &running.values.disk;
        self.damage.files.contains(&(self.disk_number(running.values.pod), file))
            && (disk.is_damaged(&value_file(file)) || !disk.exists(&value_file(file)).unwrap_or(false))
    }

    /// Whether the pod runs a member, and neither its state nor its snapshot has a value in such a file.
    fn avoids(&self, pod: u8, is_bad: impl Fn(&Running, u64) -> bool) -> bool {
        let Some(running) = self.member_at(pod) else { return false };
        let Ok(marked) = running.values.disk.undisturbed(|disk| marked_view(running, disk)) else {
            return false;
        };
        let mut values = running.view.stored_values().chain(marked.stored_values());
        !values.any(|value| is_bad(running, value.file) && value.id().key != LOST_KEY)
    }

    /// Whether this pod may have the only intact copy of a value.
    pub(in crate::world) fn is_guardian(&mut self, pod: u8) -> bool {
        let mut wanted = (0..).zip(&self.pods).filter(|(_, there)| there.wanted);
        if pod < self.damage.guardians
            && wanted.all(|(pod, _)| self.avoids(pod, |it, file| self.is_damaged(it, file)))
        {
            self.damage.guardians = 0;
        }
        pod < self.damage.guardians
    }

    /// Chooses this many guardians, unless earlier damage has some. Returns whether they can guard more.
    pub(super) fn choose_guardians(&mut self, count: u8) -> bool {
        let count = if self.is_guardian(0) { self.damage.guardians } else { count };
        let conf = self.known.formed.and_then(|cluster| self.known.configurations.get(&cluster));
        let is_fit = |pod| {
            self.member_at(pod).zip(conf).is_some_and(|(it, (_, conf))| conf.voters.contains(&it.own.id))
                && !self.has_rotten(pod)
                && self.avoids(pod, |_, file| file == NO_FILE)
        };
        let is_ready = matches!(self.operator.register, Founding::Latched(_))
            && self.first_without_vote(self.operator.replicas) >= count
            && self.damage.grown_at.is_none_or(|at| at + SCALED_WITHIN < self.now)
            && (0..count).all(is_fit);
        if is_ready {
            self.damage.guardians = count;
            for pod in self.pods.iter().take(count.into()) {
                pod.volume.disk.with_faults(|faults| {
                    faults.failing_value_call.take_if(|call| *call == ValueCall::Read);
                });
            }
        }
        is_ready
    }

    pub(super) fn guardian_of(&self, value: StoredValue<'_>) -> u8 {
        (value.extent.crc % u32::from(self.damage.guardians.max(1))) as u8
    }

    /// The revision up to which each guardian has the values, in its snapshot or in its WAL. It need not have applied them.
    fn guarded_revisions(&self) -> Vec<i64> {
        let revision = |it: &Running| {
            it.values.disk.undisturbed(|disk| {
                let marked = marked_view(it, disk).map_or(0, |view| view.revision().0);
                marked.max(self.logged_revision(it).unwrap_or(0))
            })
        };
        (0..self.damage.guardians).map(|pod| self.member_at(pod).map_or(0, revision)).collect()
    }

    /// The revision after the last committed entry in the member's WAL. The member may not know that it is committed.
    fn logged_revision(&self, running: &Running) -> Option<i64> {
        let truth = self.replays.applier(running.cluster)?;
        let index = running.reader.last_index().min(truth.applied());
        let term = running.reader.read(index..index.next(), 0).ok()?.pop()?.term;
        let (_, _, _, commit, _) = running.node().indexes();
        let is_committed =
            term == truth.applied_term() || (index <= commit && running.node().log_term(index) == Some(term));
        Some(self.replays.revision_at(running.cluster, index).filter(|_| is_committed)?.0)
    }

    fn is_guarded_elsewhere(&self, pod: u8, value: StoredValue<'_>, revisions: &[i64]) -> bool {
        let guardian = self.guardian_of(value);
        guardian != pod && revisions.get(usize::from(guardian)) >= Some(&value.id().revision)
    }

    /// Damages each chosen value of a member, by a flipped bit or by `EIO`. The member learns of it only from a read.
    pub(super) fn damage_values(
        &mut self,
        pod: u8,
        mut is_chosen: impl FnMut(StoredValue<'_>, &mut Random) -> bool,
    ) -> bool {
        let Some(running) = self.member_at(pod) else { return false };
        let (view, disk, mut has_damaged) = (running.view.clone(), running.values.disk.clone(), false);
        let revisions = self.guarded_revisions();
        for value in view.stored_values() {
            let is_allowed = (value.id().key == LOST_KEY && !self.nemesis.is_over)
                || self.is_guarded_elsewhere(pod, value, &revisions);
            let random = &mut self.damage.random;
            if !is_allowed || !is_chosen(value, random) {
                continue;
            }
            let (path, end) = (value_file(value.file), value.extent.end());
            let offset = random.within(value.extent.offset.into(), end) as usize;
            let is_done = match random.chance(400) {
                true => disk.flip(&path, offset, random.below(8) as u8),
                false => disk.fail_reads(&path, offset..end as usize),
            };
            if is_done {
                has_damaged = true;
                self.damage.files.insert((self.disk_number(pod), value.file));
                self.tell(
                    None,
                    || format!("orders-{pod}: {:?} in file {} is damaged", value.id(), value.file),
                    15,
                );
            }
        }
        has_damaged
    }

    /// Damages a few values of one member.
    pub(in crate::world) fn damage_some_values(&mut self, pod: u8) -> bool {
        self.choose_guardians(if pod == 0 { 3 } else { 1 })
            && self.damage_values(pod, |_, random| random.chance(100))
    }

    pub(super) fn scatter_damage(&mut self) -> bool {
        let (pods, share) = (0..self.pods.len() as u8, self.damage.random.within(100, 1_200) as u32);
        self.choose_guardians(3)
            && pods.filter(|pod| self.damage_values(*pod, |_, random| random.chance(share))).count() > 0
    }

    fn damage_file(&mut self, pod: u8, is_lost: bool) -> bool {
        if !self.choose_guardians(1) || pod < self.damage.guardians {
            return false;
        }
        let Some(running) = self.member_at(pod) else { return false };
        let (view, disk) = (running.view.clone(), running.values.disk.clone());
        let values: Vec<_> = view.stored_values().collect();
        let Some(&StoredValue { file, extent, .. }) = self.damage.random.pick(&values) else { return false };
        let len = self.damage.random.within(0, extent.end()) as usize;
        let revisions = self.guarded_revisions();
        let is_done = values
            .iter()
            .all(|value| value.file != file || self.is_guarded_elsewhere(pod, *value, &revisions))
            && if is_lost { disk.lose(&value_file(file)) } else { disk.truncate(&value_file(file), len) };
        if is_done {
            self.damage.files.insert((self.disk_number(pod), file));
            self.tell(None, || format!("orders-{pod}: file {file} is damaged"), 15);
        }
        is_done
    }
}

//! Aims damage, transactions, restarts and partitions at one value. Independent faults almost never meet like that.

use std::collections::BTreeSet;

use bytes::Bytes;
use outrigger_core::auth::Principal;
use outrigger_core::event::Event;
use outrigger_core::mvcc::{
    Command, Compact, Compare, CompareResult, CompareTarget, DeclareLoss, KeyRange, KvOp, Put, Txn, TxnOp,
    TxnOperation, View,
};
use outrigger_core::types::Index;
use outrigger_shell::repair::{Remedy, Standing, Waiting};
use outrigger_storage::fs::FileSystem as _;
use outrigger_storage::snapshot_store::snapshot_dir;

use super::proposal;
use crate::history::ValueId;
use crate::schedule::Kind;
use crate::world::end::Ending;
use crate::world::event::Happening;
use crate::world::process::{Life, Running};
use crate::world::value_checks::value_file;
use crate::world::{MS, SECOND, Time, World, pods};

/// The only key whose values have no guardian.
pub(in crate::world) const LOST_KEY: &str = "t1";
const GUARDED_KEY: &str = "t0";
/// Transactions write this key.
const RESULT_KEY: &str = "t2";
/// Only the largest cache takes a value of this size.
const VALUE_BYTES: usize = 2_100;
/// With a leader, a proposed decision is committed or gone after this time.
const DECIDED_WITHIN: Time = 10 * SECOND;

/// What has happened to [`LOST_KEY`].
#[derive(Debug, Default)]
pub(super) struct LostKey {
    values: BTreeSet<ValueId>,
    last_proposed_decision: Time,
}

#[derive(Clone, Copy, Debug)]
pub(in crate::world) enum Step {
    Write(&'static str, ValueId),
    /// A command needs the key's value, which it expects to be this one.
    Use(&'static str, ValueId),
    /// A write that depends on whether a transaction has written since the key's value.
    Follow(&'static str),
    Compact,
    /// After a snapshot, the WAL no longer has the value.
    SnapshotAll,
    /// Damages the current value on every member but its guardian.
    Damage(&'static str),
    IsolateGuardian,
    Isolate(u8),
    Kill(u8),
    /// The pod's reads no longer fail with `EIO`.
    Recover(u8),
    /// A person replaces the volumes that the operator keeps for their copies.
    ReplaceFaulted,
    /// A copy of the value that the pod waits for turns up.
    ReturnCopy(u8),
    /// The pod restarts without its hold for this entry.
    LiftHold(u8, Index),
}

impl Step {
    /// Whether it ends with the faults. The others help a cluster that waits for a value.
    pub(in crate::world) const fn is_fault(self) -> bool {
        !matches!(self, Self::ReplaceFaulted | Self::ReturnCopy(_) | Self::LiftHold(..))
    }
}

/// Whether a command's outcome may depend on the value of [`LOST_KEY`].
pub(in crate::world) fn needs_lost_key(command: &Command) -> bool {
    matches!(&command.op, Some(KvOp::Put(put)) if put.ignore_value && put.key == LOST_KEY)
        || matches!(&command.op, Some(KvOp::Txn(txn)) if txn.compare.iter().any(|it| it.range.key == LOST_KEY))
}

fn is_held(running: &Running) -> bool {
    matches!(
        running.repairs.network().board.findings().waiting,
        Some(Waiting { standing: Standing::Held(_), .. })
    )
}

fn only(key: &'static str) -> KeyRange {
    KeyRange { key: key.into(), end: Bytes::new() }
}

fn needing(key: &'static str, value: ValueId, draw: usize) -> KvOp {
    let (result, given) = match draw {
        0 => return KvOp::Put(Put { key: key.into(), ignore_value: true, ..Put::default() }),
        1 => (CompareResult::Equal, value),
        _ => (CompareResult::Greater, ValueId(0)),
    };
    write_if(key, result, CompareTarget::Value(given.to_bytes(VALUE_BYTES)))
}

fn write_if(key: &'static str, result: CompareResult, target: CompareTarget) -> KvOp {
    let write = TxnOp::Put(Put { key: RESULT_KEY.into(), ..Put::default() });
    KvOp::Txn(Txn {
        compare: vec![Compare { range: only(key), result: result as i32, target: Some(target) }],
        success: vec![TxnOperation { op: Some(write) }],
        failure: Vec::new(),
    })
}

impl World {
    pub(super) fn start_scenario(&mut self, is_lost: bool) -> bool {
        if self.known.formed.is_none() {
            return false;
        }
        self.damage.may_lose |= is_lost;
        let (key, value) = (if is_lost { LOST_KEY } else { GUARDED_KEY }, ValueId(self.now));
        let (random, pods) = (&mut self.damage.random, self.pods.len());
        let mut steps = vec![(0, Step::Write(key, value)), (1_500, Step::Damage(key))];
        if random.chance(800) {
            steps.push((400, Step::SnapshotAll));
        } else {
            // The later values push this one out of its file's buffer, while the WAL still has it.
            steps.push((1_400, Step::Write(key, value)));
            steps.extend([(1_430, Step::Write(RESULT_KEY, value)); 3]);
        }
        steps.extend((!is_lost && random.chance(400)).then_some((1_501, Step::IsolateGuardian)));
        if random.chance(400) {
            // The WAL replay needs the value, which the peers may have compacted.
            steps.push((1_000, Step::Use(key, value)));
            steps.extend([1_100, 1_200].map(|ms| (ms, Step::Follow(key))));
            if random.chance(500) {
                steps.extend([(1_510, Step::Write(key, ValueId(value.0 + 1))), (1_600, Step::Compact)]);
            }
            let share = if random.chance(500) { 1_000 } else { 400 };
            steps
                .extend((0..pods as u8).filter(|_| random.chance(share)).map(|pod| (1_700, Step::Kill(pod))));
        } else {
            steps.extend([(1_510, Step::Use(key, value)), (1_550, Step::Follow(key))]);
        }
        steps.push((random.within(1_500, 8_000), Step::Use(key, value)));
        steps.push((random.within(2_000, 20_000), Step::Recover(random.below(pods) as u8)));
        for (ms, step) in steps {
            self.after(ms * MS, Happening::Scenario(step));
        }
        true
    }

    /// Between a hold and its decision, a member is cut off or restarts, and its copy may become readable again.
    pub(super) fn may_disturb_wait(&mut self, waiting: Option<Waiting>, decision: Option<&DeclareLoss>) {
        if decision.is_some() {
            self.damage.lost_key.last_proposed_decision = self.now;
        }
        let random = &mut self.damage.random;
        let is_held = matches!(waiting, Some(Waiting { standing: Standing::Held(_), .. }));
        if !is_held || !random.chance(if decision.is_some() { 500 } else { 100 }) {
            return;
        }
        let pod = random.below(self.pods.len()) as u8;
        for (per_mille, step) in
            [(800, Step::Recover(pod)), (800, Step::Isolate(pod)), (500, Step::Kill(pod))]
        {
            if self.damage.random.chance(per_mille) {
                self.after(0, Happening::Scenario(step));
            }
        }
    }

    /// A person runs `lost confirm`: at any time while faults go on, and afterwards only if a member is unreachable or the entry orders values.
    ///
    /// If it is refused, a copy turns up later, so that the run can go on with the same cluster.
    pub(super) fn may_confirm(&mut self, running: &Running) {
        let Some(blocked) = running.applier.blocked() else { return };
        let board = &running.repairs.network().board;
        let is_due = match self.nemesis.is_over {
            true => !blocked.is_decided_by_checksums || !board.findings().silent.is_empty(),
            false => self.damage.random.chance(100),
        };
        if !is_due || blocked.value.as_ref().is_some_and(|id| id.key != LOST_KEY) {
            return;
        }
        board.confirm();
        // The person does not give up a value that an unreachable guardian has.
        board.findings().are_values_confirmed &= self.damage.guardians == 0;
        let pod = running.values.pod;
        if board.findings().remedy == Some(Remedy::Restore) {
            self.coverage.note("confirmation refused");
            self.after(2 * SECOND, Happening::Scenario(Step::ReturnCopy(pod)));
            if self.nemesis.is_over {
                self.after(2 * SECOND, Happening::Scenario(Step::LiftHold(pod, blocked.index)));
            }
        }
        if self.nemesis.is_over && !blocked.is_decided_by_checksums {
            self.after(0, Happening::Scenario(Step::ReplaceFaulted));
        }
    }

    pub(in crate::world) fn scenario_step(&mut self, step: Step) {
        self.tell(None, || format!("scenario: {step:?}"), 16);
        let pods = 0..self.pods.len() as u8;
        match step {
            Step::Write(key, value) => {
                self.damage.lost_key.values.extend((key == LOST_KEY).then_some(value));
                self.propose_anywhere(|_| {
                    KvOp::Put(Put { key: key.into(), value: value.to_bytes(VALUE_BYTES), ..Put::default() })
                });
            }
            Step::Use(key, value) => {
                let draw = self.damage.random.below(3);
                self.propose_anywhere(|_| needing(key, value, draw));
            }
            Step::Follow(key) => self.propose_anywhere(|view| {
                let versions = view.stored_values().map(|value| value.id()).filter(|id| id.key == key);
                let written = versions.map(|id| id.revision).max().unwrap_or(0);
                write_if(RESULT_KEY, CompareResult::Greater, CompareTarget::ModRevision(written))
            }),
            Step::ReturnCopy(pod) => self.return_copy(pod),
            Step::LiftHold(pod, index) => self.lift_hold(pod, index),
            Step::Compact => {
                self.propose_anywhere(|view| KvOp::Compact(Compact { revision: view.revision().0 }))
            }
            Step::SnapshotAll => {
                pods.for_each(|pod| {
                    self.with_process(pod, |world, process| world.node_event(process, Event::SnapshotDue))
                });
            }
            Step::Damage(key) if key == LOST_KEY || self.choose_guardians(1) => {
                for pod in pods {
                    let Some(view) = self.member_at(pod).map(|it| it.view.clone()) else { continue };
                    self.damage_values(pod, |value, _| {
                        value.id().key == key && view.live_value(&value.id()).is_some()
                    });
                }
            }
            Step::Damage(_) => {}
            Step::ReplaceFaulted => pods.for_each(|pod| self.replace_if_faulted(pod)),
            Step::IsolateGuardian => {
                let value = self
                    .member_at(0)
                    .and_then(|it| it.view.stored_values().filter(|it| it.id().key == GUARDED_KEY).last());
                self.scenario_step(Step::Isolate(value.map_or(0, |value| self.guardian_of(value))));
            }
            Step::Isolate(pod) => {
                let ms = (self.damage.random.within(SECOND, 7 * SECOND) / MS) as u32;
                self.for_a_while(&Kind::Partition { side: vec![pod], ms });
            }
            Step::Kill(pod) => {
                let power = self.damage.random.chance(500);
                self.crash(pod, power);
            }
            Step::Recover(pod) => {
                let Some(volume) = self.pod(pod).map(|pod| &pod.volume) else { return };
                for (_, file) in self.damage.files.iter().filter(|(number, _)| *number == volume.number) {
                    volume.disk.heal(&value_file(*file));
                }
            }
        }
    }

    fn return_copy(&mut self, pod: u8) {
        let Some(at) = self.process(pod).map(|process| process.at) else { return };
        let ending = self.unless_values_fail(at, |world| {
            world.write_copy(pod);
            Ending::GoesOn
        });
        if !matches!(ending, Ending::GoesOn) {
            self.crash(pod, false);
        }
    }

    fn write_copy(&mut self, pod: u8) {
        let Some(running) = self.member_at(pod) else { return };
        let Some(id) = running.applier.blocked().and_then(|blocked| blocked.value.as_ref()) else { return };
        let mut copies = self.damage.lost_key.values.iter().map(|value| value.to_bytes(VALUE_BYTES));
        let Some((value, copy)) = running.view.live_value(id).zip(copies.find(|copy| id.matches(copy)))
        else {
            return;
        };
        if running.snapshots.store().values().repair(value.file, value.reference(), &copy) {
            self.coverage.note("copy returned after a refusal");
        }
    }

    /// No copy helps once every remaining member holds the entry. A real cluster is then restored, which the checks of this run could not follow.
    fn lift_hold(&mut self, pod: u8, index: Index) {
        let Some(running) = self.member_at(pod) else { return };
        let is_settled = running.node().glance().leader.is_some()
            && self.damage.lost_key.last_proposed_decision + DECIDED_WITHIN < self.now;
        let mut members = (0..self.pods.len() as u8).filter_map(|pod| self.member_at(pod));
        let may_apply =
            |it: &Running| it.view_index >= index || it.applier.blocked().is_some() && !is_held(it);
        if !is_settled || !is_held(running) || members.any(may_apply) {
            return;
        }
        let (disk, dir) = (running.values.disk.clone(), snapshot_dir(&pods::data_dir()));
        if disk
            .remove_file(&dir.join(format!("hold-{:020}", index.0)))
            .and_then(|()| disk.sync_dir(&dir))
            .is_ok()
        {
            self.coverage.note("hold lifted");
            self.crash(pod, false);
        }
    }

    fn replace_if_faulted(&mut self, pod: u8) {
        if self.pod(pod).is_some_and(|it| it.unreadable.is_some())
            || self.process(pod).is_some_and(|it| matches!(it.life, Life::Faulted { .. }))
        {
            self.replace_volume(pod);
        }
    }

    fn propose_anywhere(&mut self, op: impl FnOnce(&View) -> KvOp) {
        let pod = self.damage.random.pick(&self.operator.pods()).copied().unwrap_or(0);
        let Some(running) = self.member_at(pod) else { return };
        let command = Command::by(op(&running.view), self.schedule.auth.then(Principal::internal));
        if command.needs() <= running.own.level {
            self.with_process(pod, |world, process| world.node_inputs(process, [proposal(command)]));
        }
    }
}

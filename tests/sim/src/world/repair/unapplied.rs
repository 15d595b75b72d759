//! Leaves a value's only copy in an entry that the first pod has not applied, and makes that pod need a snapshot.

use outrigger_core::auth::Principal;
use outrigger_core::event::Event;
use outrigger_core::mvcc::{Command, KvOp, Put, Txn, TxnOp, TxnOperation};

use super::proposal;
use crate::history::ValueId;
use crate::schedule::Kind;
use crate::world::event::Happening;
use crate::world::{MS, World};

const KEY: &str = "t3";
const FILLER_KEY: &str = "t4";
/// Only the largest cache takes a value of this size. Four of them exceed the log that is kept for late followers.
const VALUE_BYTES: usize = 2_100;
const GUARDIAN: u8 = 0;
/// It takes the writes.
const WRITER: u8 = 1;

#[derive(Clone, Copy, Debug)]
pub(in crate::world) enum UnappliedStep {
    StopApplier,
    Write(&'static str),
    Isolate,
    SnapshotOthers,
    /// Damages the value on the other members.
    Damage,
    /// After the restart, the guardian may not know that the entry is committed.
    Kill,
}

impl World {
    pub(super) fn start_unapplied_scenario(&mut self) -> bool {
        if self.first_without_vote(self.operator.replicas) < 3 || !self.choose_guardians(1) {
            return false;
        }
        if self.member_at(GUARDIAN).is_some_and(|it| it.told.leads.is_some()) {
            self.transfer_to(WRITER);
        }
        let random = &mut self.damage.random;
        let mut steps = vec![
            (300, UnappliedStep::StopApplier),
            (310, UnappliedStep::Write(KEY)),
            // An early partition may let the entry through, but not its commit index.
            (310 + if random.chance(500) { random.within(1, 8) } else { 150 }, UnappliedStep::Isolate),
            (1_000, UnappliedStep::SnapshotOthers),
            (1_500, UnappliedStep::Damage),
        ];
        steps.extend([(600, UnappliedStep::Write(FILLER_KEY)); 4]);
        steps.extend(random.chance(400).then_some((1_600, UnappliedStep::Kill)));
        for (ms, step) in steps {
            self.after(ms * MS, Happening::Unapplied(step));
        }
        true
    }

    pub(in crate::world) fn unapplied_step(&mut self, step: UnappliedStep) {
        if self.nemesis.is_over {
            return;
        }
        self.tell(None, || format!("scenario: {step:?}"), 16);
        let others = WRITER..self.pods.len() as u8;
        match step {
            UnappliedStep::StopApplier => {
                let ms = self.damage.random.within(2_000, 9_000) as u32;
                self.for_a_while(&Kind::SlowApplier { pod: GUARDIAN, ms });
            }
            UnappliedStep::Write(key) => self.write_large_value(key),
            UnappliedStep::Isolate => {
                self.for_a_while(&Kind::Partition { side: vec![GUARDIAN], ms: 2_000 });
            }
            UnappliedStep::SnapshotOthers => others.for_each(|pod| {
                self.tell_node(pod, |_| Event::SnapshotDue);
            }),
            UnappliedStep::Damage if self.choose_guardians(1) => others.for_each(|pod| {
                self.damage_values(pod, |value, _| value.id().key == KEY);
            }),
            UnappliedStep::Damage => {}
            UnappliedStep::Kill => {
                let power = self.damage.random.chance(500);
                self.crash(GUARDIAN, power);
            }
        }
    }

    fn write_large_value(&mut self, key: &'static str) {
        // The checksum decides which of up to three guardians a value has.
        let mut values = std::iter::repeat_with(|| ValueId(self.damage.random.id()).to_bytes(VALUE_BYTES));
        let value = values.find(|value| crc32c::crc32c(value) % 3 == u32::from(GUARDIAN)).unwrap_or_default();
        let put = Put { key: key.into(), value, ..Put::default() };
        let op = if self.damage.random.chance(500) {
            KvOp::Put(put)
        } else {
            KvOp::Txn(Txn { success: vec![TxnOperation { op: Some(TxnOp::Put(put)) }], ..Txn::default() })
        };
        let command = Command::by(op, self.schedule.auth.then(Principal::internal));
        if self.member_at(WRITER).is_some_and(|it| command.needs() <= it.own.level) {
            self.with_process(WRITER, |world, process| world.node_inputs(process, [proposal(command)]));
        }
    }
}

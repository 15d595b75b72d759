//! Sessions that compete for one lock, in short rounds of calls, cancellations and releases on any members.
//!
//! `driver` runs each call on its member. No session renews its lease, so every key is deleted in the end.

mod driver;

use std::collections::BTreeMap;

use bytes::Bytes;
use outrigger_core::applier::{ApplyItem, ApplyKind};
use outrigger_core::lock::{self, Call, Entry, Queue};
use outrigger_core::mvcc::{self, Command, EventKind, KvOp, LeaseGrant, LeaseRevoke};
use outrigger_core::types::{ClusterId, LeaseId, Revision};

use super::end::Ending;
use super::event::Happening;
use super::process::{NodeInput, Process};
use super::{MS, SECOND, Time, World, apps, users};
use crate::observation::{LockFact, Locked, Observation};
use crate::random::Random;

const PURPOSE: u64 = 0x10c4;
/// The sessions' client number. The number of a request is a ticket of `driver`, or 0 if nobody waits for the response.
pub(super) const CALLER: usize = apps::CALLER - 5;
const NAME: &[u8] = b"lock";
/// The sessions' leases have higher IDs than all others.
const FIRST_LEASE: i64 = 1 << 32;
const TTL_SECONDS: i64 = 4;
const LONGEST_BETWEEN_ROUNDS: Time = 60 * SECOND;
/// The calls of a round are made within this time, and most end within twice as much.
const ROUND: Time = 60 * MS;
/// Every call is canceled after this time at the latest.
const PATIENCE: Time = 8 * SECOND;
/// A settled cluster grants a lease or a free lock within this time. It is shorter than the TTL, so no expiry can help.
const GRANTED_WITHIN: Time = 3 * SECOND;

#[derive(Debug)]
pub(super) enum Event {
    Round,
    Call {
        lease: i64,
    },
    Cancel {
        call: u64,
    },
    /// A command whose response nobody waits for.
    Propose(Box<KvOp>),
    /// The task of the call with this ticket runs again.
    Resume {
        ticket: u64,
        with: Box<driver::Resumed>,
    },
}

#[derive(Debug)]
pub(super) struct Locks {
    random: Random,
    calls: BTreeMap<u64, driver::Task>,
    last_ticket: u64,
    last_lease: i64,
    /// The lease of the session that was granted the lock last.
    granted: i64,
    /// Whether holders keep the lock until [`World::check_locks`] releases it.
    is_checked: bool,
}

impl Locks {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            random: Random::new(seed, PURPOSE),
            calls: BTreeMap::new(),
            last_ticket: 0,
            last_lease: FIRST_LEASE,
            granted: 0,
            is_checked: false,
        }
    }

    fn next_lease(&mut self) -> i64 {
        self.last_lease += 1;
        self.last_lease
    }
}

fn grant(id: i64) -> KvOp {
    KvOp::LeaseGrant(LeaseGrant { id, ttl_seconds: TTL_SECONDS })
}

impl World {
    pub(super) fn start_locks(&mut self) {
        self.lock_event_within(LONGEST_BETWEEN_ROUNDS, Event::Round);
    }

    fn lock_event_within(&mut self, longest: Time, event: Event) {
        let delay = self.locks.random.within(0, longest);
        self.after(delay, Happening::Locks(event));
    }

    pub(super) fn lock_event(&mut self, event: Event) {
        match event {
            Event::Round => self.lock_round(),
            Event::Call { lease } => {
                let pod = self.pod_for_locks();
                let value = self.locks.random.chance(500).then(|| Bytes::from_static(b"v"));
                let Some(call) = self.start_lock_call(pod, lease, value) else { return };
                let longest = if self.locks.random.chance(500) { 2 * ROUND } else { PATIENCE };
                self.lock_event_within(longest, Event::Cancel { call });
            }
            Event::Cancel { call } => self.cancel_lock_call(call),
            Event::Propose(op) => {
                let pod = self.pod_for_locks();
                self.propose_at(pod, *op);
            }
            Event::Resume { ticket, with } => self.resume_lock_call(ticket, with),
        }
    }

    fn pod_for_locks(&mut self) -> u8 {
        self.locks.random.pick(&self.operator.pods()).copied().unwrap_or(0)
    }

    /// An owner calls first. Then one session makes several calls, and sometimes a rival makes one.
    fn lock_round(&mut self) {
        if self.now >= u64::from(self.schedule.seconds) * SECOND {
            return;
        }
        let sessions = [1, self.locks.random.within(2, 5), self.locks.random.within(0, 2)];
        for (position, calls) in sessions.into_iter().enumerate().filter(|(_, calls)| *calls > 0) {
            let (lease, pod) = (self.locks.next_lease(), self.pod_for_locks());
            self.propose_at(pod, grant(lease));
            for _ in 0..calls {
                let delay = if position == 0 { 0 } else { self.locks.random.within(0, ROUND) };
                self.after(ROUND + delay, Happening::Locks(Event::Call { lease }));
            }
            if self.locks.random.chance(100) {
                let revoke = KvOp::LeaseRevoke(LeaseRevoke { id: lease });
                self.lock_event_within(4 * ROUND, Event::Propose(Box::new(revoke)));
            }
        }
        self.lock_event_within(LONGEST_BETWEEN_ROUNDS, Event::Round);
    }

    fn start_lock_call(&mut self, pod: u8, lease: i64, value: Option<Bytes>) -> Option<u64> {
        self.spawn_lock_call(pod, lease, Call::new(Queue::of(NAME), lease, value))
    }

    /// A holder unlocks, resigns, or lets its lease expire.
    fn lock_granted(&mut self, lease: i64, entry: Entry) {
        self.locks.granted = lease;
        let release = match self.locks.random.below(10) {
            _ if self.locks.is_checked => return,
            0 => return,
            1..=5 => lock::unlock(entry.key),
            _ => lock::resign(entry.key, entry.created),
        };
        self.lock_event_within(2 * ROUND, Event::Propose(Box::new(release)));
    }

    fn propose_at(&mut self, pod: u8, op: KvOp) {
        self.with_process(pod, |world, process| world.propose_for_lock(process, op, 0));
    }

    fn propose_for_lock(&mut self, process: &mut Process, op: KvOp, ticket: u64) -> Ending {
        let principal = process.running().and_then(|running| users::root(running.view.auth()));
        let command = Command::by(op, principal).encode_to_bytes();
        self.node_inputs(process, [NodeInput::Propose { command, caller: (CALLER, ticket) }])
    }

    /// Tells the invariants what a committed entry does to the sessions' keys.
    pub(super) fn see_locks(&mut self, cluster: ClusterId, item: &ApplyItem, events: &[mvcc::Event]) {
        for event in events.iter().filter(|event| event.key().starts_with(NAME)) {
            let (after, before) = event.pairs();
            let created = Revision(before.as_ref().unwrap_or(&after).create_revision());
            let what = match event.kind() {
                EventKind::Put if created == event.revision() => LockFact::Created,
                EventKind::Put => LockFact::Rewritten,
                EventKind::Delete if is_release(item, event.key(), created) => LockFact::Released,
                EventKind::Delete => {
                    self.coverage.note("lock key deleted by a canceled call");
                    LockFact::Deleted
                }
            };
            self.observe(cluster, &Observation::Locked(Locked { created, what }));
        }
    }

    /// Checks that every call has ended, and that the lock passes from a session on each member to one that waits on the next.
    pub(super) fn check_locks(&mut self) {
        // The other clients' last requests could fill a small limit of pending requests.
        self.run_until(self.now + SECOND);
        self.forget_dead_lock_calls();
        self.expect_of_locks("a canceled call has not ended", |world| world.locks.calls.is_empty());
        self.locks.is_checked = true;
        let mut holder = None;
        for pod in self.operator.pods() {
            let lease = self.locks.next_lease();
            let key = Queue::of(NAME).key(lease);
            let leases = |world: &Self| Some(world.process(pod)?.running()?.view.leases().clone());
            self.propose_at(pod, grant(lease));
            self.expect_of_locks("a lease was not granted", |world| {
                leases(world).is_some_and(|leases| leases.get(LeaseId(lease)).is_some())
            });
            self.start_lock_call(pod, lease, None);
            if let Some(held) = holder.replace(key) {
                let waits = |world: &Self| world.locks.calls.values().any(driver::Task::is_waiting);
                self.expect_of_locks("a call does not wait for the holder", waits);
                self.propose_at(pod, lock::unlock(held));
            }
            self.expect_of_locks("a free lock was not granted", |world| world.locks.granted == lease);
        }
    }

    fn expect_of_locks(&mut self, otherwise: &str, holds: impl Fn(&Self) -> bool) {
        let end = self.now + GRANTED_WITHIN;
        while self.violation.is_none() && !holds(self) {
            if self.now >= end {
                let what = format!("{otherwise}: {:?}; {}", self.locks.calls, self.all_shown());
                self.broken("a settled cluster passes a lock on", what);
            }
            self.run_until(self.now + 10 * MS);
        }
    }
}

/// Whether the entry is an unlock, a resignation or the end of a lease.
fn is_release(item: &ApplyItem, key: &[u8], created: Revision) -> bool {
    let ApplyKind::Command { command, .. } = &item.kind else {
        return matches!(item.kind, ApplyKind::Expiry(_));
    };
    let key = Bytes::copy_from_slice(key);
    Command::from_bytes(command).and_then(|command| command.op).is_some_and(|op| {
        matches!(op, KvOp::LeaseRevoke(_))
            || [lock::unlock(key.clone()), lock::resign(key, created)].contains(&op)
    })
}

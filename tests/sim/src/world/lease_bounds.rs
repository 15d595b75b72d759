//! Both bounds of a lease during a lasting fault: one that is renewed never expires, and one that is not ends on time.

use std::collections::BTreeMap;

use outrigger_core::error::Refusal;
use outrigger_core::lease::{LeaseChange, LeaseRequest};
use outrigger_core::mvcc::{KvOp, LeaseGrant};
use outrigger_core::types::{LeaseId, Term};
use outrigger_shell::callers::Answer;

use super::process::{NodeInput, WorldCallers};
use super::{ELECTION_TICKS, MS, SECOND, TICK, Time, World, apps};

const CALLER: usize = apps::CALLER - 6;
/// The shortest TTL that the API grants with the default election timeout.
const TTL_SECONDS: i64 = 2;
/// etcd's client waits for a third of the TTL, and checks twice a second whether a keepalive is due.
const RENEW_EVERY: Time = SECOND;
const ELECTION_TIMEOUT: Time = ELECTION_TICKS as Time * TICK;
/// The lease of a pod's client has this ID plus the pod's number.
const FIRST_RENEWED: i64 = 1 << 21;
const FIRST_ABANDONED: i64 = FIRST_RENEWED + 100;

#[derive(Debug, Default)]
pub(super) struct LeaseBounds {
    /// By pod, when its client sends the next keepalive. `None` until its grant is committed.
    renewed: BTreeMap<u8, Option<Time>>,
    grants: i64,
    /// When the TTL of each abandoned lease is over.
    abandoned: BTreeMap<LeaseId, Time>,
}

impl World {
    /// Grants a lease to a client of each of these pods. Unlike the probes' shared lease, no other member renews it.
    pub(super) fn start_lease_bounds(&mut self, pods: &[u8]) {
        self.lease_bounds.renewed = pods.iter().map(|pod| (*pod, None)).collect();
        self.lease_bounds.abandoned.clear();
        for &pod in pods {
            self.grant_probe(pod, FIRST_RENEWED + i64::from(pod));
        }
    }

    fn grant_probe(&mut self, pod: u8, id: i64) {
        let grant = KvOp::LeaseGrant(LeaseGrant { id, ttl_seconds: TTL_SECONDS });
        self.send_to(pod, [self.probe(grant)]);
    }

    /// Sends the keepalives that are due, and grants a lease that nobody renews.
    pub(super) fn use_leases(&mut self) {
        let now = self.now;
        let mut due = Vec::new();
        for (pod, next) in &mut self.lease_bounds.renewed {
            if next.is_some_and(|next| next <= now) {
                *next = Some(now + RENEW_EVERY);
                due.push(*pod);
            }
        }
        for pod in due {
            let request = LeaseRequest { id: LeaseId(FIRST_RENEWED + i64::from(pod)), renews: true };
            self.send_to(pod, [NodeInput::Lease { request, caller: (CALLER, now) }]);
        }
        if let Some(&pod) = self.lease_bounds.renewed.keys().next() {
            self.lease_bounds.grants += 1;
            self.grant_probe(pod, FIRST_ABANDONED + self.lease_bounds.grants);
        }
    }

    /// Checks the response to one of these keepalives; returns any other response.
    pub(super) fn take_keepalive(
        &mut self,
        pod: u8,
        answer: Answer<WorldCallers>,
    ) -> Option<Answer<WorldCallers>> {
        let Answer::Lease((CALLER, _), outcome) = &answer else { return Some(answer) };
        if *outcome == Err(Refusal::TooManyRequests) {
            // Some runs allow only eight pending requests. The client was told that its lease is not renewed, and gives it up.
            self.lease_bounds.renewed.remove(&pod);
        } else if *outcome == Ok(None) && self.lease_bounds.renewed.contains_key(&pod) {
            let what = format!("orders-{pod} no longer finds its client's lease; {}", self.all_shown());
            self.broken("a lease that is renewed does not expire", what);
        }
        None
    }

    /// Follows the committed log.
    pub(super) fn see_bounded_lease(&mut self, change: &LeaseChange) {
        let bounds = &mut self.lease_bounds;
        match change {
            LeaseChange::Granted(lease)
                if (FIRST_ABANDONED..=FIRST_ABANDONED + bounds.grants).contains(&lease.id.0) =>
            {
                bounds.abandoned.insert(lease.id, self.now + TTL_SECONDS.unsigned_abs() * SECOND);
            }
            LeaseChange::Granted(lease) => {
                let pod = u8::try_from(lease.id.0.saturating_sub(FIRST_RENEWED)).ok();
                if let Some(next) = pod.and_then(|pod| bounds.renewed.get_mut(&pod)) {
                    *next = Some(self.now);
                }
            }
            LeaseChange::Revoked(grant) | LeaseChange::Expired(grant) => {
                bounds.abandoned.remove(&grant.id);
            }
        }
    }

    /// Checks that each abandoned lease has ended within an election timeout of its TTL, not counting `on_disks`.
    ///
    /// A new leader restarts every TTL, so this holds only while `leader` leads in `term`.
    pub(super) fn check_abandoned_leases(&mut self, leader: u8, term: Option<Term>, on_disks: Time) {
        if self.status_of(leader).map(|status| status.term) != term {
            return;
        }
        let overdue =
            self.lease_bounds.abandoned.iter().map(|(id, over)| (self.now.saturating_sub(*over), *id));
        if let Some((late, id)) = overdue.max().filter(|(late, _)| *late > ELECTION_TIMEOUT + on_disks) {
            let what = format!("{id:?} lives {} ms after its TTL; {}", late / MS, self.all_shown());
            self.broken("a lease ends within an election timeout of its TTL", what);
        }
    }
}

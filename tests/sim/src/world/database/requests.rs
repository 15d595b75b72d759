//! Finds out what each member does for its Patroni, and whether it passes its readiness probe.
//!
//! Without a fault, a member that knows a leader serves every request. During a disk or network fault that proves nothing, so real requests are
//! sent: a keepalive, which keeps the leader key, and a put, which a promotion or a new synchronous standby needs.

use bytes::Bytes;
use outrigger_core::applier::Output;
use outrigger_core::lease::LeaseRequest;
use outrigger_core::mvcc::{Command, KvOp, Put};
use outrigger_core::types::LeaseId;
use outrigger_shell::callers::Answer;

use super::Database;
use super::patroni::PODS;
use crate::world::process::{NodeInput, WorldCallers};
use crate::world::{SECOND, TICK, Time, World, apps};

/// Patroni's client number; the number of a request is the time at which it was sent.
const CALLER: usize = apps::CALLER - 4;
const KEY: Bytes = Bytes::from_static(b"/service/pg/status");
/// Nobody grants this lease, since the model expires its keys itself. A keepalive still needs the leader's response.
const LEASE: LeaseId = LeaseId(1 << 21);
/// A member serves a kind of request for this long after its last successful response.
const SERVES_FOR: Time = SECOND;
/// `/readyz` fails after this time without a leader.
const LEADERLESS_LIMIT: Time = 30 * SECOND;

/// What a pod's member does now.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Service {
    pub(super) is_ready: bool,
    pub(super) renews: bool,
    pub(super) writes: bool,
}

/// By pod, when each kind of request last succeeded.
#[derive(Debug, Default)]
pub(super) struct Requests([Responses; PODS as usize]);

#[derive(Clone, Copy, Debug, Default)]
struct Responses {
    keepalive: Time,
    put: Time,
    read: Time,
    /// The result of the last readiness probe.
    is_ready: bool,
}

impl Requests {
    /// Whether the pod's member passed its last readiness probe.
    pub(super) fn is_ready(&self, pod: u8) -> bool {
        self.0.get(usize::from(pod)).is_some_and(|last| last.is_ready)
    }
}

impl Database {
    /// Records the response to one of these requests; returns any other response.
    pub(in crate::world) fn take_own(
        &mut self,
        pod: u8,
        answer: Answer<WorldCallers>,
        now: Time,
    ) -> Option<Answer<WorldCallers>> {
        let Some(last) = self.requests.0.get_mut(usize::from(pod)) else { return Some(answer) };
        match answer {
            Answer::Proposal((CALLER, _), Ok(Output::Kv(response))) if response.result.is_ok() => {
                last.put = now
            }
            Answer::Read((CALLER, _), Ok(_)) => last.read = now,
            Answer::Lease((CALLER, _), Ok(_)) => last.keepalive = now,
            Answer::Proposal((CALLER, _), _)
            | Answer::Read((CALLER, _), _)
            | Answer::Lease((CALLER, _), _) => {}
            Answer::Proposal(..) | Answer::Read(..) | Answer::Lease(..) | Answer::Admin(..) => {
                return Some(answer);
            }
        }
        None
    }
}

impl World {
    /// Probes a pod's member, and sends the next requests if there is a fault.
    pub(super) fn probe_member(&mut self, pod: u8) -> Service {
        let (now, is_impaired) = (self.now, self.is_impaired());
        let process = self.process(pod).filter(|process| !process.is_stopping);
        let node = process.and_then(|process| process.running()).map(|running| running.node());
        let node = node.filter(|node| node.glance().formed);
        let has_leader = node.is_some_and(|node| node.glance().leader.is_some());
        let (is_up, status) = (node.is_some(), node.filter(|_| is_impaired).map(|node| node.status()));
        let Some(last) = self.database.requests.0.get_mut(usize::from(pod)) else {
            return Service::default();
        };
        let Some(status) = status else {
            let at = if has_leader { now } else { 0 };
            *last = Responses { keepalive: at, put: at, read: at, is_ready: is_up };
            return Service { is_ready: is_up, renews: has_leader, writes: has_leader };
        };
        let is_recent = |at: Time| now <= at + SERVES_FOR;
        // Like `/readyz`: a member becomes ready by a linearizable read, and stays ready through an election.
        let stays_ready = last.is_ready && status.leaderless_ticks * TICK <= LEADERLESS_LIMIT;
        last.is_ready = !status.stall.is_unhealthy && (stays_ready || (has_leader && is_recent(last.read)));
        let service = Service {
            is_ready: last.is_ready,
            renews: is_recent(last.keepalive),
            writes: is_recent(last.put),
        };
        self.send_requests(pod, service);
        service
    }

    fn send_requests(&mut self, pod: u8, service: Service) {
        let caller = (CALLER, self.now);
        let command = Command::by(KvOp::Put(Put { key: KEY, ..Put::default() }), None).encode_to_bytes();
        let keepalive = NodeInput::Lease { request: LeaseRequest { id: LEASE, renews: true }, caller };
        let read = (!service.is_ready).then_some(NodeInput::Read { caller });
        let inputs = [keepalive, NodeInput::Propose { command, caller }].into_iter().chain(read);
        self.with_process(pod, |world, process| world.node_inputs(process, inputs));
    }
}

//! Clients that stay with one member each, and record when it last served a write, a read, a keepalive and a watch event.

use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;
use outrigger_core::applier::Output;
use outrigger_core::auth::Principal;
use outrigger_core::lease::LeaseRequest;
use outrigger_core::mvcc::{Command, KeyRange, KvOp, LeaseGrant, Put};
use outrigger_core::types::LeaseId;
use outrigger_core::watch::{Create, Response, StreamId};
use outrigger_shell::callers::Answer;

use super::process::{NodeInput, WorldCallers};
use super::watches::{Connection, Request, Sent, TURN_LATE_AFTER};
use super::{MS, SECOND, Time, World, apps};

/// The probes' client number; the number of a call is the time at which it was sent.
const CALLER: usize = apps::CALLER - 1;
const KEY: Bytes = Bytes::from_static(b"available");
/// The probes share this lease. Its TTL is shorter than any failover.
const LEASE: LeaseId = LeaseId(1 << 20);
const TTL_SECONDS: i64 = 1;
const STREAM: StreamId = StreamId(u64::MAX);
const GRANTED_WITHIN: Time = 5 * SECOND;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Service {
    Write,
    Read,
    Lease,
    Watch,
}

#[derive(Debug, Default)]
pub(super) struct Probes {
    /// The watch connection to each probed pod.
    connections: BTreeMap<u8, Rc<Connection>>,
    /// When the newest successful request was sent, or the newest event arrived.
    served: BTreeMap<(u8, Service), Time>,
    lease_lost_at: Option<u8>,
}

impl Probes {
    /// The pod that reported the lease as expired, if any did.
    pub(super) fn lease_lost_at(&self) -> Option<u8> {
        self.lease_lost_at
    }

    pub(super) fn is_active(&self) -> bool {
        !self.connections.is_empty()
    }

    pub(super) fn not_served_since(&self, since: Time) -> Vec<(u8, Service)> {
        self.served.iter().filter(|(_, at)| **at < since).map(|(late, _)| *late).collect()
    }

    fn note(&mut self, pod: u8, service: Service, at: Time) {
        let newest = self.served.entry((pod, service)).or_default();
        *newest = at.max(*newest);
    }

    /// Records the response to a probe; returns any other response.
    pub(super) fn take_own(&mut self, pod: u8, answer: Answer<WorldCallers>) -> Option<Answer<WorldCallers>> {
        match answer {
            Answer::Proposal((CALLER, sent), Ok(Output::Kv(response))) if response.result.is_ok() => {
                self.note(pod, Service::Write, sent);
            }
            Answer::Read((CALLER, sent), Ok(_)) => self.note(pod, Service::Read, sent),
            Answer::Lease((CALLER, sent), Ok(Some(_))) => self.note(pod, Service::Lease, sent),
            Answer::Lease((CALLER, _), Ok(None)) => self.lease_lost_at = Some(pod),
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

fn watch() -> Request {
    Request::Create(STREAM, Create { range: KeyRange { key: KEY, end: Bytes::new() }, ..Create::default() })
}

impl World {
    pub(super) fn probe(&self, op: KvOp) -> NodeInput {
        let command = Command::by(op, self.schedule.auth.then(Principal::internal));
        NodeInput::Propose { command: command.encode_to_bytes(), caller: (CALLER, self.now) }
    }

    /// Opens a watch at each of these pods, and grants the lease.
    pub(super) fn start_probes(&mut self, pods: &[u8]) {
        let Some(&first) = pods.first() else { return };
        self.probes.served.clear();
        for &pod in pods {
            let connection = Rc::<Connection>::default();
            self.send_watch_requests(pod, vec![Request::Open(STREAM, Rc::clone(&connection)), watch()]);
            self.probes.connections.insert(pod, connection);
        }
        // No turn is delayed from now on, but one that already is would look like an outage.
        self.run_until(self.now + TURN_LATE_AFTER);
        let end = self.now + GRANTED_WITHIN;
        let has_lease = |world: &Self| {
            let running = world.process(first).and_then(|process| process.running());
            running.is_some_and(|running| running.view.leases().get(LEASE).is_some())
        };
        while self.violation.is_none() && !has_lease(self) {
            if self.now >= end {
                self.broken(
                    "a settled cluster answers every call",
                    format!("orders-{first} grants no lease"),
                );
            }
            let grant = KvOp::LeaseGrant(LeaseGrant { id: LEASE.0, ttl_seconds: TTL_SECONDS });
            self.send_to(first, [self.probe(grant)]);
            self.run_until(self.now + 50 * MS);
        }
        for &pod in pods {
            for service in [Service::Write, Service::Read, Service::Lease, Service::Watch] {
                self.probes.note(pod, service, self.now);
            }
        }
    }

    /// Reads the watches, and sends a write, a read and a keepalive to each probed pod.
    pub(super) fn send_probes(&mut self) {
        for (pod, connection) in self.probes.connections.clone() {
            let mut requests = Vec::new();
            while let Some(Sent { response, .. }) = connection.take() {
                if matches!(response, Response::Events(_)) {
                    self.probes.note(pod, Service::Watch, self.now);
                } else if matches!(response, Response::Compacted { .. }) {
                    requests.push(watch());
                }
            }
            if connection.has_room_again() {
                requests.push(Request::HasRoom(STREAM));
            }
            self.send_watch_requests(pod, requests);
            let request = LeaseRequest { id: LEASE, renews: true };
            self.send_to(pod, [NodeInput::Lease { request, caller: (CALLER, self.now) }]);
            self.send_read(pod);
            self.send_write(pod);
        }
    }

    pub(super) fn send_write(&mut self, pod: u8) {
        self.send_to(pod, [self.probe(KvOp::Put(Put { key: KEY, ..Put::default() }))]);
    }

    pub(super) fn send_read(&mut self, pod: u8) {
        self.send_to(pod, [NodeInput::Read { caller: (CALLER, self.now) }]);
    }

    pub(super) fn stop_probes(&mut self) {
        for pod in std::mem::take(&mut self.probes.connections).into_keys() {
            self.send_watch_requests(pod, vec![Request::Ended(STREAM)]);
        }
    }

    pub(super) fn send_to(&mut self, pod: u8, inputs: impl IntoIterator<Item = NodeInput>) {
        self.with_process(pod, |world, process| world.node_inputs(process, inputs));
    }

    fn send_watch_requests(&mut self, pod: u8, requests: Vec<Request>) {
        self.with_process(pod, |world, process| world.take_watch_requests(process, requests));
    }
}

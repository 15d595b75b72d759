//! `Peer.FetchValue`. A peer responds from its published view and its WAL, if the stream to it works in both directions.
//!
//! A request takes time and may time out. [`Network`] is synchronous, so the caller's thread is charged that time afterwards.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use outrigger_core::mvcc::View;
use outrigger_core::types::{Index, MemberId};
use outrigger_core::values::ValueId;
use outrigger_shell::repair::{Board, Fetcher, Network, Reply, Response};
use outrigger_shell::wal_values::WalValues;
use outrigger_storage::LogReader;

use crate::coverage::Coverage;
use crate::random::Random;
use crate::world::process::Process;
use crate::world::{MS, SECOND, Time, World};

/// Of 1000 copies, how many arrive with a wrong bit while faults go on.
const GARBLED: u32 = 100;
/// Of 1000 requests, how many time out while faults go on. The peer may be healthy, and its Raft messages may arrive.
const TIMED_OUT: u32 = 10;
/// As in the sidecar, a peer that exceeds it is not asked for as long again.
const REQUEST_TIMEOUT: Time = 3 * SECOND;
/// How long a request takes at most, and now and then.
const ROUND_TRIP: Time = 4 * MS;
const SLOW_ROUND_TRIP: Time = 300 * MS;

/// What one member shows to its peers, and which of them it reaches.
#[derive(Debug)]
pub(in crate::world) struct Endpoint {
    pub(super) board: Board,
    wal: WalValues,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    /// `None` while an install has dropped the state.
    view: Option<View>,
    applied: Index,
    commit: Index,
    last: Index,
    /// The reference to an unreachable peer is empty.
    peers: Vec<(MemberId, Weak<Fetcher<Endpoint>>)>,
    has_faults: bool,
    now: Time,
    /// Until when each peer that timed out is not asked.
    avoided: BTreeMap<MemberId, Time>,
    /// The time of all requests so far.
    spent: Time,
    met: Coverage,
    random: Random,
}

impl Endpoint {
    pub(super) fn new(wal: LogReader, random: Random) -> Self {
        let state = State {
            view: None,
            applied: Index(0),
            commit: Index(0),
            last: Index(0),
            peers: Vec::new(),
            has_faults: false,
            now: 0,
            avoided: BTreeMap::new(),
            spent: 0,
            met: Coverage::default(),
            random,
        };
        Self { board: Board::default(), wal: WalValues::new(wal), state: Mutex::new(state) }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(in crate::world) fn publish(&self, view: &View, applied: Index) {
        let mut state = self.state();
        (state.view, state.applied) = (Some(view.clone()), applied);
    }

    pub(in crate::world) fn take_back(&self) {
        self.state().view = None;
    }

    /// Notes the commit index and the end of the node's log.
    pub(in crate::world) fn set_log(&self, commit: Index, last: Index) {
        let mut state = self.state();
        (state.commit, state.last) = (commit, last);
    }

    /// Runs code that may send requests, and returns how long they took.
    pub(in crate::world) fn timed<T>(&self, run: impl FnOnce() -> T) -> (T, Time) {
        let before = self.state().spent;
        let result = run();
        (result, self.state().spent - before)
    }

    pub(super) fn take_coverage(&self) -> Coverage {
        std::mem::take(&mut self.state().met)
    }

    fn connected(&self, peer: MemberId) -> Option<Arc<Fetcher<Self>>> {
        let state = self.state();
        let is_avoided = state.avoided.get(&peer).is_some_and(|until| *until > state.now);
        state.peers.iter().find(|(member, _)| *member == peer && !is_avoided)?.1.upgrade()
    }

    /// `None` while the request would wait for a state.
    fn respond(&self, id: Option<&ValueId>) -> Option<Response> {
        let state = self.state();
        let view = state.view.as_ref()?;
        let response = Response::of(view, state.applied, state.commit, &self.board, id);
        Some(self.wal.complete(response, view, state.last, id))
    }

    /// Whether a reachable peer can read the value.
    pub(super) fn reaches_copy(&self, id: &ValueId) -> bool {
        let peers = self.peers().into_iter().filter_map(|peer| self.connected(peer));
        peers.filter_map(|peer| peer.0.respond(Some(id))).any(|it| it.copy.is_ok())
    }
}

impl Network for Endpoint {
    fn peers(&self) -> Vec<MemberId> {
        self.state().peers.iter().map(|(peer, _)| *peer).collect()
    }

    fn ask(&self, peer: MemberId, id: Option<&ValueId>) -> Reply {
        let Some(other) = self.connected(peer) else { return Reply::Silent };
        let response = other.0.respond(id);
        let state = &mut *self.state();
        let is_lost = state.has_faults && state.random.chance(TIMED_OUT);
        let Some(mut response) = response.filter(|_| !is_lost) else {
            state.spent += REQUEST_TIMEOUT;
            state.avoided.insert(peer, state.now + 2 * REQUEST_TIMEOUT);
            state.met.note("request for a value timed out");
            return Reply::Silent;
        };
        let longest = if state.has_faults && state.random.chance(100) { SLOW_ROUND_TRIP } else { ROUND_TRIP };
        state.spent += state.random.within(200, longest);
        if let Ok(copy) = &mut response.copy {
            if id.is_some_and(|id| id.revision > response.revision) {
                state.met.note("value supplied from an unapplied entry");
            }
            if state.has_faults && state.random.chance(GARBLED) {
                let wrong = state.random.below(copy.len());
                *copy = copy.iter().enumerate().map(|(at, byte)| byte ^ u8::from(at == wrong)).collect();
            }
        }
        Reply::Responded(response)
    }

    fn view(&self) -> Option<View> {
        self.state().view.clone()
    }

    fn pause(&self) -> bool {
        true
    }
}

impl World {
    /// Updates which peers the process reaches. It must precede every step that may read a value.
    pub(in crate::world) fn connect_repairs(&self, process: &Process) {
        let Some(running) = process.running() else { return };
        let peers = running.node().membership().routes.keys().filter(|peer| **peer != running.own.id);
        let mut state = running.repairs.network().state();
        (state.has_faults, state.now) = (!self.nemesis.is_over, self.now);
        state.peers.clear();
        state.peers.extend(peers.map(|peer| {
            let other = self.reached(process.at, *peer).and_then(Process::running);
            (*peer, other.map(|other| Arc::downgrade(&other.repairs.fetcher)).unwrap_or_default())
        }));
    }
}

//! Clients: each makes one call at a time or a burst, changes the member now and then, and records all answers.
//!
//! The calls themselves are in `calls`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use outrigger_core::applier::Output;
use outrigger_core::auth::AuthRefusal;
use outrigger_core::error::Refusal;
use outrigger_core::lease::LeaseRequest;
use outrigger_core::mvcc::{Command, KvRefusal, OpAnswer};
use outrigger_core::types::{LeaseId, Revision};

use super::calls::{DELETED_KEY, KEYS, LEASES, What, command, is_paired, read};
use super::end::Ending;
use super::event::{Happening, Input};
use super::process::{Life, NodeInput, Process, Running};
use super::streams::CLIENTS;
use super::{MS, SECOND, Time, World, apps, locks, users};
use crate::history::{Call, KeyId, Operation, Outcome, ValueId};
use crate::random::Random;

const PURPOSE: u64 = 3;
/// A client gives a call up after this time without an answer.
const PATIENCE: Time = 8 * SECOND;
/// The most calls that a client has in flight: mostly one, so that much depends on each; sometimes many, so that they share
/// batches and forwards.
const BURSTS: [usize; 6] = [1, 1, 1, 1, 4, 12];

/// All clients, and what they saw.
#[derive(Debug)]
pub(super) struct Clients {
    all: Vec<Client>,
    random: Random,
    next_call: u64,
    next_value: u64,
    /// The recorded calls, in the order in which they ended.
    pub(super) history: Vec<Operation>,
    /// By key, the value that was read last, which a compare-and-set expects.
    seen: [Option<ValueId>; KEYS],
    is_over: bool,
    is_hurried: bool,
    /// Calls made from this time on must not fail.
    strict_since: Option<Time>,
    pub(super) answered: Answered,
}

/// Calls that were answered, neither refused nor lost.
#[derive(Clone, Debug, Default)]
pub(super) struct Answered {
    pub(super) written: u64,
    pub(super) read: u64,
    /// The pods that answered.
    pub(super) through: BTreeSet<u8>,
}

#[derive(Debug, Default)]
struct Client {
    pod: u8,
    /// The calls in flight, by number.
    open: BTreeMap<u64, Open>,
    /// The longest pause between two calls.
    pause: Time,
    /// How often, in 1,000 calls, the client chooses a member anew.
    roams: u32,
    burst: usize,
}

#[derive(Debug)]
struct Open {
    key: usize,
    what: What,
    invoked: Time,
    /// The same by the fastest clock.
    asked: Duration,
    pod: u8,
}

/// A call on its way to a member.
#[derive(Clone, Copy, Debug)]
pub(super) struct Asked {
    pub(super) client: usize,
    pub(super) number: u64,
    key: usize,
    what: What,
}

impl Clients {
    pub(super) fn new(seed: u64, count: u8) -> Self {
        let mut random = Random::new(seed, PURPOSE);
        let busy = [200 * MS, SECOND, 2 * SECOND, 4 * SECOND];
        let client = |random: &mut Random| Client {
            pause: busy.get(random.below(busy.len())).copied().unwrap_or(SECOND),
            roams: random.pick(&[50, 200, 500, 1_000]).copied().unwrap_or(50),
            burst: random.pick(&BURSTS).copied().unwrap_or(1),
            ..Client::default()
        };
        let all = (0..count).map(|_| client(&mut random)).collect();
        Self {
            all,
            random,
            next_call: 0,
            next_value: 0,
            history: Vec::new(),
            seen: [None; KEYS],
            is_over: false,
            is_hurried: false,
            strict_since: None,
            answered: Answered::default(),
        }
    }

    /// From now on clients pause briefly, make one call at a time, and use only these pods.
    ///
    /// The liveness phase counts their answers.
    pub(super) fn hurry(&mut self, pods: &[u8]) {
        self.is_hurried = true;
        for client in &mut self.all {
            client.pause = client.pause.min(300 * MS);
            client.burst = 1;
            client.pod = pods.get(usize::from(client.pod) % pods.len().max(1)).copied().unwrap_or(0);
        }
        self.answered = Answered::default();
    }

    /// From now on no call may fail, and clients choose a member anew for each call, so that all are used.
    pub(super) fn expect_answers(&mut self, now: Time) {
        self.strict_since = Some(now);
        self.all.iter_mut().for_each(|client| client.roams = 1_000);
        self.answered = Answered::default();
    }

    pub(super) fn stop(&mut self) {
        self.is_over = true;
    }

    pub(super) fn is_over(&self) -> bool {
        self.is_over
    }

    fn next_what(&mut self, key: usize) -> What {
        let mut value = || {
            self.next_value += 1;
            ValueId(self.next_value)
        };
        match self.random.below(28) {
            0..=3 if key == DELETED_KEY => What::Call(Call::Delete),
            0..=7 => What::Call(Call::Put(value())),
            8..=14 => What::Call(Call::Get),
            20 => What::Pair(value()),
            21 => What::ReadPair,
            24..=27 => What::KeepAlive(LeaseId(self.random.within(1, LEASES + 1) as i64)),
            22 | 23 => What::Other(self.random.within(0, 1 << 16)),
            15..=18 => {
                let expected = self.seen.get(key).copied().flatten();
                What::Call(Call::CompareAndSet { expected, new: value() })
            }
            _ => {
                let newest = self.history.iter().rev().take(50).filter_map(revision_of).max();
                match newest {
                    Some(revision) if revision > 20 => What::Compact(revision - 20),
                    Some(_) | None => What::Call(Call::Get),
                }
            }
        }
    }
}

impl World {
    pub(super) fn start_clients(&mut self) {
        for client in 0..self.clients.all.len() {
            let delay = self.clients.random.within(0, SECOND);
            self.after(delay, Happening::Client(client));
        }
    }

    /// A pod for a client's next call; while faults go on, it may have been scaled away.
    fn any_pod(&mut self) -> u8 {
        if self.clients.is_hurried {
            return self.clients.random.pick(&self.operator.pods()).copied().unwrap_or(0);
        }
        self.clients.random.below(self.pods.len().max(1)) as u8
    }

    /// Makes the client's next calls, unless some are in flight.
    pub(super) fn client_acts(&mut self, client: usize) {
        let is_busy = self.clients.all.get(client).is_none_or(|client| !client.open.is_empty());
        if is_busy || self.clients.is_over {
            return;
        }
        let (burst, roams) = self.clients.all.get(client).map_or((1, 0), |it| (it.burst, it.roams));
        for _ in 0..1 + self.clients.random.below(burst) {
            let elsewhere = self.clients.random.chance(roams).then(|| self.any_pod());
            self.clients.next_call += 1;
            let number = self.clients.next_call;
            let key = self.clients.random.below(KEYS);
            let what = self.clients.next_what(key);
            let (invoked, asked) = (self.now, self.by_the_fastest_clock());
            let Some(this) = self.clients.all.get_mut(client) else { return };
            this.pod = elsewhere.unwrap_or(this.pod);
            this.open.insert(number, Open { key, what, invoked, asked, pod: this.pod });
            self.after(100, Happening::ClientCall(client, number));
            self.after(PATIENCE, Happening::ClientGivesUp(client, number));
        }
    }

    fn open_call(&self, client: usize, number: u64) -> Option<&Open> {
        self.clients.all.get(client)?.open.get(&number)
    }

    /// What an open call wants, and when it was made, by the fastest clock.
    pub(super) fn asked(&self, client: usize, number: u64) -> Option<(What, Duration)> {
        self.open_call(client, number).map(|open| (open.what, open.asked))
    }

    /// A call reaches a pod: it fails if no process is there, and waits if the process is paused.
    pub(super) fn call_arrives(&mut self, client: usize, number: u64) {
        let Some(&Open { key, what, pod, .. }) = self.open_call(client, number) else { return };
        if !self.call_passes(CLIENTS, pod) {
            return;
        }
        match self.process(pod).map(|process| process.at) {
            Some(at) => self.process_event(at, Input::Call(Asked { client, number, key, what })),
            None => self.answer(pod, client, number, Outcome::Failed),
        }
    }

    /// Gives a call to the process, even if the client has given it up: the process cannot know that.
    pub(super) fn take_call(&mut self, process: &mut Process, asked: Asked) -> Ending {
        let Asked { client, number, key, what } = asked;
        if !matches!(process.life, Life::Member(_)) {
            self.answer(process.at.pod, client, number, Outcome::Failed);
            return Ending::GoesOn;
        }
        let caller = (client, number);
        let wanted = self.auto_compaction(process, what).or_else(|| command(key, what));
        let principal = process.running().and_then(|running| users::root(running.view.auth()));
        let wanted = wanted.map(|command| Command { principal, ..command });
        // A version that does not know a command has no request for it either.
        let understood = self.versions.understood(process.at.pod);
        if wanted.as_ref().is_some_and(|command| command.needs() > understood) {
            self.answer(process.at.pod, client, number, Outcome::Failed);
            return Ending::GoesOn;
        }
        let input = match (wanted, what) {
            (None, What::KeepAlive(id)) => {
                NodeInput::Lease { request: LeaseRequest { id, renews: true }, caller }
            }
            (None, _) => NodeInput::Read { caller },
            (Some(command), _) => NodeInput::Propose { command: command.encode_to_bytes(), caller },
        };
        self.node_inputs(process, [input])
    }

    pub(super) fn proposal_answered(
        &mut self,
        pod: u8,
        (client, number): (usize, u64),
        outcome: Result<Output, Refusal>,
    ) {
        if client == apps::CALLER {
            return self.app_answered(number, outcome);
        }
        if client == locks::CALLER {
            return self.lock_proposal_answered(number, outcome);
        }
        let Some(what) = self.open_call(client, number).map(|open| open.what) else { return };
        let answered = match outcome {
            Ok(Output::Kv(response)) => {
                let revision = Revision(response.revision);
                match (response.result, what) {
                    (Ok(OpAnswer::Txn { succeeded: false, .. }), _) => Outcome::NotEqual { revision },
                    (Ok(OpAnswer::DeleteRange { deleted: 0, .. }), _) => {
                        Outcome::Read { stored: None, revision }
                    }
                    (Ok(_), _) => Outcome::Written { revision },
                    // Auth was enabled after the member had taken the call.
                    (Err(KvRefusal::Auth(AuthRefusal::UserEmpty)), _) if self.schedule.auth => {
                        Outcome::Failed
                    }
                    // The revision is already compacted, or the lease does not exist.
                    (Err(_), What::Compact(_) | What::Other(_)) => Outcome::Failed,
                    (Err(refusal), What::Call(_) | What::Pair(_) | What::ReadPair | What::KeepAlive(_)) => {
                        self.broken("a good command is applied", format!("refused: {refusal:?}"));
                        Outcome::Failed
                    }
                }
            }
            // The command was applied before, and its answer is gone.
            Ok(Output::Duplicate) => Outcome::Unknown,
            Ok(Output::Opaque(_)) => Outcome::Failed,
            Err(refusal) => refused(&refusal),
        };
        self.answer(pod, client, number, answered);
    }

    pub(super) fn read_answered(
        &mut self,
        pod: u8,
        (client, number): (usize, u64),
        running: &Running,
        outcome: Result<(), Refusal>,
    ) {
        let view = &running.view;
        if client == apps::CALLER && outcome.is_ok() {
            return self.app_read_indexed(pod, number, view.app_log());
        }
        if client == locks::CALLER {
            return self.lock_read_answered(number, outcome);
        }
        let Some(&Open { key, what, .. }) = self.open_call(client, number) else { return };
        if let Err(refusal) = outcome {
            self.answer(pod, client, number, refused(&refusal));
            return;
        }
        let is_whole = if matches!(what, What::ReadPair) { is_paired(view) } else { Ok(true) };
        if is_whole == Ok(false) {
            let at = view.revision();
            self.broken(
                "a transaction is whole",
                format!("orders-{pod} showed half of one at revision {at}"),
            );
        }
        let outcome = match is_whole.and_then(|_| read(view, key)) {
            Ok(stored) => Outcome::Read { stored, revision: view.revision() },
            Err(KvRefusal::Unreadable(error)) => {
                self.see_failed_read(running, &error);
                Outcome::Failed
            }
            Err(refusal) => return self.broken("a good read is served", format!("refused: {refusal:?}")),
        };
        self.answer(pod, client, number, outcome);
    }

    /// Sends an answer to the client; if it is lost, the client waits until it gives up.
    pub(super) fn answer(&mut self, pod: u8, client: usize, number: u64, outcome: Outcome) {
        if self.call_passes(pod, CLIENTS) {
            self.finish(client, number, outcome);
        }
    }

    /// No answer will come: the outcome stays unknown.
    pub(super) fn call_lost(&mut self, client: usize, number: u64) {
        self.finish(client, number, Outcome::Unknown);
    }

    fn finish(&mut self, client: usize, number: u64, outcome: Outcome) {
        let now = self.now;
        let Some(this) = self.clients.all.get_mut(client) else { return };
        let Some(open) = this.open.remove(&number) else { return };
        let (pause, is_idle) = (this.pause, this.open.is_empty());
        self.count(&open, outcome);
        if let What::Call(call) = open.what {
            let key = KeyId(open.key as u32);
            let (client, invoked) = (client as u32, open.invoked);
            self.clients.history.push(Operation { client, key, call, outcome, invoked, returned: now });
        }
        self.tell(
            None,
            || format!("client {client}: {:?} on k{} → {outcome:?}", open.what, open.key),
            number,
        );
        if !matches!(outcome, Outcome::Written { .. } | Outcome::Read { .. } | Outcome::NotEqual { .. }) {
            let other = self.any_pod();
            if let Some(this) = self.clients.all.get_mut(client) {
                this.pod = other;
            }
        }
        if is_idle {
            let delay = self.clients.random.within(MS, pause);
            self.after(delay, Happening::Client(client));
        }
    }

    fn count(&mut self, open: &Open, outcome: Outcome) {
        if !matches!(outcome, Outcome::Unknown | Outcome::Failed) {
            self.clients.answered.through.insert(open.pod);
        }
        match outcome {
            Outcome::Written { .. } if matches!(open.what, What::Call(_)) => {
                self.clients.answered.written += 1
            }
            Outcome::Read { stored, .. } if matches!(open.what, What::Call(_)) => {
                self.clients.answered.read += 1;
                if let Some(seen) = self.clients.seen.get_mut(open.key) {
                    *seen = stored.map(|stored| stored.value);
                }
            }
            Outcome::Written { .. } | Outcome::NotEqual { .. } | Outcome::Read { .. } => {}
            Outcome::Unknown | Outcome::Failed => {
                let is_due = self.clients.strict_since.is_some_and(|since| open.invoked >= since);
                if is_due && matches!(open.what, What::Call(_)) {
                    let what = format!("{:?} through orders-{} came to {outcome:?}", open.what, open.pod);
                    self.broken("a settled cluster answers every call", what);
                }
            }
        }
    }
}

fn revision_of(operation: &Operation) -> Option<i64> {
    match operation.outcome {
        Outcome::Written { revision } | Outcome::NotEqual { revision } | Outcome::Read { revision, .. } => {
            Some(revision.0)
        }
        Outcome::Unknown | Outcome::Failed => None,
    }
}

/// The outcome of a refused call: unknown if it may still have taken effect.
pub(super) fn refused(refusal: &Refusal) -> Outcome {
    match refusal {
        Refusal::Timeout | Refusal::OutcomeUnknown => Outcome::Unknown,
        Refusal::NoLeader
        | Refusal::LeaderChanged
        | Refusal::TooManyRequests
        | Refusal::NoSpace
        | Refusal::NoMemory(_)
        | Refusal::TooLarge { .. }
        | Refusal::NotFormed
        | Refusal::BelowOldestLevel { .. }
        | Refusal::Stopped
        | Refusal::LevelTooLow { .. }
        | Refusal::Membership(_) => Outcome::Failed,
    }
}

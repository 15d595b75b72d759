//! Streams between members, from the dial to the break, and the network under them.
//!
//! Each member keeps one stream to each peer, for what it sends. The handshake is judged by the code that ships
//! ([`outrigger_shell::admission`]). Messages may be late, lost, duplicated or out of order when the nemesis says so, which is
//! more than a TCP connection can do. If its receiver restarts first, a late message follows the sender's next handshake.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use outrigger_core::effects::Outgoing;
use outrigger_core::event::Event;
use outrigger_core::types::{Boot, MemberId};
use outrigger_shell::admission::{self, Called, Claim, Refused};
use outrigger_shell::peer_link::{DialFailure, PeerLink};

use super::end::Ending;
use super::event::{At, Happening, Input};
use super::process::{Life, Process};
use super::{MS, SECOND, Time, World};
use crate::schedule::WHOLE;

/// A stream breaks after this time in which nothing gets through.
const KEEPALIVE: Time = 10 * SECOND;

/// The number of the clients' host, behind those of the pods.
pub(super) const CLIENTS: u8 = 7;
/// The number of the operator's host.
pub(super) const OPERATOR: u8 = 8;
/// How many hosts there are: the pods', the clients' and the operator's.
pub(super) const HOSTS: u8 = 9;

#[derive(Debug, Default)]
pub(super) struct Links {
    /// By sender and peer.
    streams: BTreeMap<(At, MemberId), Stream>,
    /// Hosts between which nothing passes, in this direction.
    pub(super) cut: BTreeMap<(u8, u8), (Time, &'static str)>,
    pub(super) lossy: Lossy,
    /// Until when messages are slow, and how much longer they take at most.
    pub(super) slow: (Time, Time),
    /// The time that every message takes in addition, as between regions.
    pub(super) distance: Time,
    pub(super) echo: Option<Echo>,
}

/// The messages that one pod sends to another until some time arrive a second time, all at once.
#[derive(Clone, Copy, Debug)]
pub(super) struct Echo {
    pub(super) from: u8,
    pub(super) to: u8,
    pub(super) until: Time,
    pub(super) arrival: Time,
}

/// How many of 1000 messages are lost, duplicated or late, and until when.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Lossy {
    pub(super) until: Time,
    pub(super) drop: u32,
    pub(super) duplicate: u32,
    pub(super) late: u32,
}

#[derive(Clone, Debug)]
struct Stream {
    open: Option<Open>,
    link: PeerLink,
    /// When the next dial is due, if one is.
    dials_at: Option<Time>,
    /// The late and duplicated messages on their way, with the times of their arrival.
    late: Vec<(Time, Bytes)>,
    /// Those whose receiver ended before they arrived.
    missed: Vec<(Time, Bytes)>,
}

impl Stream {
    fn new(peer: MemberId) -> Self {
        Self { open: None, link: PeerLink::new(peer), dials_at: None, late: Vec::new(), missed: Vec::new() }
    }
}

#[derive(Clone, Copy, Debug)]
struct Open {
    to: At,
    /// When the last message arrives: later ones do not overtake it.
    last_arrival: Time,
    /// Since when nothing got through.
    silent_since: Option<Time>,
}

impl World {
    /// How long a message takes from pod to pod.
    pub(super) fn latency(&mut self) -> Time {
        let usual = self.links.distance + self.network.within(100, 2 * MS);
        if self.links.slow.0 > self.now {
            self.feel("slow network", WHOLE);
            usual + self.network.within(0, self.links.slow.1 + 1)
        } else {
            usual
        }
    }

    pub(super) fn passes(&self, from: u8, to: u8) -> bool {
        self.links.cut.get(&(from, to)).is_none_or(|(until, _)| *until <= self.now)
    }

    /// Like `passes`, for a message that was sent: a fault that stops it has had its effect.
    fn gets_through(&mut self, from: u8, to: u8) -> bool {
        match self.links.cut.get(&(from, to)) {
            Some(&(until, fault)) if until > self.now => {
                self.feel(fault, WHOLE);
                false
            }
            Some(_) | None => true,
        }
    }

    /// Whether a call or an answer gets through; each has a connection of its own, which a loss breaks.
    pub(super) fn call_passes(&mut self, from: u8, to: u8) -> bool {
        let lossy = self.links.lossy;
        let is_lost = lossy.until > self.now && self.network.chance(lossy.drop);
        if is_lost {
            self.feel("lossy network", WHOLE);
        }
        self.gets_through(from, to) && !is_lost
    }

    /// Dials members that are new or have moved, and drops the streams to those that are gone.
    pub(super) fn set_routes(&mut self, process: &mut Process) {
        let at = process.at;
        let Life::Member(running) = &mut process.life else { return };
        let (version, routes) = running.node().routes();
        running.routes_version = version;
        let wanted: BTreeSet<MemberId> = routes.iter().map(|route| route.id).collect();
        let known = std::mem::take(&mut running.routes);
        for gone in known.keys().filter(|id| !wanted.contains(id)) {
            self.links.streams.remove(&(at, *gone));
        }
        for route in &routes {
            let moved = known.get(&route.id).is_none_or(|known| known.address != route.address);
            if moved {
                self.links.streams.insert((at, route.id), Stream::new(route.id));
                self.dial_after(0, at, route.id);
            }
        }
        running.routes = routes.into_iter().map(|route| (route.id, route)).collect();
    }

    /// Queues a message; `false` if it was dropped, which raft has to be told.
    pub(super) fn send(&mut self, process: &Process, message: Outgoing) -> bool {
        let Some(own) = process.running().map(|running| running.own.id) else { return false };
        let delay = self.latency();
        let key = (process.at, message.to);
        let Some(Open { to, mut last_arrival, mut silent_since }) =
            self.links.streams.get(&key).and_then(|stream| stream.open)
        else {
            return false;
        };
        let passes = self.gets_through(process.at.pod, to.pod);
        let lossy = Some(self.links.lossy).filter(|lossy| lossy.until > self.now);
        let is_lost = !passes || lossy.is_some_and(|lossy| self.network.chance(lossy.drop));
        let is_late = lossy.is_some_and(|lossy| self.network.chance(lossy.late));
        let twice = lossy.is_some_and(|lossy| self.network.chance(lossy.duplicate));
        if passes && (is_lost || is_late || twice) {
            self.feel("lossy network", WHOLE);
        }
        if passes {
            silent_since = None;
        } else if silent_since.is_none() {
            silent_since = Some(self.now);
            let input = Input::StreamBroke { peer: message.to, other: to };
            self.after(KEEPALIVE, Happening::Process(process.at, input));
        }
        let mut arrival = self.now + delay;
        if is_late {
            arrival += self.network.within(0, 400 * MS);
        } else {
            arrival = arrival.max(last_arrival);
            last_arrival = arrival;
        }
        if let Some(stream) = self.links.streams.get_mut(&key) {
            stream.open = Some(Open { to, last_arrival, silent_since });
        }
        self.taken.take(to, own, &message.bytes);
        if is_lost {
            return true;
        }
        let echo =
            self.links.echo.filter(|it| (it.from, it.to) == (key.0.pod, to.pod) && it.until > self.now);
        let again = twice.then(|| arrival + self.network.within(0, 300 * MS));
        for arrival in [again, echo.map(|echo| echo.arrival), Some(arrival)].into_iter().flatten() {
            if arrival > self.now + delay
                && let Some(stream) = self.links.streams.get_mut(&key)
            {
                stream.late.retain(|(arrival, _)| *arrival > self.now);
                stream.late.push((arrival, message.bytes.clone()));
            }
            let input = Input::Message { from: own, bytes: message.bytes.clone() };
            self.at(arrival, Happening::Process(to, input));
        }
        true
    }

    /// Holds back the next messages from one pod to another, as a TCP retransmission does.
    pub(super) fn delay_messages(&mut self, from: u8, to: u8, until: Time) {
        let outgoing = self.links.streams.iter_mut().filter(|((sender, _), _)| sender.pod == from);
        for open in outgoing.filter_map(|(_, stream)| stream.open.as_mut()).filter(|open| open.to.pod == to) {
            open.last_arrival = open.last_arrival.max(until);
        }
    }

    fn dial_after(&mut self, delay: Time, at: At, peer: MemberId) {
        let dials_at = self.now + delay;
        if let Some(stream) = self.links.streams.get_mut(&(at, peer)) {
            stream.dials_at = Some(dials_at);
            self.at(dials_at, Happening::Process(at, Input::Dial { peer }));
        }
    }

    /// Dials a peer, if that is due.
    pub(super) fn dial(&mut self, process: &mut Process, peer: MemberId) -> Ending {
        let at = process.at;
        let Life::Member(running) = &process.life else { return Ending::GoesOn };
        let (own, cluster) = (running.own.clone(), running.cluster);
        let Some(route) = running.routes.get(&peer).cloned() else { return Ending::GoesOn };
        match self.links.streams.get_mut(&(at, peer)) {
            // A process that was paused dials late.
            Some(stream) if stream.dials_at.is_some_and(|due| due <= self.now) => stream.dials_at = None,
            Some(_) | None => return Ending::GoesOn,
        }
        let target =
            self.resolve(&route.address).filter(|pod| self.passes(at.pod, *pod) && self.passes(*pod, at.pod));
        let other = target.and_then(|pod| self.process(pod)).filter(|other| self.answers(other));
        let Some((to, answer)) =
            other.map(|other| (other.at, shake_hands(other, Claim { cluster, from: own.id, to: peer })))
        else {
            // A live host without a process refuses at once.
            let is_refused = target.is_some_and(|pod| self.process(pod).is_none());
            let why = if is_refused { DialFailure::NobodyListens } else { DialFailure::Other };
            return self.dial_failed(process, peer, why);
        };
        match answer {
            Ok((met, boot)) => {
                let delay = self.latency();
                let Some(stream) = self.links.streams.get_mut(&(at, peer)) else { return Ending::GoesOn };
                // No message overtakes the handshake.
                stream.open = Some(Open { to, last_arrival: self.now + delay, silent_since: None });
                let leader_gone = stream.link.opened(boot.nonce);
                let missed = std::mem::take(&mut stream.missed);
                let greeting = Input::Met { route: Box::new(own.clone()), boot: boot_of(process) };
                self.after(delay, Happening::Process(to, greeting));
                for (arrival, bytes) in missed {
                    self.coverage.note("message sent on to the next boot");
                    let input = Input::Message { from: own.id, bytes };
                    self.at(arrival.max(self.now + delay), Happening::Process(to, input));
                }
                // The caller is up, so the called process need not wait any longer to dial it.
                self.poke(to, own.id);
                let events = [Event::Handshake { route: met, boot }].into_iter().chain(leader_gone).collect();
                self.node_events(process, events)
            }
            Err(Refused::Removed) => self.dial_failed(process, peer, DialFailure::Removed),
            Err(Refused::WrongTarget) => {
                self.coverage.note("wrong target refused");
                self.dial_failed(process, peer, DialFailure::Other)
            }
            Err(Refused::WrongCluster | Refused::ImpossibleSender | Refused::BeingRemoved) => {
                self.dial_failed(process, peer, DialFailure::Other)
            }
        }
    }

    /// The process that responds if this one sends a request to its peer now.
    pub(super) fn reached(&self, at: At, peer: MemberId) -> Option<&Process> {
        let to = self.links.streams.get(&(at, peer))?.open?.to;
        let other = self.process(to.pod).filter(|other| other.at == to && other.member() == peer)?;
        (self.answers(other) && self.passes(at.pod, to.pod) && self.passes(to.pod, at.pod)).then_some(other)
    }

    /// Whether a process accepts a handshake in time; a paused one does not.
    fn answers(&self, other: &Process) -> bool {
        self.pod(other.at.pod).is_some_and(|pod| pod.paused_until <= self.now)
            && matches!(other.life, Life::Member(_))
    }

    fn dial_failed(&mut self, process: &mut Process, peer: MemberId, why: DialFailure) -> Ending {
        let jitter = f64::from(self.network.below(1_000) as u32) / 1_000.0;
        let Some(stream) = self.links.streams.get_mut(&(process.at, peer)) else { return Ending::GoesOn };
        let (events, wait) = stream.link.failed(why, jitter);
        self.dial_after(wait.as_micros() as u64, process.at, peer);
        self.node_events(process, events)
    }

    fn poke(&mut self, at: At, peer: MemberId) {
        if self.links.streams.get(&(at, peer)).is_some_and(|stream| stream.dials_at.is_some()) {
            self.dial_after(MS, at, peer);
        }
    }

    /// This process notices that its stream to a peer is gone.
    pub(super) fn stream_broke(&mut self, process: &mut Process, peer: MemberId, other: At) -> Ending {
        let at = process.at;
        let Life::Member(running) = &process.life else { return Ending::GoesOn };
        let glance = running.node().glance();
        let Some(stream) = self.links.streams.get_mut(&(at, peer)) else { return Ending::GoesOn };
        let Some(open) = stream.open.filter(|open| open.to == other) else { return Ending::GoesOn };
        let is_alive = self.is_live(other);
        if is_alive && open.silent_since.is_none_or(|since| since + KEEPALIVE > self.now) {
            return Ending::GoesOn;
        }
        let Some(stream) = self.links.streams.get_mut(&(at, peer)) else { return Ending::GoesOn };
        stream.open = None;
        let broke = stream.link.broke((glance.leader, glance.term));
        self.dial_after(MS, at, peer);
        self.node_event(process, broke)
    }

    /// Breaks the streams of a process that is gone; its peers learn of it at once, or by the keepalive if nothing passes.
    pub(super) fn streams_break(&mut self, gone: At) {
        self.links.streams.retain(|(sender, _), _| *sender != gone);
        let broken: Vec<(At, MemberId)> = self
            .links
            .streams
            .iter()
            .filter(|(_, stream)| stream.open.is_some_and(|open| open.to == gone))
            .map(|(key, _)| *key)
            .collect();
        for (sender, peer) in broken {
            if let Some(stream) = self.links.streams.get_mut(&(sender, peer)) {
                stream.missed.extend(stream.late.drain(..).filter(|(arrival, _)| *arrival > self.now));
            }
            let delay = if self.passes(gone.pod, sender.pod) { self.latency() } else { KEEPALIVE };
            self.after(delay, Happening::Process(sender, Input::StreamBroke { peer, other: gone }));
        }
    }
}

/// What the called member answers.
fn boot_of(process: &Process) -> Boot {
    Boot { count: process.dir.identity().boot, nonce: process.nonce }
}

fn shake_hands(other: &Process, claim: Claim) -> Result<(outrigger_core::roster::Route, Boot), Refused> {
    let Some(running) = other.running() else { return Err(Refused::WrongTarget) };
    let status = running.node().status();
    let called = Called {
        cluster: running.cluster,
        member: running.own.id,
        tombstones: &status.tombstones,
        removal_settled: status.removal_settled,
    };
    admission::judge(&called, &claim)?;
    Ok((running.own.clone(), boot_of(other)))
}

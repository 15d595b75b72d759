//! A small cluster of nodes in one thread: every effect is carried out by hand, so that each test owns the order of persistence,
//! delivery and time.
//!
//! The large simulator is elsewhere; these tests check single rules.

mod arbiters;
mod candidates;
mod divergence;
mod hostile;
mod leaderless;
mod leadership;
mod learners;
mod leases;
mod levels;
mod limits;
mod membership;
mod pairs;
mod replicas;
mod replication;
mod rounds;
mod safety;
mod stalls;
mod strangers;
mod value_wait;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;

use super::*;
use crate::admin::{AdminReply, AdminRequest};
use crate::applier::{Applier, ApplyTask, Output};
use crate::event::Delivery;
use crate::lease::{Countdown, Grant, Lease, LeaseChange, Leases};
use crate::level::Level;
use crate::log::{Batch, Entry, HardState, Recovered, SnapshotKind, SnapshotMark};
use crate::rebuild::Rebuild;
use crate::roster::RosterEntry;
use crate::snapshot::{SnapshotHeader, founding_header};
use crate::state_machine::{ChunkSource, RestoreError, StateMachine};
use crate::types::{AdminId, Boot, ClusterId, LeaseId};
use crate::wire::{Envelope, PeerOp};

const CLUSTER: ClusterId = ClusterId(77);

/// Remembers the commands that were applied. The command `lease N` grants lease N for one second.
#[derive(Clone, Debug, Default)]
struct Journal(Vec<Bytes>, Leases, Vec<LeaseChange>);

impl StateMachine for Journal {
    type View = Journal;
    type Answer = Bytes;
    type Event = ();

    fn apply(&mut self, (granted_at, _): (Index, Term), command: &[u8]) -> Bytes {
        self.0.push(Bytes::copy_from_slice(command));
        if let Some(id) = command.strip_prefix(b"lease ") {
            let id = LeaseId(str::from_utf8(id).unwrap().parse().unwrap());
            let lease = Lease { id, ttl_seconds: 1, granted_at };
            assert!(self.1.grant(lease));
            self.2.push(LeaseChange::Granted(lease));
        }
        Bytes::copy_from_slice(command)
    }

    fn expire(&mut self, grants: &[Grant]) {
        for grant in grants {
            assert_eq!(self.1.revoke(grant.id).map(|lease| lease.grant()), Some(*grant));
            self.2.push(LeaseChange::Expired(*grant));
        }
    }

    fn take_lease_changes(&mut self) -> Vec<LeaseChange> {
        std::mem::take(&mut self.2)
    }

    fn view(&self) -> Journal {
        self.clone()
    }

    fn snapshot_chunks(view: &Journal) -> Box<dyn Iterator<Item = Bytes> + Send + '_> {
        Box::new(view.0.iter().cloned())
    }

    fn restore(chunks: ChunkSource<'_>) -> Result<Self, RestoreError> {
        Ok(Self(chunks.map(Result::unwrap).collect(), Leases::default(), Vec::new()))
    }

    fn digest(view: &Journal) -> u64 {
        view.0.len() as u64
    }
}

/// What a member's disk holds.
#[derive(Clone, Debug, Default)]
struct Disk {
    hard_state: HardState,
    entries: BTreeMap<Index, Entry>,
    mark: Option<SnapshotMark>,
    files: BTreeMap<Index, (SnapshotHeader, Journal)>,
    boots: u64,
}

impl Disk {
    fn write(&mut self, batch: &Batch) {
        if let Some(mark) = batch.mark {
            self.mark = Some(mark);
            if mark.kind == SnapshotKind::Installed {
                self.entries.clear();
            }
        }
        for entry in &batch.entries {
            self.entries.split_off(&entry.index);
            self.entries.insert(entry.index, entry.clone());
        }
        self.hard_state = batch.hard_state.unwrap_or(self.hard_state);
    }

    /// Loses the last entries, as if they had never been written.
    fn rot(&mut self, entries: usize) {
        for _ in 0..entries {
            self.entries.pop_last().unwrap();
        }
        let last = self.entries.keys().next_back().copied().unwrap();
        self.hard_state.commit = self.hard_state.commit.min(last);
    }

    fn recovered(&self) -> Recovered {
        let snapshot = self.mark.map(|mark| mark.index).unwrap_or_default();
        let first = self.entries.keys().next().copied().unwrap_or(snapshot.next());
        let last = self.entries.keys().next_back().copied().unwrap_or(snapshot);
        let mut term_runs: Vec<(Index, Term)> = Vec::new();
        for (index, entry) in &self.entries {
            if term_runs.last().is_none_or(|(_, term)| *term != entry.term) {
                term_runs.push((*index, entry.term));
            }
        }
        let mut hard_state = self.hard_state;
        hard_state.commit = hard_state.commit.max(snapshot);
        Recovered {
            hard_state,
            snapshot: self.mark,
            first_index: first,
            last_index: last,
            term_runs,
            ..<_>::default()
        }
    }
}

/// One member: its node, its applier, its disk, and what is still to be written.
struct Member {
    node: Node,
    applier: Applier<Journal>,
    disk: Disk,
    unwritten: VecDeque<Batch>,
    replies: Vec<Reply>,
    down: bool,
    removed: bool,
    /// Why the node ended by itself.
    fatal: Option<Fatal>,
    /// The index below which the log was released last.
    released: Index,
    /// The tasks that a stalled applier was handed; `None` while the applier runs.
    stalled: Option<Vec<ApplyTask>>,
    /// No batch becomes durable.
    is_disk_hung: bool,
    /// A snapshot below this index does not fit on the disk.
    smallest_fitting: Index,
}

/// The envelope of a forged message, as member `from` would send it to member `to`.
fn forged_envelope(cluster: &Cluster, from: u64, to: u64) -> Envelope {
    cluster.members[&MemberId(from)].node.envelope(MemberId(to))
}

struct Cluster {
    members: BTreeMap<MemberId, Member>,
    /// The connections (from, to) that drop all messages.
    cut: BTreeSet<(MemberId, MemberId)>,
    wires: VecDeque<(MemberId, MemberId, Bytes)>,
    sequence: u64,
}

fn route(id: u64, name: &str) -> Route {
    Route { id: MemberId(id), name: name.into(), address: format!("{name}.zone:2380"), ..Route::default() }
}

fn voters(names: &[&str]) -> Vec<RosterEntry> {
    names.iter().map(|name| RosterEntry::voter(*name)).collect()
}

fn config(own: Route, boot: u64) -> NodeConfig {
    NodeConfig {
        cluster: CLUSTER,
        nonce: (own.id.0 << 20) + boot,
        boot,
        understands: own.level,
        own,
        election_ticks: 10,
        max_pending: 100,
        max_command_bytes: 1 << 20,
        max_forwarded_bytes: 1 << 20,
        snapshot_every_bytes: 1 << 20,
        tick: std::time::Duration::from_millis(100),
        raise_level_after_ticks: 100,
        trailing_bytes: 1 << 10,
        max_pinned_bytes: 256 << 20,
        is_arbiter: false,
        buffers: Buffers::FULL,
    }
}

impl Member {
    fn boot(own: Route, disk: Disk) -> Self {
        Self::try_boot(own, disk).unwrap()
    }

    fn try_boot(own: Route, mut disk: Disk) -> Result<Self, Fatal> {
        disk.boots += 1;
        let recovered = disk.recovered();
        let file = disk.mark.map(|mark| disk.files[&mark.index].clone());
        let mut applier = match &file {
            Some((header, journal)) => {
                Applier::restore(header, &mut journal.0.clone().into_iter().map(Ok)).unwrap()
            }
            None => Applier::empty(CLUSTER, Journal::default()),
        };
        let mut rebuild = Rebuild::new(config(own, disk.boots), recovered, file.map(|(header, _)| header))?;
        while !rebuild.wanted().is_empty() {
            let index = rebuild.wanted().start;
            if let ApplyTask::Entries { epoch, items } = rebuild.apply(vec![disk.entries[&index].clone()])? {
                applier.apply(epoch, items);
            }
        }
        let tail = disk.entries.range(rebuild.tail_wanted()).map(|(_, entry)| entry.clone()).collect();
        let node = rebuild.into_node(tail).unwrap();
        let unwritten = VecDeque::new();
        Ok(Self {
            node,
            applier,
            disk,
            unwritten,
            replies: Vec::new(),
            down: false,
            removed: false,
            fatal: None,
            released: Index(0),
            stalled: None,
            is_disk_hung: false,
            smallest_fitting: Index(0),
        })
    }
}

impl Cluster {
    /// Members 1, 2, … with these names; the first one is the founder, and no other member has joined.
    fn new(names: &[&str]) -> Self {
        let mut this =
            Self { members: BTreeMap::new(), cut: BTreeSet::new(), wires: VecDeque::new(), sequence: 0 };
        for (at, name) in names.iter().enumerate() {
            let own = route(at as u64 + 1, name);
            let mut disk = Disk::default();
            if at == 0 {
                let header = founding_header(CLUSTER, &own, &voters(names), &BTreeMap::new());
                let mark = SnapshotMark { kind: SnapshotKind::Taken, index: header.index, term: header.term };
                disk.mark = Some(mark);
                disk.hard_state = HardState { term: Term(1), vote: MemberId(0), commit: Index(1) };
                disk.files.insert(header.index, (header, Journal::default()));
            }
            this.members.insert(own.id, Member::boot(own, disk));
        }
        this
    }

    /// A formed cluster in which all members vote.
    fn formed(names: &[&str]) -> Self {
        let mut this = Self::bootstrapped(names);
        assert_eq!(this.admin(1, AdminRequest::Form { cluster: CLUSTER }), Ok(AdminReply::Done));
        this.until("formed everywhere", |c| c.members.values().all(|m| m.node.status().formed));
        this
    }

    /// A cluster in which all members vote, and which is ready to be formed.
    fn bootstrapped(names: &[&str]) -> Self {
        let mut this = Self::new(names);
        this.until("a leads", |c| c.leader() == Some(MemberId(1)));
        for (at, name) in names.iter().enumerate().skip(1) {
            let reply = this.admin(
                1,
                AdminRequest::Join {
                    cluster: CLUSTER,
                    route: route(at as u64 + 1, name),
                    abandoned: Vec::new(),
                },
            );
            assert!(matches!(reply, Ok(AdminReply::Joined { .. })), "{reply:?}");
        }
        let count = names.len();
        this.until("all vote", |c| {
            let status = c.members[&MemberId(1)].node.status();
            status.conf_state.voters.len() == count && !status.conf_state.is_joint()
        });
        this.until("settled", |c| c.members[&MemberId(1)].node.is_settled());
        this
    }

    fn leader(&self) -> Option<MemberId> {
        let mut leaders = self.members.iter().filter(|(_, m)| !m.down && m.node.is_leader());
        leaders.next().map(|(id, _)| *id)
    }

    fn event(&mut self, id: MemberId, event: Event) {
        let member = self.members.get_mut(&id).unwrap();
        if !member.down {
            member.node.handle(event);
        }
    }

    /// Gives a message to its receiver, as the transport does: the sender's process has made a handshake before.
    fn receive(&mut self, from: MemberId, to: MemberId, bytes: Bytes) {
        let sender = self.members.get(&from).map(|sender| sender.node.config.own_boot());
        let known = self.members[&to].node.peers.newest_boot(from);
        if let Some(boot) = sender.filter(|boot| known.is_none_or(|known| known.count < boot.count)) {
            self.members.get_mut(&to).unwrap().node.meet(from, boot);
        }
        self.event(to, Event::Peer { from, bytes });
    }

    /// Carries out all effects until there are no more.
    fn settle(&mut self) {
        loop {
            let mut moved = false;
            for id in self.members.keys().copied().collect::<Vec<_>>() {
                moved |= self.run(id);
                moved |= self.write(id);
            }
            while let Some((from, to, bytes)) = self.wires.pop_front() {
                moved = true;
                if !self.cut.contains(&(from, to)) && self.members.contains_key(&to) {
                    self.receive(from, to, bytes);
                }
            }
            if !moved {
                return;
            }
        }
    }

    fn write(&mut self, id: MemberId) -> bool {
        let member = self.members.get_mut(&id).unwrap();
        if member.is_disk_hung {
            return false;
        }
        let Some(batch) = member.unwritten.pop_front() else { return false };
        member.disk.write(&batch);
        member.node.handle(Event::Persisted { batch: batch.number });
        true
    }

    fn carry_out(&mut self, id: MemberId, tasks: Vec<ApplyTask>) {
        let member = self.members.get_mut(&id).unwrap();
        if let Some(stalled) = &mut member.stalled {
            stalled.extend(tasks);
            return;
        }
        let mut follow = Vec::new();
        for task in tasks {
            match task {
                ApplyTask::Entries { epoch, items } => {
                    follow.push(Event::Applied(member.applier.apply(epoch, items)));
                }
                ApplyTask::Install { epoch, header } => {
                    let file = member.disk.files[&header.index].1.clone();
                    member.applier = Applier::restore(&header, &mut file.0.into_iter().map(Ok)).unwrap();
                    let index = header.index;
                    follow.push(Event::Applied(Applied {
                        epoch,
                        index,
                        results: Vec::new(),
                        leases: Vec::new(),
                    }));
                }
                ApplyTask::TakeSnapshot => {
                    let header = member.applier.header();
                    member.disk.files.insert(header.index, (header.clone(), member.applier.view()));
                    follow.push(Event::SnapshotTaken { header, size_bytes: 1 });
                }
                ApplyTask::ReadLeases { term, tick, extension } => {
                    let leases = member.applier.view().1;
                    let countdown = Countdown::start(&leases, tick, extension);
                    follow.push(Event::LeasesRead { term, index: member.applier.applied(), countdown });
                }
            }
        }
        for event in follow {
            member.node.handle(event);
        }
    }

    fn run(&mut self, id: MemberId) -> bool {
        let member = self.members.get_mut(&id).unwrap();
        if member.down || member.removed {
            return false;
        }
        let effects = match member.node.flush() {
            Ok(effects) => effects,
            Err(fatal @ (Fatal::Diverged { .. } | Fatal::RolledBack { .. })) => {
                (member.down, member.fatal) = (true, Some(fatal));
                return true;
            }
            Err(other) => panic!("{other}"),
        };
        if effects.is_empty() {
            return false;
        }
        member.unwritten.extend(effects.persist);
        member.removed = effects.removed;
        member.released = effects.release_log_below.unwrap_or(member.released);
        member.replies.extend(effects.replies);
        self.carry_out(id, effects.apply);
        let member = self.members.get_mut(&id).unwrap();
        let mut follow = Vec::new();
        for fetch in effects.fetch {
            let entries = member.disk.entries.range(fetch.range).map(|(_, entry)| entry.clone()).collect();
            follow.push(Event::Fetched { fetch: fetch.id, entries });
        }
        for event in follow {
            member.node.handle(event);
        }
        let sends: Vec<_> = effects.send_snapshots;
        let files = member.disk.files.clone();
        self.wires.extend(effects.messages.into_iter().map(|message| (id, message.to, message.bytes)));
        for send in sends {
            let mut delivery = Delivery::Broken;
            if self.cut.contains(&(id, send.to)) {
                // The snapshot never arrives.
            } else if self.members.get(&send.to).is_some_and(|peer| send.header.index < peer.smallest_fitting)
            {
                delivery = Delivery::NoRoom;
            } else if let Some(file) = files.get(&send.header.index) {
                if let Some(peer) = self.members.get_mut(&send.to).filter(|peer| !peer.down) {
                    peer.disk.files.insert(send.header.index, file.clone());
                    peer.node.handle(Event::SnapshotReceived { header: send.header });
                    peer.node.handle(Event::Peer { from: id, bytes: send.message });
                }
                delivery = Delivery::Delivered;
            } else {
                delivery = Delivery::NoFile;
            }
            self.event(id, Event::SnapshotSent { to: send.to, delivery });
        }
        true
    }

    fn tick(&mut self) {
        for id in self.members.keys().copied().collect::<Vec<_>>() {
            self.event(id, Event::Tick);
        }
        self.settle();
    }

    fn until(&mut self, what: &str, done: impl Fn(&Self) -> bool) {
        self.settle();
        for _ in 0..400 {
            if done(self) {
                return;
            }
            self.tick();
        }
        let all: Vec<_> = self.members.values().map(|m| m.node.status()).collect();
        panic!("never: {what}; {all:#?}");
    }

    fn admin(&mut self, at: u64, request: AdminRequest) -> Result<AdminReply, Refusal> {
        self.sequence += 1;
        let id = AdminId(self.sequence);
        self.event(MemberId(at), Event::Admin { id, request, deadline_ticks: 50 });
        let answer = |c: &Self| {
            c.members[&MemberId(at)].replies.iter().find_map(|reply| {
                let Reply::Admin { id: of, outcome } = reply else { return None };
                (*of == id).then(|| outcome.clone())
            })
        };
        self.until("an answer", |c| answer(c).is_some());
        answer(self).unwrap()
    }

    fn start_put(&mut self, at: u64, text: &str) -> ProposalId {
        self.sequence += 1;
        let id = ProposalId { member: MemberId(at), boot: 1, nonce: 1, sequence: self.sequence };
        let command = Bytes::copy_from_slice(text.as_bytes());
        self.event(MemberId(at), Event::Propose { id, command, deadline_ticks: 200 });
        id
    }

    fn outcome(&self, at: u64, id: ProposalId) -> Option<Result<Output, Refusal>> {
        self.members[&MemberId(at)].replies.iter().find_map(|reply| {
            let Reply::Proposal { id: of, outcome } = reply else { return None };
            (*of == id).then(|| outcome.clone())
        })
    }

    fn put(&mut self, at: u64, text: &str) -> Result<Output, Refusal> {
        let id = self.start_put(at, text);
        self.until("a result", |c| c.outcome(at, id).is_some());
        self.outcome(at, id).unwrap()
    }

    fn read(&mut self, at: u64) -> Result<Index, Refusal> {
        self.sequence += 1;
        let id = ReadId(self.sequence);
        self.event(MemberId(at), Event::Read { id, deadline_ticks: 50 });
        let answer = |c: &Self| {
            c.members[&MemberId(at)].replies.iter().find_map(|reply| {
                let Reply::Read { id: of, outcome } = reply else { return None };
                (*of == id).then(|| outcome.clone())
            })
        };
        self.until("an answer", |c| answer(c).is_some());
        answer(self).unwrap()
    }

    fn journal(&self, id: u64) -> Vec<Bytes> {
        self.members[&MemberId(id)].applier.view().0
    }

    fn isolate(&mut self, id: u64) {
        for other in self.members.keys().copied() {
            self.cut.insert((MemberId(id), other));
            self.cut.insert((other, MemberId(id)));
        }
    }

    fn conf(&self, id: u64) -> ConfState {
        self.members[&MemberId(id)].node.status().conf_state
    }
}

fn ids(list: &[u64]) -> Vec<MemberId> {
    list.iter().copied().map(MemberId).collect()
}

//! The state of the search of the floor, and what each step does to it.

use outrigger_core::node::{Addressee, Announced, Announcer, Following, Leading, LogIndexes, Position};
use outrigger_core::types::{Index, MemberId, Term};

use super::Bounds;
use super::raft::{ALL, Configuration, FIRST, Id, Logs, SECOND, START, VOTERS};

#[derive(Clone, Debug, Hash)]
pub(super) struct Cluster {
    /// What may still happen.
    pub(super) left: Bounds,
    pub(super) logs: Logs,
    members: [Member; 4],
    /// The leader of the second term.
    successor: Option<Id>,
    pub(super) restarted: Option<Id>,
    /// Sorted. A message stays after its delivery, so it may arrive at any time, repeatedly, or never.
    pub(super) messages: Vec<Message>,
    /// The last entry that any member has committed, and so may have acknowledged.
    pub(super) acknowledged: Position,
    /// Neither `B` nor `C` has written or led. The first that does is `B`: the other executions differ only in the names.
    pub(super) is_symmetric: bool,
}

#[derive(Clone, Debug, Hash)]
pub(super) struct Member {
    pub(super) term: Term,
    /// The persisted log.
    pub(super) wal: Position,
    announced: Announced,
    pub(super) leader: Option<Leader>,
}

#[derive(Clone, Debug, Hash)]
pub(super) struct Leader {
    pub(super) commit: Index,
    pub(super) announcer: Announcer,
    /// It has had the handshake of the restarted member's second boot.
    pub(super) knows_restart: bool,
}

/// A message between a follower and the leader of the position's term.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Message {
    pub(super) kind: Kind,
    pub(super) follower: Id,
    /// The follower's boot, which also serves as its nonce.
    pub(super) boot: u64,
    pub(super) position: Position,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Kind {
    Announcement,
    Withdrawal,
    Withdrawn { persisted: Index },
}

impl Leader {
    fn new(commit: Index) -> Self {
        Self { commit, announcer: Announcer::default(), knows_restart: false }
    }
}

impl Cluster {
    pub(super) fn new(left: Bounds) -> Self {
        let members = ALL.map(|id| Member {
            term: FIRST,
            wal: START,
            announced: Announced::default(),
            leader: (id == Id::A).then(|| Leader::new(START.index)),
        });
        let (logs, messages) = (Logs::new(), Vec::new());
        Self {
            left,
            logs,
            members,
            successor: None,
            restarted: None,
            messages,
            acknowledged: START,
            is_symmetric: true,
        }
    }

    pub(super) fn member(&self, id: Id) -> &Member {
        let [a, b, c, learners] = &self.members;
        match id {
            Id::A => a,
            Id::B => b,
            Id::C => c,
            Id::Learners => learners,
        }
    }

    fn member_mut(&mut self, id: Id) -> &mut Member {
        let [a, b, c, learners] = &mut self.members;
        match id {
            Id::A => a,
            Id::B => b,
            Id::C => c,
            Id::Learners => learners,
        }
    }

    pub(super) fn boot(&self, id: Id) -> u64 {
        1 + u64::from(self.restarted == Some(id))
    }

    /// The follower's boot as the leader knows it.
    fn known_boot(&self, leader: Id, follower: Id) -> u64 {
        let knows = self.member(leader).leader.as_ref().is_some_and(|leader| leader.knows_restart);
        if knows { self.boot(follower) } else { 1 }
    }

    fn leader_of(&self, term: Term) -> Id {
        self.successor.filter(|_| term == SECOND).unwrap_or(Id::A)
    }

    pub(super) fn leading(&self, id: Id) -> Option<Leading> {
        let &Member { term, wal, ref leader, .. } = self.member(id);
        let (commit, log) = (leader.as_ref()?.commit, self.logs.of(term));
        Some(Leading {
            own: id.member(),
            term,
            log: LogIndexes { commit, persisted: wal.index, last: log.index },
            has_own_commit: self.logs.entry(log, commit).term == term,
            is_changing: self.logs.configuration(log, commit) == Configuration::Joint
                || self.logs.changes(log).any(|index| index > commit),
            is_transferring: false,
        })
    }

    pub(super) fn configuration(&self, leader: &Leading) -> Configuration {
        self.logs.configuration(self.logs.of(leader.term), leader.log.commit)
    }

    /// A follower's log in memory: all of the leader's, unless its WAL has a conflicting entry.
    fn memory(&self, id: Id) -> Position {
        let Member { term, wal, .. } = *self.member(id);
        Some(self.logs.of(term)).filter(|log| self.logs.contains(*log, wal)).unwrap_or(wal)
    }

    /// A follower's commit index is left out: `acknowledged` is the highest of all.
    fn following(&self, id: Id) -> Following {
        let Member { term, wal, .. } = *self.member(id);
        let log = LogIndexes { commit: START.index, persisted: wal.index, last: self.memory(id).index };
        Following { leader: Some(self.leader_of(term).member()), term, log }
    }

    /// Calls a leader's announcer; `None` if the member does not lead.
    fn announcer<T>(&mut self, id: Id, call: impl FnOnce(&mut Announcer, &Leading) -> T) -> Option<T> {
        let leading = self.leading(id)?;
        Some(call(&mut self.member_mut(id).leader.as_mut()?.announcer, &leading))
    }

    fn send(&mut self, message: Message) {
        if let Err(at) = self.messages.binary_search(&message) {
            self.messages.insert(at, message);
        }
    }

    fn send_all(&mut self, leader: Id, kind: Kind, due: Option<Vec<(MemberId, Position)>>) {
        for (to, position) in due.unwrap_or_default() {
            if let Some(follower) = ALL.into_iter().find(|id| id.member() == to) {
                self.send(Message { kind, follower, boot: self.known_boot(leader, follower), position });
            }
        }
    }

    pub(super) fn write(&mut self, leader: Id, through: Id) {
        self.left.writes -= 1;
        self.is_symmetric &= through != Id::B;
        self.logs.append(self.member(leader).term);
        if let Some(leading) = self.leading(leader).filter(|_| through != leader) {
            let conf_state = self.configuration(&leading).conf_state();
            self.announcer(leader, |it, leading| it.appended(leading, conf_state, through.member()));
        }
    }

    /// The request arrives at once. A later arrival would only have to include fewer writes.
    pub(super) fn read(&mut self, leader: Id, through: Id) -> Result<(), String> {
        let Some(leading) = self.leading(leader) else { return Ok(()) };
        let (conf_state, term) = (self.configuration(&leading).conf_state(), self.member(through).term);
        let index = self.announcer(leader, |it, leading| {
            it.paired_read_index(leading, conf_state, through.member(), term)
        });
        index.flatten().map_or(Ok(()), |index| self.check_read(through, index))
    }

    pub(super) fn change(&mut self, leader: Id) {
        self.left.changes = 0;
        self.logs.append_change(self.member(leader).term);
    }

    pub(super) fn persist(&mut self, id: Id) {
        let Member { term, wal, .. } = *self.member(id);
        self.member_mut(id).wal = self.logs.extended(wal, term).unwrap_or(wal);
    }

    /// Whether the member has acknowledged this entry to the leader that appended it.
    pub(super) fn has_acknowledged(&self, id: Id, entry: Position) -> bool {
        self.member(id).term == entry.term && self.logs.contains(self.member(id).wal, entry)
    }

    /// The learners persist the entry only if the quorum needs them, which leaves it on the fewest disks.
    pub(super) fn commit(&mut self, id: Id, index: Index) -> Result<(), String> {
        let Some(leading) = self.leading(id) else { return Ok(()) };
        let entry = Position { term: leading.term, index };
        if !self.configuration(&leading).is_quorum(|id| self.has_acknowledged(id, entry)) {
            let learners = self.member_mut(Id::Learners);
            (learners.term, learners.wal) = (entry.term, entry);
        }
        if let Some(leader) = &mut self.member_mut(id).leader {
            leader.commit = index;
        }
        self.forget_committed(id, entry.term, index);
        self.acknowledge(id, entry)
    }

    /// A withdrawal takes two ticks at the same commit index.
    pub(super) fn stall(&mut self, leader: Id) {
        for _ in 0..2 {
            let due = self.announcer(leader, Announcer::tick);
            self.send_all(leader, Kind::Withdrawal, due);
        }
    }

    /// Whether this boot has responded to the withdrawal. A second response could only lower the floor less.
    pub(super) fn is_answered(&self, message: &Message) -> bool {
        let is_response = |other: &Message| {
            matches!(other.kind, Kind::Withdrawn { .. })
                && Message { kind: Kind::Withdrawal, ..*other } == *message
        };
        self.messages.iter().any(is_response)
    }

    pub(super) fn deliver(&mut self, message: Message) {
        let Message { kind, follower: id, boot, position } = message;
        let (leader, following) = (self.leader_of(position.term), self.following(id));
        let addressee = Addressee::of(boot, self.boot(id));
        match kind {
            Kind::Announcement if addressee.accepts_announcement() => {
                self.member_mut(id).announced.hear(&following, leader.member(), position);
            }
            Kind::Withdrawal if addressee.accepts_exchange() => {
                let response = self.member_mut(id).announced.withdraw(&following, leader.member(), position);
                if let Some(persisted) = response {
                    self.send(Message {
                        kind: Kind::Withdrawn { persisted },
                        boot: self.boot(id),
                        ..message
                    });
                }
            }
            Kind::Withdrawn { persisted } if boot == self.known_boot(leader, id) => {
                self.announcer(leader, |it, leading| it.withdrawn(leading, id.member(), position, persisted));
            }
            Kind::Announcement | Kind::Withdrawal | Kind::Withdrawn { .. } => {}
        }
    }

    pub(super) fn restart(&mut self, id: Id) {
        self.left.restarts -= 1;
        self.restarted = Some(id);
        self.member_mut(id).announced = Announced::default();
    }

    pub(super) fn meet(&mut self, leader: Id) {
        if let (Some(restarted), Some(leader)) = (self.restarted, &mut self.member_mut(leader).leader) {
            leader.knows_restart = true;
            leader.announcer.restarted(restarted.member());
        }
    }

    /// The first term ends here, except for reads. Its other steps cannot depend on the election, so the search has them before it.
    pub(super) fn elect(&mut self, candidate: Id, commit: Index, voters: &[Id]) -> Result<(), String> {
        self.left.elections -= 1;
        self.is_symmetric &= candidate != Id::B;
        self.logs.begin_second_term(self.member(candidate).wal);
        self.successor = Some(candidate);
        voters.iter().for_each(|id| self.enter_second_term(*id));
        let knows_restart = self.restarted.is_some();
        self.member_mut(candidate).leader = Some(Leader { knows_restart, ..Leader::new(commit) });
        for message in std::mem::take(&mut self.messages) {
            if voters.contains(&message.follower) && message.kind == Kind::Announcement {
                self.deliver(message);
            }
        }
        if let Some(replaced) = self.member_mut(Id::A).leader.as_mut().filter(|_| candidate != Id::A) {
            *replaced = Leader::new(replaced.commit);
        }
        self.check_later_leaders()
    }

    pub(super) fn enter_second_term(&mut self, id: Id) {
        let member = self.member_mut(id);
        (member.term, member.leader) = (SECOND, None);
    }

    /// Drops what concerns only committed entries, so that states that differ in nothing else are equal.
    fn forget_committed(&mut self, id: Id, term: Term, commit: Index) {
        let log = self.logs.of(term);
        let changes = self.logs.changes(log).filter(|index| *index > commit).count() as u64;
        if self.left.writes > 0 || commit.0 + changes < log.index.0 {
            // A late response could still be mistaken for that of a later withdrawal.
            self.messages
                .retain(|it| it.position.index > commit || matches!(it.kind, Kind::Withdrawn { .. }));
            return;
        }
        // Nothing more can be announced.
        self.messages.clear();
        self.members.iter_mut().for_each(|member| member.announced = Announced::default());
        self.member_mut(id).leader = Some(Leader::new(commit));
        (self.left.restarts, self.restarted, self.is_symmetric) = (0, None, false);
    }

    /// Does what a node does after every event, and checks the reads that each leader could start now.
    pub(super) fn flush(&mut self) -> Result<(), String> {
        for id in ALL {
            if self.member(id).leader.is_some() {
                let due = self.announcer(id, Announcer::announce);
                self.send_all(id, Kind::Announcement, due);
                continue;
            }
            let log = self.memory(id);
            let term_at = |index| Some(self.logs.entry(log, index).term);
            if let Some(index) = self.member(id).announced.commit_index(&self.following(id), term_at) {
                self.acknowledge(id, self.logs.entry(log, index))?;
            }
        }
        VOTERS.into_iter().try_for_each(|id| self.check_heartbeat_read(id))
    }

    /// A leader with an entry of its term committed serves reads while a quorum still responds to its heartbeats.
    fn check_heartbeat_read(&self, id: Id) -> Result<(), String> {
        let Some((leading, leader)) = self.leading(id).zip(self.member(id).leader.as_ref()) else {
            return Ok(());
        };
        let is_confirmed = self.configuration(&leading).is_quorum(|id| self.member(id).term <= leading.term);
        if leading.has_own_commit && is_confirmed {
            self.check_read(id, leader.announcer.read_index(&leading))?;
        }
        Ok(())
    }

    fn check_read(&self, id: Id, index: Index) -> Result<(), String> {
        if index < self.acknowledged.index {
            return Err(format!("{id:?} reads at {index}, but {} is acknowledged", self.acknowledged.index));
        }
        Ok(())
    }

    fn acknowledge(&mut self, id: Id, entry: Position) -> Result<(), String> {
        if self.logs.contains(self.acknowledged, entry) {
            return Ok(());
        }
        if !self.logs.contains(entry, self.acknowledged) {
            return Err(format!(
                "{id:?} acknowledges {entry:?}, which conflicts with {:?}",
                self.acknowledged
            ));
        }
        self.acknowledged = entry;
        self.check_later_leaders()
    }

    /// Checks the second leader, and every member that could win an election if all of them lost their power now.
    fn check_later_leaders(&self) -> Result<(), String> {
        let lacks = |log| !self.logs.contains(log, self.acknowledged);
        let could_win = |log| {
            self.logs.possible_commits(log, self.acknowledged).any(|commit| {
                self.logs.configuration(log, commit).is_quorum(|voter| self.member(voter).wal <= log)
            })
        };
        let elected = self.successor.filter(|_| lacks(self.logs.of(SECOND)));
        let electable =
            VOTERS.into_iter().find(|id| lacks(self.member(*id).wal) && could_win(self.member(*id).wal));
        match elected.or(electable) {
            Some(id) => {
                Err(format!("{:?} is acknowledged, but {id:?} can lead without it", self.acknowledged))
            }
            None => Ok(()),
        }
    }
}

//! The leader's announcements of its persisted index, with which a follower commits without waiting for the leader (ADR 17).
//!
//! A follower may then acknowledge a write beyond the leader's commit index. The *floor* bounds such writes, and no read index is below it.

use std::collections::BTreeMap;

use outrigger_mutants::mutant;

use crate::log::ConfState;
use crate::node::membership::peers::is_quorum;
use crate::types::{Index, MemberId, Term};

/// The Raft state of a leader.
#[derive(Clone, Copy, Debug)]
pub struct Leading {
    /// The leader.
    pub own: MemberId,
    /// Its term.
    pub term: Term,
    /// Its log.
    pub log: LogIndexes,
    /// It has committed an entry of its term.
    pub has_own_commit: bool,
    /// Its configuration is joint, or its log has a membership change that it has not applied.
    pub is_changing: bool,
    /// A leadership transfer is in progress.
    pub is_transferring: bool,
}

/// The Raft state of a follower.
#[derive(Clone, Copy, Debug)]
pub struct Following {
    /// Its leader, if it knows one.
    pub leader: Option<MemberId>,
    /// Its term.
    pub term: Term,
    /// Its log.
    pub log: LogIndexes,
}

/// How far a member's log is committed, persisted and appended.
#[derive(Clone, Copy, Debug)]
pub struct LogIndexes {
    /// The commit index.
    pub commit: Index,
    /// The last entry in the WAL.
    pub persisted: Index,
    /// The last entry in memory.
    pub last: Index,
}

/// An index in the log of one term's leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Position {
    /// The leader's term.
    pub term: Term,
    /// The index.
    pub index: Index,
}

impl Leading {
    fn position(&self, index: Index) -> Position {
        Position { term: self.term, index }
    }
}

impl Following {
    fn follows(&self, leader: MemberId, term: Term) -> bool {
        self.leader == Some(leader) && self.term == term
    }
}

/// What a leader has announced in its term.
#[derive(Clone, Debug, Default, Hash)]
pub struct Announcer {
    followers: BTreeMap<MemberId, Follower>,
    /// The highest announcement to a process that has ended. Its successor cannot know what it acknowledged.
    irrevocable: Index,
    /// Nothing is announced until this index is committed.
    withdrawn_through: Index,
    /// The commit index at the last tick, if it was below the floor.
    stuck_at: Option<Index>,
}

#[derive(Clone, Debug, Default, Hash)]
struct Follower {
    /// The last entry that its clients wait for.
    awaited: Index,
    /// The last entry that it may commit by itself.
    announced: Index,
}

impl Announcer {
    /// Whether the leader can take the fast paths with this follower.
    #[must_use]
    pub fn pairs_with(&self, leader: &Leading, conf_state: &ConfState, follower: MemberId) -> bool {
        let is_pair = is_quorum(conf_state, |id| id == follower || id == leader.own)
            || (mutant!(PairOfFive) && conf_state.is_voter(follower))
            || (mutant!(PairWithLearner) && !conf_state.is_voter(follower));
        is_pair && self.is_steady(leader)
    }

    fn is_steady(&self, leader: &Leading) -> bool {
        ((leader.has_own_commit && !leader.is_changing) || mutant!(PairAtOnce))
            && !leader.is_transferring
            && leader.log.commit >= self.withdrawn_through
    }

    /// The highest index that any member may have acknowledged.
    #[must_use]
    pub fn floor(&self, leader: &Leading) -> Index {
        let is_lost = mutant!(FloorLostWhenOff) && !self.is_steady(leader);
        if is_lost { leader.log.commit } else { self.announced().max(leader.log.commit) }
    }

    /// The highest index that a follower may have committed by itself.
    fn announced(&self) -> Index {
        self.followers.values().map(|follower| follower.announced).fold(self.irrevocable, Index::max)
    }

    /// The index of reads for which the leader now asks a quorum to confirm its leadership.
    #[must_use]
    pub fn read_index(&self, leader: &Leading) -> Index {
        if mutant!(LeaderReadBelowFloor) { leader.log.commit } else { self.floor(leader) }
    }

    /// The index of the reads that a follower requested in `term`, if the request itself confirms the leadership.
    ///
    /// The follower was in this term after its reads arrived, as a heartbeat response would show. That says nothing about other reads.
    pub fn paired_read_index(
        &mut self,
        leader: &Leading,
        conf_state: &ConfState,
        follower: MemberId,
        term: Term,
    ) -> Option<Index> {
        if term != leader.term || !self.pairs_with(leader, conf_state, follower) {
            return None;
        }
        let index = if mutant!(FollowerReadBelowFloor) { leader.log.commit } else { self.floor(leader) };
        self.awaits(follower, index);
        Some(index)
    }

    /// Records that the leader has just appended a follower's proposals.
    pub fn appended(&mut self, leader: &Leading, conf_state: &ConfState, follower: MemberId) {
        if self.pairs_with(leader, conf_state, follower) {
            self.awaits(follower, leader.log.last);
        }
    }

    fn awaits(&mut self, id: MemberId, index: Index) {
        let follower = self.followers.entry(id).or_default();
        follower.awaited = follower.awaited.max(index);
    }

    /// The announcements to send now.
    pub fn announce(&mut self, leader: &Leading) -> Vec<(MemberId, Position)> {
        let mut due = Vec::new();
        if !self.is_steady(leader) {
            return due;
        }
        let LogIndexes { commit, persisted, last } = leader.log;
        let persisted = if mutant!(AnnouncedBeforeSync) { last } else { persisted };
        // The remaining entries were awaited in the present configuration: a change of it would have committed them.
        self.followers.retain(|_, follower| follower.awaited > commit);
        for (id, follower) in &mut self.followers {
            let index = follower.awaited.min(persisted);
            if index > follower.announced.max(commit) {
                follower.announced = index;
                due.push((*id, leader.position(index)));
            }
        }
        due
    }

    /// Records the handshake of a follower's newer boot.
    pub fn restarted(&mut self, id: MemberId) {
        if let Some(follower) = self.followers.remove(&id).filter(|_| !mutant!(FloorLostAtRestart)) {
            self.irrevocable = self.irrevocable.max(follower.announced);
        }
    }

    /// The withdrawals to send, because the commit index has stood below the floor for a whole tick.
    pub fn tick(&mut self, leader: &Leading) -> Vec<(MemberId, Position)> {
        let (floor, commit) = (self.announced(), leader.log.commit);
        let before = std::mem::replace(&mut self.stuck_at, (floor > commit).then_some(commit));
        if before != Some(commit) || mutant!(FloorNeverLowered) {
            return Vec::new();
        }
        self.withdrawn_through = self.withdrawn_through.max(floor);
        let ahead = self.followers.iter().filter(|(_, follower)| follower.announced > commit);
        ahead.map(|(id, _)| (*id, leader.position(self.withdrawn_through))).collect()
    }

    /// Lowers the floor: the follower ignores the announcements up to `through`, and has committed nothing beyond `persisted` with them.
    pub fn withdrawn(&mut self, leader: &Leading, id: MemberId, through: Position, persisted: Index) {
        if through.term != leader.term {
            return;
        }
        if mutant!(FloorLoweredByOne) {
            self.followers.values_mut().for_each(|other| other.announced = other.announced.min(persisted));
        }
        if let Some(follower) = self.followers.get_mut(&id).filter(|it| it.announced <= through.index) {
            follower.announced = follower.announced.min(persisted);
        }
    }
}

/// What one boot of a follower has heard from the leader of one term.
#[derive(Clone, Debug, Default, Hash)]
pub struct Announced {
    term: Term,
    index: Index,
    withdrawn_through: Index,
}

impl Announced {
    /// Records an announcement, if it is from the follower's leader.
    pub fn hear(&mut self, follower: &Following, from: MemberId, announced: Position) {
        if follower.follows(from, announced.term) {
            self.enter(follower.term);
            self.index = self.index.max(announced.index);
        }
    }

    /// Ignores the announcements up to `through`, including those that have not arrived yet.
    ///
    /// Returns the index to respond with, or `None` if the withdrawal is not from the follower's leader.
    pub fn withdraw(&mut self, follower: &Following, from: MemberId, through: Position) -> Option<Index> {
        if !follower.follows(from, through.term) {
            return None;
        }
        self.enter(follower.term);
        self.withdrawn_through = self.withdrawn_through.max(through.index);
        Some(follower.log.persisted)
    }

    /// The new commit index, if both the follower and its leader have persisted an uncommitted entry of the current term.
    pub fn commit_index(
        &self,
        follower: &Following,
        term_at: impl FnOnce(Index) -> Option<Term>,
    ) -> Option<Index> {
        let is_current = self.term == follower.term || mutant!(AnnouncementOutlivesTerm);
        let is_valid = self.index > self.withdrawn_through || mutant!(WithdrawalIgnored);
        let LogIndexes { commit, persisted, last } = follower.log;
        let persisted = if mutant!(CommittedBeforeSync) { last } else { persisted };
        let index = if mutant!(CommittedBeyondAnnouncement) { persisted } else { self.index.min(persisted) };
        // An entry of another term may differ from the leader's.
        let is_leaders = || term_at(index) == Some(follower.term) || mutant!(AnnouncedEntryUnchecked);
        (is_current && is_valid && index > commit && is_leaders()).then_some(index)
    }

    fn enter(&mut self, term: Term) {
        if self.term != term {
            *self = Self { term, ..Self::default() };
        }
    }
}

//! The read floor (ADR 17), on the real `Announcer`, `Announced` and `Addressee`.
//!
//! No read index may be below an acknowledged write, and nothing may be acknowledged that a later leader can lack.
//!
//! Raft's own messages are not part of the state. A member may persist its leader's next entry at any time, and a leader may commit
//! what a quorum has persisted at any time, which covers their delay and loss.

mod cluster;
mod raft;

use outrigger_core::node::{Leading, Position};
use outrigger_core::types::Index;
use outrigger_mutants::Mutant;

use crate::explore::{State, explore};
use crate::{Counterexample, Explored, Search};
use cluster::{Cluster, Kind, Message};
use raft::{ALL, Configuration, FIRST, Id, SECOND, VOTERS};

pub(crate) const SEARCH: Search = Search {
    name: "floor",
    run,
    finds: &[
        Mutant::PairOfFive,
        Mutant::PairWithLearner,
        Mutant::PairAtOnce,
        Mutant::AnnouncedBeforeSync,
        Mutant::CommittedBeforeSync,
        Mutant::CommittedBeyondAnnouncement,
        Mutant::AnnouncedEntryUnchecked,
        Mutant::AnnouncementOutlivesTerm,
        Mutant::AnnouncementOutlivesBoot,
        Mutant::LeaderReadBelowFloor,
        Mutant::FollowerReadBelowFloor,
        Mutant::FloorLostAtRestart,
        Mutant::FloorLostWhenOff,
        Mutant::FloorLoweredByOne,
        Mutant::WithdrawalIgnored,
    ],
};

/// How often each of these may happen; all but writes once at most.
#[derive(Clone, Copy, Debug, Hash)]
struct Bounds {
    writes: u8,
    elections: u8,
    restarts: u8,
    changes: u8,
}

/// The second write lets announcements, withdrawals and responses overtake earlier ones. With all the rest, it takes too long.
const BOUNDS: [Bounds; 2] = [
    Bounds { writes: 1, elections: 1, restarts: 1, changes: 1 },
    Bounds { writes: 2, elections: 0, restarts: 1, changes: 0 },
];

fn run() -> Result<Explored, Counterexample> {
    let mut all = Explored::default();
    for bounds in BOUNDS {
        let explored = explore(Cluster::new(bounds))?;
        all.states += explored.states;
        all.situations.extend(explored.situations);
    }
    Ok(all)
}

#[derive(Clone, Debug)]
enum Step {
    Write {
        leader: Id,
        through: Id,
    },
    Read {
        leader: Id,
        through: Id,
    },
    /// The leader appends the entry that enters or leaves the joint configuration.
    Change(Id),
    Persist(Id),
    Commit {
        leader: Id,
        index: Index,
    },
    /// The leader's commit index stands still for a heartbeat interval.
    Stall(Id),
    Deliver(Message),
    Restart(Id),
    /// The leader has the handshake of the restarted member.
    Meet(Id),
    Elect {
        candidate: Id,
        commit: Index,
        voters: &'static [Id],
    },
    /// A member that did not vote gets a heartbeat of the second leader.
    Heartbeat(Id),
}

/// Every set that is a smallest quorum of some configuration.
const QUORUMS: [&[Id]; 10] = {
    use Id::{A, B, C, Learners};
    [
        &[A, B],
        &[A, C],
        &[B, C],
        &[A, Learners],
        &[B, Learners],
        &[C, Learners],
        &[A, B, C],
        &[A, B, Learners],
        &[A, C, Learners],
        &[B, C, Learners],
    ]
};

impl Cluster {
    fn is_ahead_of_commit(&self, leader: Id) -> bool {
        let both = self.leading(leader).zip(self.member(leader).leader.as_ref());
        both.is_some_and(|(leading, it)| it.announcer.floor(&leading) > leading.log.commit)
    }

    fn may_act(&self, id: Id) -> bool {
        id != Id::C || !self.is_symmetric
    }

    /// A read at the commit index changes nothing, and is right unless a later entry is acknowledged.
    fn reads(&self, leader: Id, leading: &Leading, steps: &mut Vec<Step>) {
        if self.acknowledged.index > leading.log.commit || self.is_ahead_of_commit(leader) {
            steps.extend(
                ALL.into_iter().filter(|id| *id != leader).map(|through| Step::Read { leader, through }),
            );
        }
    }

    fn leader_steps(&self, leader: Id, leading: &Leading, steps: &mut Vec<Step>) {
        let (term, configuration) = (leading.term, self.configuration(leading));
        for through in ALL {
            if self.left.writes > 0 && self.member(through).term == term && self.may_act(through) {
                steps.push(Step::Write { leader, through });
            }
        }
        let is_applied = self.logs.changes(self.logs.of(term)).all(|index| index <= leading.log.commit);
        let is_due = self.left.changes > 0 || configuration == Configuration::Joint;
        if leading.has_own_commit && is_applied && is_due {
            steps.push(Step::Change(leader));
        }
        for index in (leading.log.commit.0 + 1..=leading.log.last.0).map(Index) {
            let entry = Position { term, index };
            let counts = |id| match id {
                Id::Learners => self.member(id).term <= term,
                Id::A | Id::B | Id::C => self.has_acknowledged(id, entry),
            };
            if self.logs.contains(self.logs.of(term), entry) && configuration.is_quorum(counts) {
                steps.push(Step::Commit { leader, index });
            }
        }
        if self.is_ahead_of_commit(leader) {
            steps.push(Step::Stall(leader));
        }
        if self.restarted.is_some() && self.member(leader).leader.as_ref().is_some_and(|it| !it.knows_restart)
        {
            steps.push(Step::Meet(leader));
        }
    }

    /// Only smallest quorums vote: the other members enter the term with a heartbeat.
    fn elections(&self, candidate: Id, steps: &mut Vec<Step>) {
        let log = self.member(candidate).wal;
        for commit in self.logs.possible_commits(log, self.acknowledged) {
            let configuration = self.logs.configuration(log, commit);
            for voters in QUORUMS {
                let is_quorum_without =
                    |left: Option<Id>| configuration.is_quorum(|id| voters.contains(&id) && Some(id) != left);
                if voters.contains(&candidate)
                    && voters.iter().all(|id| self.member(*id).wal <= log)
                    && is_quorum_without(None)
                    && !voters.iter().any(|id| is_quorum_without(Some(*id)))
                {
                    steps.push(Step::Elect { candidate, commit, voters });
                }
            }
        }
    }
}

impl State for Cluster {
    type Step = Step;

    fn steps(&self) -> Vec<Step> {
        let pending = self.messages.iter().filter(|message| !self.is_answered(message));
        let mut steps: Vec<Step> = pending.copied().map(Step::Deliver).collect();
        let term = if self.logs.has_second_term() { SECOND } else { FIRST };
        for id in ALL {
            let (member, leading) = (self.member(id), self.leading(id));
            if let Some(leading) = &leading {
                self.reads(id, leading, &mut steps);
            }
            if member.term < term {
                steps.extend((id != Id::Learners).then_some(Step::Heartbeat(id)));
                continue;
            }
            let has_message = self.messages.iter().any(|message| message.follower == id);
            // Without an announcement, the learners' WAL matters only to a commit, which writes it.
            if (id != Id::Learners || has_message) && self.logs.extended(member.wal, term).is_some() {
                steps.push(Step::Persist(id));
            }
            // Any other member would forget nothing that its WAL lacks, and elections look only at the WALs.
            if has_message && self.left.restarts > 0 {
                steps.push(Step::Restart(id));
            }
            if let Some(leading) = &leading {
                self.leader_steps(id, leading, &mut steps);
            }
            if self.left.elections > 0 && id != Id::Learners && self.may_act(id) {
                self.elections(id, &mut steps);
            }
        }
        steps
    }

    fn take(&mut self, step: &Step) -> Result<(), String> {
        match *step {
            Step::Write { leader, through } => self.write(leader, through),
            Step::Read { leader, through } => self.read(leader, through)?,
            Step::Change(leader) => self.change(leader),
            Step::Persist(id) => self.persist(id),
            Step::Commit { leader, index } => self.commit(leader, index)?,
            Step::Stall(leader) => self.stall(leader),
            Step::Deliver(message) => self.deliver(message),
            Step::Restart(id) => self.restart(id),
            Step::Meet(leader) => self.meet(leader),
            Step::Elect { candidate, commit, voters } => self.elect(candidate, commit, voters)?,
            Step::Heartbeat(id) => self.enter_second_term(id),
        }
        self.flush()
    }

    fn situations(&self) -> Vec<&'static str> {
        let mut found = Vec::new();
        for (id, leading) in VOTERS.into_iter().filter_map(|id| Some((id, self.leading(id)?))) {
            let commit = leading.log.commit;
            let is_behind = self.acknowledged.term == leading.term && self.acknowledged.index > commit;
            let uncommitted = |message: &Message| {
                let Position { term, index } = message.position;
                message.kind == Kind::Announcement && term == leading.term && index > commit
            };
            let is_lowered = self.messages.iter().any(uncommitted) && !self.is_ahead_of_commit(id);
            let is_late =
                |message: &Message| uncommitted(message) && message.boot < self.boot(message.follower);
            let all = [
                (is_behind && leading.term == FIRST, "follower ahead of the first leader"),
                (is_behind && leading.term == SECOND, "follower ahead of the second leader"),
                (is_behind && leading.is_changing, "follower ahead during a membership change"),
                (is_lowered, "floor lowered"),
                (
                    is_lowered && self.messages.iter().any(is_late),
                    "withdrawn announcement reaches the next boot",
                ),
                (self.acknowledged.term > leading.term, "replaced leader misses a commit"),
                (
                    self.configuration(&leading) == Configuration::Five && leading.term == SECOND,
                    "second leader of five",
                ),
            ];
            found.extend(all.into_iter().filter_map(|(is_met, name)| is_met.then_some(name)));
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_read_misses_an_acknowledged_write_and_no_leader_lacks_one() {
        let explored = run().unwrap_or_else(|counterexample| panic!("{counterexample}"));
        let situations = [
            "follower ahead of the first leader",
            "follower ahead of the second leader",
            "follower ahead during a membership change",
            "floor lowered",
            "withdrawn announcement reaches the next boot",
            "replaced leader misses a commit",
            "second leader of five",
        ];
        assert_eq!(explored.situations, situations.into());
    }
}

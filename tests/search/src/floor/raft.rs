//! The part of Raft that the search of the floor abstracts: logs, configurations and quorums, over two terms.

use std::sync::LazyLock;

use outrigger_core::log::ConfState;
use outrigger_core::node::Position;
use outrigger_core::types::{Index, MemberId, Term};

pub(super) const FIRST: Term = Term(1);
pub(super) const SECOND: Term = Term(2);
/// The entry that all members have committed at the start.
pub(super) const START: Position = Position { term: FIRST, index: Index(1) };

/// A member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Id {
    /// The leader of the first term.
    A = 1,
    B,
    C,
    /// The two learners that the membership change promotes. They act together, and never lead.
    Learners,
}

pub(super) const VOTERS: [Id; 3] = [Id::A, Id::B, Id::C];
pub(super) const ALL: [Id; 4] = [Id::A, Id::B, Id::C, Id::Learners];

impl Id {
    pub(super) fn member(self) -> MemberId {
        MemberId(self as u64)
    }
}

/// The configurations, in the order of the membership change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Configuration {
    Three,
    Joint,
    Five,
}

impl Configuration {
    /// This does not use the product's quorum function, because it judges that function's decisions.
    pub(super) fn is_quorum(self, is_in: impl Fn(Id) -> bool) -> bool {
        let of_three = VOTERS.into_iter().filter(|id| is_in(*id)).count();
        let of_five = of_three + 2 * usize::from(is_in(Id::Learners));
        match self {
            Self::Three => of_three >= 2,
            Self::Joint => of_three >= 2 && of_five >= 3,
            Self::Five => of_five >= 3,
        }
    }

    pub(super) fn conf_state(self) -> &'static ConfState {
        static STATES: LazyLock<[ConfState; 3]> = LazyLock::new(|| {
            let ids = |first, last| (first..=last).map(MemberId).collect();
            [
                ConfState { voters: ids(1, 3), learners: ids(4, 5), ..ConfState::default() },
                ConfState { voters: ids(1, 5), voters_outgoing: ids(1, 3), ..ConfState::default() },
                ConfState { voters: ids(1, 5), ..ConfState::default() },
            ]
        });
        let [three, joint, five] = &*STATES;
        match self {
            Self::Three => three,
            Self::Joint => joint,
            Self::Five => five,
        }
    }
}

/// The logs of both leaders. Every log is a prefix of one of them, so its last entry names it.
#[derive(Clone, Debug, Hash)]
pub(super) struct Logs {
    first: Position,
    second: Option<Position>,
    /// The last entry that the second leader has from the first term.
    inherited: Index,
    /// The entries that enter or leave the joint configuration.
    changes: Vec<Position>,
}

impl Logs {
    pub(super) fn new() -> Self {
        Self { first: START, second: None, inherited: START.index, changes: Vec::new() }
    }

    /// The log of the term's leader.
    pub(super) fn of(&self, term: Term) -> Position {
        self.second.filter(|_| term == SECOND).unwrap_or(self.first)
    }

    pub(super) fn has_second_term(&self) -> bool {
        self.second.is_some()
    }

    /// Starts the second leader's log, with its empty entry.
    pub(super) fn begin_second_term(&mut self, log: Position) {
        self.inherited = log.index;
        self.second = Some(Position { term: SECOND, index: log.index.next() });
    }

    pub(super) fn append(&mut self, term: Term) {
        let log = self.second.as_mut().filter(|_| term == SECOND).unwrap_or(&mut self.first);
        log.index = log.index.next();
    }

    pub(super) fn append_change(&mut self, term: Term) {
        self.append(term);
        self.changes.push(self.of(term));
    }

    /// The log's entry at an index that it has.
    pub(super) fn entry(&self, log: Position, index: Index) -> Position {
        Position { term: if index > self.inherited { log.term } else { FIRST }, index }
    }

    pub(super) fn contains(&self, log: Position, entry: Position) -> bool {
        entry.index <= log.index && self.entry(log, entry.index) == entry
    }

    /// The log after it has received one more entry from the term's leader, which replaces any that conflict.
    pub(super) fn extended(&self, log: Position, term: Term) -> Option<Position> {
        let leaders = self.of(term);
        let matched = if self.contains(leaders, log) { log.index } else { self.inherited };
        (matched < leaders.index).then(|| self.entry(leaders, matched.next()))
    }

    /// The indexes of the log's membership changes.
    pub(super) fn changes(&self, log: Position) -> impl Iterator<Item = Index> {
        self.changes.iter().filter(move |change| self.contains(log, **change)).map(|change| change.index)
    }

    /// As in raft-rs, a change takes effect when it is applied.
    pub(super) fn configuration(&self, log: Position, commit: Index) -> Configuration {
        match self.changes(log).filter(|index| *index <= commit).count() {
            0 => Configuration::Three,
            1 => Configuration::Joint,
            _ => Configuration::Five,
        }
    }

    /// The lowest commit index that a member with this log can have in each configuration.
    ///
    /// A leader appends a change only after the previous one is committed, and sends its commit index with it.
    pub(super) fn possible_commits(&self, log: Position, committed: Position) -> impl Iterator<Item = Index> {
        let known = self.changes(log).filter(move |index| self.contains(committed, self.entry(log, *index)));
        std::iter::once(START.index).chain(known).skip(self.changes(log).count().saturating_sub(1))
    }
}

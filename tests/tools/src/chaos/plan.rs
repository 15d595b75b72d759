//! Chooses the faults, their order and their durations from a seed.
//!
//! Each kind comes once before any comes twice, so that a run with as many faults as kinds covers them all.

use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

/// The kinds of faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    /// `kill -9`.
    Kill,
    /// `kill -9` of all members at once.
    KillAll,
    /// SIGSTOP, and SIGCONT later.
    Pause,
    /// Nothing passes between a member and the others, either way.
    Partition,
    /// Nothing passes from a member to one other.
    OneWay,
    /// Packets are lost between all members.
    LossyNetwork,
    /// Nothing passes between a follower and the others until it lacks entries that the leader has released, so that it needs a snapshot.
    LeftBehind,
    /// A sync of the log fails with EIO.
    FailedSync,
    /// A write of the log fails with EIO.
    FailedWrite,
    /// A write of the log fails with ENOSPC.
    NoRoomToWrite,
    /// A write of the log is cut short, then fails with ENOSPC.
    ShortWrite,
    /// No room for another segment of the log.
    FullDisk,
    /// Each sync of the log takes longer.
    SlowDisk,
    /// No sync of the WAL returns.
    HungDisk,
    /// The applier blocks.
    HungApplier,
    /// Bytes flip in the value files of all members, in different values.
    DamagedValues,
}

impl Kind {
    pub(super) const ALL: [Self; 16] = [
        Self::Kill,
        Self::KillAll,
        Self::Pause,
        Self::Partition,
        Self::OneWay,
        Self::LossyNetwork,
        Self::LeftBehind,
        Self::FailedSync,
        Self::FailedWrite,
        Self::NoRoomToWrite,
        Self::ShortWrite,
        Self::FullDisk,
        Self::SlowDisk,
        Self::HungDisk,
        Self::HungApplier,
        Self::DamagedValues,
    ];

    /// The name in the summary.
    #[must_use]
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Kill => "kill",
            Self::KillAll => "kill of all",
            Self::Pause => "pause",
            Self::Partition => "partition",
            Self::OneWay => "one-way loss",
            Self::LossyNetwork => "lossy network",
            Self::LeftBehind => "left behind",
            Self::FailedSync => "failed sync",
            Self::FailedWrite => "failed write",
            Self::NoRoomToWrite => "no room to write",
            Self::ShortWrite => "short write",
            Self::FullDisk => "full disk",
            Self::SlowDisk => "slow disk",
            Self::HungDisk => "hung disk",
            Self::HungApplier => "hung applier",
            Self::DamagedValues => "damaged values",
        }
    }

    /// Whether writes go on during the fault, because a majority works and is connected.
    #[must_use]
    pub(super) const fn spares_a_majority(self) -> bool {
        !matches!(self, Self::KillAll | Self::LossyNetwork)
    }

    /// Whether the victim keeps running and talking to a majority, although a part of it has failed.
    #[must_use]
    pub(super) const fn is_partial(self) -> bool {
        matches!(self, Self::OneWay | Self::HungDisk | Self::HungApplier)
    }

    /// The victim's fail point during the fault, in the syntax of `outrigger_storage::fail_point`.
    #[must_use]
    pub(super) const fn fail_point(self) -> Option<&'static str> {
        match self {
            Self::FailedSync => Some("wal-sync=1*return(eio)"),
            Self::FailedWrite => Some("wal-write=1*return(eio)"),
            Self::NoRoomToWrite => Some("wal-write=1*return(enospc)"),
            Self::ShortWrite => Some("wal-write=1*return(short)"),
            Self::FullDisk => Some("wal-allocate=return(enospc)"),
            Self::SlowDisk => Some("wal-sync=sleep(150)"),
            Self::HungDisk => Some("wal-sync=pause"),
            Self::HungApplier => Some("apply=pause"),
            Self::Kill
            | Self::KillAll
            | Self::Pause
            | Self::Partition
            | Self::OneWay
            | Self::LossyNetwork
            | Self::LeftBehind
            | Self::DamagedValues => None,
        }
    }
}

/// The member that is hit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Victim {
    /// The leader at the time of the fault.
    Leader,
    /// The member at this place.
    Member(usize),
    /// A member that does not lead at the time of the fault.
    Follower,
}

/// One fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Strike {
    pub(super) kind: Kind,
    pub(super) victim: Victim,
    /// The receiver of a one-way loss, as an offset from the victim's place; or a follower, as an offset from the leader's.
    pub(super) towards: usize,
    /// How long it lasts.
    pub(super) hold: Duration,
}

/// Plans `strikes` faults for a cluster of `members` members.
#[must_use]
pub(super) fn plan(seed: u64, strikes: usize, members: usize) -> Vec<Strike> {
    let mut random = StdRng::seed_from_u64(seed);
    let mut deck = Vec::new();
    let mut planned = Vec::new();
    while planned.len() < strikes {
        if deck.is_empty() {
            deck.extend(Kind::ALL);
            deck.shuffle(&mut random);
        }
        let Some(kind) = deck.pop() else { break };
        let victim = if random.random_bool(0.5) {
            Victim::Leader
        } else {
            Victim::Member(random.random_range(0..members.max(1)))
        };
        let victim = if kind == Kind::LeftBehind { Victim::Follower } else { victim };
        let towards = random.random_range(1..members.max(2));
        let hold = Duration::from_millis(random.random_range(200..3_000));
        planned.push(Strike { kind, victim, towards, hold });
    }
    planned
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_comes_once_before_any_comes_twice_and_a_seed_gives_one_plan() {
        let planned = plan(3, 2 * Kind::ALL.len(), 3);
        assert_eq!(planned, plan(3, 2 * Kind::ALL.len(), 3));
        assert_ne!(planned, plan(4, 2 * Kind::ALL.len(), 3));
        for half in planned.chunks(Kind::ALL.len()) {
            let mut kinds: Vec<Kind> = half.iter().map(|strike| strike.kind).collect();
            kinds.sort_unstable();
            assert_eq!(kinds, Kind::ALL);
        }
        assert!(planned.iter().all(|strike| (1..3).contains(&strike.towards)));
    }
}

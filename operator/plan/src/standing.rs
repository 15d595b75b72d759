//! Whether a member is in step with its leader: the one judgement that the plan and the status share.
//!
//! A member's own report is not enough. A member whose log has diverged still answers and has applied everything that it knows of, but it
//! would not help a quorum. Only the leader's progress shows that.

use std::time::Duration;

use crate::facts::{Answer, Facts, MemberPhase, Report};
use crate::ids::PodId;

/// The lag in entries up to which a member counts as caught up: the limit by which the leader promotes a learner.
///
/// Under a load of 10,000 puts/s the slowest of three members is always some hundred entries behind. A member whose log does not advance is
/// [`Standing::Stuck`], however small its lag.
pub const CAUGHT_UP_ENTRIES: u64 = 1_024;
/// A log that lacks entries and has not advanced for this long is stuck; a slow `fdatasync` takes far less.
pub const STUCK_AFTER: Duration = Duration::from_secs(2);

/// How a pod's member stands to its leader.
///
/// The texts hold no counters: they go into a status, which would otherwise change at every pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Standing {
    /// It has all but at most [`CAUGHT_UP_ENTRIES`] of the leader's entries, and the leader knows it.
    #[error("in sync with the leader")]
    InStep,
    /// It did not answer.
    #[error("unreachable")]
    Silent,
    /// It halted on a fault.
    #[error("halted on a fault")]
    Faulted,
    /// It runs no raft node of this cluster (yet, or any more), or the leader's configuration does not have it.
    #[error("not a member of the leader's configuration")]
    Outside,
    /// Nobody leads.
    #[error("without a leader")]
    Leaderless,
    /// The leader never found where its log and this one agree: a member that just (re)connected, or one that diverged.
    #[error("the leader has not matched this log with its own in this term")]
    Unmatched,
    /// The leader does not hear from it, though it answers here.
    #[error("the leader has not heard from it within an election timeout")]
    Unheard,
    /// The leader hears from it, and its log does not advance.
    #[error("its log lacks entries of the leader and does not advance")]
    Stuck,
    /// It lags by more than [`CAUGHT_UP_ENTRIES`], or has not applied the entry after which clients are served.
    #[error("catching up")]
    Behind,
}

impl Standing {
    /// How a pod's member stands to `leader`.
    #[must_use]
    pub fn of(facts: &Facts, pod: PodId, leader: Option<&Report>) -> Self {
        let Some(pod) = facts.pods.get(&pod) else { return Self::Silent };
        let report = match &pod.answer {
            Answer::Report(report) => report,
            Answer::Silent(_) => return Self::Silent,
        };
        match report.phase {
            MemberPhase::Faulted => return Self::Faulted,
            MemberPhase::Empty | MemberPhase::Joining | MemberPhase::Removed => return Self::Outside,
            MemberPhase::Member => {}
        }
        let Some(leader) = leader else { return Self::Leaderless };
        if report.cluster != leader.cluster || !leader.configuration.names(report.member) {
            return Self::Outside;
        }
        if report.member != leader.member
            && let Some(wrong) = followed(leader, report, pod.stuck_for)
        {
            return wrong;
        }
        let applied_behind = leader.commit.0.saturating_sub(report.applied.0);
        if report.formed && applied_behind <= CAUGHT_UP_ENTRIES { Self::InStep } else { Self::Behind }
    }
}

/// Why a follower is not in step by the leader's progress, if it is not.
fn followed(leader: &Report, follower: &Report, stuck_for: Duration) -> Option<Standing> {
    let progress = leader.peers.iter().find(|peer| peer.id == follower.member).and_then(|peer| peer.progress);
    let Some(progress) = progress else { return Some(Standing::Unmatched) };
    // An operator that has just started has not watched the log yet, but a member whose WAL is full reports that.
    let is_full = follower.disk_full && !follower.writes_refused.is_empty();
    if !progress.active {
        Some(Standing::Unheard)
    } else if progress.matched.0 == 0 {
        Some(Standing::Unmatched)
    } else if progress.lag > 0 && (stuck_for >= STUCK_AFTER || is_full) {
        Some(Standing::Stuck)
    } else if progress.lag > CAUGHT_UP_ENTRIES {
        Some(Standing::Behind)
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::decide::fixture::*;
    use crate::ids::Index;

    type Change = fn(&mut Facts);

    #[test]
    fn a_member_is_in_step_only_by_the_leaders_word() {
        let rows: [(&str, Change, Standing); 9] = [
            ("nothing wrong", |_| {}, Standing::InStep),
            (
                "a few entries",
                |facts| seen_by_the_leader(facts, 2, |seen| seen.lag = 1_024),
                Standing::InStep,
            ),
            ("more", |facts| seen_by_the_leader(facts, 2, |seen| seen.lag = 1_025), Standing::Behind),
            (
                "diverged: it has applied everything, and its log was never matched",
                |facts| {
                    seen_by_the_leader(facts, 2, |seen| {
                        seen.matched = Index(0);
                        seen.lag = 9;
                    });
                },
                Standing::Unmatched,
            ),
            (
                "not heard from",
                |facts| seen_by_the_leader(facts, 2, |seen| seen.active = false),
                Standing::Unheard,
            ),
            (
                "one entry, for long",
                |facts| {
                    seen_by_the_leader(facts, 2, |seen| seen.lag = 1);
                    facts.pods.get_mut(&PodId::main(2)).unwrap().stuck_for = STUCK_AFTER;
                },
                Standing::Stuck,
            ),
            (
                "the leader does not know it",
                |facts| edit(facts, 1, |leader| leader.peers.clear()),
                Standing::Unmatched,
            ),
            ("silent", |facts| silence(facts, 2), Standing::Silent),
            (
                "an applier behind",
                |facts| edit(facts, 2, |report| report.applied = Index(8_000)),
                Standing::Behind,
            ),
        ];
        for (what, change, wanted) in rows {
            let mut facts = healthy(3);
            change(&mut facts);
            let leader = facts.leader_of(cluster(A)).map(|(_, leader)| leader);
            assert_eq!(Standing::of(&facts, PodId::main(2), leader), wanted, "{what}");
            assert_eq!(
                Standing::of(&facts, PodId::main(1), leader),
                Standing::InStep,
                "the leader, with: {what}"
            );
        }
    }

    #[test]
    fn a_member_whose_wal_is_full_is_stuck_at_first_sight() {
        let standing = |lag, disk_full, refused: &str| {
            let mut facts = healthy(3);
            seen_by_the_leader(&mut facts, 2, |seen| seen.lag = lag);
            edit(&mut facts, 2, |report| {
                (report.disk_full, report.writes_refused) = (disk_full, refused.into())
            });
            Standing::of(&facts, PodId::main(2), facts.leader_of(cluster(A)).map(|(_, leader)| leader))
        };
        assert_eq!(standing(1, true, "the reserve is full"), Standing::Stuck);
        assert_eq!(standing(1, true, ""), Standing::InStep, "it still writes to its reserve");
        assert_eq!(standing(1, false, "the quota is reached"), Standing::InStep);
        assert_eq!(standing(0, true, "the quota is reached"), Standing::InStep);
    }

    #[test]
    fn nobody_is_in_step_without_a_leader() {
        assert_eq!(Standing::of(&healthy(3), PodId::main(2), None), Standing::Leaderless);
    }
}

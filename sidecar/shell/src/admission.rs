//! Which peers a member accepts messages from: decided before raft sees a message.

use outrigger_core::level::Level;
use outrigger_core::types::{ClusterId, MemberId};

/// The sender and the receiver that a caller names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Claim {
    /// The caller's cluster.
    pub cluster: ClusterId,
    /// The caller.
    pub from: MemberId,
    /// The member that it wants to reach.
    pub to: MemberId,
}

/// The state of the called member that the decision needs.
#[derive(Clone, Copy, Debug)]
pub struct Called<'a> {
    /// Its cluster.
    pub cluster: ClusterId,
    /// Its id.
    pub member: MemberId,
    /// The ids of the members that it knows to be removed.
    pub tombstones: &'a [MemberId],
    /// Whether it leads, and a majority has persisted the newest configuration.
    pub removal_settled: bool,
}

/// Why a caller is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refused {
    /// It belongs to another cluster.
    WrongCluster,
    /// It wants another member.
    WrongTarget,
    /// The sender's id is 0 or this member's own.
    ImpossibleSender,
    /// It was removed as far as this member knows, but that may not be final: the caller must not act on it.
    BeingRemoved,
    /// It was removed, and a majority has persisted that: it must move its data aside.
    Removed,
}

/// Checks whether the claim's sender is accepted, and returns its id.
///
/// # Errors
/// The reason for the refusal. A member that is told of its removal moves its data aside, which cannot be undone. So
/// only a leader tells it, and only after a majority has persisted the removal.
pub fn judge(called: &Called<'_>, claim: &Claim) -> Result<MemberId, Refused> {
    if claim.cluster != called.cluster {
        return Err(Refused::WrongCluster);
    }
    if claim.to != called.member {
        return Err(Refused::WrongTarget);
    }
    if claim.from == MemberId(0) || claim.from == called.member {
        return Err(Refused::ImpossibleSender);
    }
    if called.tombstones.contains(&claim.from) {
        return Err(if called.removal_settled { Refused::Removed } else { Refused::BeingRemoved });
    }
    Ok(claim.from)
}

/// A peer whose version is too old to share a cluster with this one.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{name} runs version {version}, which understands feature level {understood}, and its peer needs level {}: start it with the new \
     version. If most voters run the old one, stop all members first",
    Level::OLDEST
)]
pub struct TooOld {
    name: String,
    version: String,
    understood: Level,
}

/// Checks the feature level in a peer's handshake. No message may pass in either direction unless this succeeds.
///
/// # Errors
/// [`TooOld`]: the peer would misread the log, so it must neither receive entries nor count toward a quorum.
pub fn check_level(name: &str, version: &str, understood: Level) -> Result<(), TooOld> {
    if understood >= Level::OLDEST {
        return Ok(());
    }
    Err(TooOld { name: name.to_owned(), version: version.to_owned(), understood })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_member_of_this_cluster_that_means_this_one_and_was_not_removed_may_speak() {
        let tombstones = [MemberId(9)];
        let called = |removal_settled| Called {
            cluster: ClusterId(1),
            member: MemberId(2),
            tombstones: &tombstones,
            removal_settled,
        };
        let claim = Claim { cluster: ClusterId(1), from: MemberId(3), to: MemberId(2) };
        let rows = [
            (claim, true, Ok(MemberId(3))),
            (Claim { cluster: ClusterId(7), ..claim }, true, Err(Refused::WrongCluster)),
            (Claim { to: MemberId(4), ..claim }, true, Err(Refused::WrongTarget)),
            (Claim { from: MemberId(0), ..claim }, true, Err(Refused::ImpossibleSender)),
            (Claim { from: MemberId(2), ..claim }, true, Err(Refused::ImpossibleSender)),
            (Claim { from: MemberId(9), ..claim }, false, Err(Refused::BeingRemoved)),
            (Claim { from: MemberId(9), ..claim }, true, Err(Refused::Removed)),
        ];
        for (claim, settled, verdict) in rows {
            assert_eq!(judge(&called(settled), &claim), verdict, "{claim:?}");
        }
    }
}

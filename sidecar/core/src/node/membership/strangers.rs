//! Decides which senders this member listens to, and when.
//!
//! A certificate of the cluster proves a name, not membership: members that were scaled away still have theirs. So for one
//! election timeout after it heard a leader, a member ignores every sender that neither its configuration nor its address map
//! has: such a sender could end the leader's term. After that, it listens to every sender: it may be behind, and the next leader
//! may be a member that it does not know yet. It misses such a leader for one election timeout at most. A leader knows every
//! member, because it lets them in. A member without any configuration listens to every sender.

/// Election timeouts without a leader after which a member believes even an unknown sender that it was removed.
const LEADERLESS_TIMEOUTS: u64 = 10;

/// The sender of a message, as this member knows it at that moment.
#[derive(Clone, Copy, Debug)]
pub(in crate::node) struct Speaker {
    /// The configuration or the address map has the sender.
    pub(in crate::node) is_known: bool,
    /// This member follows the sender as its leader.
    pub(in crate::node) leads: bool,
}

impl Speaker {
    /// Whether the sender's messages are dropped unread.
    ///
    /// `has_voters`: this member has a configuration. `hears_a_leader`: it leads, or heard a leader within the election timeout.
    pub(in crate::node) fn is_ignored(self, has_voters: bool, hears_a_leader: bool) -> bool {
        has_voters && hears_a_leader && !self.is_known && !self.leads
    }

    /// Whether to believe the sender that this member was removed.
    ///
    /// The consequence cannot be undone: the member moves its data aside. With a leader, only the leader is believed. Without
    /// one, any known member is believed, because a removed member gets no heartbeats. After a long time without a leader, every
    /// sender is believed, because all known members may be gone. The member is told again with each stream that it opens.
    pub(in crate::node) fn is_believed(
        self,
        has_leader: bool,
        leaderless_ticks: u64,
        election_ticks: u64,
    ) -> bool {
        if self.is_known {
            self.leads || !has_leader
        } else {
            leaderless_ticks >= LEADERLESS_TIMEOUTS * election_ticks
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEADER: Speaker = Speaker { is_known: true, leads: true };
    const MEMBER: Speaker = Speaker { is_known: true, leads: false };
    const STRANGER: Speaker = Speaker { is_known: false, leads: false };
    /// A leader that this member does not know, because it is behind.
    const NEW_LEADER: Speaker = Speaker { is_known: false, leads: true };

    #[test]
    fn only_a_stranger_is_ignored_and_only_beside_a_live_leader() {
        for (speaker, has_voters, hears_a_leader, ignored) in [
            (STRANGER, true, true, true),
            (STRANGER, true, false, false),
            (STRANGER, false, true, false),
            (MEMBER, true, true, false),
            (LEADER, true, true, false),
            (NEW_LEADER, true, true, false),
        ] {
            assert_eq!(speaker.is_ignored(has_voters, hears_a_leader), ignored, "{speaker:?}");
        }
    }

    #[test]
    fn a_removal_is_believed_from_the_leader_or_without_one_from_a_member_and_late_from_anybody() {
        for (speaker, has_leader, leaderless_ticks, believed) in [
            (LEADER, true, 0, true),
            (MEMBER, true, 0, false),
            (MEMBER, false, 1, true),
            (STRANGER, false, 99, false),
            (STRANGER, false, 100, true),
            (STRANGER, true, 0, false),
        ] {
            assert_eq!(speaker.is_believed(has_leader, leaderless_ticks, 10), believed, "{speaker:?}");
        }
    }
}

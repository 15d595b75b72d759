//! Elections: time in ticks, the present leader, when this member campaigns, and to which member it hands over the leadership.
//!
//! The election timeout is for silent machines. When a leader's *process* ends, its sockets are reset at once. The driver then
//! reports `LeaderGone`; this member drops its lease on that leader, and asks for pre-votes after a short delay by rank. No read
//! depends on the lease (`ReadOnlyOption::Safe`), so a wrong report costs an election and nothing else.

use std::collections::BTreeSet;

use raft::eraftpb::Message;

use super::divergence::{Contradiction, Suspicion};
use crate::effects::CampaignDelay;
use crate::error::Fatal;
use crate::types::{MemberId, Term};

/// How long a draining leader serves after all voters refused to take the leadership, in election timeouts.
///
/// Each offer stops proposals for one election timeout, so the offers pause.
const OFFERS_REST_TIMEOUTS: u64 = 30;
/// Largest number of quick campaigns in a row; a member that still has no majority then waits for the election timeout.
const MAX_TRIES: u32 = 16;

/// An election timeout in ticks: from `election_ticks` to just below twice as many.
///
/// The finaliser of SplitMix64 (Steele, Lea, Flood: "Fast splittable pseudorandom number generators", 2014) spreads neighbouring
/// terms.
pub(in crate::node) fn election_timeout(election_ticks: u32, seed: u64, term: Term) -> usize {
    let mut mixed = seed.wrapping_add(term.0.wrapping_mul(0x9e37_79b9_7f4a_7c15));
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^= mixed >> 31;
    let election_ticks = u64::from(election_ticks);
    (election_ticks + mixed % election_ticks.max(1)) as usize
}

/// A voter's place in the order of candidates, from 0. The leader is left out. Arbiters come after the other voters, and a member that does not vote last.
pub(in crate::node) fn rank(
    own: MemberId,
    leader: Option<MemberId>,
    voters: &[MemberId],
    is_arbiter: impl Fn(MemberId) -> bool,
) -> usize {
    let others = voters.iter().copied().filter(|id| Some(*id) != leader);
    others.filter(|id| !voters.contains(&own) || (is_arbiter(*id), *id) < (is_arbiter(own), own)).count()
}

/// See the module.
#[derive(Debug)]
pub(in crate::node) struct Elections {
    election_ticks: u64,
    /// Ticks since the start.
    now: u64,
    leader: Option<MemberId>,
    term: Term,
    /// When this leader was first seen in this term.
    since: u64,
    leaderless_since: Option<u64>,
    /// The tick at which a leader was last heard; the start counts as such.
    leader_spoke: u64,
    leader_changes: u64,
    campaigns: u64,
    /// The term whose leader is known to be gone, and how often this member has campaigned since.
    gone: Option<Term>,
    tries: u32,
    /// Whether this member has withdrawn for a rival since it last knew a leader.
    has_withdrawn: bool,
    /// The last pre-vote request that came during the leader's lease, and its tick.
    early_pre_vote: Option<(Message, u64)>,
    draining: bool,
    /// The voters to which this draining leader has offered the leadership, and the tick until which it makes no other offer.
    offered: BTreeSet<MemberId>,
    offers_rest_until: u64,
    /// How many transfers this leader has attempted because it is stalled, and the first tick for the next attempt.
    stall_transfers: usize,
    next_stall_transfer_at: u64,
    suspicion: Option<Suspicion>,
    /// The leader that knows a newer boot of this member, and that boot's count.
    newer_boot: Option<(MemberId, u64)>,
}

impl Elections {
    pub(in crate::node) fn new(election_ticks: u32, term: Term) -> Self {
        Self {
            election_ticks: u64::from(election_ticks),
            now: 0,
            leader: None,
            term,
            since: 0,
            leaderless_since: Some(0),
            leader_spoke: 0,
            leader_changes: 0,
            campaigns: 0,
            gone: None,
            tries: 0,
            has_withdrawn: false,
            early_pre_vote: None,
            draining: false,
            offered: BTreeSet::new(),
            offers_rest_until: 0,
            stall_transfers: 0,
            next_stall_transfer_at: 0,
            suspicion: None,
            newer_boot: None,
        }
    }

    pub(in crate::node) fn tick(&mut self) {
        self.now += 1;
    }

    pub(in crate::node) fn now(&self) -> u64 {
        self.now
    }

    /// The tick that comes so many ticks after this one.
    pub(in crate::node) fn deadline(&self, ticks: u32) -> u64 {
        self.now + u64::from(ticks)
    }

    /// Takes over leader and term from raft-rs; true if one of them changed.
    pub(in crate::node) fn observe(&mut self, leader: Option<MemberId>, term: Term) -> bool {
        if leader == self.leader && term == self.term {
            return false;
        }
        match leader {
            None => {
                self.leaderless_since.get_or_insert(self.now);
            }
            Some(_) => {
                self.leaderless_since = None;
                self.has_withdrawn = false;
                self.leader_changes += u64::from(leader != self.leader);
            }
        }
        (self.leader, self.term, self.since) = (leader, term, self.now);
        true
    }

    /// Ticks since the present leader was first seen in this term.
    pub(in crate::node) fn leading_ticks(&self) -> u64 {
        self.now - self.since
    }

    /// Ticks since a leader was last known; 0 while there is one.
    pub(in crate::node) fn leaderless_ticks(&self) -> u64 {
        self.leaderless_since.map_or(0, |since| self.now - since)
    }

    pub(in crate::node) fn leader_changes(&self) -> u64 {
        self.leader_changes
    }

    pub(in crate::node) fn campaigns(&self) -> u64 {
        self.campaigns
    }

    /// Records that a leader was heard, and cancels a planned campaign.
    pub(in crate::node) fn leader_spoke(&mut self) {
        self.gone = None;
        self.leader_spoke = self.now;
    }

    /// Whether a leader spoke within the election timeout.
    pub(in crate::node) fn hears_a_leader(&self) -> bool {
        self.now < self.leader_spoke + self.election_ticks
    }

    /// Records that an append of the leader contradicts a committed entry; `None` clears the suspicion.
    pub(in crate::node) fn contradicted(&mut self, leader: MemberId, found: Option<Contradiction>) -> bool {
        self.suspicion = found.map(|found| Suspicion::again(self.suspicion, leader, found, self.now));
        self.suspicion.is_some()
    }

    /// Records that the leader knows a newer boot of this member, or a second one with the same count: this disk is an old copy.
    pub(in crate::node) fn outdated(&mut self, leader: MemberId, known: u64) {
        self.newer_boot = Some((leader, known));
    }

    /// Ends the node if the leader has contradicted it for too long, or knows another boot of it; `own` is this boot's count.
    pub(in crate::node) fn judge_disk(&self, own: u64) -> Result<(), Fatal> {
        if let Some((leader, known)) = self.newer_boot {
            return Err(Fatal::RolledBack { leader, known, own });
        }
        self.suspicion.map_or(Ok(()), |suspicion| suspicion.judge(self.now, self.election_ticks))
    }

    /// Plans a campaign to replace a leader that is gone or was never known.
    ///
    /// The delay depends on this voter's place among the others, so that they do not campaign together.
    pub(in crate::node) fn prepare_campaign(&mut self, rank: usize) -> CampaignDelay {
        (self.gone, self.tries) = (Some(self.term), 0);
        CampaignDelay { term: self.term, rank: u32::try_from(rank).unwrap_or(u32::MAX) }
    }

    /// Counts a campaign that raft-rs began at its election timeout.
    pub(in crate::node) fn note_campaign(&mut self) {
        self.campaigns += 1;
    }

    /// Whether to campaign now, after the delay: not if the term has changed, or if the member must not campaign.
    pub(in crate::node) fn is_campaign_due(&mut self, term: Term, may_campaign: bool) -> bool {
        if self.gone != Some(term) || self.term != term || !may_campaign {
            self.gone = None;
            return false;
        }
        self.campaigns += 1;
        self.tries += 1;
        true
    }

    /// The delay until the next try after a campaign that was not won at once; `None` after too many tries.
    pub(in crate::node) fn next_try(&self, term: Term, voters: usize) -> Option<CampaignDelay> {
        let rank = 1 + u32::try_from(voters).unwrap_or(1);
        (self.tries < MAX_TRIES).then_some(CampaignDelay { term, rank })
    }

    /// Whether to withdraw for a rival. It is true once per election: a rival that can send but not receive never wins.
    pub(in crate::node) fn may_withdraw(&mut self) -> bool {
        !std::mem::replace(&mut self.has_withdrawn, true)
    }

    pub(in crate::node) fn keep_early_pre_vote(&mut self, request: Message) {
        self.early_pre_vote = Some((request, self.now));
    }

    /// The kept request, if it is of this tick or the last.
    pub(in crate::node) fn take_early_pre_vote(&mut self) -> Option<Message> {
        self.early_pre_vote.take().filter(|(_, at)| self.now <= at + 1).map(|(request, _)| request)
    }

    /// From now on this member never campaigns.
    pub(in crate::node) fn drain(&mut self) {
        if !std::mem::replace(&mut self.draining, true) {
            self.forget_offers();
        }
    }

    pub(in crate::node) fn is_draining(&self) -> bool {
        self.draining
    }

    /// The next voter to which a draining leader offers the leadership.
    ///
    /// Each voter gets one offer. If all refuse, the offers pause, because the leader must go on serving. `best_but` gives the
    /// best voter outside the set.
    pub(in crate::node) fn next_offer(
        &mut self,
        best_but: impl FnOnce(&BTreeSet<MemberId>) -> Option<MemberId>,
    ) -> Option<MemberId> {
        if self.now < self.offers_rest_until {
            return None;
        }
        let next = best_but(&self.offered);
        match next {
            Some(to) => {
                self.offered.insert(to);
            }
            None => {
                self.offered.clear();
                self.offers_rest_until = self.now + OFFERS_REST_TIMEOUTS * self.election_ticks;
            }
        }
        next
    }

    /// Ends a pause of the offers within three election timeouts, for an arbiter: while it leads, a leader Service has no endpoint.
    pub(in crate::node) fn shorten_rest(&mut self) {
        self.offers_rest_until = self.offers_rest_until.min(self.now + 3 * self.election_ticks);
    }

    /// The voter to which a stalled leader transfers the leadership now, if any.
    ///
    /// A transfer that fails blocks proposals for one election timeout, so the next attempt leaves as much time for them.
    pub(in crate::node) fn next_stall_transfer(&mut self, successors: &[MemberId]) -> Option<MemberId> {
        if self.now < self.next_stall_transfer_at {
            return None;
        }
        let to = *successors.get(self.stall_transfers.checked_rem(successors.len())?)?;
        self.stall_transfers += 1;
        self.next_stall_transfer_at = self.now + 2 * self.election_ticks;
        Some(to)
    }

    /// Forgets the refused offers, because another member leads now.
    pub(in crate::node) fn forget_offers(&mut self) {
        self.offered.clear();
        self.offers_rest_until = 0;
        (self.stall_transfers, self.next_stall_transfer_at) = (0, 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: MemberId = MemberId(1);
    const TWO: MemberId = MemberId(2);
    const THREE: MemberId = MemberId(3);
    const TERM: Term = Term(4);

    /// A member that follows 1 in term 4, with an election timeout of 10 ticks.
    fn following() -> Elections {
        let mut elections = Elections::new(10, Term(3));
        assert!(elections.observe(Some(ONE), TERM));
        elections.leader_spoke();
        elections
    }

    fn wait(elections: &mut Elections, ticks: u32) {
        (0..ticks).for_each(|_| elections.tick());
    }

    #[test]
    fn election_timeouts_lie_between_one_and_two_and_spread_over_terms_and_members() {
        let drawn: Vec<usize> = (0..1_000).map(|term| election_timeout(10, 7, Term(term))).collect();
        assert!(drawn.iter().all(|timeout| (10..20).contains(timeout)));
        for timeout in 10..20 {
            let share = drawn.iter().filter(|drawn| **drawn == timeout).count();
            assert!((50..200).contains(&share), "{timeout} was drawn {share} times of 1000");
        }
        assert!((0..20).map(Term).any(|term| election_timeout(10, 7, term) != election_timeout(10, 8, term)));
    }

    #[test]
    fn a_leader_is_missed_from_the_tick_it_was_lost_and_counted_once() {
        let mut elections = following();
        wait(&mut elections, 5);
        assert!(!elections.observe(Some(ONE), TERM), "nothing new");
        assert_eq!((elections.leading_ticks(), elections.leaderless_ticks()), (5, 0));
        assert!(elections.observe(None, Term(5)));
        wait(&mut elections, 3);
        assert!(elections.observe(None, Term(6)), "the term is new");
        wait(&mut elections, 4);
        assert_eq!(elections.leaderless_ticks(), 7);
        assert!(elections.observe(Some(TWO), Term(6)));
        assert_eq!((elections.leaderless_ticks(), elections.leader_changes()), (0, 2));
    }

    #[test]
    fn a_leader_is_heard_for_one_election_timeout() {
        let mut elections = following();
        wait(&mut elections, 9);
        assert!(elections.hears_a_leader());
        wait(&mut elections, 1);
        assert!(!elections.hears_a_leader());
    }

    #[test]
    fn voters_campaign_by_their_place_without_the_leader_that_is_gone() {
        for (own, leader, rank) in [
            (TWO, Some(ONE), 0),
            (THREE, Some(ONE), 1),
            (THREE, Some(TWO), 1),
            (THREE, None, 2),
            (MemberId(9), None, 3),
        ] {
            let delay = following().prepare_campaign(super::rank(own, leader, &[THREE, ONE, TWO], |_| false));
            assert_eq!(delay, CampaignDelay { term: TERM, rank }, "{own} after {leader:?}");
        }
    }

    #[test]
    fn a_campaign_is_dropped_when_a_leader_speaks_or_the_term_goes_on_or_the_member_may_not() {
        let asked = || {
            let mut elections = following();
            elections.prepare_campaign(0);
            elections
        };
        assert!(asked().is_campaign_due(TERM, true));
        assert!(!asked().is_campaign_due(TERM, false));
        assert!(!asked().is_campaign_due(Term(3), true));
        let mut heard = asked();
        heard.leader_spoke();
        assert!(!heard.is_campaign_due(TERM, true));
        let mut later = asked();
        later.observe(None, Term(5));
        assert!(!later.is_campaign_due(TERM, true));
        assert_eq!(later.campaigns(), 0);
    }

    #[test]
    fn a_member_without_a_majority_stops_campaigning_after_a_while() {
        let mut elections = following();
        elections.prepare_campaign(0);
        let tries = (1..100).find(|_| {
            assert!(elections.is_campaign_due(TERM, true));
            elections.next_try(TERM, 3).is_none()
        });
        assert_eq!(tries, Some(MAX_TRIES as usize));
    }

    #[test]
    fn a_stalled_leader_tries_its_successors_in_turn_with_pauses() {
        let mut elections = following();
        assert_eq!(elections.next_stall_transfer(&[]), None);
        for expected in [TWO, THREE, TWO] {
            assert_eq!(elections.next_stall_transfer(&[TWO, THREE]), Some(expected));
            wait(&mut elections, 19);
            assert_eq!(elections.next_stall_transfer(&[TWO, THREE]), None);
            wait(&mut elections, 1);
        }
    }

    #[test]
    fn a_draining_leader_asks_each_voter_once_and_then_serves_for_a_while() {
        let mut elections = following();
        let best_but = |not: &BTreeSet<MemberId>| [TWO, THREE].into_iter().find(|id| !not.contains(id));
        let offers: Vec<_> = (0..4).map(|_| elections.next_offer(best_but)).collect();
        assert_eq!(offers, [Some(TWO), Some(THREE), None, None]);
        wait(&mut elections, 299);
        assert_eq!(elections.next_offer(best_but), None);
        wait(&mut elections, 1);
        assert_eq!(elections.next_offer(best_but), Some(TWO));
        elections.forget_offers();
        assert_eq!(elections.next_offer(best_but), Some(TWO));
    }
}

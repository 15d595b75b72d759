//! The order of candidates: an election takes one term, and no second timeout.

use super::*;

fn term(cluster: &Cluster, id: u64) -> Term {
    cluster.members[&MemberId(id)].node.term()
}

fn stop(cluster: &mut Cluster, id: u64) {
    cluster.members.get_mut(&MemberId(id)).unwrap().down = true;
}

fn ticks_until_elected(cluster: &mut Cluster) -> usize {
    let elected = (1..100).find(|_| {
        cluster.tick();
        cluster.leader().is_some()
    });
    elected.expect("a leader")
}

/// These members learn that the leader is gone, and campaign before any of them hears of another.
fn campaign_together(cluster: &mut Cluster, members: &[u64]) {
    for id in members {
        let term = term(cluster, *id);
        cluster.event(MemberId(*id), Event::LeaderGone { term });
        cluster.event(MemberId(*id), Event::CampaignDue { term });
    }
    cluster.settle();
}

#[test]
fn a_silent_leader_is_replaced_one_tick_after_the_election_timeout() {
    for names in [&["a", "b", "c"][..], &["a", "b", "c", "d", "e"]] {
        let mut cluster = Cluster::formed(names);
        let before = term(&cluster, 1);
        cluster.put(1, "last").unwrap();
        stop(&mut cluster, 1);
        assert_eq!(ticks_until_elected(&mut cluster), 11, "{names:?}");
        assert_eq!((cluster.leader(), term(&cluster, 2)), (Some(MemberId(2)), Term(before.0 + 1)));
    }
}

#[test]
fn the_second_rank_follows_two_ticks_after_a_first_that_is_down() {
    let mut cluster = Cluster::formed(&["a", "b", "c", "d", "e"]);
    cluster.put(1, "last").unwrap();
    stop(&mut cluster, 1);
    stop(&mut cluster, 2);
    assert_eq!((ticks_until_elected(&mut cluster), cluster.leader()), (13, Some(MemberId(3))));
}

#[test]
fn two_voters_that_campaign_at_once_do_not_split_the_vote() {
    let mut cluster = Cluster::formed(&["a", "b", "c"]);
    let before = term(&cluster, 1);
    stop(&mut cluster, 1);
    campaign_together(&mut cluster, &[2, 3]);
    assert_eq!((cluster.leader(), term(&cluster, 2)), (Some(MemberId(2)), Term(before.0 + 1)));
}

#[test]
fn a_voter_with_a_longer_log_does_not_wait_for_its_turn() {
    let mut cluster = Cluster::formed(&["a", "b", "c"]);
    cluster.cut.insert((MemberId(1), MemberId(2)));
    cluster.put(1, "only on a and c").unwrap();
    stop(&mut cluster, 1);
    cluster.event(MemberId(3), Event::LeaderGone { term: term(&cluster, 3) });
    campaign_together(&mut cluster, &[2]);
    assert_eq!(cluster.leader(), Some(MemberId(3)));
}

#[test]
fn a_rival_that_cannot_win_makes_a_voter_withdraw_only_once() {
    let mut cluster = Cluster::formed(&["a", "b", "c", "d", "e"]);
    let term = term(&cluster, 1);
    stop(&mut cluster, 1);
    // b can send, and hears nobody.
    cluster.cut.extend([3, 4, 5].map(|id| (MemberId(id), MemberId(2))));
    for id in [4, 5] {
        cluster.event(MemberId(id), Event::LeaderGone { term });
    }
    campaign_together(&mut cluster, &[2, 3]);
    assert_eq!(cluster.leader(), None);
    campaign_together(&mut cluster, &[2, 3]);
    assert_eq!(cluster.leader(), Some(MemberId(3)));
}

#[test]
fn a_voter_that_notices_the_leaders_end_late_responds_without_a_second_request() {
    for (is_first_behind, winner) in [(false, 2), (true, 3)] {
        let mut cluster = Cluster::formed(&["a", "b", "c"]);
        cluster.cut.extend(is_first_behind.then_some((MemberId(1), MemberId(2))));
        cluster.put(1, "last").unwrap();
        stop(&mut cluster, 1);
        campaign_together(&mut cluster, &[2]);
        assert_eq!(cluster.leader(), None);
        cluster.event(MemberId(3), Event::LeaderGone { term: term(&cluster, 3) });
        cluster.settle();
        assert_eq!(cluster.leader(), Some(MemberId(winner)));
    }
}

#[test]
fn a_proposal_that_did_not_reach_the_old_leader_goes_to_the_new_one_without_a_tick() {
    for at in [2, 3] {
        let mut cluster = Cluster::formed(&["a", "b", "c"]);
        stop(&mut cluster, 1);
        let id = cluster.start_put(at, "during the failover");
        cluster.settle();
        cluster.event(MemberId(at), Event::ProposalsNotSent { attempt: 1 });
        campaign_together(&mut cluster, &[2, 3]);
        assert!(matches!(cluster.outcome(at, id), Some(Ok(_))), "proposed at {at}");
    }
}

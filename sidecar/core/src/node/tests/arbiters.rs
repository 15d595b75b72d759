//! An arbiter leads only while no other voter can.

use super::*;
use crate::status::Shortage;

/// Three voters, of which member 1 leads at first.
fn with_arbiter(id: u64) -> Cluster {
    let mut cluster = Cluster::formed(&["a", "b", "c"]);
    cluster.members.get_mut(&MemberId(id)).unwrap().node.config.is_arbiter = true;
    cluster.put(1, "first").unwrap();
    cluster.tick();
    cluster
}

/// The successive leaders in the next ten election timeouts.
fn leaders(cluster: &mut Cluster) -> Vec<u64> {
    let mut seen = Vec::new();
    for _ in 0..100 {
        cluster.tick();
        seen.extend(cluster.leader().map(|leader| leader.0));
    }
    seen.dedup();
    seen
}

#[test]
fn the_other_voter_succeeds_a_leader_that_stops_or_drains() {
    for (arbiter, other) in [(2, 3), (3, 2)] {
        for drains in [false, true] {
            let mut cluster = with_arbiter(arbiter);
            let term = cluster.members[&MemberId(other)].node.term();
            if drains {
                cluster.event(MemberId(1), Event::Drain);
            } else {
                cluster.members.get_mut(&MemberId(1)).unwrap().down = true;
            }
            assert_eq!(leaders(&mut cluster), [other]);
            assert_eq!(cluster.members[&MemberId(other)].node.term().0, term.0 + 1);
            let members = cluster.members[&MemberId(other)].node.status().members;
            assert!(members.iter().all(|member| member.arbiter == (member.route.id.0 == arbiter)));
        }
    }
}

#[test]
fn an_arbiter_with_the_only_complete_log_is_elected_and_hands_back() {
    let mut cluster = with_arbiter(2);
    cluster.isolate(3);
    cluster.put(1, "second").unwrap();
    cluster.members.get_mut(&MemberId(1)).unwrap().down = true;
    cluster.cut.clear();
    assert_eq!(leaders(&mut cluster), [2, 3]);
    assert_eq!(cluster.journal(3), ["first", "second"]);
}

#[test]
fn an_arbiter_leads_for_as_long_as_the_others_cannot() {
    let mut cluster = with_arbiter(2);
    cluster.event(MemberId(3), Event::Shortage(Shortage { disk: true, ..Shortage::default() }));
    cluster.tick();
    cluster.event(MemberId(1), Event::Drain);
    assert_eq!(leaders(&mut cluster), [2]);
    cluster.event(MemberId(3), Event::Shortage(Shortage::default()));
    assert_eq!(leaders(&mut cluster).last(), Some(&3));
}

#[test]
fn an_arbiter_soon_repeats_an_offer_that_was_lost() {
    let mut cluster = Cluster::formed(&["a", "b", "c"]);
    let node = &mut cluster.members.get_mut(&MemberId(1)).unwrap().node;
    node.config.is_arbiter = true;
    for id in [2, 3] {
        node.elections.next_offer(|_| Some(MemberId(id)));
    }
    assert_eq!(leaders(&mut cluster), [1, 3]);
}

#[test]
fn the_log_records_an_arbiter_until_it_runs_as_another_member() {
    for (arbiter, recorded) in [(3, &[3][..]), (1, &[1])] {
        let mut cluster = Cluster::formed(&["a", "b", "c"]);
        for (is_arbiter, expected) in [(true, recorded), (false, &[])] {
            cluster.members.get_mut(&MemberId(arbiter)).unwrap().node.config.is_arbiter = is_arbiter;
            leaders(&mut cluster);
            let node = &cluster.members[&MemberId(2)].node;
            assert_eq!(node.status().arbiters, ids(expected));
            assert_eq!(
                crate::membership::Membership::decode(&node.membership().encode()).unwrap(),
                *node.membership()
            );
        }
    }
}

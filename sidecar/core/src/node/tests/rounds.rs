//! The messages of a round, and the entries that stay in memory after it.

use raft::{GetEntriesContext, Storage as _};

use super::*;

const LEADER: MemberId = MemberId(1);
const FOLLOWER: MemberId = MemberId(2);

fn node(cluster: &mut Cluster, id: MemberId) -> &mut Node {
    &mut cluster.members.get_mut(&id).unwrap().node
}

/// Settles the cluster, and returns how many messages the follower sent; they are lost if `are_lost`.
fn messages_of_follower(cluster: &mut Cluster, are_lost: bool) -> usize {
    let mut sent = 0;
    loop {
        let mut moved = false;
        for id in ids(&[1, 2, 3]) {
            moved |= cluster.run(id) | cluster.write(id);
        }
        while let Some((from, to, bytes)) = cluster.wires.pop_front() {
            sent += usize::from(from == FOLLOWER);
            if from != FOLLOWER || !are_lost {
                cluster.receive(from, to, bytes);
            }
        }
        if !moved {
            return sent;
        }
    }
}

#[test]
fn a_follower_sends_one_message_for_a_round() {
    let mut cluster = Cluster::formed(&["a", "b", "c"]);
    cluster.start_put(1, "x");
    assert_eq!(messages_of_follower(&mut cluster, false), 1);
    assert_eq!(cluster.journal(2), ["x"], "it knows the commit without a heartbeat");
}

#[test]
fn a_lost_acknowledgement_is_repeated_after_the_next_heartbeat() {
    let mut cluster = Cluster::formed(&["a", "b", "c"]);
    cluster.start_put(1, "x");
    messages_of_follower(&mut cluster, true);
    let lag = |cluster: &Cluster| {
        let raft = &cluster.members[&LEADER].node.raw.raft;
        raft.raft_log.last_index() - raft.prs().get(FOLLOWER.0).unwrap().matched
    };
    assert_eq!(lag(&cluster), 1);
    cluster.tick();
    assert_eq!(lag(&cluster), 0);
}

#[test]
fn only_a_leader_with_a_late_follower_keeps_old_entries_in_memory() {
    for is_late in [false, true] {
        let mut cluster = Cluster::formed(&["a", "b", "c"]);
        if is_late {
            cluster.isolate(3);
        }
        let first = node(&mut cluster, LEADER).raw.raft.raft_log.last_index() + 1;
        for _ in 0..8 {
            cluster.put(1, &"x".repeat(100_000)).unwrap();
        }
        let mut is_cached = |id| {
            let store = node(&mut cluster, id).raw.store();
            assert!(store.first().0 <= first, "the entry is still in the log");
            store.entries(first, first + 1, None, GetEntriesContext::empty(false)).is_ok()
        };
        assert_eq!((is_cached(LEADER), is_cached(FOLLOWER)), (is_late, false));
    }
}

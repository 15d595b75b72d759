//! Held proposals, the messages of a round, and the entries that stay in memory after it.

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
fn held_proposals_wait_while_reads_go_on_and_then_form_one_batch() {
    let mut cluster = Cluster::formed(&["a", "b", "c"]);
    node(&mut cluster, LEADER).hold_proposals(true);
    let (own, forwarded) = (cluster.start_put(1, "own"), cluster.start_put(2, "forwarded"));
    assert!(cluster.read(2).is_ok());
    let queued_bytes = 2 * wire::COMMAND_HEADER + "ownforwarded".len();
    assert_eq!(node(&mut cluster, LEADER).backlog(), Backlog { queued: 2, queued_bytes, in_flight: 0 });
    assert_eq!(node(&mut cluster, FOLLOWER).backlog(), Backlog { in_flight: 1, ..Backlog::default() });

    node(&mut cluster, LEADER).hold_proposals(false);
    cluster.run(LEADER);
    let batches: Vec<usize> = cluster.members[&LEADER].unwritten.iter().map(|b| b.entries.len()).collect();
    assert_eq!(batches, [2]);
    assert_eq!(node(&mut cluster, LEADER).backlog(), Backlog { in_flight: 2, ..Backlog::default() });
    cluster.settle();
    assert!(cluster.outcome(1, own).unwrap().is_ok() && cluster.outcome(2, forwarded).unwrap().is_ok());
    assert_eq!(node(&mut cluster, LEADER).backlog(), Backlog::default());
}

#[test]
fn proposals_that_a_deposed_leader_held_are_applied_once() {
    let mut cluster = Cluster::formed(&["a", "b", "c"]);
    node(&mut cluster, LEADER).hold_proposals(true);
    let (own, forwarded) = (cluster.start_put(1, "own"), cluster.start_put(2, "forwarded"));
    cluster.settle();
    cluster.isolate(1);
    cluster.until("the follower's result", |c| c.outcome(2, forwarded).is_some());
    cluster.cut.clear();
    node(&mut cluster, LEADER).hold_proposals(false);
    cluster.until("the old leader's result", |c| c.outcome(1, own).is_some());
    assert_eq!(cluster.journal(1), ["forwarded", "own"]);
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

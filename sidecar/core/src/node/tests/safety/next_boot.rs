//! Messages that are addressed to one boot of a member and reach the next one.

use super::*;
use crate::lease::LeaseRequest;
use crate::types::LeaseCallId;

fn three() -> Cluster {
    Cluster::formed(&["a", "b", "c"])
}

fn node(cluster: &Cluster, id: MemberId) -> &Node {
    &cluster.members[&id].node
}

/// Lets a member finish its work, and takes its messages to another one off the wires.
fn sent(cluster: &mut Cluster, from: MemberId, to: MemberId) -> Vec<Bytes> {
    while cluster.run(from) | cluster.write(from) {}
    take_wires(cluster, from, to)
}

/// Delivers the messages of one member to another, and returns a copy of them.
fn pass(cluster: &mut Cluster, from: MemberId, to: MemberId) -> Vec<Bytes> {
    let wires = sent(cluster, from, to);
    deliver(cluster, from, to, wires.clone());
    wires
}

fn addressed(wires: &[Bytes], to_nonce: u64) -> Vec<Bytes> {
    let encode = |bytes| match wire::decode_peer(bytes).unwrap() {
        (old, FromPeer::Raft(message)) => wire::encode_raft(&Envelope { to_nonce, ..old }, &message),
        (old, FromPeer::Core(op)) => wire::encode_core(&Envelope { to_nonce, ..old }, *op),
    };
    wires.iter().map(encode).collect()
}

fn ops(wires: &[Bytes]) -> Vec<PeerOp> {
    let op = |bytes| match wire::decode_peer(bytes).unwrap() {
        (_, FromPeer::Core(op)) => Some(*op),
        (_, FromPeer::Raft(_)) => None,
    };
    wires.iter().filter_map(op).collect()
}

/// Member 2 sends a read, a keepalive, an admin request and a write.
fn request_everything(cluster: &mut Cluster) -> ProposalId {
    let deadline_ticks = 200;
    let (request, form) =
        (LeaseRequest { id: LeaseId(1), renews: true }, AdminRequest::Form { cluster: CLUSTER });
    cluster.event(TWO, Event::Read { id: ReadId(1), deadline_ticks });
    cluster.event(TWO, Event::Lease { id: LeaseCallId(1), request, deadline_ticks });
    cluster.event(TWO, Event::Admin { id: AdminId(1), request: form, deadline_ticks });
    cluster.start_put(2, "once")
}

/// Both followers' disks hang. Returns the append and the announcement of member 2's write.
fn announce_to_hung_disks(cluster: &mut Cluster) -> Vec<Bytes> {
    for id in [TWO, THREE] {
        cluster.members.get_mut(&id).unwrap().is_disk_hung = true;
    }
    cluster.start_put(2, "x");
    pass(cluster, TWO, ONE);
    let wires = pass(cluster, ONE, TWO);
    assert!(matches!(ops(&wires)[..], [PeerOp::Persisted(_)]));
    wires
}

#[test]
fn an_announcement_that_an_earlier_boot_withdrew_commits_nothing() {
    let mut cluster = three();
    let late = announce_to_hung_disks(&mut cluster);
    (0..3).for_each(|_| cluster.tick());
    let (floor, last) = (node(&cluster, ONE).floor(), node(&cluster, ONE).status().last);
    assert!(floor < last, "the announcement was withdrawn");

    reboot(&mut cluster, TWO, "b", 0);
    let this_boot = addressed(&late, node(&cluster, TWO).config.nonce);
    for (wires, commit) in [(late.clone(), floor), (addressed(&late, 0), floor), (this_boot, last)] {
        deliver(&mut cluster, ONE, TWO, wires);
        sent(&mut cluster, TWO, ONE);
        let status = node(&cluster, TWO).status();
        assert_eq!((status.last, status.commit), (last, commit));
    }
}

#[test]
fn a_withdrawal_gets_no_response_from_the_next_boot() {
    let mut cluster = three();
    announce_to_hung_disks(&mut cluster);
    (0..2).for_each(|_| cluster.event(ONE, Event::Tick));
    let late = sent(&mut cluster, ONE, TWO);
    reboot(&mut cluster, TWO, "b", 0);
    cluster.event(ONE, Event::Tick);
    pass(&mut cluster, ONE, TWO);
    assert_eq!(node(&cluster, TWO).leader(), Some(ONE));
    let this_boot = addressed(&late, node(&cluster, TWO).config.nonce);
    for (wires, responds) in [(late, false), (this_boot, true)] {
        deliver(&mut cluster, ONE, TWO, wires);
        let responses = ops(&sent(&mut cluster, TWO, ONE));
        assert_eq!(responses.iter().any(|op| matches!(op, PeerOp::Withdrawn(_))), responds);
    }
}

#[test]
fn the_next_boot_of_a_leader_refuses_nothing_that_the_earlier_one_may_have_executed() {
    let mut cluster = three();
    let id = request_everything(&mut cluster);
    let requests = pass(&mut cluster, TWO, ONE);
    assert_eq!(ops(&requests).len(), 4);
    pass(&mut cluster, ONE, THREE);
    cluster.wires.clear();

    reboot(&mut cluster, ONE, "a", 0);
    cluster.event(ONE, Event::Shortage(Shortage { quota: true, ..Shortage::default() }));
    deliver(&mut cluster, TWO, ONE, requests);
    assert_eq!(ops(&pass(&mut cluster, ONE, TWO)), []);
    cluster.event(ONE, Event::Shortage(Shortage::default()));
    cluster.until("all four have ended", |c| c.members[&TWO].replies.len() == 4);
    assert!(cluster.outcome(2, id).unwrap().is_ok());
    assert_eq!(cluster.journal(2), ["once"]);
}

#[test]
fn a_request_is_served_although_its_sender_knows_no_boot_of_the_leader() {
    let mut cluster = three();
    request_everything(&mut cluster);
    let requests = sent(&mut cluster, TWO, ONE);
    deliver(&mut cluster, TWO, ONE, addressed(&requests, 0));
    cluster.settle();
    assert_eq!((cluster.members[&TWO].replies.len(), cluster.journal(2)), (4, vec!["once".into()]));
}

#[test]
fn a_response_to_another_boot_ends_no_request_even_if_its_number_matches() {
    let mut cluster = three();
    request_everything(&mut cluster);
    // A member that does not lead refuses all four.
    cluster.event(ONE, Event::Shortage(Shortage { quota: true, ..Shortage::default() }));
    let leader = &mut cluster.members.get_mut(&ONE).unwrap().node;
    leader.raw.raft.become_follower(leader.term().0, raft::INVALID_ID);
    pass(&mut cluster, TWO, ONE);
    let responses = sent(&mut cluster, ONE, TWO);
    assert_eq!(ops(&responses).len(), 4);

    let other_boot = addressed(&responses, node(&cluster, TWO).config.nonce - 1);
    for (wires, counts) in [(other_boot, 0), (responses, 2)] {
        deliver(&mut cluster, ONE, TWO, wires);
        // The read and the keepalive are sent again. The write and the admin request fail.
        let repeated = ops(&sent(&mut cluster, TWO, ONE)).len();
        assert_eq!((repeated, cluster.members[&TWO].replies.len()), (counts, counts));
    }
}

#[test]
fn a_transfer_a_vote_and_an_acknowledgement_count_only_for_the_boot_that_they_are_addressed_to() {
    let mut cluster = three();
    let other_boot = node(&cluster, TWO).config.nonce - 1;
    let progress = |c: &Cluster| (node(c, TWO).term(), node(c, TWO).is_leader(), node(c, TWO).commit());
    cluster.members.get_mut(&ONE).unwrap().node.raw.transfer_leader(2);
    for message in ["transfer", "vote", "acknowledgement"] {
        let (before, wires) = (progress(&cluster), sent(&mut cluster, ONE, TWO));
        deliver(&mut cluster, ONE, TWO, addressed(&wires, other_boot));
        assert_eq!(progress(&cluster), before, "{message}");
        deliver(&mut cluster, ONE, TWO, wires);
        assert_ne!(progress(&cluster), before, "{message}");
        pass(&mut cluster, TWO, ONE);
    }
}

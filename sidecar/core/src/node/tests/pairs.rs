//! The fast paths of a leader and one follower, counted in one-way messages.

use super::*;

impl Cluster {
    /// Lets every member finish its work, without the network.
    fn work(&mut self) {
        for id in self.members.keys().copied().collect::<Vec<_>>() {
            while self.run(id) | self.write(id) {}
        }
    }

    /// Half a round trip.
    fn hop(&mut self) {
        self.work();
        for (from, to, bytes) in std::mem::take(&mut self.wires) {
            if !self.cut.contains(&(from, to)) {
                self.receive(from, to, bytes);
            }
        }
        self.work();
    }

    fn hops_until(&mut self, done: impl Fn(&Self) -> bool) -> Option<usize> {
        (1..10).find(|_| {
            self.hop();
            done(self)
        })
    }

    fn hops_of_put(&mut self, at: u64) -> Option<usize> {
        let id = self.start_put(at, "x");
        self.hops_until(|c| c.outcome(at, id).is_some_and(|outcome| outcome.is_ok()))
    }

    fn hops_of_read(&mut self, at: u64) -> Option<usize> {
        let id = self.send_read(at);
        self.hops_until(|c| c.has_read(at, id))
    }

    fn send_read(&mut self, at: u64) -> ReadId {
        self.sequence += 1;
        let id = ReadId(self.sequence);
        self.event(MemberId(at), Event::Read { id, deadline_ticks: 200 });
        id
    }

    fn has_read(&self, at: u64, read: ReadId) -> bool {
        self.members[&MemberId(at)]
            .replies
            .iter()
            .any(|reply| matches!(reply, Reply::Read { id, outcome: Ok(_) } if *id == read))
    }

    fn at(&mut self, id: u64) -> &mut Member {
        self.members.get_mut(&MemberId(id)).unwrap()
    }
}

impl Node {
    fn pairs_with(&self, follower: MemberId) -> bool {
        self.announcer.pairs_with(&self.leading().unwrap(), self.members.conf_state(), follower)
    }
}

fn three() -> Cluster {
    Cluster::formed(&["a", "b", "c"])
}

/// Member 2 has acknowledged a write of whose commit nobody else can learn.
fn committed_only_on_a_follower() -> Cluster {
    let mut cluster = three();
    cluster.at(3).is_disk_hung = true;
    assert_eq!(cluster.hops_of_put(2), Some(2));
    cluster.isolate(2);
    cluster
}

#[test]
fn requests_take_one_round_trip_with_three_voters_and_two_with_five() {
    for (names, on_follower) in [(&["a", "b", "c"][..], 2), (&["a", "b", "c", "d", "e"], 4)] {
        let mut cluster = Cluster::formed(names);
        for (at, hops) in [(1, 2), (2, on_follower), (3, on_follower)] {
            assert_eq!((cluster.hops_of_put(at), cluster.hops_of_read(at)), (Some(hops), Some(hops)));
        }
    }
}

#[test]
fn the_fast_paths_return_after_a_followers_restart() {
    let mut cluster = three();
    let disk = cluster.at(2).disk.clone();
    cluster.members.insert(MemberId(2), Member::boot(route(2, "b"), disk));
    cluster.put(2, "after").unwrap();
    cluster.tick();
    assert_eq!((cluster.hops_of_put(2), cluster.hops_of_read(2)), (Some(2), Some(2)));
}

#[test]
fn a_read_beside_another_members_write_takes_one_round_trip() {
    for (reader, head_start) in [(1, 1), (1, 2), (3, 0), (3, 1), (3, 2)] {
        let mut cluster = three();
        cluster.start_put(2, "x");
        (0..head_start).for_each(|_| cluster.hop());
        assert_eq!(cluster.hops_of_read(reader), Some(2));
        // The write can be acknowledged once the leader has announced it.
        assert!(head_start == 0 || cluster.journal(reader) == ["x"], "{reader} after {head_start} hops");
    }
}

#[test]
fn a_follower_commits_only_when_both_disks_have_the_entry() {
    for hung in [1, 2] {
        let mut cluster = three();
        cluster.isolate(3);
        cluster.at(hung).is_disk_hung = true;
        let before = cluster.at(2).node.commit();
        assert_eq!(cluster.hops_of_put(2), None);
        assert_eq!(cluster.at(2).node.commit(), before);
    }
}

#[test]
fn reads_and_lag_include_a_write_that_only_a_follower_has_committed() {
    for has_restarted in [false, true] {
        let mut cluster = committed_only_on_a_follower();
        if has_restarted {
            cluster.at(1).node.meet(MemberId(2), Boot { count: 2, nonce: 9 });
        }
        let reads = [1, 3].map(|at| (at, cluster.send_read(at)));
        (0..8).for_each(|_| cluster.tick());
        assert!(reads.iter().all(|(at, id)| !cluster.has_read(*at, *id)));
        let status = cluster.at(1).node.status();
        assert_eq!(status.lag(status.commit), 1);
        cluster.at(3).is_disk_hung = false;
        cluster.settle();
        assert!(reads.iter().all(|(at, id)| cluster.has_read(*at, *id) && cluster.journal(*at) == ["x"]));
    }
}

#[test]
fn reads_go_on_when_both_followers_disks_hang() {
    let mut cluster = three();
    for id in [2, 3] {
        cluster.at(id).is_disk_hung = true;
    }
    assert_eq!(cluster.hops_of_put(2), None);
    let reads = [1, 2, 3].map(|at| (at, cluster.send_read(at)));
    (0..3).for_each(|_| cluster.tick());
    assert!(reads.iter().all(|(at, id)| cluster.has_read(*at, *id)));

    cluster.at(2).is_disk_hung = false;
    cluster.work();
    assert!(cluster.journal(2).is_empty(), "the announcement was withdrawn");
    cluster.settle();
    assert_eq!(cluster.hops_of_put(2), Some(2));
}

#[test]
fn a_followers_request_does_not_confirm_the_leaders_read() {
    let mut cluster = three();
    cluster.cut.extend([2, 3].map(|to| (MemberId(1), MemberId(to))));
    cluster.send_read(2);
    assert_eq!(cluster.hops_of_read(1), None);
}

#[test]
fn the_fast_paths_are_off_during_a_transfer_and_a_membership_change() {
    let mut cluster = three();
    cluster.at(1).node.raw.transfer_leader(3);
    assert!(!cluster.at(1).node.pairs_with(MemberId(2)));

    let mut cluster = three();
    let change = crate::configuration::joint_change(Vec::new(), ids(&[3]));
    cluster.at(1).node.raw.propose_conf_change(Vec::new(), change).unwrap();
    assert!(!cluster.at(1).node.pairs_with(MemberId(2)));
    cluster.settle();
    assert!(cluster.conf(1).is_joint() && !cluster.at(1).node.pairs_with(MemberId(2)));
}

#[test]
fn a_follower_of_an_older_release_gets_no_new_message() {
    let mut cluster = three();
    let id = ProposalId { member: MemberId(2), boot: 1, nonce: 1, sequence: 1 };
    let (term, entries) = (cluster.at(1).node.term().0, vec![wire::encode_command(id, b"x").into()]);
    let forward = wire::ForwardWire { term, entries, attempt: 1, wants_persisted: false };
    for op in [PeerOp::Forward(forward), PeerOp::Read(wire::ReadWire { batch: 1, term: 0 })] {
        cluster.receive(MemberId(2), MemberId(1), wire::encode_core(&forged_envelope(&cluster, 2, 1), op));
    }
    cluster.work();
    assert!(
        cluster
            .wires
            .iter()
            .all(|(.., bytes)| matches!(wire::decode_peer(bytes), Some((_, wire::FromPeer::Raft(_)))))
    );
    cluster.settle();
    assert_eq!(cluster.journal(2), ["x"]);
}

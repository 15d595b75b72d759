//! A member with a stalled WAL or applier steps aside if a healthy quorum exists, and only then.

use super::*;
use crate::status::Stall;

const ONE: MemberId = MemberId(1);
/// Three seconds.
const HAND_OVER_TICKS: usize = 30;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Component {
    Wal,
    Applier,
}

impl Cluster {
    fn hang(&mut self, id: u64, component: Component) {
        let member = self.members.get_mut(&MemberId(id)).unwrap();
        match component {
            Component::Wal => member.is_disk_hung = true,
            Component::Applier => member.stalled = Some(Vec::new()),
        }
    }

    fn resume(&mut self, id: u64) {
        let member = self.members.get_mut(&MemberId(id)).unwrap();
        member.is_disk_hung = false;
        let tasks = member.stalled.take().unwrap_or_default();
        self.carry_out(MemberId(id), tasks);
    }

    fn node(&self, id: u64) -> &Node {
        &self.members[&MemberId(id)].node
    }

    fn stall(&self, id: u64) -> Stall {
        self.node(id).status().stall
    }
}

fn three() -> Cluster {
    Cluster::formed(&["a", "b", "c"])
}

#[test]
fn a_stalled_leader_hands_over_and_a_lease_of_a_healthy_member_survives() {
    for component in [Component::Wal, Component::Applier] {
        let mut cluster = three();
        cluster.put(2, "lease 7").unwrap();
        cluster.ticks(8);
        cluster.hang(1, component);
        cluster.put(2, "stalls the leader").unwrap();
        let renewal = cluster.ask(2, 7, true);
        let ticks = (0..HAND_OVER_TICKS).find(|_| {
            cluster.tick();
            cluster.told(2, renewal).is_some()
        });
        assert!(ticks.is_some() && cluster.leader() != Some(ONE), "{component:?}");
        assert!(matches!(cluster.told(2, renewal), Some(Ok(Some(_)))), "{component:?}");
        assert!(cluster.put(2, "after").is_ok() && cluster.read(3).is_ok());

        let term = cluster.node(2).term();
        let wal = component == Component::Wal;
        for _ in 0..100 {
            cluster.tick();
            assert_eq!(cluster.stall(1), Stall { wal, applier: !wal, reads: false, is_unhealthy: true });
            assert_eq!([cluster.stall(2), cluster.stall(3)], [Stall::default(); 2]);
        }
        cluster.resume(1);
        cluster.until("it recovers", |c| c.stall(1) == Stall::default());
        assert_eq!((cluster.journal(1), cluster.node(1).term()), (cluster.journal(2), term));
    }
}

#[test]
fn a_stalled_member_loses_every_election_to_a_healthy_one() {
    for (stalled, healthy) in [(2, 3), (3, 2)] {
        let mut cluster = three();
        cluster.hang(stalled, Component::Applier);
        cluster.put(1, "stalls the applier").unwrap();
        cluster.until("it is unhealthy", |c| c.stall(stalled).is_unhealthy);
        let to = Some(crate::admin::MemberSelector::Id(MemberId(stalled)));
        assert!(cluster.admin(1, AdminRequest::Transfer { to }).is_err());

        let term = cluster.node(1).term();
        cluster.members.get_mut(&ONE).unwrap().down = true;
        cluster.until("a new leader", |c| c.leader().is_some());
        assert_eq!(cluster.leader(), Some(MemberId(healthy)));
        assert_eq!(cluster.node(healthy).term().0, term.0 + 1);
    }
}

#[test]
fn a_stalled_member_with_the_only_complete_log_replicates_it_and_hands_over() {
    let mut cluster = three();
    cluster.hang(2, Component::Applier);
    cluster.cut.insert((ONE, MemberId(3)));
    cluster.put(1, "only on 1 and 2").unwrap();
    cluster.until("it is unhealthy", |c| c.stall(2).is_unhealthy);
    cluster.members.get_mut(&ONE).unwrap().down = true;
    cluster.until("the healthy member leads", |c| c.leader() == Some(MemberId(3)));
    assert_eq!(cluster.journal(3), ["only on 1 and 2"]);
}

#[test]
fn when_all_disks_are_slow_the_leader_stays_and_no_member_is_unhealthy() {
    let mut cluster = three();
    let term = cluster.node(1).term();
    for round in 0..8 {
        (1..=3).for_each(|id| cluster.hang(id, Component::Wal));
        let put = cluster.start_put(2, &format!("round {round}"));
        cluster.settle();
        for _ in 0..25 {
            cluster.tick();
            assert_eq!((cluster.leader(), cluster.node(1).term()), (Some(ONE), term));
            assert!((1..=3).all(|id| !cluster.stall(id).is_unhealthy));
        }
        assert!((1..=3).all(|id| cluster.stall(id).wal));
        assert!(cluster.read(3).is_ok(), "reads do not wait for the disks");
        assert_eq!(cluster.outcome(2, put), None, "nothing is acknowledged before it is durable");
        (1..=3).for_each(|id| cluster.resume(id));
        cluster.settle();
        assert!(matches!(cluster.outcome(2, put), Some(Ok(_))));
    }
}

#[test]
fn without_a_healthy_quorum_a_stalled_leader_stays_and_is_unhealthy_only_once_it_is_hung() {
    for names in [&["a"][..], &["a", "b", "c"]] {
        let mut cluster = Cluster::formed(names);
        cluster.isolate(3);
        cluster.ticks(20);
        cluster.hang(1, Component::Wal);
        cluster.start_put(1, "never durable");
        cluster.settle();
        cluster.ticks(300);
        assert_eq!(cluster.stall(1), Stall { wal: true, applier: false, reads: false, is_unhealthy: false });
        cluster.tick();
        assert!(cluster.stall(1).is_unhealthy && cluster.node(1).is_leader());
    }
}

#[test]
fn a_long_apply_is_no_stall_and_expires_no_lease_whose_renewal_waits_for_it() {
    let mut cluster = three();
    cluster.put(2, "lease 7").unwrap();
    cluster.hang(1, Component::Applier);
    cluster.put(2, "takes four seconds").unwrap();
    let renewal = cluster.ask(2, 7, true);
    for _ in 0..40 {
        cluster.event(ONE, Event::ApplierBusy);
        cluster.tick();
    }
    assert_eq!((cluster.leader(), cluster.stall(1)), (Some(ONE), Stall::default()));
    cluster.resume(1);
    cluster.settle();
    assert!(matches!(cluster.told(2, renewal), Some(Ok(Some(_)))));
}

#[test]
fn a_leader_that_receives_nothing_expires_no_lease() {
    for offset in 0..10 {
        let mut cluster = three();
        cluster.ticks(offset);
        cluster.put(2, "lease 7").unwrap();
        cluster.cut.extend([(MemberId(2), ONE), (MemberId(3), ONE)]);
        let renewal = cluster.ask(2, 7, true);
        cluster.until("an answer", |c| c.told(2, renewal).is_some());
        assert_eq!(cluster.leases(), [1, 1, 1], "{offset}");
    }
}

#[test]
fn a_follower_with_a_hung_disk_goes_silent_and_holds_one_heartbeat_response_per_tick() {
    let mut cluster = three();
    cluster.hang(3, Component::Wal);
    cluster.put(1, "stalls the follower").unwrap();
    cluster.ticks(25);
    assert!(!cluster.node(1).liveness().is_alive(MemberId(3)));
    for _ in 0..500 {
        cluster.read(1).unwrap();
    }
    cluster.resume(3);
    while cluster.write(MemberId(3)) {}
    let released = cluster.members.get_mut(&MemberId(3)).unwrap().node.flush().unwrap().messages;
    assert!((1..50).contains(&released.len()), "{}", released.len());
}

/// Releases 7259569 and 696bd0b know three fields.
#[test]
fn released_versions_decode_the_report_of_a_slow_member() {
    use prost::Message as _;

    #[derive(Clone, PartialEq, Eq, prost::Message)]
    struct Released {
        #[prost(uint64, tag = "1")]
        durable_configuration_index: u64,
        #[prost(bool, tag = "2")]
        disk_full: bool,
        #[prost(bool, tag = "3")]
        draining: bool,
    }

    let released = Released { durable_configuration_index: 9, disk_full: true, draining: false };
    let report = wire::ReportWire::decode(&*released.encode_to_vec()).unwrap();
    assert!(!report.slow);
    let slow = wire::ReportWire { slow: true, memory_percent: 100, ..report };
    assert_eq!(Released::decode(&*slow.encode_to_vec()).unwrap(), released);
}

#[test]
fn a_follower_with_a_hung_wal_holds_no_more_than_its_own_budget() {
    let mut cluster = three();
    cluster.members.get_mut(&MemberId(3)).unwrap().node.stalls = Stalls::new(10, 4 << 20);
    cluster.hang(3, Component::Wal);
    let value = "x".repeat(1 << 20);
    for _ in 0..20 {
        cluster.put(1, &value).unwrap();
    }
    let unwritten = cluster.members[&MemberId(3)].unwritten.iter().flat_map(|batch| &batch.entries).count();
    assert_eq!(unwritten, 4);
    cluster.resume(3);
    cluster.until("it catches up", |c| c.journal(3) == c.journal(1));
}

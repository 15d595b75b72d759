//! Permanent learners serve clients, never count toward a quorum, and cost the leader a bounded amount.

use raft::eraftpb::{Message, MessageType};

use super::*;
use crate::admin::MemberSelector;
use crate::effects::Effects;
use crate::error::MembershipRefusal;
use crate::node::replication::learners::{MAX_LEARNER_APPENDS, MAX_LEARNER_SNAPSHOTS};
use crate::wire::{self, FromPeer};

const LEADER: MemberId = MemberId(1);
const NAMES: [&str; 9] = ["a", "b", "c", "d", "e", "f", "g", "h", "i"];
const FIRST_LEARNER: u64 = 10;

/// The voters are members 1, 2, …, and the learners 10, 11, ….
fn with_learners(voter_count: usize, learner_count: u64) -> Cluster {
    let mut cluster = Cluster::formed(&NAMES[..voter_count]);
    let learners = FIRST_LEARNER..FIRST_LEARNER + learner_count;
    let name = |id: u64| format!("learner-{id}");
    let mut roster = voters(&NAMES[..voter_count]);
    roster.extend(learners.clone().map(|id| RosterEntry::learner(name(id))));
    cluster.admin(1, AdminRequest::Admit { cluster: CLUSTER, expected: None, roster }).unwrap();
    for id in learners.clone() {
        let own = route(id, &name(id));
        cluster.members.insert(own.id, Member::boot(own.clone(), Disk::default()));
        cluster.admin(1, AdminRequest::Join { cluster: CLUSTER, route: own, abandoned: Vec::new() }).unwrap();
    }
    cluster.until("all have joined", |c| learners.clone().all(|id| c.conf(id) == c.conf(1)));
    cluster.tick();
    cluster
}

/// Flushes the leader without carrying out the effects.
fn flush(cluster: &mut Cluster) -> Effects {
    cluster.members.get_mut(&LEADER).unwrap().node.flush().unwrap()
}

fn raft_messages(effects: &Effects, kind: MessageType) -> Vec<Message> {
    let decoded = effects.messages.iter().filter_map(|message| match wire::decode_peer(&message.bytes)? {
        (_, FromPeer::Raft(message)) => Some(*message),
        (_, FromPeer::Core(_)) => None,
    });
    decoded.filter(|message| message.get_msg_type() == kind).collect()
}

#[test]
fn twenty_learners_beside_nine_voters_write_and_read_and_are_never_promoted() {
    let mut cluster = with_learners(9, 20);
    for id in FIRST_LEARNER..FIRST_LEARNER + 20 {
        cluster.put(id, "written").unwrap();
        let committed = cluster.members[&LEADER].node.status().commit;
        assert!(cluster.read(FIRST_LEARNER).unwrap() >= committed);
    }
    for _ in 0..30 {
        cluster.tick();
    }
    let conf = cluster.conf(1);
    assert_eq!((conf.voters.len(), conf.learners.len()), (9, 20));
    assert!(cluster.members.keys().all(|id| cluster.journal(id.0).len() == 20));
    let to = Some(MemberSelector::Id(MemberId(FIRST_LEARNER)));
    assert_eq!(cluster.admin(1, AdminRequest::Transfer { to }), Err(MembershipRefusal::NoTransferee.into()));
}

#[test]
fn a_roster_has_at_most_twenty_learners() {
    let mut cluster = Cluster::formed(&["a"]);
    let mut roster = voters(&["a"]);
    roster.extend((0..21).map(|number| RosterEntry::learner(format!("learner-{number}"))));
    let refusal = cluster.admin(1, AdminRequest::Admit { cluster: CLUSTER, expected: None, roster });
    assert!(refusal.unwrap_err().to_string().contains("more than 20 learners"));
}

#[test]
fn learners_make_no_quorum_for_writes_reads_or_elections() {
    let mut cluster = with_learners(3, 4);
    cluster.isolate(2);
    cluster.isolate(3);
    let write = cluster.start_put(FIRST_LEARNER, "uncommitted");
    assert!(cluster.read(FIRST_LEARNER).is_err());
    assert_eq!((cluster.outcome(FIRST_LEARNER, write), cluster.leader()), (None, None));
    assert_eq!(cluster.journal(FIRST_LEARNER).len(), 0);
}

#[test]
fn a_write_needs_no_tick_when_all_learners_are_lost() {
    for voter_count in [1, 3] {
        let mut cluster = with_learners(voter_count, 4);
        (FIRST_LEARNER..FIRST_LEARNER + 4).for_each(|id| cluster.isolate(id));
        for _ in 0..3 * MAX_LEARNER_APPENDS {
            let write = cluster.start_put(1, "written");
            cluster.settle();
            assert!(cluster.outcome(1, write).unwrap().is_ok());
        }
    }
}

#[test]
fn a_learner_stays_healthy_when_the_voters_disks_become_as_slow_as_its_own() {
    let mut cluster = with_learners(3, 1);
    for hung in [&[FIRST_LEARNER][..], &[1, 2, 3]] {
        hung.iter().for_each(|id| cluster.members.get_mut(&MemberId(*id)).unwrap().is_disk_hung = true);
        cluster.start_put(1, "slow");
        cluster.settle();
        cluster.tick();
        cluster.tick();
    }
    let stall = |cluster: &Cluster| cluster.members[&MemberId(FIRST_LEARNER)].node.status().stall;
    for _ in 0..20 {
        cluster.tick();
        assert!(!stall(&cluster).is_unhealthy);
    }
    assert!(stall(&cluster).wal);
}

#[test]
fn a_read_is_confirmed_without_the_learners() {
    let mut cluster = with_learners(3, 4);
    cluster.event(LEADER, Event::Read { id: ReadId(u64::MAX), deadline_ticks: 5 });
    let heartbeats = raft_messages(&flush(&mut cluster), MessageType::MsgHeartbeat);
    assert_eq!(heartbeats.iter().map(|message| message.to).collect::<BTreeSet<_>>(), [2, 3].into());
}

#[test]
fn appends_go_to_voters_first_and_a_silent_learner_gets_only_its_window() {
    let mut cluster = with_learners(3, 4);
    let mut appends = BTreeMap::<u64, usize>::new();
    for _ in 0..3 * MAX_LEARNER_APPENDS {
        cluster.start_put(1, "unacknowledged");
        let messages = raft_messages(&flush(&mut cluster), MessageType::MsgAppend);
        assert!(messages.is_sorted_by_key(|message| message.to >= FIRST_LEARNER), "{messages:?}");
        messages.iter().for_each(|message| *appends.entry(message.to).or_default() += 1);
    }
    assert_eq!((appends[&2], appends[&FIRST_LEARNER]), (3 * MAX_LEARNER_APPENDS, MAX_LEARNER_APPENDS));
}

#[test]
fn learners_take_turns_at_snapshots_and_a_voter_does_not_wait() {
    let mut cluster = with_learners(3, 5);
    let behind: Vec<u64> = (FIRST_LEARNER..FIRST_LEARNER + 5).chain([3]).collect();
    behind.iter().for_each(|id| cluster.isolate(*id));
    for _ in 0..20 {
        cluster.put(1, &"x".repeat(200_000)).unwrap();
    }
    cluster.cut.clear();
    // The leader's effects are carried out by hand, so that no transfer ends.
    let mut receivers = Vec::new();
    for _ in 0..40 {
        cluster.event(LEADER, Event::Tick);
        let effects = flush(&mut cluster);
        receivers.extend(effects.send_snapshots.iter().map(|snapshot| snapshot.to));
        for message in effects.messages {
            cluster.receive(LEADER, message.to, message.bytes);
            while cluster.run(message.to) || cluster.write(message.to) {}
        }
        for (from, to, bytes) in std::mem::take(&mut cluster.wires) {
            cluster.receive(from, to, bytes);
        }
    }
    assert!(receivers.contains(&MemberId(3)), "{receivers:?}");
    assert_eq!(receivers.len(), 1 + MAX_LEARNER_SNAPSHOTS, "{receivers:?}");

    // The learners with a transfer fall silent, and the others do not wait for them.
    let stuck: Vec<MemberId> = receivers.into_iter().filter(|id| id.0 >= FIRST_LEARNER).collect();
    stuck.iter().for_each(|id| cluster.isolate(id.0));
    let waiting = || (FIRST_LEARNER..FIRST_LEARNER + 5).filter(|id| !stuck.contains(&MemberId(*id)));
    cluster.until("the others have caught up", |c| waiting().all(|id| c.journal(id) == c.journal(1)));
}

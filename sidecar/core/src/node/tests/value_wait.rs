//! A member whose applier waits for a value.

use super::*;
use crate::event::ValueWait;
use crate::mvcc::{Command, DeclareLoss};

impl Cluster {
    /// Stops the applier, with room for three entries of 100 bytes behind it, and returns the entry at which it waits.
    fn block(&mut self, id: u64) -> Index {
        let member = self.members.get_mut(&MemberId(id)).unwrap();
        member.stalled = Some(Vec::new());
        member.node.applying.set_limit(400);
        member.node.applying.applied().next()
    }

    fn status_of(&self, id: u64) -> NodeStatus {
        self.members[&MemberId(id)].node.status()
    }
}

#[test]
fn a_decision_is_committed_although_every_backlog_is_full() {
    let mut cluster = Cluster::formed(&["a", "b", "c"]);
    let [index, ..] = [1, 2, 3].map(|id| cluster.block(id));
    for _ in 0..5 {
        cluster.start_put(1, &"x".repeat(100));
        cluster.settle();
    }
    assert_eq!(cluster.put(1, "more"), Err(Refusal::TooManyRequests));
    let before = cluster.status_of(1).last;
    let decision = Command::from(DeclareLoss { entry: index.0, ..DeclareLoss::default() }).encode_to_bytes();
    cluster.start_put(2, str::from_utf8(&decision).unwrap());
    for id in [2, 3] {
        cluster.event(
            MemberId(id),
            Event::ApplierWaits(ValueWait { index, source: None, waiting_peers: ids(&[1]) }),
        );
    }
    cluster.until("the decision is handed over", |c| {
        c.members.values().all(|member| member.node.applying.handed() > before)
    });
}

#[test]
fn a_followers_state_replaces_the_applied_one_and_the_log_term_and_vote_stay() {
    let mut cluster = Cluster::formed(&["a", "b", "c"]);
    let index = cluster.block(3);
    for _ in 0..6 {
        cluster.put(1, &"x".repeat(100)).unwrap();
    }
    cluster.tick();
    let before = cluster.members[&MemberId(3)].disk.clone();
    assert!(cluster.status_of(3).last < cluster.status_of(2).applied, "its backlog is full");
    for _ in 0..2 {
        cluster.event(
            MemberId(3),
            Event::ApplierWaits(ValueWait { index, source: Some(MemberId(2)), waiting_peers: Vec::new() }),
        );
        cluster.settle();
    }
    cluster.until("its log catches up", |c| c.status_of(3).commit == c.status_of(1).commit);
    let tasks = cluster.members.get_mut(&MemberId(3)).unwrap().stalled.take().unwrap();
    cluster.carry_out(MemberId(3), tasks.into_iter().skip_while(|task| task.begins().is_none()).collect());
    cluster.put(3, "after").unwrap();

    let disk = &cluster.members[&MemberId(3)].disk;
    assert_eq!((cluster.journal(3), cluster.status_of(3).awaited_value), (cluster.journal(1), None));
    assert!(
        disk.mark.is_some_and(|mark| mark.kind == SnapshotKind::Taken && mark.index > index)
            && disk.entries.contains_key(&index)
    );
    assert_eq!(
        (disk.hard_state.term, disk.hard_state.vote),
        (before.hard_state.term, before.hard_state.vote)
    );
}

#[test]
fn a_waiting_applier_takes_no_snapshot_that_it_has_already() {
    let mut cluster = Cluster::formed(&["a", "b", "c"]);
    let want = |cluster: &mut Cluster| {
        cluster.members[&MemberId(1)].node.raw.store().want_snapshot();
        cluster.tick();
    };
    want(&mut cluster);
    let index = cluster.block(1);
    cluster.start_put(1, "waits");
    cluster.event(
        MemberId(1),
        Event::ApplierWaits(ValueWait { index, source: None, waiting_peers: Vec::new() }),
    );
    want(&mut cluster);
    let tasks = cluster.members[&MemberId(1)].stalled.as_ref().unwrap();
    assert!(!tasks.is_empty() && !tasks.iter().any(|task| matches!(task, ApplyTask::TakeSnapshot)));
}

//! Leases end when their time is over, never earlier, whoever leads and whoever is asked.

use super::*;
use crate::lease::{LeaseRequest, Lifetime};
use crate::types::LeaseCallId;

/// A lease of one second, at ten ticks a second; the first two ticks do not count.
const TTL_TICKS: usize = 12;
/// A new leader's extension.
const ELECTION_TICKS: usize = 10;

pub(super) type Outcome = Result<Option<Lifetime>, Refusal>;

impl Cluster {
    pub(super) fn ask(&mut self, at: u64, id: i64, renews: bool) -> LeaseCallId {
        self.sequence += 1;
        let call = LeaseCallId(self.sequence);
        let request = LeaseRequest { id: LeaseId(id), renews };
        self.event(MemberId(at), Event::Lease { id: call, request, deadline_ticks: 50 });
        call
    }

    pub(super) fn told(&self, at: u64, id: LeaseCallId) -> Option<Outcome> {
        self.members[&MemberId(at)].replies.iter().find_map(|reply| {
            let Reply::Lease { id: of, outcome } = reply else { return None };
            (*of == id).then(|| outcome.clone())
        })
    }

    fn renew(&mut self, at: u64, id: i64) -> Outcome {
        let call = self.ask(at, id, true);
        self.until("an answer", |c| c.told(at, call).is_some());
        self.told(at, call).unwrap()
    }

    /// How many leases each member has.
    pub(super) fn leases(&self) -> Vec<usize> {
        self.members.values().map(|member| member.applier.view().1.len()).collect()
    }

    pub(super) fn ticks(&mut self, count: usize) {
        (0..count).for_each(|_| self.tick());
    }
}

const FULL: Outcome = Ok(Some(Lifetime { ttl_seconds: 1, left_seconds: 0 }));

#[test]
fn a_lease_ends_on_all_members_when_its_time_is_over_and_lives_on_when_it_is_renewed() {
    let mut cluster = Cluster::formed(&["a", "b", "c"]);
    cluster.put(2, "lease 7").unwrap();
    for at in [1, 2, 3, 2] {
        cluster.ticks(TTL_TICKS - 1);
        assert_eq!(cluster.leases(), [1, 1, 1], "before {at} renews it");
        assert_eq!(cluster.renew(at, 7), FULL, "through {at}");
    }
    cluster.ticks(TTL_TICKS - 1);
    let look = cluster.ask(3, 7, false);
    cluster.settle();
    assert_eq!(cluster.told(3, look), Some(Ok(Some(Lifetime { ttl_seconds: 1, left_seconds: 0 }))));
    cluster.ticks(3);
    assert_eq!(cluster.leases(), [0, 0, 0]);
    assert_eq!(cluster.renew(2, 7), Ok(None));
}

#[test]
fn a_new_leader_gives_leases_their_full_time_again_and_then_ends_them() {
    let mut cluster = Cluster::formed(&["a", "b", "c"]);
    cluster.put(1, "lease 7").unwrap();
    cluster.ticks(TTL_TICKS - 2);
    cluster.isolate(1);
    // Its client waits for the answer of a leader that a majority follows.
    let lonely = cluster.ask(1, 7, true);
    let is_new = |c: &Cluster| [2, 3].iter().any(|id| c.members[&MemberId(*id)].node.is_leader());
    cluster.until("a new leader", is_new);
    assert_eq!(cluster.told(1, lonely), None);
    cluster.ticks(TTL_TICKS + ELECTION_TICKS - 2);
    assert_eq!(cluster.leases(), [1, 1, 1]);
    cluster.ticks(4);
    assert_eq!(cluster.leases(), [1, 0, 0]);
    cluster.cut.clear();
    cluster.until("the old leader has followed", |c| c.leases() == [0, 0, 0]);
    assert_eq!(cluster.told(1, lonely), Some(Ok(None)));
}

#[test]
fn many_leases_that_are_over_at_once_end_in_few_entries() {
    let mut cluster = Cluster::formed(&["a", "b", "c"]);
    for id in 1..=600 {
        cluster.put(1, &format!("lease {id}")).unwrap();
    }
    let last = |c: &Cluster| c.members[&MemberId(1)].node.status().applied;
    let before = last(&cluster);
    cluster.until("the end of all", |c| c.leases() == [0, 0, 0]);
    assert_eq!(last(&cluster).0 - before.0, 3);
}

#[test]
fn without_a_leader_a_call_ends_with_a_timeout() {
    let mut cluster = Cluster::formed(&["a", "b", "c"]);
    cluster.put(1, "lease 7").unwrap();
    cluster.isolate(2);
    let call = cluster.ask(2, 7, true);
    cluster.until("an answer", |c| c.told(2, call).is_some());
    assert_eq!(cluster.told(2, call), Some(Err(Refusal::Timeout)));
}

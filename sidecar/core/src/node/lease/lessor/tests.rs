use super::*;
use crate::lease::{Lease, Leases, Lifetime};

const ONE: MemberId = MemberId(1);
const RENEWED: LeaseState = LeaseState::Known(Some(Lifetime { ttl_seconds: 1, left_seconds: 0 }));

fn lease(id: i64, granted_at: u64) -> Lease {
    Lease { id: LeaseId(id), ttl_seconds: 1, granted_at: Index(granted_at) }
}

fn table(leases: &[Lease]) -> Countdown {
    let mut table = Leases::default();
    leases.iter().for_each(|lease| assert!(table.grant(*lease)));
    Countdown::start(&table, Duration::from_secs(1), 0)
}

/// A lessor of term 2 with these leases, read at index 10.
fn counting(leases: &[Lease]) -> Lessor {
    let mut lessor = Lessor::default();
    lessor.observe(Some(Term(2)));
    assert!(lessor.begins(Term(2)) && !lessor.begins(Term(2)));
    lessor.read(Term(2), Index(10), table(leases));
    lessor
}

fn keepalives(number: u64, ids: &[i64]) -> Asked {
    let requests = ids.iter().map(|id| LeaseRequest { id: LeaseId(*id), renews: true }).collect();
    Asked { from: ONE, number, requests }
}

fn ask(lessor: &mut Lessor, number: u64, id: i64) {
    lessor.asked(keepalives(number, &[id]));
    assert!(lessor.wants_read());
    lessor.read_begins();
}

fn ids(grants: &[Grant]) -> Vec<i64> {
    grants.iter().map(|grant| grant.id.0).collect()
}

#[test]
fn what_is_applied_while_the_leases_are_read_counts_once() {
    let mut lessor = Lessor::default();
    lessor.begins(Term(2));
    lessor.applied(Index(9), vec![LeaseChange::Granted(lease(1, 9))]);
    lessor.applied(
        Index(12),
        vec![LeaseChange::Revoked(lease(2, 8).grant()), LeaseChange::Granted(lease(3, 12))],
    );
    lessor.read(Term(1), Index(10), table(&[]));
    assert!(matches!(lessor.state, State::Reading { .. }), "another term's leases");
    // Lease 1 was revoked at 10, which the table knows, and its grant at 9 comes before that.
    lessor.read(Term(2), Index(10), table(&[lease(2, 8), lease(4, 7)]));
    (0..3).for_each(|_| lessor.tick());
    assert_eq!(ids(&lessor.due()), [3, 4]);
}

#[test]
fn what_an_entry_leaves_is_due_again() {
    let mut lessor = counting(&[lease(1, 5), lease(2, 6)]);
    (0..3).for_each(|_| lessor.tick());
    let due = lessor.due();
    assert_eq!(ids(&due), [1, 2]);
    lessor.proposed(Index(20), due);
    lessor.applied(Index(19), Vec::new());
    assert!(lessor.due().is_empty());
    lessor.applied(Index(20), vec![LeaseChange::Expired(lease(1, 5).grant())]);
    assert_eq!(ids(&lessor.due()), [2]);
}

#[test]
fn leases_that_the_state_does_not_end_now_are_tried_again_a_second_later() {
    let mut lessor = counting(&[lease(1, 5)]);
    (0..3).for_each(|_| lessor.tick());
    let due = lessor.due();
    lessor.proposed(Index(20), due);
    lessor.applied(Index(20), Vec::new());
    assert!(lessor.due().is_empty());
    lessor.tick();
    assert_eq!(ids(&lessor.due()), [1]);
}

#[test]
fn a_lease_is_renewed_only_by_a_leader_who_has_proved_it_and_whose_state_is_new_enough() {
    let mut lessor = counting(&[lease(1, 5)]);
    ask(&mut lessor, 7, 1);
    assert!(lessor.answers(Index(99)).is_empty(), "not yet proved");
    lessor.read_ends(&Err(Refusal::TooManyRequests));
    assert!(lessor.wants_read());
    lessor.read_begins();
    lessor.read_ends(&Ok(Index(30)));
    assert!(lessor.answers(Index(29)).is_empty(), "a grant may be in the last entry");
    assert_eq!(lessor.answers(Index(30)), [Answered { to: ONE, number: 7, states: vec![RENEWED] }]);
}

#[test]
fn a_batch_that_comes_during_a_read_waits_for_the_next_one() {
    let mut lessor = counting(&[lease(1, 5)]);
    ask(&mut lessor, 7, 1);
    lessor.asked(Asked { from: MemberId(2), ..keepalives(3, &[1]) });
    assert!(!lessor.wants_read());
    lessor.read_ends(&Ok(Index(10)));
    let told = |answers: Vec<Answered>| answers.iter().map(|answer| answer.to).collect::<Vec<_>>();
    assert_eq!(told(lessor.answers(Index(10))), [ONE]);
    assert!(lessor.wants_read());
    lessor.read_begins();
    lessor.read_ends(&Ok(Index(10)));
    assert_eq!(told(lessor.answers(Index(10))), [MemberId(2)]);
}

#[test]
fn a_batch_that_replaces_one_is_not_proved_by_the_read_of_the_former() {
    let mut lessor = counting(&[lease(1, 5)]);
    ask(&mut lessor, 7, 1);
    lessor.asked(keepalives(8, &[1]));
    assert!(!lessor.wants_read());
    lessor.read_ends(&Ok(Index(10)));
    assert!(lessor.answers(Index(10)).is_empty() && lessor.wants_read());
}

/// Lease 1 is expiring at index 20, and lease 2 is not.
fn one_expiring() -> Lessor {
    let mut lessor = counting(&[lease(1, 5), Lease { ttl_seconds: 9, ..lease(2, 6) }]);
    (0..3).for_each(|_| lessor.tick());
    lessor.proposed(Index(20), lessor.due());
    lessor
}

#[test]
fn an_expiring_lease_is_not_renewed_and_delays_no_other_keepalive() {
    let mut lessor = one_expiring();
    lessor.asked(keepalives(7, &[1, 2]));
    lessor.read_begins();
    lessor.read_ends(&Ok(Index(15)));
    let renewed = LeaseState::Known(Some(Lifetime { ttl_seconds: 9, left_seconds: 8 }));
    let states = vec![LeaseState::Expiring, renewed];
    assert_eq!(lessor.answers(Index(19)), [Answered { to: ONE, number: 7, states }]);
}

#[test]
fn waiting_keepalives_protect_their_own_leases_and_no_others() {
    let mut lessor = counting(&[lease(1, 5), lease(2, 6), lease(3, 7)]);
    (0..2).for_each(|_| lessor.tick());
    ask(&mut lessor, 7, 1);
    lessor.queued(ONE, [LeaseId(2)]);
    for _ in 0..100 {
        lessor.tick();
        assert_eq!(ids(&lessor.due()), [3]);
    }
}

#[test]
fn a_keepalive_that_arrives_before_the_expiry_is_proposed_saves_the_lease() {
    let mut lessor = counting(&[lease(1, 5), lease(2, 6)]);
    (0..3).for_each(|_| lessor.tick());
    ask(&mut lessor, 7, 1);
    assert_eq!(ids(&lessor.due()), [2]);
}

#[test]
fn a_batch_that_is_sent_again_keeps_its_read_index() {
    let mut lessor = counting(&[lease(1, 5)]);
    ask(&mut lessor, 7, 1);
    lessor.read_ends(&Ok(Index(30)));
    lessor.asked(keepalives(7, &[1]));
    assert_eq!(lessor.answers(Index(30)), [Answered { to: ONE, number: 7, states: vec![RENEWED] }]);
}

#[test]
fn expiries_do_not_wait_for_the_commit_of_earlier_ones_up_to_a_limit() {
    let mut lessor = counting(&(1..=5_000).map(|id| lease(id, 5)).collect::<Vec<_>>());
    (0..3).for_each(|_| lessor.tick());
    for index in 20..36 {
        let due = lessor.due();
        assert_eq!(due.len(), MAX_EXPIRED);
        lessor.proposed(Index(index), due);
    }
    assert!(lessor.due().is_empty());
    lessor.applied(Index(20), (1..=256).map(|id| LeaseChange::Expired(lease(id, 5).grant())).collect());
    assert_eq!(lessor.due().first().map(|grant| grant.id), Some(LeaseId(4_097)));
}

#[test]
fn a_new_term_begins_anew_and_a_follower_knows_nothing() {
    let mut lessor = counting(&[lease(1, 5)]);
    lessor.observe(Some(Term(2)));
    assert!(matches!(lessor.state, State::Counting { .. }));
    lessor.observe(Some(Term(4)));
    assert!(lessor.begins(Term(4)));
    ask(&mut lessor, 7, 1);
    lessor.observe(None);
    assert!(lessor.due().is_empty() && !lessor.wants_read() && lessor.answers(Index(99)).is_empty());
}

//! Calls against one keyspace, step by step. tests/search tries every order of the steps.

use super::*;
use crate::error::Refusal;
use crate::mvcc::{Answer, Command, KeyRange, KeySpace, KvOp, KvRefusal, LeaseGrant};
use crate::state_machine::StateMachine as _;
use crate::types::Revision;

/// A keyspace with the leases 1 to 3.
fn store() -> KeySpace {
    let mut store = KeySpace::default();
    for id in 1..=3 {
        apply(&mut store, KvOp::LeaseGrant(LeaseGrant { id, ttl_seconds: 60 }));
    }
    store
}

fn apply(store: &mut KeySpace, op: KvOp) -> Answer {
    store.apply_command(&Command::new(op))
}

fn take_step(store: &mut KeySpace, call: &mut Call) -> Result<(), Failure> {
    match call.step() {
        Step::Propose(op) | Step::Leave(op) => call.handle(Input::Applied(apply(store, op))),
        Step::ReadLocal(_) | Step::ReadLinearizable => call.handle(Input::View(&store.view())),
        Step::AwaitDeletion { .. } | Step::Pause => call.handle(Input::Woken),
        step @ (Step::Respond(_) | Step::Done) => panic!("{step:?} is the last step"),
    }
}

/// Takes steps until the call waits or ends, and returns the step at which it does.
fn run(store: &mut KeySpace, call: &mut Call) -> Result<Step, Failure> {
    loop {
        take_step(store, call)?;
        if matches!(call.step(), Step::AwaitDeletion { .. } | Step::Respond(_) | Step::Done) {
            return Ok(call.step());
        }
    }
}

fn joined(store: &mut KeySpace, lease: i64) -> Call {
    let mut call = Call::new(Queue::of(b"n"), lease, None);
    take_step(store, &mut call).unwrap();
    call
}

fn waiting(store: &mut KeySpace, lease: i64) -> Call {
    let mut call = joined(store, lease);
    assert!(matches!(run(store, &mut call), Ok(Step::AwaitDeletion { .. })));
    call
}

fn cancel(store: &mut KeySpace, mut call: Call) {
    call.abort();
    assert_eq!(run(store, &mut call), Ok(Step::Done));
}

fn granted(call: &Call, waited_until: Option<i64>) -> Step {
    Step::Respond(Grant { entry: call.entry().unwrap().clone(), waited_until: waited_until.map(Revision) })
}

fn awaits(keys: [&'static str; 2], after: i64) -> Result<Step, Failure> {
    Ok(Step::AwaitDeletion { keys: keys.map(Into::into), after: Revision(after) })
}

#[test]
fn keys_are_those_of_etcds_clients() {
    let queue = Queue::of(b"a/b");
    for (lease, key) in [(0x1a, "a/b/1a"), (-0x1a, "a/b/-1a"), (i64::MIN, "a/b/-8000000000000000")] {
        assert_eq!(queue.key(lease), key);
    }
    assert_eq!(queue.keys(), KeyRange { key: "a/b/".into(), end: "a/b0".into() });
    assert_eq!(Queue::of(b"").keys(), KeyRange { key: "/".into(), end: "0".into() });
}

#[test]
fn an_uncontended_call_takes_one_write_and_one_local_read_and_so_does_its_repeat() {
    let mut store = store();
    for _ in 0..2 {
        let mut call = joined(&mut store, 1);
        assert!(matches!(call.step(), Step::ReadLocal(_)));
        take_step(&mut store, &mut call).unwrap();
        assert_eq!((call.step(), call.entry().unwrap().answered()), (granted(&call, None), Revision(2)));
    }
}

#[test]
fn sessions_follow_one_another_in_the_order_in_which_their_keys_were_created() {
    let mut store = store();
    let [owner, mut next, mut last] = [3, 1, 2].map(|lease| joined(&mut store, lease));
    assert_eq!(run(&mut store, &mut next), awaits(["n/3", "n/1"], 4));
    assert_eq!(run(&mut store, &mut last), awaits(["n/1", "n/2"], 4));
    cancel(&mut store, next);
    assert_eq!(run(&mut store, &mut last), awaits(["n/3", "n/2"], 5));
    cancel(&mut store, owner);
    assert_eq!(run(&mut store, &mut last), Ok(granted(&last, Some(6))));
}

#[test]
fn a_session_that_asks_again_keeps_its_place_and_an_earlier_call_cannot_take_it_away() {
    let mut store = store();
    joined(&mut store, 1);
    let [earlier, mut later] = [2, 2].map(|lease| waiting(&mut store, lease));
    assert_eq!(later.entry().unwrap().created, earlier.entry().unwrap().created);
    cancel(&mut store, earlier);
    assert_eq!(run(&mut store, &mut later), awaits(["n/1", "n/2"], 4));
    cancel(&mut store, later);
    assert_eq!(store.view().len(), 1);
}

#[test]
fn a_granted_call_keeps_the_key_from_another_call_of_its_session_whether_or_not_it_waited() {
    for (enter, waited_until) in [(waiting as fn(&mut KeySpace, i64) -> Call, Some(6)), (joined, None)] {
        let mut store = store();
        joined(&mut store, 1);
        let (mut told, other) = (enter(&mut store, 2), waiting(&mut store, 2));
        apply(&mut store, unlock("n/1".into()));
        assert_eq!(run(&mut store, &mut told), Ok(granted(&told, waited_until)));
        cancel(&mut store, other);
        assert_eq!(store.view().len(), 1);
    }
}

#[test]
fn a_key_that_was_created_again_is_another_one() {
    let mut store = store();
    let mut old = joined(&mut store, 1);
    apply(&mut store, unlock("n/1".into()));
    joined(&mut store, 1);
    assert_eq!((run(&mut store, &mut old), old.step()), (Err(Failure::Expired), Step::Done));
}

#[test]
fn without_its_lease_nobody_joins() {
    let mut call = Call::new(Queue::of(b"n"), 4, None);
    assert_eq!(
        (run(&mut store(), &mut call), call.step()),
        (Err(KvRefusal::LeaseNotFound.into()), Step::Done)
    );
}

#[test]
fn a_refused_leave_is_repeated_until_the_node_stops() {
    let mut call = joined(&mut store(), 1);
    call.abort();
    call.handle(Input::Refused(Refusal::NoLeader)).unwrap();
    assert_eq!(call.step(), Step::Pause);
    call.handle(Input::Woken).unwrap();
    assert!(matches!(call.step(), Step::Leave(_)));
    call.handle(Input::Refused(Refusal::Stopped)).unwrap();
    assert_eq!(call.step(), Step::Done);
}

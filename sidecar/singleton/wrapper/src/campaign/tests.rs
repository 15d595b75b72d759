mod fake;

use std::cell::RefCell;

use outrigger_settings::singleton::{Container, Directive};
use tokio::time::timeout;

use self::fake::{Fault, Link, TTL, now};
use super::*;
use crate::options::Request;
use crate::probes::Kind;
use crate::state::{HOLD, Running};

type Shared = watch::Sender<State>;

thread_local!(static LOG: RefCell<Vec<String>> = RefCell::default());

fn shared() -> Shared {
    watch::Sender::new(State::new(TTL, Some(Container::default())))
}

fn candidacy(name: &str) -> Candidacy {
    let log = |line: &str| LOG.with_borrow_mut(|lines| lines.push(line.to_owned()));
    Candidacy {
        election: "job".to_owned(),
        name: name.to_owned(),
        entrances: Vec::new(),
        is_in_pod: true,
        key_file: None,
        now,
        log,
    }
}

/// Campaigns for this long on the paused clock.
async fn run_for(candidate: &mut Candidate<'_, Link>, time: Duration) {
    timeout(time, candidate.campaign()).await.expect_err("the campaign has ended");
}

async fn run_until(candidate: &mut Candidate<'_, Link>, holds: impl FnMut(&State) -> bool) {
    let mut states = candidate.state.subscribe();
    tokio::select! {
        biased;
        reached = timeout(2 * HOLD, states.wait_for(holds)) => assert!(reached.is_ok(), "it never held"),
        error = candidate.campaign() => panic!("{error}"),
    }
}

/// A candidate that has its place in the queue.
async fn join<'a>(link: &Link, name: &str, state: &'a Shared) -> Candidate<'a, Link> {
    let mut candidate = Candidate::new(link.clone(), candidacy(name), state);
    run_until(&mut candidate, |state| state.token.is_some()).await;
    candidate
}

fn leads(state: &State) -> bool {
    state.leadership().is_some()
}

fn held(state: &Shared) -> Leadership {
    state.borrow().leadership().expect("it does not lead").clone()
}

fn values(link: &Link) -> Vec<String> {
    link.cluster().keys.iter().map(|key| String::from_utf8_lossy(&key.value).into_owned()).collect()
}

fn running() -> Running {
    Running {
        since: now(),
        awaited: None,
        is_ending: false,
        has_clients: false,
        guarded_until: Duration::ZERO,
    }
}

/// Starts the program, and announces a restart of the sidecar.
fn begin_hold(state: &Shared) {
    state.send_modify(|state| {
        state.program = Some(running());
        state.direct(Directive::ExpectRestart, now());
        state.respond(Request::Hold, Duration::ZERO, now());
    });
}

fn end_hold(state: &Shared) {
    state.send_modify(|state| drop(state.respond(Request::Release, Duration::ZERO, now())));
}

#[tokio::test(start_paused = true)]
async fn the_oldest_key_leads_until_it_resigns_and_the_next_gets_a_larger_token() {
    let (link, a, b) = (Link::default(), shared(), shared());
    let (mut first, mut second) = (join(&link, "a", &a).await, join(&link, "b", &b).await);
    let token = held(&a).token;
    tokio::join!(run_for(&mut first, 3 * TTL), run_for(&mut second, 3 * TTL));
    assert_eq!((held(&a).token, &b.borrow().standing), (token, &Standing::Standby));
    assert_eq!(
        LOG.take(),
        [format!("leading, with the fencing token {token}"), "standby: a leads".to_owned()]
    );
    first.resign().await;
    assert_eq!(values(&link), ["(b) standby"]);
    run_until(&mut second, leads).await;
    assert!(held(&b).token > token);
}

#[tokio::test(start_paused = true)]
async fn while_renewals_stall_the_program_is_killed_before_a_standby_leads() {
    let (link, a, b) = (Link::default(), shared(), shared());
    let (mut first, mut second) = (join(&link, "a", &a).await, join(&link.another(), "b", &b).await);
    let before = held(&a);
    link.fault.set(Fault::Stall);
    tokio::select! {
        error = first.campaign() => panic!("{error}"),
        () = run_until(&mut second, leads) => {}
    }
    assert_eq!(held(&a), before);
    assert!(a.borrow().deadlines(before.token).kill + TTL / 10 <= now());
}

#[tokio::test(start_paused = true)]
async fn a_frozen_member_is_left_before_the_program_must_stop() {
    let (link, a) = (Link::default(), shared());
    let mut first = join(&link, "a", &a).await;
    let before = held(&a);
    let terminate = a.borrow().deadlines(before.token).terminate;
    link.fault.set(Fault::FrozenMember);
    run_until(&mut first, |state| state.deadlines(before.token).terminate > terminate).await;
    assert!(now() < terminate);
}

#[tokio::test(start_paused = true)]
async fn a_late_response_does_not_extend_the_lease() {
    let (link, a) = (Link::default(), shared());
    link.fault.set(Fault::LateRenewal(Duration::from_secs(1)));
    join(&link, "a", &a).await;
    assert_eq!(held(&a).expires, link.cluster().expiry());
}

#[tokio::test(start_paused = true)]
async fn a_leader_without_its_key_or_its_lease_stops_at_once_and_queues_again() {
    let losses: [fn(&Link); 2] =
        [|link| drop(link.cluster().keys.remove(0)), |link| link.fault.set(Fault::ExpiredLease)];
    for lose in losses {
        let (link, a, b) = (Link::default(), shared(), shared());
        let mut first = join(&link, "a", &a).await;
        join(&link, "b", &b).await;
        let (token, lost_at) = (held(&a).token, now());
        lose(&link);
        run_until(&mut first, |state| state.token.is_none()).await;
        assert_eq!((a.borrow().deadlines(token).kill, now()), (Duration::ZERO, lost_at));
        run_until(&mut first, |state| state.token.is_some()).await;
        assert_eq!(values(&link), ["(b) standby", "(a) standby"]);
        assert_eq!(a.borrow().standing, Standing::Standby);
    }
}

#[tokio::test(start_paused = true)]
async fn a_requeue_lets_the_standby_lead_without_waiting_for_the_lease() {
    let (link, a, b) = (Link::default(), shared(), shared());
    let mut first = join(&link, "a", &a).await;
    join(&link, "b", &b).await;
    first.requeue();
    assert!(!leads(&a.borrow()));
    run_until(&mut first, |state| state.token.is_some()).await;
    assert_eq!(values(&link), ["(b) standby", "(a) standby"]);
}

#[tokio::test(start_paused = true)]
async fn a_restarted_container_deletes_the_key_of_its_previous_process() {
    let (link, folder) = (Link::default(), tempfile::tempdir().unwrap());
    for name in ["before", "after"] {
        let (state, key_file) = (shared(), Some(folder.path().join("socket.key")));
        let mut candidate = Candidate::new(link.clone(), Candidacy { key_file, ..candidacy(name) }, &state);
        run_until(&mut candidate, |state| state.token.is_some()).await;
        assert_eq!(values(&link), [format!("({name}) standby")]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_hold_keeps_the_token_and_ends_only_once_the_watchdog_has_the_earlier_deadline() {
    let (link, a) = (Link::default(), shared());
    let mut first = join(&link, "a", &a).await;
    let token = held(&a).token;
    begin_hold(&a);
    run_until(&mut first, |state| !state.awaits_hold(now())).await;
    assert_eq!((held(&a).expires, values(&link)), (now() + HOLD, vec!["a held".to_owned()]));

    let guard =
        |state: &mut State| state.program.as_mut().unwrap().guarded_until = state.deadlines(token).kill;
    a.send_modify(guard);
    end_hold(&a);
    run_for(&mut first, TTL / 5).await;
    assert!(held(&a).expires < now() + TTL && link.cluster().expiry() > now() + TTL);
    a.send_modify(guard);
    run_for(&mut first, TTL / 5).await;
    assert!(link.cluster().expiry() <= now() + TTL);
    assert_eq!((held(&a).token, values(&link)), (token, vec!["a verified".to_owned()]));
}

#[tokio::test(start_paused = true)]
async fn after_a_change_of_the_lease_with_an_unknown_outcome_the_shorter_one_counts() {
    for is_ending_hold in [false, true] {
        let (link, a) = (Link::default(), shared());
        let mut first = join(&link, "a", &a).await;
        begin_hold(&a);
        if is_ending_hold {
            run_until(&mut first, |state| !state.awaits_hold(now())).await;
            end_hold(&a);
        }
        link.fault.set(Fault::LostUpdate);
        let latest = now() + TTL;
        run_for(&mut first, TTL / 2).await;
        assert_eq!(link.fault.replace(Fault::StalledGrant), Fault::Stall);
        assert!(held(&a).expires <= latest);
        // The key's lease is renewed now, but nothing says which TTL that has.
        run_for(&mut first, TTL / 5).await;
        assert!(held(&a).expires <= link.cluster().expiry());
    }
}

#[tokio::test(start_paused = true)]
async fn a_denial_ends_the_campaign_only_outside_a_pod() {
    let (link, outside, in_pod) = (Link::default(), shared(), shared());
    link.fault.set(Fault::Denied);
    let mut candidate =
        Candidate::new(link.clone(), Candidacy { is_in_pod: false, ..candidacy("a") }, &outside);
    assert!(timeout(TTL, candidate.campaign()).await.unwrap().is_denied());

    let mut candidate = Candidate::new(link.clone(), candidacy("b"), &in_pod);
    run_for(&mut candidate, TTL).await;
    let standing = in_pod.borrow().standing.clone();
    assert!(
        matches!(&standing, Standing::Outside(reason) if reason.contains("spec.auth.localUser")),
        "{standing:?}"
    );
    link.fault.take();
    run_until(&mut candidate, leads).await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_tries_to_resign_until_its_lease_would_have_expired() {
    let (link, a) = (Link::default(), shared());
    let mut first = join(&link, "a", &a).await;
    let expires = held(&a).expires;
    link.fault.set(Fault::Stall);
    timeout(2 * TTL, first.resign()).await.unwrap();
    assert!(now() >= expires);
    assert!(LOG.take().pop().unwrap().starts_with("cannot resign, so the lease expires"));
}

#[tokio::test(start_paused = true)]
async fn a_successor_gets_clients_only_while_it_serves_and_then_has_no_successor_of_its_own() {
    let (link, a, b) = (Link::default(), shared(), shared());
    let entrances = ["10.0.0.2:23800=80", "[fd00::2]:23801=22"].map(|text| Entrance::parse(text).unwrap());
    let mut first = join(&link, "a", &a).await;
    let candidacy = Candidacy { entrances: entrances.into(), ..candidacy("b") };
    let mut second = Candidate::new(link.clone(), candidacy, &b);
    let mut run_with = async |programs: [Option<Running>; 2], requeues: bool| {
        a.send_modify(|state| state.program = programs[0]);
        b.send_modify(|state| state.program = programs[1]);
        if requeues {
            first.requeue();
        }
        tokio::join!(run_for(&mut first, TTL), run_for(&mut second, TTL));
        [&a, &b].map(|state| state.borrow().successor.clone())
    };
    let (awaited, serving) = (Successor::Awaited, Successor::Serving(entrances.into()));
    let starting = Running { awaited: Some(Kind::Readiness), ..running() };
    let stopping = Running { is_ending: true, ..running() };
    let without_gate = Successor::Serving(Vec::new());
    assert_eq!(run_with([Some(running()), None], false).await, [awaited.clone(), without_gate]);
    assert_eq!(run_with([None, None], true).await, [awaited.clone(), awaited.clone()]);
    for (program, expected) in [(starting, &awaited), (running(), &serving), (stopping, &awaited)] {
        assert_eq!(run_with([None, Some(program)], false).await, [expected.clone(), awaited.clone()]);
    }
    // A standby of 0.5.0 deletes the key of a leader without this suffix.
    assert!(link.cluster().keys[0].key.ends_with(b"-2"));
}

#[tokio::test(start_paused = true)]
async fn a_former_leader_awaits_a_successor_only_while_there_is_a_candidate_and_a_cluster() {
    let losses: [fn(&Link); 2] = [|link| link.cluster().keys.clear(), |link| link.fault.set(Fault::Stall)];
    for lose in losses {
        let (link, a, b) = (Link::default(), shared(), shared());
        let (mut first, mut second) = (join(&link, "a", &a).await, join(&link.another(), "b", &b).await);
        first.resign().await;
        for expected in [Successor::Awaited, Successor::Nobody] {
            let (following, ()) = tokio::join!(timeout(2 * TTL, first.follow_leader()), async {
                if expected == Successor::Awaited || link.fault.get() == Fault::Stall {
                    run_for(&mut second, 2 * TTL).await;
                }
            });
            assert_eq!((following.is_err(), &a.borrow().successor), (true, &expected));
            lose(&link);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn relays_keep_a_short_lease_for_as_long_as_a_hold_may_last_and_only_while_they_respond() {
    for is_cut_off in [false, true] {
        let (link, state) = (Link::default(), shared());
        link.has_relays.set(true);
        let mut candidate = join(&link, "a", &state).await;
        begin_hold(&state);
        run_until(&mut candidate, |state| !state.awaits_hold(now())).await;
        let began = now();
        link.fault.set(Fault::Stall);
        run_for(&mut candidate, Duration::from_secs(50)).await;
        // The sidecar's container has started, but its member does not serve yet.
        end_hold(&state);
        run_for(&mut candidate, Duration::from_secs(50)).await;
        let expiry = link.cluster().expiry();
        assert!(
            held(&state).expires > now() + TTL && held(&state).expires <= expiry && expiry <= now() + 2 * TTL
        );

        link.has_relays.set(!is_cut_off);
        let last = if is_cut_off { held(&state).expires } else { began + HOLD };
        run_for(&mut candidate, HOLD).await;
        assert!(held(&state).expires <= last && link.cluster().keys.is_empty(), "{is_cut_off}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_outdated_pod_finishes_its_run_and_starts_no_other() {
    let (link, a, b, c) = (Link::default(), shared(), shared(), shared());
    let tell = |state: &Shared, is_outdated| {
        state.send_modify(|state| state.direct(Directive::Outdated(is_outdated), now()));
    };
    let leaves =
        |state: &Shared| state.borrow().token.is_some() && state.borrow().requeued == state.borrow().token;
    let (mut leader, mut standby) = (join(&link, "a", &a).await, join(&link, "b", &b).await);
    a.send_modify(|state| state.program = Some(running()));
    [&a, &b, &c].into_iter().for_each(|state| tell(state, true));
    let _was_registering = join(&link, "c", &c).await;
    run_for(&mut leader, TTL / 2).await;
    assert_eq!([&a, &b, &c].map(leaves), [false, true, true]);

    for candidate in [&mut leader, &mut standby] {
        candidate.requeue();
        timeout(TTL / 10, candidate.await_fitness()).await.expect_err("it campaigns again");
    }
    assert_eq!(values(&link), ["(c) standby"]);
    tell(&b, false);
    standby.await_fitness().await;
    run_until(&mut standby, |state| state.token.is_some()).await;
    assert!(!leaves(&b));
}

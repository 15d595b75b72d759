use super::Response::{Run, Skip};
use super::*;

const TTL: Duration = seconds(5);

fn standby(container: Option<Container>) -> State {
    State { standing: Standing::Standby, token: Some(9), ..State::new(TTL, container) }
}

fn container() -> Option<Container> {
    Some(Container { grace_seconds: 30, ..Container::default() })
}

fn leader(container: Option<Container>, awaited: Option<Kind>) -> State {
    State {
        standing: Standing::Leading(Leadership { key: "k".to_owned(), token: 9, expires: seconds(15) }),
        program: Some(Running {
            since: seconds(10),
            awaited,
            is_ending: false,
            has_clients: false,
            guarded_until: seconds(14),
        }),
        ..standby(container)
    }
}

fn ask(state: &mut State, request: Request, now: u32) -> Response {
    state.respond(request, Duration::ZERO, seconds(now))
}

#[test]
fn a_program_must_stop_before_its_own_lease_ends_and_at_once_under_another_token() {
    let state = leader(None, None);
    let Deadlines { terminate, kill } = state.deadlines(9);
    assert_eq!([terminate.as_millis(), kill.as_millis()], [13_500, 14_500]);
    assert_eq!(state.deadlines(8).kill, Duration::ZERO);
}

#[test]
fn a_pod_gets_traffic_and_the_kubelets_probes_only_once_it_has_passed_the_wrappers() {
    for (awaited, value, live, ready) in [
        (Some(Kind::Startup), "(a) starting", Skip, Skip),
        (Some(Kind::Readiness), "(a) starting", Run, Skip),
        (Some(Kind::Liveness), "a ready", Run, Run),
        (None, "a verified", Run, Run),
    ] {
        let mut state = leader(container(), awaited);
        assert_eq!(state.value("a", seconds(10)), value);
        assert_eq!([ask(&mut state, Request::Live, 10), ask(&mut state, Request::Ready, 10)], [live, ready]);
        assert_eq!(ask(&mut state, Request::Stop, 10), Run);
        assert_eq!(state.value("a", seconds(10)), format!("{} stopping", value.split_once(' ').unwrap().0));
    }
    assert_eq!(standby(container()).value("a", seconds(10)), "(a) standby");
}

#[test]
fn without_a_description_the_value_has_no_phase_and_a_hold_must_still_be_announced() {
    let mut state = leader(None, Some(Kind::Startup));
    assert_eq!(state.value("a", seconds(10)), "a");
    assert_eq!(ask(&mut state, Request::Hold, 10), Run);
    assert_eq!(state.wanted_ttl(seconds(10)), TTL);
}

#[test]
fn an_initial_delay_counts_from_the_start_of_the_program() {
    let mut state = leader(container(), None);
    assert_eq!([16, 17].map(|now| state.respond(Request::Live, seconds(7), seconds(now))), [Skip, Run]);
}

#[test]
fn only_an_announced_restart_takes_the_long_lease_and_it_ends_with_the_restart() {
    let ttl_after = |is_announced: bool, requests: &[Request]| {
        let mut state = leader(container(), None);
        if is_announced {
            state.direct(Directive::ExpectRestart, seconds(10));
        }
        requests.iter().for_each(|request| drop(ask(&mut state, *request, 11)));
        state.wanted_ttl(seconds(12))
    };
    assert_eq!(ttl_after(false, &[Request::Hold]), TTL, "a deletion");
    assert_eq!(ttl_after(true, &[]), TTL);
    assert_eq!(ttl_after(true, &[Request::Hold]), HOLD);
    assert_eq!(ttl_after(true, &[Request::Hold, Request::Release]), TTL);
    assert_eq!(ttl_after(true, &[Request::Hold, Request::Release, Request::Hold]), TTL, "a later deletion");
    assert_eq!(ttl_after(true, &[Request::Stop, Request::Hold]), TTL, "a deletion during the update");
}

#[test]
fn a_standby_keeps_its_sidecar_while_the_leader_shuts_down() {
    for (other_leader, leaves_at) in [(None, 100), (Some(Phase::Verified), 103), (Some(Phase::Stopping), 133)]
    {
        let mut state = State { other_leader, ..standby(container()) };
        let first = (100..200).find(|now| ask(&mut state, Request::Hold, *now) == Run);
        assert_eq!(first, Some(leaves_at), "{other_leader:?}");
    }
}

#[test]
fn a_late_requeue_does_not_reach_a_later_token() {
    let mut state = standby(container());
    state.direct(Directive::Requeue(8), Duration::ZERO);
    assert_eq!(state.requeued, None);
    state.direct(Directive::Requeue(9), Duration::ZERO);
    assert_eq!(state.requeued, Some(9));
}

#[test]
fn the_prestop_hook_waits_for_the_gates_connections() {
    let mut state = leader(container(), None);
    for (has_clients, expected) in [(true, Response::Wait), (false, Run)] {
        state.program.as_mut().unwrap().has_clients = has_clients;
        assert_eq!((ask(&mut state, Request::Stop, 10), state.is_stopping), (expected, true));
    }
}

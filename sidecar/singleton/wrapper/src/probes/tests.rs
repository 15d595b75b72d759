use super::*;

fn millis(count: u64) -> Duration {
    Duration::from_millis(count)
}

fn startup(command: &[&str]) -> Startup {
    let startup_probe = command.iter().map(OsString::from).collect();
    Startup { startup_probe, startup_delay: 1, startup_period: 10, startup_attempts: 3 }
}

fn probe(command: &str, successes: u32) -> Option<singleton::Probe> {
    Some(singleton::Probe { command: vec![command.to_owned()], delay: 0, period: 10, timeout: 2, successes })
}

/// Runs probes that take no time and pass from `passes_at` on. Returns when each was passed, or the startup probe failed.
fn run(mut probes: Probes, passes_at: u64) -> Vec<(Kind, u64)> {
    let mut ends = Vec::new();
    for now in (0..100_000).step_by(10) {
        let Some(awaited) = probes.awaited() else { break };
        if matches!(probes.step(millis(now)), Action::Start(_)) {
            probes.finished(now >= passes_at, millis(now));
            if probes.awaited() != Some(awaited) || probes.has_failed() {
                ends.push((awaited, now));
            }
        }
    }
    ends
}

#[test]
fn a_start_is_noticed_within_half_a_second_whatever_the_period() {
    let container =
        Container { readiness: probe("ready", 1), liveness: probe("live", 1), ..Container::default() };
    for passes_at in [1000, 1200, 7000, 29_000] {
        let ends = run(Probes::new(&startup(&["up"]), Some(&container), Duration::ZERO), passes_at);
        let kinds = Vec::from_iter(ends.iter().map(|(kind, _)| *kind));
        assert_eq!(kinds, [Kind::Startup, Kind::Readiness, Kind::Liveness]);
        assert!(ends.iter().all(|(_, at)| (passes_at..=passes_at + 520).contains(at)), "{ends:?}");
    }
}

#[test]
fn the_sooner_retries_do_not_shorten_the_time_that_the_startup_probe_allows() {
    let ends = run(Probes::new(&startup(&["up"]), None, Duration::ZERO), u64::MAX);
    assert!(matches!(ends[..], [(Kind::Startup, 31_000..=31_500)]), "{ends:?}");
}

#[test]
fn only_the_liveness_probe_waits_for_its_initial_delay() {
    let delayed = |command: &str| probe(command, 1).map(|probe| singleton::Probe { delay: 30, ..probe });
    let container =
        Container { readiness: delayed("ready"), liveness: delayed("live"), ..Container::default() };
    let ends = run(Probes::new(&startup(&["up"]), Some(&container), Duration::ZERO), 0);
    assert_eq!(ends, [(Kind::Startup, 0), (Kind::Readiness, 10), (Kind::Liveness, 30_000)]);
}

#[test]
fn a_success_threshold_keeps_the_period() {
    let container = Container { readiness: probe("ready", 3), ..Container::default() };
    let ends = run(Probes::new(&startup(&[]), Some(&container), Duration::ZERO), 0);
    assert_eq!(ends, [(Kind::Readiness, 20_000)]);
}

#[test]
fn an_attempt_ends_at_its_timeout_and_not_at_its_period() {
    let container = Container { startup_timeout: Some(2), ..Container::default() };
    let mut probes = Probes::new(&startup(&["up"]), Some(&container), Duration::ZERO);
    let actions = [0, 1999, 2000].map(|now| probes.step(millis(now)));
    assert_eq!(actions, [Action::Start(vec!["up".into()]), Action::Wait, Action::Abort]);
}

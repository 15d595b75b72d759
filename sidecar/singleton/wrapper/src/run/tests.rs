use super::Action::{Finish, KillAll, RunPreStop, TerminateAll, TerminateMain, Wait};
use super::*;

type Change = fn(&mut Observed);
/// The time in milliseconds, what has changed by then, and the action that follows.
type Row = (u64, Change, Action);

const NOTHING: Change = |_| {};
const GONE: Change = |seen| {
    seen.exit_code.get_or_insert(137);
    seen.is_gone = true;
};
const EXITS: Change = |seen| seen.exit_code = Some(7);
const STOPPING: Change = |seen| seen.is_stopping = true;
const HAND_OVER: Change = |seen| seen.is_handover_requested = true;
/// The lease was last renewed at time 0, with a TTL of 5 s.
const CUT_OFF: Change = |seen| {
    seen.deadlines = Deadlines { terminate: Duration::from_millis(3500), kill: Duration::from_millis(4500) };
};

/// Runs with a grace period of 30 s, on a lease that is renewed unless a row says otherwise.
fn check(rows: &[Row]) {
    let mut run = Run::new(Duration::from_secs(30));
    let deadlines = Deadlines { terminate: Duration::MAX, kill: Duration::MAX };
    let mut seen = Observed { deadlines, ..Observed::default() };
    for (millis, change, expected) in rows {
        seen.now = Duration::from_millis(*millis);
        change(&mut seen);
        assert_eq!(run.step(&seen), *expected, "at {millis} ms");
    }
}

#[test]
fn without_renewals_the_program_gets_sigterm_and_then_sigkill_until_it_is_gone() {
    check(&[
        (3499, CUT_OFF, Wait),
        (3500, NOTHING, TerminateAll),
        (4499, EXITS, Wait),
        (4500, NOTHING, KillAll),
        (9000, NOTHING, KillAll),
        (9001, GONE, Finish(End::Requeue)),
    ]);
}

#[test]
fn a_wrapper_that_was_frozen_does_not_take_the_watchdogs_kill_for_a_crash() {
    check(&[(0, CUT_OFF, Wait), (60_000, GONE, Finish(End::Requeue))]);
}

#[test]
fn after_a_crash_the_other_processes_get_a_moment_for_their_output() {
    check(&[
        (0, EXITS, Wait),
        (299, NOTHING, Wait),
        (300, NOTHING, TerminateAll),
        (600, NOTHING, KillAll),
        (601, GONE, Finish(End::Exit(7))),
    ]);
}

#[test]
fn the_children_of_a_shell_get_the_whole_grace_period() {
    check(&[
        (0, STOPPING, Wait),
        (100, EXITS, Wait),
        (400, NOTHING, TerminateAll),
        (30_399, NOTHING, Wait),
        (30_400, NOTHING, KillAll),
        (30_401, GONE, Finish(End::Exit(7))),
    ]);
}

#[test]
fn a_handover_runs_the_hook_and_then_signals_the_main_process_within_one_grace_period() {
    check(&[
        (0, HAND_OVER, RunPreStop),
        (5000, |seen| seen.is_pre_stop_running = true, Wait),
        (6000, |seen| seen.is_pre_stop_running = false, TerminateMain),
        (7000, EXITS, Wait),
        (7300, NOTHING, TerminateAll),
        (29_999, NOTHING, Wait),
        (30_000, NOTHING, KillAll),
        (30_001, GONE, Finish(End::Requeue)),
    ]);
}

#[test]
fn the_lease_cuts_every_grace_period_short() {
    check(&[
        (0, HAND_OVER, RunPreStop),
        (1, |seen| seen.is_pre_stop_running = true, Wait),
        (3500, CUT_OFF, TerminateAll),
        (4500, NOTHING, KillAll),
    ]);
    check(&[
        (0, STOPPING, Wait),
        (3500, CUT_OFF, TerminateAll),
        (4500, NOTHING, KillAll),
        (4501, GONE, Finish(End::Exit(137))),
    ]);
}

#[test]
fn a_failed_start_ends_the_wrapper_unless_that_is_stopping_anyway() {
    let fails: Change = |seen| seen.has_failed = true;
    check(&[(0, fails, TerminateAll), (1, EXITS, Wait), (2, GONE, Finish(End::Exit(1)))]);
    check(&[(0, STOPPING, Wait), (1, fails, Wait), (2, HAND_OVER, Wait)]);
}

#[test]
fn busy_clients_delay_a_handover_for_a_bounded_time_but_not_the_end_of_the_lease() {
    let busy: Change = |seen| seen.has_busy_clients = true;
    let begin = [(0, busy, Wait), (1000, HAND_OVER, Wait)];
    for rest in [
        [(1001, NOTHING, Wait), (1002, |seen| seen.has_busy_clients = false, RunPreStop)],
        [(5999, NOTHING, Wait), (6000, NOTHING, RunPreStop)],
        [(3499, CUT_OFF, Wait), (3500, NOTHING, TerminateAll)],
    ] {
        check(&[begin, rest].concat());
    }
}

use super::*;
use crate::app_log::{COMMAND_BYTES, MAX_LIMIT_BYTES, SaveProgress};

/// What a command of one byte costs.
const COST: u64 = COMMAND_BYTES + 1;

fn with_limit(bytes: u64) -> AppLog {
    let mut log = AppLog::default();
    log.set_limit(bytes);
    log
}

/// Appends commands until one is rejected, and counts them.
fn fill(log: &mut AppLog, reserve: ReserveUse) -> usize {
    let proposal = Proposal { command: b"a", reserve, ..Proposal::default() };
    (0..1000).take_while(|_| log.accept(Term(1), proposal).is_ok()).count()
}

fn save(log: &mut AppLog, number: u64) {
    log.begin_save(number, number, log.progress()).unwrap();
    log.end_save(SaveProgress { save: number, pieces: 0 }).unwrap();
}

/// The stamp that the log gives to a command proposed with this time.
fn stamp_at(log: &mut AppLog, time_millis: u64) -> Stamp {
    let proposal = Proposal { command: b"a", stamp: Stamp { time_millis, seed: 7 }, ..Proposal::default() };
    let at = log.accept(Term(1), proposal).unwrap();
    log.command(at.number).unwrap().stamp
}

#[test]
fn the_second_half_of_the_reserve_is_only_for_commands_that_shrink() {
    let mut log = with_limit(8 * COST);
    let uses = [ReserveUse::Nothing, ReserveUse::FirstHalf, ReserveUse::All, ReserveUse::Nothing];
    assert_eq!(uses.map(|reserve| fill(&mut log, reserve)), [8, 2, 2, 0]);
    save(&mut log, 12);
    assert_eq!(fill(&mut log, ReserveUse::Nothing), 4, "a save frees the reserve and half of the limit");
}

#[test]
fn the_reserve_is_bounded_and_needs_a_limit() {
    assert_eq!(with_limit(MAX_LIMIT_BYTES).reserve_bytes(), MAX_RESERVE_BYTES);
    assert_eq!(fill(&mut with_limit(0), ReserveUse::All), 0);
    assert!(with_limit(u64::MAX).has_room(b"a", ReserveUse::All));
}

#[test]
fn time_never_decreases_even_after_all_commands_are_dropped() {
    let mut log = with_limit(1 << 20);
    let times = [100, 90, 0, 101].map(|time| stamp_at(&mut log, time).time_millis);
    assert_eq!(times, [100, 100, 100, 101]);
    save(&mut log, 4);
    log.set_limit(0);
    assert_eq!(log.after(0).count(), 0);
    log.set_limit(1 << 20);
    assert_eq!(stamp_at(&mut log, 50), Stamp { time_millis: 101, seed: 7 });
}

#[test]
fn a_rejected_command_does_not_advance_the_time() {
    let mut log = with_limit(COST);
    stamp_at(&mut log, 100);
    let late = Proposal { command: b"a", stamp: Stamp { time_millis: 200, seed: 7 }, ..Proposal::default() };
    assert_eq!((log.accept(Term(1), late), log.time_millis()), (Err(Rejected::Full), 100));
}

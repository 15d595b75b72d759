use super::*;
use crate::app_log::{Proposal, Rejected, SaveProgress, SaveRefusal, Stamp};
use crate::types::Term;

const NOW: u64 = 5_000_000;

fn log(commands: &[&'static str]) -> AppLog {
    let mut log = AppLog::restored(None, commands.iter().copied().map(Bytes::from));
    log.set_limit(1 << 20);
    log
}

fn hold_and_skip(log: &mut AppLog, number: u64) {
    log.begin_hold(Hold { id: number, number }).unwrap();
    log.skip(number, NOW).unwrap();
}

fn skipped(log: &AppLog) -> Vec<u64> {
    log.after(0).filter(|applied| applied.skipped).map(|applied| applied.at.number).collect()
}

fn propose(log: &mut AppLog, command: &str, time_millis: u64) -> Result<u64, Rejected> {
    let stamp = Stamp { time_millis, seed: 1 };
    let proposal = Proposal { command: command.as_bytes(), stamp, ..Proposal::default() };
    log.accept(Term(1), proposal).map(|at| at.number)
}

#[test]
fn one_skip_covers_the_later_copies_only() {
    let mut log = log(&["bad", "bad", "good", "bad", "bad!"]);
    let before = log.clone();
    assert_eq!(log.copies(2), [4]);
    log.begin_hold(Hold { id: 7, number: 2 }).unwrap();
    assert!(log.differs(&before));
    assert_eq!(propose(&mut log, "bad", NOW), Ok(6), "a retry during the hold");
    log.skip(7, NOW).unwrap();
    assert_eq!((skipped(&log), log.hold()), (vec![2, 4, 6], None));
    assert_eq!(log.skip(7, NOW), Ok(()), "repeated after an unknown outcome");
    assert_eq!(log.check_skip(4), Err(SkipRefusal::AlreadySkipped));
    assert!(skipped(&before).is_empty(), "a clone never changes");
}

#[test]
fn a_skip_is_published_even_if_its_hold_never_was() {
    let mut log = log(&["bad"]);
    let before = log.clone();
    hold_and_skip(&mut log, 1);
    assert!(log.differs(&before));
}

#[test]
fn new_copies_are_rejected_for_ten_minutes() {
    let mut log = log(&["bad"]);
    hold_and_skip(&mut log, 1);
    let end = NOW + BLOCK_SECONDS * 1000;
    assert_eq!(propose(&mut log, "good", end - 1), Ok(2));
    assert_eq!(propose(&mut log, "bad", end - 1), Err(Rejected::Blocked));
    assert_eq!(propose(&mut log, "bad", end), Ok(3));
    assert!(log.blocked().is_empty());
}

#[test]
fn only_the_newest_skipped_commands_are_blocked() {
    let commands = ["a", "b", "c", "d", "e"];
    let mut log = log(&commands);
    (1..=5).for_each(|number| hold_and_skip(&mut log, number));
    assert_eq!(
        commands.map(|command| log.is_blocked(command.as_bytes(), NOW)),
        [false, true, true, true, true]
    );
}

#[test]
fn a_skip_needs_the_hold_that_stands() {
    let mut log = log(&["a", "b"]);
    assert_eq!(log.skip(7, NOW), Err(SkipRefusal::NotHeld));
    log.begin_hold(Hold { id: 7, number: 1 }).unwrap();
    assert_eq!(log.begin_hold(Hold { id: 8, number: 2 }), Err(SkipRefusal::OtherHold));
    log.begin_hold(Hold { id: 9, number: 1 }).unwrap();
    assert_eq!(log.skip(7, NOW), Err(SkipRefusal::NotHeld), "it was replaced");
    log.release(7);
    assert_eq!(log.hold(), Some(Hold { id: 9, number: 1 }));
    log.release(9);
    assert_eq!(log.skip(9, NOW), Err(SkipRefusal::NotHeld));
    assert!(skipped(&log).is_empty());
}

#[test]
fn a_command_is_never_both_saved_and_held() {
    let mut log = log(&["a", "b", "c"]);
    for number in [0, 4] {
        assert_eq!(log.check_skip(number), Err(SkipRefusal::NoSuchCommand));
    }
    log.begin_save(1, 1, SaveProgress::default()).unwrap();
    assert_eq!(log.check_skip(1), Err(SkipRefusal::Saved));
    log.end_save(SaveProgress { save: 1, pieces: 0 }).unwrap();
    assert_eq!(log.check_skip(1), Err(SkipRefusal::Saved));
    log.begin_hold(Hold { id: 7, number: 3 }).unwrap();
    assert_eq!(log.begin_save(2, 3, SaveProgress::default()), Err(SaveRefusal::Replaced));
    assert_eq!(log.begin_save(2, 2, SaveProgress::default()), Ok(()));
}

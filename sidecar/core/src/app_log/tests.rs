use bytes::Bytes;

use super::*;

impl AppLog {
    /// Appends a command as at feature level 1.
    fn append(&mut self, term: Term, caller: Caller, command: &[u8]) -> Option<Position> {
        self.accept(term, Proposal { command, caller, ..Proposal::default() }).ok()
    }
}

fn log(commands: &[(u64, &str)]) -> AppLog {
    let mut log = AppLog::default();
    log.set_limit(1 << 20);
    for (term, command) in commands {
        log.append(Term(*term), Caller::default(), command.as_bytes()).unwrap();
    }
    log
}

#[test]
fn commands_are_numbered_without_gaps_and_read_from_any_place() {
    let log = log(&[(1, "a"), (1, "b"), (3, "c")]);
    assert_eq!(log.last(), Position { number: 3, term: Term(3) });
    let after = |number| log.after(number).map(|found| &found.command[..]).collect::<Vec<_>>();
    assert_eq!(after(0), [b"a", b"b", b"c"]);
    assert_eq!(after(2), [b"c"]);
    assert!(after(3).is_empty());
}

#[test]
fn a_new_cluster_counts_on_from_the_commands_that_it_begins_with() {
    let mut log = AppLog::restored(None, ["a", "b"].map(Bytes::from));
    log.set_limit(1 << 20);
    let next = log.append(Term(1), Caller::default(), b"c");
    assert_eq!(next, Some(Position { number: 3, term: Term(1) }));
}

#[test]
fn a_position_is_known_by_number_and_term() {
    let log = log(&[(1, "a"), (2, "b")]);
    for (number, term, is_there) in [(0, 0, true), (1, 1, true), (2, 2, true), (2, 1, false), (3, 2, false)] {
        assert_eq!(log.has(Position { number, term: Term(term) }), is_there, "{number} in term {term}");
    }
}

#[test]
fn beyond_the_limit_nothing_is_taken_and_nothing_is_lost() {
    let mut log = AppLog::default();
    assert_eq!(log.append(Term(1), Caller::default(), b"a"), None, "the leader has set no limit yet");
    log.set_limit(2 * (COMMAND_BYTES + 1));
    for number in 1..=2 {
        assert_eq!(log.append(Term(1), Caller::default(), b"a"), Some(Position { number, term: Term(1) }));
    }
    assert_eq!(log.append(Term(1), Caller::default(), b"a"), None);
    assert_eq!((log.last().number, log.after(0).count()), (2, 2));
    log.set_limit(1 << 20);
    assert_eq!(log.append(Term(1), Caller::default(), b"a").map(|at| at.number), Some(3));
}

/// Saves the state after this command in one piece.
fn save(log: &mut AppLog, save: u64, number: u64, state: &str) {
    log.begin_save(save, number, log.progress()).unwrap();
    log.save_piece(SaveProgress { save, pieces: 0 }, state.as_bytes()).unwrap();
    log.end_save(SaveProgress { save, pieces: 1 }).unwrap();
}

#[test]
fn a_saved_state_takes_the_place_of_the_commands_before_the_former_one() {
    let mut log = log(&[(1, "a"), (1, "b"), (2, "c"), (2, "d")]);
    let begin = log.size_bytes();
    save(&mut log, 7, 2, "ab");
    assert_eq!(
        (log.before().number, log.size_bytes()),
        (0, begin),
        "whoever is at the beginning may still go on"
    );
    save(&mut log, 8, 4, "abcd");
    let second = Position { number: 2, term: Term(1) };
    assert_eq!((log.before(), log.size_bytes(), log.bytes_after(3)), (second, begin / 2, begin / 4));
    for (number, term, is_there) in [(0, 0, false), (1, 1, false), (2, 1, true), (3, 2, true), (4, 2, true)] {
        assert_eq!(log.has(Position { number, term: Term(term) }), is_there, "{number}");
    }
    let after = |log: &AppLog| log.after(0).map(|found| found.at.number).collect::<Vec<_>>();
    assert_eq!(after(&log), [3, 4]);
    assert!(log.sweep(1) && !log.sweep(1));
    assert_eq!((after(&log), log.commands.len()), (vec![3, 4], 2));
    let next = log.append(Term(2), Caller::default(), b"e").unwrap();
    assert_eq!((next.number, log.snapshot().unwrap().pieces()), (5, &[Bytes::from("abcd")][..]));
}

#[test]
fn a_saved_state_frees_half_of_the_space() {
    let mut log = AppLog::default();
    log.set_limit(10 * (COMMAND_BYTES + 1));
    for _ in 0..10 {
        log.append(Term(1), Caller::default(), b"a").unwrap();
    }
    save(&mut log, 7, 8, "a");
    assert_eq!((log.before().number, log.size_bytes()), (5, log.limit_bytes() / 2));
    save(&mut log, 8, 9, "a");
    assert_eq!(log.before().number, 8, "those before the former state");
    log.append(Term(1), Caller::default(), &[7; 800]).unwrap();
    save(&mut log, 9, 10, "a");
    assert_eq!(log.before().number, 10, "none that is after the state");
}

#[test]
fn a_lower_limit_leaves_room_for_commands() {
    let mut log = log(&[(1, "a"); 8]);
    save(&mut log, 7, 7, "state");
    log.set_limit(4 * (COMMAND_BYTES + 1));
    assert!(log.append(Term(1), Caller::default(), b"b").is_some());
    assert_eq!(log.after(7).count(), 2, "those after the saved state stay");
}

#[test]
fn one_save_is_under_way_and_each_step_is_done_once() {
    let mut log = log(&[(1, "a"), (1, "b")]);
    let at = |save, pieces| SaveProgress { save, pieces };
    let none = SaveProgress::default();
    for number in [0, 3] {
        assert_eq!(
            log.begin_save(7, number, none),
            Err(SaveRefusal::Replaced),
            "there is no command {number}"
        );
    }
    log.begin_save(7, 1, none).unwrap();
    log.save_piece(at(7, 0), b"a").unwrap();
    log.begin_save(7, 1, none).unwrap();
    log.save_piece(at(7, 0), b"a").unwrap();
    assert_eq!(log.progress(), at(7, 1), "steps that came twice");
    for refused in [
        log.save_piece(at(7, 2), b"c"),
        log.save_piece(at(8, 1), b"b"),
        log.end_save(at(7, 2)),
        log.begin_save(8, 2, none),
        log.begin_save(8, 2, at(7, 0)),
    ] {
        assert_eq!(refused, Err(SaveRefusal::Replaced));
    }
    log.begin_save(8, 2, at(7, 1)).unwrap();
    assert_eq!(
        log.end_save(at(7, 1)),
        Err(SaveRefusal::Replaced),
        "it stood still, and another one took over"
    );
    log.save_piece(at(8, 0), b"ab").unwrap();
    for _ in 0..2 {
        log.end_save(at(8, 1)).unwrap();
    }
    assert_eq!((log.progress(), log.snapshot().unwrap().at.number), (none, 2));
    assert_eq!(log.begin_save(9, 1, none), Err(SaveRefusal::Replaced), "it is older than what is saved");
}

#[test]
fn a_state_has_the_same_limit_as_the_commands() {
    let mut log = log(&[(1, "a")]);
    log.set_limit(3);
    log.begin_save(7, 1, SaveProgress::default()).unwrap();
    log.save_piece(SaveProgress { save: 7, pieces: 0 }, b"ab").unwrap();
    assert_eq!(log.save_piece(SaveProgress { save: 7, pieces: 1 }, b"cd"), Err(SaveRefusal::TooLarge));
    log.save_piece(SaveProgress { save: 7, pieces: 1 }, b"c").unwrap();
}

#[test]
fn a_new_cluster_goes_on_from_a_saved_state() {
    let mut saved = AppSnapshot::begin(Position { number: 7, term: Term(9) }, 5);
    saved.push(Bytes::from("state"));
    let log = AppLog::restored(Some(saved), ["a"].map(Bytes::from));
    let at = |number| Position { number, term: Term(1) };
    assert_eq!((log.before(), log.last(), log.snapshot().unwrap().at), (at(7), at(8), at(7)));
    assert!(log.has(at(7)) && !log.has(at(6)));
}

//! Format 2: the times, seeds and skip flags of the application's commands.

use outrigger_core::app_log::{Applied, Stamp};
use outrigger_core::mvcc::View;

use super::*;

/// Two commands after a saved state; the first is skipped.
fn commands() -> [Applied; 2] {
    [(3, "poison", 1_000), (4, "four", 2_000)].map(|(number, command, time_millis)| Applied {
        at: Position { number, term: Term(1) },
        command: command.into(),
        stamp: Stamp { time_millis, seed: 0xa0 + number },
        skipped: number == 3,
        ..Applied::default()
    })
}

fn pages_of(commands: &[Applied]) -> Vec<u8> {
    let mut app_state = AppSnapshot::begin(Position { number: 2, term: Term(1) }, 5);
    app_state.push("one two".into());
    let log = AppLog::restored(Some(app_state), commands.to_vec()).with_time(2_000);
    let state = SavedState { view: View::default().with_app_log(log), ..SavedState::default() };
    write::write(&state, ORIGIN, Cursor::new(Vec::new())).unwrap().into_inner()
}

fn restored(file: &NamedTempFile) -> Result<AppLog, FileError> {
    Ok(restore(file.path(), None, QUOTA)?.1.view.app_log().clone())
}

#[test]
fn stamps_and_skips_are_restored_without_the_skipped_bytes() {
    let [skipped, applied] = commands();
    let expected = [Applied { command: bytes::Bytes::new(), ..skipped }, applied];
    // The fixture was written by the version that introduced the format. Never change it to make a test pass.
    let fixture =
        std::fs::read(concat!(env!("CARGO_MANIFEST_DIR"), "/src/etcd_file/tests/format-2.db.gz")).unwrap();
    for file in [with_checksum(&pages_of(&commands())), saved(&fixture)] {
        let log = restored(&file).unwrap();
        assert_eq!(log.after(0).cloned().collect::<Vec<_>>(), expected);
        assert_eq!((log.time_millis(), log.needs_level_two()), (2_000, true));
    }
}

#[test]
fn the_time_is_restored_when_all_commands_are_in_the_saved_state() {
    assert_eq!(restored(&with_checksum(&pages_of(&[]))).unwrap().time_millis(), 2_000);
}

#[test]
fn a_log_of_level_one_is_written_in_the_first_format() {
    let pages = pages();
    assert!(!pages.windows(6).any(|word| word == b"format" || word == b"stamps"));
    assert!(!restored(&with_checksum(&pages)).unwrap().needs_level_two());
}

#[test]
fn a_newer_format_and_invalid_stamps_are_rejected() {
    let pair = |key: &[u8], number: u64| [key, &number.to_be_bytes()].concat();
    for (old, new, reason) in [
        (pair(b"format", 2), pair(b"format", 3), "newer version"),
        (pair(b"time", 2_000), pair(b"time", 1_999), "timestamps"),
        (pair(&4_u64.to_be_bytes(), 2_000), pair(&4_u64.to_be_bytes(), 999), "timestamps"),
        (b"outrigger_stamps".to_vec(), b"outrigger_stampz".to_vec(), "timestamps"),
    ] {
        let mut pages = pages_of(&commands());
        let at = pages.windows(old.len()).position(|bytes| bytes == old).unwrap();
        pages[at..at + new.len()].copy_from_slice(&new);
        let error = read(with_checksum(&pages).path()).unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
    }
}

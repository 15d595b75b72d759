//! Format 2: the times, seeds and skip flags of the application's commands.

use outrigger_core::app_log::{Applied, KeyRecords, KeyResult, Keys, Stamp, UsedKey, Versions};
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
    write::write(&state, ORIGIN, std::time::SystemTime::now(), Cursor::new(Vec::new())).unwrap().into_inner()
}

fn restored(file: &NamedTempFile) -> Result<AppLog, FileError> {
    Ok(restore(file.path(), None, QUOTA)?.1.view.app_log().clone())
}

#[test]
fn stamps_and_skips_are_restored_without_the_skipped_bytes() {
    let [skipped, applied] = commands();
    let expected = [Applied { command: bytes::Bytes::new(), ..skipped }, applied];
    // The fixture was written by the version that introduced the format. Never change it to make a test pass.
    let fixture = std::fs::read(concat!(env!("CARGO_MANIFEST_DIR"), "/src/tests/format-2.db.gz")).unwrap();
    for file in [with_checksum(&pages_of(&commands())), saved(&fixture)] {
        let log = restored(&file).unwrap();
        assert_eq!(log.after(0).cloned().collect::<Vec<_>>(), expected);
        assert_eq!((log.time_millis(), log.is_stamped()), (2_000, true));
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
    assert!(!restored(&with_checksum(&pages)).unwrap().is_stamped());
}

#[test]
fn a_newer_format_and_invalid_stamps_are_rejected() {
    let pair = |key: &[u8], number: u64| [key, &number.to_be_bytes()].concat();
    for (old, new, reason) in [
        (pair(b"format", 2), pair(b"format", 5), "newer version"),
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

#[test]
fn versions_are_restored_and_need_format_three() {
    let mut log = restored(&with_checksum(&pages_of(&commands()))).unwrap();
    log.restore_versions(Versions::decode(&[0, 0, 0, 0, 0, 0, 0, 3, 0, 0, 0, 7], 4).unwrap());
    let state = SavedState { view: View::default().with_app_log(log), ..SavedState::default() };
    let pages = write::write(&state, ORIGIN, std::time::SystemTime::now(), Cursor::new(Vec::new()))
        .unwrap()
        .into_inner();
    assert!(pages.windows(14).any(|pair| pair == b"format\0\0\0\0\0\0\0\x03"));
    let fixture = std::fs::read(concat!(env!("CARGO_MANIFEST_DIR"), "/src/tests/format-3.db.gz")).unwrap();
    for file in [with_checksum(&pages), saved(&fixture)] {
        let (found, state) = restore(file.path(), None, QUOTA).unwrap();
        assert_eq!((found.app_version, found.metadata), (7, 0));
        assert_eq!([2, 3, 4].map(|number| state.view.app_log().versions().at(number)), [0, 7, 7]);
    }
}

#[test]
fn idempotency_keys_are_restored_and_need_format_four() {
    let key = UsedKey { name: "order-1".into(), digest: 9, first: 1, last: 1, ..UsedKey::default() };
    let result = KeyResult { first: 1, position: 0, data: "paid".into() };
    let mut keys = Keys::default();
    assert!(keys.restore(&KeyRecords { keys: vec![key], results: vec![result], is_complete: true, uses: 1 }));
    let mut log = restored(&with_checksum(&pages_of(&commands()))).unwrap();
    log.set_keys(keys.clone());
    let state = SavedState { view: View::default().with_app_log(log), ..SavedState::default() };
    let pages = write::write(&state, ORIGIN, std::time::SystemTime::now(), Cursor::new(Vec::new()))
        .unwrap()
        .into_inner();
    assert!(pages.windows(14).any(|pair| pair == b"format\0\0\0\0\0\0\0\x04"));
    let fixture = std::fs::read(concat!(env!("CARGO_MANIFEST_DIR"), "/src/tests/format-4.db.gz")).unwrap();
    for file in [with_checksum(&pages), saved(&fixture)] {
        assert!(restored(&file).unwrap().keys().records(100).eq(keys.records(100)));
    }
}

#[test]
fn a_time_that_is_ahead_of_the_clock_moves_on_with_each_restore() {
    let at = |seconds| std::time::UNIX_EPOCH + std::time::Duration::from_secs(seconds);
    let resumed = |now| crate::stamps::resumed_time(500_000, Some(100), at(now));
    assert_eq!([100, 160, 600].map(resumed), [501_000, 561_000, 500_000]);
}

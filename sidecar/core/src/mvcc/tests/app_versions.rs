//! The application's versions, as they are stored.

use super::app_stamps::{chunks, replay, restore};
use super::build::hex_records;
use crate::mvcc::SetAppVersion;
use crate::state_machine::StateMachine;

#[test]
fn stored_versions_open_and_late_entries_change_nothing() {
    let mut entries = hex_records(include_str!("app_versions.hex"));
    let snapshot = entries.split_off(2);
    assert_eq!(
        entries,
        [SetAppVersion::initial(1), SetAppVersion::raise(3)].map(|entry| entry.encode_to_bytes())
    );
    entries.extend(
        [SetAppVersion::initial(5), SetAppVersion::raise(3), SetAppVersion::raise(2)]
            .map(|entry| entry.encode_to_bytes()),
    );
    for space in [replay(&entries), restore(&snapshot).unwrap()] {
        assert_eq!(chunks(&space), snapshot);
        assert_eq!([0, 1].map(|number| space.view().app_log().versions().at(number)), [1, 3]);
    }
    for at in 0..snapshot.len() {
        assert!(restore(&[&snapshot[..at], &snapshot[at + 1..]].concat()).is_none(), "without chunk {at}");
    }
}

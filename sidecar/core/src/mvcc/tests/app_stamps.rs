//! What feature level 2 adds to the application's log, as it is stored.

use bytes::Bytes;

use super::build::hex_records;
use crate::app_log::{Hold, ReserveUse, Stamp};
use crate::mvcc::{
    AlarmKind, AppCommand, Command, KeySpace, KvOp, KvRefusal, SetAlarm, SetAppLimit, SkipApp,
};
use crate::state_machine::StateMachine;
use crate::types::{Index, Term};

fn plain(command: &'static str) -> AppCommand {
    AppCommand { command: command.into(), member: 5, call: 6, ..AppCommand::default() }
}

fn entry(command: AppCommand) -> Command {
    Command::new(KvOp::AppCommand(command))
}

/// The entries of `app_stamps.hex`.
fn entries() -> [Command; 7] {
    [
        Command::new(KvOp::SetAppLimit(SetAppLimit { bytes: 258 })),
        entry(plain("a")),
        entry(AppCommand { time_millis: 100, seed: 7, ..plain("b") }),
        entry(AppCommand { time_millis: 90, seed: 8, reserve: ReserveUse::All.into(), ..plain("c") }),
        SkipApp::hold(9, 2),
        SkipApp::skip(9, 110),
        SkipApp::hold(10, 3),
    ]
}

fn fixture() -> (Vec<Bytes>, Vec<Bytes>) {
    let mut entries = hex_records(include_str!("app_stamps.hex"));
    let chunks = entries.split_off(7);
    (entries, chunks)
}

pub(super) fn replay(entries: &[Bytes]) -> KeySpace {
    let mut space = KeySpace::default();
    for (index, entry) in (1..).zip(entries) {
        space.apply((Index(index), Term(1)), entry).result.unwrap();
    }
    space
}

pub(super) fn chunks(space: &KeySpace) -> Vec<Bytes> {
    KeySpace::snapshot_chunks(&space.view()).collect()
}

pub(super) fn restore(chunks: &[Bytes]) -> Option<KeySpace> {
    KeySpace::restore(&mut chunks.iter().cloned().map(Ok)).ok()
}

#[test]
fn the_stored_entries_and_snapshot_of_format_three_open() {
    let (stored, snapshot) = fixture();
    assert_eq!(stored, entries().map(|entry| entry.encode_to_bytes()));
    let (replayed, restored) = (replay(&stored), restore(&snapshot).unwrap());
    assert_eq!(KeySpace::digest(&replayed.view()), KeySpace::digest(&restored.view()));
    assert_eq!(chunks(&replayed), chunks(&restored));
    for mut space in [replayed, restored] {
        let log = space.view().app_log().clone();
        let commands: Vec<_> = log.after(0).map(|applied| (applied.stamp, applied.skipped)).collect();
        let stamp = |time_millis, seed| Stamp { time_millis, seed };
        assert_eq!(commands, [(stamp(0, 0), false), (stamp(100, 7), true), (stamp(100, 8), false)]);
        assert_eq!((log.time_millis(), log.hold()), (100, Some(Hold { id: 10, number: 3 })));
        assert_eq!(space.apply_command(&entry(plain("b"))).result.err(), Some(KvRefusal::AppCommandSkipped));
    }
}

#[test]
fn a_format_three_snapshot_with_a_lost_repeated_or_truncated_chunk_is_refused() {
    let (_, whole) = fixture();
    for (at, chunk) in whole.iter().enumerate() {
        let with = |instead: &[Bytes]| restore(&[&whole[..at], instead, &whole[at + 1..]].concat());
        assert!(with(&[]).is_none(), "without chunk {at}");
        assert!(with(&[chunk.clone(), chunk.clone()]).is_none(), "chunk {at} twice");
        for len in 0..chunk.len() {
            assert!(with(&[chunk.slice(..len)]).is_none(), "chunk {at} cut to {len} bytes");
        }
    }
}

#[test]
fn each_entry_changes_the_digest() {
    let (stored, _) = fixture();
    let digests = (0..=stored.len()).map(|count| KeySpace::digest(&replay(&stored[..count]).view()));
    assert_eq!(digests.collect::<std::collections::BTreeSet<_>>().len(), stored.len() + 1);
}

#[test]
fn no_alarm_keeps_a_hold_from_ending() {
    for kind in [AlarmKind::NoSpace, AlarmKind::Corrupt] {
        let mut space = replay(&fixture().0);
        space.run_op(KvOp::SetAlarm(SetAlarm { kind: kind.into(), member: 1, is_raised: true }));
        space.apply_command(&SkipApp::release(10)).result.unwrap();
        assert_eq!(space.view().app_log().hold(), None);
    }
}

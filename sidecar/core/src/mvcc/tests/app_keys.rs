//! Idempotency keys in the log: against a model, and as they are stored.

use std::collections::BTreeMap;

use bytes::Bytes;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::app_stamps::{chunks, replay, restore};
use super::build::hex_records;
use crate::app_log::{KeyRecords, KeyResult, KeyUse, MAX_NEWER_KEYS, UsedKey};
use crate::level::Level;
use crate::membership::Membership;
use crate::mvcc::{AppBatch, AppCommand, Command, KeySpace, KvOp, KvRefusal, SetAppLimit, SkipApp};
use crate::roster::Route;
use crate::snapshot::SavedState;
use crate::state_machine::StateMachine;
use crate::types::{ClusterId, Index, Term};

fn keyed(name: &str, position: u64) -> AppCommand {
    let key = KeyUse { name: name.to_owned().into(), digest: 9, position, fresh_below: u64::MAX };
    // As in a `SessionCommand`, field 7 has the key of a bulk call.
    let command = [&[7 << 3 | 2, name.len() as u8], name.as_bytes(), &[8 << 3, position as u8]].concat();
    AppCommand { command: command.into(), key: Some(Box::new(key)), ..AppCommand::default() }
}

fn limit() -> Command {
    Command::new(KvOp::SetAppLimit(SetAppLimit { bytes: 1 << 24 }))
}

fn space() -> KeySpace {
    replay(&[limit().encode_to_bytes()])
}

fn accepts(space: &mut KeySpace, commands: Vec<AppCommand>) -> bool {
    let result = space
        .apply((Index(1), Term(1)), &Command::new(KvOp::AppBatch(AppBatch { commands })).encode_to_bytes())
        .result;
    assert!(matches!(result, Ok(_) | Err(KvRefusal::AppKeyRejected)), "{:?}", result.err());
    result.is_ok()
}

fn remembered(name: &str, number: u64) -> KeyRecords {
    KeyRecords {
        keys: vec![UsedKey {
            name: name.to_owned().into(),
            first: number,
            last: number,
            ..UsedKey::default()
        }],
        results: vec![KeyResult { first: number, position: 0, data: "paid".into() }],
        is_complete: true,
        uses: 0,
    }
}

#[test]
fn the_stored_entries_and_snapshot_of_format_five_open() {
    let mut entries = hex_records(include_str!("app_keys.hex"));
    let snapshot = entries.split_off(5);
    let expected = [
        limit(),
        Command::new(KvOp::AppCommand(AppCommand::default())),
        Command::new(KvOp::AppCommand(keyed("one", 0))),
        Command::new(KvOp::AppBatch(AppBatch { commands: vec![keyed("bulk", 1), keyed("bulk", 2)] })),
        Command::new(KvOp::RememberKeys(remembered("old", 1))),
    ];
    assert!(expected[2..].iter().all(|command| command.needs() == Level::FOURTH));
    let expected = expected.map(|command| command.encode_to_bytes());
    assert_eq!(entries, expected);
    for mut space in [replay(&entries), restore(&snapshot).unwrap()] {
        assert_eq!(chunks(&space), snapshot);
        let state = SavedState { view: space.view(), ..SavedState::default() };
        assert_eq!(state.view.app_log().keys().results().get(1, 0).unwrap(), "paid");
        let header = state.founding_header(ClusterId(1), &Route::default(), &[]);
        assert_eq!(Membership::decode(&header.membership).unwrap().level, Level::FOURTH);
        let uses = [keyed("old", 0), keyed("one", 0), keyed("bulk", 2), keyed("bulk", 3)];
        assert_eq!(uses.map(|command| accepts(&mut space, vec![command])), [false, false, false, true]);
    }
    for at in 0..snapshot.len() {
        assert!(restore(&[&snapshot[..at], &snapshot[at + 1..]].concat()).is_none(), "without chunk {at}");
    }
}

#[test]
fn a_key_lasts_for_its_count_of_newer_keys_and_a_retry_never_outlasts_it() {
    let mut space = space();
    let mut payment = keyed("payment", 0);
    payment.key.as_mut().unwrap().fresh_below =
        space.view().app_log().keys().fresh_below(0, MAX_NEWER_KEYS as u64);
    assert!(accepts(&mut space, vec![payment.clone()]));
    assert!(accepts(&mut space, vec![AppCommand::default(); 20_000]));
    assert!(accepts(&mut space, (1..=20_000).map(|position| keyed("import", position)).collect()));
    assert!(accepts(&mut space, (1..MAX_NEWER_KEYS).map(|number| keyed(&number.to_string(), 0)).collect()));
    let mut space = restore(&chunks(&space)).unwrap();
    assert!(!accepts(&mut space, vec![keyed("payment", 0)]));

    assert!(accepts(&mut space, vec![keyed("one more", 0)]));
    assert!(
        !accepts(&mut space, vec![payment]),
        "the call that is still retrying cannot be told from a new one"
    );
    assert_eq!(
        space.view().app_log().keys().additions(
            KeyRecords { is_complete: false, results: Vec::new(), ..remembered("payment", 1) },
            1000
        ),
        []
    );
    assert!(accepts(&mut space, vec![keyed("payment", 0)]));
}

#[test]
fn a_skip_frees_a_single_key_and_ends_a_bulk_call() {
    let mut space = space();
    assert!(accepts(
        &mut space,
        vec![keyed("one", 0), keyed("bulk", 1), keyed("other", 1), keyed("bulk", 2)]
    ));
    for number in [1, 2] {
        space.apply_command(&SkipApp::hold(number, number)).result.unwrap();
        space.apply_command(&SkipApp::skip(number, 0)).result.unwrap();
    }
    let corrected = AppCommand { command: "corrected".into(), ..keyed("one", 0) };
    let uses = [corrected, keyed("bulk", 3), keyed("other", 2)];
    assert_eq!(uses.map(|command| accepts(&mut space, vec![command])), [true, false, true]);
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn each_position_of_a_key_is_accepted_once_and_in_order_through_restores(
        entries in prop::collection::vec((prop::collection::vec((0..4_u8, 0..4_u64), 1..3), any::<bool>()), 1..30),
    ) {
        let (mut space, mut model) = (space(), BTreeMap::new());
        for (uses, is_restored) in entries {
            let mut after = model.clone();
            let is_expected = uses.iter().all(|&(key, position)| match after.insert(key, position) {
                None => position <= 1,
                Some(count) => count > 0 && position == count + 1,
            });
            let commands = uses.iter().map(|(key, position)| keyed(&key.to_string(), *position)).collect();
            prop_assert_eq!(accepts(&mut space, commands), is_expected);
            if is_expected {
                model = after;
            }
            if is_restored {
                let stored: Vec<Bytes> = chunks(&space);
                let restored = restore(&stored).unwrap();
                prop_assert_eq!(KeySpace::digest(&restored.view()), KeySpace::digest(&space.view()));
                space = restored;
            }
        }
    }
}

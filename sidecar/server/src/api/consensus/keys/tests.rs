use super::*;

fn command(key: usize) -> v1::SessionCommand {
    v1::SessionCommand {
        session: key.to_string().into(),
        sequence: 1,
        begun: 20_000,
        is_key: true,
        ..Default::default()
    }
}

fn result(status: Status, length: usize) -> Bytes {
    v1::SessionResult { status: status.into(), data: vec![1; length].into() }.encode_to_vec().into()
}

fn apply(keys: &mut Keys, key: usize, result: Bytes, has_sessions: bool) {
    keys.sent(
        &[v1::Command {
            number: key as u64,
            data: command(key).encode_to_vec().into(),
            ..Default::default()
        }],
        &app_log::Keys::default(),
    );
    keys.answered(&v1::Answer { number: key as u64, result, ..Default::default() }, has_sessions);
}

fn prepare(keys: &Keys, key: usize) -> Result<Option<Prepared>, tonic::Status> {
    keys.prepare(command(key), &app_log::Keys::default())
}

fn retry(keys: &Keys, key: usize) -> Option<Bytes> {
    let prepared = prepare(keys, key).unwrap()?;
    assert_eq!(decode(&prepared.command).unwrap().begun, 0);
    let mut response = v1::ProposeResponse { result: result(Status::Expired, 0), ..Default::default() };
    keys.complete(&prepared.retry.unwrap(), &app_log::Keys::default(), &mut response);
    Some(response.result)
}

#[test]
fn the_newest_keys_outlast_their_results_and_a_restore_forgets_them() {
    let mut keys = Keys::default();
    keys.connected(ClusterId(1));
    (0..=MAX_KEYS).for_each(|key| apply(&mut keys, key, result(Status::Applied, 1024), true));
    keys.connected(ClusterId(1));
    let (gone, kept) = (Some(result(Status::ResultGone, 0)), Some(result(Status::Applied, 1024)));
    assert_eq!(
        [0, 1, MAX_KEYS - 1024, MAX_KEYS - 1023].map(|key| retry(&keys, key)),
        [None, gone.clone(), gone, kept]
    );
    keys.connected(ClusterId(2));
    assert_eq!(retry(&keys, MAX_KEYS), None);
}

#[test]
fn after_a_gap_an_unknown_key_waits_for_the_keys_of_the_same_cluster() {
    let [mut peer, mut own] = [Keys::default(), Keys::default()];
    [&mut peer, &mut own].into_iter().for_each(|keys| keys.connected(ClusterId(1)));
    (1..=4).for_each(|key| apply(&mut peer, key, result(Status::Applied, 1), true));
    assert!(!peer.gap.need(4) && peer.list(ClusterId(2)).keys.is_empty());
    assert!(own.gap.need(5));
    // The peer's replica is behind.
    own.merge(ClusterId(1), peer.list(ClusterId(1)));
    prepare(&own, 5).unwrap_err();
    apply(&mut peer, 5, result(Status::Applied, 1), true);
    own.merge(ClusterId(2), peer.list(ClusterId(1)));
    own.exhausted(ClusterId(2), 5);
    prepare(&own, 5).unwrap_err();
    own.merge(ClusterId(1), peer.list(ClusterId(1)));
    assert_eq!(own.gap.next_round(), None);
    assert_eq!([5, 6].map(|key| retry(&own, key)), [Some(result(Status::Applied, 1)), None]);
}

#[test]
fn only_what_a_library_has_applied_is_remembered() {
    let mut keys = Keys::default();
    apply(&mut keys, 0, result(Status::Expired, 0), true);
    apply(&mut keys, 1, result(Status::Applied, 1), false);
    apply(&mut keys, 2, result(Status::Applied, 100).slice(..50), true);
    assert_eq!([0, 1, 2].map(|key| retry(&keys, key)), [None, None, Some(result(Status::ResultGone, 0))]);
}

#[test]
fn a_key_is_recorded_only_while_its_call_is_recent() {
    let (mut keys, table) = (Keys::default(), app_log::Keys::default());
    for (sessions_begun, fresh_below) in
        [(None, None), (Some(0), Some(16_384)), (Some(36_383), Some(1)), (Some(36_384), None)]
    {
        keys.counted(7, sessions_begun);
        let prepared = keys.prepare(command(1), &table).unwrap();
        let recorded = prepared.filter(|it| it.key.is_some());
        assert!(recorded.iter().all(|it| decode(&it.command).unwrap().begun == ALWAYS_NEW));
        assert_eq!(recorded.map(|it| it.key.unwrap().fresh_below), fresh_below, "{sessions_begun:?}");
    }
}

/// A command as the member receives it from a client that sends no digest.
fn received(key: usize, data: &'static str) -> v1::SessionCommand {
    decode(&v1::SessionCommand { data: data.into(), ..command(key) }.encode_to_vec().into()).unwrap()
}

#[test]
fn a_command_for_a_library_is_proposed_with_its_digest() {
    // The SHA-256 of "abc" begins with these bytes (FIPS 180-2, B.1).
    let digest = Some(0xba78_16bf_8f01_cfea_u64.swap_bytes());
    let mut keys = Keys::default();
    for (sessions_begun, expected) in [(None, None), (Some(0), digest), (Some(36_384), digest)] {
        keys.counted(7, sessions_begun);
        let prepared = keys.prepare(received(1, "abc"), &app_log::Keys::default()).unwrap();
        assert_eq!(prepared.map(|it| v1::SessionCommand::decode(it.command).unwrap().digest), expected);
    }
}

#[test]
fn a_key_that_was_recorded_without_a_digest_is_compared_only_with_its_first_use() {
    let mut keys = Keys::default();
    apply(&mut keys, 5, result(Status::Applied, 1), true);
    // With 4, the replica has seen only a retry, which may have been another command.
    for (first, data, is_reused) in [(5, "", false), (5, "other", true), (4, "other", false)] {
        let key = UsedKey { name: "5".into(), first, last: first, ..UsedKey::default() };
        let mut table = app_log::Keys::default();
        assert!(table.restore(&KeyRecords { keys: vec![key], ..KeyRecords::default() }));
        let retry = keys.prepare(received(5, data), &table).unwrap().unwrap().retry.unwrap();
        let mut response = v1::ProposeResponse { result: result(Status::Applied, 1), ..Default::default() };
        keys.complete(&retry, &table, &mut response);
        assert_eq!(response.key_reused, is_reused, "{first} {data}");
    }
}

#[test]
fn a_restarted_member_answers_a_retry_from_what_another_one_saved() {
    let [mut saver, mut restarted] = [Keys::default(), Keys::default()];
    (1..=3).for_each(|key| apply(&mut saver, key, result(Status::Applied, key), true));
    let mut table = app_log::Keys::default();
    assert!(table.restore(&saver.records(2)) && table.is_complete());
    restarted.gap.need(2);
    restarted.counted(1, Some(20_000));
    restarted.prepare(command(2), &table).unwrap_err();

    restarted.counted(2, Some(20_000));
    restarted.prepare(command(2), &table).unwrap_err();
    restarted.gap.round_failed(2, std::time::Duration::ZERO);
    let prepare = |key| restarted.prepare(command(key), &table).unwrap().unwrap();
    let mut response = v1::ProposeResponse { result: result(Status::Expired, 0), ..Default::default() };
    restarted.complete(&prepare(2).retry.unwrap(), &table, &mut response);
    assert_eq!(response.result, result(Status::Applied, 2));
    assert!(prepare(3).key.is_some(), "a complete table needs no other voter");
}

#[test]
fn an_applications_own_message_that_ends_like_a_bulk_command_is_none() {
    let bulk = v1::SessionCommand {
        digest: 1,
        bulk_key: "k".into(),
        bulk_position: 1,
        is_bulk: true,
        ..Default::default()
    };
    assert!(decode_bulk(&bulk.encode_to_vec().into()).is_some());
    for other in [
        v1::SessionCommand { digest: 0, ..bulk.clone() },
        v1::SessionCommand { session: "name".into(), ..bulk },
    ] {
        assert!(decode_bulk(&other.encode_to_vec().into()).is_none());
    }
}

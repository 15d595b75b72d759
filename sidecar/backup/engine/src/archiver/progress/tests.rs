use outrigger_backup::Stored;

use super::*;

fn response(index: u64, bytes: usize) -> ReadLogResponse {
    let last = Some(LogLink { index, term: 1, checksum: 0 });
    ReadLogResponse {
        entries: vec![0; bytes].into(),
        last,
        revision: index as i64,
        confirmed: true,
        ..ReadLogResponse::default()
    }
}

fn seal(progress: &mut Progress<()>) {
    progress.seal(|_| Ok::<_, ()>(((), Checksum::default()))).unwrap();
}

fn base(chain: u64) -> Vec<Base> {
    vec![Base {
        point: Point { chain, index: 5, revision: 5, millis: 1_000 },
        file: Stored { key: String::new(), bytes: 1, modified: 1 },
    }]
}

fn following() -> Progress<()> {
    let mut progress = Progress::new(0, None);
    progress.switch_to(7);
    progress.resume(Vec::new(), &End::default());
    progress.start_chain(&response(5, 0), 1_000);
    seal(&mut progress);
    assert!(!progress.status(1_000).needs_base, "the Job would not find the chain yet");
    progress.uploaded();
    assert!(progress.status(1_000).needs_base);
    progress.set_bases(7, base(1_000));
    progress
}

#[test]
fn an_idle_cluster_needs_neither_segments_nor_bases() {
    let (mut progress, now) = (following(), 3 * BASE_EVERY_MILLIS);
    progress.add(response(5, 0), now - 1_000, now);
    let status = progress.status(now);
    assert_eq!((progress.is_due(now), status.needs_base, status.lag_millis), (false, false, 0));
    progress.add(response(6, 1), now, now);
    assert_eq!([4_999, 5_000, -60_000].map(|later| progress.is_due(now + later)), [false, true, true]);
    seal(&mut progress);
    progress.uploaded();
    assert!(progress.status(now).needs_base);
}

#[test]
fn a_stop_records_the_idle_time_since_the_last_commit_once() {
    let mut progress = following();
    progress.add(response(5, 0), 9_000, 9_010);
    for expected in [Some((5, 5, 9_000)), None] {
        progress.record_idle_time();
        seal(&mut progress);
        let name = progress.next_upload().map(|sealed| sealed.name);
        assert_eq!(name.map(|name| (name.after, name.end.index, name.end.millis)), expected);
        progress.uploaded();
    }
}

#[test]
fn a_store_outage_shows_as_lag_and_fills_a_bounded_spool() {
    let mut progress = following();
    for index in 6..70 {
        assert!(!progress.is_full());
        progress.add(response(index, SEGMENT_BYTES), 2_000, 2_000);
        assert!(progress.is_due(2_000));
        seal(&mut progress);
    }
    let status = progress.status(61_000);
    assert_eq!((progress.is_full(), status.lag_millis, status.revision), (true, 60_000, 5));
    progress.uploaded();
    assert_eq!((progress.is_full(), progress.status(61_000).revision), (false, 6));
}

#[test]
fn a_member_without_a_quorum_does_not_prove_that_the_cluster_is_idle() {
    let mut progress = following();
    progress.add(ReadLogResponse { confirmed: false, ..response(5, 0) }, 30_000, 31_000);
    assert_eq!(progress.status(31_000).lag_millis, 30_000);
    progress.add(response(6, 1), 31_000, 31_000);
    assert!(progress.is_due(32_000));
}

#[test]
fn other_recipients_need_a_base_and_start_a_new_window() {
    let mut progress = following();
    progress.recipients = Some("new".to_owned());
    let mut bases = Vec::new();
    for (name, expected) in
        [("a.base", (true, 1)), ("a.to-old.base", (true, 0)), ("a.to-new.base", (false, 3))]
    {
        let mut next = base(1_000).remove(0);
        (next.file.key, next.point.millis) = (name.to_owned(), bases.len() as i64 + 1);
        bases.push(next);
        progress.set_bases(7, bases.clone());
        let status = progress.status(1_000);
        assert_eq!((status.needs_base, status.window_start_millis), expected, "{name}");
    }
}

#[test]
fn a_confirmation_counts_once_the_same_member_has_sent_everything() {
    for (changes_member, expected) in [(false, 2_000), (true, 1_000)] {
        let mut progress = following();
        progress.add(ReadLogResponse { revision: 0, ..response(6, 1) }, 2_000, 2_100);
        if changes_member {
            progress.change_member();
        }
        let rest = progress.add(ReadLogResponse { confirmed: false, ..response(7, 1) }, 2_100, 2_200);
        assert_eq!((rest.unwrap().in_sync_millis, progress.current.in_sync), (1_000, expected));
    }
}

#[test]
fn an_emptied_store_is_read_again() {
    let mut progress = following();
    progress.set_bases(7, Vec::new());
    assert!(!progress.follows(7));
}

#[test]
fn a_gap_closes_the_window_and_a_later_chain_is_joined() {
    let mut progress = following();
    progress.start_chain(&response(90, 0), 500);
    let status = progress.status(500);
    assert_eq!(
        (status.window_start_millis, status.window_end_millis, status.gap_after_millis),
        (0, 0, 1_000)
    );
    progress.set_bases(7, base(1_001));
    assert!(progress.follows(7) && progress.status(500).window_start_millis > 0);
    progress.set_bases(7, base(2_000));
    assert!(!progress.follows(7));
}

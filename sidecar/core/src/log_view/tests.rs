use bytes::Bytes;
use raft::Storage as _;

use super::*;
use crate::log::EntryKind;

fn entry(index: u64, term: u64, bytes: usize) -> Entry {
    let data = Bytes::from(vec![1; bytes]);
    Entry { index: Index(index), term: Term(term), kind: EntryKind::Normal, data, context: Bytes::new() }
}

fn view() -> LogView {
    LogView::new((Index(1), Term(1)), Vec::new(), Vec::new(), Index(1), <_>::default())
}

#[test]
fn an_overwrite_voids_everything_above_and_keeps_the_terms_below() {
    let mut log = view();
    log.append(&[entry(2, 1, 1), entry(3, 1, 1), entry(4, 2, 1), entry(5, 2, 1)]);
    log.append(&[entry(4, 3, 1)]);
    assert_eq!(log.last, Index(4));
    let terms: Vec<u64> = (1..=4).map(|index| log.term(index).unwrap()).collect();
    assert_eq!(terms, [1, 1, 1, 3]);
    assert!(log.term(5).is_err());
}

#[test]
fn what_a_snapshot_is_due_for_is_what_the_log_takes_on_the_disk() {
    let mut log = view();
    for index in 2..12 {
        log.append(&[entry(index, 1, 100)]);
    }
    assert_eq!(log.bytes_since_snapshot, 10 * WRITE_UNIT_BYTES, "written alone");
    let batch: Vec<Entry> = (12..22).map(|index| entry(index, 1, 100)).collect();
    log.append(&batch);
    assert_eq!(log.bytes_since_snapshot, 11 * WRITE_UNIT_BYTES, "ten of them written together");
}

#[test]
fn eviction_spares_what_is_not_handed_over_and_asks_for_the_rest_by_fetch() {
    const CACHE_BYTES: usize = 8 << 20;
    let mut log = view();
    let big: Vec<Entry> = (2..40).map(|index| entry(index, 1, 1 << 20)).collect();
    log.append(&big);
    log.evict(Index(1), CACHE_BYTES);
    assert_eq!(log.window_first(), Index(2));
    log.evict(Index(39), CACHE_BYTES);
    assert!(log.window_bytes <= CACHE_BYTES);
    let sync = log.entries(2, 5, None, GetEntriesContext::empty(false));
    assert!(sync.is_err());
    let context = GetEntriesContext::empty(true);
    assert_eq!(log.entries(2, 5, None, context).unwrap_err(), StorageError::LogTemporarilyUnavailable.into());
    let fetch = log.take_fetches().pop().unwrap();
    assert_eq!(fetch.range, Index(2)..Index(5));
    assert_eq!(log.fetched(fetch.id, big[..3].to_vec()).len(), 1);
    assert_eq!(log.entries(2, 5, None, GetEntriesContext::empty(true)).unwrap().len(), 3);
    log.forget_fetched();
}

#[test]
fn entries_that_are_in_memory_are_not_asked_of_the_disk_which_may_not_have_them_yet() {
    let runs = vec![(Index(2), Term(1))];
    let mut log = LogView::new((Index(1), Term(1)), runs, vec![entry(7, 1, 1)], Index(7), <_>::default());
    log.append(&[entry(8, 1, 1)]);
    assert!(log.entries(3, 9, None, GetEntriesContext::empty(true)).is_err());
    assert_eq!(log.take_fetches().pop().unwrap().range, Index(3)..Index(7));
}

#[test]
fn dropping_unneeded_entries_frees_memory_and_keeps_as_much_log_below_a_snapshot() {
    const CACHE_BYTES: usize = 2 << 20;
    let (mut cached, mut dropped) = (view(), view());
    for index in 2..200 {
        for (log, cache_bytes) in [(&mut cached, CACHE_BYTES), (&mut dropped, 1 << 20)] {
            log.append(&[entry(index, 1, 1000 * (index as usize % 70))]);
            log.evict(Index(index - 1), cache_bytes);
            if index % 90 == 0 {
                log.truncate_to(Index(index - 30));
            }
        }
        dropped.evict_unneeded(Index(index - 2));
        assert!(dropped.window_bytes <= RECENT_BYTES);
        for (below, bytes) in
            [(index, 100_000), (index - 1, 1 << 20), (index / 2, 1 << 20), (index, usize::MAX)]
        {
            assert_eq!(
                dropped.trailing(Index(below), bytes),
                cached.trailing(Index(below), bytes),
                "{index}"
            );
        }
    }
    cached.evict_unneeded(Index(170));
    assert_eq!(cached.window_first(), Index(171), "a follower needs the rest");
}

#[test]
fn truncation_keeps_the_term_of_the_entry_before_the_first() {
    let mut log = view();
    log.append(&[entry(2, 1, 1), entry(3, 2, 1), entry(4, 2, 1), entry(5, 3, 1)]);
    log.truncate_to(Index(3));
    assert_eq!((log.term(3).unwrap(), log.term(4).unwrap(), log.first()), (2, 2, Index(4)));
    assert!(log.term(2).is_err());
    log.truncate_to(Index(5));
    assert_eq!((log.term(5).unwrap(), log.first(), log.last), (3, Index(6), Index(5)));
}

#[test]
fn a_snapshot_that_does_not_name_the_receiver_is_not_served() {
    let mut log = view();
    let conf_state = ConfState { voters: vec![MemberId(1)], ..ConfState::default() };
    let header = SnapshotHeader { index: Index(1), term: Term(1), conf_state, ..SnapshotHeader::default() };
    log.set_snapshot(header);
    assert!(log.snapshot(0, 2).is_err());
    assert!(log.take_snapshot_wanted());
    assert!(log.snapshot(0, 1).is_ok());
}

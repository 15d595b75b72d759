mod auth;
mod compressed;
mod sizes;
mod stamps;

use std::io::{Cursor, Write as _};

use outrigger_core::app_log::{AppLog, AppSnapshot, Position};
use outrigger_core::mvcc::{Command, Compact, DeleteRange, KeyRange, KeySpace, KvOp, LeaseGrant, Put};
use outrigger_core::state_machine::StateMachine as _;
use outrigger_core::types::{ClusterId, Index, LeaseId, MemberId, Term};
use std::time::{SystemTime, UNIX_EPOCH};

use tempfile::NamedTempFile;

use super::*;

pub(crate) const ORIGIN: Origin =
    Origin { cluster: ClusterId(9), member: MemberId(5), applied: Index(77), term: Term(3) };
const QUOTA: u64 = 1 << 30;

/// 500 keys, of which one was deleted and one has a lease, and a compaction in the middle.
fn space() -> KeySpace {
    let put = |number: u32, lease| {
        let key = format!("k{number:03}");
        KvOp::Put(Put { key: key.into(), value: vec![7; 100].into(), lease, ..Put::default() })
    };
    let mut ops = vec![KvOp::LeaseGrant(LeaseGrant { id: -7, ttl_seconds: 60 })];
    ops.extend((0..500).map(|number| put(number, 0)));
    ops.push(put(3, -7));
    let range = KeyRange { key: "k004".into(), end: bytes::Bytes::new() };
    ops.push(KvOp::DeleteRange(DeleteRange { range, prev_kv: false }));
    ops.insert(300, KvOp::Compact(Compact { revision: 200 }));
    let mut space = KeySpace::default();
    for (index, op) in (1..).zip(ops) {
        space.apply((Index(index), Term(1)), &Command::new(op).encode_to_bytes());
    }
    space
}

pub(crate) fn state() -> SavedState {
    let mut app_state = AppSnapshot::begin(Position { number: 2, term: Term(3) }, 5);
    ["one ", "two"].into_iter().for_each(|piece| app_state.push(piece.into()));
    let app_log = AppLog::restored(Some(app_state), ["three", "four"].map(bytes::Bytes::from));
    let view = space().view().with_app_log(app_log);
    let mut state = SavedState { view, ..SavedState::default() };
    for (key, value) in [("color", "\"red\""), ("shards", "{\"a\": [1, 2]}")] {
        state.add_metadata(key.to_owned(), value.into()).unwrap();
    }
    state
}

fn pages() -> Vec<u8> {
    write::write(&state(), ORIGIN, std::time::SystemTime::now(), Cursor::new(Vec::new()))
        .unwrap()
        .into_inner()
}

fn with_checksum(pages: &[u8]) -> NamedTempFile {
    saved(&[pages, checksum(pages).unwrap().as_ref()].concat())
}

fn saved(bytes: &[u8]) -> NamedTempFile {
    let mut file = NamedTempFile::new().unwrap();
    file.write_all(bytes).unwrap();
    file
}

#[test]
fn saving_gives_the_digest_and_the_contents_that_a_full_read_finds() {
    let mut file = NamedTempFile::new().unwrap();
    let digest = save_as_of(&state(), ORIGIN, std::time::SystemTime::now(), file.as_file_mut()).unwrap();
    assert_eq!(digest.as_ref(), sha256(file.path()).unwrap().0);
    assert_eq!(read_just_saved(file.path(), QUOTA).unwrap(), read_within(file.path(), QUOTA).unwrap());
    assert!(matches!(read_just_saved(file.path(), 1 << 10), Err(FileError::TooLarge { .. })));
}

#[test]
fn a_file_makes_a_cluster_with_the_living_keys_at_a_later_revision() {
    let before = space().view();
    let file = with_checksum(&pages());
    let (found, SavedState { view: after, metadata }) = restore(file.path(), Some(1_000_000), QUOTA).unwrap();
    assert_eq!((found.metadata, metadata), (2, state().metadata));
    let commands = after.app_log().after(0).map(|applied| &applied.command[..]).collect::<Vec<_>>();
    assert_eq!((found.commands, commands), (2, vec![&b"three"[..], b"four"]));
    let app_state = after.app_log().snapshot().unwrap();
    assert_eq!((app_state.at.number, app_state.pieces().concat()), (2, b"one two".to_vec()));
    assert_eq!((found.revision, found.compacted, found.keys, found.leases), (503, 200, 499, 1));
    assert!(found.has_checksum && found.taken.is_some());
    assert_eq!(found.app_state_bytes, Some("one two".len() as u64));
    assert_eq!((after.revision().0, after.compacted_revision().0), (1_000_503, 1_000_503));
    assert_eq!(after.leases().keys(LeaseId(-7)).collect::<Vec<_>>(), [b"k003"]);
    let living = before.versions().map(Result::unwrap).filter(|version| version.content.is_some());
    let living =
        living.filter(|version| version.key != b"k004" && (version.key != b"k003" || version.revision > 400));
    assert_eq!(after.versions().map(Result::unwrap).collect::<Vec<_>>(), living.collect::<Vec<_>>());
}

#[test]
fn a_consumed_file_gives_the_same_state_and_frees_its_space() {
    use std::os::unix::fs::MetadataExt as _;
    let file = with_checksum(&pages());
    let (_, expected) = restore(file.path(), Some(9), QUOTA).unwrap();
    let blocks = || file.as_file().metadata().unwrap().blocks();
    let (before, mut verified) = (blocks(), Verified::open_checked(file.path(), Some(9), QUOTA).unwrap());
    verified.consume().unwrap();
    let state = verified.load(None).unwrap();
    assert_eq!(
        (KeySpace::digest(&state.view), state.metadata),
        (KeySpace::digest(&expected.view), expected.metadata)
    );
    assert!(blocks() < before / 2, "{} of {before} blocks are left", blocks());
}

#[tokio::test]
async fn what_is_handed_out_ends_with_a_checksum_and_leaves_no_file() {
    let folder = tempfile::tempdir().unwrap();
    let mut file = hand_out(state(), ORIGIN, folder.path()).await.unwrap();
    let mut bytes = Vec::new();
    while let Some(piece) = file.chunks.recv().await {
        bytes.extend(piece.unwrap());
    }
    assert_eq!((bytes.len() as u64, bytes.len() % 512), (file.total_bytes, 32));
    assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0);
    assert!(read(saved(&bytes).path()).unwrap().has_checksum);
    for damaged in [0, bytes.len() / 2, bytes.len() - 1] {
        let mut bytes = bytes.clone();
        bytes[damaged] ^= 1;
        assert!(matches!(read(saved(&bytes).path()), Err(FileError::Checksum { .. })));
    }
}

#[test]
fn an_own_file_whose_checksum_was_cut_off_or_padded_is_refused() {
    for bytes in [pages(), [pages(), vec![0; 4096]].concat()] {
        assert!(matches!(read(saved(&bytes).path()), Err(FileError::Checksum { .. })));
    }
}

#[test]
fn what_is_no_snapshot_is_refused_with_what_it_lacks() {
    let refused = |bytes: &[u8]| restore(saved(bytes).path(), None, QUOTA).unwrap_err();
    for strange in [&b""[..], b"what I wrote down", &[7; 10_240]] {
        assert!(refused(strange).to_string().contains("does not begin as one"));
    }
    let pages = pages();
    assert!(matches!(refused(&pages[..pages.len() - 4096]), FileError::Pages { .. }));
    let empty = outrigger_bolt::Writer::new(Cursor::new(Vec::new())).unwrap().finish().unwrap().into_inner();
    assert!(refused(&empty).to_string().contains("it has no keys"));
    let too_large = restore(with_checksum(&pages).path(), None, 1 << 10).unwrap_err().to_string();
    assert!(too_large.contains("raise --quota-bytes"), "{too_large}");
    let now = || i64::try_from(std::time::UNIX_EPOCH.elapsed().unwrap().as_micros()).unwrap();
    let began = now();
    let later = restore(with_checksum(&pages).path(), None, QUOTA).unwrap().1.view.revision().0;
    assert!((began..=now()).contains(&later), "{later}");
    assert!(
        matches!(refused(&pages[..pages.len() - 4]), FileError::Checksum { .. }),
        "a length that no file has"
    );
    let folder = tempfile::tempdir().unwrap();
    assert!(read(folder.path()).unwrap_err().to_string().contains("not a regular file"));
    let missing = read(std::path::Path::new("/no/such/file")).unwrap_err().to_string();
    assert!(missing.contains("/no/such/file"), "{missing}");
}

#[test]
fn revisions_are_written_as_etcd_writes_them() {
    assert_eq!(
        revision_key(258, 1, true),
        [&[0, 0, 0, 0, 0, 0, 1, 2, b'_', 0, 0, 0, 0, 0, 0, 0, 1, b't'][..]].concat()
    );
    for (revision, sub, is_deletion) in [(1, 0, false), (i64::MAX, u32::MAX, true)] {
        let key = revision_key(revision, sub, is_deletion);
        assert_eq!(parse_revision_key(&key), Some((revision, sub, is_deletion)));
        assert_eq!(parse_revision_key(&key[1..]), None);
        assert_eq!(parse_revision_key(&[&key[..], b"x"].concat()), None);
    }
}

#[test]
fn a_file_that_does_not_say_when_it_was_taken_gives_other_revisions_each_time() {
    let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
    assert!(read::usual_bump(None) > read::usual_bump(Some(since_1970 / 2)));
    assert!(read::usual_bump(Some(since_1970)) < read::usual_bump(Some(since_1970 - 60)));
}

#[test]
fn a_restore_starts_at_the_clock_without_a_margin_unless_the_file_is_ahead_of_it() {
    let now = || SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_micros() as i64;
    let (before, first, after) = (now(), read::bumped(now() - 1_000, None, None), now());
    assert!((before..=after).contains(&first), "{first}");
    let ahead = after * 2;
    assert!(read::bumped(ahead, Some(after as u64 / 1_000_000), None) >= ahead + 1_000_000_000);
    assert_eq!(read::bumped(500, None, Some(7)), 507);
}

#[test]
fn excluded_keys_and_leases_are_not_restored() {
    let file = with_checksum(&pages());
    // k003 has the only lease, and k004 is deleted.
    for (leased_keys, prefixes, excluded) in [
        (true, vec![], 1),
        (false, vec!["k00"], 9),
        (true, vec!["k00", "k001", "k1"], 109),
        (false, vec!["0"], 0),
    ] {
        let exclusions =
            Exclusions { leased_keys, prefixes: prefixes.iter().map(|prefix| (*prefix).into()).collect() };
        let mut verified = Verified::open(file.path(), None, QUOTA, &std::env::temp_dir()).unwrap();
        assert_eq!(verified.exclude(&exclusions).unwrap(), excluded as u64);
        let restored = write::write(
            &verified.load(None).unwrap(),
            ORIGIN,
            std::time::SystemTime::now(),
            Cursor::new(Vec::new()),
        )
        .unwrap()
        .into_inner();
        let found = read(with_checksum(&restored).path()).unwrap();
        assert_eq!((found.keys, found.leases), (499 - excluded, usize::from(!leased_keys)), "{exclusions:?}");
        let has = |key: &[u8]| restored.windows(key.len()).any(|bytes| bytes == key);
        assert_eq!((has(b"k003"), has(b"k499")), (excluded == 0, true), "{exclusions:?}");
    }
}

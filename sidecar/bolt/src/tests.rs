use std::collections::BTreeMap;
use std::io::Cursor;

use proptest::prelude::*;

use super::*;

type Pairs = BTreeMap<Vec<u8>, Vec<u8>>;

fn written(buckets: &BTreeMap<String, Pairs>) -> Vec<u8> {
    let mut writer = Writer::new(Cursor::new(Vec::new())).unwrap();
    for (name, pairs) in buckets {
        writer.bucket(name, pairs.iter().map(Ok::<_, WriteError>)).unwrap();
    }
    writer.finish().unwrap().into_inner()
}

fn read(file: &[u8], name: &str) -> Result<Option<Pairs>, ReadError> {
    let reader = Reader::open(file, file.len() as u64)?;
    let Some(bucket) = reader.bucket(name)? else { return Ok(None) };
    let mut pairs = Pairs::new();
    reader.pairs(&bucket, |key, value| {
        pairs.insert(key.to_vec(), value.to_vec());
        Ok::<_, ReadError>(())
    })?;
    Ok(Some(pairs))
}

fn numbered(count: u32, value: usize) -> Pairs {
    (0..count).map(|number| (number.to_be_bytes().to_vec(), vec![7; value])).collect()
}

#[test]
fn trees_of_several_levels_and_pages_that_run_on_are_read_back() {
    let large = (b"large".to_vec(), vec![9; 3 * PAGE_BYTES]);
    let mut mixed = numbered(100, 300);
    mixed.extend([large]);
    let buckets: BTreeMap<String, Pairs> = [
        ("empty".to_owned(), Pairs::new()),
        ("key".to_owned(), numbered(60_000, 10)),
        ("mixed".to_owned(), mixed),
    ]
    .into();
    let file = written(&buckets);
    assert_eq!(file.len() % PAGE_BYTES, 0);
    for (name, pairs) in &buckets {
        assert_eq!(read(&file, name).unwrap().as_ref(), Some(pairs), "{name}");
    }
    assert_eq!(read(&file, "other").unwrap(), None);
}

#[test]
fn pages_are_nearly_full_for_every_value_size() {
    for value in [10, 1_000, 1_400, 2_030, 2_100, 3_000, 4_100, 6_200, 8_200, 40_000] {
        let pairs = numbered(u32::try_from(1_000_000 / (value + 20)).unwrap(), value);
        let file = written(&[("b".to_owned(), pairs.clone())].into());
        assert!(file.len() < 1_200_000, "{} bytes for 1 MB of {value}-byte values", file.len());
        assert!(read(&file, "b").unwrap() == Some(pairs), "{value}");
    }
}

#[test]
fn pairs_that_no_file_can_have_are_refused() {
    let refused = |pairs: Vec<(Vec<u8>, &str)>| {
        let mut writer = Writer::new(Cursor::new(Vec::new())).unwrap();
        writer.bucket("b", pairs.into_iter().map(Ok::<_, WriteError>)).unwrap_err()
    };
    assert!(matches!(refused(vec![(b"b".to_vec(), "1"), (b"a".to_vec(), "2")]), WriteError::Unsorted));
    assert!(matches!(refused(vec![(b"b".to_vec(), "1"), (b"b".to_vec(), "2")]), WriteError::Unsorted));
    assert!(matches!(refused(vec![(Vec::new(), "")]), WriteError::Unsorted), "a key without bytes");
    assert!(matches!(refused(vec![(vec![1; 40_000], "")]), WriteError::TooLong));
}

#[test]
fn a_file_whose_newer_meta_is_torn_is_read_by_the_older_one() {
    let buckets = [("b".to_owned(), numbered(3, 3))].into();
    let mut file = written(&buckets);
    file[PAGE_BYTES + 40] ^= 1;
    assert_eq!(read(&file, "b").unwrap(), buckets.get("b").cloned());
    file[40] ^= 1;
    assert!(matches!(read(&file, "b"), Err(ReadError::NoMeta)));
}

#[test]
fn a_file_that_is_cut_says_so() {
    let file = written(&[("b".to_owned(), numbered(500, 30))].into());
    let cut = &file[..file.len() - 1];
    assert!(matches!(read(cut, "b"), Err(ReadError::Cut { .. })));
}

#[test]
fn keys_as_long_as_they_may_be_make_a_tree_that_ends() {
    let long = |number: u32| [&number.to_be_bytes()[..], &[1; 32_000]].concat();
    let pairs: Pairs = (0..50).map(|number| (long(number), vec![2])).collect();
    let file = written(&[("b".to_owned(), pairs.clone())].into());
    assert_eq!(read(&file, "b").unwrap(), Some(pairs));
}

#[test]
fn a_value_that_looks_like_a_meta_is_none() {
    // Pages of 16 KiB would have their second meta where this value is.
    let mut forged = vec![0; 16 << 10];
    let header = crate::layout::Header { id: 1, kind: crate::layout::META_PAGE, elements: 0, overflow: 0 };
    let meta = crate::layout::Meta { page_bytes: 16 << 10, root: 3, pages: 1, transaction: u64::MAX };
    let page = [&header.bytes()[..], &meta.bytes()].concat();
    let pairs: Pairs = [(b"k".to_vec(), forged.clone())].into();
    let plain = written(&[("b".to_owned(), pairs)].into());
    // Where the value begins in the file, so that the forged page comes to stand at 16 KiB.
    let value = plain.windows(17).position(|window| window[0] == b'k' && window[1..] == [0; 16]).unwrap() + 1;
    let place = (16 << 10) - value;
    forged[place..place + page.len()].copy_from_slice(&page);
    let pairs: Pairs = [(b"k".to_vec(), forged)].into();
    let file = written(&[("b".to_owned(), pairs.clone())].into());
    assert_eq!(file[16 << 10..][..page.len()], page);
    assert_eq!(read(&file, "b").unwrap(), Some(pairs));
}

#[test]
fn elements_that_share_their_bytes_are_refused() {
    let mut file = written(&[("b".to_owned(), numbered(3, 100))].into());
    // The second element's value runs on over the third one; the bucket's only leaf is page 2.
    let element = 2 * PAGE_BYTES + 16 + 16;
    file[element + 12..element + 16].copy_from_slice(&150_u32.to_le_bytes());
    assert!(matches!(read(&file, "b"), Err(ReadError::Damaged { page: 2, .. })));
}

#[test]
fn a_circle_of_pages_ends() {
    let mut file = written(&[("b".to_owned(), numbered(5_000, 30))].into());
    // The branch above the leaves is the page before the last, and names itself in the place of its first leaf.
    let pages = file.len() / PAGE_BYTES;
    let branch = (pages - 2) * PAGE_BYTES;
    assert_eq!(file[branch + 8], 1, "it is a branch");
    let own = ((pages - 2) as u64).to_le_bytes();
    file[branch + 24..branch + 32].copy_from_slice(&own);
    assert!(matches!(read(&file, "b"), Err(ReadError::Damaged { .. })));
}

proptest! {
    #[test]
    fn whatever_is_written_is_read_back(
        pairs in proptest::collection::btree_map(
            proptest::collection::vec(any::<u8>(), 1..40),
            // A repeated pattern: drawing every byte would take most of the test's time.
            (proptest::collection::vec(any::<u8>(), 1..16), 0_usize..6000)
                .prop_map(|(pattern, length)| pattern.into_iter().cycle().take(length).collect::<Vec<u8>>()),
            0..60,
        ),
    ) {
        let file = written(&[("b".to_owned(), pairs.clone())].into());
        prop_assert_eq!(read(&file, "b").unwrap(), Some(pairs));
    }

    #[test]
    fn a_file_with_any_bytes_changed_is_read_or_refused(
        changes in proptest::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..8),
        pages in 0_usize..3,
    ) {
        let mut file = written(&[("b".to_owned(), numbered(400, 40)), ("c".to_owned(), numbered(2, 9000))].into());
        for (at, byte) in changes {
            // In one page's first bytes, where the numbers are, or anywhere.
            let at = if pages == 0 { at.index(file.len()) } else { at.index(file.len() / PAGE_BYTES) * PAGE_BYTES + usize::from(byte) % 64 };
            file[at] = byte;
        }
        for name in ["b", "c"] {
            drop(read(&file, name));
        }
    }
}

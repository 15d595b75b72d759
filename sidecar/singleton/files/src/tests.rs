//! The layout against a keyspace in memory: after every transaction, the keys are the previous cut or the next one.

mod format_3;

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;

use data_encoding::HEXLOWER;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::*;

type Keyspace = BTreeMap<String, Vec<u8>>;
/// The contents by path.
type State = BTreeMap<PathBuf, Vec<u8>>;

const CHUNK: usize = CHUNK_BYTES as usize;

impl Spool for Vec<u8> {
    fn keep(&mut self, bytes: &[u8]) -> io::Result<Extent> {
        self.extend_from_slice(bytes);
        Ok(Extent { offset: (self.len() - bytes.len()) as u64, length: bytes.len() })
    }

    fn read(&self, _: u64, _: u64, extent: Extent, to: &mut Vec<u8>) -> io::Result<()> {
        to.extend_from_slice(&self[extent.offset as usize..][..extent.length]);
        Ok(())
    }
}

fn keys() -> Keys {
    Keys::of("job")
}

fn load(keyspace: &Keyspace) -> Result<(Loaded, BTreeMap<u64, Vec<u8>>), LoadError> {
    table::tests::swap_in_memory();
    let (mut loader, mut patches) = (Loader::new(keys(), 7), Vec::new());
    for (key, value) in keyspace {
        patches.extend(loader.push(key.as_bytes(), value.clone())?);
    }
    let (loaded, last) = loader.finish()?;
    let mut contents: BTreeMap<u64, Vec<u8>> = BTreeMap::new();
    for Patch { file, offset, length, mut data } in patches.into_iter().chain(last) {
        let (content, range) =
            (contents.entry(file).or_default(), offset as usize..(offset + length) as usize);
        content.resize(content.len().max(range.end), 0);
        data.resize(range.len(), 0);
        content[range].copy_from_slice(&data);
    }
    let sized = |entry: Entry| {
        let mut content = contents.remove(&entry.file).unwrap_or_default();
        content.resize(entry.size as usize, 0);
        (entry.file, content)
    };
    let contents = loaded.tree.entries().values().map(sized).collect();
    Ok((loaded, contents))
}

fn state(keyspace: &Keyspace) -> Result<State, LoadError> {
    let (loaded, contents) = load(keyspace)?;
    Ok(loaded.names.walk().map(|(path, file)| (path, contents[&file].clone())).collect())
}

/// A writer with a flat directory, whose files are named by their numbers.
struct Run {
    keyspace: Keyspace,
    tree: Tree,
    files: BTreeMap<u64, Vec<u8>>,
    spool: Vec<u8>,
}

impl Run {
    fn open(keyspace: Keyspace) -> Self {
        let (Loaded { tree, mut cleanup, .. }, files) = load(&keyspace).unwrap();
        let mut run = Self { keyspace, tree, files, spool: Vec::new() };
        for (file, content) in run.files.clone() {
            if run.tree.is_new() {
                run.stage(file, 0..content.len(), false);
                continue;
            }
            for (index, data) in (0..).zip(content.chunks(CHUNK)) {
                run.tree.hashes.learn(&Piece {
                    file,
                    range: index * CHUNK_BYTES..(index + 1) * CHUNK_BYTES,
                    data,
                });
            }
        }
        while run.step(&mut cleanup).is_some() {}
        run
    }

    fn stage(&mut self, file: u64, range: std::ops::Range<usize>, is_fold: bool) {
        let (content, block) = (&self.files[&file], BLOCK_BYTES as usize);
        let end = if range.end < content.len() {
            range.end.next_multiple_of(block)
        } else {
            (range.start + 1).max(content.len()).next_multiple_of(CHUNK)
        };
        let mut start = range.start - range.start % block;
        while start < end {
            let stop = (start + 1).next_multiple_of(CHUNK).min(end);
            let data = &content[start.min(content.len())..stop.min(content.len())];
            self.tree
                .stage(&Piece { file, range: start as u64..stop as u64, data }, is_fold, &mut self.spool)
                .unwrap();
            start = stop;
        }
    }

    fn write(&mut self, file: u64, offset: usize, data: &[u8]) {
        let content = self.files.entry(file).or_default();
        content.resize(content.len().max(offset + data.len()), 0);
        content[offset..][..data.len()].copy_from_slice(data);
        self.stage(file, offset..offset + data.len(), false);
        self.describe(file);
    }

    fn describe(&mut self, file: u64) {
        let names = vec![Name { parent: ROOT, name: file.to_string().into() }];
        self.tree.set_entry(Entry { file, names, size: self.files[&file].len() as u64, ..Entry::default() });
    }

    fn change(&mut self, rng: &mut StdRng) {
        let existing = self.files.keys().nth(rng.random_range(0..5)).copied();
        let file = existing.unwrap_or_else(|| self.tree.new_file());
        let size = self.files.entry(file).or_default().len();
        let length = [1, 100, 5000, CHUNK, 2 * CHUNK][rng.random_range(0..5)];
        let data: Vec<u8> = std::iter::repeat_n(rng.random_range(0..4), length).collect();
        match rng.random_range(0..8) {
            0 => {
                self.files.remove(&file);
                self.tree.remove(file);
            }
            1 => {
                let size = rng.random_range(0..=size + 9);
                self.files.entry(file).or_default().resize(size, 0);
                self.stage(file, size..size, false);
                self.describe(file);
            }
            2 if size < 3 * CHUNK => self.write(file, size, &data),
            _ => self.write(file, rng.random_range(0..2 * CHUNK), &data),
        }
    }

    fn fold(&mut self, quota: u64) {
        for chunk in self.tree.due_folds(quota) {
            self.stage(chunk.file, chunk.offset() as usize..chunk.offset() as usize + CHUNK, true);
        }
    }

    /// Carries out the next transaction, and returns whether it has completed the cut.
    fn step(&mut self, cut: &mut Cut) -> Option<bool> {
        let transaction = cut.next(&mut self.tree, &keys(), &self.spool).unwrap()?;
        let (completes_cut, mut written) = (transaction.completes_cut, Vec::new());
        for operation in Writer::new(keys(), Fence { key: "job/1".into(), token: 1 }, 0).begin(transaction) {
            match operation {
                Operation::Put { key, value } => {
                    assert!(
                        self.keyspace.insert(key.clone(), value).is_none() || key == keys().head(),
                        "{key}"
                    );
                    written.push(key);
                }
                Operation::Delete { key, end } => {
                    let is_deleted = |other: &String| *other == key || (key < *other && *other < end);
                    assert!(!written.iter().any(is_deleted), "etcd refuses to put and delete {key} at once");
                    self.keyspace.retain(|other, _| !is_deleted(other));
                }
            }
        }
        Some(completes_cut)
    }

    fn store(&mut self) {
        let mut cut = Cut::at(1);
        while self.step(&mut cut).is_some() {}
    }

    fn expected(&self) -> State {
        self.files.iter().map(|(file, content)| (file.to_string().into(), content.clone())).collect()
    }
}

#[test]
fn every_revision_is_one_whole_cut_wherever_its_writer_dies() {
    for seed in 0..12 {
        let mut rng = StdRng::seed_from_u64(seed);
        let (mut run, mut stored) = (Run::open(Keyspace::new()), State::new());
        for _ in 0..40 {
            for _ in 0..[1, 1, 2, 9][rng.random_range(0..4)] {
                run.change(&mut rng);
            }
            if rng.random_bool(0.05) && run.tree.head().cut > 0 {
                run.tree.restart();
                for file in run.files.clone().into_keys() {
                    run.stage(file, 0..usize::MAX, false);
                }
            }
            run.fold(400_000);
            let (mut cut, mut is_dead) = (Cut::at(1), false);
            while !is_dead && let Some(completes_cut) = run.step(&mut cut) {
                if completes_cut {
                    stored = run.expected();
                }
                assert!(state(&run.keyspace).unwrap() == stored, "seed {seed}");
                is_dead = rng.random_bool(0.1);
            }
            if is_dead {
                run = Run::open(run.keyspace);
            }
            assert_eq!(run.keyspace.len() as u64, run.tree.key_count() + 1, "seed {seed} has left garbage");
        }
    }
}

#[test]
fn a_small_write_is_one_small_transaction_and_the_log_stays_short() {
    let (mut run, mut rng) = (Run::open(Keyspace::new()), StdRng::seed_from_u64(1));
    let file = run.tree.new_file();
    run.write(file, 0, &(0..20 * CHUNK + 2000).map(|_| rng.random()).collect::<Vec<u8>>());
    run.store();
    let size = |run: &Run| run.keyspace.values().map(Vec::len).sum::<usize>();
    let before = size(&run);
    run.write(file, 20 * CHUNK + 2000, b"one more line");
    let mut cut = Cut::at(1);
    assert_eq!((run.step(&mut cut), run.step(&mut cut)), (Some(true), None));
    assert!(size(&run) - before < 100, "{} bytes", size(&run) - before);
    for _ in 0..600 {
        run.write(file, rng.random_range(0..20 * CHUNK), &[rng.random()]);
        run.fold(8 << 20);
        run.store();
        assert!(size(&run) < before * 5 / 4 && run.keyspace.len() < 150, "{} keys", run.keyspace.len());
    }
    assert!(state(&run.keyspace).unwrap() == run.expected());
}

#[test]
fn holes_and_zeros_take_no_room() {
    let mut run = Run::open(Keyspace::new());
    let file = run.tree.new_file();
    run.write(file, 50 * CHUNK, &[vec![0; 5 * CHUNK], vec![1]].concat());
    run.store();
    assert_eq!((run.tree.data_bytes(), run.tree.key_count()), (BLOCK_BYTES, 2));
}

fn fixture(text: &str) -> Keyspace {
    let pair = |line: &str| {
        line.split_once(' ').map(|(key, value)| (key.to_owned(), HEXLOWER.decode(value.as_bytes()).unwrap()))
    };
    text.lines().filter_map(pair).collect()
}

#[test]
fn a_missing_or_changed_key_of_any_format_is_noticed() {
    for keyspace in
        [include_str!("legacy/format-1.txt"), include_str!("format-2.txt"), include_str!("format-3.txt")]
            .map(fixture)
    {
        for key in keyspace.keys().filter(|key| **key != keys().versions()) {
            let mut damaged = keyspace.clone();
            let value = damaged.remove(key).unwrap();
            assert!(matches!(state(&damaged), Err(LoadError::Damaged(_))), "without {key}");
            for at in (0..value.len()).step_by(7).filter(|_| *key != keys().head()) {
                let mut changed = value.clone();
                changed[at] ^= 0x10;
                damaged.insert(key.clone(), changed);
                assert!(matches!(state(&damaged), Err(LoadError::Damaged(_))), "byte {at} of {key}");
            }
        }
    }
    assert_eq!(state(&[(keys().head(), br#"{"format": 4}"#.to_vec())].into()), Err(LoadError::Newer(4)));
}

#[test]
fn format_1_opens_and_is_converted_wherever_the_writer_dies() {
    let original = fixture(include_str!("legacy/format-1.txt"));
    let expected = state(&original).unwrap();
    assert_eq!(
        expected.keys().map(|path| path.to_str().unwrap()).collect::<Vec<_>>(),
        ["a.db", "link", "sub", "sub/key"]
    );
    assert_eq!(expected[&PathBuf::from("sub/key")], b"secret");
    for survived in 0..4 {
        let (mut run, mut cut) = (Run::open(original.clone()), Cut::at(1));
        let is_converted = (0..survived).any(|_| run.step(&mut cut) == Some(true));
        // Until then, the keys of format 1 are untouched, and the head has that format.
        let is_untouched =
            |(key, value): (&String, &Vec<u8>)| *key == keys().head() || run.keyspace.get(key) == Some(value);
        let format = Head::parse(&run.keyspace[&keys().head()]).unwrap().format;
        assert!(is_converted || (format == 1 && original.iter().all(is_untouched)));
        let mut run = Run::open(run.keyspace);
        run.store();
        assert!(state(&run.keyspace).unwrap() == expected);
        assert!(
            run.keyspace.keys().all(|key| !key.contains("/slots/"))
                && run.keyspace.contains_key(&keys().versions())
        );
    }
}

/// The fixture is format 1's, converted and then changed. It must never be written again.
#[test]
fn format_2_opens() {
    let (loaded, contents) = load(&fixture(include_str!("format-2.txt"))).unwrap();
    let found: BTreeMap<_, _> =
        loaded.names.walk().map(|(path, file)| (path.to_str().unwrap().to_owned(), file)).collect();
    assert_eq!(found.keys().collect::<Vec<_>>(), ["5", "link", "sub", "sub/key"]);
    let entry = |path: &str| loaded.tree.entries().get(&found[path]).unwrap();
    assert_eq!((entry("link").kind(), entry("link").target.as_slice()), (Kind::Link, &b"sub/key"[..]));
    assert_eq!((entry("sub").kind(), entry("sub").mode), (Kind::Directory, 0o750));
    let Entry { mode, user, group, modified_nanos, .. } = entry("sub/key");
    assert_eq!((mode, user, group, modified_nanos), (0o600, 12, 34, Some(1_000_000_000_000_000_000)));
    assert_eq!(contents[&found["sub/key"]], b"secret");
    assert!(contents[&found["5"]] == [vec![1; CHUNK], vec![0; CHUNK], vec![2; 9], b"tail".to_vec()].concat());
}

#[test]
fn no_stored_name_leads_out_of_the_directory() {
    let entry = |file: u64, kind: Kind, parent: u64, name: &str| {
        (
            file,
            Entry {
                file,
                kind: kind.into(),
                names: vec![Name { parent, name: name.into() }],
                ..Entry::default()
            },
        )
    };
    let link = entry(1, Kind::Link, ROOT, "a");
    assert!(Names::of(&[link.clone(), entry(2, Kind::File, ROOT, "b")].into_iter().collect()).is_ok());
    for other in [
        (ROOT, ".."),
        (ROOT, "b/c"),
        (ROOT, ""),
        (ROOT, "a"),
        (1, "below a link"),
        (9, "orphan"),
        (2, "itself"),
    ] {
        assert!(
            Names::of(&[link.clone(), entry(2, Kind::Directory, other.0, other.1)].into_iter().collect())
                .is_err(),
            "{other:?}"
        );
    }
    assert!(
        Names::of(
            &[entry(1, Kind::Directory, 2, "a"), entry(2, Kind::Directory, 1, "b")].into_iter().collect()
        )
        .is_err()
    );
}

#[test]
fn a_repeated_transaction_is_recognized_by_its_head() {
    let mut writer = Writer::new(keys(), Fence { key: "job/1".into(), token: 1 }, 4);
    let begin = |writer: &mut Writer| {
        let Some(Operation::Put { value, .. }) = writer.begin(Tree::default().reserve(1)).pop() else {
            panic!("no head")
        };
        value
    };
    let first = begin(&mut writer);
    assert_eq!((writer.failed(&first, 9), writer.head_revision()), (Ok(()), 9));
    assert_ne!(begin(&mut writer), first);
    assert_eq!(writer.failed(&first, 9), Err(Superseded));
}

#[test]
fn the_names_of_chunks_are_short_and_in_order() {
    let keys = Keys::of(outrigger_settings::singleton::ELECTION);
    let chunk = |file: u64, index: u64| layout::Key::Chunk { chunk: ChunkId { file, index }, cut: 1 << 41 };
    let all = [
        chunk(9, 0),
        chunk(9, MAX_SIZE / CHUNK_BYTES),
        chunk(36, 0),
        chunk(1 << 41, 0),
        layout::Key::Log { cut: 0, part: 63 },
    ];
    let names = all.map(|key| keys.name(63, key));
    assert!(names.is_sorted() && names[4] < keys.generation(64) && names[0].len() == 44, "{names:?}");
    assert_eq!(
        names.map(|name| layout::Key::parse(&name.as_bytes()[keys.generation(63).len()..])),
        all.map(Some)
    );
}

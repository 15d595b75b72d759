//! Random sequences of cuts against a model of the keyspace, with lost responses, late requests, crashes, failovers and imports.
//!
//! After every transaction, the keyspace must load as the state of the last completed cut. Transactions have three operations here, so
//! most cuts are large.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::*;

type Files = BTreeMap<PathBuf, (Entry, Vec<u8>)>;

#[derive(Clone, Default)]
struct Keyspace {
    revision: i64,
    pairs: BTreeMap<String, Pair>,
}

#[derive(Clone, Default)]
struct Pair {
    value: Vec<u8>,
    created: i64,
    modified: i64,
}

/// A transaction on the network.
#[derive(Clone)]
struct Request {
    conditions: Vec<Condition>,
    operations: Vec<Operation>,
    fence: Fence,
    /// The state that it completes.
    completes: Option<Files>,
}

/// A leader or an import.
struct Process {
    fence: Fence,
    writer: Writer,
    tree: Tree,
    files: Files,
    blocks: Vec<u8>,
    cut: Cut,
    in_flight: Option<Request>,
}

fn keys() -> Keys {
    Keys::of("job")
}

impl Keyspace {
    fn get(&self, key: &str) -> Pair {
        self.pairs.get(key).cloned().unwrap_or_default()
    }

    fn put(&mut self, key: &str, value: &[u8]) {
        let pair =
            self.pairs.entry(key.to_owned()).or_insert(Pair { created: self.revision, ..Pair::default() });
        pair.value = value.to_vec();
        pair.modified = self.revision;
    }

    fn apply(&mut self, request: &Request) -> bool {
        let holds = |condition: &Condition| match condition {
            Condition::Created(key, revision) => self.get(key).created == *revision,
            Condition::Modified(key, revision) => self.get(key).modified == *revision,
        };
        if !request.conditions.iter().all(holds) {
            return false;
        }
        assert_eq!(self.get(&request.fence.key).created, request.fence.token, "a former leader has written");
        assert!(request.operations.len() <= 4);
        self.revision += 1;
        for operation in &request.operations {
            match operation {
                Operation::Put { key, value: Value::Bytes(bytes) } => self.put(key, bytes),
                Operation::Put { .. } => panic!("a block was not resolved"),
                Operation::Delete { key, end } => {
                    self.pairs.retain(|other, _| other != key && !(key..end).contains(&other))
                }
            }
        }
        true
    }

    fn load(&self) -> Result<(Files, Loaded), LoadError> {
        let mut loader = Loader::new(keys(), 7);
        let mut items = Vec::new();
        for (key, pair) in &self.pairs {
            items.extend(loader.push(key.as_bytes(), pair.value.clone())?);
        }
        items.extend(loader.settle()?);
        let mut files: Vec<(PathBuf, (Entry, Vec<u8>))> = Vec::new();
        for item in items {
            match item {
                Item::Entry(path, entry) => files.push((path, (entry.clone(), vec![0; entry.size as usize]))),
                Item::Block(offset, bytes) => {
                    let content = &mut files.last_mut().unwrap().1.1;
                    content.iter_mut().skip(offset as usize).zip(bytes).for_each(|(old, new)| *old = new);
                }
            }
        }
        Ok((files.into_iter().collect(), loader.finish()?))
    }
}

fn entry(kind: Kind, size: usize, block_size: u32) -> Entry {
    Entry { kind, mode: 0o644, user: 1, group: 2, modified_nanos: 3, size: size as u64, block_size }
}

impl Process {
    fn start(keyspace: &mut Keyspace, key: String) -> Self {
        keyspace.revision += 1;
        keyspace.put(&key, b"");
        let fence = Fence { key, token: keyspace.revision };
        let (files, loaded) = keyspace.load().unwrap();
        let Loaded { tree, cleanup } =
            if fence.key == keys().import() { loaded.for_import() } else { loaded };
        let writer = Writer::new(keys(), fence.clone(), keyspace.get(&keys().head()).modified);
        Self { fence, writer, tree, files, blocks: Vec::new(), cut: cleanup, in_flight: None }
    }

    fn remove(&mut self, path: &Path) {
        self.tree.remove(path);
        self.files.retain(|other, _| !other.starts_with(path));
    }

    fn write(&mut self, path: &Path, entry: Entry, content: Vec<u8>) {
        let mut draft = Draft { entry: entry.clone(), blocks: BTreeMap::new() };
        for (number, bytes) in (0..).zip(content.chunks(entry.block_size.max(1) as usize)) {
            let extent = Extent { offset: self.blocks.len() as u64, length: bytes.len() as u32 };
            if !self.tree.has_block(path, entry.block_size, number, Hash::of(bytes)) {
                draft.blocks.insert(number, Block { hash: Hash::of(bytes), extent });
                self.blocks.extend(bytes);
            }
        }
        self.tree.stage(path, draft);
        self.files.insert(path.to_owned(), (entry, content));
    }

    fn change(&mut self, random: &mut StdRng) {
        let path = Path::new(["a", "b", "d", "d/a", "d/b"][random.random_range(0..5)]);
        let is_directory = |path: &Path| self.files.get(path).is_some_and(|it| it.0.kind == Kind::Directory);
        if path.components().count() > 1 && !is_directory(Path::new("d")) {
            return;
        }
        let (mut block_size, mut content) =
            self.files.get(path).map_or((0, Vec::new()), |it| (it.0.block_size, it.1.clone()));
        let choice = random.random_range(0..12);
        if choice < 3 || block_size == 0 {
            self.remove(path);
            block_size = random.random_range(2..4);
        }
        match choice {
            0 => return,
            1 => return self.write(path, entry(Kind::Directory, 0, 0), Vec::new()),
            2 => return self.write(path, entry(Kind::Link(Path::new("../x").into()), 0, 0), Vec::new()),
            3 => block_size = 5 - block_size,
            4..8 => content.resize_with(random.random_range(0..12), || random.random()),
            _ => content.iter_mut().filter(|_| random.random_bool(0.2)).for_each(|byte| *byte ^= 1),
        }
        self.write(path, entry(Kind::File, content.len(), block_size), content);
    }

    /// The request in flight, or else the next one.
    fn request(&mut self, random: &mut StdRng, keyspace: &Keyspace) -> Request {
        while self.in_flight.is_none() {
            let Some(transaction) = self.cut.next(&keys()) else {
                if keyspace.get(&keys().head()).modified == self.writer.head_revision() {
                    let slots = keyspace.pairs.keys().filter(|key| key.contains("/slots/")).count();
                    assert_eq!(slots as u64, self.tree.slots, "garbage is left");
                }
                (0..random.random_range(1..4)).for_each(|_| self.change(random));
                self.cut = self.tree.cut(0);
                continue;
            };
            let completes = transaction.completes_cut.then(|| self.files.clone());
            let mut operations = self.writer.begin(transaction);
            for operation in &mut operations {
                if let Operation::Put { value, .. } = operation
                    && let Value::Block(Extent { offset, length }) = *value
                {
                    *value = Value::Bytes(self.blocks[offset as usize..][..length as usize].into());
                }
            }
            self.in_flight = Some(Request {
                conditions: self.writer.conditions(),
                operations,
                fence: self.fence.clone(),
                completes,
            });
        }
        self.in_flight.clone().unwrap()
    }
}

#[derive(Default)]
struct World {
    keyspace: Keyspace,
    expected: Files,
    /// A former leader goes on until a transaction fails.
    processes: Vec<Process>,
    /// Copies of requests that have timed out.
    late: Vec<Request>,
    acknowledged: usize,
    recognized: usize,
}

impl World {
    fn deliver(&mut self, request: &Request) -> bool {
        let is_applied = self.keyspace.apply(request);
        if let Some(files) = request.completes.clone().filter(|_| is_applied) {
            self.expected = files;
        }
        assert_eq!(self.keyspace.load().unwrap().0, self.expected);
        is_applied
    }

    fn step_process(&mut self, random: &mut StdRng) {
        let index = random.random_range(0..self.processes.len());
        let request = self.processes[index].request(random, &self.keyspace);
        if random.random_bool(0.2) {
            return self.late.push(request);
        }
        let is_applied = self.deliver(&request);
        if random.random_bool(0.2) {
            return;
        }
        let head = self.keyspace.get(&keys().head());
        let process = &mut self.processes[index];
        process.in_flight = None;
        if is_applied {
            process.writer.succeeded(self.keyspace.revision);
        } else if process.writer.failed(&head.value, head.modified).is_ok() {
            self.recognized += 1;
        } else {
            let is_entitled = self.keyspace.get(&process.fence.key).created == process.fence.token;
            let has_lost_its_head =
                serde_json::from_slice::<Head>(&head.value).is_ok_and(|it| it.writer != process.fence.token);
            assert!(
                !is_entitled || has_lost_its_head || self.keyspace.pairs.contains_key(&keys().import()),
                "it gave up for nothing"
            );
            self.processes.remove(index);
            return;
        }
        if let Some(files) = request.completes {
            assert_eq!(files, self.expected, "a cut was acknowledged that is not the stored one");
            self.acknowledged += 1;
        }
    }

    fn step(&mut self, random: &mut StdRng) {
        let is_importing = self.keyspace.pairs.contains_key(&keys().import());
        match random.random_range(0..60) {
            0 if !is_importing => self.processes.push(Process::start(&mut self.keyspace, keys().import())),
            0..=4 if is_importing => drop(self.keyspace.pairs.remove(&keys().import())),
            choice if choice == 15 || self.processes.is_empty() => {
                self.keyspace.pairs.retain(|key, _| !key.starts_with("job/"));
                let key = format!("job/{}", self.keyspace.revision);
                self.processes.push(Process::start(&mut self.keyspace, key));
            }
            5..15 if !self.late.is_empty() => {
                let request = self.late.swap_remove(random.random_range(0..self.late.len()));
                self.deliver(&request);
            }
            _ => self.step_process(random),
        }
    }
}

fn simulate(seed: u64) -> World {
    let mut random = StdRng::seed_from_u64(seed);
    let mut world = World::default();
    let steps = std::panic::AssertUnwindSafe(|| (0..300).for_each(|_| world.step(&mut random)));
    assert!(std::panic::catch_unwind(steps).is_ok(), "seed {seed}");
    world
}

#[test]
fn every_revision_holds_the_last_completed_cut_whatever_is_lost_repeated_or_late() {
    let worlds = Vec::from_iter((0..300).map(simulate));
    assert!(worlds.iter().map(|world| world.acknowledged).sum::<usize>() > 5_000);
    assert!(worlds.iter().map(|world| world.recognized).sum::<usize>() > 1_000);
}

#[test]
fn a_key_that_is_changed_or_missing_never_loads_as_another_state() {
    let mut refused = 0;
    for World { keyspace, expected, .. } in (0..20).map(simulate) {
        for key in keyspace.pairs.keys().filter(|key| key.contains("/slots/")) {
            let mut without = keyspace.clone();
            without.pairs.remove(key);
            let mut changed = keyspace.clone();
            changed.pairs.get_mut(key).unwrap().value.push(1);
            for loaded in [without.load(), changed.load()] {
                refused += usize::from(loaded.is_err());
                assert!(loaded.is_err() || loaded.unwrap().0 == expected, "{key}");
            }
        }
        let mut headless = keyspace.clone();
        headless.pairs.remove(&keys().head());
        assert!(expected.is_empty() || headless.load().is_err());
    }
    assert!(refused > 100);
}

/// Stores these entries without the checks that a real directory implies.
fn stored(entries: &[(&str, Kind)]) -> Keyspace {
    let mut world = World::default();
    let mut process = Process::start(&mut world.keyspace, "job/1".to_owned());
    for (path, kind) in entries {
        process.write(Path::new(path), entry(kind.clone(), 0, 1), Vec::new());
    }
    let mut cut = process.tree.cut(0);
    while let Some(transaction) = cut.next(&keys()) {
        let operations = process.writer.begin(transaction);
        world.keyspace.apply(&Request {
            conditions: Vec::new(),
            operations,
            fence: process.fence.clone(),
            completes: None,
        });
    }
    world.keyspace
}

#[test]
fn no_path_leads_out_of_the_directory() {
    let link = Kind::Link(Path::new("/etc").into());
    assert!(stored(&[("a", Kind::Directory), ("a/..b", Kind::File), ("c", link.clone())]).load().is_ok());
    for path in ["/etc/passwd", "../a", "a/../../b", "", ".", "c/passwd", "missing/b"] {
        let loaded = stored(&[("a", Kind::Directory), ("c", link.clone()), (path, Kind::File)]).load();
        assert!(matches!(loaded, Err(LoadError::Damaged(_))), "{path}");
    }
}

#[test]
fn a_later_format_is_refused_whatever_its_head_looks_like() {
    assert_eq!(Head::parse(br#"{"format":2,"cut":"x"}"#), Err(LoadError::Newer(2)));
    assert!(matches!(Head::parse(b"{}"), Err(LoadError::Damaged(_))));
}

#[test]
fn elections_do_not_share_a_prefix() {
    let prefixes = ["a", "a/b", "a%2Fb", "_", outrigger_settings::singleton::ELECTION]
        .map(|name| Keys::of(name).prefix().to_owned());
    for (index, prefix) in prefixes.iter().enumerate() {
        assert!(
            prefixes.iter().enumerate().all(|(other, it)| other == index || !it.starts_with(prefix)),
            "{prefix}"
        );
    }
}

#[test]
fn limits_are_checked_before_anything_is_written() {
    let mut tree = Keyspace::default().load().unwrap().1.tree;
    let block = Block { hash: Hash::of(b""), extent: Extent { offset: 0, length: 1 << 16 } };
    let draft = |size: usize| Draft {
        entry: entry(Kind::File, size, 1 << 16),
        blocks: (0..size as u32 >> 16).map(|it| (it, block)).collect(),
    };
    tree.stage(Path::new("big"), draft(1 << 30));
    assert_eq!(tree.check(2 << 30), Ok(()));
    assert!(matches!(tree.check(1 << 30), Err(LimitError::Quota { .. })));
    tree.stage(Path::new("small"), draft(1));
    assert_eq!(tree.check(2 << 30), Err(LimitError::Bytes { bytes: MAX_BYTES + 1, largest: "big".into() }));
    tree.discard();
    (0..=MAX_COUNT).for_each(|number| tree.stage(Path::new(&number.to_string()), draft(0)));
    assert_eq!(tree.check(2 << 30), Err(LimitError::Count(MAX_COUNT + 1)));
}

/// A wrapper wrote these keys, one on each line with its value in hexadecimal. Never record them again to make this pass.
#[test]
fn the_keys_of_format_1_load() {
    let mut keyspace = Keyspace::default();
    for (key, value) in include_str!("format-1.txt").lines().filter_map(|line| line.split_once(' ')) {
        let bytes = (0..value.len()).step_by(2).map(|at| u8::from_str_radix(&value[at..at + 2], 16).unwrap());
        keyspace.put(key, &Vec::from_iter(bytes));
    }
    let (files, _) = keyspace.load().unwrap();
    let listed = files.iter().map(|(path, (it, _))| {
        format!("{path:?} {:?} {:o} {}:{} {}", it.kind, it.mode, it.user, it.group, it.size)
    });
    let expected = [
        r#""a.db" File 644 0:0 1024"#,
        r#""link" Link("sub/key") 777 0:0 0"#,
        r#""sub" Directory 750 0:0 0"#,
        r#""sub/key" File 600 12:34 6"#,
    ];
    assert_eq!(Vec::from_iter(listed), expected);
    let (key, secret) = &files[Path::new("sub/key")];
    assert_eq!((key.modified_nanos, secret.as_slice()), (1_000_000_000_000_000_000, &b"secret"[..]));
    let database = &files[Path::new("a.db")].1;
    assert!(database.starts_with(b"SQLite format 3\0") && database.ends_with(b"a row"));
}

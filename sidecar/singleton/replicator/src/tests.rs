//! Three candidates with real directories, and a keyspace in memory. Whatever happens to a standby, it takes over with the leader's files.

mod adoption;
mod keyspace;

use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::os::unix::fs::{FileExt as _, MetadataExt as _, PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use inotify::{Inotify, WatchMask};
use outrigger_files::Fence;
use outrigger_mirror::Mirror;
use outrigger_settings::files::Ignore;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{Rng as _, RngExt as _, SeedableRng as _};

use self::keyspace::InMemory;
use crate::follow::Follower;
use crate::replicate::Replicator;
use crate::standby::Standby;
use crate::{Files, Options};

/// With this much, a candidate writes an index.
const BALLAST_BYTES: usize = 9 << 20;

thread_local! {
    static LOG: std::cell::RefCell<Vec<String>> = const { std::cell::RefCell::new(Vec::new()) };
}

/// The tests take the place of the directory's thread.
struct Candidate {
    files: Arc<Files<InMemory>>,
    mirror: Option<Mirror>,
}

fn candidate(root: &Path, keyspace: &InMemory) -> Candidate {
    let options = Options {
        election: "job".to_owned(),
        root: root.to_owned(),
        ignore: Ignore::new(&["*.tmp".to_owned()]).unwrap(),
        confirmed_ignore: Ignore::default(),
        scratch: Vec::new(),
        set_aside: root.with_extension("replaced"),
        host: "host".to_owned(),
        wanted_host: None,
        allows_any_host: false,
        is_disposable: false,
        routes: Vec::new(),
        is_gate_only: false,
        keeps_dumpable: false,
        shares_volume: false,
        waits_for_import: false,
        owner: None,
        program_version: None,
        trial: std::time::Duration::ZERO,
        log: |line| LOG.with_borrow_mut(|log| log.push(line.to_owned())),
    };
    Candidate { files: Files::new(options, keyspace.clone(), true).unwrap(), mirror: None }
}

async fn lead(Candidate { files, mirror }: &mut Candidate) -> Replicator<'_, InMemory> {
    let fence = Fence { key: "no key".to_owned(), token: 0 };
    Replicator::start(files, mirror, files.next_monitor().unwrap(), fence).await.unwrap()
}

async fn follow(Candidate { files, mirror }: &mut Candidate) {
    Standby::new(files).attempt(mirror).await.unwrap();
}

fn paths(root: &Path) -> Vec<PathBuf> {
    let (mut found, mut next) = (vec![root.to_owned()], 0);
    while let Some(path) = found.get(next).cloned() {
        next += 1;
        if path.symlink_metadata().unwrap().is_dir() {
            let mut children: Vec<PathBuf> =
                fs::read_dir(path).unwrap().map(|it| it.unwrap().path()).collect();
            children.sort();
            found.extend(
                children.into_iter().filter(|it| !it.ends_with(".outrigger") && it.extension().is_none()),
            );
        }
    }
    found.split_off(1)
}

/// The mode, the links and the time of each path, and its contents.
fn state(root: &Path) -> BTreeMap<PathBuf, (String, Vec<u8>)> {
    let describe = |path: PathBuf| {
        let found = path.symlink_metadata().unwrap();
        let (detail, content) = if found.is_file() {
            (format!("{} {:?}", found.nlink(), found.modified().unwrap()), fs::read(&path).unwrap())
        } else {
            (format!("{:?}", path.read_link().ok()), Vec::new())
        };
        (path.strip_prefix(root).unwrap().to_owned(), (format!("{:o} {detail}", found.mode()), content))
    };
    paths(root).into_iter().map(describe).collect()
}

fn random_bytes(rng: &mut StdRng, length: usize) -> Vec<u8> {
    let mut bytes = vec![0; length];
    rng.fill_bytes(&mut bytes);
    bytes
}

/// One random change. It may fail.
fn change(root: &Path, rng: &mut StdRng) -> std::io::Result<()> {
    let all: Vec<PathBuf> = paths(root).into_iter().filter(|path| !path.ends_with("ballast")).collect();
    let of_kind = |is_kind: fn(&fs::Metadata) -> bool| -> Vec<PathBuf> {
        all.iter().filter(|path| is_kind(&path.symlink_metadata().unwrap())).cloned().collect()
    };
    let directories = [of_kind(fs::Metadata::is_dir), vec![root.to_owned()]].concat();
    let new = directories.choose(rng).unwrap().join(["a", "b", "c", "d"].choose(rng).unwrap());
    let unused = if new.symlink_metadata().is_ok() { root.join("e/f/g") } else { new.clone() };
    let any = all.choose(rng).unwrap_or(&unused).clone();
    let file = of_kind(fs::Metadata::is_file).choose(rng).unwrap_or(&unused).clone();
    let length = *[1, 100, 5000, 140_000].choose(rng).unwrap();
    let data = if rng.random_bool(0.15) { vec![0; 2 * length] } else { random_bytes(rng, length) };
    let open = || File::options().write(true).open(&file);
    match rng.random_range(0..16) {
        0 | 1 => File::create_new(new)?.write_all_at(&data, 0),
        2 => fs::create_dir(new),
        3 => symlink(any.file_name().unwrap(), new),
        4 => fs::hard_link(file, new),
        5 | 6 => fs::rename(any, new),
        7 => fs::remove_file(&any).or_else(|_| fs::remove_dir_all(any)),
        8 => open()?.set_len(rng.random_range(0..300_000)),
        9 => fs::set_permissions(file, Permissions::from_mode(*[0o600, 0o755, 0o444].choose(rng).unwrap())),
        10..13 => open()?.write_all_at(&data, file.metadata()?.len().min(400_000)),
        _ => open()?.write_all_at(&data, rng.random_range(0..300_000)),
    }
}

#[tokio::test]
async fn a_standby_takes_over_with_the_leaders_files_whatever_has_happened_to_it() {
    let seeds = std::env::var("SEEDS").map_or(2, |count| count.parse().unwrap());
    for seed in 0..seeds {
        let (mut rng, keyspace, top) =
            (StdRng::seed_from_u64(seed), InMemory::default(), tempfile::tempdir().unwrap());
        let roots = ["0", "1", "2"].map(|name| top.path().join(name));
        let mut all: Vec<_> = roots.iter().map(|root| Some(candidate(root, &keyspace))).collect();
        fs::write(roots[0].join("ballast"), random_bytes(&mut rng, BALLAST_BYTES)).unwrap();
        let (mut leader, mut stored) = (0, state(&roots[0]));
        for run in 0..12 {
            let mut leading = all[leader].take().unwrap();
            let mut replicator = lead(&mut leading).await;
            assert!(state(&roots[leader]) == stored, "seed {seed}, run {run}");
            for _ in 0..25 {
                for _ in 0..rng.random_range(1..5) {
                    drop(change(&roots[leader], &mut rng));
                }
                replicator.store_changes(false).await.unwrap();
                // One standby is often far behind.
                let standby = (leader + if rng.random_bool(0.9) { 1 } else { 2 }) % 3;
                match rng.random_range(0..24) {
                    0 => drop(change(&roots[standby], &mut rng)),
                    1 => {
                        all[standby] = None;
                        all[standby] = Some(candidate(&roots[standby], &keyspace));
                    }
                    2..10 => {
                        follow(all[standby].as_mut().unwrap()).await;
                        assert!(state(&roots[standby]) == state(&roots[leader]), "seed {seed}, run {run}");
                    }
                    _ => {}
                }
            }
            stored = state(&roots[leader]);
            if rng.random_bool(0.5) {
                // The leader dies before this is stored, or in the middle of storing it.
                drop(change(&roots[leader], &mut rng));
                fs::write(roots[leader].join("lost"), random_bytes(&mut rng, 1 << 21)).unwrap();
                keyspace.until_first_chunk(replicator.store_changes(false)).await;
            }
            drop(replicator);
            all[leader] = Some(leading);
            leader = rng.random_range(0..3);
        }
        // Only the first download of each standby has had the ballast, and nothing has had to be done twice.
        assert_eq!(keyspace.most_reads_of_a_ballast_chunk(), 2, "seed {seed}");
        let log = LOG.take();
        assert_eq!(
            log.iter().find(|line| line.contains("checked again") || line.contains("cannot")),
            None,
            "seed {seed}"
        );
    }
}

#[tokio::test]
async fn a_takeover_touches_only_what_has_changed_and_a_foreign_change_is_reported() {
    let (keyspace, top) = (InMemory::default(), tempfile::tempdir().unwrap());
    let roots = ["0", "1"].map(|name| top.path().join(name));
    let [mut first, mut second] = roots.each_ref().map(|root| candidate(root, &keyspace));
    fs::write(roots[0].join("ballast"), vec![1; 1 << 20]).unwrap();
    let replicator = lead(&mut first).await;
    follow(&mut second).await;
    fs::write(roots[1].join("cache.tmp"), "ignored").unwrap();
    follow(&mut second).await;
    assert_eq!(LOG.take().iter().find(|line| line.contains("warning")), None);

    let ballast = File::options().write(true).open(roots[1].join("ballast")).unwrap();
    let time = ballast.metadata().unwrap().modified().unwrap();
    ballast.write_all_at(b"x", 500_000).and_then(|()| ballast.set_modified(time)).unwrap();
    drop(ballast);
    follow(&mut second).await;
    assert!(state(&roots[1]) == state(&roots[0]) && roots[1].join("cache.tmp").exists());
    assert!(LOG.take()[0].contains("1/ballast\" for writing, but only the leader's changes are stored"));

    // A run that is given up before it has begun must not leave its monitor to the next.
    second.files.next_monitor().unwrap().end();
    follow(&mut second).await;
    assert!(!second.files.next_monitor().unwrap().is_ended());

    drop(replicator);
    let mut reads = Inotify::init().unwrap();
    for root in &roots {
        reads.watches().add(root.join("ballast"), WatchMask::ACCESS).unwrap();
    }
    let mut was_read = || reads.read_events(&mut [0; 1024]).is_ok();
    // The former leader's directory stays trusted too.
    drop(lead(&mut second).await);
    drop(lead(&mut first).await);
    assert!(!was_read());
    assert!(state(&roots[1]) == state(&roots[0]) && was_read());
}

#[tokio::test]
async fn a_foreign_chmod_is_undone_although_the_standby_sets_the_mode_of_a_file_with_the_same_name() {
    let (keyspace, top) = (InMemory::default(), tempfile::tempdir().unwrap());
    let roots = ["0", "1"].map(|name| top.path().join(name));
    let [mut first, mut second] = roots.each_ref().map(|root| candidate(root, &keyspace));
    for directory in ["a", "b"].map(|name| roots[0].join(name)) {
        fs::create_dir(&directory).and_then(|()| fs::write(directory.join("f"), "x")).unwrap();
    }
    let mut replicator = lead(&mut first).await;
    follow(&mut second).await;
    fs::set_permissions(roots[0].join("a/f"), Permissions::from_mode(0o600)).unwrap();
    replicator.store_changes(false).await.unwrap();

    // This is during the download, after the standby has looked for foreign changes.
    fs::set_permissions(roots[1].join("b/f"), Permissions::from_mode(0o777)).unwrap();
    let (files, mut store) = (&second.files, second.files.store.clone());
    let moment = store.moment(0, &mut Err).await.unwrap();
    let mut follower = Follower { files, store: &mut store, monitor: files.next_monitor().unwrap(), moment };
    second.mirror = Some(follower.catch_up(second.mirror.take(), false, &mut Err).await.unwrap());
    follow(&mut second).await;
    assert_eq!(state(&roots[1]), state(&roots[0]));
}

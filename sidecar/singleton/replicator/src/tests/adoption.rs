//! A directory that keeps changing is copied in passes, runs in the cluster, and is given back.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use outrigger_capture::read_attributes;
use rustix::fs::{CWD, Mode, XattrFlags, mkfifoat, removexattr, setxattr};

use super::*;
use crate::{Adoption, Store};

fn adoption<'a>(keyspace: &InMemory, root: &'a Path, scratch: &'a Path) -> Adoption<'a, InMemory> {
    let mut store = Store::new(keyspace.clone(), "job");
    store.owner = Some("mark".to_owned());
    Adoption { store, root, ignore: Ignore::default(), scratch }
}

fn directories(top: &Path) -> [PathBuf; 3] {
    ["old", "scratch", "new"]
        .map(|name| top.join(name))
        .map(|path| fs::create_dir(&path).map(|()| path).unwrap())
}

#[tokio::test]
async fn the_program_starts_on_exactly_the_last_pass_and_the_old_directory_gets_its_later_changes() {
    for seed in 0..std::env::var("SEEDS").map_or(4, |count| count.parse().unwrap()) {
        let (mut rng, keyspace, top) =
            (StdRng::seed_from_u64(seed), InMemory::default(), tempfile::tempdir().unwrap());
        let [old, scratch, new] = directories(top.path());
        fs::write(old.join("ballast"), random_bytes(&mut rng, 2 << 20)).unwrap();
        let mut files = candidate(&new, &keyspace);
        for pass in 0..4 {
            let is_done = Arc::new(AtomicBool::new(false));
            let (root, flag) = (old.clone(), Arc::clone(&is_done));
            let program = std::thread::spawn(move || {
                let mut rng = StdRng::seed_from_u64(seed * 10 + pass);
                for count in 0..40 {
                    if count < 10 || !flag.load(Ordering::Relaxed) {
                        drop(change(&root, &mut rng));
                    }
                }
            });
            adoption(&keyspace, &old, &scratch).copy(false).await.unwrap();
            is_done.store(true, Ordering::Relaxed);
            program.join().unwrap();
            follow(&mut files).await;
        }
        assert!(
            tokio::time::timeout(Duration::from_millis(50), lead(&mut files)).await.is_err(),
            "seed {seed}"
        );

        // Neither its size nor its time shows this change.
        let ballast = File::options().write(true).open(old.join("ballast")).unwrap();
        let time = ballast.metadata().unwrap().modified().unwrap();
        ballast.write_all_at(b"late", 700_000).and_then(|()| ballast.set_modified(time)).unwrap();
        let last = adoption(&keyspace, &old, &scratch).copy(true).await.unwrap();
        assert!((1..2 << 20).contains(&last.changed_bytes), "seed {seed}: {last:?}");
        let mut replicator = lead(&mut files).await;
        assert!(state(&new) == state(&old), "seed {seed}");

        (0..20).for_each(|_| drop(change(&new, &mut rng)));
        replicator.store_changes(false).await.unwrap();
        // A repeated last pass must not bring the outdated files back.
        assert_eq!(adoption(&keyspace, &old, &scratch).copy(true).await.unwrap().revision, 0);
        if seed % 2 == 1 {
            fs::remove_file(scratch.join("index")).unwrap();
        }
        assert!(adoption(&keyspace, &old, &scratch).give_back(|_| {}, |_| {}).await.unwrap().revision > 0);
        assert!(state(&old) == state(&new) && !old.join(".outrigger").exists(), "seed {seed}");
        assert!(adoption(&keyspace, &old, &scratch).copy(true).await.is_err());
    }
}

#[tokio::test]
async fn a_rough_copy_is_never_given_back_or_finished_afterwards() {
    let (keyspace, top) = (InMemory::default(), tempfile::tempdir().unwrap());
    let [old, scratch, _] = directories(top.path());
    fs::write(old.join("a"), "early").unwrap();
    adoption(&keyspace, &old, &scratch).copy(false).await.unwrap();
    fs::write(old.join("a"), "late").unwrap();
    let held = File::open(old.join("a")).unwrap();
    held.lock().unwrap();
    assert!(adoption(&keyspace, &old, &scratch).copy(true).await.is_err());
    drop(held);
    for _ in 0..2 {
        assert_eq!(adoption(&keyspace, &old, &scratch).give_back(|_| {}, |_| {}).await.unwrap().revision, 0);
    }
    assert_eq!(fs::read_to_string(old.join("a")).unwrap(), "late");
    assert!(
        adoption(&keyspace, &old, &scratch).copy(true).await.unwrap_err().to_string().contains("going back")
    );
}

#[tokio::test]
async fn attributes_fifos_set_id_bits_and_times_go_there_and_back() {
    let (keyspace, top) = (InMemory::default(), tempfile::tempdir().unwrap());
    let [old, scratch, new] = directories(top.path());
    let properties = |root: &Path| -> Vec<_> {
        let of = |path: PathBuf| {
            let found = path.symlink_metadata().unwrap();
            (found.mode(), found.modified().unwrap(), read_attributes(&path, false).unwrap())
        };
        paths(root).into_iter().map(of).collect()
    };
    let make = |directory: PathBuf| {
        fs::create_dir(&directory).and_then(|()| fs::write(directory.join("tool"), "x")).unwrap();
        setxattr(directory.join("tool"), "user.etag", b"1", XattrFlags::empty()).unwrap();
        fs::set_permissions(directory.join("tool"), Permissions::from_mode(0o4555)).unwrap();
        mkfifoat(CWD, directory.join("control"), Mode::RWXU).unwrap();
        symlink("tool", directory.join("link")).unwrap();
        setxattr(&directory, "user.kind", b"bucket", XattrFlags::empty()).unwrap();
        File::open(directory).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
    };
    make(old.join("before"));
    fs::set_permissions(&old, Permissions::from_mode(0o700)).unwrap();
    fs::set_permissions(&new, Permissions::from_mode(0o777)).unwrap();
    adoption(&keyspace, &old, &scratch).copy(false).await.unwrap();
    // Neither the file's size nor its time shows this change.
    setxattr(old.join("before"), "user.kind", b"folder", XattrFlags::empty()).unwrap();
    adoption(&keyspace, &old, &scratch).copy(true).await.unwrap();
    let mut files = candidate(&new, &keyspace);
    let mut replicator = lead(&mut files).await;
    assert_eq!(properties(&new), properties(&old));

    make(new.join("after"));
    removexattr(new.join("before"), "user.kind").unwrap();
    replicator.store_changes(false).await.unwrap();
    adoption(&keyspace, &old, &scratch).give_back(|_| {}, |_| {}).await.unwrap();
    assert_eq!((properties(&old), paths(&old).len()), (properties(&new), 8));
    // The mode of an emptyDir must not open up the old volume.
    assert_eq!(old.metadata().unwrap().mode() & 0o777, 0o700);
}

//! The capture without a filter, so every writer is one from outside. tests/files/calls_model.py has it with one.

use std::fs::{self, File};
use std::io::Write as _;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant, UNIX_EPOCH};

use outrigger_files::{Cut, Keys, Taken};
use outrigger_settings::files::Ignore;

use super::*;

fn follow(root: &Path) -> Capture {
    let mut capture = Capture::of_source(root, Ignore::default()).unwrap();
    capture.monitor.lead_until(Duration::MAX);
    let taken = capture.take(u64::MAX, false).unwrap();
    store(&mut capture, taken);
    capture
}

/// Returns how many bytes were staged.
fn store(capture: &mut Capture, taken: Taken) -> u64 {
    let (staged, mut cut) = (capture.tree.staged_bytes(), Cut::at(0));
    while capture.next_transaction(&mut cut, &Keys::of("job")).unwrap().is_some() {}
    capture.stored(taken);
    staged
}

#[test]
fn the_audit_finds_and_stores_a_change_that_had_no_event() {
    let (root, elsewhere) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    for name in ["hidden", "same"] {
        fs::write(root.path().join(name), vec![1; 5 << 20]).unwrap();
    }
    let mut capture = follow(root.path());
    fs::hard_link(root.path().join("hidden"), elsewhere.path().join("link")).unwrap();
    File::options()
        .write(true)
        .open(elsewhere.path().join("link"))
        .unwrap()
        .write_all_at(&[2], 9 << 19)
        .unwrap();
    drop(capture.take(u64::MAX, false).unwrap());
    assert!(!capture.tree.has_changes());
    capture.begin_audit();
    while capture.is_auditing() {
        drop(capture.take(u64::MAX, true).unwrap());
    }
    assert!(capture.tree.has_changes());
    assert_eq!(capture.findings(9).unreported, [Path::new("hidden")]);
}

#[test]
fn renaming_a_directory_stages_one_entry_however_much_it_has() {
    let root = tempfile::tempdir().unwrap();
    fs::create_dir_all(root.path().join("a/b")).unwrap();
    for number in 0..300 {
        fs::write(root.path().join(format!("a/b/{number}")), "x").unwrap();
    }
    let mut capture = follow(root.path());
    fs::create_dir(root.path().join("new")).unwrap();
    fs::rename(root.path().join("a"), root.path().join("new/a")).unwrap();
    let taken = capture.take(u64::MAX, false).unwrap();
    assert!(store(&mut capture, taken) < 500);
    assert!(capture.paths().any(|path| path == *"new/a/b/299") && capture.paths().count() == 303);
}

#[test]
fn only_the_index_beside_a_wal_is_left_out() {
    let root = tempfile::tempdir().unwrap();
    let index = 3_007_000_u32.to_ne_bytes();
    for (name, content) in
        [("a-wal", &b""[..]), ("a-shm", &index), ("b-shm", &index), ("c-wal", b""), ("c-shm", b"a note")]
    {
        fs::write(root.path().join(name), content).unwrap();
    }
    let paths: Vec<_> = follow(root.path()).paths().collect();
    assert_eq!(paths, ["a-wal", "b-shm", "c-shm", "c-wal"].map(Path::new));
}

#[test]
fn a_source_that_changes_before_it_is_stored_is_refused_by_name() {
    let root = tempfile::tempdir().unwrap();
    fs::write(root.path().join("note"), "first").unwrap();
    let mut capture = Capture::of_source(root.path(), Ignore::default()).unwrap();
    fs::write(root.path().join("note"), "later").unwrap();
    let refused = capture.next_transaction(&mut Cut::at(0), &Keys::of("job"));
    assert!(matches!(refused, Err(CaptureError::Changing(path)) if path == *"note"));
}

#[test]
fn a_cut_waits_for_as_much_output_as_the_previous_one_has_released_but_not_beyond_the_deadline() {
    let root = tempfile::tempdir().unwrap();
    let mut capture = follow(root.path());
    let monitor = Arc::clone(&capture.monitor);
    let respond = || {
        fs::write(root.path().join("a"), "x").unwrap();
        monitor.after_store(Box::new(drop));
    };
    let mut cut_until = |deadline: Instant| {
        let taken = capture.take(u64::MAX, false).unwrap();
        // This one has missed the cut.
        respond();
        monitor.expect_waiters(deadline);
        store(&mut capture, taken);
    };
    let never = Instant::now() + Duration::from_secs(60);
    respond();
    cut_until(never);
    respond();
    monitor.gather();
    assert!(Instant::now() < never);
    let soon = Instant::now() + Duration::from_millis(20);
    cut_until(soon);
    monitor.gather();
    assert!(Instant::now() >= soon);
}

#[test]
fn a_read_of_a_database_an_ignored_file_and_data_in_a_fifo_need_no_transaction() {
    let root = tempfile::tempdir().unwrap();
    let path = |name: &str| root.path().join(name);
    fs::write(path("a.db"), "x").unwrap();
    rustix::fs::mkfifoat(rustix::fs::CWD, path("control"), rustix::fs::Mode::RWXU).unwrap();
    for name in ["", "control"] {
        File::options()
            .read(true)
            .write(!name.is_empty())
            .open(path(name))
            .unwrap()
            .set_modified(UNIX_EPOCH)
            .unwrap();
    }
    let mut capture = Capture::of_source(root.path(), Ignore::new(&["*.tmp".to_owned()]).unwrap()).unwrap();
    let mut has_changed_after = |names: &[&str]| {
        for name in names {
            fs::write(path(name), "x").and_then(|()| fs::remove_file(path(name))).unwrap();
        }
        File::options().read(true).write(true).open(path("control")).unwrap().write_all(b"x").unwrap();
        let taken = capture.take(u64::MAX, false).unwrap();
        let has_changed = capture.tree.has_changes();
        store(&mut capture, taken);
        has_changed
    };
    assert!(has_changed_after(&[]));
    assert!(!has_changed_after(&["a.db-wal", "a.db-shm", "cache.tmp"]));
    // Any other name sets the directory's time, even if it does not last.
    assert!(has_changed_after(&["b.db-wal"]));
}

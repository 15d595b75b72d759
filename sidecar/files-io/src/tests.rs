//! Cases whose timing the process tests cannot choose. tests/files has the random workload.

use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::fcntl::{FcntlArg, fcntl};
use nix::libc;
use outrigger_files::{Keys, Loader, MAX_BYTES};
use outrigger_settings::files::Ignore;
use rusqlite::Connection;
use tempfile::TempDir;

use super::*;

/// A directory with these files, which are stored.
fn stored(names: &[&str]) -> (TempDir, Capture) {
    let folder = tempfile::tempdir().unwrap();
    names.iter().for_each(|name| fs::write(folder.path().join(name), name).unwrap());
    let tree = Loader::new(Keys::of("job"), 1).finish().unwrap().tree;
    let mut capture =
        Directory::claim(folder.path(), Ignore::default(), true).unwrap().capture(tree).unwrap();
    assert!(round(&mut capture));
    (folder, capture)
}

/// Returns whether there was a cut.
fn round(capture: &mut Capture) -> bool {
    capture.begin().and_then(|()| capture.advance()).unwrap();
    let cut = capture.cut(u64::MAX, 0).unwrap();
    capture.settle();
    cut.is_some()
}

fn size(capture: &Capture, name: &str) -> Option<u64> {
    capture.tree().entry(Path::new(name)).map(|entry| entry.size)
}

#[test]
fn a_change_ends_the_quiet_until_it_is_stored() {
    let (folder, mut capture) = stored(&["a"]);
    let quiet = capture.quiet();
    fs::read(folder.path().join("a")).unwrap();
    assert!(quiet.is_quiet());
    fs::write(folder.path().join("a"), "changed").unwrap();
    assert!(!quiet.is_quiet());
    capture.begin().and_then(|()| capture.advance()).unwrap();
    assert!(capture.cut(u64::MAX, 0).unwrap().is_some() && !quiet.is_quiet());
    capture.settle();
    assert!(quiet.is_quiet());
}

#[test]
fn a_file_that_is_renamed_during_a_round_is_in_its_cut() {
    let (folder, mut capture) = stored(&["a"]);
    let path = |name: &str| folder.path().join(name);
    fs::rename(path("a"), path("b")).unwrap();
    capture.begin().unwrap();
    fs::create_dir(path("d")).unwrap();
    for (from, to) in [("b", "c"), ("c", "e"), ("e", "d/f"), ("d", "g")] {
        fs::rename(path(from), path(to)).unwrap();
    }
    capture.advance().unwrap();
    assert_eq!(Vec::from_iter(capture.tree().descendants(Path::new(""))), ["g", "g/f"].map(PathBuf::from));
}

#[test]
fn a_file_that_is_being_rewritten_keeps_its_stored_content_unless_a_close_is_not_stored_yet() {
    let (folder, mut capture) = stored(&["a"]);
    let path = folder.path().join("a");
    let open = fs::File::create(&path).unwrap();
    assert!(!round(&mut capture));
    assert_eq!(capture.findings(Duration::ZERO, 9).unclosed, [Path::new("a")]);
    drop(open);
    let open = fs::File::create(&path).unwrap();
    assert!(matches!(capture.begin().and_then(|()| capture.advance()), Err(CaptureError::Changing(_))));
    fs::write(&path, "whole").unwrap();
    drop(open);
    capture.advance().unwrap();
    assert_eq!(size(&capture, "a"), Some(5));
}

#[test]
fn a_write_through_one_hard_link_is_stored_under_all_names() {
    let (folder, mut capture) = stored(&["a", "other"]);
    for content in ["new", "newer"] {
        fs::hard_link(folder.path().join("a"), folder.path().join(content)).unwrap();
        fs::write(folder.path().join("new"), content).unwrap();
        assert!(round(&mut capture));
        assert_eq!(["a", "new", content].map(|name| size(&capture, name)), [Some(content.len() as u64); 3]);
    }
}

#[test]
fn an_audit_stores_and_names_a_change_without_an_event() {
    let (folder, mut capture) = stored(&["linked", "other"]);
    let outside = tempfile::tempdir().unwrap();
    fs::hard_link(folder.path().join("linked"), outside.path().join("link")).unwrap();
    fs::write(outside.path().join("link"), "x").unwrap();
    assert!(!round(&mut capture));
    capture.begin_audit();
    while capture.audit() {}
    assert!(!capture.quiet().is_quiet() && round(&mut capture));
    assert_eq!(size(&capture, "linked"), Some(1));
    assert_eq!(capture.findings(Duration::ZERO, 9).unreported, [Path::new("linked")]);
}

#[test]
fn a_directory_that_is_gone_is_not_stored_as_empty() {
    let (folder, mut capture) = stored(&["a"]);
    let outside = tempfile::tempdir().unwrap();
    fs::rename(folder.path(), outside.path().join("moved")).unwrap();
    assert!(matches!(capture.begin().and_then(|()| capture.advance()), Err(CaptureError::Io { .. })));
}

/// Creates a database with a rollback journal and one row.
fn create_database(path: &Path, text: &str) -> Connection {
    let connection = Connection::open(path).unwrap();
    connection.execute("CREATE TABLE t AS SELECT ?1 AS v", [text]).unwrap();
    connection
}

/// Acts as a transaction that has outgrown its cache, until the file is closed. A real connection would lose its lock as soon as the
/// capture, which is in the same process, closes the file.
fn begin_large_transaction(path: &Path) -> fs::File {
    let mut file = fs::File::options().append(true).open(path).unwrap();
    let l_type = libc::F_WRLCK.try_into().unwrap();
    let whole_file = libc::flock { l_type, l_whence: 0, l_start: 0, l_len: 0, l_pid: 0 };
    fcntl(&file, FcntlArg::F_OFD_SETLK(&whole_file)).unwrap();
    file.write_all(&[1; 4096]).unwrap();
    file
}

#[test]
fn an_open_transaction_after_a_writers_crash_holds_no_response() {
    let (folder, mut capture) = stored(&["a"]);
    let outside = tempfile::tempdir().unwrap();
    let writer = create_database(&outside.path().join("db"), "committed");
    writer.execute_batch("PRAGMA cache_size=2; BEGIN; UPDATE t SET v = zeroblob(200000)").unwrap();
    for name in ["db", "db-journal"] {
        fs::copy(outside.path().join(name), folder.path().join(name)).unwrap();
    }
    assert!(round(&mut capture));
    assert_eq!(size(&capture, "db"), Some(8192));

    let _transaction = begin_large_transaction(&folder.path().join("db"));
    round(&mut capture);
    assert_eq!(size(&capture, "db"), Some(8192));
}

#[test]
fn an_open_transaction_after_a_failed_comparison_holds_no_response() {
    let (folder, mut capture) = stored(&["a"]);
    let path = folder.path().join("db");
    create_database(&path, "committed");
    // The database is only staged, so the failed comparison could lose it.
    capture.begin().and_then(|()| capture.advance()).unwrap();

    // Usually the next transaction disturbs the comparison. This size fails it regardless of timing.
    let file = fs::File::options().write(true).open(&path).unwrap();
    file.set_len(MAX_BYTES + 1).unwrap();
    assert!(matches!(capture.begin().and_then(|()| capture.advance()), Err(CaptureError::Limit(_))));
    file.set_len(8192).unwrap();

    let _transaction = begin_large_transaction(&path);
    capture.advance().unwrap();
    assert_eq!(size(&capture, "db"), Some(8192));
    assert!(capture.tree().has_new_content(Path::new("db")));
}

#[test]
fn an_open_transaction_does_not_hide_that_its_database_was_overwritten() {
    let (folder, mut capture) = stored(&["a"]);
    let path = folder.path().join("db");
    create_database(&path, "old");
    assert!(round(&mut capture));

    // Both databases have the same size and number of commits, and so the same header.
    let outside = tempfile::tempdir().unwrap();
    create_database(&outside.path().join("db"), "new");
    fs::write(&path, fs::read(outside.path().join("db")).unwrap()).unwrap();
    let _transaction = begin_large_transaction(&path);
    assert!(matches!(capture.begin().and_then(|()| capture.advance()), Err(CaptureError::Locked(_))));
}

//! Restores of a backup whose values may not fit in memory.

use std::fs::File;
use std::path::Path;
use std::sync::{Arc, Mutex};

use outrigger_core::mvcc::{Content, Version, View};
use outrigger_core::roster::{RosterEntry, Route};
use outrigger_core::snapshot::SavedState;
use outrigger_core::types::{ClusterId, Index, MemberId, Term};
use outrigger_shell::founding::Founding;
use outrigger_shell::offline;
use outrigger_storage::WalOptions;
use outrigger_storage::fs::{FileSystem, RealFs};
use outrigger_storage::identity::DataDir;
use outrigger_storage::snapshot_store::{ValueOptions, snapshot_dir};
use outrigger_storage::testing::{SimFs, ValueCall};

use super::LifecycleError;
use super::new_member::{NewMember, Source};
use crate::etcd_file::{self, Origin};

const CLUSTER: ClusterId = ClusterId(7);
const MEMBER: MemberId = MemberId(5);
const SEGMENT_BYTES: u64 = 1 << 20;
const KEYS: u8 = 50;
const VALUE_BYTES: usize = 100_000;

fn backup(path: &Path) -> View {
    let keys: Vec<[u8; 1]> = (0..KEYS).map(|key| [key]).collect();
    let versions = keys.iter().zip(2..).map(|(key, revision)| {
        let value = vec![key[0]; VALUE_BYTES].into();
        let content = Some(Content { create_revision: revision, version: 1, lease: 0, value });
        Version { revision, sub: 0, key, content }
    });
    let state = SavedState { view: View::of_versions(100, [], versions).unwrap(), ..SavedState::default() };
    let origin = Origin { cluster: ClusterId(1), member: MemberId(1), applied: Index(1), term: Term(1) };
    etcd_file::save(&state, origin, &mut File::create_new(path).unwrap()).unwrap();
    state.view
}

async fn restore(fs: Arc<dyn FileSystem>, dir: &Path, file: &Path) -> Result<(), LifecycleError> {
    let new = NewMember {
        retired: Vec::new(),
        fs: Arc::clone(&fs),
        dir: Arc::new(Mutex::new(DataDir::open(fs, dir, MEMBER).unwrap())),
        own: own(),
        segment_size_bytes: SEGMENT_BYTES,
        quota_bytes: 16 << 20,
        value_options: ValueOptions { file_bytes: SEGMENT_BYTES, ..ValueOptions::default() },
    };
    let founding = Founding {
        cluster: CLUSTER,
        member: MEMBER,
        roster: vec![RosterEntry::voter("a")],
        seeds: Vec::new(),
    };
    let source = Source::File { path: file.to_owned(), revision_bump: Some(1), exclude: <_>::default() };
    new.found(founding, source).await.map(|founded| assert_eq!(founded.unwrap().excluded_keys, None))
}

fn own() -> Route {
    Route { id: MEMBER, name: "a".to_owned(), ..Route::default() }
}

/// Checks the restored keys, and returns how many values are stored.
fn restored(fs: Arc<dyn FileSystem>, dir: &Path, saved: &View) -> usize {
    let options = WalOptions { segment_size_bytes: SEGMENT_BYTES, ..WalOptions::new(CLUSTER, MEMBER) };
    let state = offline::last_state(fs, dir, options).unwrap().whole().unwrap();
    let view = state.view();
    assert!(view.versions().eq(saved.versions()));
    view.stored_values().count()
}

#[tokio::test]
async fn a_restore_puts_the_values_into_files() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("backup");
    let saved = backup(&file);
    let dir = folder.path().join("data");
    restore(RealFs::shared(), &dir, &file).await.unwrap();
    assert_eq!(restored(RealFs::shared(), &dir, &saved), usize::from(KEYS));
}

#[tokio::test]
async fn an_interrupted_restore_leaves_no_values_behind_and_can_be_repeated() {
    let folder = tempfile::tempdir().unwrap();
    let (file, dir) = (folder.path().join("backup"), folder.path().join("data"));
    let (saved, fs) = (backup(&file), SimFs::default());
    fs.with_faults(|faults| faults.failing_value_call = Some(ValueCall::Sync));
    restore(fs.shared(), &dir, &file).await.unwrap_err();
    assert!(fs.files(&snapshot_dir(&dir)).len() > 1);

    assert_eq!(DataDir::open(fs.shared(), &dir, MEMBER).unwrap().identity().cluster, None);
    assert!(!fs.exists(&snapshot_dir(&dir)).unwrap());
    restore(fs.shared(), &dir, &file).await.unwrap();
    assert_eq!(restored(fs.shared(), &dir, &saved), usize::from(KEYS));
}

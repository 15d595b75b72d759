//! Writes the first snapshot and WAL of a member that bootstraps or joins a cluster.
//!
//! The work runs on a blocking thread, so that probes are answered while a large restore is written.

use std::path::{Path, PathBuf};
use std::sync::{Arc, MutexGuard, PoisonError};

use outrigger_core::roster::Route;
use outrigger_core::snapshot::SavedState;
use outrigger_core::types::ClusterId;
use outrigger_proto::ancestry::Ancestry;
use outrigger_proto::v1::Migration;
use outrigger_shell::founding::{self, Failure, Founding, FoundingRefusal, Ground};
use outrigger_shell::restored_values::RestoredValues;
use outrigger_storage::fs::FileSystem;
use outrigger_storage::identity::{DataDir, Sha256};
use outrigger_storage::snapshot_store::ValueOptions;

use super::{LifecycleError, ancestry};
use crate::etcd_file::{self, Exclusions, FileError, Verified};
use crate::handle::lifecycle_commands::{Beginning, LifecycleRefusal};
use crate::runtime::disk::SharedDir;

/// The initial state of a new cluster.
#[derive(Debug)]
pub(super) enum Source {
    Empty,
    /// `--restore-from`.
    File {
        path: PathBuf,
        revision_bump: Option<i64>,
        exclude: Exclusions,
    },
    Staged(Beginning, Option<Migration>),
}

/// The result of a bootstrap.
#[derive(Debug)]
pub(super) struct Bootstrapped {
    /// How many keys of the snapshot were excluded; `None` without exclusions.
    pub(super) excluded_keys: Option<u64>,
}

/// A data directory that belongs to no cluster yet.
#[derive(Debug)]
pub(super) struct NewMember {
    pub(super) fs: Arc<dyn FileSystem>,
    pub(super) dir: SharedDir,
    pub(super) own: Route,
    pub(super) segment_size_bytes: u64,
    pub(super) quota_bytes: u64,
    pub(super) value_options: ValueOptions,
    pub(super) retired: Vec<ClusterId>,
}

#[derive(Debug, Default)]
struct InitialState {
    state: SavedState,
    /// The files with its values; `None` for an empty cluster.
    values: Option<Arc<RestoredValues>>,
    excluded_keys: Option<u64>,
    origin: Ancestry,
}

impl NewMember {
    /// Bootstraps a cluster. The inner error means that the staged file is unusable, and that the directory is still empty.
    pub(super) async fn found(
        self,
        founding: Founding,
        source: Source,
    ) -> Result<Result<Bootstrapped, LifecycleRefusal>, LifecycleError> {
        // One thread builds and frees the state, so the allocator can reuse its memory when the member loads the snapshot.
        let work = move || {
            let Founding { cluster, roster, seeds, .. } = founding;
            self.dir().clear_unfounded()?;
            let initial = match source {
                Source::Empty => Ok(Ok(InitialState::default())),
                Source::File { path, revision_bump, exclude } => {
                    self.restore(cluster, &path, revision_bump, &exclude).map(Ok)
                }
                Source::Staged(beginning, migration) => Ok(self.read_staged(cluster, beginning, migration)),
            };
            if !matches!(initial, Ok(Ok(_))) {
                self.dir().clear_unfounded()?;
            }
            let InitialState { mut state, values, excluded_keys, origin } = match initial? {
                Ok(initial) => initial,
                Err(refusal) => return Ok(Err(refusal)),
            };
            ancestry::record(&mut state, origin, cluster, &self.retired);
            self.write(cluster, |ground| match values {
                Some(values) => values.found(
                    ground,
                    state.founding_header(cluster, &self.own, &roster),
                    &seeds,
                    &state.view,
                ),
                None => founding::found(ground, &self.own, &roster, &seeds, &state),
            })?;
            tracing::info!(cluster = format!("{:016x}", cluster.0), "cluster bootstrapped on this disk");
            Ok(Ok(Bootstrapped { excluded_keys }))
        };
        tokio::task::spawn_blocking(work).await?
    }

    pub(super) async fn join(self, cluster: ClusterId, members: Vec<Route>) -> Result<(), LifecycleError> {
        let work = move || {
            self.dir().clear_unfounded()?;
            self.write(cluster, |ground| founding::join(ground, &members))
        };
        tokio::task::spawn_blocking(work).await?
    }

    fn read_staged(
        &self,
        cluster: ClusterId,
        beginning: Beginning,
        migration: Option<Migration>,
    ) -> Result<InitialState, LifecycleRefusal> {
        let Beginning { sha256, revision_bump, exclude } = beginning;
        let path = self.dir().staged_path();
        let Some(wanted) = sha256 else {
            return Ok(InitialState {
                state: etcd_file::empty_state(revision_bump),
                ..InitialState::default()
            });
        };
        // The file is hashed meanwhile. If it is another one, that is the error.
        let (opened, hashed) = std::thread::scope(|scope| {
            let hashing = scope.spawn(|| etcd_file::sha256(&path));
            let opened = match migration {
                None => self.open(&path, revision_bump, &exclude),
                Some(migration) => {
                    self.open_migrated(&path, revision_bump, migration).map(|file| (file, None))
                }
            };
            (opened, hashing.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
        });
        let found = hashed.map_err(LifecycleRefusal::Disk)?;
        if found != wanted {
            return Err(FoundingRefusal::OtherFile { wanted, found: Some(found) }.into());
        }
        let (mut file, excluded_keys) = opened?;
        // The volume need not hold the file and its values together. If this attempt fails, the file must be staged again.
        if !file.fits_twice() {
            file.consume()?;
            self.dir().drop_staged().map_err(super::refusal)?;
        }
        let mut initial = self.load(cluster, &file, Some(wanted))?;
        if let Some(migration) = migration {
            ancestry::record_migration(&mut initial.state, cluster, migration, file.found.revision);
        }
        Ok(InitialState { excluded_keys, ..initial })
    }

    fn open_migrated<'a>(
        &self,
        path: &'a Path,
        bump: Option<i64>,
        migration: Migration,
    ) -> Result<Verified<'a>, FileError> {
        let mut file = Verified::open_checked(path, bump, self.quota_bytes)?;
        if migration.keep_revisions {
            file.keep_revisions()?;
        }
        Ok(file)
    }

    /// Also returns how many keys are excluded; `None` without exclusions.
    fn open<'a>(
        &self,
        path: &'a Path,
        bump: Option<i64>,
        exclude: &Exclusions,
    ) -> Result<(Verified<'a>, Option<u64>), FileError> {
        let dir = self.dir().path().to_owned();
        let mut file = Verified::open(path, bump, self.quota_bytes, &dir)?;
        let excluded_keys = (!exclude.is_empty()).then(|| file.exclude(exclude)).transpose()?;
        if let Some(excluded_keys) = excluded_keys {
            tracing::info!(excluded_keys, "keys were excluded from the restore");
        }
        Ok((file, excluded_keys))
    }

    fn restore(
        &self,
        cluster: ClusterId,
        path: &Path,
        bump: Option<i64>,
        exclude: &Exclusions,
    ) -> Result<InitialState, FileError> {
        let (file, excluded_keys) = self.open(path, bump, exclude)?;
        Ok(InitialState { excluded_keys, ..self.load(cluster, &file, None)? })
    }

    /// `sha256` is the file's, if it is known.
    fn load(
        &self,
        cluster: ClusterId,
        file: &Verified<'_>,
        sha256: Option<Sha256>,
    ) -> Result<InitialState, FileError> {
        let (dir, path) = (self.dir().path().to_owned(), file.path());
        let values = RestoredValues::create(self.ground(cluster, &dir), self.value_options);
        let values = Arc::new(values.map_err(|source| FileError::Io { path: dir, source })?);
        let state = file.load(Some(Arc::clone(&values) as _))?;
        etcd_file::tell_of(&file.found, &state, &path.display().to_string());
        let origin = ancestry::of_file(path, sha256, &file.found, &state)?;
        Ok(InitialState { state, values: Some(values), excluded_keys: None, origin })
    }

    fn ground<'a>(&'a self, cluster: ClusterId, dir: &'a Path) -> Ground<'a> {
        Ground {
            fs: &self.fs,
            dir,
            cluster,
            member: self.own.id,
            segment_size_bytes: self.segment_size_bytes,
        }
    }

    /// The lock is released during `write`, because DNS lookups take it on the runtime's thread.
    fn write(
        &self,
        cluster: ClusterId,
        write: impl FnOnce(Ground<'_>) -> Result<(), Failure>,
    ) -> Result<(), LifecycleError> {
        let dir = self.dir().path().to_owned();
        write(self.ground(cluster, &dir)).map_err(LifecycleError::FirstFrame)?;
        Ok(self.dir().set_cluster(cluster)?)
    }

    fn dir(&self) -> MutexGuard<'_, DataDir> {
        self.dir.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use outrigger_core::roster::RosterEntry;
    use outrigger_core::types::MemberId;
    use outrigger_storage::fs::RealFs;
    use outrigger_storage::testing::SimFs;

    use super::*;

    #[tokio::test]
    async fn bootstrap_and_join_do_not_write_on_the_runtime_thread() {
        for is_founder in [true, false] {
            let (folder, fs) = (tempfile::tempdir().unwrap(), SimFs::default());
            let (cluster, member) = (ClusterId(7), MemberId(5));
            let dir = Arc::new(Mutex::new(DataDir::open(RealFs::shared(), folder.path(), member).unwrap()));
            let new = NewMember {
                fs: Arc::new(fs.clone()),
                dir: Arc::clone(&dir),
                own: Route { id: member, name: "a".to_owned(), ..Route::default() },
                segment_size_bytes: 1 << 20,
                quota_bytes: 1 << 20,
                value_options: ValueOptions::default(),
                retired: Vec::new(),
            };
            if is_founder {
                let roster = vec![RosterEntry::voter("a".to_owned())];
                let founding = Founding { cluster, member, roster, seeds: Vec::new() };
                new.found(founding, Source::Empty).await.unwrap().unwrap();
            } else {
                new.join(cluster, Vec::new()).await.unwrap();
            }
            assert_eq!(dir.lock().unwrap().identity().cluster, Some(cluster));
            let writers = fs.writers();
            assert!(!writers.is_empty() && !writers.contains(&std::thread::current().id()));
        }
    }
}

//! Moves the files of a running program into the cluster, and back, for `kubectl outrigger adopt`.
//!
//! The directory is copied in *passes*. All but the last are *rough*: the program still writes, so they are no state that it could start
//! from. The import's key, which has no lease here, therefore stays from the first pass until the last one deletes it. Its value records
//! the [`Stage`], so any step can be killed and run again.

use std::fs::{self, File};
use std::io::{BufReader, BufWriter};
use std::path::Path;
use std::time::Duration;

use outrigger_capture::{Capture, CaptureError, sqlite};
use outrigger_files::{Condition, Fence, Head, Operation, Provenance, Superseded, Transaction, Tree, Writer};
use outrigger_proto::etcdserverpb as pb;
use outrigger_proto::mvccpb::KeyValue;
use outrigger_settings::files::{Ignore, Pass};

use crate::candidate::{Files, Options};
use crate::error::{Failure, FilesError};
use crate::follow::Follower;
use crate::import::ATTEMPTS;
use crate::keyspace::Keyspace;
use crate::store::{OnFailure, Store, compare, give_up_after, name_of, put};

/// In the scratch directory: the hashes of what the last pass has stored.
const INDEX: &str = "index";
const STOP_POLL: Duration = Duration::from_millis(100);

/// How far an adoption is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// The stored files are rough, or there are none yet.
    Copying,
    /// The program may run in the cluster.
    Finished,
    /// It has been stopped for good, and its files go back.
    Returning,
    /// It has never run in the cluster, and never will.
    Abandoned,
}

/// One end of an adoption.
#[derive(Debug)]
pub struct Adoption<'a, K> {
    /// The other end. It has the RaftCluster's mark.
    pub store: Store<K>,
    /// The old program's directory.
    pub root: &'a Path,
    /// The paths in it that are not stored.
    pub ignore: Ignore,
    /// A directory that lasts from one step to the next. If it is lost, a step transfers all files.
    pub scratch: &'a Path,
}

impl<K: Keyspace> Adoption<'_, K> {
    /// Stores what has changed since the previous pass. The last one compares every byte, and lets the program start in the cluster.
    ///
    /// # Errors
    /// If the files cannot be read or stored, or the directory is in use during the last pass.
    pub async fn copy(mut self, is_last: bool) -> Result<Pass, FilesError> {
        let (stage, unchanged) = self.stage().await?;
        match stage {
            Stage::Copying => {}
            Stage::Finished if is_last => return Ok(Pass::default()),
            Stage::Finished => {
                return Err(FilesError::NotAdoptable("the cluster has got other files meanwhile"));
            }
            Stage::Returning | Stage::Abandoned => {
                return Err(FilesError::NotAdoptable("going back has begun"));
            }
        }
        let fence = self.enter(stage, unchanged).await?;
        let (store, on_failure) = (&mut self.store, &mut give_up_after(ATTEMPTS));
        let (head, head_revision) = store.head_for_import(true).await?;
        let cluster = store.moment(0, on_failure).await?.cluster;
        let provenance = |head_revision: i64| Provenance { cluster, next_revision: head_revision + 1 };
        // Every transaction that puts a key rewrites the head, so an index of its revision knows all keys.
        let index = File::open(self.scratch.join(INDEX)).ok().map(BufReader::new).and_then(Tree::from_index);
        let earlier = index.filter(|(_, found)| *found == provenance(head_revision)).map(|(tree, _)| tree);
        let tree = earlier.unwrap_or_else(|| Tree::after(head));
        let mut capture = Capture::of_copy(self.root, self.ignore, tree, self.scratch)?;
        let quota = store.keyspace.quota().await.unwrap_or(u64::MAX);
        if is_last {
            // No output waits for it.
            drop(capture.take(quota, false)?);
            if let Some(path) = capture.paths().find(|path| sqlite::is_locked(&self.root.join(path))) {
                return Err(CaptureError::Changing(path).into());
            }
        } else {
            capture.take_roughly()?;
        }
        let changed_bytes = capture.tree.staged_bytes();
        let (token, writer) = (fence.token, &mut Writer::new(store.keys.clone(), fence, head_revision));
        let revision = store.store_capture((writer, token), &mut capture, quota).await?;
        let mut draft = tempfile::NamedTempFile::new_in(self.scratch)?;
        capture.tree.write_index(provenance(writer.head_revision()), Ok(BufWriter::new(&mut draft)))?;
        draft.persist(self.scratch.join(INDEX)).map_err(|failed| failed.error)?;
        if is_last {
            let release = Operation::Delete { key: store.keys.import(), end: String::new() };
            store.commit(writer, Transaction::beside_files(release), on_failure).await?;
        }
        let Head { count, bytes, .. } = *capture.tree.head();
        Ok(Pass { count, bytes, changed_bytes, revision })
    }

    /// Stops the program in the cluster for good, and brings the directory to its files. If it has never been allowed to run, the
    /// directory stays as it is, and the result has no revision. `stop` must make the candidate with this name stop its program.
    ///
    /// # Errors
    /// If the files cannot be read or written.
    pub async fn give_back(mut self, stop: impl FnOnce(&str), log: fn(&str)) -> Result<Pass, FilesError> {
        let (stage, unchanged) = self.stage().await?;
        if matches!(stage, Stage::Copying | Stage::Abandoned) {
            return self.enter(Stage::Abandoned, unchanged).await.map(|_| Pass::default());
        }
        let options = Options {
            election: self.store.election.clone(),
            root: self.root.to_owned(),
            ignore: self.ignore.clone(),
            confirmed_ignore: Ignore::default(),
            scratch: Vec::new(),
            set_aside: self.scratch.to_owned(),
            host: String::new(),
            wanted_host: None,
            allows_any_host: true,
            is_disposable: true,
            routes: Vec::new(),
            is_gate_only: true,
            keeps_dumpable: false,
            shares_volume: false,
            waits_for_import: false,
            owner: None,
            program_version: None,
            trial: Duration::ZERO,
            log,
        };
        let files = Files::new(options, self.store.keyspace.clone(), false)?;
        // Without it, all files are downloaded.
        drop(fs::copy(self.scratch.join(INDEX), files.directory.index_path()));
        let (mut store, on_failure) = (self.store.clone(), &mut give_up_after(ATTEMPTS));
        let moment = store.moment(0, on_failure).await?;
        let mut follower =
            Follower { files: &files, store: &mut store, monitor: files.next_monitor()?, moment };
        // The program still serves, so a full disk or a slow download costs no downtime.
        let mirror = follower.catch_up(None, true, on_failure).await?;
        if stage == Stage::Finished {
            self.end_last_run(stop).await?;
        }
        self.enter(Stage::Returning, unchanged).await?;
        follower.moment = follower.store.moment(0, on_failure).await?;
        let mirror = follower.catch_up(Some(mirror), true, on_failure).await?;
        let Head { count, bytes, .. } = *mirror.tree.head();
        files.directory.give_up()?;
        Ok(Pass { count, bytes, changed_bytes: 0, revision: follower.moment.revision })
    }

    /// A fence is a crash to the program, and many write their data only when they are stopped. So the current run ends by itself first.
    async fn end_last_run(&mut self, stop: impl FnOnce(&str)) -> Result<(), FilesError> {
        let (store, on_failure) = (&mut self.store, &mut give_up_after(ATTEMPTS));
        let token = loop {
            if let Some(token) = store.held_after(on_failure).await? {
                break token;
            }
            let found = store.candidates(on_failure).await?;
            let (token, unchanged) = if let Some(leader) = found.kvs.first() {
                let key = String::from_utf8_lossy(&leader.key).into_owned();
                (leader.create_revision, Condition::Created(key, leader.create_revision))
            } else {
                let revision = found.header.as_ref().map_or(0, |header| header.revision);
                (0, Condition::NoneCreatedAfter(store.election_prefix(), revision))
            };
            let value = format!("{token} {}", store.mark());
            let (compare, success) =
                (vec![compare(unchanged)], vec![put(store.keys.hold(), value.into(), 0)]);
            let request = pb::TxnRequest { compare, success, failure: Vec::new() };
            store.retry(async |keyspace| keyspace.txn(request.clone()).await, on_failure).await?;
        };
        let mut stop = Some(stop);
        while let Some(leader) =
            store.candidates(on_failure).await?.kvs.first().filter(|it| it.create_revision == token)
        {
            stop.take().into_iter().for_each(|stop| stop(&name_of(leader)));
            tokio::time::sleep(STOP_POLL).await;
        }
        Ok(())
    }

    /// The stage, and the condition that it has not changed.
    async fn stage(&mut self) -> Result<(Stage, Vec<Condition>), FilesError> {
        let key = self.store.keys.import();
        let found = self.store.get(key.clone(), &mut give_up_after(ATTEMPTS)).await?;
        let mut unchanged =
            vec![Condition::Modified(key, found.as_ref().map_or(0, |found| found.mod_revision))];
        if let Some(found) = found {
            let stage = self.store.stage_in(&found);
            return Ok((stage.ok_or(FilesError::NotAdoptable("an import is running"))?, unchanged));
        }
        let (head, head_revision) = self.store.head_for_import(true).await?;
        if head.cut > 0 {
            return Ok((Stage::Finished, unchanged));
        }
        if self.store.has_had_files(&mut give_up_after(ATTEMPTS)).await? {
            return Err(FilesError::NotAdoptable(
                "the cluster has had files, and has lost them: restore a backup first",
            ));
        }
        unchanged.push(Condition::Modified(self.store.keys.head(), head_revision));
        Ok((Stage::Copying, unchanged))
    }

    /// Records a stage. That fences the program, and any earlier step that is still running.
    async fn enter(&mut self, stage: Stage, unchanged: Vec<Condition>) -> Result<Fence, FilesError> {
        let key = self.store.keys.import();
        let request = pb::TxnRequest {
            compare: unchanged.into_iter().map(compare).collect(),
            success: vec![put(key.clone(), self.store.value_of(stage).into(), 0)],
            failure: Vec::new(),
        };
        let send = async |keyspace: &mut K| keyspace.txn(request.clone()).await;
        let response = self.store.retry(send, &mut give_up_after(ATTEMPTS)).await?;
        let header = response.header.filter(|_| response.succeeded).ok_or(Superseded)?;
        Ok(Fence { key, token: header.revision })
    }
}

impl<K: Keyspace> Store<K> {
    /// Whether this import's key is of an adoption into this RaftCluster, as opposed to a deleted one or one that was backed up.
    #[must_use]
    pub fn is_own_adoption(&self, import: &KeyValue) -> bool {
        self.stage_in(import).is_some()
    }

    fn stage_in(&self, import: &KeyValue) -> Option<Stage> {
        let recorded = [Stage::Copying, Stage::Returning, Stage::Abandoned];
        recorded.into_iter().find(|stage| import.value == self.value_of(*stage).as_bytes())
    }

    fn value_of(&self, stage: Stage) -> String {
        let word = match stage {
            Stage::Copying => "copying",
            Stage::Finished => "finished",
            Stage::Returning => "returning",
            Stage::Abandoned => "abandoned",
        };
        format!("{word} {}", self.mark())
    }

    fn mark(&self) -> &str {
        self.owner.as_deref().unwrap_or_default()
    }

    /// The token of this RaftCluster's last run, if no other one may start.
    pub(crate) async fn held_after(&mut self, on_failure: OnFailure<'_>) -> Result<Option<i64>, Failure> {
        let hold = self.get(self.keys.hold(), on_failure).await?.unwrap_or_default();
        let own = str::from_utf8(&hold.value)
            .ok()
            .and_then(|value| value.split_once(' '))
            .filter(|(_, mark)| *mark == self.mark());
        Ok(own.and_then(|(token, _)| token.parse().ok()))
    }

    /// Why the program does not start while this import's key exists.
    pub(crate) fn why_importing(&self, import: &KeyValue) -> &'static str {
        if import.lease != 0 {
            "the program starts when the running import has finished"
        } else if self.is_own_adoption(import) {
            "the program waits for `kubectl outrigger adopt`: if that has ended, run it again, with --undo to go back"
        } else {
            "the stored files are of an unfinished adoption into another RaftCluster: replace them with `outrigger files import --replace`"
        }
    }
}

//! Brings the directory to the stored state before the program starts, or finds that it must not start.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use outrigger_capture::Monitor;
use outrigger_files::{Head, Position, Refusal};
use outrigger_mirror::Mirror;
use outrigger_settings::singleton::ELECTION;
use tokio::time::sleep;

use crate::candidate::Files;
use crate::error::{Failure, FilesError};
use crate::follow::Follower;
use crate::keyspace::Keyspace;
use crate::last_run::LastRun;
use crate::owner::foreign_files;
use crate::standby::Standby;
use crate::store::{OnFailure, Store};

const IMPORT_PAUSE: Duration = Duration::from_millis(200);
/// Damaged files are read again only when their head has changed, or after this time.
const DAMAGE_PAUSE: Duration = Duration::from_secs(60);
/// A process that keeps changing the directory cannot keep the program from starting. After this many repairs, its changes are stored.
const MAX_REPAIRS: u32 = 2;

/// The state that the directory has.
pub(crate) struct Prepared {
    pub(crate) mirror: Mirror,
    pub(crate) head_revision: i64,
    /// The stored paths that `ignore` excludes now.
    pub(crate) dropped: Vec<PathBuf>,
    /// No run has had these files yet.
    pub(crate) is_imported: bool,
}

impl<K: Keyspace> Files<K> {
    /// If the stored files are missing or damaged, this candidate keeps the leadership and says why. Another one might start without them.
    pub(crate) async fn prepare(
        &self,
        store: &mut Store<K>,
        mirror: &mut Option<Mirror>,
        monitor: &Arc<Monitor>,
    ) -> Result<Prepared, FilesError> {
        let mut on_failure = |failure: Failure| {
            self.status
                .failed(&format!("the program is not started, because its files cannot be read: {failure}"));
            Ok(())
        };
        let mut standby = Standby::new(self);
        loop {
            let moment = store.moment(0, &mut on_failure).await?;
            let head = moment.head.clone();
            if let Some(import) = store.get(store.keys.import(), &mut on_failure).await? {
                self.status.block(store.why_importing(&import));
                self.follow_import(&mut standby, mirror).await;
                sleep(IMPORT_PAUSE).await;
                continue;
            }
            if store.held_after(&mut on_failure).await?.is_some() {
                self.status.block("the program is stopped for `kubectl outrigger adopt --undo`: if that has ended, run it again");
                sleep(IMPORT_PAUSE).await;
                continue;
            }
            let stored =
                head.as_ref().and_then(|head| Head::parse(&head.value).ok()).filter(|head| head.cut > 0);
            if let Some(stored) = stored.as_ref().filter(|_| self.needs_own_files())
                && !store.is_owner(&mut on_failure).await?
            {
                self.status.block(&foreign_files(stored));
                sleep(IMPORT_PAUSE).await;
                continue;
            }
            store.claim(&mut on_failure).await?;
            let stored = stored.unwrap_or_default();
            let last = store.last_run(&stored, &mut on_failure).await?;
            let position = Position { cluster: moment.cluster, origin: stored.origin, cut: stored.cut };
            self.clear_ignored(position, last.as_ref(), mirror)?;
            let follower = Follower { files: self, store, monitor: Arc::clone(monitor), moment };
            match self.take_over(follower, mirror.take(), last, &mut on_failure).await {
                Ok(Some(prepared)) => return Ok(prepared),
                Ok(None) => {}
                Err(error @ FilesError::Refused { refusal: Refusal::Other, .. }) => return Err(error),
                Err(error @ (FilesError::Load(_) | FilesError::Refused { .. })) => {
                    self.status.block(&format!("the program is not started: {error}"));
                    self.directory.sync()?;
                }
                Err(error) => return Err(error),
            }
            let began = std::time::Instant::now();
            let has_had_files = store.has_had_files(&mut on_failure).await?;
            while began.elapsed() < DAMAGE_PAUSE
                && store.get(store.keys.head(), &mut on_failure).await? == head
                && store.has_had_files(&mut on_failure).await? == has_had_files
            {
                sleep(IMPORT_PAUSE).await;
            }
        }
    }

    /// An adoption stops the old program only once this report shows that little is left to download.
    async fn follow_import(&self, standby: &mut Standby<'_, K>, mirror: &mut Option<Mirror>) {
        if let Err(error) = standby.update(mirror).await {
            standby.warn(format!("the imported files cannot be followed: {error}"));
            self.status.update(|report| report.warnings = vec![error.to_string()]);
        }
        let Some(Mirror { tree, provenance, .. }) = mirror.as_ref().filter(|it| it.is_verified()) else {
            return;
        };
        self.status.update(|report| report.warnings.clear());
        self.status.note_head(tree.head(), provenance.next_revision - 1);
    }

    /// Returns `None` if an import is awaited.
    async fn take_over(
        &self,
        mut follower: Follower<'_, K>,
        mut earlier: Option<Mirror>,
        last: Option<LastRun>,
        on_failure: OnFailure<'_>,
    ) -> Result<Option<Prepared>, FilesError> {
        let warn = |doubt: String| {
            self.status.note_undone(&doubt);
            (self.options.log)(&format!("warning: {doubt}"));
        };
        earlier.as_mut().and_then(Mirror::check).map(warn);
        let mut mirror = follower.catch_up(earlier, false, on_failure).await?;
        let Head { cut, generation, .. } = *mirror.tree.head();
        if cut == 0 && follower.store.has_had_files(on_failure).await? {
            return Err(FilesError::Refused {
                path: self.directory.root().to_owned(),
                refusal: Refusal::Lost,
            });
        }
        if cut == 0 && self.options.waits_for_import {
            let election = &self.options.election;
            let flag = if election == ELECTION { String::new() } else { format!(" --election {election:?}") };
            self.status.block(&format!(
                "the program waits for its files: store them with `outrigger files import{flag}`"
            ));
            return Ok(None);
        }
        // The previous leader may have left garbage, and a restore may have left keys out. Only a listing shows which.
        let has_unfinished_cut = mirror.provenance.next_revision <= follower.moment.revision;
        if !mirror.tree.is_new()
            && (has_unfinished_cut
                || follower.store.count(generation, on_failure).await? != mirror.tree.key_count())
        {
            mirror = follower.catch_up(Some(mirror), true, on_failure).await?;
        }
        for repairs in 0.. {
            let Some(doubt) = mirror.check_before_run().filter(|_| repairs < MAX_REPAIRS) else { break };
            warn(doubt);
            mirror = follower.catch_up(Some(mirror), true, on_failure).await?;
        }
        if let Some(objection) = self.review(&mirror, last.as_ref()) {
            self.status.note_fault(Some(objection.clone()));
            return Err(FilesError::Objection(objection));
        }
        self.move_replaced()?;
        self.directory.note_scratch(&self.options.scratch)?;
        mirror.prepare_run()?;
        Ok(Some(Prepared {
            dropped: mirror.ignored_paths(),
            is_imported: last.is_some_and(|last| last.is_import),
            mirror,
            head_revision: follower.moment.head_revision(),
        }))
    }
}

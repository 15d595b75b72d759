//! What a candidate does between its runs: it keeps its directory at the stored state, so that a takeover loads only the last changes.

use std::time::{Duration, Instant};

use outrigger_files::{Head, Position};
use outrigger_mirror::Mirror;

use crate::candidate::Files;
use crate::error::FilesError;
use crate::follow::Follower;
use crate::keyspace::Keyspace;
use crate::store::{Store, give_up_after, name_of};

/// Repairs and failed attempts take at most one part in this many of the time.
const RETRY_SHARE: u32 = 10;
/// A download outlasts a Raft election, but must not keep a takeover waiting for ever.
const ATTEMPTS: u32 = 100;
/// One attempt can fail because another process changes the directory just then. This many in a row make the standby unfit.
const UNFIT_AFTER: u32 = 2;
/// Looking through all names takes at most one part in this many of the time.
const REVIEW_SHARE: u32 = 100;
/// The same warning is not logged more often.
const REPEAT_AFTER: Duration = Duration::from_secs(60);

pub(crate) struct Standby<'a, K> {
    files: &'a Files<K>,
    pub(crate) store: Store<K>,
    /// How many attempts in a row this node has failed.
    failures: u32,
    /// An unverified directory is left alone until then.
    retry_at: Instant,
    /// The names are not looked through again until then.
    review_at: Instant,
    /// The last warning, and when it was logged.
    warned: Option<(String, Instant)>,
}

impl<'a, K: Keyspace> Standby<'a, K> {
    pub(crate) fn new(files: &'a Files<K>) -> Self {
        Self {
            files,
            store: files.store.clone(),
            failures: 0,
            retry_at: Instant::now(),
            review_at: Instant::now(),
            warned: None,
        }
    }

    /// Brings the directory up to date, and finds out whether this node could serve it.
    pub(crate) async fn attempt(&mut self, mirror: &mut Option<Mirror>) -> Result<(), FilesError> {
        let (status, is_due) = (&self.files.status, Instant::now() >= self.retry_at);
        self.files.check_disk();
        let updated = self.update(mirror).await;
        match &updated {
            Err(error @ (FilesError::Directory(_) | FilesError::Capture(_) | FilesError::System(_))) => {
                self.failures += 1;
                if self.failures >= UNFIT_AFTER {
                    status.note_fault(Some(error.to_string()));
                }
            }
            // An attempt that was left out proves nothing.
            Ok(()) if !is_due && self.failures > 0 => {}
            Ok(()) | Err(_) => {
                self.failures = 0;
                self.review(mirror.as_ref()).await;
                let unwatched = mirror.as_ref().and_then(Mirror::unwatched).map(ToString::to_string);
                status.note_fault(unwatched.or_else(|| self.files.succession.lock().objection.clone()));
            }
        }
        updated
    }

    /// A run has ended, or was refused.
    pub(crate) fn review_soon(&mut self) {
        self.review_at = Instant::now();
    }

    /// Finds out now what a takeover would object to. While the cluster does not respond, the earlier result stands.
    async fn review(&mut self, mirror: Option<&Mirror>) {
        let Some(mirror) = mirror.filter(|_| Instant::now() >= self.review_at) else { return };
        let Ok(last) = self.store.last_run(mirror.tree.head(), &mut Err).await else { return };
        if last.is_none()
            && let Ok(candidates) = self.store.candidates(&mut Err).await
            && let Some(leader) =
                candidates.kvs.first().filter(|it| it.create_revision == mirror.tree.head().writer)
        {
            self.files.succession.lock().leader = Some(name_of(leader));
        }
        let began = Instant::now();
        self.files.review(mirror, last.as_ref());
        self.review_at = began + began.elapsed() * REVIEW_SHARE;
    }

    /// Brings the directory up to date.
    pub(crate) async fn update(&mut self, mirror: &mut Option<Mirror>) -> Result<(), FilesError> {
        if let Some(doubt) = mirror.as_mut().and_then(Mirror::check) {
            self.files.status.note_undone(&doubt);
            self.warn(doubt);
        }
        let (began, was_verified) = (Instant::now(), mirror.as_ref().is_some_and(Mirror::is_verified));
        let followed = self.follow(mirror).await;
        if followed.as_ref().map_or(true, |has_loaded| *has_loaded && !was_verified) {
            self.retry_at = Instant::now() + began.elapsed().min(Duration::from_secs(60)) * (RETRY_SHARE - 1);
        }
        // The campaign reports an outage.
        followed.err().filter(|error| !matches!(error, FilesError::Cluster(_))).map_or(Ok(()), Err)
    }

    /// Returns whether it has loaded anything.
    async fn follow(&mut self, mirror: &mut Option<Mirror>) -> Result<bool, FilesError> {
        let (files, store) = (self.files, &mut self.store);
        let asked_at = Instant::now();
        let Ok(moment) = store.moment(0, &mut Err).await else { return Ok(false) };
        let monitor = files.next_monitor()?;
        mirror.take_if(|mirror| !mirror.belongs_to(&monitor));
        let Some(head) = moment.head.as_ref().map(|head| Head::parse(&head.value)).transpose()? else {
            files.status.note_current(asked_at);
            return Ok(false);
        };
        let stored = Position { cluster: moment.cluster, origin: head.origin, cut: head.cut };
        files.directory.remember(|known| known.after_seeing(stored))?;
        if !head.has_generation() || head.cut == 0 {
            return Ok(false);
        }
        if !files.succession.lock().is_cleared && Instant::now() >= self.retry_at {
            files.clear_ignored(stored, store.last_run(&head, &mut Err).await?.as_ref(), mirror)?;
        }
        let is_due = match mirror.as_ref().filter(|mirror| mirror.is_verified()) {
            Some(mirror) => !mirror.tree.precedes(&head) || mirror.tree.head().cut < head.cut,
            None => Instant::now() >= self.retry_at,
        };
        if !is_due && mirror.as_ref().is_some_and(Mirror::is_verified) {
            files.status.note_current(asked_at);
        }
        // A takeover says why the files are refused.
        if !is_due
            || files.directory.known().start(stored).is_err()
            || (files.needs_own_files() && !store.is_owner(&mut Err).await.unwrap_or(false))
        {
            return Ok(false);
        }
        files.directory.repair_marks()?;
        let (earlier, mut follower) = (mirror.take(), Follower { files, store, monitor, moment });
        let was_verified = earlier.as_ref().is_some_and(Mirror::is_verified);
        let latest = mirror.insert(follower.catch_up(earlier, false, &mut give_up_after(ATTEMPTS)).await?);
        files.move_replaced()?;
        if latest.is_verified() {
            files.status.note_current(asked_at);
        }
        if latest.is_verified() && !was_verified {
            let Head { count, bytes, .. } = *latest.tree.head();
            (files.options.log)(&format!(
                "this standby follows the stored files: {count} entries, {bytes} bytes"
            ));
        }
        Ok(true)
    }

    pub(crate) fn warn(&mut self, warning: String) {
        if self.warned.as_ref().is_none_or(|(last, at)| *last != warning || at.elapsed() >= REPEAT_AFTER) {
            (self.files.options.log)(&format!("warning: {warning}"));
            self.warned = Some((warning, Instant::now()));
        }
    }
}

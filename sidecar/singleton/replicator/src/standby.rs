//! What a candidate does between its runs: it keeps its directory at the stored state, so that a takeover loads only the last changes.
//!
//! It has a thread of its own, because it writes files with blocking calls.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use outrigger_files::{FORMAT, Head, Position};
use outrigger_mirror::Mirror;
use tokio::sync::oneshot;

use crate::candidate::Files;
use crate::error::{Failure, FailureKind, FilesError};
use crate::follow::Follower;
use crate::keyspace::Keyspace;
use crate::store::{Store, give_up_after};

/// How often a standby reads the head.
const INTERVAL: Duration = Duration::from_millis(500);
/// Repairs and failed attempts take at most one part in this many of the time.
const RETRY_SHARE: u32 = 10;
/// A download outlasts a Raft election, but must not keep a takeover waiting for ever.
const ATTEMPTS: u32 = 100;
/// How long the first attempt waits for a member that has started together with the wrapper.
const MEMBER_START: Duration = Duration::from_secs(5);
/// The same warning is not logged more often.
const REPEAT_AFTER: Duration = Duration::from_secs(60);

pub(crate) struct Standby<'a, K> {
    files: &'a Files<K>,
    store: Store<K>,
    /// An unverified directory is left alone until then.
    retry_at: Instant,
    /// The last warning, and when it was logged.
    warned: Option<(String, Instant)>,
}

impl<K: Keyspace> Files<K> {
    /// Follows the stored files from now on, whenever no run does. The result resolves once the directory has them, or cannot get them
    /// now. Until then, this candidate would make clients wait for a download if it led. It is an error if they cannot be put into the
    /// directory, because the candidate could then never take over.
    ///
    /// # Errors
    /// If the process has no thread left.
    pub fn stand_by(self: &Arc<Self>) -> io::Result<oneshot::Receiver<Result<(), FilesError>>> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let files = Arc::clone(self);
        let (first_attempt, has_ended) = oneshot::channel();
        let follow = async move || {
            let (mut standby, began) = (Standby::new(&files), Instant::now());
            let mut is_starting = |failure: Failure| {
                if failure.kind == FailureKind::Temporary && began.elapsed() < MEMBER_START {
                    Ok(())
                } else {
                    Err(failure)
                }
            };
            drop(standby.store.moment(0, &mut is_starting).await);
            // Other failures may pass, or are the cluster's, which a leader reports.
            let is_fatal = |error: &FilesError| matches!(error, FilesError::Directory(_));
            drop(first_attempt.send(standby.attempt().await.err().filter(is_fatal).map_or(Ok(()), Err)));
            loop {
                tokio::time::sleep(INTERVAL).await;
                if let Err(error) = standby.attempt().await {
                    standby.warn(format!("this standby cannot follow the stored files: {error}"));
                }
            }
        };
        std::thread::Builder::new()
            .name("standby".to_owned())
            .spawn::<_, ()>(move || runtime.block_on(follow()))?;
        Ok(has_ended)
    }
}

impl<'a, K: Keyspace> Standby<'a, K> {
    pub(crate) fn new(files: &'a Files<K>) -> Self {
        Self { files, store: files.store.clone(), retry_at: Instant::now(), warned: None }
    }

    pub(crate) async fn attempt(&mut self) -> Result<(), FilesError> {
        let files = self.files;
        // An ending run needs the lock for its mirror.
        if files.status.is_leading() {
            return Ok(());
        }
        let mut mirror = files.mirror.lock().await;
        // A run takes the lock after it has begun, so none can start on the directory during this attempt.
        if files.status.is_leading() {
            return Ok(());
        }
        self.update(&mut mirror).await
    }

    /// Brings the directory up to date. The caller has the lock of its mirror.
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
        let Ok(moment) = store.moment(0, &mut Err).await else { return Ok(false) };
        let monitor = files.next_monitor()?;
        mirror.take_if(|mirror| !mirror.belongs_to(&monitor));
        let Some(head) = moment.head.as_ref().map(|head| Head::parse(&head.value)).transpose()? else {
            return Ok(false);
        };
        let stored = Position { cluster: moment.cluster, origin: head.origin, cut: head.cut };
        files.directory.remember(|known| known.after_seeing(stored))?;
        if head.format != FORMAT || head.cut == 0 {
            return Ok(false);
        }
        let is_due = match mirror.as_ref().filter(|mirror| mirror.is_verified()) {
            Some(mirror) => !mirror.tree.precedes(&head) || mirror.tree.head().cut < head.cut,
            None => Instant::now() >= self.retry_at,
        };
        // A takeover says why the files are refused.
        if !is_due
            || files.directory.known().start(stored).is_err()
            || (files.options.waits_for_import && !store.is_owner(&mut Err).await.unwrap_or(false))
        {
            return Ok(false);
        }
        files.directory.repair_marks()?;
        let (earlier, mut follower) = (mirror.take(), Follower { files, store, monitor, moment });
        let was_verified = earlier.as_ref().is_some_and(Mirror::is_verified);
        let latest = mirror.insert(follower.catch_up(earlier, false, &mut give_up_after(ATTEMPTS)).await?);
        if !was_verified {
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

//! The one thread that touches the directory. It follows the stored files, prepares a run, or serves one, and so never does two of those.
//!
//! It reads and writes files with blocking calls. It does not share the wrapper's runtime, so that cannot delay the renewal of the lease.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use outrigger_capture::DirectoryError;
use outrigger_mirror::Mirror;
use outrigger_seccomp::Thread;
use tokio::sync::oneshot;
use tokio::time::sleep;

use crate::candidate::Files;
use crate::error::{Failure, FailureKind, FilesError};
use crate::keyspace::Keyspace;
use crate::node::limitations;
use crate::replicate::Replicator;
use crate::run::{Run, Stage};
use crate::standby::Standby;

/// How often a standby reads the head.
const INTERVAL: Duration = Duration::from_millis(500);
/// How long the first attempt waits for a member that has started together with the wrapper.
const MEMBER_START: Duration = Duration::from_secs(5);

impl<K: Keyspace> Files<K> {
    /// Starts the thread. The result resolves once the directory has the stored files, or cannot get them now. Until then, this candidate
    /// would make clients wait for a download if it led. It is an error if they cannot be put into the directory, because the candidate
    /// could then never take over.
    ///
    /// # Errors
    /// If the process has no thread left.
    pub fn stand_by(self: &Arc<Self>) -> io::Result<oneshot::Receiver<Result<(), DirectoryError>>> {
        self.status.begin(limitations(self.observation, &self.directory));
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let (files, (first_attempt, has_ended)) = (Arc::clone(self), oneshot::channel());
        // While it waits for the cluster, this shows that it is not stuck.
        runtime.spawn(async {
            loop {
                sleep(INTERVAL).await;
            }
        });
        let own = move || {
            files
                .directory_thread
                .get_or_init(|| Thread(rustix::thread::gettid().as_raw_pid().unsigned_abs()));
            runtime.block_on(files.own_directory(first_attempt));
        };
        std::thread::Builder::new().name("files".to_owned()).spawn(own)?;
        Ok(has_ended)
    }

    async fn own_directory(&self, first_attempt: oneshot::Sender<Result<(), DirectoryError>>) {
        let (mut standby, mut mirror, began) = (Standby::new(self), None, Instant::now());
        let mut is_starting = |failure: Failure| {
            let waits = failure.kind == FailureKind::Temporary && began.elapsed() < MEMBER_START;
            if waits { Ok(()) } else { Err(failure) }
        };
        drop(standby.store.moment(0, &mut is_starting).await);
        // Other failures may pass, or are the cluster's, which a leader reports.
        let attempted = standby.attempt(&mut mirror).await;
        drop(first_attempt.send(if let Err(FilesError::Directory(error)) = attempted {
            Err(error)
        } else {
            Ok(())
        }));
        loop {
            tokio::time::timeout(INTERVAL, self.has_next_run.notified()).await.unwrap_or_default();
            let next_run = self.next_run.lock().take();
            if let Some(run) = next_run {
                self.serve(run, &mut mirror).await;
                standby.review_soon();
            } else if let Err(error) = standby.attempt(&mut mirror).await {
                standby.warn(format!("this standby cannot follow the stored files: {error}"));
            }
        }
    }

    async fn serve(
        &self,
        Run { fence, monitor, stage, program_starts, mut aborted }: Run,
        mirror: &mut Option<Mirror>,
    ) {
        let replicate = async {
            let replicator = Replicator::start(self, mirror, Arc::clone(&monitor), fence).await?;
            stage.send_replace(Stage::Serving);
            // What the init containers change is stored as one cut, or not at all.
            if program_starts.await.is_err() {
                std::future::pending::<()>().await;
            }
            replicator.run().await
        };
        let failure = tokio::select! {
            biased;
            _ = &mut aborted => None,
            Err(error) = replicate => Some(error),
        };
        // The gate outlasts the run.
        monitor.end();
        let Some(error) = failure else { return };
        (self.options.log)(&outrigger_text::error_chain(&error));
        let gives_way =
            matches!(error, FilesError::Superseded(_) | FilesError::Deleted | FilesError::Objection(_));
        stage.send_replace(if gives_way { Stage::Superseded } else { Stage::Failed });
        // The program has the directory until it has been stopped.
        drop(aborted.await);
    }
}

//! The wrapper's handle on the thread that stores one run's files.
//!
//! It does not share the wrapper's runtime, so a large cut cannot delay the renewal of the lease.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use outrigger_capture::{Monitor, Program, Relayed};
use outrigger_files::Fence;
use outrigger_gate::Barrier;
use outrigger_seccomp::Handover;
use tokio::sync::{oneshot, watch};

use crate::candidate::Files;
use crate::error::FilesError;
use crate::keyspace::Keyspace;
use crate::replicate::Replicator;
use crate::status::Status;

/// How far a session is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// The program must not start yet.
    Preparing,
    /// The directory has the stored files.
    Serving,
    /// Another candidate or an import has the files, or must have them. No output passes.
    Superseded,
    /// This host cannot serve the files, for a reason that is in the log. No output passes.
    Failed,
}

/// The files during one run.
#[derive(Debug)]
pub struct Session {
    status: Status,
    barrier: Stored,
    /// The name of the socket that waits for the filter's listener, unless there is no filter.
    handover: Option<String>,
    is_gate_only: bool,
    stage: watch::Receiver<Stage>,
    /// No change is stored until this is sent.
    before_program: Option<oneshot::Sender<()>>,
    /// Dropping it ends the thread.
    abort: oneshot::Sender<()>,
}

/// Lets output pass once the changes before it are stored.
#[derive(Clone, Debug)]
pub struct Stored {
    monitor: Arc<Monitor>,
}

impl<K: Keyspace> Files<K> {
    /// Begins a run. The previous session must have ended.
    ///
    /// # Errors
    /// If the process has no thread or inotify instance left.
    pub fn start(self: &Arc<Self>, fence: Fence) -> Result<Session, FilesError> {
        let monitor = self.next_monitor()?;
        self.status.begin_run(fence.token, Arc::clone(&monitor));
        let (stage, (abort, aborted)) = (watch::Sender::new(Stage::Preparing), oneshot::channel());
        let (before_program, program_starts) = oneshot::channel();
        let session = Session {
            before_program: Some(before_program),
            status: self.status.clone(),
            barrier: Stored { monitor: Arc::clone(&monitor) },
            handover: None,
            is_gate_only: self.options.is_gate_only,
            stage: stage.subscribe(),
            abort,
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let files = Arc::clone(self);
        let run = move || {
            let replicate = async {
                let replicator = Replicator::start(&files, Arc::clone(&monitor), fence).await?;
                stage.send_replace(Stage::Serving);
                // What the init containers change is stored as one cut, or not at all.
                if program_starts.await.is_err() {
                    std::future::pending::<()>().await;
                }
                replicator.run().await
            };
            let failure = runtime.block_on(async {
                tokio::select! {
                    Err(error) = replicate => Some(error),
                    _ = aborted => None,
                }
            });
            // The gate outlasts this thread.
            monitor.end();
            if let Some(error) = failure {
                (files.options.log)(&outrigger_text::error_chain(&error));
                let gives_way = matches!(error, FilesError::Superseded(_) | FilesError::Deleted);
                stage.send_replace(if gives_way { Stage::Superseded } else { Stage::Failed });
            }
            runtime.shutdown_background();
            drop(stage);
        };
        std::thread::Builder::new().name("files".to_owned()).spawn(run)?;
        Ok(session)
    }
}

impl Session {
    /// How far it is.
    #[must_use]
    pub fn stage(&self) -> Stage {
        // A thread that has panicked has not said so.
        let is_dead = self.stage.has_changed().is_err();
        Some(*self.stage.borrow())
            .filter(|stage| !is_dead || *stage == Stage::Superseded)
            .unwrap_or(Stage::Failed)
    }

    /// Resolves when the stage is no longer [`Stage::Preparing`].
    pub async fn prepared(&mut self) {
        // The thread has ended otherwise, which `stage` tells.
        drop(self.stage.wait_for(|stage| *stage != Stage::Preparing).await);
    }

    /// Prepares for the program's start, and begins to store changes. Returns the name for [`enter_filter`](outrigger_seccomp::enter_filter), if it is to be filtered.
    ///
    /// # Errors
    /// If the process has no thread or descriptor left.
    pub fn observe(&mut self, program: Program) -> io::Result<Option<String>> {
        let handover = (!self.is_gate_only).then(Handover::new).transpose()?;
        self.handover = handover.as_ref().map(|handover| handover.name().to_owned());
        self.barrier.monitor.observe(program, handover)?;
        self.before_program.take().and_then(|start| start.send(()).ok());
        Ok(self.handover.clone())
    }

    /// What the gate's responses wait for.
    #[must_use]
    pub fn barrier(&self) -> Stored {
        self.barrier.clone()
    }

    /// Stores what the program has left. It never resolves if that is impossible.
    pub async fn drain(&self) {
        if !self.barrier.wait().await {
            std::future::pending::<()>().await;
        }
    }

    /// Whether [`Self::drain`] may still succeed.
    #[must_use]
    pub fn can_drain(&self) -> bool {
        self.stage() == Stage::Serving && self.status.report().blocked.is_none()
    }

    /// Waits until nothing touches the directory.
    pub async fn end(mut self) {
        drop(self.abort);
        while self.stage.changed().await.is_ok() {}
        if let Some(name) = &self.handover {
            Handover::cancel(name);
        }
        self.status.end_run();
    }
}

impl Barrier for Stored {
    type Connection = Relayed;

    async fn wait(&self) -> bool {
        if self.monitor.is_quiet() {
            return true;
        }
        let (sender, is_stored) = oneshot::channel();
        // The connection may have ended by then.
        self.monitor.after_store(Box::new(move |is_stored| sender.send(is_stored).unwrap_or_default()));
        is_stored.await.unwrap_or(false)
    }

    fn connected(&self, gate: SocketAddr, program: SocketAddr) -> Relayed {
        self.monitor.relay(gate, program)
    }
}

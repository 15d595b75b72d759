//! The wrapper's handle on the files during one run. The directory's thread does the work.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use outrigger_capture::{Descendants, Monitor, Relayed, Trial};
use outrigger_files::Fence;
use outrigger_gate::Barrier;
use outrigger_seccomp::Handover;
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};

use crate::candidate::Files;
use crate::error::FilesError;
use crate::keyspace::Keyspace;
use crate::run::{Run, Stage};
use crate::status::Status;

/// How often the end of a run checks whether it waits in vain.
const STUCK_CHECK: Duration = Duration::from_millis(100);

/// The files during one run.
#[derive(Debug)]
pub struct Session {
    status: Status,
    barrier: Stored,
    /// The helpers of the program and of the commands connect to it.
    handover: Arc<Handover>,
    next_run: Arc<Mutex<Option<Run>>>,
    stage: watch::Receiver<Stage>,
    /// No change is stored until this is sent.
    before_program: Option<oneshot::Sender<()>>,
    /// Dropping it ends the thread's work for this run.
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
    /// If the process has no descriptor or inotify instance left.
    pub fn start(self: &Arc<Self>, fence: Fence) -> Result<Session, FilesError> {
        let (monitor, handover) = (self.next_monitor()?, Arc::new(Handover::new(self.observation)?));
        self.status.begin_run(fence.token, Arc::clone(&monitor));
        let (stage, (abort, aborted)) = (watch::Sender::new(Stage::Preparing), oneshot::channel());
        let (before_program, program_starts) = oneshot::channel();
        let session = Session {
            before_program: Some(before_program),
            status: self.status.clone(),
            barrier: Stored { monitor: Arc::clone(&monitor) },
            handover,
            next_run: Arc::clone(&self.next_run),
            stage: stage.subscribe(),
            abort,
        };
        *self.next_run.lock() = Some(Run { fence, monitor, stage, program_starts, aborted });
        self.has_next_run.notify_one();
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

    /// Prepares for the program's start, and begins to store changes. Returns the name for each helper's [`Tracer`](outrigger_seccomp::Tracer).
    ///
    /// # Errors
    /// If the process has no thread left.
    pub fn observe(&mut self, descendants: Descendants) -> io::Result<String> {
        self.barrier.monitor.observe(Arc::clone(&self.handover), descendants)?;
        self.before_program.take().and_then(|start| start.send(()).ok());
        Ok(self.handover.name().to_owned())
    }

    /// No output leaves after this time since boot, unless a later call extends it.
    pub fn lead_until(&self, deadline: Duration) {
        self.barrier.monitor.lead_until(deadline);
    }

    /// Whether this is a new version, none of whose changes may be stored yet.
    #[must_use]
    pub fn is_on_trial(&self) -> bool {
        self.barrier.monitor.trial().is_some()
    }

    /// The program has shown that it works, so its changes are stored from now on.
    pub fn end_trial(&self) {
        self.barrier.monitor.end_trial();
    }

    /// The program has exited with code 0. If no other version has taken over since its last run, it may want to be restarted on its changes, so they are stored.
    pub fn note_success(&self) {
        if self.barrier.monitor.trial() == Some(Trial::Repeated) {
            self.end_trial();
        }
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

    /// Waits until nothing touches the directory for this run, unless the directory's thread is stuck. No other run begins before it has ended.
    pub async fn end(mut self) {
        drop((self.abort, self.next_run.lock().take()));
        let mut ended = std::pin::pin!(async { while self.stage.changed().await.is_ok() {} });
        while !self.status.is_stuck() && tokio::time::timeout(STUCK_CHECK, &mut ended).await.is_err() {}
        self.barrier.monitor.end();
        self.handover.close();
        self.status.end_run();
    }
}

impl Barrier for Stored {
    type Connection = Relayed;

    async fn wait(&self) -> bool {
        if self.monitor.try_pass() {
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

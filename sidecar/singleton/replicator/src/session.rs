//! The wrapper's handle on the threads that serve one run's files.
//!
//! They do not share the wrapper's runtime, so neither a large cut nor a flood of clients can delay the renewal of the lease.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use outrigger_capture::{Handover, Monitor, Program, Relayed};
use outrigger_files::Fence;
use outrigger_gate::Barrier;
use tokio::sync::{mpsc, oneshot, watch};

use crate::candidate::Files;
use crate::error::FilesError;
use crate::keyspace::Keyspace;
use crate::replicate::Replicator;
use crate::status::Status;

/// Two candidates that both give way must not keep the cluster busy.
const YIELD_PAUSE: Duration = Duration::from_millis(200);

/// How far a session is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// The program must not start yet.
    Preparing,
    /// The directory has the stored files.
    Serving,
    /// Another candidate or an import has the files, or must have them. The gate is closed.
    Superseded,
    /// This host cannot serve the files, for a reason that is in the log. The gate is closed.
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
    /// Setting it closes the gate after the last responses.
    is_draining: watch::Sender<bool>,
    /// Setting it ends both threads at once.
    is_aborted: watch::Sender<bool>,
    /// Each thread has a sender, and sends nothing.
    threads: mpsc::Receiver<()>,
}

/// The threads' ends of a session's channels.
#[derive(Clone)]
struct Channels {
    barrier: Stored,
    stage: watch::Sender<Stage>,
    is_draining: watch::Receiver<bool>,
    is_aborted: watch::Sender<bool>,
    _thread: mpsc::Sender<()>,
}

/// Lets output pass once the changes before it are stored.
#[derive(Clone, Debug)]
struct Stored {
    monitor: Arc<Monitor>,
    log: fn(&str),
}

impl<K: Keyspace> Files<K> {
    /// Begins a run. The previous session must have ended.
    ///
    /// # Errors
    /// If the process has no thread or inotify instance left.
    pub fn start(self: &Arc<Self>, fence: Fence) -> Result<Session, FilesError> {
        let barrier = Stored { monitor: self.next_monitor()?, log: self.options.log };
        self.status.begin_run(fence.token, Arc::clone(&barrier.monitor));
        let (thread, threads) = mpsc::channel(1);
        let is_draining = watch::Sender::new(false);
        let channels = Channels {
            barrier: barrier.clone(),
            stage: watch::Sender::new(Stage::Preparing),
            is_draining: is_draining.subscribe(),
            is_aborted: watch::Sender::new(false),
            _thread: thread,
        };
        let session = Session {
            status: self.status.clone(),
            barrier,
            handover: None,
            is_gate_only: self.options.is_gate_only,
            stage: channels.stage.subscribe(),
            is_draining,
            is_aborted: channels.is_aborted.clone(),
            threads,
        };
        let files = Arc::clone(self);
        channels.spawn("files", async move |channels| {
            let started = Replicator::start(&files, Arc::clone(&channels.barrier.monitor), fence).await;
            if let Err(FilesError::EarlierCandidate(_)) = started {
                tokio::time::sleep(YIELD_PAUSE).await;
            }
            let replicator = started?;
            let listeners =
                files.options.routes.iter().map(|route| route.listen()).collect::<Result<_, _>>()?;
            channels.spawn("gate", async move |channels: &Channels| {
                Ok(outrigger_gate::serve(listeners, channels.barrier.clone(), channels.is_draining.clone())
                    .await?)
            })?;
            channels.stage.send_replace(Stage::Serving);
            let Err(error) = replicator.run().await;
            Err(error)
        })?;
        Ok(session)
    }
}

impl Channels {
    /// Runs `work` on a new thread. When one thread ends, the other does too.
    fn spawn(
        &self,
        name: &str,
        work: impl AsyncFnOnce(&Self) -> Result<(), FilesError> + Send + 'static,
    ) -> io::Result<()> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let channels = self.clone();
        let run = move || {
            let mut is_aborted = channels.is_aborted.subscribe();
            let result = runtime.block_on(async {
                tokio::select! {
                    result = work(&channels) => result,
                    _ = is_aborted.wait_for(|is_aborted| *is_aborted) => Ok(()),
                }
            });
            if let Err(error) = result {
                (channels.barrier.log)(&outrigger_text::error_chain(&error));
                let gives_way = matches!(
                    error,
                    FilesError::Superseded(_) | FilesError::Deleted | FilesError::EarlierCandidate(_)
                );
                channels.stage.send_replace(if gives_way { Stage::Superseded } else { Stage::Failed });
            }
            channels.is_aborted.send_replace(true);
            // This closes the connections, which must precede the end of `channels`.
            runtime.shutdown_background();
        };
        std::thread::Builder::new().name(name.to_owned()).spawn(run).map(drop)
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

    /// Resolves when the stage may have changed.
    pub async fn changed(&mut self) {
        if self.stage.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    /// Prepares for the program's start. Returns the name for [`enter_filter`](outrigger_capture::enter_filter), if it is to be filtered.
    ///
    /// # Errors
    /// If the process has no thread or descriptor left.
    pub fn observe(&mut self, program: Program) -> io::Result<Option<String>> {
        let handover = (!self.is_gate_only).then(Handover::new).transpose()?;
        self.handover = handover.as_ref().map(|handover| handover.name().to_owned());
        self.barrier.monitor.observe(program, handover).map(|()| self.handover.clone())
    }

    /// Stores what the program has left, and sends its last responses. It never resolves if that is impossible.
    pub async fn drain(&mut self) {
        if !*self.is_draining.borrow() && !self.barrier.wait().await {
            std::future::pending::<()>().await;
        }
        self.is_draining.send_replace(true);
        self.threads.recv().await;
    }

    /// Whether [`Self::drain`] may still succeed.
    #[must_use]
    pub fn can_drain(&self) -> bool {
        *self.is_draining.borrow()
            || (self.stage() == Stage::Serving && self.status.report().blocked.is_none())
    }

    /// Resets the remaining connections, and waits until nothing touches the directory.
    pub async fn end(mut self) {
        self.is_aborted.send_replace(true);
        self.threads.recv().await;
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

    fn warn(&self, text: &str) {
        (self.log)(text);
    }
}

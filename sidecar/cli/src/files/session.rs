//! The wrapper's handle on the threads that serve one run's files.
//!
//! They do not share the wrapper's runtime, so neither a large cut nor a flood of clients can delay the renewal of the lease.

use std::sync::Arc;

use outrigger_files::{Fence, Keys};
use outrigger_files_io::Directory;
use outrigger_settings::files::Ignore;
use tokio::sync::{mpsc, watch};

use super::release::Release;
use super::replicate::Replicator;
use super::status::Status;
use super::{Files, FilesError, failed, gate};
use crate::args::elect::ElectArgs;
use crate::connect::Endpoints;
use crate::error::CliError;
use crate::wrapper_log::log;

/// How far a session is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    /// The program must not start yet.
    Preparing,
    Serving,
    /// Another leader or an import has the files. The gate is closed.
    Superseded,
    /// This host cannot serve the files, for a reason that is in the log. The gate is closed.
    Failed,
}

/// The files during one run.
#[derive(Debug)]
pub(crate) struct Session {
    status: Status,
    stage: watch::Receiver<Stage>,
    release: watch::Receiver<Option<Arc<Release>>>,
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
    stage: watch::Sender<Stage>,
    release: watch::Sender<Option<Arc<Release>>>,
    is_draining: watch::Receiver<bool>,
    is_aborted: watch::Sender<bool>,
    _thread: mpsc::Sender<()>,
}

impl Files {
    /// Checks what it can before the election, so that a standby does not find a mistake only at the failover.
    pub(crate) fn new(args: &ElectArgs, endpoints: &Endpoints) -> Result<Option<Arc<Self>>, CliError> {
        let Some(root) = &args.stored.files else { return Ok(None) };
        let ignore = Ignore::new(&args.stored.ignore)
            .map_err(|problem| CliError::Usage(format!("--ignore {problem}")))?;
        args.stored
            .gate
            .iter()
            .map(|route| gate::listen(route.outer))
            .collect::<Result<Vec<_>, _>>()
            .map_err(failed)?;
        // The operator has made sure that a pod's directory is an emptyDir.
        let directory = Directory::claim(root, ignore, args.socket.is_some()).map_err(failed)?;
        let keys = Keys::of(&args.name);
        Ok(Some(Arc::new(Self {
            status: Status::default(),
            args: args.stored.clone(),
            directory,
            endpoints: endpoints.clone(),
            election: args.name.clone(),
            keys,
        })))
    }

    /// The previous session must have ended.
    pub(crate) fn start(self: &Arc<Self>, fence: Fence) -> std::io::Result<Session> {
        self.status.reset(fence.token);
        let (thread, threads) = mpsc::channel(1);
        let is_draining = watch::Sender::new(false);
        let channels = Channels {
            stage: watch::Sender::new(Stage::Preparing),
            release: watch::Sender::new(None),
            is_draining: is_draining.subscribe(),
            is_aborted: watch::Sender::new(false),
            _thread: thread,
        };
        let session = Session {
            status: self.status.clone(),
            stage: channels.stage.subscribe(),
            release: channels.release.subscribe(),
            is_draining,
            is_aborted: channels.is_aborted.clone(),
            threads,
        };
        let files = Arc::clone(self);
        channels.spawn("files", async move |channels| {
            let replicator = Replicator::prepare(&files, fence).await?;
            let listeners =
                files.args.gate.iter().map(|route| Ok((gate::listen(route.outer).map_err(failed)?, *route)));
            let listeners = listeners.collect::<Result<_, CliError>>()?;
            let release = Arc::clone(&replicator.release);
            channels.release.send_replace(Some(Arc::clone(&release)));
            let serve = async move |channels: &Channels| {
                gate::serve(listeners, release, channels.is_draining.clone()).await.map_err(CliError::Runtime)
            };
            channels.spawn("gate", serve).map_err(CliError::Runtime)?;
            channels.stage.send_replace(Stage::Serving);
            replicator.run().await.map(drop)
        })?;
        Ok(session)
    }
}

impl Channels {
    /// Runs `work` on a new thread. When one thread ends, the other does too.
    fn spawn(
        &self,
        name: &str,
        work: impl AsyncFnOnce(&Self) -> Result<(), CliError> + Send + 'static,
    ) -> std::io::Result<()> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let channels = self.clone();
        let run = move || {
            let mut is_aborted = channels.is_aborted.subscribe();
            let result = runtime.block_on(async {
                tokio::select! {
                    result = work(&channels) => result,
                    _ = is_aborted.wait_for(|it| *it) => Ok(()),
                }
            });
            if let Err(error) = result {
                log(&outrigger_text::error_chain(&error));
                let is_superseded = matches!(error, CliError::Files(FilesError::Superseded(_)));
                channels.stage.send_replace(if is_superseded { Stage::Superseded } else { Stage::Failed });
            }
            channels.is_aborted.send_replace(true);
            // This closes the connections, which must precede the end of `channels`.
            runtime.shutdown_background();
        };
        std::thread::Builder::new().name(name.to_owned()).spawn(run).map(drop)
    }
}

impl Session {
    pub(crate) fn stage(&self) -> Stage {
        // A thread that has panicked has not said so.
        let is_dead = self.stage.has_changed().is_err();
        Some(*self.stage.borrow())
            .filter(|stage| !is_dead || *stage == Stage::Superseded)
            .unwrap_or(Stage::Failed)
    }

    /// Resolves when the stage may have changed.
    pub(crate) async fn changed(&mut self) {
        if self.stage.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    /// Stores what the program has left, and sends its last responses. It never resolves if that is impossible.
    pub(crate) async fn drain(&mut self) {
        let release = self.release.borrow().clone().filter(|_| !*self.is_draining.borrow());
        if let Some(release) = release {
            release.wait().await;
        }
        self.is_draining.send_replace(true);
        self.threads.recv().await;
    }

    /// Whether [`Self::drain`] may still succeed.
    pub(crate) fn can_drain(&self) -> bool {
        *self.is_draining.borrow()
            || (self.stage() == Stage::Serving && self.status.report().blocked.is_none())
    }

    /// Resets the remaining connections, and waits until nothing touches the directory.
    pub(crate) async fn end(mut self) {
        self.is_aborted.send_replace(true);
        self.threads.recv().await;
        self.status.reset(0);
    }
}

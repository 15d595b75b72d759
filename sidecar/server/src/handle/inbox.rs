//! The bounded queue to the driver, through which the services and the transport reach a running node.

use std::sync::{Arc, Weak};

use outrigger_core::admin::{AdminReply, AdminRequest};
use outrigger_core::app_log::AppLog;
use outrigger_core::applier::Output;
use outrigger_core::auth::Auth;
use outrigger_core::error::Refusal;
use outrigger_core::event::Event;
use outrigger_core::lease::{LeaseRequest, Lifetime};
use outrigger_core::mvcc::{Answer, Command};
use outrigger_core::status::NodeStatus;
use outrigger_core::types::Index;
use outrigger_shell::callers::{self, Callers};
use outrigger_shell::repair::Board;
use tokio::sync::{mpsc, oneshot, watch};

use super::archive::ArchiveSource;
use super::delete_budget::DeleteBudget;
use crate::handle::publication::{Publication, Published, Summary};
use crate::handle::scrub::ScrubHandle;
use crate::handle::watch::{Requests, Responses, Watches};

/// Inputs that may queue before callers are told `too many requests`: about 4 MiB with 256-byte values.
pub const INBOX_CAPACITY: usize = 8192;

/// Callers of this process: each waits at the other end of a channel.
#[derive(Debug)]
pub struct Replies;

impl Callers for Replies {
    type Proposal = oneshot::Sender<Result<Output, Refusal>>;
    type Read = oneshot::Sender<Result<Index, Refusal>>;
    type Lease = oneshot::Sender<Result<Option<Lifetime>, Refusal>>;
    type Admin = oneshot::Sender<Result<AdminReply, Refusal>>;
}

/// An input of the driver.
pub type Input = outrigger_shell::node_loop::Input<Replies>;

/// Sends an answer to its caller, which may be gone.
pub fn deliver(answer: callers::Answer<Replies>) {
    match answer {
        callers::Answer::Proposal(caller, outcome) => drop(caller.send(outcome)),
        callers::Answer::Read(caller, outcome) => drop(caller.send(outcome)),
        callers::Answer::Lease(caller, outcome) => drop(caller.send(outcome)),
        callers::Answer::Admin(caller, outcome) => drop(caller.send(outcome)),
    }
}

/// A handle to a running node; cheap to clone.
#[derive(Clone, Debug)]
pub struct NodeHandle {
    inputs: mpsc::Sender<Input>,
    published: Arc<Publication>,
    app_log: watch::Receiver<AppLog>,
    status: watch::Receiver<Arc<NodeStatus>>,
    watches: Option<Watches>,
    scrub: Arc<ScrubHandle>,
    archive: Weak<ArchiveSource>,
}

impl NodeHandle {
    /// Makes a handle from the ends of the driver's channels.
    #[must_use]
    pub fn new(
        inputs: mpsc::Sender<Input>,
        published: Arc<Publication>,
        status: watch::Receiver<Arc<NodeStatus>>,
    ) -> Self {
        let app_log = published.app_log();
        Self {
            inputs,
            published,
            app_log,
            status,
            watches: None,
            scrub: Arc::default(),
            archive: Weak::new(),
        }
    }

    /// The handle with the node's watches; without them, nothing can be watched.
    #[must_use]
    pub fn with_watches(self, watches: Watches) -> Self {
        Self { watches: Some(watches), ..self }
    }

    /// The handle with what an archiver reads. It does not keep the WAL's files open after the node has stopped.
    #[must_use]
    pub fn with_archive(self, source: &Arc<ArchiveSource>) -> Self {
        Self { archive: Arc::downgrade(source), ..self }
    }

    /// What an archiver reads; `None` once the node has stopped.
    #[must_use]
    pub fn archive(&self) -> Option<Arc<ArchiveSource>> {
        self.archive.upgrade()
    }

    /// Proposes a command and waits for its applied result.
    ///
    /// The caller checks the command's size and form.
    ///
    /// # Errors
    /// As [`Refusal`] says; `TooManyRequests` when the inbox is full, `Stopped` when the driver is gone.
    pub async fn propose(&self, command: Command) -> Result<Answer, Refusal> {
        let (caller, answer) = oneshot::channel();
        let encoded = command.encode_to_bytes();
        // Its keys and values share the request's receive buffer, which need not stay in memory until the answer.
        drop(command);
        self.offer(Input::Propose { command: encoded, caller })?;
        match answer.await.map_err(|_| Refusal::Stopped)?? {
            Output::Kv(answer) => Ok(answer),
            Output::Opaque(_) | Output::Duplicate => Err(Refusal::OutcomeUnknown),
        }
    }

    /// Waits until the published view holds everything that was acknowledged before this call; then
    /// [`NodeHandle::view`] may be read linearizably.
    ///
    /// # Errors
    /// As [`NodeHandle::propose`].
    pub async fn read_barrier(&self) -> Result<Index, Refusal> {
        let (caller, answer) = oneshot::channel();
        self.offer(Input::Read { caller })?;
        answer.await.map_err(|_| Refusal::Stopped)?
    }

    /// Renews a lease, or asks for its time; `None` if there is no such lease.
    ///
    /// # Errors
    /// As [`NodeHandle::propose`].
    pub async fn lease(&self, request: LeaseRequest) -> Result<Option<Lifetime>, Refusal> {
        let (caller, answer) = oneshot::channel();
        self.offer(Input::Lease { request, caller })?;
        answer.await.map_err(|_| Refusal::Stopped)?
    }

    /// Asks for a change of membership or metadata.
    ///
    /// # Errors
    /// As [`NodeHandle::propose`], and membership's own refusals.
    pub async fn admin(&self, request: AdminRequest) -> Result<AdminReply, Refusal> {
        let (caller, answer) = oneshot::channel();
        self.offer(Input::Admin { request, caller })?;
        answer.await.map_err(|_| Refusal::Stopped)?
    }

    /// Passes an event to the node.
    ///
    /// This waits while the inbox is full, so that peers are slowed down and lose no messages.
    ///
    /// # Errors
    /// `Stopped` when the driver is gone.
    pub async fn notify(&self, event: Event) -> Result<(), Refusal> {
        self.inputs.send(Input::Event(event)).await.map_err(|_| Refusal::Stopped)
    }

    /// The newest published view; `None` before the first one is published after start.
    pub async fn view(&self) -> Option<Arc<Published>> {
        self.published.view().await
    }

    /// As [`NodeHandle::view`], but `None` instead of waiting for the applier.
    #[must_use]
    pub fn try_view(&self) -> Option<Arc<Published>> {
        self.published.try_view()
    }

    /// Whether this member has a state of its cluster: one that has just joined waits for it.
    #[must_use]
    pub fn has_state(&self) -> bool {
        self.published.has_state()
    }

    /// The newest users and roles, or `None` until this member has its cluster's state. This is cheaper than a view.
    #[must_use]
    pub fn auth(&self) -> Option<Arc<Auth>> {
        self.published.auth()
    }

    /// See [`Publication::auth_changes`].
    #[must_use]
    pub fn auth_changes(&self) -> watch::Receiver<()> {
        self.published.auth_changes()
    }

    /// The commands of the application, as they are published.
    #[must_use]
    pub fn app_log(&self) -> &watch::Receiver<AppLog> {
        &self.app_log
    }

    /// Numbers about the newest published view, without waiting for it.
    #[must_use]
    pub fn summary(&self) -> Option<Summary> {
        self.published.summary()
    }

    /// Opens a stream of watches.
    ///
    /// # Errors
    /// `TooManyRequests` when there are too many streams, `Stopped` when the node has ended.
    pub async fn watch(&self) -> Result<(Requests, Responses), Refusal> {
        self.watches.as_ref().ok_or(Refusal::Stopped)?.open().await
    }

    /// The member's scrub.
    #[must_use]
    pub fn scrub(&self) -> &ScrubHandle {
        &self.scrub
    }

    /// See [`Publication::deletes`].
    #[must_use]
    pub fn deletes(&self) -> &DeleteBudget {
        self.published.deletes()
    }

    /// What the repairs of values wait for.
    #[must_use]
    pub fn repairs(&self) -> &Board {
        self.published.repairs()
    }

    /// The newest status.
    #[must_use]
    pub fn status(&self) -> Arc<NodeStatus> {
        self.status.borrow().clone()
    }

    /// Wakes whenever the status changes.
    #[must_use]
    pub fn status_changes(&self) -> watch::Receiver<Arc<NodeStatus>> {
        self.status.clone()
    }

    fn offer(&self, input: Input) -> Result<(), Refusal> {
        self.inputs.try_send(input).map_err(|error| match error {
            mpsc::error::TrySendError::Full(_) => Refusal::TooManyRequests,
            mpsc::error::TrySendError::Closed(_) => Refusal::Stopped,
        })
    }
}

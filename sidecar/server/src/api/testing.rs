//! A member whose node is a scripted task: what the services' tests talk to.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use arc_swap::ArcSwapOption;
use outrigger_core::applier::Output;
use outrigger_core::error::Refusal;
use outrigger_core::level::Level;
use outrigger_core::mvcc::{Answer, Command, KeySpace, KvOp, View};
use outrigger_core::roster::Route;
use outrigger_core::state_machine::StateMachine as _;
use outrigger_core::status::{MemberStatus, NodeStatus, ProgressStatus, Role};
use outrigger_core::types::{ClusterId, Index, MemberId, Term};
use outrigger_core::watch::Changes;
use tokio::sync::{Notify, mpsc, watch};

use super::auth::{AuthSettings, Authenticator};
use super::etcd::Capacity;
use super::{ClientContext, Identity};
use crate::handle::inbox::{INBOX_CAPACITY, Input, NodeHandle};
use crate::handle::lifecycle_commands::LifecycleCommand;
use crate::handle::process_state::{Phase, ProcessHandle, ProcessState};
use crate::handle::publication::{Publication, Published};
use crate::handle::watch::WatchThread;
use crate::metrics::Metrics;

/// The cluster of every test.
pub const CLUSTER: ClusterId = ClusterId(0xc1);

/// A key space without keys, at revision 1.
pub fn empty_view() -> View {
    View::default()
}

/// The client port of a member without a node, with default settings.
pub fn client_context() -> ClientContext {
    let metrics = Arc::new(Metrics::new());
    ClientContext {
        member: nodeless(ProcessState::default()),
        identity: identity(),
        lifecycle: no_lifecycle(),
        max_request_bytes: 1024,
        capacity: Capacity::default(),
        gateway: Arc::default(),
        tls: None,
        audit: <_>::default(),
        auth: Authenticator::new(&AuthSettings::default(), Arc::clone(&metrics)).unwrap(),
        metrics,
    }
}

/// The configuration of the pod orders-0.
pub fn identity() -> Arc<Identity> {
    Arc::new(Identity {
        name: "orders-0".into(),
        peer_address: "orders-0.orders-peers:2380".into(),
        peer_scheme: "http",
        client_url: "http://orders-0.orders-peers:2379".into(),
        version: "0.1.0".into(),
        heartbeat_interval: std::time::Duration::from_millis(100),
        election_ticks: 10,
        cluster_size: 3,
        quota_bytes: 2 << 30,
        limits: <_>::default(),
    })
}

/// A formed leader of three, member 1, at term 7.
pub fn leader_status() -> NodeStatus {
    let member = |id: u64| MemberStatus {
        route: Route {
            id: MemberId(id),
            name: format!("orders-{}", id - 1),
            address: format!("orders-{}.orders-peers:2380", id - 1),
            address_version: 1,
            version: "0.1.0".into(),
            client_url: String::new(),
            level: Level::OLDEST,
        },
        voter: true,
        learner: false,
        arbiter: false,
        progress: (id != 1).then_some(ProgressStatus {
            matched: Index(90),
            committed: Index(89),
            last_contact_ticks: Some(2),
            configuration_index: Index(5),
            ..ProgressStatus::default()
        }),
    };
    let mut status = NodeStatus {
        cluster: CLUSTER,
        member: MemberId(1),
        role: Role::Leader,
        term: Term(7),
        leader: Some(MemberId(1)),
        commit: Index(100),
        applied: Index(100),
        last: Index(100),
        formed: true,
        configuration_index: Index(5),
        members: vec![member(1), member(2), member(3)],
        ..NodeStatus::default()
    };
    status.conf_state.voters = vec![MemberId(1), MemberId(2), MemberId(3)];
    status
}

/// A process that runs a node.
pub fn member_standing() -> ProcessState {
    ProcessState {
        phase: Phase::Member,
        cluster: CLUSTER,
        member: MemberId(1),
        boot_nonce: 77,
        ..ProcessState::default()
    }
}

/// A member whose node shows `status` and answers as `script` says, one input after the other.
pub fn scripted(status: NodeStatus, script: impl FnMut(Input) + Send + 'static) -> ProcessHandle {
    scripted_with(status, empty_view(), script)
}

/// As [`scripted`], with this keyspace.
pub fn scripted_with(
    status: NodeStatus,
    kv: View,
    mut script: impl FnMut(Input) + Send + 'static,
) -> ProcessHandle {
    // As large as a node's, so that it is never full because the script had no turn yet.
    let (inputs, mut received) = mpsc::channel(INBOX_CAPACITY);
    let (statuses, seen) = watch::channel(Arc::new(status));
    let published = Arc::new(Publication::default());
    published.publish(Published { applied: Index(100), kv });
    tokio::spawn(async move {
        while let Some(input) = received.recv().await {
            script(input);
        }
        drop(statuses);
    });
    let node = NodeHandle::new(inputs, published, seen);
    handle(Some(node), member_standing())
}

/// A member whose node applies and publishes each command at once.
pub fn applying(status: NodeStatus) -> ProcessHandle {
    let (inputs, mut received) = mpsc::channel(16);
    let (statuses, seen) = watch::channel(Arc::new(status));
    let published = Arc::new(Publication::default());
    published.publish(Published { applied: Index(100), kv: empty_view() });
    let node = NodeHandle::new(inputs, Arc::clone(&published), seen);
    tokio::spawn(async move {
        let mut store = KeySpace::default();
        while let Some(input) = received.recv().await {
            match input {
                Input::Propose { command, caller } => {
                    let answer = store.apply((Index(100), Term(1)), &command);
                    published.publish(Published { applied: Index(100), kv: store.view() });
                    caller.send(Ok(Output::Kv(answer))).unwrap();
                }
                Input::Read { caller } => caller.send(Ok(Index(100))).unwrap(),
                Input::Lease { .. } | Input::Admin { .. } | Input::Event(_) => {}
            }
        }
        drop(statuses);
    });
    handle(Some(node), member_standing())
}

/// The way to a lifecycle that has ended.
pub fn no_lifecycle() -> mpsc::Sender<LifecycleCommand> {
    mpsc::channel(1).0
}

/// A key space that publishes each command at once, and the watches over it.
#[derive(Debug)]
pub struct Watched {
    /// The keyspace.
    pub store: KeySpace,
    published: Arc<Publication>,
    watches: WatchThread,
    /// Changes the status that the node shows.
    pub status: watch::Sender<Arc<NodeStatus>>,
}

/// A member with watches, whose key space the test writes to.
pub fn watched() -> (ProcessHandle, Watched) {
    watched_behind(mpsc::channel(1).0)
}

fn watched_behind(inputs: mpsc::Sender<Input>) -> (ProcessHandle, Watched) {
    let published = Arc::new(Publication::default());
    let (watch_thread, watches) =
        WatchThread::start(Arc::clone(&published), crate::metrics::WatchMetrics::default()).unwrap();
    let (status, seen) = watch::channel(Arc::new(leader_status()));
    let node = NodeHandle::new(inputs, Arc::clone(&published), seen).with_watches(watches);
    let watched = Watched { store: KeySpace::default(), published, watches: watch_thread, status };
    watched.published.publish(Published { applied: Index(1), kv: watched.store.view() });
    (handle(Some(node), member_standing()), watched)
}

impl Watched {
    /// Applies a command, publishes the state, and hands the changes over, as the applier does.
    pub fn run(&mut self, op: KvOp) {
        self.apply(&Command::new(op).encode_to_bytes()).result.unwrap();
    }

    fn apply(&mut self, command: &[u8]) -> Answer {
        let after = self.store.view().revision();
        self.store.keep_events(true);
        let answer = self.store.apply((Index(1), Term(1)), command);
        let (kv, events) = (self.store.view(), self.store.take_events());
        let upto = kv.revision();
        self.published.publish(Published { applied: Index(1), kv });
        self.published.feed().hand_over(Changes { after, upto, events });
        answer
    }

    /// Whether there are watchers.
    pub fn is_watched(&self) -> bool {
        self.published.feed().is_watched()
    }

    /// Ends the watches, as the node does at its end.
    pub fn stop(self) {
        self.watches.stop();
    }
}

/// What a test changes of a member that does everything else by itself.
#[derive(Debug)]
pub struct Served {
    /// Whether the node refuses everything for want of a leader.
    pub is_leaderless: Arc<AtomicBool>,
    /// Whether it refuses reads for that, and takes commands.
    pub refuses_reads: Arc<AtomicBool>,
    /// Notified of each command and read that was refused for that.
    pub refused: Arc<Notify>,
    /// Changes the status that the node shows.
    pub status: watch::Sender<Arc<NodeStatus>>,
}

/// A member with watches, whose node applies and publishes each command at once.
pub fn watched_and_applying() -> (ProcessHandle, Served) {
    watched_and_applying_to(KeySpace::default())
}

/// As [`watched_and_applying`], with this empty keyspace.
pub fn watched_and_applying_to(store: KeySpace) -> (ProcessHandle, Served) {
    let (inputs, mut received) = mpsc::channel(1024);
    let (member, mut watched) = watched_behind(inputs);
    watched.store = store;
    let served = Served {
        is_leaderless: Arc::default(),
        refuses_reads: Arc::default(),
        refused: Arc::default(),
        status: watched.status.clone(),
    };
    let (is_leaderless, refused) = (Arc::clone(&served.is_leaderless), Arc::clone(&served.refused));
    let refuses_reads = Arc::clone(&served.refuses_reads);
    tokio::spawn(async move {
        while let Some(input) = received.recv().await {
            let is_leaderless = is_leaderless.load(Ordering::SeqCst);
            let refuses_reads = is_leaderless || refuses_reads.load(Ordering::SeqCst);
            // The caller may have gone.
            match input {
                Input::Propose { caller, .. } if is_leaderless => {
                    drop(caller.send(Err(Refusal::NoLeader)));
                    refused.notify_one();
                }
                Input::Propose { command, caller } => {
                    drop(caller.send(Ok(Output::Kv(watched.apply(&command)))));
                }
                Input::Read { caller } if refuses_reads => {
                    drop(caller.send(Err(Refusal::NoLeader)));
                    refused.notify_one();
                }
                Input::Read { caller } => drop(caller.send(Ok(Index(1)))),
                Input::Lease { .. } | Input::Admin { .. } | Input::Event(_) => {}
            }
        }
        watched.stop();
    });
    (member, served)
}

/// A process without a node.
pub fn nodeless(standing: ProcessState) -> ProcessHandle {
    handle(None, standing)
}

fn handle(node: Option<NodeHandle>, standing: ProcessState) -> ProcessHandle {
    let (_, standing) = watch::channel(standing);
    ProcessHandle::new(Arc::new(ArcSwapOption::from(node.map(Arc::new))), standing)
}

//! The order in which the driver takes its inputs.

use std::path::Path;

use outrigger_core::level::Level;
use outrigger_core::node::{Buffers, NodeConfig};
use outrigger_core::roster::Route;
use outrigger_core::types::{BatchNumber, Boot, ClusterId, MemberId, ProposalId};
use outrigger_shell::callers::{Deadlines, Waiting};
use outrigger_shell::founding::{self, Ground};
use outrigger_shell::recovery::{self, Recovered};
use outrigger_storage::WalOptions;
use outrigger_storage::fs::{FileSystem, RealFs};
use outrigger_storage::snapshot_store::ValueOptions;
use tokio::time::Instant;

use super::*;
use crate::handle::inbox::NodeHandle;
use crate::net::discovery::{Discovery, InMemory};
use crate::runtime::apply_task::{ApplyThread, ApplyWiring};
use crate::runtime::disk::{SyncMetrics, WalLog};
use crate::runtime::log_thread::LogThread;
use crate::runtime::snapshots::Snapshots;
use crate::runtime::transport::dial::Dialer;
use crate::runtime::transport::snapshot::SnapshotSender;
use crate::runtime::transport::{Local, Pokes};

const CLUSTER: ClusterId = ClusterId(0xc1);
const SEGMENT_BYTES: u64 = 1 << 20;
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(100);

/// A member that has joined and knows no peers, so it never has a leader.
fn joined(dir: &Path, own: &Route) -> Recovered {
    let fs: Arc<dyn FileSystem> = Arc::new(RealFs);
    let ground = Ground { fs: &fs, dir, cluster: CLUSTER, member: own.id, segment_size_bytes: SEGMENT_BYTES };
    founding::join(ground, &[]).unwrap();
    let config = NodeConfig {
        cluster: CLUSTER,
        own: own.clone(),
        nonce: 1,
        boot: 1,
        election_ticks: 10,
        max_pending: 16,
        max_command_bytes: 1 << 20,
        max_forwarded_bytes: 1 << 20,
        snapshot_every_bytes: 1 << 30,
        understands: Level::UNDERSTOOD,
        tick: std::time::Duration::from_millis(100),
        raise_level_after_ticks: 100,
        trailing_bytes: 1 << 20,
        max_pinned_bytes: 256 << 20,
        is_arbiter: false,
        buffers: Buffers::FULL,
    };
    let options = WalOptions { segment_size_bytes: SEGMENT_BYTES, ..WalOptions::new(CLUSTER, own.id) };
    recovery::recover(fs, dir, options, config, ValueOptions::default()).unwrap()
}

fn transport(own: Route, node: NodeHandle, snapshots: Snapshots) -> Transport {
    let local = Local {
        cluster: CLUSTER,
        own,
        boot: Boot { count: 1, nonce: 1 },
        node,
        pokes: Pokes::default(),
        sources: crate::runtime::transport::repair::Sources::default(),
        outgoing_bytes: 1 << 20,
        metrics: Arc::default(),
    };
    let discovery = Discovery::new(None, None, 0, Box::<InMemory>::default());
    Transport::new(local, Dialer::new(Arc::new(discovery), None), SnapshotSender::new(snapshots))
}

/// The driver of a [`joined`] member, and the threads that the caller must stop.
fn driver(dir: &Path) -> (Driver, LogThread, ApplyThread) {
    let own = Route { id: MemberId(1), name: "orders-0".to_string(), ..Route::default() };
    let Recovered { node, applier, writer, reader, store, .. } = joined(dir, &own);
    let (requests, inputs) = mpsc::channel(1);
    let (answers, events) = mpsc::unbounded_channel();
    let (status, statuses) = watch::channel(Arc::default());
    let (snapshots, space) = (Snapshots::new(store.clone()), Arc::new(Space::new(1 << 30)));
    let wal = WalLog::new(writer, store, SEGMENT_BYTES, Arc::default(), Arc::clone(&space));
    let (log_thread, log) = LogThread::start(wal, answers.clone(), SyncMetrics(Arc::default())).unwrap();
    let wiring = ApplyWiring {
        answers: answers.clone(),
        published: Arc::default(),
        snapshots: snapshots.clone(),
        metrics: Arc::default(),
        space: Arc::clone(&space),
    };
    let (apply_thread, applier) = ApplyThread::start(applier, wiring).unwrap();
    let before_first = ProposalId { member: own.id, boot: 1, nonce: 1, sequence: 0 };
    let driver = Driver {
        node: NodeLoop::new(node, Waiting::new(before_first, Deadlines::new(50))),
        inputs,
        events,
        answers,
        log,
        old_entries: Arc::new(reader),
        applier,
        transport: transport(own, NodeHandle::new(requests, Arc::default(), statuses), snapshots),
        status,
        heartbeat_interval: HEARTBEAT_INTERVAL,
        stop: CancellationToken::new(),
        space,
        last_glance: None,
    };
    (driver, log_thread, apply_thread)
}

#[tokio::test(start_paused = true)]
async fn ticks_continue_while_the_wal_reports_a_write_before_every_turn() {
    let dir = tempfile::tempdir().unwrap();
    let (mut driver, log_thread, apply_thread) = driver(dir.path());
    let mut ticks = tokio::time::interval_at(Instant::now() + HEARTBEAT_INTERVAL, HEARTBEAT_INTERVAL);
    for intervals in 1..=20 {
        tokio::time::sleep(HEARTBEAT_INTERVAL).await;
        driver.answers.send(Event::Persisted { batch: BatchNumber(0) }).unwrap();
        let mut turn = Turn::default();
        assert!(driver.wait(&mut ticks, &mut turn).await);
        driver.drain(&mut turn);
        assert_eq!(driver.node.node().leaderless_ticks(), intervals, "the node missed a tick");
        assert!(driver.events.is_empty(), "the tick delayed the WAL's report");
    }
    log_thread.stop();
    apply_thread.stop();
}

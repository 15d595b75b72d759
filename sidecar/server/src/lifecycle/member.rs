//! The phases with a log: recover, run the node, stop it.

use std::sync::Arc;
use std::time::Duration;

use outrigger_core::error::{Fatal, Refusal};
use outrigger_core::event::Event;
use outrigger_core::log::Seed;
use outrigger_core::node::{Node, NodeConfig};
use outrigger_core::roster::Route;
use outrigger_core::status::NodeStatus;
use outrigger_core::types::{Boot, ClusterId, MemberId, ProposalId};
use outrigger_proto::id::draw;
use outrigger_shell::callers::{Deadlines, Waiting};
use outrigger_shell::fault;
use outrigger_shell::node_loop::NodeLoop;
use outrigger_shell::recovery::{self, Recovered, RecoveryError};
use outrigger_shell::scrub::Scrubber;
use outrigger_shell::wal_values::WalValues;
use outrigger_storage::identity::Fault;
use outrigger_storage::snapshot_store::ValueOptions;
use outrigger_storage::{TornTail, WalOptions};
use outrigger_text::error_chain;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::empty::answer;
use super::hand_over::hand_over;
use super::{Commands, Lifecycle, LifecycleError, Next, by_hand, data_dir_care, snapshot};
use crate::handle::archive::ArchiveSource;
use crate::handle::inbox::{INBOX_CAPACITY, NodeHandle, Replies};
use crate::handle::lifecycle_commands::{LifecycleCommand, LifecycleRefusal};
use crate::handle::process_state::Phase;
use crate::handle::publication::Publication;
use crate::handle::watch::WatchThread;
use crate::runtime::apply_task::{ApplyThread, ApplyWiring};
use crate::runtime::disk::{SyncMetrics, Unarchived, WalLog};
use crate::runtime::driver::{Driver, Exit};
use crate::runtime::healer::HealerThread;
use crate::runtime::log_thread::LogThread;
use crate::runtime::memory_meter;
use crate::runtime::scrub;
use crate::runtime::snapshots::Snapshots;
use crate::runtime::transport::receiver::Acceptor;
use crate::runtime::transport::repair::{PeerNetwork, Sources};
use crate::runtime::transport::snapshot::{SnapshotReceiver, SnapshotSender};
use crate::runtime::transport::{Local, Pokes, Transport};
use crate::runtime::volume::VolumeWatch;

/// Proposals, and reads, that may be pending: as many as the inbox holds.
const MAX_PENDING: usize = INBOX_CAPACITY;
/// What a command's encoding may add to the client's request.
const COMMAND_OVERHEAD_BYTES: usize = 64 << 10;
/// Entries kept below a snapshot: a follower that was away for seconds needs no snapshot.
const TRAILING_BYTES: usize = 16 << 20;
/// The WAL that is kept for the receiver of a snapshot. A larger quota means longer transfers, and keeps more.
const MIN_PINNED_BYTES: u64 = 256 << 20;
/// Value files are at least so large that this many hold the quota, because each stays open.
const VALUE_FILES_PER_QUOTA: u64 = 128;
/// A read of a value file that takes longer counts as hung.
const VALUE_READ_TIMEOUT: Duration = Duration::from_secs(2);
/// How often a member checks whether it has been without a leader for so long that it must ask DNS.
const SEARCH_INTERVAL: Duration = Duration::from_secs(1);

/// A node and everything that runs for it.
struct Running {
    handle: Arc<NodeHandle>,
    driver: JoinHandle<Exit>,
    stop: CancellationToken,
    log: LogThread,
    applier: ApplyThread,
    watches: WatchThread,
    volume: VolumeWatch,
    healer: HealerThread,
    _archive: Arc<ArchiveSource>,
}

/// Why a running node is stopped.
#[derive(Debug)]
enum End {
    Told,
    Removed,
    /// The leader contradicts what is committed here, or knows a newer boot: this disk must be neither served nor
    /// deleted.
    Halted(Fatal),
    /// A caller wants to abandon the cluster, and is answered after the log was closed and checked for the entry
    /// `Formed`.
    Abandoned(oneshot::Sender<Result<(), LifecycleRefusal>>),
}

impl Lifecycle {
    /// Runs this disk's member until it is told to stop, is removed, or abandons its cluster.
    pub(super) async fn member(
        &self,
        cluster: ClusterId,
        commands: &mut Commands,
    ) -> Result<Next, LifecycleError> {
        let own = self.own_route()?;
        self.stand(Phase::Member, "replaying the log".to_string());
        let recovered = match self.recover(cluster, &own).await? {
            Ok(recovered) => recovered,
            // The disk's content is unknown, so the process ends: the next start reads it again.
            Err(error) if error.is_of_the_disk() => return Err(LifecycleError::Disk(Box::new(error))),
            Err(error) => {
                let fault = Fault { kind: fault::of_recovery(&error), text: error_chain(&error) };
                return Ok(self.faulted(fault, commands).await);
            }
        };
        // This member votes in a formed cluster, so the data of members that were removed from this disk is not needed
        // any more.
        let is_settled =
            recovered.node.status().conf_state.is_voter(own.id) && recovered.node.status().formed;
        self.reclaim_removed(if is_settled { 0 } else { data_dir_care::KEPT_ASIDE }).await?;
        recovered.report.torn.iter().for_each(tell_of_a_tear);
        let mut running = self.start(cluster, own, recovered)?;
        self.stand(Phase::Member, String::new());
        let end = self.watch(&mut running, cluster, commands).await;
        self.node.store(None);
        self.peers.set(None);
        running.stop.cancel();
        running.handle.scrub().stop();
        if !running.driver.is_finished() {
            // The driver's result does not matter: it was told to stop.
            drop((&mut running.driver).await);
        }
        let Running { log, applier, watches, volume, healer, .. } = running;
        tokio::task::spawn_blocking(move || {
            // Stopped first, because moving the data aside would look like a loss of the volume.
            volume.stop();
            watches.stop();
            log.stop();
            applier.stop();
            healer.stop();
        })
        .await?;
        match end {
            End::Told => Ok(Next::Stop),
            End::Halted(fatal) => {
                let fault = Fault { kind: fault::of_consensus(&fatal), text: error_chain(&fatal) };
                Ok(self.faulted_for_good(fault, commands).await)
            }
            End::Abandoned(reply) => {
                let outcome = self.abandon_unformed(cluster).await?;
                let next = if outcome.is_ok() { Next::Again } else { Next::Anew };
                answer(reply, outcome);
                Ok(next)
            }
            End::Removed => {
                let aside = self.dir().move_aside(MemberId(draw()))?;
                tracing::warn!(aside = %aside.display(), "removed from the cluster: the old data is kept aside");
                self.stand(Phase::Removed, "removed; rejoining as a new member".to_string());
                Ok(Next::Again)
            }
        }
    }

    async fn recover(
        &self,
        cluster: ClusterId,
        own: &Route,
    ) -> Result<Result<Recovered, RecoveryError>, LifecycleError> {
        let options = self.wal_options(cluster, own.id);
        let config = NodeConfig {
            cluster,
            own: own.clone(),
            nonce: self.boot_nonce,
            boot: self.identity().boot,
            election_ticks: self.config.election_ticks,
            max_pending: MAX_PENDING,
            max_command_bytes: self.config.max_request_bytes + COMMAND_OVERHEAD_BYTES,
            max_forwarded_bytes: crate::api::MAX_REQUEST_BYTES + COMMAND_OVERHEAD_BYTES,
            snapshot_every_bytes: self.config.snapshot_every_bytes,
            understands: crate::process::level::supported(),
            tick: self.config.heartbeat_interval,
            raise_level_after_ticks: self.config.raise_level_after_ticks,
            trailing_bytes: TRAILING_BYTES,
            max_pinned_bytes: MIN_PINNED_BYTES.max(self.config.quota_bytes / 16),
            buffers: self.config.memory.node,
            is_arbiter: self.config.is_arbiter,
        };
        let (fs, path, values) = (Arc::clone(&self.fs), self.path(), self.value_options());
        Ok(tokio::task::spawn_blocking(move || recovery::recover(fs, &path, options, config, values)).await?)
    }

    pub(super) fn value_options(&self) -> ValueOptions {
        let memory = &self.config.memory;
        ValueOptions {
            file_bytes: self.config.wal_segment_bytes.max(self.config.quota_bytes / VALUE_FILES_PER_QUOTA),
            quota_bytes: self.config.quota_bytes,
            cache_bytes: (memory.value_cache_bytes - memory.clients.held_value_bytes) as u64,
            read_timeout: Some(VALUE_READ_TIMEOUT),
            fail: |error| crate::process::fatal::exit("a value file cannot be used", error),
            ..ValueOptions::default()
        }
    }

    fn wal_options(&self, cluster: ClusterId, member: MemberId) -> WalOptions {
        let segment_size_bytes = self.config.wal_segment_bytes;
        WalOptions { segment_size_bytes, must_exist: true, ..WalOptions::new(cluster, member) }
    }

    /// Abandons the cluster, unless the entry `Formed` is in its log.
    ///
    /// Node and log must be closed: the entry may be in the log without being applied, and a running node may still
    /// receive it.
    async fn abandon_unformed(
        &self,
        cluster: ClusterId,
    ) -> Result<Result<(), LifecycleRefusal>, LifecycleError> {
        let options = self.wal_options(cluster, self.identity().member);
        let (fs, path) = (Arc::clone(&self.fs), self.path());
        let forming = tokio::task::spawn_blocking(move || recovery::is_forming(fs, &path, options)).await?;
        Ok(match forming {
            Ok(false) => self.abandon(cluster),
            Ok(true) => Err(LifecycleRefusal::Formed { cluster }),
            Err(error) => Err(super::refusal(error)),
        })
    }

    fn start(&self, cluster: ClusterId, own: Route, recovered: Recovered) -> Result<Running, LifecycleError> {
        let Recovered { mut node, applier, unblocker, writer, reader, store, seeds, .. } = recovered;

        meet_seeds(&mut node, &own, seeds);
        let (inputs, inbox) = mpsc::channel(INBOX_CAPACITY);
        let (answers, events) = mpsc::unbounded_channel();
        let (status, statuses) = watch::channel(Arc::new(node.status()));
        let published = Arc::new(Publication::new(self.config.memory.watches));
        let (watch_thread, watches) = WatchThread::start(Arc::clone(&published), self.metrics.watches())
            .map_err(LifecycleError::Thread)?;
        let handle = NodeHandle::new(inputs, Arc::clone(&published), statuses).with_watches(watches);
        let snapshots = Snapshots::new(store.clone());
        let space = memory_meter::measured_space(self.config.quota_bytes, &self.config.memory, &published)
            .map_err(LifecycleError::Thread)?;
        let (metrics, segment_bytes) = (Arc::clone(&self.metrics), self.config.wal_segment_bytes);
        let report = Arc::default();
        let log = WalLog::new(writer, store, segment_bytes, metrics, Arc::clone(&space))
            .keeping(Unarchived { report: Arc::clone(&report), dir: self.path() });
        let (log_thread, log) =
            LogThread::start(log, answers.clone(), SyncMetrics(Arc::clone(&self.metrics)))
                .map_err(LifecycleError::Thread)?;
        let wiring = ApplyWiring {
            answers: answers.clone(),
            published,
            snapshots: snapshots.clone(),
            metrics: Arc::clone(&self.metrics),
            space: Arc::clone(&space),
        };
        let (apply_thread, applier) =
            ApplyThread::start(applier, wiring.clone()).map_err(LifecycleError::Thread)?;
        let waiting = self.waiting(own.id);
        let local = self.local(cluster, own, handle.clone());
        let transport =
            Transport::new(local.clone(), self.dialer.clone(), SnapshotSender::new(snapshots.clone()));
        let stop = CancellationToken::new();
        let network = PeerNetwork::new(local.clone(), stop.clone());
        applier.repair_with(unblocker, network.clone(), reader.clone());
        let wal = Arc::new(WalValues::new(reader.clone()));
        let scrubber = Scrubber::new(reader.clone(), snapshots.clone());
        scrub::start(scrubber, handle.clone(), answers.clone(), Arc::clone(&self.metrics))
            .map_err(LifecycleError::Thread)?;
        let archive = Arc::new(ArchiveSource::new(reader.clone(), self.path(), applier.queries(), report));
        let driver = Driver {
            node: NodeLoop::new(node, waiting),
            inputs: inbox,
            events,
            answers,
            log,
            old_entries: Arc::new(reader),
            applier,
            transport,
            status,
            heartbeat_interval: self.config.heartbeat_interval,
            stop: stop.clone(),
            space,
            last_glance: None,
        };
        let handle = Arc::new(handle.with_archive(&archive));
        self.peers.set(Some(Arc::new(Acceptor { local, snapshots: SnapshotReceiver::new(snapshots), wal })));
        self.node.store(Some(Arc::clone(&handle)));
        Ok(Running {
            handle,
            driver: tokio::spawn(driver.run()),
            stop,
            log: log_thread,
            applier: apply_thread,
            watches: watch_thread,
            volume: self.watch_volume()?,
            _archive: archive,
            healer: HealerThread::start(wiring, network).map_err(LifecycleError::Thread)?,
        })
    }

    fn waiting(&self, member: MemberId) -> Waiting<Replies> {
        let before_first =
            ProposalId { member, boot: self.identity().boot, nonce: self.boot_nonce, sequence: 0 };
        Waiting::new(before_first, Deadlines::new(self.config.request_ticks()))
    }

    fn local(&self, cluster: ClusterId, own: Route, node: NodeHandle) -> Local {
        Local {
            cluster,
            own,
            boot: Boot { count: self.identity().boot, nonce: self.boot_nonce },
            node,
            pokes: Pokes::default(),
            sources: Sources::default(),
            outgoing_bytes: self.config.memory.peers.outgoing_bytes,
            metrics: Arc::clone(&self.metrics),
        }
    }

    /// After a long time without a leader, asks DNS for the members.
    ///
    /// If all addresses change at once, those in the log lead nowhere. DNS only says where to dial; the handshake
    /// verifies which member answers.
    fn search(&self, node: &NodeHandle, cluster: ClusterId) {
        let status = node.status();
        if status.leaderless_ticks < 2 * u64::from(self.config.election_ticks) {
            return;
        }
        let (node, own) = (node.clone(), status.member);
        let (discovery, dialer) = (Arc::clone(&self.discovery), self.dialer.clone());
        tokio::spawn(async move {
            let Ok((seeds, _)) = super::seeds::ask(&discovery, &dialer).await else { return };
            for seed in seeds.into_iter().filter(|seed| seed.cluster == cluster && seed.member != own) {
                let (id, name, address) = (seed.member, seed.name, seed.address);
                // Takes precedence over every address in the log, until the member's own handshake replaces it.
                let route = Route { id, name, address, address_version: u64::MAX, ..Route::default() };
                // The driver may have ended; then nobody needs the route.
                drop(node.notify(Event::RouteFound(route)).await);
            }
        });
    }

    /// Waits until the node ends, and carries out commands meanwhile.
    async fn watch(&self, running: &mut Running, cluster: ClusterId, commands: &mut Commands) -> End {
        let mut statuses = running.handle.status_changes();
        let stop = self.stop.clone();
        let mut searches = tokio::time::interval(SEARCH_INTERVAL);
        let node = Arc::clone(&running.handle);
        let mut forming = std::pin::pin!(async {
            if let Some(voters) = self.config.found {
                by_hand::form(node, cluster, voters).await;
            }
            std::future::pending::<()>().await;
        });
        loop {
            tokio::select! {
                () = &mut forming => {}
                _ = searches.tick() => self.search(&running.handle, cluster),
                () = stop.cancelled() => {
                    hand_over(&running.handle).await;
                    return End::Told;
                }
                exit = &mut running.driver => return ended(exit),
                Ok(()) = statuses.changed() => {
                    let waiting_for = waits_for(&statuses.borrow_and_update());
                    self.stand(Phase::Member, waiting_for);
                }
                command = commands.recv() => {
                    let Some(command) = command else { return End::Told };
                    if let Some(end) = self.obey_as_member(command, running, cluster) {
                        return end;
                    }
                }
            }
        }
    }

    /// Carries out a command; returns why the node must end, if it must.
    fn obey_as_member(
        &self,
        command: LifecycleCommand,
        running: &Running,
        cluster: ClusterId,
    ) -> Option<End> {
        match command {
            LifecycleCommand::Found { founding, beginning: _, reply } => {
                let is_same = founding.cluster == cluster;
                answer(
                    reply,
                    if is_same { Ok(()) } else { Err(LifecycleRefusal::AlreadyFounded { cluster }) },
                );
                None
            }
            LifecycleCommand::Draft { reply, .. } => {
                answer(reply, Err(LifecycleRefusal::AlreadyFounded { cluster }));
                None
            }
            LifecycleCommand::Stage { reply, .. } | LifecycleCommand::StagePrevious { reply, .. } => {
                answer(reply, Err(LifecycleRefusal::AlreadyFounded { cluster }));
                None
            }
            LifecycleCommand::Abandon { cluster: given, reply } if given != cluster => {
                answer(reply, self.abandon(given));
                None
            }
            LifecycleCommand::Abandon { reply, .. } => {
                // A formed cluster is refused without stopping the node; otherwise the closed log decides.
                if running.handle.status().formed {
                    answer(reply, Err(LifecycleRefusal::Formed { cluster }));
                    return None;
                }
                Some(End::Abandoned(reply))
            }
            LifecycleCommand::Snapshot { reply } => {
                tokio::spawn(snapshot::answer(reply, Arc::clone(&running.handle), cluster, self.path()));
                None
            }
        }
    }
}

/// Gives the node the seeds' addresses, which any address in the log replaces.
fn meet_seeds(node: &mut Node, own: &Route, seeds: Vec<Seed>) {
    for seed in seeds.into_iter().filter(|seed| seed.id != MemberId(0) && seed.id != own.id) {
        let (id, name, address) = (seed.id, seed.name, seed.address);
        node.handle(Event::RouteFound(Route { id, name, address, ..Route::default() }));
    }
}

fn tell_of_a_tear(torn: &TornTail) {
    let copy = torn
        .copy
        .as_ref()
        .map_or_else(|| "none, the disk is full".to_owned(), |copy| copy.display().to_string());
    tracing::warn!(
        file = %torn.path.display(), offset = torn.offset, bytes = torn.bytes, copy,
        "the last WAL frame is invalid and is discarded. After a crash it was never acknowledged; if the disk lost synced data, it may have been"
    );
}

/// Turns the driver's exit into the reason to stop the node; for most errors, the process ends here.
fn ended(exit: Result<Exit, tokio::task::JoinError>) -> End {
    match exit {
        Ok(Exit::Removed) => End::Removed,
        Ok(Exit::Stopped) => End::Told,
        Ok(Exit::Fatal(fatal @ (Fatal::Diverged { .. } | Fatal::RolledBack { .. }))) => End::Halted(fatal),
        Ok(Exit::Fatal(fatal)) => crate::process::fatal::exit("consensus cannot continue", &fatal),
        Err(error) => crate::process::fatal::exit("the driver ended", &error),
    }
}

/// What the member waits for, as a text for people; empty if for nothing.
fn waits_for(status: &NodeStatus) -> String {
    if let Some(refusal @ Refusal::BelowOldestLevel { .. }) = status.unserved() {
        refusal.to_string()
    } else if status.formed && status.leader.is_some() {
        String::new()
    } else if status.leader.is_none() {
        "waiting for a leader".to_string()
    } else {
        "waiting for the cluster to be formed".to_string()
    }
}

//! One process: the state that the sidecar's lifecycle and driver keep, without a runtime.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use outrigger_core::applier::{Applier, ApplyTask};
use outrigger_core::error::Fatal;
use outrigger_core::event::Event;
use outrigger_core::log::Batch;
use outrigger_core::mvcc::{KeySpace, View};
use outrigger_core::node::{Buffers, Node, NodeConfig};
use outrigger_core::roster::Route;
use outrigger_core::snapshot::SnapshotHeader;
use outrigger_core::status::Shortage;
use outrigger_core::types::{ClusterId, Index, InstallEpoch, MemberId, ProposalId, Term};
use outrigger_shell::apply_loop::{ApplyLoop, Install};
use outrigger_shell::callers::{Callers, Deadlines, Waiting};
use outrigger_shell::fault;
use outrigger_shell::node_loop::{self, NodeLoop};
use outrigger_shell::recovery::{self, Recovered, RecoveryError};
use outrigger_shell::reserve::Reserve;
use outrigger_shell::snapshots::Snapshots;
use outrigger_storage::identity::{DataDir, Fault};
use outrigger_storage::{LogReader, WalOptions, Writer};
use outrigger_text::error_chain;

use super::end::{Ending, boundary};
use super::event::{At, Happening, Input, Stream};
use super::repair::Repairs;
use super::values::Keeper;
use super::watches::Watching;
use super::{ELECTION_TICKS, MS, SECOND, Time, World};
use crate::disk::{Counts, SimDisk};
use crate::observation::{LogState, Observation};
use crate::random::Random;

/// Small, so that segments come and go.
pub(super) const SEGMENT_BYTES: u64 = 64 << 10;
/// Small, so that snapshots are frequent; each run uses one of these.
const SNAPSHOT_EVERY_BYTES: [u64; 4] = [24 << 10, 96 << 10, 256 << 10, 512 << 10];
const TRAILING_BYTES: usize = 6 << 10;
/// How many requests may be pending: as many as in the sidecar, or in some runs so few that bursts are refused.
const MAX_PENDING: [usize; 4] = [8_192, 8_192, 64, 8];
/// Ticks that the node keeps a request: the sidecar's default of five seconds.
const REQUEST_TICKS: u32 = 50;
/// Room of a snapshot beyond the state: little, as states are small here.
const SNAPSHOT_OVERHEAD_BYTES: u64 = 16 << 10;
/// How large a command may be: as in the sidecar.
const MAX_COMMAND_BYTES: usize = (3 << 19) + (64 << 10);

#[derive(Debug)]
pub(super) struct Process {
    pub(super) at: At,
    pub(super) disk: SimDisk,
    pub(super) dir: DataDir,
    pub(super) nonce: u64,
    /// Draws the ids that this process takes, and how long its work lasts.
    pub(super) random: Random,
    pub(super) life: Life,
    /// Inputs that came while the process was paused.
    pub(super) held: Vec<Input>,
    pub(super) is_stopping: bool,
    /// The process ends between a write of the log and its sync.
    pub(super) is_torn: bool,
    /// The disk's counters when the process started.
    pub(super) counted: Counts,
}

#[derive(Debug)]
pub(super) enum Life {
    /// The process looks at its disk.
    Opening,
    /// The disk is empty; `joining` is the cluster that was asked for admission.
    Empty { joining: Option<ClusterId> },
    /// Runs a node.
    Member(Box<Running>),
    /// The member is halted and reports why.
    Faulted { fault: Fault },
}

/// An input of a node, with the simulator's callers.
pub(super) type NodeInput = node_loop::Input<WorldCallers>;

/// The callers that wait for an answer of a node; calls are named by client and number.
#[derive(Debug)]
pub(super) struct WorldCallers;

impl Callers for WorldCallers {
    type Proposal = (usize, u64);
    type Read = (usize, u64);
    type Lease = (usize, u64);
    type Admin = AdminCaller;
}

/// Who sent an admin request.
#[derive(Debug)]
pub(super) enum AdminCaller {
    /// An empty disk that wants to join.
    Joiner { at: At, cluster: ClusterId },
    /// The operator, which looks again instead of reading the answer.
    Operator,
    /// Somebody at a terminal.
    Person,
}

#[derive(Debug)]
pub(super) struct Running {
    /// The node, with the callers that wait for its answers.
    pub(super) node_loop: NodeLoop<WorldCallers>,
    /// Inputs that wait for the node's next turn.
    pub(super) inbox: Vec<NodeInput>,
    pub(super) is_turn_due: bool,
    pub(super) own: Route,
    pub(super) cluster: ClusterId,
    pub(super) applier: Applier<KeySpace>,
    pub(super) view: View,
    pub(super) view_index: Index,
    pub(super) reader: LogReader,
    pub(super) snapshots: Snapshots,
    pub(super) writer: Writer,
    pub(super) log: LogQueue,
    pub(super) apply: VecDeque<ApplyTask>,
    pub(super) is_applying: bool,
    pub(super) apply_loop: ApplyLoop,
    /// Set while a snapshot is loaded. The applier may then be empty, and `view` is what readers still hold.
    pub(super) install: Option<Install>,
    /// Results of the applier that are not yet reported to the node.
    pub(super) applied: Vec<Event>,
    pub(super) newest_install: InstallEpoch,
    pub(super) snapshot: Option<(SnapshotHeader, View)>,
    pub(super) incoming: Option<Box<Stream>>,
    pub(super) boot: u64,
    pub(super) routes: BTreeMap<MemberId, Route>,
    pub(super) routes_version: u64,
    pub(super) told: Told,
    pub(super) reserve: Reserve,
    /// When the scheduled check of a full disk is due.
    pub(super) asks_disk_at: Option<Duration>,
    /// For the node's next turn: what the disk has no room for, and whether a snapshot is due because of that.
    pub(super) shortage: Shortage,
    pub(super) is_snapshot_due: bool,
    pub(super) watching: Watching,
    pub(super) values: Keeper,
    pub(super) repairs: Repairs,
}

/// The log thread: batches that are queued, and those on their way to the disk.
#[derive(Debug, Default)]
pub(super) struct LogQueue {
    pub(super) queue: Vec<Batch>,
    pub(super) under_way: Vec<Batch>,
    pub(super) is_writing: bool,
    pub(super) release: Option<Index>,
}

/// What the invariants were told last.
#[derive(Clone, Debug, Default)]
pub(super) struct Told {
    /// The voters and outgoing voters when something was last committed.
    pub(super) halves: (Vec<MemberId>, Vec<MemberId>),
    pub(super) leads: Option<Term>,
    pub(super) commit: Index,
    pub(super) configuration: Index,
    pub(super) formed: bool,
    pub(super) joint: bool,
    /// For each pending read, the highest index that any member had committed when it arrived.
    pub(super) reads: BTreeMap<(usize, u64), Index>,
}

impl Running {
    pub(super) fn node(&self) -> &Node {
        self.node_loop.node()
    }
}

impl Process {
    pub(super) fn new(at: At, disk: SimDisk, dir: DataDir, nonce: u64, random: Random) -> Self {
        let (life, held, counted) = (Life::Opening, Vec::new(), disk.counts());
        Self { at, disk, dir, nonce, random, life, held, is_stopping: false, is_torn: false, counted }
    }

    pub(super) fn running(&self) -> Option<&Running> {
        match &self.life {
            Life::Member(running) => Some(running),
            Life::Opening | Life::Empty { .. } | Life::Faulted { .. } => None,
        }
    }

    pub(super) fn member(&self) -> MemberId {
        self.dir.identity().member
    }

    pub(super) fn options(&self, cluster: ClusterId) -> WalOptions {
        WalOptions {
            segment_size_bytes: SEGMENT_BYTES,
            must_exist: true,
            ..WalOptions::new(cluster, self.member())
        }
    }
}

impl World {
    /// Decides by what the disk holds whether the process is halted, looks for a cluster, or runs a node.
    pub(super) fn live(&mut self, process: &mut Process) -> Ending {
        if let Some(fault) = process.dir.fault().cloned() {
            self.coverage.note("halted at a later start too");
            self.tell(Some(process.at), || format!("halted before: {}", fault.text), 1);
            process.life = Life::Faulted { fault };
            return Ending::GoesOn;
        }
        match process.dir.identity().cluster {
            None => {
                process.life = Life::Empty { joining: None };
                if self.own_route(&mut process.dir, process.at.pod).is_err() {
                    return Ending::Crash(boundary::OPENING);
                }
                let delay = process.random.within(0, 500 * MS);
                self.after(delay, Happening::Process(process.at, Input::Round));
                Ending::GoesOn
            }
            Some(cluster) => self.unless_values_fail(process.at, |world| world.recover(process, cluster)),
        }
    }

    fn recover(&mut self, process: &mut Process, cluster: ClusterId) -> Ending {
        let Ok(own) = self.own_route(&mut process.dir, process.at.pod) else {
            return Ending::Crash(boundary::OPENING);
        };
        let which = (self.schedule.seed % SNAPSHOT_EVERY_BYTES.len() as u64) as usize;
        let snapshot_every_bytes = SNAPSHOT_EVERY_BYTES.get(which).copied().unwrap_or(24 << 10);
        let which = (self.schedule.seed / 4 % MAX_PENDING.len() as u64) as usize;
        let max_pending = MAX_PENDING.get(which).copied().unwrap_or(8_192);
        let config = NodeConfig {
            cluster,
            own: own.clone(),
            nonce: process.nonce,
            boot: process.dir.identity().boot,
            election_ticks: ELECTION_TICKS,
            max_pending,
            max_command_bytes: MAX_COMMAND_BYTES,
            max_forwarded_bytes: MAX_COMMAND_BYTES,
            snapshot_every_bytes,
            understands: own.level,
            tick: std::time::Duration::from_millis(100),
            raise_level_after_ticks: 100,
            trailing_bytes: TRAILING_BYTES,
            max_pinned_bytes: 256 << 20,
            buffers: Buffers::FULL,
            is_arbiter: self.is_arbiter(process.at.pod),
        };
        let options = process.options(cluster);
        let values = Keeper::new(self, process, snapshot_every_bytes);
        match recovery::recover(
            process.disk.shared(),
            &super::pods::data_dir(),
            options,
            config.clone(),
            values.options,
        ) {
            Ok(recovered) => {
                process.disk.undisturbed(|_| self.replay_recovered(&recovered, config));
                self.run_node(process, own, recovered, values)
            }
            Err(error) if error.is_of_the_disk() => Ending::Crash(boundary::RECOVERY),
            Err(RecoveryError::Rebuild(fatal @ Fatal::LevelTooHigh { .. })) => {
                self.outdated(process.at, &fatal)
            }
            Err(error) => self.faulted(process, &error),
        }
    }

    fn faulted(&mut self, process: &mut Process, error: &RecoveryError) -> Ending {
        let (kind, text) = (fault::of_recovery(error), error_chain(error));
        self.coverage.note("faulted disk");
        self.tell(Some(process.at), || format!("faulted: {kind:?}: {text}"), 1);
        if !self.has_rotten(process.at.pod) {
            self.broken("a crash leaves a log that opens", format!("orders-{}: {text}", process.at.pod));
        }
        process.life = Life::Faulted { fault: Fault { kind, text } };
        Ending::GoesOn
    }

    fn run_node(
        &mut self,
        process: &mut Process,
        own: Route,
        recovered: Recovered,
        values: Keeper,
    ) -> Ending {
        let Recovered { mut node, applier, unblocker, writer, reader, store, seeds, report, log } = recovered;
        self.coverage.note("recovered from disk");
        if self.pod(process.at.pod).is_some_and(|pod| pod.volume.has_diverged) {
            let what = format!("orders-{} runs a node again", process.at.pod);
            self.broken("who was contradicted votes for nobody", what);
        }
        self.coverage.add("torn tail", report.torn.len() as u64);
        let entries = entries_of(&log);
        let (first, last) = (log.first_index, log.last_index);
        self.tell(
            Some(process.at),
            || format!("recovered {first}..={last}, term {}", log.hard_state.term),
            last.0,
        );
        let state = LogState { hard_state: log.hard_state, entries, last };
        self.observe(node.status().cluster, &Observation::Recovered { member: own.id, log: state });
        for seed in seeds.into_iter().filter(|seed| seed.id != MemberId(0) && seed.id != own.id) {
            let (id, name, address) = (seed.id, seed.name, seed.address);
            node.handle(Event::RouteFound(Route { id, name, address, ..Route::default() }));
        }
        let boot = process.dir.identity().boot;
        let before_first = ProposalId { member: own.id, boot, nonce: process.nonce, sequence: 0 };
        let cluster = node.status().cluster;
        let waiting = Waiting::new(before_first, Deadlines::new(REQUEST_TICKS));
        let node_loop = NodeLoop::new(node, waiting);
        let published = applier.view().revision();
        let snapshots = Snapshots::new(store);
        let running = Running {
            repairs: Repairs::new(self, process.at, unblocker, &reader, &snapshots),
            own,
            cluster,
            view: applier.view(),
            view_index: applier.applied(),
            applier,
            reader,
            snapshots,
            writer,
            log: LogQueue::default(),
            apply: VecDeque::new(),
            is_applying: false,
            apply_loop: ApplyLoop::default(),
            install: None,
            applied: Vec::new(),
            newest_install: InstallEpoch::default(),
            snapshot: None,
            incoming: None,
            boot,
            routes: BTreeMap::new(),
            routes_version: 0,
            inbox: Vec::new(),
            is_turn_due: false,
            told: Told::default(),
            reserve: Reserve::new(SEGMENT_BYTES, SNAPSHOT_OVERHEAD_BYTES),
            asks_disk_at: None,
            shortage: Shortage::default(),
            is_snapshot_due: false,
            watching: Watching::new(self.schedule.seed, process.at, published),
            values,
            node_loop,
        };
        self.start_member(process, running)
    }

    fn start_member(&mut self, process: &mut Process, mut running: Running) -> Ending {
        running.repairs.network().publish(&running.view, running.view_index);
        if running.applier.blocked().is_some() {
            self.coverage.note("WAL replay blocked");
            running.apply.push_back(ApplyTask::Entries { epoch: InstallEpoch::default(), items: Vec::new() });
            self.keep_applier_busy(process.at, &mut running, 0);
        }
        self.keep_values_later(process.at, &mut running);
        self.see_recovered_level(&running);
        self.replay_from(&running);
        self.see_state(&running);
        process.life = Life::Member(Box::new(running));
        self.after(SECOND, Happening::Process(process.at, Input::Search));
        self.turn(process)
    }

    /// Gives an input to a process, if it is still there.
    pub(super) fn process_event(&mut self, at: At, input: Input) {
        if !self.is_live(at) {
            self.never_seen(input);
            return;
        }
        let Some(mut process) = self.pod_mut(at.pod).and_then(|pod| pod.process.take()) else { return };
        let paused_until = self.pod(at.pod).map_or(0, |pod| pod.paused_until);
        // The kubelet ends the grace period with SIGKILL, which also ends a paused process.
        if paused_until > self.now && !matches!(input, Input::GraceEnds) {
            // The process was paused again before it resumed, and resumes later.
            let is_late = matches!(input, Input::Resumes);
            if process.held.is_empty() || is_late {
                self.at(paused_until, Happening::Process(at, Input::Resumes));
            }
            if !is_late {
                process.held.push(input);
            }
            self.put_back(process, Ending::GoesOn);
            return;
        }
        let ending = self.take_input(&mut process, input);
        self.put_back(process, ending);
    }

    /// Handles everything that came while the process was paused, with one tick at most.
    ///
    /// Connections may be read in any order: half of the time the calls of clients come first, before a peer's message that names
    /// a new leader.
    pub(super) fn resume(&mut self, process: &mut Process) -> Ending {
        let mut held = std::mem::take(&mut process.held);
        if process.random.chance(500) {
            held.sort_by_key(|input| !matches!(input, Input::Call(_)));
            let calls = held.partition_point(|input| matches!(input, Input::Call(_)));
            held.insert(calls, Input::Turn);
        }
        let mut held = held.into_iter();
        while let Some(input) = held.next() {
            let ending = self.take_input(process, input);
            if !matches!(ending, Ending::GoesOn) {
                // The rest is for the process's next life, if it has one: a removed member goes on, and its clock ticks.
                held.for_each(|input| self.after(0, Happening::Process(process.at, input)));
                return ending;
            }
        }
        Ending::GoesOn
    }

    /// How long a sync takes on this pod's disk now.
    pub(super) fn sync_time(&mut self, pod: u8) -> Time {
        let slow = self.pod(pod).map_or((0, 0), |pod| pod.slow_disk);
        let usual = self.chance.within(300, 3 * MS);
        if slow.0 > self.now {
            self.feel("slow disk", pod);
            return usual + self.chance.within(0, slow.1 + 1);
        }
        usual
    }
}

/// Index and term of every entry that the log holds.
fn entries_of(log: &outrigger_core::log::Recovered) -> Vec<(Index, Term)> {
    let mut entries = Vec::new();
    for (place, (start, term)) in log.term_runs.iter().enumerate() {
        let end = log.term_runs.get(place + 1).map_or(log.last_index.next(), |(next, _)| *next);
        entries.extend((start.0..end.0).map(|index| (Index(index), *term)));
    }
    entries
}

pub(super) fn digest(bytes: &Bytes) -> u64 {
    u64::from(crc32c::crc32c(bytes))
}

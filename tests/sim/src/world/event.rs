//! What can happen in the world, and the order of what happens.

use std::cmp::Ordering;

use bytes::Bytes;
use outrigger_core::admin::AdminReply;
use outrigger_core::error::Refusal;
use outrigger_core::event::{Delivery, Event};
use outrigger_core::roster::Route;
use outrigger_core::snapshot::SnapshotHeader;
use outrigger_core::types::{Boot, ClusterId, FetchId, Index, MemberId, Term};

use super::Time;
use super::clients::Asked;
use super::operator::OperatorEvent;
use super::{locks, repair, watches};

/// A process: its pod, and a number that no other start has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct At {
    pub(super) pod: u8,
    pub(super) incarnation: u32,
}

#[derive(Debug)]
pub(super) enum Happening {
    Fault(usize),
    FaultEnds(usize),
    Scenario(repair::Step),
    Unapplied(repair::UnappliedStep),
    Client(usize),
    /// A client has waited long enough for the answer to a call.
    ClientGivesUp(usize, u64),
    /// A client's call reaches the member that it was sent to.
    ClientCall(usize, u64),
    /// A client that watches reads and asks.
    Watcher(usize),
    /// One of the applications works.
    Apps,
    Locks(locks::Event),
    /// Users write, and their permissions change.
    Users,
    /// The database's processes and their kubelets act.
    Database,
    Operator(OperatorEvent),
    /// The power fails while this process writes its log, if it still does.
    Tear(At),
    /// The pod's next process starts, unless this start was cancelled.
    PodStarts(u8, u32),
    Process(At, Input),
}

/// What happens to a process.
#[derive(Debug)]
pub(super) enum Input {
    Tick,
    /// The node handles all inputs that wait for it.
    Turn,
    /// A client asks for something.
    Call(Asked),
    /// A peer's message.
    Message {
        from: MemberId,
        bytes: Bytes,
    },
    /// This process dials a peer.
    Dial {
        peer: MemberId,
    },
    /// The stream to a peer is gone: the peer's process ended, or was silent for too long.
    StreamBroke {
        peer: MemberId,
        other: At,
    },
    /// A peer has made a handshake with this process.
    Met {
        route: Box<Route>,
        boot: Boot,
    },
    LogDone,
    /// The log has nothing to write, and prepares segments.
    LogIdle,
    ApplyDone,
    /// A blocked applier tries again.
    RetryApply,
    /// Applied entries are reported to the node.
    ApplyTold,
    SnapshotWritten,
    TakeSnapshot,
    /// A round of the thread that deletes unused value files.
    KeepValues {
        is_periodic: bool,
    },
    Fetched {
        id: FetchId,
        from: Index,
        to: Index,
        max_bytes: usize,
    },
    SnapshotArrives(Box<Stream>),
    /// The part of the snapshot that arrived is written.
    SnapshotStored,
    SnapshotSent {
        to: MemberId,
        delivery: Delivery,
    },
    CampaignDue {
        term: Term,
    },
    /// A process on an empty disk looks for a cluster.
    Round,
    JoinAnswered {
        cluster: ClusterId,
        outcome: Result<AdminReply, Refusal>,
    },
    /// A full disk is checked for room again.
    AskDisk,
    Resumes,
    /// A member without a leader for long asks DNS for the others.
    Search,
    /// The grace period of a stopping process is over.
    GraceEnds,
    /// Watching clients ask for something, in this order.
    Watch(Vec<watches::Request>),
    /// The watches' thread has work.
    WatchTurn,
    /// The leases were read for a new leader, beside the applier.
    LeasesRead(Box<Event>),
}

/// A snapshot's stream from one process to another.
#[derive(Clone, Debug)]
pub(super) struct Stream {
    pub(super) sender: At,
    pub(super) from: MemberId,
    pub(super) to: MemberId,
    pub(super) header: SnapshotHeader,
    pub(super) message: Bytes,
    pub(super) file: Bytes,
    pub(super) crc: u32,
    /// How many bytes arrive if the stream breaks.
    pub(super) breaks_at: Option<usize>,
}

#[derive(Debug)]
pub(super) struct Scheduled {
    pub(super) at: Time,
    pub(super) sequence: u64,
    pub(super) happening: Happening,
}

impl Happening {
    /// The event as a number: two runs in which it differs are different runs.
    pub(super) fn digest(&self) -> u64 {
        let of = |kind: u64, detail: u64| kind << 56 ^ detail;
        let at = |at: &At| u64::from(at.pod) << 32 | u64::from(at.incarnation);
        match self {
            Self::Fault(fault) => of(1, *fault as u64),
            Self::FaultEnds(fault) => of(2, *fault as u64),
            Self::Client(client) => of(3, *client as u64),
            Self::ClientGivesUp(client, call) => of(4, (*client as u64) << 48 ^ call),
            Self::ClientCall(client, call) => of(5, (*client as u64) << 48 ^ call),
            Self::Operator(_) => of(6, 0),
            Self::Tear(process) => of(7, at(process)),
            Self::PodStarts(pod, life) => of(8, u64::from(*pod) << 32 | u64::from(*life)),
            Self::Watcher(client) => of(10, *client as u64),
            Self::Apps => of(11, 0),
            Self::Users => of(12, 0),
            Self::Database => of(13, 0),
            Self::Locks(_) => of(20, 0),
            Self::Scenario(_) => of(14, 0),
            Self::Unapplied(_) => of(14, 1),
            Self::Process(process, input) => of(9, at(process)) ^ input.digest().rotate_left(17),
        }
    }
}

impl Input {
    fn digest(&self) -> u64 {
        let crc = |bytes: &Bytes| u64::from(crc32c::crc32c(bytes));
        match self {
            Self::Tick => 1,
            Self::Turn => 2,
            Self::Call(asked) => 3 ^ asked.number << 8,
            Self::Message { from, bytes } => 4 ^ from.0.rotate_left(8) ^ crc(bytes) << 8,
            Self::Dial { peer } => 5 ^ peer.0.rotate_left(8),
            Self::StreamBroke { peer, .. } => 6 ^ peer.0.rotate_left(8),
            Self::Met { route, boot } => 7 ^ route.id.0.rotate_left(8) ^ boot.nonce << 8,
            Self::LogDone => 8,
            Self::LogIdle => 9,
            Self::ApplyDone => 10,
            Self::SnapshotWritten => 11,
            Self::TakeSnapshot => 12,
            Self::Fetched { from, to, .. } => 13 ^ from.0 << 8 ^ to.0 << 36,
            Self::SnapshotArrives(stream) => 14 ^ u64::from(stream.crc) << 8,
            Self::SnapshotStored => 15,
            Self::SnapshotSent { to, .. } => 16 ^ to.0.rotate_left(8),
            Self::CampaignDue { term } => 17 ^ term.0 << 8,
            Self::Round => 18,
            Self::JoinAnswered { cluster, .. } => 19 ^ cluster.0.rotate_left(8),
            Self::AskDisk => 20,
            Self::Resumes => 21,
            Self::Search => 22,
            Self::GraceEnds => 23,
            Self::ApplyTold => 24,
            Self::Watch(requests) => 25 ^ (requests.len() as u64) << 8,
            Self::WatchTurn => 26,
            Self::LeasesRead(_) => 27,
            Self::KeepValues { .. } => 28,
            Self::RetryApply => 29,
        }
    }
}

/// Reversed, as the heap returns the largest: the earliest event comes first, then the one scheduled first.
impl Ord for Scheduled {
    fn cmp(&self, other: &Self) -> Ordering {
        (other.at, other.sequence).cmp(&(self.at, self.sequence))
    }
}

impl PartialOrd for Scheduled {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Scheduled {
    fn eq(&self, other: &Self) -> bool {
        (self.at, self.sequence) == (other.at, other.sequence)
    }
}

impl Eq for Scheduled {}

//! What the invariants are told of a run: plain facts, in the order in which they happened.

use std::sync::Arc;
use std::time::Duration;

use outrigger_core::auth::AuthRecord;
use outrigger_core::log::HardState;
use outrigger_core::mvcc::{Command, Event, KeyValue, KvRefusal, Pair};
use outrigger_core::types::{ClusterId, Index, LeaseId, MemberId, Revision, Term};
use outrigger_core::values::Unreadable;
use outrigger_core::watch::{Create, Response, StreamId};

/// A fact about a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Observation {
    /// A process opened a data directory.
    Opened {
        /// The member id in the directory.
        member: MemberId,
        /// The number of the disk, which only the simulator knows.
        disk: u64,
        /// The clusters that the directory lists as abandoned.
        abandoned: Vec<ClusterId>,
    },
    /// A disk recorded that it abandoned a cluster.
    Abandoned {
        /// The number of the disk.
        disk: u64,
        /// The abandoned cluster.
        cluster: ClusterId,
    },
    /// A process is about to give its directory another id, because it was removed or abandons its cluster.
    GivesUp {
        /// The id that is given up.
        member: MemberId,
        /// The number of the disk.
        disk: u64,
    },
    /// The process of a member id has ended.
    Closed {
        /// The member id.
        member: MemberId,
    },
    /// A node handed a batch to its log.
    Issued {
        /// The member.
        member: MemberId,
        /// What the batch changes.
        change: LogChange,
        /// The term in which the member leads, if it leads.
        leads: Option<Term>,
        /// The highest index that the member knows to be committed.
        commit: Index,
    },
    /// A batch is durable.
    Persisted {
        /// The member.
        member: MemberId,
        /// What the batch changes.
        change: LogChange,
    },
    /// A process ended before it reported these batches as durable.
    Interrupted {
        /// The member.
        member: MemberId,
        /// What the batches change, in order.
        changes: Vec<LogChange>,
    },
    /// A log was read back.
    Recovered {
        /// The member.
        member: MemberId,
        /// What the log holds.
        log: LogState,
    },
    /// A node became the leader.
    Leads {
        /// The member.
        member: MemberId,
        /// The term that it leads in.
        term: Term,
        /// The highest index that any node knows to be committed.
        at: Index,
        /// That entry's term.
        committed: Term,
        /// What the leader's log holds at this index.
        holds: Holds,
    },
    /// A leader has advanced its commit index.
    Commits {
        /// The member.
        member: MemberId,
        /// The new commit index.
        index: Index,
        /// The entry's term.
        term: Term,
        /// The voters and outgoing voters that decided; several pairs if the configuration has just changed.
        decided_by: Vec<(Vec<MemberId>, Vec<MemberId>)>,
    },
    /// A committed entry is handed to an applier.
    Handed {
        /// The member.
        member: MemberId,
        /// The entry's index.
        index: Index,
        /// The entry's term.
        term: Term,
        /// A digest of the entry's content.
        digest: u64,
    },
    /// A node's indexes after a turn.
    Progress {
        /// The member.
        member: MemberId,
        /// The number of the member's boot.
        boot: u64,
        /// The first index of its log.
        first: Index,
        /// The index of its snapshot.
        snapshot: Index,
        /// The applied index.
        applied: Index,
        /// The commit index.
        commit: Index,
        /// The last index of its log.
        last: Index,
    },
    /// The digest of a member's state.
    State {
        /// The member.
        member: MemberId,
        /// The applied index.
        index: Index,
        /// The digest of the state.
        digest: u64,
    },
    /// A configuration was applied.
    Configured {
        /// The member.
        member: MemberId,
        /// The member's cluster.
        cluster: ClusterId,
        /// The index of the entry that set it.
        index: Index,
        /// All members in it, whatever their role.
        members: Vec<MemberId>,
        /// Those that vote, in either half of a joint configuration.
        voters: Vec<MemberId>,
        /// The learners in it that run in the learners' pods.
        permanent_learners: Vec<MemberId>,
        /// The ids of removed members, which never count again.
        tombstones: Vec<MemberId>,
        /// Whether the cluster is formed, and clients are served.
        formed: bool,
    },
    /// A client was told that its write is done, or what it read.
    Served {
        /// The member's cluster.
        cluster: ClusterId,
        /// The member that answered.
        member: MemberId,
        /// Whether the member knows that its cluster is formed.
        formed: bool,
    },
    /// Something about watches.
    Watched(Watched),
    /// Something about leases.
    Leased(Leased),
    /// Something about locks and elections.
    Locked(Locked),
    /// Something about permissions.
    Authorized(Authorized),
}

/// A fact about the key of a session in the queue of a lock. All sessions share one queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Locked {
    /// The key's create revision, which identifies it.
    pub created: Revision,
    /// What happened.
    pub what: LockFact,
}

/// What happens to the key of a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockFact {
    /// A committed entry creates it.
    Created,
    /// A committed entry writes it again.
    Rewritten,
    /// A committed unlock, resignation or end of the lease deletes it.
    Released,
    /// Any other committed entry deletes it.
    Deleted,
    /// A call is told that it holds the lock or leads.
    Granted,
    /// A call that failed or was canceled has finished cleaning up.
    GivenUp,
}

/// A fact about permissions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Authorized {
    /// A member has recovered entries that were not observed, and has these users and roles after them.
    Recovered(Vec<AuthRecord>),
    /// A committed command was applied or refused.
    Applied {
        /// The command.
        command: Box<Command>,
        /// The keys that had a lease before it.
        leased: Vec<(LeaseId, Vec<u8>)>,
        /// Why it was refused, if it was.
        refusal: Option<KvRefusal>,
    },
}

/// A fact about leases; times are those of the fastest clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Leased {
    /// Which leases there are is not known from here on.
    Unknown,
    /// A committed entry grants a lease.
    Granted {
        /// Its id.
        id: LeaseId,
        /// How long it lives without a keepalive.
        ttl: Duration,
        /// When that was seen first.
        at: Duration,
    },
    /// A committed entry ends a lease.
    Ended {
        /// Its id.
        id: LeaseId,
        /// Whether its time was over; else a client revoked it.
        is_expired: bool,
        /// When that was seen first.
        at: Duration,
    },
    /// A member answered a client that wanted to keep a lease alive.
    Told {
        /// Its id.
        id: LeaseId,
        /// Whether the lease has its full time again; else there is none.
        lives: bool,
        /// When the client asked.
        asked: Duration,
    },
}

/// A fact about watches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Watched {
    /// A revision is committed, and a replay of the log shows what it wrote.
    Written {
        /// The revision.
        revision: Revision,
        /// Its writes, in order. Empty: what it and those before it wrote is not known.
        events: Arc<[Event]>,
    },
    /// A compaction without an exact summary is committed: it may cancel any watcher below it.
    Unsummarized {
        /// The compacted revision.
        revision: Revision,
    },
    /// A client asked for a watcher, or for one to go on that it had on another stream.
    Asked {
        /// The stream.
        stream: StreamId,
        /// The watcher's number, which it keeps on all streams.
        watcher: u64,
        /// What was asked for.
        request: Create,
    },
    /// A client took a response of a stream.
    Heard {
        /// The stream.
        stream: StreamId,
        /// The numbers of the watchers that the response is about.
        about: Vec<u64>,
        /// The response.
        response: Response,
        /// The pairs of its events, as the member read them.
        pairs: Vec<EventPairs>,
        /// The revision that the member had published when it sent the response.
        published: Revision,
    },
    /// Events wait for watching clients.
    Queued {
        /// The member.
        member: MemberId,
        /// How much waits in all queues besides the first response of each.
        queued_bytes: usize,
        /// The limit for that.
        limit_bytes: usize,
    },
}

/// An entry without its data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Line {
    /// The entry's index.
    pub index: Index,
    /// The entry's term.
    pub term: Term,
    /// A digest of the entry's content.
    pub digest: u64,
    /// Whether it changes the configuration.
    pub is_change: bool,
}

/// What one batch does to a log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogChange {
    /// The index and term of a received snapshot, which replaces the whole log.
    pub installed: Option<(Index, Term)>,
    /// The appended entries; the first one may overwrite others.
    pub entries: Vec<Line>,
    /// The newest hard state.
    pub hard_state: Option<HardState>,
    /// The batch needs several frames, so a crash may keep only the first of its entries.
    pub is_large: bool,
}

/// What a log says when it is read back.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogState {
    /// Term and vote (and a commit index, which may be behind).
    pub hard_state: HardState,
    /// The entries held, ascending: index and term.
    pub entries: Vec<(Index, Term)>,
    /// The last index, or the snapshot's.
    pub last: Index,
}

/// What a log has at an index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Holds {
    /// An entry of this term.
    Entry(Term),
    /// It is below the log's beginning, in the snapshot.
    Compacted,
    /// Nothing.
    Nothing,
}

/// The contents of an event. The event itself refers to value files, which only its member may read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EventPairs {
    /// The pair after the event.
    pub kv: KeyValue,
    /// The pair before it.
    pub prev_kv: Option<KeyValue>,
}

impl EventPairs {
    /// Reads the pairs of all events of a response, without blocking where that is possible.
    ///
    /// # Errors
    /// When no member supplies a value.
    pub fn of(response: &Response) -> Result<Vec<Self>, Unreadable> {
        let Response::Events(heard) = response else { return Ok(Vec::new()) };
        let read = |pair: Pair<'_>| {
            let _is_loaded = pair.try_load();
            pair.to_key_value()
        };
        let pairs = heard.events.iter().map(Event::pairs);
        pairs
            .map(|(kv, prev_kv)| Ok(Self { kv: read(kv)?, prev_kv: prev_kv.map(read).transpose()? }))
            .collect()
    }
}

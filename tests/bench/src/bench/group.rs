//! The groups of measurements, and how often a default run takes each.

use clap::ValueEnum;

/// What can be measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Group {
    /// Puts at each number of clients.
    Puts,
    /// Puts, and the mix of `mixed`, through tonic's client, which takes more of the shared cores than the generator's own.
    Tonic,
    /// Puts of 64 clients with a memory limit, relative to those without one.
    Limited,
    /// Puts of 64 clients over TLS, as a user with a prefix permission.
    Secured,
    /// Puts of 64 clients as JSON over HTTP/1.1, with a connection each.
    Gateway,
    /// Linearizable and serializable reads at each number of clients.
    Reads,
    /// 64 clients, of whose requests 90 % are linearizable reads and the others puts.
    Mixed,
    /// Puts and linearizable reads at each number of clients, spread over the followers.
    Followers,
    /// Puts and linearizable reads on each kind of member, with 2 and 20 ms between the members.
    RoundTrips,
    /// Puts at each number of clients, with a delay added to each sync.
    SlowSync,
    /// All keys, by `RangeStream` and by pages.
    Listing,
    /// Events at a fixed rate, and as many as can be delivered.
    Watch,
    /// A watcher that starts far back.
    CatchUp,
    /// Keepalives, and many leases that end at once.
    Leases,
    /// Locks that clients own one after the other, and locks of their own.
    Locks,
    /// Idle memory and CPU, then memory with many keys.
    Memory,
    /// Values of 10 KB: the time to write them, memory, and cold reads.
    LargeValues,
    /// Values of 4 KiB that are rewritten for two minutes within a small quota: the rate, and the bytes that reach the disk.
    Rewrite,
    /// Many keys: the time to write them, memory, and a restart.
    ManyKeys,
    /// `kill -9` of the leader until the first write is accepted.
    Failover,
    /// SIGSTOP of the leader until the first write is accepted.
    SilentLeader,
    /// All keys as a file, and a new cluster that begins with it.
    Snapshot,
    /// Start after many puts. Runs only if named.
    Restart,
    /// Commands of an application's own state machine beside dragonboat, in a table of its own.
    Commands,
    /// Commands at 2 and 10 times the capacity of a replica, in a table of its own.
    Overload,
    /// Server CPU a command with divergence detection off and on, in a table of its own.
    Detection,
    /// Puts without and during a save of an application's large state, in a table of its own.
    Saving,
    /// Puts with 0, 5 and 20 permanent learners, in a table of its own.
    Learners,
    /// Puts with TLS and authentication with the audit log off and on, in a table of its own.
    Audit,
    /// Puts with and without an archiver, a bulk load, and the replay of an archive, in tables of their own. Runs only if named.
    Archive,
    /// The repair of damaged values and the cost of a scrub, in a table of its own. Runs only if named.
    Repair,
    /// Elections under a CPU limit, for each election timeout, in a table of its own. Needs root, and runs only if named.
    Throttled,
}

impl Group {
    /// Whether it runs only if `--only` names it.
    pub(super) const fn is_optional(self) -> bool {
        matches!(self, Self::Restart | Self::Archive | Self::Repair | Self::Throttled)
    }

    /// The default: five for every comparison with another system.
    pub(super) const fn repetitions(self) -> u32 {
        if !self.is_apart() || matches!(self, Self::Archive | Self::Commands) {
            5
        } else if matches!(self, Self::Audit) {
            3
        } else {
            1
        }
    }

    /// Whether it does not measure one system after the other, each on a fresh cluster.
    pub(super) const fn is_apart(self) -> bool {
        matches!(
            self,
            Self::Restart
                | Self::Commands
                | Self::Detection
                | Self::Saving
                | Self::Learners
                | Self::Audit
                | Self::Archive
                | Self::Overload
                | Self::Repair
                | Self::Throttled
        )
    }

    /// Whether an earlier commit may lack what it needs.
    pub(super) const fn needs_recent_commit(self) -> bool {
        matches!(self, Self::Secured | Self::Gateway | Self::Saving)
    }
}

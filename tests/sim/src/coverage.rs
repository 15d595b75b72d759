//! What a run met, by name: faults carried out, steps of membership taken, boundaries at which processes ended.

use std::collections::BTreeMap;

/// Counters by name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Coverage(BTreeMap<&'static str, u64>);

/// Steps of membership and of the life of a cluster that every set of runs has to have met.
pub const STEPS: [&str; 69] = [
    "founded",
    "founded with a snapshot",
    "joined",
    "abandoned",
    "formed",
    "latched",
    "promoted",
    "replaced",
    "removed and moved aside",
    "joint configuration",
    "leave of a joint configuration",
    "snapshot taken",
    "snapshot streamed",
    "snapshot stream broken",
    "snapshot installed",
    "state dropped before an install",
    "write refused for lack of memory",
    "old entries fetched",
    "recovered from disk",
    "torn tail",
    "faulted disk",
    "unreadable directory",
    "wrong target refused",
    "states compared",
    "archived state restored",
    "follower committed before its leader",
    "message sent on to the next boot",
    "race burst in a joint configuration",
    "scaled to four, five and three voters in a race",
    "fail-over without a timeout",
    "watch resumed at another connection",
    "watcher held up by its client",
    "watcher cut off by a compaction",
    "quiet watch started below a compaction",
    "compaction during a scan",
    "snapshot installed under watchers that are behind",
    "changes dropped before the watches took them",
    "ended between publishing and the watches",
    "lease kept alive",
    "lease not there",
    "lease expired",
    "lock granted at once",
    "lock granted after a wait",
    "lock key written again before a grant",
    "lock key deleted by a canceled call",
    "lock step repeated",
    "lock call ended with its process",
    "application began",
    "application began with a state",
    "application saved its state",
    "application was behind the log",
    "application went on",
    "application was read",
    "replica was outvoted",
    "divergence was reported",
    "application hung",
    "application was rolled back",
    "application was refused for its version",
    "application's version rose",
    "application was absent",
    "application's commands filled their space",
    "application's commands used the reserve",
    "batch of commands accepted",
    "command proposed with an earlier time",
    "command skipped",
    "repeated key rejected",
    "held command released",
    "command overtaken by a revocation",
    "anonymous command overtaken by enabling auth",
];

/// What a process was doing when it ended; every set of runs has to have met each.
pub const BOUNDARIES: [&str; 17] = [
    "ended while idle",
    "ended in an append",
    "ended in a release",
    "ended in a purge",
    "ended in preparing a segment",
    "ended in a snapshot's write",
    "ended in a snapshot's receipt",
    "ended in opening the directory",
    "ended in recovery",
    "ended in founding",
    "ended in joining",
    "ended in moving aside",
    "ended in reading a value",
    "ended in writing values",
    "ended in syncing values",
    "ended in deleting value files",
    "ended at a damaged value",
];

/// What happens to value files; every set of runs has to have met each.
pub const VALUES: [&str; 24] = [
    "value moved",
    "value file deleted",
    "snapshot requested for garbage",
    "snapshot expanded for a transfer",
    "value file met a full disk",
    "value file revoked",
    "value repaired in the background",
    "value fetched for the applier",
    "WAL replay blocked",
    "state replaced",
    "snapshot installed without some values",
    "read failed for want of a copy",
    "watch ended at an unreadable value",
    "value declared lost",
    "lost value found",
    "transaction failed for a lost value",
    "transaction applied by checksum",
    "confirmation refused",
    "copy returned after a refusal",
    "decision archived with its entry",
    "scrub found a damaged file",
    "idle cluster damaged",
    "value supplied from an unapplied entry",
    "request for a value timed out",
];

/// What happens only while a cluster has two versions; every set of runs has to have met each.
pub const VERSIONS: [&str; 3] =
    ["older version put back", "feature level rose", "older version stopped at a level"];

/// What happens only in runs with learners; every set of runs has to have met each.
pub const LEARNERS: [&str; 4] =
    ["learner joined", "learner removed", "all learners lost", "leader left with only learners"];

/// What happens only in runs with an arbiter; every set of runs has to have met each.
pub const ARBITERS: [&str; 4] =
    ["arbiter led", "arbiter recorded", "arbiter replaced a pod", "arbiter removed"];

/// What happens only in runs with a database; every set of runs has to have met each.
pub const DATABASE: [&str; 11] = [
    "database promoted",
    "database restarted",
    "sidecar updated in place",
    "primary restarted by the operator",
    "scale-down waited for a switchover",
    "database pod removed",
    "database volume deleted",
    "settled during a long outage of the database",
    "primary demoted beside a running member",
    "restart judged during a fault",
    "removal judged during a fault",
];

/// The lasting faults of a settled cluster; every set of runs has to have met each.
pub const LASTING: [&str; 8] = [
    "lasting hung disk",
    "lasting hung applier",
    "lasting loss of a member's incoming messages",
    "lasting loss of a member's outgoing messages",
    "lasting one-way link",
    "all disks slow",
    "all followers' disks hung",
    "distant members",
];

impl Coverage {
    /// Counts one more.
    pub fn note(&mut self, what: &'static str) {
        self.add(what, 1);
    }

    /// Counts `count` more.
    pub fn add(&mut self, what: &'static str, count: u64) {
        *self.0.entry(what).or_default() += count;
    }

    /// How often it was met.
    #[must_use]
    pub fn of(&self, what: &str) -> u64 {
        self.0.get(what).copied().unwrap_or(0)
    }

    /// Adds the counters of another run.
    pub fn merge(&mut self, other: &Self) {
        for (what, count) in &other.0 {
            self.add(what, *count);
        }
    }

    /// All counters, by name.
    pub fn iter(&self) -> impl Iterator<Item = (&'static str, u64)> + '_ {
        self.0.iter().map(|(what, count)| (*what, *count))
    }
}

//! Generates the table of buffer sizes, and compares the operator's memory formulas with the sidecar's.

use anyhow::Result;
use outrigger_operator::cluster::memory::{budgeted_bytes, needed_bytes};
use outrigger_sidecar::config::{Config, Layers, RunArgs};
use outrigger_sidecar::memory::{Budget, needed_for_keyspace};

use crate::generated;

/// The budget of a member with the default quota of a RaftCluster.
fn budget(limit_bytes: Option<u64>) -> Result<Budget> {
    let variables =
        [("OUTRIGGER_NAME", "a"), ("OUTRIGGER_DATA_DIR", "/a"), ("OUTRIGGER_QUOTA_BYTES", "512Mi")];
    let environment =
        |name: &str| variables.iter().find(|(key, _)| *key == name).map(|(_, value)| (*value).to_owned());
    Ok(Config::from_layers(&Layers::read(&RunArgs::default(), environment)?.in_cgroup(limit_bytes))?.memory)
}

#[test]
fn the_operator_and_the_sidecar_agree_on_the_memory_that_a_member_needs() -> Result<()> {
    assert_eq!(needed_bytes(0, None), budget(None)?.buffers_bytes());
    for keyspace_bytes in [0, 4 << 20, 1 << 30] {
        assert_eq!(budgeted_bytes(keyspace_bytes, None), needed_for_keyspace(keyspace_bytes));
    }
    Ok(())
}

#[test]
fn the_table_of_buffers_is_current() -> Result<()> {
    let budgets = [budget(Some(128 << 20))?, budget(Some(512 << 20))?, budget(None)?];
    let row = |name: &str, size: fn(&Budget) -> String, when_full: &str| {
        let [small, medium, full] = budgets.each_ref().map(size);
        [name.to_owned(), small, medium, full, when_full.to_owned()]
    };
    let rows = [
        row("Client connections", |all| count(all.client_connections), "See [Connections](#connections)"),
        row("Connections on ports 2380 and 2381, each", |all| count(all.other_connections), "The same"),
        row("Watch streams, and as many keepalive streams", |all| count(all.watch_streams), "Rejected"),
        row("Watchers", |all| count(all.watches.watchers), "Canceled"),
        row("Keys of watched ranges", |all| mib(all.watches.ranges_bytes), "The watcher is canceled"),
        row(
            "Queued watch events",
            |all| mib(all.watches.queues_bytes + all.watches.feed_bytes),
            "Read from history",
        ),
        row("Unread watch responses", |all| mib(all.clients.unread_watch_bytes), "Streams pause sooner"),
        row(
            "Partially received requests",
            |all| mib(all.clients.partial_bytes),
            "A large one is rejected; a small one evicts the oldest",
        ),
        row(
            "Requests in flight (body + 8 KiB + 320 bytes per operation) and unread small responses",
            |all| mib(all.clients.call_bytes),
            "Rejected",
        ),
        row(
            "Large responses",
            |all| count(all.clients.large_responses),
            "Waits 5 s, then is rejected before it writes",
        ),
        row(
            "Other streams; waiting `Lock` and `Campaign` requests; each",
            |all| count(all.clients.waiting_calls()),
            "Rejected",
        ),
        row(
            "Pending proposals; uncommitted, unwritten and unapplied entries; each",
            |all| mib(all.node.pending_bytes),
            "Rejected; a follower drops appends",
        ),
        row("Outgoing messages per peer", |all| mib(all.peers.outgoing_bytes), "Dropped; Raft resends them"),
        row("Incoming messages per peer", |all| mib(all.peers.incoming_bytes), "The sender waits"),
        row("Entry cache", |all| mib(all.node.cache_bytes), "Read from the WAL"),
        row(
            "**Total with two peers, including the process**",
            |all| format!("{} MiB", all.buffers_bytes() >> 20),
            "",
        ),
        row("Value cache, in addition", |all| mib(all.value_cache_bytes), "Read from disk"),
    ];
    let table = generated::table(["Buffer", "128 MiB", "512 MiB", "No limit", "When full"], &rows);
    generated::check("docs/reference/limits.md", &table)
}

fn mib(bytes: usize) -> String {
    format!("{:.0} MiB", bytes as f64 / f64::from(1 << 20))
}

fn count(number: usize) -> String {
    if number < 1000 { number.to_string() } else { format!("{},{:03}", number / 1000, number % 1000) }
}

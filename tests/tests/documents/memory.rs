//! Generates the memory tables, and compares the operator's memory formulas with the sidecar's.

use std::borrow::Cow;

use anyhow::{Context, Result, ensure};
use outrigger_core::mvcc::{Content, Version, View};
use outrigger_operator::cluster::memory::{ClientLimits, budgeted_bytes, needed_bytes, sets_client_limits};
use outrigger_sidecar::config::{Config, Layers, RunArgs};
use outrigger_sidecar::memory::{Budget, needed_for_keyspace};

use crate::generated;

/// The default quota of a RaftCluster.
const QUOTA_BYTES: u64 = 512 << 20;
/// The sizes that the page states below the table.
const KEY_BYTES: usize = 24;
const VALUE_BYTES: usize = 256;
/// The table's limits are multiples of this.
const STEP_BYTES: u64 = 128 << 20;

const CLIENTS: [ClientLimits; 4] = [
    ClientLimits { connections: 500, watch_streams: 750 },
    ClientLimits { connections: 1000, watch_streams: 3000 },
    ClientLimits { connections: 5000, watch_streams: 12_000 },
    ClientLimits::DEFAULT,
];

fn budget(limit_bytes: Option<u64>, quota_bytes: u64) -> Result<Budget> {
    let quota = quota_bytes.to_string();
    let variables =
        [("OUTRIGGER_NAME", "a"), ("OUTRIGGER_DATA_DIR", "/a"), ("OUTRIGGER_QUOTA_BYTES", &quota)];
    let environment =
        |name: &str| variables.iter().find(|(key, _)| *key == name).map(|(_, value)| (*value).to_owned());
    Ok(Config::from_layers(&Layers::read(&RunArgs::default(), environment)?.in_cgroup(limit_bytes))?.memory)
}

#[test]
fn the_operator_and_the_sidecar_agree_on_the_memory_that_a_member_needs() -> Result<()> {
    assert_eq!(needed_bytes(0, None), budget(None, QUOTA_BYTES)?.buffers_bytes());
    for keyspace_bytes in [0, 4 << 20, 1 << 30] {
        assert_eq!(budgeted_bytes(keyspace_bytes, None), needed_for_keyspace(keyspace_bytes));
    }
    Ok(())
}

#[test]
fn the_memory_tables_are_current() -> Result<()> {
    generated::check_sections("docs/reference/limits.md", &[&sizing_table()?, &buffers_table()?])
}

fn sizing_table() -> Result<String> {
    // A value on disk takes no memory, like an empty one.
    let (memory_bytes, size_bytes) = (one_key(0)?.memory_bytes(), one_key(VALUE_BYTES)?.size_bytes());
    let mut rows = Vec::new();
    for (keys, quota_bytes) in
        [(25_000, QUOTA_BYTES), (250_000, QUOTA_BYTES), (1_000_000, QUOTA_BYTES), (10_000_000, 4 << 30)]
    {
        ensure!(keys * size_bytes <= quota_bytes, "{keys} keys exceed their quota");
        let [few, some, many, most] =
            CLIENTS.map(|clients| lowest_limit(keys * memory_bytes, quota_bytes, clients).map(quantity));
        rows.push([count(keys), quantity(quota_bytes), few?, some?, many?, most?]);
    }
    let [few, some, many, most] = CLIENTS.map(|clients| {
        format!("{} connections, {} watch streams", count(clients.connections), count(clients.watch_streams))
    });
    Ok(generated::table(["Keys", "Quota", &few, &some, &many, &most], &rows))
}

fn one_key(value_bytes: usize) -> Result<View> {
    let content =
        Content { create_revision: 2, version: 1, lease: 0, value: Cow::Owned(vec![0; value_bytes]) };
    Ok(View::of_versions(
        2,
        [],
        [Version { revision: 2, sub: 0, key: &[b'k'; KEY_BYTES], content: Some(content) }],
    )?)
}

/// The limit from which on the keyspace fits and the default client limits admit `clients`.
///
/// The search goes downwards, because the client limits can drop at the memory limit where the operator takes over from the sidecar.
fn lowest_limit(keyspace_bytes: u64, quota_bytes: u64, clients: ClientLimits) -> Result<u64> {
    let worst_case = needed_bytes(quota_bytes, None);
    let mut lowest = None;
    for limit in (1..=(worst_case + (4 << 30)) / STEP_BYTES).rev().map(|steps| steps * STEP_BYTES) {
        let admitted = if sets_client_limits(limit, quota_bytes) {
            ClientLimits::fitting(limit.saturating_sub(worst_case), None, None)
        } else {
            let Budget { client_connections, watch_streams, .. } = budget(Some(limit), quota_bytes)?;
            ClientLimits {
                connections: client_connections.try_into()?,
                watch_streams: watch_streams.try_into()?,
            }
        };
        if limit < budgeted_bytes(keyspace_bytes, None)
            || admitted.connections < clients.connections
            || admitted.watch_streams < clients.watch_streams
        {
            break;
        }
        lowest = Some(limit);
    }
    lowest.with_context(|| format!("no limit admits {clients:?}"))
}

fn buffers_table() -> Result<String> {
    let [small, medium, full] =
        [Some(128 << 20), Some(512 << 20), None].map(|limit| budget(limit, QUOTA_BYTES));
    let budgets = [small?, medium?, full?];
    let row = |name: &str, size: fn(&Budget) -> String, when_full: &str| {
        let [small, medium, full] = budgets.each_ref().map(size);
        [name.to_owned(), small, medium, full, when_full.to_owned()]
    };
    let rows = [
        row(
            "Connections on ports 2380 and 2381, each",
            |all| count(all.other_connections),
            "See [Connections](#connections)",
        ),
        row("Watchers", |all| count(all.watches.watchers), "Canceled"),
        row("Keys of watched ranges", |all| mib(all.watches.ranges_bytes), "The watcher is canceled"),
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
            "Streams other than watches and keepalives; waiting `Lock` and `Campaign` requests; each",
            |all| count(all.clients.waiting_calls()),
            "Rejected",
        ),
        row("Writes that are not applied yet", |all| mib(all.node.pending_bytes), "Rejected"),
        row("Value cache", |all| mib(all.value_cache_bytes), "Read from disk"),
    ];
    Ok(generated::table(["Limit", "128 MiB", "512 MiB", "No limit", "When full"], &rows))
}

fn mib(bytes: usize) -> String {
    format!("{:.0} MiB", bytes as f64 / f64::from(1 << 20))
}

/// Formats a Kubernetes quantity.
fn quantity(bytes: u64) -> String {
    if bytes.is_multiple_of(1 << 30) { format!("{}Gi", bytes >> 30) } else { format!("{}Mi", bytes >> 20) }
}

fn count(number: impl ToString) -> String {
    let mut text = number.to_string();
    for end in (1..text.len()).rev().skip(2).step_by(3) {
        text.insert(end, ',');
    }
    text
}

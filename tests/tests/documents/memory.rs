//! Generates the memory tables, and checks what a memory limit gives a member of a new RaftCluster.

use std::borrow::Cow;

use anyhow::{Context, Result, bail, ensure};
use outrigger_core::mvcc::{Content, Version, View};
use outrigger_resources::cluster::budget::Needed;
use outrigger_resources::cluster::build::{Blueprint, Exposure, Settings, children};
use outrigger_resources::cluster::validate::read;
use outrigger_resources::crd::{AccessScope, RaftCluster};
use outrigger_server::config::{Config, Layers, RunArgs, SETTINGS};
use outrigger_server::memory::Budget;
use outrigger_settings::memory::{ClientLimits, needed_for_keyspace};
use serde_json::{Value, json};

use crate::generated;

/// The default quota of a RaftCluster.
const QUOTA_BYTES: u64 = 512 << 20;
const QUOTAS_BYTES: [u64; 3] = [16 << 20, QUOTA_BYTES, 8 << 30];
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

/// The pod template of a new cluster with this spec.
pub(crate) fn pod_template(spec: Value) -> Result<Value> {
    let cluster = RaftCluster::new("a", serde_json::from_value(spec)?);
    let settings = Settings {
        sidecar_image: "outrigger".to_owned(),
        cluster_domain: "cluster.local".to_owned(),
        operator_namespace: "outrigger-system".to_owned(),
        user_ids: true,
        network_policies: true,
        default_access: AccessScope::Namespace,
    };
    let objects = children(Blueprint {
        wanted: &read(&cluster).0,
        spec: &cluster.spec,
        owner: &Default::default(),
        pods: 3,
        arbiters: 0,
        claim_templates: None,
        needed: Needed::None,
        ready_voters: None,
        kept_cluster: None,
        exposure: Exposure::default(),
        gate_rules: &[],
        files_owner: "",
        hostname: "",
        clears_scratch: false,
        server_ca: None,
        settings: &settings,
    });
    objects.stateful_set.pointer("/spec/template").cloned().context("no pod template")
}

/// The configuration of a sidecar that runs in a new cluster's pod template, with this limit on its cgroup.
pub(crate) fn sidecar_config(spec: Value, cgroup_limit_bytes: Option<u64>) -> Result<Config> {
    let template = pod_template(spec)?;
    let sidecar = template.pointer("/spec/containers/0").context("no sidecar")?;
    let list = |key: &str| sidecar.get(key).and_then(Value::as_array).into_iter().flatten();
    let expand = |value: &str| value.replace("$(POD_NAME)", "a-0");
    let flags = SETTINGS.iter().filter_map(|setting| {
        Some((setting.flag, expand(list("args").find_map(|argument| setting.value_in(argument.as_str()?))?)))
    });
    let environment = |name: &str| {
        let variable =
            list("env").find(|variable| variable.get("name").is_some_and(|found| found == name))?;
        let is_pod_name =
            variable.pointer("/valueFrom/fieldRef/fieldPath").is_some_and(|path| path == "metadata.name");
        if is_pod_name { Some(expand("$(POD_NAME)")) } else { variable.get("value")?.as_str().map(expand) }
    };
    let layers = Layers::read(&RunArgs { flags: flags.collect(), file: None }, environment)?;
    Ok(Config::from_layers(&layers.in_cgroup(cgroup_limit_bytes))?)
}

/// A sidecar whose memory limit is in the spec.
fn limited(limit_bytes: Option<u64>, quota_bytes: u64) -> Result<Config> {
    let sidecar = json!({"resources": {"limits": {"memory": limit_bytes}}});
    sidecar_config(json!({"consensus": {"quota": quota_bytes}, "sidecar": sidecar}), limit_bytes)
}

/// Limits from 128Mi to beyond the one at which every size is full.
fn limits(quota_bytes: u64) -> impl Iterator<Item = u64> {
    (1..=(2 * quota_bytes + (5 << 30)) / STEP_BYTES).map(|steps| steps * STEP_BYTES)
}

#[test]
fn a_limit_in_the_spec_and_one_from_a_limit_range_give_the_same_sidecar() -> Result<()> {
    for quota_bytes in QUOTAS_BYTES {
        for limit in limits(quota_bytes).map(Some) {
            let from_limit_range = sidecar_config(json!({"consensus": {"quota": quota_bytes}}), limit)?;
            assert_eq!(limited(limit, quota_bytes)?, from_limit_range, "{limit:?}, quota {quota_bytes}");
        }
    }
    assert_eq!(limited(Some(2 << 30), QUOTA_BYTES)?.capacity.connections, 16_384);
    Ok(())
}

#[test]
fn more_memory_never_gives_less_of_anything() -> Result<()> {
    // Every number in the debug output, so that a new buffer is covered too.
    let sizes = |config: &Config| -> Vec<u64> {
        let text = format!("{:?} {:?}", config.capacity, config.memory);
        text.split(|letter: char| !letter.is_ascii_digit()).filter_map(|number| number.parse().ok()).collect()
    };
    for quota_bytes in QUOTAS_BYTES {
        let configs =
            limits(quota_bytes).map(|limit| limited(Some(limit), quota_bytes)).collect::<Result<Vec<_>>>()?;
        for (less, more) in configs.iter().zip(configs.iter().skip(1)) {
            let has_grown = sizes(less).into_iter().zip(sizes(more)).all(|(less, more)| less <= more);
            ensure!(
                has_grown,
                "{:?} {:?}, then {:?} {:?}",
                less.capacity,
                less.memory,
                more.capacity,
                more.memory
            );
        }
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

/// The lowest limit whose default client limits admit `clients`, and that has room for them and the keyspace.
fn lowest_limit(keyspace_bytes: u64, quota_bytes: u64, clients: ClientLimits) -> Result<u64> {
    for limit in limits(quota_bytes).filter(|limit| *limit >= needed_for_keyspace(keyspace_bytes)) {
        let Config { capacity: admitted, memory, .. } = limited(Some(limit), quota_bytes)?;
        if admitted.connections as u64 >= clients.connections
            && admitted.watch_streams as u64 >= clients.watch_streams
            && memory.buffers_bytes()
                + memory.value_cache_bytes as u64
                + keyspace_bytes
                + clients.extra_bytes()
                <= limit
        {
            return Ok(limit);
        }
    }
    bail!("no limit admits {clients:?}")
}

fn buffers_table() -> Result<String> {
    let [small, medium, full] =
        [Some(128 << 20), Some(512 << 20), None].map(|limit| limited(limit, QUOTA_BYTES));
    let budgets = [small?.memory, medium?.memory, full?.memory];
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

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use outrigger_resources::crd::NEVER_OBSERVED;
use outrigger_tests::proc_stat::Usage;
use outrigger_tests::wait;
use serde_json::{Value, json};

use crate::audit::{AuditLog, Request};
use crate::kubectl::Kubectl;
use crate::subject::{manifest, read};
use crate::{Outcome, World, seen};

/// RaftClusters in one `kubectl apply`, whose timeout does not grow with `--many`.
const PER_APPLY: usize = 50;
/// How long it may take until each RaftCluster has its objects and a status.
/// The nodes' NetworkPolicy controllers share the machine, and take a whole core while policies are being created.
const CONVERGED: Duration = Duration::from_secs(1000);
/// Pause between two polls of all RaftClusters.
const ASKED_EACH: Duration = Duration::from_secs(5);
/// How long the operator must write nothing to count as at rest, and how long it is then watched.
const CALM: Duration = Duration::from_secs(5);
const WATCHED: Duration = Duration::from_secs(30);

pub(crate) async fn run(world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    let log = world.audit_log()?;
    let count = world.many;
    // No scheduler has this name, so no pod runs: the operator is measured, not the machine.
    let spec = json!({"template": {"spec": {"schedulerName": "nobody"}}});
    let items: Vec<Value> = (0..count).map(|number| manifest(&format!("many-{number}"), &spec)).collect();
    let began = Instant::now();
    for items in items.chunks(PER_APPLY) {
        kubectl.apply(&json!({"apiVersion": "v1", "kind": "List", "items": items}).to_string()).await?;
    }
    let applied = began.elapsed();
    wait::until_ok("all of them have their objects", CONVERGED, async || has_converged(kubectl, count).await)
        .await?;
    let converged = began.elapsed();
    seen(&format!(
        "{count} applied in {} s, and converged {} s later",
        applied.as_secs(),
        (converged - applied).as_secs()
    ));

    let mut log = AuditLog::new(log);
    log.at_rest(CALM, CONVERGED).await?;
    let [standby, process] = operators().await?;
    let used = Usage::of(process)?.cpu;
    // A sleep, because there is no condition to wait for: nothing must happen.
    tokio::time::sleep(WATCHED).await;
    let requests = log.read_on().await?;
    let writes: Vec<&Request> = requests.iter().filter(|request| request.is_write()).collect();
    ensure!(writes.is_empty(), "it wrote while nothing changed: {writes:?}");
    let now = Usage::of(process)?;
    let cpu = (now.cpu - used).as_secs_f64() / WATCHED.as_secs_f64() * 100.0;
    let (memory, rate) = (now.rss_bytes >> 20, u64::try_from(requests.len())? / WATCHED.as_secs());
    let standby = Usage::of(standby)?.rss_bytes >> 20;
    let note = format!(
        "at rest with {count}: {rate} reads/s, no write, {cpu:.0} % of a core, {memory} MiB, and {standby} MiB on standby"
    );
    seen(&note);
    Ok(Outcome {
        notes: vec![format!("converged {} s after the apply", (converged - applied).as_secs()), note],
        ..Outcome::default()
    })
}

async fn has_converged(kubectl: &Kubectl, count: usize) -> Result<()> {
    // Without this pause, the polls would be a large part of the load that is measured.
    tokio::time::sleep(ASKED_EACH).await;
    let found = kubectl.get(&["raftclusters"]).await?;
    let items = found.get("items").and_then(Value::as_array).context("no items")?;
    let mut told = 0;
    for item in items {
        let status = read(item.clone())?.status;
        told += usize::from(
            status.and_then(|status| status.observed_generation).is_some_and(|seen| seen != NEVER_OBSERVED),
        );
    }
    let sets = kubectl.run(&["get", "statefulsets", "-o", "name"]).await?.lines().count();
    ensure!(told == count && sets == count, "{told} of {count} have a status, {sets} a StatefulSet");
    Ok(())
}

/// The pids of the standby and of the leading operator, which is the one that uses more memory.
async fn operators() -> Result<[u32; 2]> {
    let mut processes = tokio::fs::read_dir("/proc").await?;
    let mut found = Vec::new();
    while let Some(entry) = processes.next_entry().await? {
        let Some(process) = entry.file_name().to_str().and_then(|name| name.parse::<u32>().ok()) else {
            continue;
        };
        let command = tokio::fs::read_to_string(entry.path().join("cmdline")).await.unwrap_or_default();
        if command.starts_with("/outrigger-operator\0run") {
            found.push((Usage::of(process)?.rss_bytes, process));
        }
    }
    found.sort_unstable();
    let largest = found.last_chunk().context("fewer than two operators run on this machine")?;
    Ok(largest.map(|(_, process)| process))
}

//! examples/postgres under faults. Its modules also serve the other PostgreSQL scenarios and the soak.

pub(super) mod database;
mod phases;
pub(super) mod rows;

use std::collections::BTreeMap;
use std::fs::File;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outrigger_resources::crd::Phase;
use outrigger_tests::wait;
use serde_json::json;

use self::database::{Postgres, SCENARIO, SIDECAR, sql};
use self::rows::{commit_after, now};
use super::in_place::OTHER_IMAGE;
use super::lost_node::link;
use super::replace::{lose, renewed};
use super::story::kill_the_process;
use crate::containers::Containers;
use crate::kubectl::Kubectl;
use crate::pod_process::PodProcess;
use crate::subject::CHANGE;
use crate::{Outcome, World};

/// How long a leader Service may be without an endpoint before the cluster is `Degraded`.
const NO_ENDPOINT: Duration = Duration::from_secs(30);

pub(crate) async fn run(world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    let mut pg = Postgres::deploy(world, kubectl, SCENARIO).await?;
    let result = async {
        sidecars_restart(&mut pg).await?;
        node_is_cut_off(&mut pg).await?;
        sidecar_stays_down(&mut pg).await?;
        nobody_is_primary(&mut pg).await
    }
    .await;
    pg.finish(result).await
}

/// Three faults of sidecars, none of which interrupts the writer's connection.
async fn sidecars_restart(pg: &mut Postgres) -> Result<()> {
    let kubectl = &pg.kubectl().clone();
    let (first, before) = (pg.topology.clone(), Containers::of(kubectl, "pg").await?);
    let started = start_times(pg).await?;
    kill_the_process(kubectl, &pg.cluster.leader().await?).await?;
    pg.check("the Raft leader is killed").await?;
    let killed = Containers::of(kubectl, "pg").await?;
    pg.cluster.patch(&json!({"sidecar": {"image": OTHER_IMAGE}})).await?;
    pg.check("the sidecar is upgraded").await?;
    let upgraded = Containers::of(kubectl, "pg").await?;
    upgraded.ensure_updated_in_place(&killed, OTHER_IMAGE)?;
    upgraded.ensure_same_apps(&before)?;
    ensure!(start_times(pg).await? == started, "a PostgreSQL server was restarted after {started:?}");

    let pod = &pg.topology.synchronous;
    let pvc = format!("pvc/pgdata-{pod}");
    let volume = async || kubectl.run(&["get", &pvc, "-o", "jsonpath={.spec.volumeName}"]).await;
    let (status, old_volume) = (pg.cluster.status().await?, volume().await?);
    lose(kubectl, pod).await?;
    renewed(&pg.cluster, &status, pod).await?;
    ensure!(volume().await? == old_volume, "{pvc} was replaced");
    pg.check("the synchronous standby's sidecar volume is wiped").await?;
    ensure!(pg.topology.timeline == first.timeline, "{first:?} became {:?}", pg.topology);
    ensure!(pg.commits.iter().all(|commit| commit.connection == 1), "the writer had to reconnect");
    Ok(())
}

async fn start_times(pg: &Postgres) -> Result<BTreeMap<String, String>> {
    let mut times = BTreeMap::new();
    for pod in pg.topology.pods() {
        times.insert(pod.clone(), sql(pg.kubectl(), pod, "SELECT pg_postmaster_start_time()").await?);
    }
    Ok(times)
}

async fn node_is_cut_off(pg: &mut Postgres) -> Result<()> {
    let (old, pods) = (pg.topology.primary.clone(), Containers::of(pg.kubectl(), "pg").await?);
    let node = &pods.pod(&old)?.node;
    ensure!(
        pods.0.values().filter(|pod| pod.node == *node).count() == 1,
        "the primary shares its node: {pods:?}"
    );
    link("cut", node).await?;
    let failed_over = commit_after(pg.kubectl(), now() + Duration::from_secs(1)).await;
    link("heal", node).await?;
    failed_over?;
    pg.check("the primary's node is cut off").await?;
    ensure!(pg.topology.primary != old, "{old} is still the primary");
    Ok(())
}

/// The primary's sidecar cannot start, until a new connection through the Service commits.
///
/// The test holds the lock of its data directory. A sidecar that is killed after each start would still let Patroni renew its lease.
async fn sidecar_stays_down(pg: &mut Postgres) -> Result<()> {
    let (kubectl, old) = (pg.kubectl(), pg.topology.primary.clone());
    let connection = commit_after(kubectl, now()).await?.connection;
    let sidecar = PodProcess::find(kubectl, &old, SIDECAR).await?.context("the sidecar is gone")?;
    let lock = File::open(sidecar.path("/var/lib/outrigger/data/LOCK"))?;
    let locking = tokio::task::spawn_blocking(move || lock.lock().map(|()| lock));
    sidecar.signal("KILL").await?;
    let lock = locking.await??;
    wait::until_ok("a commit on a new connection", CHANGE, async || {
        let commit = commit_after(kubectl, now()).await?;
        ensure!(
            commit.connection > connection,
            "{old} is still the primary, and the Service cannot reach it"
        );
        Ok(())
    })
    .await?;
    drop(lock);
    pg.check("the primary's sidecar stays down").await?;
    ensure!(pg.topology.primary != old, "{old} is still the primary");
    Ok(())
}

/// A paused Patroni does not replace a primary that stops. All sidecars stay healthy, so only the leader Service shows the outage.
async fn nobody_is_primary(pg: &mut Postgres) -> Result<()> {
    pg.patronictl(&["pause", "--wait"]).await?;
    let stopped = now();
    let stop = ["pg_ctl", "stop", "--pgdata=/var/lib/postgresql/data", "--mode=fast"];
    pg.kubectl()
        .run(&[["exec", &pg.topology.primary, "-c", "postgres", "--"].as_slice(), &stop].concat())
        .await?;
    pg.cluster
        .until("Degraded for lack of an endpoint", |status| {
            let degraded = status.conditions.iter().find(|condition| condition.type_ == "Degraded");
            let has_reason =
                degraded.is_some_and(|found| found.status == "True" && found.reason == "NoLeaderEndpoint");
            ensure!(has_reason && status.phase == Some(Phase::Degraded), "{:?}: {degraded:?}", status.phase);
            Ok(())
        })
        .await?;
    let delay = now().saturating_sub(stopped);
    // Kubernetes' timestamps are rounded down to seconds.
    ensure!(delay >= NO_ENDPOINT - Duration::from_secs(1), "the cluster was Degraded after only {delay:.1?}");
    pg.patronictl(&["resume"]).await?;
    pg.check(&format!("no primary, and Degraded after {delay:.0?}")).await
}

//! Edits of examples/postgres that would take the primary first if the operator knew only the Raft leader.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use outrigger_resources::crd::Phase;
use outrigger_tests::wait;
use serde_json::json;

use super::postgres::database::{MISSING_IMAGE, Postgres, SCENARIO, WAITS_FOR_SWITCHOVER, follow_guide};
use super::postgres::rows::{commit_after, now};
use crate::containers::Containers;
use crate::kubectl::Kubectl;
use crate::subject::CHANGE;
use crate::{Outcome, World, claims, seen};

/// Longer than the leader key's TTL, so that a primary without its sidecar would have lost the key.
const PAST_THE_TTL: Duration = Duration::from_secs(35);

pub(crate) async fn run(world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    let mut pg = Postgres::deploy(world, kubectl, SCENARIO).await?;
    let result = async {
        bad_image_stops_at_a_standby(&mut pg).await?;
        let retention = json!({"whenScaled": "Delete"});
        pg.cluster.patch(&json!({"replicas": 5, "persistentVolumeClaimRetentionPolicy": retention})).await?;
        pg.check("3 → 5 pods").await?;
        rollout_fails_over_once(&mut pg).await?;
        scale_down_waits_for_the_primary(&mut pg).await
    }
    .await;
    pg.finish(result).await
}

async fn bad_image_stops_at_a_standby(pg: &mut Postgres) -> Result<()> {
    // The Raft follower with the highest ordinal.
    let primary = if pg.cluster.leader().await? == "pg-2" { "pg-1" } else { "pg-2" };
    let synchronous = pg.topology.pods().find(|pod| *pod != primary && **pod != pg.topology.primary);
    let synchronous = synchronous.context("there is no standby")?.clone();
    pg.arrange(primary, &synchronous).await?;
    let timeline = pg.topology.timeline;
    pg.cluster.patch(&json!({"sidecar": {"image": MISSING_IMAGE}})).await?;
    let patched = async || {
        let pods = Containers::of(pg.kubectl(), "pg").await?.0.into_iter();
        let patched: Vec<_> =
            pods.filter(|(_, pod)| pod.image == MISSING_IMAGE).map(|(name, _)| name).collect();
        ensure!(!patched.is_empty(), "no pod has the image");
        Ok(patched)
    };
    wait::until_ok("a pod with the missing image", CHANGE, patched).await?;
    commit_after(pg.kubectl(), now() + PAST_THE_TTL).await?;
    let (patched, phase) = (patched().await?, pg.cluster.status().await?.phase);
    ensure!(
        matches!(&patched[..], [pod] if pod != primary),
        "the primary is {primary}, and {patched:?} got the image"
    );
    ensure!(phase != Some(Phase::Healthy), "the phase is Healthy while {patched:?} has no sidecar");
    pg.cluster.patch(&json!({"sidecar": {"image": null}})).await?;
    pg.check(&format!("a missing image stops at the standby {}", patched.concat())).await?;
    ensure!(pg.topology.timeline == timeline, "there was a failover: {:?}", pg.topology);
    Ok(())
}

async fn rollout_fails_over_once(pg: &mut Postgres) -> Result<()> {
    let synchronous =
        if pg.topology.synchronous == "pg-4" { "pg-3" } else { &pg.topology.synchronous }.to_owned();
    pg.arrange("pg-4", &synchronous).await?;
    let (timeline, before) = (pg.topology.timeline, uids(pg).await?);
    pg.cluster.patch(&json!({"template": {"metadata": {"annotations": {"restarted-at": "1"}}}})).await?;
    pg.check("five pods are recreated").await?;
    let after = uids(pg).await?;
    ensure!(before.iter().all(|(pod, uid)| after.get(pod) != Some(uid)), "a pod was not recreated");
    let failovers = pg.topology.timeline - timeline;
    ensure!(failovers == 1, "the rollout caused {failovers} failovers");
    Ok(())
}

async fn scale_down_waits_for_the_primary(pg: &mut Postgres) -> Result<()> {
    pg.arrange("pg-4", "pg-3").await?;
    let before = uids(pg).await?;
    pg.cluster.patch(&json!({"replicas": 3})).await?;
    ensure_waits(pg, &before, "pg-4").await?;
    pg.patronictl(&["switchover", "--force"]).await?;
    ensure_waits(pg, &before, "pg-3").await?;
    follow_guide(pg.kubectl(), "Scale").await?;
    let (mut counts, kubectl) = (vec![5], pg.kubectl());
    wait::until_ok("three pods", CHANGE, async || {
        let size = kubectl.run(&["get", "statefulset/pg", "-o", "jsonpath={.spec.replicas}"]).await?;
        let (size, pods) = (size.parse::<usize>()?, uids(pg).await?.len());
        let pvcs = claims::field(kubectl, "pgdata-", "/metadata/deletionTimestamp").await?;
        if pvcs.values().filter(|deleted| deleted.is_empty()).count() < 5 && uids(pg).await?.len() > 3 {
            return Ok(Err(anyhow!("a PVC was deleted before the scale-down was over: {pvcs:?}")));
        }
        counts.push(size);
        ensure!(pods == 3, "there are {pods}");
        Ok(Ok(()))
    })
    .await??;
    counts.dedup();
    ensure!(counts == [5, 4, 3], "the StatefulSet had the sizes {counts:?}");
    pg.check("5 → 3 pods, after a switchover").await?;
    claims::until_all(pg.kubectl(), "pgdata-", 3, "/status/phase", "Bound").await
}

/// Checks that the status names the primary as the reason of a wait, and that no pod or PVC is deleted meanwhile.
async fn ensure_waits(pg: &Postgres, before: &BTreeMap<String, String>, primary: &str) -> Result<()> {
    pg.cluster
        .until(&format!("the wait for {primary}"), |status| {
            let mut waits = status.conditions.iter().filter(|found| found.reason == WAITS_FOR_SWITCHOVER);
            let is_named = waits.any(|found| found.message.contains(primary));
            ensure!(is_named && status.phase != Some(Phase::Healthy), "{status:?}");
            Ok(())
        })
        .await?;
    // Several reconciles pass.
    commit_after(pg.kubectl(), now() + Duration::from_secs(12)).await?;
    let left = uids(pg).await?;
    ensure!(left == *before, "with the primary on {primary}, the pods are {left:?}");
    let pvcs = claims::field(pg.kubectl(), "pgdata-", "/metadata/deletionTimestamp").await?;
    ensure!(pvcs.len() == before.len() && pvcs.values().all(String::is_empty), "a PVC was deleted: {pvcs:?}");
    seen(&format!("the scale-down waits while {primary} is the primary"));
    Ok(())
}

async fn uids(pg: &Postgres) -> Result<BTreeMap<String, String>> {
    Ok(Containers::of(pg.kubectl(), "pg").await?.0.into_iter().map(|(name, pod)| (name, pod.uid)).collect())
}

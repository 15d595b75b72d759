//! `kubectl outrigger recover` after two of three volumes are lost, with every participant interrupted.

use std::process::Stdio;

use anyhow::{Context, Result, bail, ensure};
use outrigger_resources::crd::RaftClusterStatus;
use outrigger_tests::wait;
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;

use super::learners::kill_operators;
use crate::kubectl::Kubectl;
use crate::subject::{CHANGE, Subject, manifest};
use crate::writer::Writer;
use crate::{Outcome, World, claims, seen};

const NAME: &str = "orders";
const PODS: [&str; 4] = ["orders-0", "orders-1", "orders-2", "orders-learners-0"];
const ROOT: &str = "--user=root:root-password";

pub(crate) async fn run(world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    let mut spec = claims::mounting(&["data"]);
    let more = [("learners".to_owned(), json!(1)), ("onRestore".to_owned(), json!({"keepAllKeys": true}))];
    spec.as_object_mut().context("no spec")?.extend(more);
    let orders = Subject::create(kubectl, NAME, &spec).await?;
    claims::write_names(kubectl, &PODS).await?;
    let writer = Writer::start(orders.service().await?)?;
    wait::until("a few writes", CHANGE, async || (writer.acknowledged() >= 200).then_some(())).await?;
    let proof = writer.finish().await?;
    etcdctl(kubectl, "orders-2", &["user", "add", "root", "--new-user-password=root-password"]).await?;
    etcdctl(kubectl, "orders-2", &["auth", "enable"]).await?;
    let (old, before) = (orders.status().await?, contents(kubectl, "orders-2", &[ROOT]).await?);
    let objects = kept_objects(kubectl).await?;
    refused(world, kubectl, &["recover", NAME, "--yes"], "nothing to recover").await?;

    for pod in ["orders-0", "orders-1"] {
        lose_volume(kubectl, pod).await?;
    }
    orders.told("QuorumLost").await?;
    refused(world, kubectl, &["recover", NAME], "not confirmed").await?;
    ensure!(orders.status().await?.recovery.is_none(), "a recovery was started without confirmation");
    seen("recover refuses a healthy cluster, and changes nothing without confirmation");

    interrupted(world, &orders).await?;
    kill_operators().await?;
    // kubectl reads the resourceVersion first, so a status update can come between its two requests.
    let replaced = wait::until_ok("a replace without a conflict", CHANGE, async || {
        let result =
            kubectl.try_run(&["replace", "-f", "-"], Some(&manifest(NAME, &spec).to_string())).await?;
        ensure!(!result.err.contains("(Conflict)"), "{}", result.err);
        anyhow::Ok(result)
    })
    .await?;
    ensure!(replaced.ok, "{}", replaced.err);
    let again = || world.plugin(kubectl, &["recover", NAME]);
    let (first, second) = tokio::try_join!(again(), again())?;
    ensure!(first.contains("Recovered") && second.contains("the data of orders-2"), "{first}{second}");
    seen(
        "the command and the operator are killed, and the manifest is replaced: two new runs follow it to its end",
    );

    let new = orders.ready().await?;
    ensure_replaced(&old, &new)?;
    ensure!((new.voters, new.ready_learners) == (3, Some(1)), "{new:?}");
    for pod in PODS {
        let after = contents(kubectl, pod, &[ROOT]).await?;
        ensure!(after.keys == before.keys, "{pod} has other keys than before");
        ensure!(
            after.revision > before.revision,
            "the revision went from {} to {}",
            before.revision,
            after.revision
        );
    }
    ensure!(contents(kubectl, "orders-0", &[]).await.is_err(), "auth is not enabled anymore");
    ensure!(kept_objects(kubectl).await? == objects, "a Service or a PVC was replaced");
    claims::ensure_names(kubectl, &PODS).await?;
    seen(
        "new cluster ID, same keys and users, higher revisions, same Services and application volumes; the learner has joined",
    );

    ensure_retired(&orders, "orders-2", &old).await?;
    orders.outrigger("orders-2", &["retired", "delete"]).await?;
    ensure!(
        orders.outrigger("orders-2", &["retired", "list"]).await?.is_empty(),
        "the old data is still there"
    );
    orders.was_told("Recovered").await?;
    seen("the old data was kept, and the printed command deletes it");
    Ok(Outcome::of(proof))
}

/// Confirms at the prompt, and kills the command once the operator has accepted the request.
async fn interrupted(world: &World, orders: &Subject) -> Result<()> {
    let mut command = Command::new(&world.plugin);
    command.args(["recover", NAME, "--namespace", orders.kubectl.namespace()]);
    command.stdin(Stdio::piped()).stdout(Stdio::null()).kill_on_drop(true);
    // It refuses if the survivor responds too late.
    for _ in 0..3 {
        let mut child = command.spawn()?;
        child.stdin.take().context("no stdin")?.write_all(b"orders\n").await?;
        let started = orders
            .until("the recovery's start", |status| status.recovery.as_ref().map(drop).context("none yet"));
        tokio::select! {
            started = started => return started.map(drop),
            _ = child.wait() => {}
        }
    }
    bail!("the command requested no recovery")
}

/// What a recovery must not replace.
async fn kept_objects(kubectl: &Kubectl) -> Result<Vec<String>> {
    let services = "jsonpath={range .items[*]}{.metadata.uid} {.spec.clusterIP} {end}";
    let mut kept = vec![kubectl.run(&["get", "services", "-o", services]).await?];
    for prefix in ["data-", "outrigger-data-orders-2"] {
        kept.extend(claims::field(kubectl, prefix, "/metadata/uid").await?.into_values());
    }
    Ok(kept)
}

/// All keys with their values and revisions.
pub(super) struct Contents {
    pub(super) keys: Value,
    pub(super) revision: i64,
}

pub(super) async fn contents(kubectl: &Kubectl, pod: &str, flags: &[&str]) -> Result<Contents> {
    let output = etcdctl(kubectl, pod, &[&["get", "", "--prefix", "-w", "json"], flags].concat()).await?;
    let response: Value = serde_json::from_str(&output)?;
    let revision = response.pointer("/header/revision").and_then(Value::as_i64).context("no revision")?;
    Ok(Contents { keys: response.get("kvs").cloned().context("there are no keys")?, revision })
}

pub(super) async fn etcdctl(kubectl: &Kubectl, pod: &str, args: &[&str]) -> Result<String> {
    kubectl
        .run(
            &[
                &["exec", pod, "-c", "app", "--", "/etcdctl", "--dial-timeout=30s", "--command-timeout=30s"],
                args,
            ]
            .concat(),
        )
        .await
}

pub(super) async fn lose_volume(kubectl: &Kubectl, pod: &str) -> Result<()> {
    kubectl.run(&["delete", "pvc", &format!("outrigger-data-{pod}"), "--wait=false"]).await?;
    kubectl.run(&["delete", "pod", pod, "--wait=false"]).await.map(drop)
}

/// Runs the plugin, which must fail with this text. It is repeated after other errors, because a busy member may respond too late.
pub(super) async fn refused(world: &World, kubectl: &Kubectl, args: &[&str], text: &str) -> Result<()> {
    let result = wait::until_ok(text, CHANGE, async || match world.plugin(kubectl, args).await {
        Err(error) if !error.to_string().contains(text) => Err(error),
        result => Ok(result),
    })
    .await?;
    ensure!(result.is_err(), "expected {text:?}: {result:?}");
    Ok(())
}

pub(super) fn ensure_replaced(old: &RaftClusterStatus, new: &RaftClusterStatus) -> Result<()> {
    ensure!(
        new.cluster_id.is_some() && new.cluster_id != old.cluster_id,
        "the cluster ID is {:?}",
        new.cluster_id
    );
    Ok(())
}

/// Checks that the pod's volume has the old cluster's WAL.
pub(super) async fn ensure_retired(cluster: &Subject, pod: &str, old: &RaftClusterStatus) -> Result<()> {
    let id = old.cluster_id.as_deref().context("no cluster ID")?;
    let listed = cluster.outrigger(pod, &["retired", "list"]).await?;
    ensure!(listed.trim() == format!("/var/lib/outrigger/data-{id}"), "{pod} has {listed:?}");
    let dump = cluster.outrigger(pod, &["wal", "dump", listed.trim()]).await?;
    ensure!(dump.contains(id), "the retired WAL of {pod} is not of cluster {id}");
    Ok(())
}

//! A recovery while an old member keeps running on a node that is cut off, and that returns afterwards.

use anyhow::{Context, Result, ensure};
use outrigger_tests::wait;
use serde_json::json;

use super::lost_node::{link, victim};
use super::recover::{contents, ensure_replaced, ensure_retired, etcdctl, lose_volume, refused};
use crate::kubectl::Kubectl;
use crate::subject::{CHANGE, Subject, ids};
use crate::{Outcome, World, claims, seen};

pub(crate) async fn run(world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    // Only the test cluster has an audit log, and links that can be cut.
    world.audit_log()?;
    let orders = Subject::create(kubectl, "orders", &json!({})).await?;
    let old = orders.status().await?;
    let members = ids(&old);
    let (absent, node) = victim(kubectl, members.keys()).await?;
    let mut others = members.keys().filter(|pod| **pod != absent);
    let (wiped, survivor) = others.next().zip(others.next()).context("too few members")?;
    etcdctl(kubectl, survivor, &["put", "order", "1"]).await?;
    let before = contents(kubectl, survivor, &[]).await?;
    let volume = claims::field(kubectl, &format!("outrigger-data-{absent}"), "/metadata/uid").await?;

    link("cut", &node).await?;
    let recovered = without(world, &orders, &absent, wiped).await;
    link("heal", &node).await?;
    recovered?;

    // The new sidecar cannot start until the kubelet has stopped the old one, which locks the data directory.
    orders
        .until("the returned pod's new member", |status| {
            let id = ids(status).remove(&absent).context("it does not respond")?;
            ensure!(members.get(&absent) != Some(&id), "the old member runs in the new pod");
            Ok(())
        })
        .await?;
    let new = orders.ready().await?;
    ensure_replaced(&old, &new)?;
    ensure!(new.voters == 3 && contents(kubectl, &absent, &[]).await?.keys == before.keys, "{new:?}");
    let same = claims::field(kubectl, &format!("outrigger-data-{absent}"), "/metadata/uid").await?;
    ensure!(same == volume, "the PVC of {absent} was replaced");
    ensure_retired(&orders, &absent, &old).await?;
    seen(&format!("{node} returns: {absent} sets its old data aside and joins the new cluster"));
    Ok(Outcome::default())
}

/// Recovers while the node of `absent` is cut off.
async fn without(world: &World, orders: &Subject, absent: &str, wiped: &str) -> Result<()> {
    let kubectl = &orders.kubectl;
    let uid = kubectl.run(&["get", "pod", absent, "-o", "jsonpath={.metadata.uid}"]).await?;
    ensure!(endpoints(kubectl).await?.contains(&uid), "{absent} is in no Service");
    lose_volume(kubectl, wiped).await?;
    orders.told("QuorumLost").await?;
    let advice = format!("bring back 1 of {absent}.");
    refused(world, kubectl, &["recover", "orders"], &advice).await?;
    seen("recover refuses while the silent voter's volume could restore the quorum");
    wait::until_ok("the wiped pod", CHANGE, async || orders.outrigger(wiped, &["status"]).await).await?;

    let output = world.plugin(kubectl, &["recover", "orders", "--lost", absent, "--yes"]).await?;
    ensure!(output.contains("Recovered") && output.contains("outrigger.dev/keep"), "{output}");
    ensure!(!endpoints(kubectl).await?.contains(&uid), "the old pod is still in a Service");
    wait::until_ok("a read through the Service", CHANGE, async || {
        let get = ["/busybox", "env", "ETCDCTL_ENDPOINTS=orders-client:2379", "/etcdctl", "get", "order"];
        let value = kubectl.run(&[&["exec", wiped, "-c", "app", "--"][..], &get].concat()).await?;
        ensure!(value == "order\n1\n", "{value:?}");
        anyhow::Ok(())
    })
    .await?;
    seen("with --lost it recovers: the old pod is in no EndpointSlice, and its PVC is kept");
    Ok(())
}

/// The UIDs of the pods behind all Services, ready or not.
async fn endpoints(kubectl: &Kubectl) -> Result<String> {
    kubectl.run(&["get", "endpointslices", "-o", "jsonpath={.items[*].endpoints[*].targetRef.uid}"]).await
}

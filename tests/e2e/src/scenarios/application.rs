//! The example of a state machine: collections are made all the time, while pods, a volume and the application's version change.

use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use outrigger_tests::example_app::{Callers, call, insist, look};
use outrigger_tests::wait;
use serde_json::Value;

use crate::kubectl::Kubectl;
use crate::pod_process::PodProcess;
use crate::subject::{CHANGE, Subject, condition};
use crate::{Outcome, World, seen};

/// The commands that an absent application misses: one a second for an hour.
const MISSED_COMMANDS: usize = 3_600;
/// How many callers send them.
const SENDERS: usize = 40;

/// The pods' addresses, which change.
type Hosts = Arc<Mutex<Vec<IpAddr>>>;

pub(crate) async fn run(_world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    let map = Subject { kubectl: kubectl.clone(), name: "map".to_owned() };
    kubectl.run(&["apply", "-f", "examples/shardmap/cluster.yaml"]).await?;
    map.ready().await?;
    let hosts: Hosts = Arc::default();
    let following = tokio::spawn(follow(kubectl.clone(), Arc::clone(&hosts)));
    wait::until("a state machine that knows its members", CHANGE, async || {
        create(&hosts, u64::MAX).await.is_ok().then_some(())
    })
    .await?;
    let creating = Arc::clone(&hosts);
    let callers = Callers::start(2, move |number| {
        let hosts = Arc::clone(&creating);
        async move { create(&hosts, number).await }
    });

    kubectl.run(&["delete", "pod", "map-1"]).await?;
    all_well(&map).await?;
    seen("a pod is deleted: its application has everything again");
    kubectl.run(&["delete", "persistentvolumeclaim", "outrigger-data-map-2", "--wait=false"]).await?;
    kubectl.run(&["delete", "pod", "map-2"]).await?;
    all_well(&map).await?;
    seen("a volume is lost: so has the application beside the new member");
    let version = r#"[{"op": "add", "path": "/spec/template/spec/containers/0/env/-", "value": {"name": "VERSION", "value": "2"}}]"#;
    kubectl.run(&["patch", "raftcluster/map", "--type=json", "-p", version]).await?;
    all_well(&map).await?;
    seen("another version of the application is rolled out");

    let mut made = callers.finish().await?;
    made.push(while_one_is_absent(&map, &hosts).await?);
    following.abort();
    for host in addresses(kubectl).await? {
        let collections: Value = serde_json::from_str(&look(host, "/").await?)?;
        let missing: Vec<_> = made.iter().filter(|name| collections.get(name.as_str()).is_none()).collect();
        ensure!(missing.is_empty(), "{host} lacks {missing:?}");
    }
    Ok(Outcome {
        notes: vec![format!("{} collections were made meanwhile, each once", made.len())],
        ..Outcome::default()
    })
}

/// The application of `map-2` is stopped until the commands that it lacks are dropped, and then catches up from a saved state.
///
/// Returns the collection that was made meanwhile.
async fn while_one_is_absent(map: &Subject, hosts: &Hosts) -> Result<String> {
    let process = PodProcess::find(&map.kubectl, "map-2", "/shardmap")
        .await?
        .context("this scenario stops a process, so it needs nodes on this machine: omit --context")?;
    let states_given = async || {
        let log = map.kubectl.run(&["logs", "map-2", "-c", "outrigger-sidecar"]).await?;
        anyhow::Ok(log.matches("the application gets a saved state").count())
    };
    let before = states_given().await?;
    process.signal("STOP").await?;
    map.until("an absent application, named, in a cluster that is Ready", |status| {
        let said = status.conditions.iter().find(|found| found.reason == "NotConnected");
        ensure!(said.is_some_and(|said| said.message.contains("map-2")), "{:?}", status.conditions);
        ensure!(condition(status, "Ready").is_some_and(|(holds, _)| holds), "{:?}", status.conditions);
        Ok(())
    })
    .await?;
    let made = create(hosts, u64::MAX - 1).await?;
    let host = *addresses(&map.kubectl).await?.first().context("no pod has an address")?;
    try_join_all((0..SENDERS).map(|sender| send_refused(host, sender))).await?;
    process.signal("CONT").await?;
    all_well(map).await?;
    ensure!(states_given().await? > before, "the commands that it lacked were not dropped");
    seen(&format!("an application is absent for {MISSED_COMMANDS} commands: it is named, and catches up"));
    Ok(made)
}

/// Sends one sender's share of the missed commands. Together they are larger than the log's 16 MiB, so the first ones must be dropped.
///
/// The state machine refuses a collection of 0 shards, which keeps the map small.
async fn send_refused(host: IpAddr, sender: usize) -> Result<()> {
    let path = format!("/{}", "x".repeat(5_000));
    for number in (sender..MISSED_COMMANDS).step_by(SENDERS) {
        wait::until_ok("a command that is applied", CHANGE, async || {
            let (status, said) = call(host, &path, (&format!("missed-{number}"), "0")).await?;
            ensure!(status == 409, "{status}: {said}");
            anyhow::Ok(())
        })
        .await?;
    }
    Ok(())
}

/// Makes a collection. Made twice, it would be refused because it exists, which nobody is told who repeats the request with its key.
async fn create(hosts: &Hosts, number: u64) -> Result<String> {
    let name = format!("c-{number}");
    loop {
        let now = hosts.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let made =
            tokio::time::timeout(Duration::from_secs(20), insist(&now, &format!("/{name}"), (&name, "3")))
                .await;
        if let Ok(made) = made {
            return made.map(|_| name);
        }
    }
}

async fn follow(kubectl: Kubectl, hosts: Hosts) {
    loop {
        // While no pod can be asked for, the last addresses may do.
        if let Ok(found) = addresses(&kubectl).await {
            *hosts.lock().unwrap_or_else(PoisonError::into_inner) = found;
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

async fn addresses(kubectl: &Kubectl) -> Result<Vec<IpAddr>> {
    let pods = kubectl.get(&["pods", "-l", "outrigger.dev/cluster=map"]).await?;
    let pods = pods.get("items").and_then(Value::as_array).context("no items")?;
    let address = |pod: &Value| pod.pointer("/status/podIP")?.as_str()?.parse().ok();
    Ok(pods.iter().filter_map(address).collect())
}

/// Waits until the cluster is as the spec says, and each application has every command.
async fn all_well(map: &Subject) -> Result<()> {
    map.until("applications that are up to date", |status| {
        let holds = |kind| condition(status, kind).is_some_and(|(holds, _)| holds);
        ensure!(holds("Ready") && status.ready_replicas == 3, "it is not ready");
        ensure!(!holds("StateMachineNotReady") && !holds("AppNotReady"), "{:?}", status.conditions);
        Ok(())
    })
    .await
    .map(drop)
}

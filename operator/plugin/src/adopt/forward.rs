//! The steps from the workload to the RaftCluster.
//!
//! Two programs never run at once: the new one waits for the last pass of the copy, and that waits until no pod has the old volume.

use std::time::Duration;

use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use kube::api::LogParams;
use outrigger_resources::cluster::build::{ADOPTING_ANNOTATION, CLUSTER_LABEL};
use outrigger_settings::files::Pass;
use serde_json::Value;
use tokio::time::Instant;

use super::namespace::{CLUSTER, Namespace, POD, Poll, REPLICA_SET, SERVICE};
use super::record::{Record, Stage};
use super::{Run, changes, fields, helper, refusal, transfer};
use crate::ask::transfer_time;
use crate::convert::{items, mounts, text};
use crate::errors::PluginError;
use crate::rollout::say;

/// After a pass with fewer changes, the program is stopped.
const SMALL_BYTES: u64 = 8 << 20;
/// A program without a readiness probe counts as ready until it crashes, so it must stay ready for this long.
const STEADY: Duration = Duration::from_secs(10);
/// A program that has exited this often is given up before the timeout.
const MAX_CRASHES: i64 = 3;

/// Keeps clients away from the new pods, and creates the cluster.
pub(super) async fn prepare(run: &Run<'_>, record: &Record, cluster: &Value) -> Result<(), PluginError> {
    let Run { namespace, workload } = run;
    namespace.edit(workload.kind, &workload.name, |it| changes::pause(it, true)).await?;
    for service in &record.services {
        namespace.edit(SERVICE, service.name(), |it| changes::narrow(it, &record.old_label)).await?;
    }
    namespace.create(CLUSTER, cluster).await.map(drop)
}

/// Takes the steps that are left.
pub(super) async fn go(run: &Run<'_>, mut record: Record) -> Result<(), PluginError> {
    let (Run { namespace, workload }, name) = (run, record.cluster.clone());
    if record.stage == Stage::Preparing {
        say(&format!("Waiting for the pods of {name}"));
        copy_roughly(run, &record).await?;
        let cluster = namespace.until(async || candidates(run, &record).await).await?;
        record.cluster_uid = Some(text(&cluster, "/metadata/uid").to_owned());
        record.advance(run, Stage::Stopping).await?;
    }
    if record.stage == Stage::Stopping {
        say(&format!("Stopping {workload}"));
        stop(run, &record).await?;
        let Pass { count, bytes, changed_bytes, revision } =
            transfer::run(run, &record, &["copy", "--last"]).await?;
        if revision > 0 {
            say(&format!(
                "Compared {count} entries with {bytes} bytes, and copied the last {changed_bytes} bytes"
            ));
        }
        say("Waiting for the program to become ready, and to stay so");
        await_program(run, &record).await?;
        record.advance(run, Stage::Adopted).await?;
    }
    record.needed_cluster(run).await?;
    namespace
        .edit(CLUSTER, &name, |it| fields::set(it, &fields::annotation(ADOPTING_ANNOTATION), Value::Null))
        .await?;
    helper::remove(run).await?;
    say(&format!("raftcluster.outrigger.dev/{name} has adopted {workload}"));
    say(&format!(
        "`kubectl outrigger adopt {workload} -n {} --manifests` prints what replaces it in your manifests. Delete it and the PVC {} once \
         you no longer need --undo.",
        namespace.name, record.claim
    ));
    Ok(())
}

/// The cluster, once one pod leads and waits for its files, and another one stands by.
async fn candidates(run: &Run<'_>, record: &Record) -> Result<Poll<Value>, PluginError> {
    let cluster = record.needed_cluster(run).await?;
    let is_waiting = !text(&cluster, "/status/singleton/files/blocked").is_empty();
    let has_standby = !items(&cluster, "/status/singleton/standbys").is_empty();
    Ok(if is_waiting && has_standby {
        Poll::Done(cluster)
    } else {
        Poll::Waiting(trouble("the new pods have not all started", &cluster))
    })
}

/// Copies until little is left, or the program writes as fast as the copy goes.
async fn copy_roughly(run: &Run<'_>, record: &Record) -> Result<(), PluginError> {
    run.namespace.until(async || candidates(run, record).await).await?;
    say(&format!("Copying the files of the PVC {}", record.claim));
    let mut previous = u64::MAX;
    loop {
        let Pass { bytes, changed_bytes, revision, .. } = transfer::run(run, record, &["copy"]).await?;
        say(&format!("Copied {changed_bytes} bytes"));
        // The first pass may be an interrupted run's second, and is the one that shows whether the new pod can use the files.
        if previous < u64::MAX && (changed_bytes < SMALL_BYTES || changed_bytes > previous / 2) {
            return Ok(());
        }
        previous = changed_bytes;
        let timeout = run.namespace.timeout.saturating_add(transfer_time(bytes));
        let is_loaded = async || {
            let cluster = record.needed_cluster(run).await?;
            let loaded = cluster.pointer("/status/singleton/files/revision").and_then(Value::as_i64);
            if let Some(warning) = items(&cluster, "/status/singleton/files/warnings").first() {
                return Err(refusal(format!("a new pod cannot use the files: {}", text(warning, ""))));
            }
            Ok(if loaded >= Some(revision) {
                Poll::Done(())
            } else {
                Poll::Waiting(trouble("the new pod has not got the files", &cluster))
            })
        };
        Namespace { timeout, ..run.namespace }.until(is_loaded).await?;
    }
}

/// Stops the old program for good, and points its Services to the new one.
async fn stop(run: &Run<'_>, record: &Record) -> Result<(), PluginError> {
    let (Run { namespace, workload }, cluster) = (run, record.needed_cluster(run).await?);
    namespace.change(workload.kind, &workload.name, |it| changes::stop(it, record)).await?;
    for service in &record.services {
        if service.is_recreated() {
            namespace.remove(SERVICE, &service.old).await?;
        }
        let switched =
            namespace.edit(SERVICE, service.name(), |it| changes::switch(it, service, &cluster)).await?;
        if switched.is_none() && service.is_recreated() {
            let mut new = changes::manifest(&service.old);
            fields::set(&mut new, "/spec", service.new.clone());
            changes::switch(&mut new, service, &cluster);
            namespace.create(SERVICE, &new).await?;
        }
    }
    namespace.until(async || is_stopped(run, record).await).await
}

async fn is_stopped(run: &Run<'_>, record: &Record) -> Result<Poll<()>, PluginError> {
    let source = run.live_workload().await?;
    let selector = changes::selector(&source);
    let sets = run.namespace.list(REPLICA_SET, &selector).await?;
    // A controller that has not seen its new spec may still create a pod, so the pods are listed afterwards.
    let mut controllers = sets.iter().filter(|set| changes::is_owned_by(set, &source)).chain([&source]);
    if !controllers.all(|it| changes::is_observed(it) && it.pointer("/spec/replicas") == Some(&0.into())) {
        return Ok(Poll::Waiting(format!("{} is not scaled down", run.workload)));
    }
    // A namespace may have many pods, so all are listed only when the workload's own are gone.
    for selector in [selector.as_str(), ""] {
        let pods = run.namespace.list(POD, selector).await?;
        if let Some(pod) =
            pods.iter().find(|it| changes::may_run(it) && mounts(it, &record.claim) && !helper::is_helper(it))
        {
            return Ok(Poll::Waiting(format!(
                "the pod {} still has the PVC {}",
                text(pod, "/metadata/name"),
                record.claim
            )));
        }
    }
    Ok(Poll::Done(()))
}

async fn await_program(run: &Run<'_>, record: &Record) -> Result<(), PluginError> {
    let ((earlier_crashes, _), mut ready) = (crashes(run, record).await?, None);
    let is_steady = async || {
        let cluster = record.needed_cluster(run).await?;
        let (count, pod) = crashes(run, record).await?;
        if count - earlier_crashes >= MAX_CRASHES {
            return Err(refusal(format!("the program keeps exiting{}", last_log(run, record, &pod).await)));
        }
        let this_run =
            cluster.pointer("/status/singleton/token").and_then(Value::as_i64).map(|token| (token, count));
        let is_ready = text(&cluster, "/status/singleton/state") == "Ready";
        ready = ready
            .filter(|(earlier, _)| *earlier == this_run)
            .or(Some((this_run, Instant::now())))
            .filter(|_| is_ready);
        let is_done = ready.is_some_and(|(_, since)| since.elapsed() >= STEADY);
        Ok(if is_done {
            Poll::Done(())
        } else {
            Poll::Waiting(trouble("the program is not ready", &cluster))
        })
    };
    Namespace { timeout: run.namespace.timeout.saturating_add(STEADY), ..run.namespace }
        .until(is_steady)
        .await
}

/// How often the program's containers have restarted, and the pod with the most. The cluster's status can miss a short run.
async fn crashes(run: &Run<'_>, record: &Record) -> Result<(i64, String), PluginError> {
    let pods = run.namespace.list(POD, &format!("{CLUSTER_LABEL}={}", record.cluster)).await?;
    let restarts = |pod: &Value| {
        let program =
            items(pod, "/status/containerStatuses").iter().find(|it| text(it, "/name") == record.container);
        program.and_then(|it| it.get("restartCount")?.as_i64()).unwrap_or(0)
    };
    let most = pods.iter().max_by_key(|pod| restarts(pod)).map_or("", |pod| text(pod, "/metadata/name"));
    Ok((pods.iter().map(restarts).sum(), most.to_owned()))
}

/// Going back deletes the pods, and their logs with them.
async fn last_log(run: &Run<'_>, record: &Record, pod: &str) -> String {
    let pods = Api::<Pod>::namespaced(run.namespace.client.clone(), run.namespace.name);
    let mut logs = String::new();
    // The kubelet keeps one ended container. Which of the two that is depends on the moment.
    for previous in [true, false] {
        let how = LogParams {
            container: Some(record.container.clone()),
            tail_lines: Some(10),
            previous,
            ..LogParams::default()
        };
        logs.extend(pods.logs(pod, &how).await.ok().filter(|log| !log.starts_with("unable to retrieve")));
    }
    format!(". Its log ends with:\n{}", logs.trim_end())
}

/// Adds what the status says, because going back deletes that.
fn trouble(what: &str, cluster: &Value) -> String {
    let ready = items(cluster, "/status/conditions").iter().find(|it| text(it, "/type") == "Ready");
    format!("{what}: {}", ready.map_or("the operator has not written a status", |it| text(it, "/message")))
}

//! Runs one step of the transfer in the helper pod, and carries its connection to a member.
//!
//! So the cluster opens no port to that pod, only somebody who may run commands in both can move the files, and a step ends with this
//! process.

use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use kube::api::AttachParams;
use outrigger_resources::cluster::build::{ARBITER_LABEL, CLUSTER_LABEL, SIDECAR};
use outrigger_settings::files::{Pass, STOP_POD};
use outrigger_text::{Progress, error_chain};
use serde_json::Value;
use tokio::io::{
    AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader,
};

use super::namespace::{POD, Poll};
use super::record::Record;
use super::{Run, helper, refusal};
use crate::ask::PROGRAM;
use crate::convert::{items, text};
use crate::errors::PluginError;
use crate::rollout::say;

const BUFFER_BYTES: usize = 1 << 20;
/// A broken connection or a restarted member must not end an adoption.
const ATTEMPTS: usize = 3;

/// `step` is a subcommand of `outrigger adopt-hook`, with its own flags.
pub(super) async fn run(run: &Run<'_>, record: &Record, step: &[&str]) -> Result<Pass, PluginError> {
    let mut attempt = 0;
    loop {
        let cluster = record.needed_cluster(run).await?;
        let member = run.namespace.until(async || member(run, &cluster, attempt).await).await?;
        helper::ensure(run, record, text(sidecar(&member, "/spec/initContainers"), "/image")).await?;
        let owner = text(&cluster, "/status/singleton/filesOwner");
        let mut command = Vec::from_iter(
            [&[helper::COPY, "adopt-hook"], step, &[helper::FILES]].concat().into_iter().map(str::to_owned),
        );
        command.extend([format!("--scratch={}", helper::SCRATCH), format!("--owner={owner}")]);
        command.extend(
            items(&cluster, "/spec/singleton/files/ignore")
                .iter()
                .map(|it| format!("--ignore={}", text(it, ""))),
        );
        attempt += 1;
        match carry(run, record, text(&member, "/metadata/name"), command).await {
            Err(error) if attempt < ATTEMPTS => {
                say(&format!("Trying again, because {}", error_chain(&error)))
            }
            done => return done,
        }
    }
}

/// A pod whose member is ready. Each attempt takes another one.
async fn member(run: &Run<'_>, cluster: &Value, attempt: usize) -> Result<Poll<Value>, PluginError> {
    let (cluster, active) = (text(cluster, "/metadata/name"), text(cluster, "/status/singleton/pod"));
    let mut pods = run.namespace.list(POD, &format!("{CLUSTER_LABEL}={cluster},!{ARBITER_LABEL}")).await?;
    pods.retain(|pod| sidecar(pod, "/status/initContainerStatuses").get("ready") == Some(&Value::Bool(true)));
    // Going back deletes the program's pod.
    pods.sort_by_key(|pod| {
        (pod.pointer("/metadata/deletionTimestamp").is_some(), text(pod, "/metadata/name") == active)
    });
    let waiting =
        || Poll::Waiting(format!("no member is ready: `kubectl outrigger status {cluster}` says why"));
    Ok(pods.into_iter().cycle().nth(attempt).map_or_else(waiting, Poll::Done))
}

fn sidecar<'a>(pod: &'a Value, list: &str) -> &'a Value {
    items(pod, list).iter().find(|it| text(it, "/name") == SIDECAR).unwrap_or(&Value::Null)
}

async fn carry(
    run: &Run<'_>,
    record: &Record,
    member: &str,
    command: Vec<String>,
) -> Result<Pass, PluginError> {
    let (pods, own) =
        (Api::<Pod>::namespaced(run.namespace.client.clone(), run.namespace.name), run.workload.own_name());
    let exec = async |pod: &str, container: &str, command: Vec<String>| {
        let how = AttachParams::default().container(container).stdin(true).stdout(true).stderr(true);
        let how = how.max_stdin_buf_size(BUFFER_BYTES).max_stdout_buf_size(BUFFER_BYTES);
        let mut process =
            pods.exec(pod, command, &how).await.map_err(|error| PluginError::of_exec(pod, &error))?;
        let streams = process.stdin().zip(process.stdout()).zip(process.stderr());
        let ((input, output), errors) =
            streams.ok_or_else(|| refusal(format!("a command in {pod} has no streams")))?;
        Ok::<_, PluginError>((process, input, output, errors))
    };
    let connect = [PROGRAM, "adopt-hook", "connect"].map(str::to_owned).into();
    let ((near, to_helper, from_helper, report), (far, to_member, from_member, mut complaint)) =
        tokio::try_join!(exec(&own, helper::CONTAINER, command), exec(member, SIDECAR, connect))?;
    let (progress, mut refused) = (Progress::start("Transferring"), String::new());
    let forward = async {
        let (..) = tokio::join!(
            pump(from_helper, to_member, &progress),
            pump(from_member, to_helper, &progress),
            complaint.read_to_string(&mut refused)
        );
        std::future::pending().await
    };
    // The helper's standard error ends when it does.
    let read = tokio::select! {
        read = follow(run, report, &record.cluster) => read,
        never = forward => never,
    };
    near.abort();
    far.abort();
    let last = read?;
    serde_json::from_str(&last).map_err(|_| {
        let words = [last.as_str(), refused.trim()].map(|it| it.strip_prefix("outrigger: ").unwrap_or(it));
        let said = words.join(if refused.is_empty() { "" } else { "; " });
        refusal(format!("in the pod {own}, {}", said.replace("(--quota-bytes)", "with --size")))
    })
}

/// Does what the helper asks for, and returns its last line.
async fn follow(run: &Run<'_>, report: impl AsyncRead + Unpin, cluster: &str) -> Result<String, PluginError> {
    let (mut lines, mut last) = (BufReader::new(report).lines(), "the connection has ended early".to_owned());
    while let Ok(Some(line)) = lines.next_line().await {
        let Some(name) = line.strip_prefix(STOP_POD) else {
            last = line;
            continue;
        };
        say(&format!("Stopping the program in the pod {name}"));
        let members = run.namespace.list(POD, &format!("{CLUSTER_LABEL}={cluster}")).await?;
        if let Some(pod) = members.iter().find(|pod| text(pod, "/metadata/name") == name) {
            run.namespace.delete(POD, pod).await?;
        }
    }
    Ok(last)
}

/// Ends the other side's input when this one's output ends, or either breaks. The helper then says what is missing.
async fn pump(mut from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin, progress: &Progress) {
    let mut chunk = Vec::with_capacity(BUFFER_BYTES);
    while from.read_buf(&mut chunk).await.is_ok_and(|count| count > 0) && to.write_all(&chunk).await.is_ok() {
        progress.add(chunk.len());
        chunk.clear();
    }
    to.shutdown().await.ok();
}

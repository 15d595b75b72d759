//! A keyspace far beyond the memory limit is exported, restored, and then sent to clients that do not read.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use futures::{StreamExt as _, stream};
use outrigger_etcd_file as etcd_file;
use outrigger_proto::etcdserverpb as pb;
use outrigger_proto::etcdserverpb::kv_client::KvClient;
use outrigger_proto::etcdserverpb::watch_client::WatchClient;
use outrigger_proto::etcdserverpb::watch_request::RequestUnion;
use outrigger_proto::v1::RestoreRequest;
use outrigger_tests::attacks::{peak_bytes, report};
use outrigger_tests::binaries;
use outrigger_tests::cluster::{Cluster, STEP};
use outrigger_tests::process::Spec;
use tonic::transport::Channel;

use crate::cgroup::Limited;
use crate::scale::scaled;

const LIMIT_BYTES: u64 = 128 << 20;
const VALUE_BYTES: usize = 1400 << 10;

fn keys() -> u8 {
    scaled(180, 100)
}

fn key(number: u8) -> Bytes {
    vec![b'k', number].into()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn values_beyond_the_limit_are_exported_restored_and_sent_to_stalled_watchers() -> Result<()> {
    let cgroups = [Limited::new(LIMIT_BYTES)?, Limited::new(LIMIT_BYTES)?];
    // Not the system's temporary directory: a tmpfs would count as memory.
    let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR"))?;
    let mut cluster = Cluster::prepare(&binaries::outrigger()?, folder.path(), 1).await?;
    // The export then finds the values in the WAL, and in no value file that a snapshot lists.
    cluster.extra_flags.push(format!("--snapshot-every-bytes={}", 1 << 30));
    let file = folder.path().join("backup.db");
    let outcome = async {
        export(&mut cluster, &cgroups, &file).await.context("exporting")?;
        restore(&mut cluster, &cgroups, &file).await.context("restoring")?;
        stall(&mut cluster).await.context("stalling")
    };
    let outcome = outcome.await;
    for cgroup in &cgroups {
        cgroup.check_no_oom_kill().with_context(|| format!("{outcome:?}"))?;
    }
    outcome
}

async fn connect(cluster: &Cluster, window_bytes: Option<u32>) -> Result<Channel> {
    let endpoint = Channel::from_shared(format!("http://{}", cluster.member(0)?.client()))?;
    Ok(endpoint.timeout(STEP).initial_stream_window_size(window_bytes).connect().await?)
}

async fn run(cgroup: &Limited, spec: Spec) -> Result<()> {
    let mut process = cgroup.spawn(spec)?;
    ensure!(process.ended(STEP).await?.success(), "{}", process.log_tail(20));
    Ok(())
}

fn snapshot_command(cluster: &Cluster, file: &Path) -> Spec {
    Spec::new("snapshot", &cluster.program, file.with_extension("log")).argument("snapshot")
}

fn report_peak(cluster: &mut Cluster, what: &str) -> Result<()> {
    let peak = peak_bytes(cluster)?.pop().context("no member")?;
    report(&format!("{what}; peak RSS {} MiB", peak >> 20))
}

async fn export(cluster: &mut Cluster, [member, command]: &[Limited; 2], file: &Path) -> Result<()> {
    member.spawn_member(cluster, 0)?;
    cluster.found_and_form().await?;
    let mut kv = KvClient::new(connect(cluster, None).await?);
    for number in 0..keys() {
        let value = vec![number; VALUE_BYTES].into();
        kv.put(pb::PutRequest { key: key(number), value, ..Default::default() }).await?;
    }
    cluster.kill(0)?;
    run(command, snapshot_command(cluster, file).flag("export", &cluster.member(0)?.data).argument(file))
        .await
}

async fn restore(cluster: &mut Cluster, [member, command]: &[Limited; 2], file: &Path) -> Result<()> {
    std::fs::remove_dir_all(&cluster.member(0)?.data)?;
    member.spawn_member(cluster, 0)?;
    let founding = cluster.founding().await?;
    let stage = snapshot_command(cluster, file).flag("stage", file).flag("--timeout", "1m");
    run(command, stage.flag("--admin-endpoint", cluster.member(0)?.peer().to_string())).await?;
    let (cluster_id, sha256) = (founding.cluster_id, etcd_file::sha256(file)?.0.to_vec().into());
    let request = RestoreRequest { founding: Some(founding), sha256, ..RestoreRequest::default() };
    let found = async || Ok(cluster.member(0)?.admin()?.restore(request.clone()).await?);
    cluster.seen("the bootstrap", found).await?;
    cluster.configured(1).await?;
    cluster.form(cluster_id).await?;
    cluster.serving().await?;
    let mut kv = KvClient::new(connect(cluster, None).await?);
    for number in 0..keys() {
        let found = kv.range(pb::RangeRequest { key: key(number), ..Default::default() }).await?.into_inner();
        let value = found.kvs.first().map(|pair| &pair.value[..]);
        ensure!(value == Some(&vec![number; VALUE_BYTES][..]), "key {number} differs");
    }
    report_peak(cluster, "restored")
}

/// Deletes all keys while each has a watcher that wants its previous value and does not read it yet.
async fn stall(cluster: &mut Cluster) -> Result<()> {
    let (mut watch, mut streams) = (WatchClient::new(connect(cluster, Some(16 << 10)).await?), Vec::new());
    for number in 0..keys() {
        let create = pb::WatchCreateRequest { key: key(number), prev_kv: true, ..Default::default() };
        let request = pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let mut responses = watch.watch(stream::iter([request]).chain(stream::pending())).await?.into_inner();
        ensure!(responses.message().await?.is_some_and(|response| response.created), "no watcher");
        streams.push(responses);
    }
    let all = pb::DeleteRangeRequest { key: "k".into(), range_end: "l".into(), prev_kv: false };
    KvClient::new(connect(cluster, None).await?).delete_range(all).await?;
    for (number, responses) in (0..keys()).zip(&mut streams) {
        let response = tokio::time::timeout(STEP, responses.message()).await??.context("the stream ended")?;
        let previous = response.events.first().and_then(|event| event.prev_kv.as_ref());
        ensure!(
            previous.is_some_and(|pair| pair.value == vec![number; VALUE_BYTES]),
            "event {number} differs"
        );
    }
    let member = cluster.member(0)?;
    let counted = async || {
        let size = member.metric("outrigger_value_files_size_bytes").await?;
        ensure!(size >= u64::from(keys()) * VALUE_BYTES as u64, "value files of {size} bytes");
        ensure!(member.metric("outrigger_value_file_reads_total").await? >= keys().into(), "too few reads");
        Ok(())
    };
    cluster.seen("the metrics of the value files", counted).await?;
    report_peak(cluster, "sent to stalled watchers")
}

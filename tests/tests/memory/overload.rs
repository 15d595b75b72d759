//! Three members with 10,000 small keys survive every kind of overload in 128 MiB each.

use anyhow::{Context, Result, ensure};
use futures::{StreamExt as _, stream};
use outrigger_tests::attacks::{
    Overload, WITHIN, allow_many_files, events, fill, peak_bytes, put, report, watch,
};
use outrigger_tests::binaries;
use outrigger_tests::cluster::{Cluster, ClusterMember};
use outrigger_tests::etcd_wire::Client;
use outrigger_tests::wait::until;
use tokio::task::JoinSet;
use tonic::Code;

use crate::cgroup::Limited;
use crate::scale::scaled;

const LIMIT_BYTES: u64 = 128 << 20;
const UNKNOWN_OUTCOME: &str = "etcdserver: request timed out, possibly due to previous leader failure";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_survive_overload_in_128_mib() -> Result<()> {
    allow_many_files()?;
    let cgroups = [Limited::new(LIMIT_BYTES)?, Limited::new(LIMIT_BYTES)?, Limited::new(LIMIT_BYTES)?];
    let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR"))?;
    let mut cluster = Cluster::prepare(&binaries::outrigger()?, folder.path(), 3).await?;
    for (place, cgroup) in cgroups.iter().enumerate() {
        cgroup.spawn_member(&mut cluster, place)?;
    }
    let outcome = overload(&mut cluster).await;
    for cgroup in &cgroups {
        cgroup.check_no_oom_kill().with_context(|| format!("{outcome:?}"))?;
    }
    let processes = cluster.members.iter().filter_map(|member| member.process.as_ref());
    outcome.with_context(|| processes.map(|process| process.log_tail(8)).collect::<Vec<_>>().join("\n"))
}

async fn overload(cluster: &mut Cluster) -> Result<()> {
    cluster.found_and_form().await?;
    let leader = cluster.leader().await?;
    fill(&cluster.member(leader)?.etcd()?, 10_000).await?;
    survived(cluster, "10,000 keys").await?;
    for place in [leader, (leader + 1) % 3].into_iter().take(scaled(2, 1)) {
        let mut application = cluster.member(place)?.etcd()?;
        application.probe().await?;
        let mut overload = Overload::scaled(cluster.member(place)?, scaled(10, 1)).await?;
        application.put(put("other".to_owned(), 1), WITHIN).await?;
        overload.answered().await;
        drop(overload);
        survived(cluster, "unread responses, unfinished requests and idle connections").await?;
        stalled_watchers(cluster, place).await?;
        survived(cluster, "stalled watchers").await?;
    }
    for (writers, value_bytes) in [(100, 1_400_000), (1500, 30_000)] {
        flood(cluster, writers, value_bytes, scaled(5, 1)).await?;
        survived(cluster, &format!("{writers} writers of {value_bytes} bytes")).await?;
    }
    let limit = cluster.member(leader)?.metric("outrigger_memory_limit_bytes").await?;
    ensure!(limit == LIMIT_BYTES, "the member found a limit of {limit} bytes");
    Ok(())
}

async fn survived(cluster: &mut Cluster, what: &str) -> Result<()> {
    cluster.serving().await.with_context(|| format!("after {what}"))?;
    let peaks: Vec<u64> = peak_bytes(cluster)?.iter().map(|bytes| bytes >> 20).collect();
    report(&format!("peak RSS after {what}: {peaks:?} MiB"))
}

/// Opens as many watch streams as the member accepts, none of which is read, and writes large values that they all watch.
async fn stalled_watchers(cluster: &Cluster, place: usize) -> Result<()> {
    let puts = scaled(50, 10);
    let member = cluster.member(place)?;
    let mut writer = member.etcd()?;
    let reader = tokio::spawn(events(watch(writer.clone()).await?, puts));
    let connections = (0..400).map(|_| Client::with_window(member.client(), 16 << 10));
    let connections = connections.collect::<Result<Vec<_>, _>>()?;
    let opening = stream::iter(connections.into_iter().cycle().take(scaled(4000, 1000)))
        .map(watch)
        .buffer_unordered(32);
    let (held, refused): (Vec<_>, Vec<_>) =
        opening.collect::<Vec<_>>().await.into_iter().partition(Result::is_ok);
    ensure!(held.len() >= 500 && !refused.is_empty(), "{} streams were accepted", held.len());
    for number in 0..puts {
        writer.put(put(format!("kz{number}"), 1 << 20), WITHIN).await?;
    }
    reader.await?
}

/// The outcomes of one writer's puts. Rejected puts are not counted.
#[derive(Default)]
struct Puts {
    /// The member that they were sent to.
    place: usize,
    written: usize,
    unknown: usize,
}

/// Writes through all members faster than they can commit. Every put succeeds or is rejected as too many, unless its member installs a
/// snapshot: the quorum does not wait for the slower follower, and a snapshot does not say which pending writes it contains.
async fn flood(cluster: &Cluster, writers: usize, value_bytes: usize, rounds: usize) -> Result<()> {
    let installed_before: Vec<usize> = cluster.members.iter().map(installed_snapshots).collect();
    let mut tasks = JoinSet::new();
    // Few connections: those of the stalled watchers may still be open, and a full port would evict new ones.
    let clients =
        cluster.members.iter().cycle().take(60).map(ClusterMember::etcd).collect::<Result<Vec<_>>>()?;
    for (number, mut client) in clients.into_iter().cycle().take(writers).enumerate() {
        let request = put(format!("flood{number}"), value_bytes);
        let mut puts = Puts { place: number % cluster.members.len(), ..Puts::default() };
        tasks.spawn(async move {
            for _ in 0..rounds {
                match client.put(request.clone(), WITHIN).await {
                    Ok(_) => puts.written += 1,
                    Err(status) if status.message() == UNKNOWN_OUTCOME => puts.unknown += 1,
                    Err(status) => ensure!(status.code() == Code::ResourceExhausted, "{status}"),
                }
            }
            Ok(puts)
        });
    }
    let all = tasks.join_all().await.into_iter().collect::<Result<Vec<_>>>()?;
    ensure!(all.iter().any(|puts| puts.written > 0), "every put was rejected");
    for (place, (member, before)) in cluster.members.iter().zip(installed_before).enumerate() {
        let unknown: usize = all.iter().filter(|puts| puts.place == place).map(|puts| puts.unknown).sum();
        if unknown > 0 {
            let what = format!("a snapshot that explains {unknown} unknown outcomes on member {place}");
            until(&what, WITHIN, async || (installed_snapshots(member) > before).then_some(())).await?;
            report(&what)?;
        }
    }
    Ok(())
}

fn installed_snapshots(member: &ClusterMember) -> usize {
    member.process.as_ref().map_or(0, |process| process.log().matches("snapshot installed").count())
}

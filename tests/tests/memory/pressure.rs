//! A keyspace that would outgrow the memory limit of one follower. The other members have no limit.

use anyhow::{Context, Result, bail, ensure};
use futures::{StreamExt, stream};
use outrigger_tests::attacks::{WITHIN, peak_bytes, report};
use outrigger_tests::binaries;
use outrigger_tests::cluster::Cluster;
use outrigger_tests::etcd_wire::{DeleteRangeRequest, RangeRequest, WatchCreateRequest, WatchRequest};
use tonic::Status;

use crate::cgroup::Limited;
use crate::scale::scaled;
use crate::writes::{NO_COMPACTION, SMALL_FILES, Shape, TIMED_OUT, caught_up, delete_and_compact};

const LIMIT_BYTES: usize = 128 << 20;
const LIMITED: usize = 2;
const BATCH: usize = 128;
const LONG_KEYS: Shape = Shape { key_bytes: 2000, value_bytes: 60, lease: 0 };
const SHORT_KEYS: Shape = Shape { key_bytes: 24, value_bytes: 0, lease: 0 };

async fn with_cluster(
    limit_bytes: usize,
    flags: &[&str],
    exercise: impl AsyncFnOnce(&mut Cluster, &Limited) -> Result<()>,
) -> Result<()> {
    let cgroup = Limited::new(limit_bytes as u64)?;
    // Not the system's temporary directory: a tmpfs would count as memory.
    let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR"))?;
    let mut cluster = Cluster::prepare(&binaries::outrigger()?, folder.path(), 3).await?;
    cluster.extra_flags = flags.iter().map(ToString::to_string).collect();
    cluster.spawn(0)?;
    cluster.spawn(1)?;
    cgroup.spawn_member(&mut cluster, LIMITED)?;
    cluster.found_and_form().await?;
    let outcome = exercise(&mut cluster, &cgroup).await;
    cgroup.check_no_oom_kill().with_context(|| format!("{outcome:?}"))?;
    outcome
}

/// Writes `keys` keys over and over through the other follower, until a write is refused or more than the limit is written.
async fn fill(cluster: &Cluster, cgroup: &Limited, shape: Shape, keys: usize) -> Result<Option<Status>> {
    let mut client = cluster.member(1)?.etcd()?;
    let limit_bytes = usize::try_from(cgroup.limit_bytes)?;
    for first in (0..scaled(2 * limit_bytes, limit_bytes / 8 * 9) / (shape.key_bytes + 140)).step_by(BATCH) {
        let batch = (first..first + BATCH).map(|number| format!("k{:09}", number % keys));
        if let Some(refusal) = shape.write(&mut client, batch).await? {
            return Ok(Some(refusal));
        }
    }
    Ok(None)
}

async fn has_all_history(cluster: &Cluster) -> Result<bool> {
    let request = RangeRequest { key: "k".into(), revision: 1, ..RangeRequest::default() };
    match cluster.member(0)?.etcd()?.range(request, WITHIN).await {
        Err(status) if status.code() == tonic::Code::OutOfRange => Ok(false),
        response => Ok(response.map(|_| true)?),
    }
}

async fn restart(cluster: &mut Cluster, cgroup: &Limited) -> Result<()> {
    caught_up(cluster, LIMITED).await?;
    let peak_mib = peak_bytes(cluster)?.get(LIMITED).context("no process")? >> 20;
    let keyspace_mib = cluster.status(LIMITED).await?.keyspace_memory_bytes >> 20;
    report(&format!("restart with a keyspace of {keyspace_mib} MiB; peak RSS was {peak_mib} MiB"))?;
    cluster.kill(LIMITED)?;
    cgroup.spawn_member(cluster, LIMITED)?;
    caught_up(cluster, LIMITED).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn history_is_compacted_early_and_its_wal_is_replayed_within_the_limit() -> Result<()> {
    with_cluster(LIMIT_BYTES, &["--snapshot-every-bytes=1GiB"], async |cluster, cgroup| {
        // A writer may outrun a compaction, but the refusal then ends by itself.
        for _ in 0..4 {
            if fill(cluster, cgroup, Shape { key_bytes: scaled(1000, 4000), ..LONG_KEYS }, BATCH)
                .await?
                .is_none()
            {
                break;
            }
            report("a write was refused")?;
            cluster.put(1, "probe", "").await?;
        }
        ensure!(!has_all_history(cluster).await?, "nothing was compacted");
        restart(cluster, cgroup).await
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_compaction_growth_is_refused_and_a_member_at_the_bound_installs_a_snapshot() -> Result<()> {
    with_cluster(LIMIT_BYTES, &[&SMALL_FILES[..], &[NO_COMPACTION]].concat(), async |cluster, cgroup| {
        let refusal = fill(cluster, cgroup, LONG_KEYS, BATCH).await?.context("no write was refused")?;
        let remedy = refusal.metadata().get("outrigger-remedy").context("no remedy")?.to_str()?;
        let limited = cluster.status(LIMITED).await?;
        ensure!(remedy.contains(&format!("{:016x}", limited.member_id)), "{remedy}");
        let leader = cluster.leader().await?;
        let full =
            cluster.until(leader, "the cause", |now| now.writes_refused.contains("memory limit")).await?;
        ensure!(
            has_all_history(cluster).await? && full.keyspace_memory_bytes > LIMIT_BYTES as u64 / 3,
            "{full:?}"
        );
        restart(cluster, cgroup).await?;

        let last = cluster.status(LIMITED).await?.last_index;
        cluster.kill(LIMITED)?;
        release_log(cluster, last).await?;
        cgroup.spawn_member(cluster, LIMITED)?;
        cluster.until(LIMITED, "an installed snapshot", |now| now.applied_index > last).await?;
        restart(cluster, cgroup).await?;

        delete_and_compact(&mut cluster.member(LIMITED)?.etcd()?, "k", "l").await?;
        cluster.put(LIMITED, "probe", "").await
    })
    .await
}

/// Deletes a long key that does not exist, which lengthens only the log, until the leader has dropped the entry after `last`.
async fn release_log(cluster: &Cluster, last: u64) -> Result<()> {
    let leader = cluster.member(cluster.leader().await?)?;
    let request = DeleteRangeRequest { key: vec![1; 1 << 20].into(), ..<_>::default() };
    for _ in 0..500 {
        leader.etcd()?.delete(request.clone(), WITHIN).await?;
        if leader.status().await?.first_index > last + 2 {
            return Ok(());
        }
    }
    bail!("the leader still has entry {last}")
}

/// Fills the limited member until a write is refused, and has `delete` remove all keys while the member has a watcher.
async fn delete_at_the_bound(
    cluster: &mut Cluster,
    cgroup: &Limited,
    shape: Shape,
    delete: impl AsyncFnOnce(&Cluster) -> Result<()>,
) -> Result<()> {
    fill(cluster, cgroup, shape, usize::MAX).await?.context("no write was refused")?;
    caught_up(cluster, LIMITED).await?;
    report(&format!("refused at {} keys", cluster.status(LIMITED).await?.keys))?;
    let create = Some(WatchCreateRequest { key: "probe".into(), ..WatchCreateRequest::default() });
    let requests = stream::iter([WatchRequest { create }]).chain(stream::pending());
    let mut watch = cluster.member(LIMITED)?.etcd()?.watch(requests).await?;
    watch.message().await?;
    delete(cluster).await?;
    cluster.put(LIMITED, "probe", "").await?;
    restart(cluster, cgroup).await
}

fn number_after(text: &str, words: &str) -> Result<u64> {
    let number = text.split_once(words).and_then(|(_, rest)| rest.split(' ').next()?.parse().ok());
    number.with_context(|| format!("no number after {words:?} in: {text}"))
}

/// Fails unless a delete of all keys is refused, and batches of the size that the refusal advises then remove them.
async fn delete_in_batches(cluster: &Cluster) -> Result<()> {
    let keys = cluster.status(LIMITED).await?.keys;
    let (mut client, mut deleted) = (cluster.member(LIMITED)?.etcd()?, 0);
    let mut refusals = 0;
    while let Err(refusal) = delete_and_compact(&mut client, "k", "l").await {
        refusals += 1;
        ensure!(refusals < 100, "{deleted} keys are deleted, and then: {refusal}");
        let text = refusal.to_string();
        // A batch that timed out may still be applied, so only the member knows how many keys remain.
        deleted = keys - number_after(&text, "deleting ")?;
        // The measurement may have changed since.
        let end = deleted + number_after(&text, "at most ")? / 10 * 9;
        match delete_and_compact(&mut client, "k", format!("k{end:09}").leak()).await {
            Ok(()) => deleted = end,
            Err(error) => report(&format!("the batch up to key {end} failed: {error}"))?,
        }
    }
    ensure!(deleted > 0, "no delete was refused");
    report(&format!("deleted in {} batches", refusals + 1))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_at_the_bound_can_be_deleted_in_batches_while_watched() -> Result<()> {
    for shape in [SHORT_KEYS, LONG_KEYS] {
        with_cluster(LIMIT_BYTES, &[NO_COMPACTION], async |cluster, cgroup| {
            delete_at_the_bound(cluster, cgroup, shape, delete_in_batches).await
        })
        .await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leased_keys_at_the_bound_can_be_deleted_at_once_while_watched() -> Result<()> {
    for shape in [SHORT_KEYS, LONG_KEYS] {
        with_cluster(LIMIT_BYTES, &[NO_COMPACTION], async |cluster, cgroup| {
            let mut client = cluster.member(LIMITED)?.etcd()?;
            let lease = cluster.seen("a lease", async || Ok(client.grant(86_400, WITHIN).await?)).await?;
            delete_at_the_bound(cluster, cgroup, Shape { lease, ..shape }, async |cluster| {
                // Applying it can take longer than the member's request timeout.
                if let Err(status) = client.revoke(lease, WITHIN).await {
                    ensure!(status.message() == TIMED_OUT, status);
                }
                let emptied = cluster.until(LIMITED, "no key", |now| now.keys == 0).await?;
                Ok(client.compact(emptied.revision, WITHIN).await.map(drop)?)
            })
            .await
        })
        .await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_delete_beyond_the_limit_is_refused_and_batches_of_the_advised_size_fit() -> Result<()> {
    with_cluster(4 * LIMIT_BYTES, &[NO_COMPACTION], async |cluster, cgroup| {
        delete_at_the_bound(cluster, cgroup, SHORT_KEYS, delete_in_batches).await
    })
    .await
}

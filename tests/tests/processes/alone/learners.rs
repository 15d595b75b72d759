//! The largest cluster, and the latency of writes while all learners are lost.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outrigger_proto::etcdserverpb::MemberListRequest;
use outrigger_proto::etcdserverpb::cluster_client::ClusterClient;
use outrigger_tests::etcd_wire::{DeleteRangeRequest, lazy_channel};

use crate::learners::start;

/// The election timeout: a write that waited for a learner in any way would take longer.
const UNDELAYED: Duration = Duration::from_secs(1);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nine_voters_and_twenty_learners_are_ready_and_serve() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let cluster = start(folder.path(), 9, 20).await?;
    cluster.all_ready().await?;
    for place in 9..29 {
        cluster.put(place, "last", &place.to_string()).await?;
        assert_eq!(cluster.get(9 + (place + 1) % 20, "last").await?, Some(place.to_string()));
    }
    let mut client = ClusterClient::new(lazy_channel(cluster.member(28)?.client())?);
    let members = client.member_list(MemberListRequest { linearizable: true }).await?.into_inner().members;
    assert_eq!(members.len(), 29);
    for member in members {
        assert_eq!(member.is_learner, member.name.contains("learners"), "{member:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn losing_all_learners_delays_no_write_and_they_catch_up_by_snapshot() -> Result<()> {
    let folder = tempfile::tempdir()?;
    // A learner that joins causes a snapshot. If another one is being sent then, the leader keeps far more of its log for
    // that receiver than this test writes. So the learners join one at a time.
    let mut cluster = start(folder.path(), 3, 1).await?;
    for _ in 1..5 {
        cluster.add_learners(1).await?;
    }
    let leader = cluster.leader().await?;
    let before = cluster.status(leader).await?;
    // A paused process keeps its connections open and reads nothing.
    (3..6).try_for_each(|place| cluster.member_mut(place)?.process()?.pause())?;
    (6..8).try_for_each(|place| cluster.kill(place))?;

    // 12 MiB, which is more than the leader keeps below its snapshot.
    let mut client = cluster.member(leader)?.etcd()?;
    for number in 0..96 {
        // Deletes of a long key grow the log and not the keyspace, so snapshots stay frequent.
        let delete = DeleteRangeRequest { key: vec![7; 128 << 10].into(), ..DeleteRangeRequest::default() };
        client.delete(delete, UNDELAYED).await.with_context(|| format!("write {number}"))?;
    }
    cluster.put(leader, "last", "written").await?;
    let needed = before.commit_index;
    let after = cluster.until(leader, "a compacted log", |status| status.first_index > needed + 10).await?;
    ensure!(after.term == before.term, "the leader changed");

    (3..6).try_for_each(|place| cluster.member_mut(place)?.process()?.resume())?;
    (6..8).try_for_each(|place| cluster.spawn(place))?;
    for place in 3..8 {
        assert_eq!(cluster.get(place, "last").await?.as_deref(), Some("written"));
        let installed = cluster.member_mut(place)?.process()?.log().matches("snapshot installed").count();
        ensure!(installed >= 2, "learner {place} got no snapshot after the one that it joined with");
    }
    cluster.has_learners(3..8).await
}

//! Three real processes: founded by the admin service, found by DNS, killed, wiped, stopped.

use std::sync::Arc;

use anyhow::Result;
use outrigger_core::log::{Batch, Entry, EntryKind};
use outrigger_core::types::{BatchNumber, ClusterId, MemberId};
use outrigger_proto::v1;
use outrigger_storage::fs::RealFs;
use outrigger_storage::{Wal, WalOptions};
use outrigger_tests::cluster::{Cluster, STEP};

use crate::fixture::{prepared, started};

/// Bootstraps until every member knows all three voters, but does not initialize the cluster; returns its id.
async fn bootstrap(cluster: &mut Cluster) -> Result<u64> {
    cluster.spawn_all()?;
    let cluster_id = cluster.found().await?;
    let is_final = |status: &v1::StatusResponse| {
        status.conf_state.as_ref().is_some_and(|conf| {
            conf.voters.len() == 3 && conf.voters_outgoing.is_empty() && conf.learners.is_empty()
        })
    };
    for index in 0..3 {
        cluster.until(index, "the final configuration", is_final).await?;
    }
    Ok(cluster_id)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_empty_disks_become_a_cluster_that_serves_through_every_member() -> Result<()> {
    let (_folder, cluster) = started().await?;
    for index in 0..3 {
        cluster.put(index, &format!("k{index}"), &format!("v{index}")).await?;
    }
    for index in 0..3 {
        for key in 0..3 {
            assert_eq!(cluster.get(index, &format!("k{key}")).await?, Some(format!("v{key}")));
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_leader_is_followed_by_another_and_comes_back() -> Result<()> {
    let (_folder, mut cluster) = started().await?;
    cluster.put(0, "before", "1").await?;
    let leader = cluster.leader().await?;
    cluster.kill(leader)?;
    let other = (leader + 1) % 3;
    cluster.put(other, "during", "2").await?;
    cluster.spawn(leader)?;
    cluster.put(leader, "after", "3").await?;
    for key in ["before", "during", "after"] {
        assert!(cluster.get(leader, key).await?.is_some(), "{key}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_members_restarted_find_each_other_again_and_keep_every_write() -> Result<()> {
    let (_folder, mut cluster) = started().await?;
    for number in 0..20 {
        cluster.put(number % 3, &format!("k{number}"), "v").await?;
    }
    cluster.kill_all()?;
    cluster.spawn_all()?;
    for number in 0..20 {
        assert_eq!(cluster.get(number % 3, &format!("k{number}")).await?.as_deref(), Some("v"));
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wiped_member_returns_under_a_new_id_and_holds_every_write() -> Result<()> {
    let (_folder, mut cluster) = started().await?;
    cluster.put(0, "kept", "v").await?;
    let leader = cluster.leader().await?;
    let wiped = (leader + 1) % 3;
    let old = cluster.status(wiped).await?;
    cluster.kill(wiped)?;
    cluster.wipe(wiped)?;
    cluster.spawn(wiped)?;
    let new = cluster
        .until(wiped, "a voter again", |status| {
            status.phase() == v1::Phase::Member
                && status.conf_state.as_ref().is_some_and(|conf| {
                    conf.voters.contains(&status.member_id) && conf.voters_outgoing.is_empty()
                })
        })
        .await?;
    assert_ne!(new.member_id, old.member_id);
    assert_eq!(new.cluster_id, old.cluster_id);
    assert_eq!(cluster.get(wiped, "kept").await?.as_deref(), Some("v"));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stopped_leader_hands_over_and_exits_cleanly() -> Result<()> {
    let (_folder, mut cluster) = started().await?;
    cluster.put(0, "k", "v").await?;
    let leader = cluster.leader().await?;
    let mut process = cluster.member_mut(leader)?.process.take().unwrap();
    process.close_stdin();
    let status = process.ended(STEP).await?;
    assert!(status.success(), "{status:?}\n{}", process.log_tail(15));
    let other = (leader + 1) % 3;
    assert_eq!(cluster.get(other, "k").await?.as_deref(), Some("v"));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_member_parks_and_returns_under_a_new_id_once_it_is_admitted_again() -> Result<()> {
    let (_folder, mut cluster) = started().await?;
    cluster.put(0, "kept", "v").await?;
    let removed = (cluster.leader().await? + 1) % 3;
    let old = cluster.status(removed).await?;
    let keeps: Vec<usize> = (0..3).filter(|index| *index != removed).collect();
    cluster.set_roster(&keeps).await?;
    let parked = cluster
        .until(removed, "parked under a new id", |status| {
            status.member_id != old.member_id && status.phase() == v1::Phase::Joining
        })
        .await?;
    assert!(parked.waiting_for.contains("not admitted"), "{}", parked.waiting_for);
    let aside = cluster.member(removed)?.data.join(format!("removed-{:016x}", old.member_id));
    assert!(aside.join("wal").is_dir(), "the old data is kept aside");
    cluster.set_roster(&[0, 1, 2]).await?;
    let back = cluster
        .until(removed, "a voter again", |status| {
            status.conf_state.as_ref().is_some_and(|conf| {
                conf.voters.contains(&status.member_id) && conf.voters_outgoing.is_empty()
            })
        })
        .await?;
    assert_eq!(back.member_id, parked.member_id);
    assert_eq!(cluster.get(removed, "kept").await?.as_deref(), Some("v"));
    assert!(aside.is_dir(), "kept while the member has not started as a voter yet");
    // The second write tells the member that the first is committed, and with it the member's own promotion.
    for value in ["v", "w"] {
        cluster.put(removed, "kept", value).await?;
    }
    cluster.kill(removed)?;
    cluster.spawn(removed)?;
    cluster.until(removed, "the old data given back", |_| !aside.exists()).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_was_let_in_and_removed_without_knowing_joins_under_another_id() -> Result<()> {
    let (_folder, mut cluster) = started().await?;
    let removed = (cluster.leader().await? + 1) % 3;
    let old = cluster.status(removed).await?;
    let keeps: Vec<usize> = (0..3).filter(|index| *index != removed).collect();
    cluster.set_roster(&keeps).await?;
    let empty = cluster
        .until(removed, "empty under a new id", |status| {
            status.member_id != old.member_id && status.phase() == v1::Phase::Joining
        })
        .await?;
    // The member is admitted while its process is down, as if the answer were lost.
    cluster.kill(removed)?;
    cluster.set_roster(&[0, 1, 2]).await?;
    let request = v1::JoinRequest {
        cluster_id: old.cluster_id,
        member_id: empty.member_id,
        name: empty.name.clone(),
        address: empty.address.clone(),
        level: old.level,
        ..v1::JoinRequest::default()
    };
    cluster.member(keeps[0])?.admin()?.join(request).await?;
    cluster.set_roster(&keeps).await?;
    cluster
        .until(keeps[0], "its id removed for ever", |status| status.tombstones.contains(&empty.member_id))
        .await?;
    cluster.spawn(removed)?;
    cluster.until(removed, "another id", |status| status.member_id != empty.member_id).await?;
    cluster.set_roster(&[0, 1, 2]).await?;
    cluster
        .until(removed, "a voter again", |status| {
            status.conf_state.as_ref().is_some_and(|conf| {
                conf.voters.contains(&status.member_id) && conf.voters_outgoing.is_empty()
            })
        })
        .await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_founding_whose_founder_was_wiped_is_abandoned_and_founded_anew() -> Result<()> {
    let (_folder, mut cluster) = prepared(3).await?;
    let first = bootstrap(&mut cluster).await?;
    cluster.kill(0)?;
    cluster.wipe(0)?;
    for index in [1, 2] {
        let mut admin = cluster.member(index)?.admin()?;
        admin.abandon(v1::AbandonRequest { cluster_id: first }).await?;
        let status = cluster.status(index).await?;
        assert_eq!(status.abandoned, [first]);
    }
    cluster.spawn(0)?;
    let second = cluster.found_and_form().await?;
    cluster.put(1, "k", "v").await?;
    let formed = cluster.member(2)?.admin()?.abandon(v1::AbandonRequest { cluster_id: second }).await;
    assert!(formed.unwrap_err().message().contains("formed"), "a formed cluster is never abandoned");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_with_a_rotten_log_says_where_and_neither_votes_nor_serves() -> Result<()> {
    let (_folder, mut cluster) = started().await?;
    for number in 0..10 {
        cluster.put(0, &format!("k{number}"), "v").await?;
    }
    let rotten = (cluster.leader().await? + 1) % 3;
    cluster.kill(rotten)?;
    let wal = cluster.member(rotten)?.data.join("wal");
    let mut segments: Vec<_> = std::fs::read_dir(wal).unwrap().map(|entry| entry.unwrap().path()).collect();
    segments.retain(|path| path.extension().is_some_and(|extension| extension == "wal"));
    segments.sort();
    let mut bytes = std::fs::read(&segments[0]).unwrap();
    // Inside the first frame's payload; valid frames follow.
    bytes[4096 + 40] ^= 1;
    std::fs::write(&segments[0], bytes).unwrap();
    cluster.spawn(rotten)?;
    let status = cluster.until(rotten, "faulted", |status| status.phase() == v1::Phase::Faulted).await?;
    let name = segments[0].file_name().unwrap().to_str().unwrap();
    assert!(status.fault.contains(name) && status.fault.contains("4096"), "{}", status.fault);
    assert_eq!(status.fault_kind(), v1::FaultKind::Damaged);
    let other = (rotten + 1) % 3;
    cluster.put(other, "after", "v").await?;
    Ok(())
}

/// Appends the entry `Formed`, as if a leader had sent it to this member only.
fn append_formed(cluster: &Cluster, index: usize, status: &v1::StatusResponse) -> Result<()> {
    let (id, member) = (ClusterId(status.cluster_id), MemberId(status.member_id));
    let options = WalOptions { segment_size_bytes: 8 << 20, must_exist: true, ..WalOptions::new(id, member) };
    let mut log = Wal::open(Arc::new(RealFs), &cluster.member(index)?.data, options)?;
    let entry = Entry {
        index: log.recovered.last_index.next(),
        term: log.recovered.hard_state.term,
        kind: EntryKind::Normal,
        // A membership entry (2) that holds an empty message in field 3.
        data: vec![2, 0x1a, 0].into(),
        context: Vec::new().into(),
    };
    let batch = Batch { number: BatchNumber(1), entries: vec![entry], ..Batch::default() };
    log.writer.append(&[batch])?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_whose_forming_is_in_the_log_and_not_applied_is_not_abandoned() -> Result<()> {
    let (_folder, mut cluster) = prepared(3).await?;
    let first = bootstrap(&mut cluster).await?;
    let before = cluster.status(1).await?;
    // With unequal logs, another member could have a different entry with the same term and index, which Raft rules out.
    cluster.stop_idle().await?;
    append_formed(&cluster, 1, &before)?;
    // The member runs alone, so nothing more is committed or applied.
    cluster.spawn(1)?;
    cluster.until(1, "a member again", |status| status.phase() == v1::Phase::Member).await?;
    for _ in 0..2 {
        let refused = cluster.member(1)?.admin()?.abandon(v1::AbandonRequest { cluster_id: first }).await;
        let text = refused.unwrap_err().message().to_string();
        assert!(text.contains("in this member's log"), "{text}");
        let after = cluster.until(1, "a member still", |status| status.cluster_id == first).await?;
        assert_eq!((after.member_id, after.formed), (before.member_id, false));
    }
    (0..3).filter(|index| *index != 1).try_for_each(|index| cluster.spawn(index))?;
    cluster.until(0, "a member again", |status| status.phase() == v1::Phase::Member).await?;
    // If the new leader has the entry, that entry forms the cluster; otherwise this call does.
    cluster.seen("an initialized cluster", async || cluster.form(first).await).await?;
    for index in 0..3 {
        cluster.until(index, "formed", |status| status.formed).await?;
    }
    cluster.put(1, "k", "v").await?;
    Ok(())
}

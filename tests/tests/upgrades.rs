//! Upgrades a three-member cluster under load from the binaries of each release, which are built from git.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outrigger_proto::etcdserverpb::compare::TargetUnion;
use outrigger_proto::etcdserverpb::lease_client::LeaseClient;
use outrigger_proto::etcdserverpb::request_op::Request;
use outrigger_proto::etcdserverpb::{
    AlarmType, Compare, LeaseGrantRequest, PutRequest, RequestOp, TxnRequest,
};
use outrigger_proto::v1::{FaultKind, Phase, ProposeRequest, TransferRequest};
use outrigger_tests::cluster::{Cluster, ClusterMember, STEP};
use outrigger_tests::etcd_wire::lazy_channel;
use outrigger_tests::nemesis::progress;
use outrigger_tests::releases::application::{ListApp, STAMPED};
use outrigger_tests::releases::contents::{self, Contents};
use outrigger_tests::releases::{
    FIFTH, FIRST, FOURTH, Features, Release, SECOND, SIXTH, SMALL_WAL_FLAGS, THIRD, users, writes,
};
use outrigger_tests::stored_values::{self, Values};
use outrigger_tests::workload::{Plan, Workload};
use outrigger_tests::{binaries, counter_app, verdict};
use tempfile::TempDir;
use tonic::{Code, Status};

/// More than the 16 MiB of log that a leader keeps below its snapshot.
const LAG_BYTES: usize = 17 << 20;

#[tokio::test]
async fn cold_upgrade_from_7259569_keeps_all_data() -> Result<()> {
    cold_upgrade(FIRST).await
}

#[tokio::test]
async fn cold_upgrade_from_696bd0b_keeps_all_data() -> Result<()> {
    cold_upgrade(SECOND).await
}

#[tokio::test]
async fn cold_upgrade_from_c27cb4c8_keeps_all_data() -> Result<()> {
    cold_upgrade(THIRD).await
}

#[tokio::test]
async fn cold_upgrade_from_d33a03ca_keeps_all_data() -> Result<()> {
    cold_upgrade(FOURTH).await
}

#[tokio::test]
async fn cold_upgrade_from_a75ce7b6_keeps_all_data() -> Result<()> {
    cold_upgrade(FIFTH).await
}

#[tokio::test]
async fn cold_upgrade_from_7a70a7ce_keeps_all_data() -> Result<()> {
    cold_upgrade(SIXTH).await
}

#[tokio::test]
async fn rolling_upgrade_from_7259569_keeps_all_data() -> Result<()> {
    rolling_upgrade(FIRST).await
}

#[tokio::test]
async fn rolling_upgrade_from_696bd0b_keeps_all_data() -> Result<()> {
    rolling_upgrade(SECOND).await
}

#[tokio::test]
async fn rolling_upgrade_from_c27cb4c8_keeps_all_data() -> Result<()> {
    rolling_upgrade(THIRD).await
}

#[tokio::test]
async fn rolling_upgrade_from_d33a03ca_keeps_all_data() -> Result<()> {
    rolling_upgrade(FOURTH).await
}

#[tokio::test]
async fn rolling_upgrade_from_a75ce7b6_keeps_all_data() -> Result<()> {
    rolling_upgrade(FIFTH).await
}

#[tokio::test]
async fn rolling_upgrade_from_7a70a7ce_keeps_all_data() -> Result<()> {
    rolling_upgrade(SIXTH).await
}

#[tokio::test]
async fn rollback_to_7a70a7ce_works_until_the_feature_level_rises() -> Result<()> {
    rollback(SIXTH).await
}

#[tokio::test]
async fn rollback_to_a75ce7b6_works_until_the_feature_level_rises() -> Result<()> {
    rollback(FIFTH).await
}

#[tokio::test]
async fn rollback_to_d33a03ca_works_until_the_feature_level_rises() -> Result<()> {
    rollback(FOURTH).await
}

#[tokio::test]
async fn rollback_to_c27cb4c8_works_until_the_feature_level_rises() -> Result<()> {
    rollback(THIRD).await
}

#[tokio::test]
async fn rollback_to_696bd0b_works_until_the_feature_level_rises() -> Result<()> {
    rollback(SECOND).await
}

#[tokio::test]
async fn rollback_to_7259569_works_until_the_feature_level_rises() -> Result<()> {
    rollback(FIRST).await
}

#[tokio::test]
async fn automatic_compactions_stay_readable_for_696bd0b_until_level_2() -> Result<()> {
    let (old, folder) = (Version::for_rollback(SECOND)?, tempfile::tempdir()?);
    let mut cluster = Cluster::prepare(&old.program, folder.path(), 1).await?;
    cluster.extra_flags = SMALL_WAL_FLAGS.map(str::to_owned).into();
    cluster.extra_flags.push("--quota-bytes=256KiB".to_owned());
    cluster.spawn_all()?;
    cluster.found_and_form().await?;
    let switch = |cluster: &mut Cluster, version: &Version| {
        cluster.kill_all()?;
        version.select(cluster);
        cluster.spawn_all()
    };
    for (raise_level_after, level) in [("1h", 1), ("0s", 4)] {
        switch(&mut cluster, &Version { raise_level_after, ..Version::current()? })?;
        cluster.until(0, "the feature level", |status| status.level == level).await?;
        // One compaction ends up in a snapshot, and one in the WAL after it.
        writes::force_auto_compaction(&cluster, 0).await?;
        writes::force_snapshot(&cluster).await?;
        writes::force_auto_compaction(&cluster, 0).await?;
        let revision = contents::current_revision(cluster.member(0)?.address).await?;
        let compacted = cluster.member(0)?.metric("outrigger_kv_compacted_revision").await?;
        switch(&mut cluster, &old)?;
        if level == 1 {
            ensure!(cluster.get(0, "overwritten").await?.is_some());
            ensure!(cluster.member(0)?.metric("outrigger_kv_compacted_revision").await? >= compacted);
        } else {
            let status = cluster.until(0, "a fault", |status| status.phase() == Phase::Faulted).await?;
            assert_eq!(status.fault_kind(), FaultKind::Undecodable, "{}", status.fault);
            switch(&mut cluster, &Version::current()?)?;
            cluster.serving().await?;
        }
        assert_eq!(contents::current_revision(cluster.member(0)?.address).await?, revision);
    }
    Ok(())
}

#[tokio::test]
async fn values_of_696bd0b_move_to_files_only_at_level_2() -> Result<()> {
    let (old, folder) = (Version::for_rollback(SECOND)?, tempfile::tempdir()?);
    let mut cluster = Cluster::prepare(&old.program, folder.path(), 1).await?;
    cluster.extra_flags = SMALL_WAL_FLAGS.map(str::to_owned).into();
    cluster.spawn_all()?;
    cluster.found_and_form().await?;
    let (data, mut all) = (cluster.member(0)?.data.clone(), Values { numbers: 0..0, value_bytes: 20_000 });
    let (waiting, raising) =
        (Version { raise_level_after: "1h", ..Version::current()? }, Version::current()?);
    for (version, level) in [(&old, 1), (&waiting, 1), (&old, 1), (&raising, 4), (&raising, 4)] {
        cluster.kill_all()?;
        version.select(&mut cluster);
        cluster.spawn_all()?;
        cluster.until(0, "the feature level", |status| status.level == level).await?;
        all.check(&cluster, 0).await?;
        // Each version leaves values in a snapshot, and in the WAL after it.
        let end = all.numbers.end;
        Values { numbers: end..end + 4, ..all }.write(&cluster, 0).await?;
        writes::force_snapshot(&cluster).await?;
        if level == 1 {
            ensure!(stored_values::files(&data)?.is_empty());
        } else {
            ensure!(stored_values::file_bytes(&data)? > all.bytes());
        }
        Values { numbers: end + 4..end + 8, ..all }.write(&cluster, 0).await?;
        all.numbers.end += 8;
    }
    all.check(&cluster, 0).await
}

#[tokio::test]
async fn a_repair_passes_over_a_member_of_c27cb4c8_and_faults_if_only_that_has_the_value() -> Result<()> {
    let (old, folder) = (Version::of(THIRD)?, tempfile::tempdir()?);
    let mut cluster = Cluster::prepare(&old.program, folder.path(), 3).await?;
    cluster.extra_flags = SMALL_WAL_FLAGS.map(str::to_owned).into();
    old.select(&mut cluster);
    cluster.spawn_all()?;
    cluster.found_and_form().await?;
    cluster.until(0, "feature level 2", |status| status.level == 2).await?;
    let values = Values { numbers: 0..2, value_bytes: 20_000 };
    values.write(&cluster, 0).await?;
    writes::force_snapshot(&cluster).await?;
    Version::current()?.select(&mut cluster);
    for place in [1, 2] {
        // This write follows the snapshot's mark in the WAL. Without the mark, a restart would rebuild the file.
        cluster.put(place, "after", "the snapshot").await?;
        cluster.kill(place)?;
        cluster.spawn(place)?;
        cluster.put(place, "after", "the upgrade").await?;
    }
    for (place, number) in [(2, 0), (1, 1), (2, 1)] {
        values.damage(&cluster, place, number)?;
    }
    Values { numbers: 0..1, ..values }.check(&cluster, 2).await?;
    ensure!(cluster.member(2)?.etcd()?.get(&Values::key(1).into(), true, STEP).await.is_err());
    ensure!(cluster.member_mut(2)?.process()?.ended(STEP).await?.code() == Some(70));
    cluster.spawn(2)?;
    let status = cluster.until(2, "a fault", |status| status.phase() == Phase::Faulted).await?;
    assert_eq!(status.fault_kind(), FaultKind::Damaged, "{}", status.fault);
    cluster.put(1, "after", "the fault").await?;
    values.check(&cluster, 0).await
}

/// The operator may be newer than the sidecars, so a released one must accept learners in its roster.
#[tokio::test]
async fn learners_work_with_696bd0b_and_during_an_upgrade_from_it() -> Result<()> {
    let (old, new) = (Version::of(SECOND)?, Version::current()?);
    let mut upgrade = Upgrade::start(&old).await?;
    let learners = upgrade.cluster.add_learners(2).await?;
    upgrade.cluster.all_ready().await?;
    // The contents include the members.
    let (first, revision) = (upgrade.cluster.member(0)?, upgrade.before.revision);
    upgrade.before = Contents::of_member(first, old.features, Some(revision)).await?;
    upgrade.restart(&[3], &new).await?;
    upgrade.restart(&[2], &new).await?;
    upgrade.check_mixed(SECOND).await?;
    upgrade.restart(&[4], &new).await?;
    upgrade.restart(&[0, 1], &new).await?;
    upgrade.cluster.has_learners(learners).await?;
    upgrade.finish().await
}

async fn rollback(release: Release) -> Result<()> {
    let old = Version::of(release)?;
    let mut upgrade = Upgrade::start(&old).await?;
    upgrade.restart(&[0, 1, 2], &Version { raise_level_after: "1h", ..Version::current()? }).await?;
    writes::force_snapshot(&upgrade.cluster).await?;
    for ordinal in [2, 1, 0] {
        upgrade.restart(&[ordinal], &Version::for_rollback(release)?).await?;
    }
    check_members(&upgrade.cluster, old.features, &upgrade.before).await?;
    upgrade.restart(&[0, 1, 2], &Version::current()?).await?;
    upgrade.finish().await
}

/// Later releases refuse to apply a comparison of more than 10,000 keys, but 7259569 has acknowledged it.
#[tokio::test]
async fn large_range_comparison_of_7259569_replays_as_acknowledged() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut cluster = Cluster::start(&FIRST.program("outrigger")?, folder.path(), 1).await?;
    let put = |key: String| RequestOp {
        request: Some(Request::RequestPut(PutRequest { key: key.into(), ..PutRequest::default() })),
    };
    let mut client = cluster.member(0)?.etcd()?;
    for batch in 0..101 {
        let success = (0..100).map(|number| put(format!("many/{batch}/{number}"))).collect();
        client.txn(TxnRequest { success, ..TxnRequest::default() }, STEP).await?;
    }
    let target_union = Some(TargetUnion::Version(1));
    let compare =
        vec![Compare { key: "many/".into(), range_end: "many0".into(), target_union, ..Compare::default() }];
    let txn = TxnRequest { compare, success: vec![put("compared".to_owned())], failure: Vec::new() };
    ensure!(client.txn(txn, STEP).await?.succeeded);
    let expected = client.get(&"compared".into(), false, STEP).await?;

    cluster.kill_all()?;
    Version::current()?.select(&mut cluster);
    cluster.spawn_all()?;
    cluster.serving().await?;
    assert_eq!(cluster.member(0)?.etcd()?.get(&"compared".into(), false, STEP).await?, expected);
    Ok(())
}

async fn cold_upgrade(release: Release) -> Result<()> {
    let mut upgrade = Upgrade::start(&Version::of(release)?).await?;
    upgrade.restart(&[0, 1, 2], &Version::current()?).await?;
    upgrade.finish().await
}

async fn rolling_upgrade(release: Release) -> Result<()> {
    let (old, new) = (Version::of(release)?, Version::current()?);
    let mut upgrade = Upgrade::start(&old).await?;

    // In both catch-ups the two other members run the same version, so an election cannot change the sender's version.
    upgrade.restart(&[2], &new).await?;
    upgrade.catch_up_by_snapshot(2, &new).await.context("snapshot from old to new")?;
    upgrade.check_mixed(release).await.context("one member upgraded")?;

    upgrade.restart(&[1], &new).await?;
    upgrade.catch_up_by_snapshot(0, &old).await.context("snapshot from new to old")?;
    upgrade.check_mixed(release).await.context("two members upgraded")?;

    upgrade.restart(&[0], &new).await?;
    upgrade.finish().await
}

struct Version {
    program: PathBuf,
    features: Features,
    /// With `0s`, only an old member keeps the feature level from rising.
    raise_level_after: &'static str,
}

impl Version {
    fn of(release: Release) -> Result<Self> {
        Ok(Self {
            program: release.program("outrigger")?,
            features: release.features,
            raise_level_after: "0s",
        })
    }

    /// Without a delay, a rolled-back leader may raise the level to what the newer version reported, before it has reported its own.
    fn for_rollback(release: Release) -> Result<Self> {
        Ok(Self { raise_level_after: "1h", ..Self::of(release)? })
    }

    fn current() -> Result<Self> {
        Ok(Self { program: binaries::outrigger()?, features: Features::Level4, raise_level_after: "0s" })
    }

    /// Members that start from now on run this version.
    fn select(&self, cluster: &mut Cluster) {
        cluster.program.clone_from(&self.program);
        cluster.has_apps = self.features >= Features::Level1;
        cluster.extra_environment = users::environment();
        if self.features >= Features::Level1 {
            cluster
                .extra_environment
                .push(("OUTRIGGER_RAISE_LEVEL_AFTER".into(), self.raise_level_after.into()));
        }
    }
}

/// A cluster under load, and what it served before the load began.
struct Upgrade {
    load: Workload,
    cluster: Cluster,
    before: Contents,
    _folder: TempDir,
}

impl Upgrade {
    /// Bootstraps a cluster with data both in a snapshot and in the WAL after it.
    async fn start(version: &Version) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let mut cluster = Cluster::prepare(&version.program, folder.path(), 3).await?;
        cluster.extra_flags = SMALL_WAL_FLAGS.map(str::to_owned).into();
        version.select(&mut cluster);
        cluster.spawn_all()?;
        cluster.found_and_form().await?;
        let member = cluster.member(0)?;
        writes::round(member, version.features, 1).await?;
        writes::compact(member.address, 6).await?;
        if cluster.has_apps {
            ListApp::connect(member).await?.append(STAMPED, 2).await?;
        }
        writes::force_snapshot(&cluster).await?;
        writes::round(member, version.features, 2).await?;
        if version.features >= Features::Level3 {
            ListApp::connect(member).await?.append_at_once("batched", 8).await?;
        }
        let before = Contents::of_member(member, version.features, None).await?;
        // The pause leaves CPU time for the unoptimized members.
        let plan = Plan { pause: Duration::from_millis(40), ..Plan::contended(cluster.endpoints(), 34) };
        let load = Workload::start(&plan)?;
        progress(&load, "before the upgrade").await?;
        Ok(Self { load, cluster, before, _folder: folder })
    }

    /// Stops these members with SIGTERM, as a kubelet does, then starts `version` on their volumes.
    async fn restart(&mut self, ordinals: &[usize], version: &Version) -> Result<()> {
        for &ordinal in ordinals {
            let process = self.cluster.member_mut(ordinal)?.process()?;
            let status = process.terminate(STEP).await?;
            ensure!(status.success(), "{status}; {}", process.log_tail(20));
        }
        self.spawn(ordinals, version).await
    }

    async fn spawn(&mut self, ordinals: &[usize], version: &Version) -> Result<()> {
        version.select(&mut self.cluster);
        ordinals.iter().try_for_each(|&ordinal| self.cluster.spawn(ordinal))?;
        self.cluster.serving().await?;
        progress(&self.load, "after a restart").await
    }

    /// Keeps a member down until the others have released the entries that it needs.
    async fn catch_up_by_snapshot(&mut self, ordinal: usize, version: &Version) -> Result<()> {
        let installs = |cluster: &mut Cluster| {
            anyhow::Ok(cluster.member_mut(ordinal)?.process()?.log().matches("snapshot installed").count())
        };
        let before = installs(&mut self.cluster)?;
        self.cluster.kill(ordinal)?;
        progress(&self.load, "with one member down").await?;
        writes::pad_log(self.cluster.member((ordinal + 1) % 3)?.address, LAG_BYTES).await?;
        writes::force_snapshot(&self.cluster).await?;
        self.spawn(&[ordinal], version).await?;
        ensure!(installs(&mut self.cluster)? > before, "the member caught up without a snapshot");
        // The member must also be able to start from the file that it received.
        self.restart(&[ordinal], version).await
    }

    /// Checks the cluster under member 0, which runs the release, and under member 2, which runs the current version.
    async fn check_mixed(&self, release: Release) -> Result<()> {
        for leader in [0, 2] {
            // A request that is in flight during an election proves nothing about this leader, so the round is repeated.
            let forward = async || forward_requests(&self.cluster, leader).await;
            self.cluster.seen(&format!("requests forwarded to member {leader}"), forward).await??;
            progress(&self.load, "in the mixed cluster").await?;
            if release.features < Features::Level1 {
                check_refusals(self.cluster.member(2)?).await.with_context(|| format!("leader {leader}"))?;
            }
            check_members(&self.cluster, release.features, &self.before).await?;
        }
        Ok(())
    }

    /// Checks the load and all data on every member, and that every kind of request works now.
    async fn finish(self) -> Result<()> {
        let operations = self.load.finish().await?;
        check_members(&self.cluster, Features::Level2, &self.before).await?;
        let first = self.cluster.member(0)?;
        let revisions = self.before.revision + 1..contents::current_revision(first.address).await? + 1;
        let history = contents::watch(first.address, revisions.clone()).await?;
        ensure!(history.keys().copied().eq(revisions.clone()), "the history of the load has gaps");
        for member in &self.cluster.members {
            verdict::demand(&operations, &mut member.etcd()?).await?;
            self.before.check_watch(member.address).await?;
            let own = contents::watch(member.address, revisions.clone()).await?;
            ensure!(own == history, "{} has a different history", member.name);
        }
        let raise = async || writes::raise_alarm(first.address, AlarmType::Nospace, 1).await;
        self.cluster.seen("an accepted alarm", raise).await?;
        writes::clear_alarms(first.address).await?;
        self.cluster.until(0, "feature level 2", |status| status.level >= 2).await?;
        writes::round(first, Features::Level2, 3).await?;
        let app = ListApp::connect(first).await?;
        app.append("after", 1).await?;
        app.check_sessions().await
    }
}

/// Transfers leadership, then writes through each member and reads the value through all of them.
///
/// The outer error can be retried. The inner error is a stale read.
async fn forward_requests(cluster: &Cluster, leader: usize) -> Result<Result<()>> {
    let target = cluster.member(leader)?;
    let status = target.status().await?;
    if status.leader_id != status.member_id {
        let request =
            TransferRequest { cluster_id: status.cluster_id, to: status.member_id, to_name: String::new() };
        cluster.member(cluster.leader().await?)?.admin()?.transfer(request).await?;
    }
    let before = cluster.leader_status().await?;
    ensure!(before.name == target.name, "{} is the leader", before.name);
    for writer in &cluster.members {
        let key = format!("forwarded/{}", rand::random::<u64>()).into();
        let put = PutRequest { key, value: writer.name.clone().into(), ..PutRequest::default() };
        writer.etcd()?.put(put.clone(), STEP).await?;
        for reader in &cluster.members {
            let (found, _) = reader.etcd()?.get(&put.key, false, STEP).await?;
            if found.is_none_or(|pair| pair.value != put.value) {
                return Ok(Err(anyhow::anyhow!("{} misses a write through {}", reader.name, writer.name)));
            }
        }
    }
    ensure!(cluster.leader_status().await?.term == before.term, "the leader changed");
    Ok(Ok(()))
}

/// Checks that every member serves the earlier contents, has the same hash now, and reports no alarm or fault.
async fn check_members(cluster: &Cluster, features: Features, before: &Contents) -> Result<()> {
    let first = cluster.member(0)?.address;
    let revision = contents::current_revision(first).await?;
    let hash = contents::hash(first, revision).await?;
    for member in &cluster.members {
        let found = Contents::of_member(member, features, Some(before.revision)).await?;
        found.check(before).with_context(|| member.name.clone())?;
        ensure!(
            contents::hash(member.address, revision).await? == hash,
            "{} has a different hash",
            member.name
        );
        let fault = cluster.seen("the status", async || member.status().await).await?.fault;
        ensure!(fault.is_empty(), "{} is faulted: {fault}", member.name);
    }
    Ok(())
}

/// Checks that an upgraded member refuses the requests that a member of the first release cannot apply.
async fn check_refusals(member: &ClusterMember) -> Result<()> {
    let _app = ListApp::connect(member).await?;
    let lease = LeaseClient::new(lazy_channel(member.client())?)
        .lease_grant(LeaseGrantRequest { id: 0, ttl: 60 })
        .await;
    let alarm = writes::raise_alarm(member.address, AlarmType::Nospace, 1).await;
    let alarm = alarm.err().map(anyhow::Error::downcast::<Status>).transpose()?;
    let command = counter_app::client(member.app())?
        .propose(ProposeRequest { command: "x".into(), ..Default::default() })
        .await;
    for (request, status) in [("lease", lease.err()), ("alarm", alarm), ("command", command.err())] {
        let status = status.with_context(|| format!("the {request} was accepted"))?;
        ensure!(status.code() == Code::FailedPrecondition, "{request}: {status}");
    }
    Ok(())
}

//! Upgrades a three-member cluster under load from the binaries of the previous release, which are built from git, and rolls it back.
//!
//! `stored_data` has the cold upgrades from every release.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outrigger_proto::etcdserverpb::{AlarmType, PutRequest};
use outrigger_proto::v1::TransferRequest;
use outrigger_tests::cluster::{Cluster, STEP};
use outrigger_tests::nemesis::progress;
use outrigger_tests::releases::application::{ListApp, STAMPED};
use outrigger_tests::releases::contents::{self, Contents};
use outrigger_tests::releases::{Features, PREVIOUS, SMALL_WAL_FLAGS, users, writes};
use outrigger_tests::workload::{Plan, Workload};
use outrigger_tests::{binaries, verdict};
use tempfile::TempDir;

/// More than the 16 MiB of log that a leader keeps below its snapshot.
const LAG_BYTES: usize = 17 << 20;

#[tokio::test]
async fn cold_upgrade_from_1869c9be_keeps_all_data() -> Result<()> {
    let mut upgrade = Upgrade::start(&Version::previous()?).await?;
    upgrade.restart(&[0, 1, 2], &Version::current()?).await?;
    upgrade.finish().await
}

#[tokio::test]
async fn rollback_to_1869c9be_works_until_the_feature_level_rises() -> Result<()> {
    let mut upgrade = Upgrade::start(&Version::previous()?).await?;
    upgrade.restart(&[0, 1, 2], &Version::current()?.delayed()).await?;
    writes::force_snapshot(&upgrade.cluster).await?;
    upgrade.roll_back_and_finish().await
}

#[tokio::test]
async fn a_new_cluster_rolls_back_to_1869c9be() -> Result<()> {
    Upgrade::start(&Version::current()?).await?.roll_back_and_finish().await
}

#[tokio::test]
async fn learners_work_during_an_upgrade_from_1869c9be() -> Result<()> {
    let (old, new) = (Version::previous()?, Version::current()?);
    let mut upgrade = Upgrade::start(&old).await?;
    let learners = upgrade.cluster.add_learners(2).await?;
    upgrade.cluster.all_ready().await?;
    // The contents include the members.
    let (first, revision) = (upgrade.cluster.member(0)?, upgrade.before.revision);
    upgrade.before = Contents::of_member(first, PREVIOUS.features, Some(revision)).await?;
    upgrade.restart(&[3], &new).await?;
    upgrade.restart(&[2], &new).await?;
    upgrade.check_mixed().await?;
    upgrade.restart(&[4], &new).await?;
    upgrade.restart(&[0, 1], &new).await?;
    upgrade.cluster.has_learners(learners).await?;
    upgrade.finish().await
}

#[tokio::test]
async fn rolling_upgrade_from_1869c9be_keeps_all_data() -> Result<()> {
    let (old, new) = (Version::previous()?, Version::current()?);
    let mut upgrade = Upgrade::start(&old).await?;

    // In both catch-ups the two other members run the same version, so an election cannot change the sender's version.
    upgrade.restart(&[2], &new).await?;
    upgrade.catch_up_by_snapshot(2, &new).await.context("snapshot from old to new")?;
    upgrade.check_mixed().await.context("one member upgraded")?;

    upgrade.restart(&[1], &new).await?;
    upgrade.catch_up_by_snapshot(0, &old).await.context("snapshot from new to old")?;
    upgrade.check_mixed().await.context("two members upgraded")?;

    upgrade.restart(&[0], &new).await?;
    upgrade.finish().await
}

struct Version {
    program: PathBuf,
    /// With `0s`, only an old member keeps the feature level from rising.
    raise_level_after: &'static str,
}

impl Version {
    fn previous() -> Result<Self> {
        Ok(Self { program: PREVIOUS.program("outrigger")?, raise_level_after: "0s" })
    }

    fn current() -> Result<Self> {
        Ok(Self { program: binaries::outrigger()?, raise_level_after: "0s" })
    }

    /// The same version, which does not raise the feature level after a delay during the test.
    fn delayed(self) -> Self {
        Self { raise_level_after: "1h", ..self }
    }

    /// Members that start from now on run this version.
    fn select(&self, cluster: &mut Cluster) {
        cluster.program.clone_from(&self.program);
        cluster.extra_environment = users::environment();
        cluster.extra_environment.push(("OUTRIGGER_RAISE_LEVEL_AFTER".into(), self.raise_level_after.into()));
    }
}

/// Starts three members on new volumes in the folder.
async fn spawn_all(version: &Version, folder: &TempDir) -> Result<Cluster> {
    let mut cluster = Cluster::prepare(&version.program, folder.path(), 3).await?;
    cluster.extra_flags = SMALL_WAL_FLAGS.map(str::to_owned).into();
    cluster.has_apps = true;
    version.select(&mut cluster);
    cluster.spawn_all()?;
    Ok(cluster)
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
        let mut cluster = spawn_all(version, &folder).await?;
        cluster.found_and_form().await?;
        let member = cluster.member(0)?;
        writes::round(member, PREVIOUS.features, 1).await?;
        writes::compact(member.address, 6).await?;
        ListApp::connect(member).await?.append(STAMPED, 2).await?;
        writes::force_snapshot(&cluster).await?;
        writes::round(member, PREVIOUS.features, 2).await?;
        ListApp::connect(member).await?.append_at_once("batched", 8).await?;

        let before = Contents::of_member(cluster.member(0)?, PREVIOUS.features, None).await?;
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

    /// Checks the cluster under member 0, which runs the previous release, and under member 2, which runs the current version.
    async fn check_mixed(&self) -> Result<()> {
        for leader in [0, 2] {
            // A request that is in flight during an election proves nothing about this leader, so the round is repeated.
            let forward = async || forward_requests(&self.cluster, leader).await;
            self.cluster.seen(&format!("requests forwarded to member {leader}"), forward).await??;
            progress(&self.load, "in the mixed cluster").await?;
            check_members(&self.cluster, &self.before).await?;
        }
        Ok(())
    }

    /// Rolls every member back to the previous release, checks it, and upgrades again.
    async fn roll_back_and_finish(mut self) -> Result<()> {
        for ordinal in [2, 1, 0] {
            // Without a delay, a rolled-back leader may raise the level to what the newer version reported, before it has reported its own.
            self.restart(&[ordinal], &Version::previous()?.delayed()).await?;
        }
        check_members(&self.cluster, &self.before).await?;
        self.restart(&[0, 1, 2], &Version::current()?).await?;
        self.finish().await
    }

    /// Checks the load and all data on every member, and that every kind of request works now.
    async fn finish(self) -> Result<()> {
        let operations = self.load.finish().await?;
        check_members(&self.cluster, &self.before).await?;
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
async fn check_members(cluster: &Cluster, before: &Contents) -> Result<()> {
    let first = cluster.member(0)?.address;
    let revision = contents::current_revision(first).await?;
    let hash = contents::hash(first, revision).await?;
    for member in &cluster.members {
        let found = Contents::of_member(member, PREVIOUS.features, Some(before.revision)).await?;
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

//! Starts the members of a cluster in the private network, injects faults into them, and heals them.

use anyhow::{Context, Result, ensure};
use outrigger_tests::cluster::{Cluster, ClusterMember, STEP};
use outrigger_tests::journal::Journal;
use outrigger_tests::process::{Process, Spec};
use outrigger_tests::wait;

use super::network::{Network, range};
use super::plan::{Kind, Strike};
use super::value_damage::ValueDamage;

/// Small segments and frequent snapshots, so that a short run allocates and releases segments and sends snapshots.
const FLAGS: [&str; 8] = [
    "--max-request-bytes",
    "65536",
    "--wal-segment-bytes",
    "1048576",
    "--snapshot-every-bytes",
    "1048576",
    "--listen-app=127.0.0.1:2382",
    "--app-limit-bytes=1MiB",
];
/// Percentage of the packets between members that a lossy network drops.
const LOSS_PERCENT: u8 = 20;
/// Exit status of a member that ends itself; from the sidecar's `fatal`.
const EXIT_STATUS: i32 = 70;
/// Text of a panic in the log; a panic has the same exit status, so the status does not show it.
const PANIC: &str = "panicked at";
const ALARM: &str = "outrigger_nospace{cause=\"disk\"}";
/// Log text of a member with a full disk; the alarm may last only milliseconds, because a snapshot releases segments.
const FULL: &str = "the disk is full";
/// Log text of a member whose stream to another one ended.
const BROKEN: &str = "stream broke";
/// Log text of a member that has received a snapshot and goes on from there.
const INSTALLED: &str = "snapshot installed";

/// Counters that show whether a fault had an effect.
#[derive(Clone, Copy, Debug)]
pub(super) struct Traces {
    /// Packets that were dropped.
    dropped: u64,
    slow_syncs: u64,
    /// How often the victim logged a full disk.
    full_disks: usize,
}

#[derive(Debug)]
pub(super) struct Members {
    // Declared before `network`, so that the members end before their network does.
    pub(super) cluster: Cluster,
    network: Network,
    pub(super) damage: ValueDamage,
}

impl Members {
    /// A cluster of `size` members that serves clients on each.
    ///
    /// # Errors
    /// When the network cannot be made or a step of the founding is not seen in time.
    pub(super) async fn start(
        program: &std::path::Path,
        folder: &std::path::Path,
        size: u8,
        journal: Journal,
    ) -> Result<Self> {
        let network = Network::build(size.into(), folder).await?;
        let mut cluster = Cluster::prepare_on(range(), program, folder, size).await?;
        cluster.extra_flags = FLAGS.map(str::to_owned).to_vec();
        // The network is private. A variable, because a released binary rejects an unknown flag.
        cluster.extra_environment.push(("OUTRIGGER_ALLOW_UNAUTHENTICATED".into(), "clients,peers".into()));
        let mut members = Self { cluster, network, damage: ValueDamage::new(journal) };
        for place in 0..size.into() {
            members.spawn(place)?;
        }
        members.cluster.found_and_form().await?;
        Ok(members)
    }

    /// Changes `spec` so that its program runs in a member's own network.
    pub(super) fn inside(&self, place: usize, spec: Spec) -> Result<Spec> {
        self.network.inside(place, spec)
    }

    /// Reads the counters, for a comparison after the fault.
    pub(super) async fn traces(&self, victim: usize) -> Result<Traces> {
        Ok(Traces {
            dropped: self.network.dropped()?,
            slow_syncs: slow_syncs(self.cluster.member(victim)?).await?,
            full_disks: said(self.cluster.member(victim)?, FULL),
        })
    }

    /// Injects the fault.
    pub(super) async fn strike(&mut self, strike: &Strike, victim: usize) -> Result<()> {
        let size = self.cluster.members.len();
        match strike.kind {
            Kind::Kill => self.cluster.kill(victim)?,
            Kind::KillAll => self.cluster.kill_all()?,
            Kind::Pause => self.cluster.member_mut(victim)?.process()?.pause()?,
            Kind::Partition => self.isolate(victim)?,
            Kind::LeftBehind => self.leave_behind(victim).await?,
            Kind::DamagedValues => self.damage.strike(&self.cluster).await?,
            Kind::OneWay => self.network.cut(victim, (victim + strike.towards) % size)?,
            Kind::LossyNetwork => {
                (0..size).try_for_each(|place| self.network.lose(place, LOSS_PERCENT))?;
            }
            Kind::FailedSync
            | Kind::FailedWrite
            | Kind::NoRoomToWrite
            | Kind::ShortWrite
            | Kind::FullDisk
            | Kind::HungDisk
            | Kind::HungApplier
            | Kind::SlowDisk => self.fail_point(victim, strike.kind.fail_point().unwrap_or_default()).await?,
        }
        Ok(())
    }

    /// Drops everything between the victim and the others.
    fn isolate(&self, victim: usize) -> Result<()> {
        let mut others = (0..self.cluster.members.len()).filter(|place| *place != victim);
        others.try_for_each(|other| {
            self.network.cut(victim, other)?;
            self.network.cut(other, victim)
        })
    }

    /// Isolates a follower until it lacks entries that the leader does not have any more.
    ///
    /// A leader keeps 16 MiB of log for late followers, but nothing on a full disk.
    async fn leave_behind(&self, victim: usize) -> Result<()> {
        let leader = self.cluster.leader().await?;
        let broken_before = said(self.cluster.member(leader)?, BROKEN);
        self.isolate(victim)?;
        // Before, the status may be older than the entries that came last.
        let follower = self.cluster.member(victim)?;
        let is_alone = async || follower.status().await.ok().filter(|status| status.leader_id == 0);
        let last =
            wait::until(&format!("{} without a leader", follower.name), STEP, is_alone).await?.last_index;
        let member = self.cluster.member(leader)?;
        // Until the connection breaks, entries that were sent into it may still arrive: the network delivers them once it is whole.
        let is_broken = async || (said(member, BROKEN) > broken_before).then_some(());
        wait::until(&format!("the end of the stream to {}", follower.name), STEP, is_broken).await?;
        let is_beyond = async || {
            let snapshot = member.status().await?.snapshot_index;
            ensure!(snapshot > last, "the snapshot is at {snapshot}, the follower at {last}");
            Ok(())
        };
        wait::until_ok("a snapshot beyond the follower's log", STEP, is_beyond).await?;
        // A leader on a full disk hands over to a member with room, which would still have the entries.
        let others: Vec<usize> = (0..self.cluster.members.len()).filter(|place| *place != victim).collect();
        for &place in &others {
            self.fill_until_released(place, last).await?;
        }
        for place in others {
            self.fail_point(place, "").await?;
        }
        Ok(())
    }

    /// Fills the member's disk, and waits until its log begins behind the entry that comes after `last`.
    async fn fill_until_released(&self, place: usize, last: u64) -> Result<()> {
        let member = self.cluster.member(place)?;
        let before = said(member, FULL);
        self.fail_point(place, Kind::FullDisk.fail_point().unwrap_or_default()).await?;
        let is_full = async || (said(member, FULL) > before).then_some(());
        wait::until(&format!("{} to find its disk full", member.name), STEP, is_full).await?;
        let is_released = async || {
            let first = member.status().await?.first_index;
            ensure!(first > last + 1, "the log begins at {first}, the follower's ends at {last}");
            Ok(())
        };
        wait::until_ok(&format!("{} to release the entries up to {last}", member.name), STEP, is_released)
            .await
    }

    /// Waits until the fault had an effect: without one it tests nothing.
    pub(super) async fn felt(&mut self, kind: Kind, victim: usize, before: Traces) -> Result<()> {
        let member = self.cluster.member(victim)?;
        match kind {
            Kind::Kill | Kind::KillAll => {
                let runs = member.process.as_ref().is_some_and(|process| !process.has_ended());
                ensure!(!runs, "{} was killed and runs", member.name);
                Ok(())
            }
            Kind::Pause => {
                let process = member.process.as_ref().context("no process")?;
                let is_stopped = async || process.is_stopped().then_some(());
                wait::until(&format!("{} to stand still", member.name), STEP, is_stopped).await
            }
            Kind::SlowDisk => {
                let is_felt = async || {
                    ensure!(slow_syncs(member).await? > before.slow_syncs, "no sync took long");
                    Ok(())
                };
                wait::until_ok(&format!("a slow sync of {}", member.name), STEP, is_felt).await
            }
            Kind::DamagedValues => self.damage.check_repairs(&self.cluster).await,
            Kind::HungDisk => member.reports_a_stall("wal").await.map(drop),
            Kind::HungApplier => member.reports_a_stall("applier").await.map(drop),
            Kind::Partition | Kind::OneWay | Kind::LossyNetwork | Kind::LeftBehind => {
                let is_felt = async || self.network.dropped().ok().filter(|count| *count > before.dropped);
                wait::until("packets dropped", STEP, is_felt).await.map(drop)
            }
            Kind::FailedSync | Kind::FailedWrite | Kind::NoRoomToWrite | Kind::ShortWrite => {
                let has_ended = || member.process.as_ref().is_some_and(Process::has_ended);
                let what = format!("the end of {}, whose log could not be written", member.name);
                wait::until(&what, STEP, async || has_ended().then_some(())).await
            }
            Kind::FullDisk => {
                let is_found = async || (said(member, FULL) > before.full_disks).then_some(());
                wait::until(&format!("{} to find its disk full", member.name), STEP, is_found).await
            }
        }
    }

    /// Ends the fault, restarts members that ended, and waits until every member answers.
    pub(super) async fn heal(&mut self, kind: Kind, victim: usize) -> Result<()> {
        let installed = said(self.cluster.member(victim)?, INSTALLED);
        self.network.heal()?;
        if kind == Kind::DamagedValues {
            self.damage.heal(&self.cluster).await?;
        }
        if kind == Kind::Pause {
            self.cluster.member_mut(victim)?.process()?.resume()?;
        }
        for place in 0..self.cluster.members.len() {
            let may_end = place == victim && ends_the_process(kind);
            if !self.runs(place, may_end).await? {
                self.spawn(place)?;
            }
        }
        if kind.fail_point().is_some() {
            self.fail_point(victim, "").await?;
        }
        let member = self.cluster.member(victim)?;
        if kind == Kind::FullDisk {
            let is_over = async || {
                ensure!(member.metric(ALARM).await? == 0, "{ALARM} is 1");
                Ok(())
            };
            wait::until_ok(&format!("the end of the alarm of {}", member.name), STEP, is_over).await?;
        }
        if kind == Kind::LeftBehind {
            let is_installed = async || (said(member, INSTALLED) > installed).then_some(());
            wait::until(&format!("a snapshot for {}", member.name), STEP, is_installed).await?;
        }
        self.cluster.serving().await
    }

    /// Whether the member runs; an end by itself is an error, unless `may_end` and the exit status allow it.
    async fn runs(&mut self, place: usize, may_end: bool) -> Result<bool> {
        let member = self.cluster.member_mut(place)?;
        let Some(process) = &mut member.process else { return Ok(false) };
        if process.is_running() {
            return Ok(true);
        }
        let status = process.ended(STEP).await?;
        let is_due = may_end && status.code() == Some(EXIT_STATUS);
        ensure!(is_due, "{} ended by itself ({status}); {}", member.name, process.log_tail(20));
        Ok(false)
    }

    /// Checks that every member runs and that none has ever panicked.
    ///
    /// # Errors
    /// The first member that does not run or has panicked.
    pub(super) async fn sound(&mut self) -> Result<()> {
        for place in 0..self.cluster.members.len() {
            let runs = self.runs(place, false).await?;
            let member = self.cluster.member_mut(place)?;
            ensure!(runs, "{} does not run", member.name);
            let name = member.name.clone();
            let process = member.process()?;
            ensure!(!process.log().contains(PANIC), "{name} panicked; {}", process.log_tail(40));
        }
        Ok(())
    }

    fn spawn(&mut self, place: usize) -> Result<()> {
        let spec = self.cluster.spec(place, self.cluster.members.len())?;
        let spec = self.network.inside(place, spec)?;
        self.cluster.member_mut(place)?.spawn_with_fail_points(spec)
    }

    async fn fail_point(&self, place: usize, text: &str) -> Result<()> {
        self.cluster.member(place)?.set_fail_points(text).await
    }
}

/// How often the member has logged this text.
fn said(member: &ClusterMember, text: &str) -> usize {
    member.process.as_ref().map_or(0, |process| process.log().matches(text).count())
}

/// Syncs that took longer than 0.1 s, by the member's own histogram.
async fn slow_syncs(member: &ClusterMember) -> Result<u64> {
    let all = member.metric("outrigger_wal_fsync_seconds_count").await?;
    let quick = member.metric("outrigger_wal_fsync_seconds_bucket{le=\"0.1024\"}").await?;
    Ok(all.saturating_sub(quick))
}

/// Whether the member ends itself on this fault.
const fn ends_the_process(kind: Kind) -> bool {
    match kind {
        Kind::FailedSync | Kind::FailedWrite | Kind::NoRoomToWrite | Kind::ShortWrite => true,
        Kind::Kill
        | Kind::KillAll
        | Kind::Pause
        | Kind::Partition
        | Kind::OneWay
        | Kind::LossyNetwork
        | Kind::LeftBehind
        | Kind::FullDisk
        | Kind::SlowDisk
        | Kind::HungDisk
        | Kind::HungApplier
        | Kind::DamagedValues => false,
    }
}

//! Measures continuous backup into a folder on the members' disk: what it costs puts, and how fast an archive is replayed.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use outrigger_tests::archiver::{Backups, KEYS, caught_up, reported};
use outrigger_tests::cluster::Cluster;
use outrigger_tests::process::Process;
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;

use super::system::MEMBERS;
use super::throughput::{label, plan_at};
use super::{Better, Group, Kind, Run, Side, Table};
use crate::histogram::Histogram;
use crate::load::{self, Action, Plan};

const CLIENTS: u32 = 64;
/// The control has no archiver either, so it shows the method's own error.
const COLUMNS: [&str; 4] = ["off", "control", "encrypted", "plaintext"];
const ENCRYPTED: usize = 2;
/// A round must take less than the 5 s after which a segment is sealed, or an archiver would do that in another cluster's turn.
const TURN: Duration = Duration::from_secs(1);
const TURNS: u32 = 8;
const BULK_MIB: u32 = 1024;
const REPLAYED_PUTS: [u32; 2] = [200_000, 2_000_000];

async fn start(run: &Run, sides: &[Side], folder: &Path) -> Result<(Cluster, Backups, Plan)> {
    let side = sides.iter().rfind(|side| side.kind == Kind::Outrigger);
    let side = side.context("archiving is measured on outrigger: add it to --systems")?;
    let mut cluster = Cluster::prepare(&side.program, folder, MEMBERS).await?;
    cluster.extra_flags.push(format!("--quota-bytes={}", 4_u64 << 30));
    cluster.spawn_all()?;
    cluster.found_and_form().await?;
    let leader = *cluster.endpoints().get(cluster.leader().await?).context("no leader")?;
    let backups = Backups::of(&cluster, folder)?;
    Ok((cluster, backups, plan_at(run, leader, Action::Put, CLIENTS)))
}

/// The cluster for one column of the table, with the totals of its measurements.
struct Subject {
    place: usize,
    archiver: Option<Process>,
    cluster: Cluster,
    backups: Backups,
    plan: Plan,
    latencies: Histogram,
    elapsed: Duration,
    server_cpu: Duration,
}

impl Subject {
    async fn start(run: &mut Run, sides: &[Side], place: usize) -> Result<Self> {
        let folder = run.fresh_folder();
        let (cluster, mut backups, plan) = start(run, sides, &folder).await?;
        if place == ENCRYPTED {
            backups.variables.insert("OUTRIGGER_ENCRYPT_TO", KEYS[0].0.to_owned());
        }
        let archiver = (place >= ENCRYPTED).then(|| backups.archiver()).transpose()?;
        if archiver.is_some() {
            backups.base().await?;
        }
        Ok(Self {
            place,
            archiver,
            cluster,
            backups,
            plan: Plan { warm_up: TURN / 4, measured: TURN * 3 / 4, ..plan },
            latencies: Histogram::default(),
            elapsed: Duration::ZERO,
            server_cpu: Duration::ZERO,
        })
    }

    async fn take_turn(&mut self) -> Result<()> {
        let members = self.cluster.members.iter().filter_map(|member| member.process.as_ref());
        let servers: Vec<u32> = members.chain(&self.archiver).map(Process::pid).collect();
        let puts = load::run(&self.plan, &servers).await?;
        self.latencies.add(&puts.latencies);
        self.elapsed += puts.elapsed;
        self.server_cpu += puts.server_cpu;
        Ok(())
    }

    /// Adds its figures to the table, and returns its puts per second.
    async fn finish(self, table: &mut Table) -> Result<f64> {
        let requests = f64::from(u32::try_from(self.latencies.total())?);
        let throughput = requests / self.elapsed.as_secs_f64();
        for (unit, value) in [
            (("requests/s", Better::Higher), throughput),
            (("p99 ms", Better::Lower), self.latencies.quantile(990).as_secs_f64() * 1e3),
            (("server CPU µs/request", Better::Lower), self.server_cpu.as_secs_f64() * 1e6 / requests),
        ] {
            table.add(self.place, &label("put", CLIENTS), unit, value);
        }
        if let Some(mut archiver) = self.archiver {
            table.add(self.place, "archiver", ("peak RSS MiB", Better::Lower), peak_mib(&archiver)?);
            archiver.terminate(outrigger_tests::cluster::STEP).await?;
            let windows = self.backups.run("backup list --archive").await?;
            let revision = self.cluster.leader_status().await?.revision;
            ensure!(
                windows.contains(&format!(" 1-{revision} ")),
                "the archiver fell behind revision {revision}: {windows}"
            );
        }
        drop(self.cluster);
        fs::remove_dir_all(&self.backups.folder)?;
        Ok(throughput)
    }
}

/// Each repetition starts a cluster for every column. They take short turns under load, because a shared machine's speed drifts by
/// more than archiving costs.
pub(super) async fn cost(run: &Run, sides: &[Side]) -> Result<Table> {
    let mut run = run.apart("archive", COLUMNS.map(str::to_owned).into());
    let mut random = StdRng::seed_from_u64(0);
    let mut throughputs = COLUMNS.map(|_| Vec::new());
    for _ in 0..run.options.repetitions(Group::Archive) {
        let mut places: Vec<usize> = (0..COLUMNS.len()).collect();
        places.shuffle(&mut random);
        let mut subjects = Vec::new();
        for place in places {
            subjects.push(Subject::start(&mut run, sides, place).await?);
        }
        for _ in 0..TURNS {
            for subject in &mut subjects {
                subject.take_turn().await?;
            }
        }
        // An archiver stops reading just after its signal. Only the last cluster's has had no idle time to catch up, so it is checked first.
        for subject in subjects.into_iter().rev() {
            let column = throughputs.get_mut(subject.place).context("no such column")?;
            column.push(subject.finish(&mut run.table).await?);
        }
    }
    let [off, control, encrypted, plaintext] = &throughputs;
    let both: Vec<f64> = off.iter().zip(control).map(|(off, control)| off.midpoint(*control)).collect();
    run.table.note_client(format!(
        "Throughput lost, mean ± two standard errors: encrypted {}, plaintext {}. Control against off: {}.",
        loss(&both, encrypted),
        loss(&both, plaintext),
        loss(off, control),
    ));
    Ok(run.table)
}

fn peak_mib(process: &Process) -> Result<f64> {
    let status = procfs::process::Process::new(process.pid().cast_signed())?.status()?;
    Ok(f64::from(u32::try_from(status.vmhwm.unwrap_or(0))?) / 1024.0)
}

/// Writes 1 GiB of 1 MiB values as fast as three members commit them. It fails if the archive has a gap.
pub(super) async fn bulk_load(run: &Run, sides: &[Side]) -> Result<Table> {
    let mut run = run.apart("bulk", ["encrypted", "plaintext"].map(str::to_owned).into());
    for place in [0, 1].repeat(3) {
        let folder = run.fresh_folder();
        let (cluster, mut backups, plan) = start(&run, sides, &folder).await?;
        backups.variables.extend((place == 0).then(|| ("OUTRIGGER_ENCRYPT_TO", KEYS[0].0.to_owned())));
        let archiver = backups.archiver()?;
        backups.base().await?;
        let started = Instant::now();
        load::fill(&Plan { clients: 8, value_size_bytes: 1 << 20, ..plan }, BULK_MIB.into()).await?;
        let loaded = started.elapsed();
        reported(&cluster, |report| report.revision > i64::from(BULK_MIB)).await?;
        let behind = started.elapsed().saturating_sub(loaded);
        let windows = backups.run("backup list --archive").await?;
        ensure!(windows.contains(&format!(" 1-{} ", BULK_MIB + 1)), "the archive has a gap: {windows}");
        run.table.add(
            place,
            "bulk load",
            ("MiB/s", Better::Higher),
            f64::from(BULK_MIB) / loaded.as_secs_f64(),
        );
        run.table.add(place, "last put to archived", ("s", Better::Lower), behind.as_secs_f64());
        run.table.add(place, "archiver", ("peak RSS MiB", Better::Lower), peak_mib(&archiver)?);
        drop((archiver, cluster));
        fs::remove_dir_all(&folder)?;
    }
    Ok(run.table)
}

/// By how much `other` is below `base`, pair by pair.
fn loss(base: &[f64], other: &[f64]) -> String {
    let losses = || base.iter().zip(other).map(|(base, other)| 100.0 * (1.0 - other / base));
    let count: f64 = losses().map(|_| 1.0).sum();
    let mean = losses().sum::<f64>() / count;
    if base.len() < 2 {
        return format!("{mean:.1} %");
    }
    let variance = losses().map(|loss| (loss - mean).powi(2)).sum::<f64>() / (count - 1.0);
    format!("{mean:.1} ± {:.1} %", 2.0 * (variance / count).sqrt())
}

/// Times whole commands. Both replay every put; `extract` then prints 100 keys, and `fetch` writes and verifies a snapshot file.
pub(super) async fn replay(run: &Run, sides: &[Side]) -> Result<Table> {
    let mut run = run.apart("replay", REPLAYED_PUTS.map(|puts| format!("{puts} puts")).into());
    let folder = run.fresh_folder();
    let (cluster, backups, plan) = start(&run, sides, &folder).await?;
    let archiver = backups.archiver()?;
    backups.base().await?;
    load::fill(&plan, REPLAYED_PUTS[1].into()).await?;
    caught_up(&cluster).await?;
    drop((archiver, cluster));
    for (place, puts) in REPLAYED_PUTS.into_iter().enumerate().cycle().take(6) {
        for (label, command) in [
            ("replay", "extract --prefix=bench/00000000"),
            ("replay into a snapshot file", "fetch --latest=shop/orders out.db"),
        ] {
            let started = Instant::now();
            backups.run(&format!("backup {command} --to-revision={}", puts + 1)).await?;
            let speed = f64::from(puts) / started.elapsed().as_secs_f64();
            run.table.add(place, label, ("puts/s", Better::Higher), speed);
        }
    }
    fs::remove_dir_all(&folder)?;
    Ok(run.table)
}

#[cfg(test)]
mod tests {
    use super::loss;

    #[test]
    fn a_loss_is_paired_so_that_drift_cancels() {
        assert_eq!(loss(&[100.0, 1000.0], &[96.0, 960.0]), "4.0 ± 0.0 %");
        assert_eq!(loss(&[100.0, 1000.0], &[98.0, 940.0]), "4.0 ± 4.0 %");
        assert_eq!(loss(&[100.0], &[101.0]), "-1.0 %");
    }
}

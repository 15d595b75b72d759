//! Measures continuous backup into a folder on the members' disk: what it costs puts, and how fast an archive is replayed.

use std::fs;
use std::path::Path;
use std::time::Instant;

use anyhow::{Context, Result, ensure};

use super::system::MEMBERS;
use super::throughput::{label, plan_at};
use super::{Better, Group, Kind, Run, Side, Table};
use crate::archiver::{Backups, KEYS, caught_up};
use crate::cluster::Cluster;
use crate::load::{self, Action, Plan};
use crate::process::Process;

const CLIENTS: u32 = 64;
const REPLAYED_PUTS: [u32; 2] = [200_000, 2_000_000];

async fn start(run: &Run, sides: &[Side], folder: &Path) -> Result<(Cluster, Backups, Plan)> {
    let side = sides.iter().rfind(|side| side.kind == Kind::Outrigger);
    let side = side.context("archiving is measured on outrigger: add it to --systems")?;
    let cluster = Cluster::start(&side.program, folder, MEMBERS).await?;
    let leader = *cluster.endpoints().get(cluster.leader().await?).context("no leader")?;
    let backups = Backups::of(&cluster, folder)?;
    Ok((cluster, backups, plan_at(run, leader, Action::Put, CLIENTS)))
}

/// Each repetition measures every column on a fresh cluster, beginning with another one.
pub(super) async fn cost(run: &Run, sides: &[Side]) -> Result<Table> {
    let mut run = run.apart("archive", ["off", "encrypted", "plaintext"].map(str::to_owned).into());
    let label = label("put", CLIENTS);
    for repetition in 0..run.options.repetitions(Group::Archive) as usize {
        for place in (0..3).cycle().skip(repetition).take(3) {
            let folder = run.fresh_folder();
            let (cluster, mut backups, plan) = start(&run, sides, &folder).await?;
            backups.variables.extend((place == 1).then(|| ("OUTRIGGER_ENCRYPT_TO", KEYS[0].0.to_owned())));
            let archiver = (place > 0).then(|| backups.archiver()).transpose()?;
            if archiver.is_some() {
                backups.base().await?;
            }
            let processes =
                cluster.members.iter().filter_map(|member| member.process.as_ref()).chain(&archiver);
            let puts = load::run(&plan, &processes.map(Process::pid).collect::<Vec<_>>()).await?;
            let requests = f64::from(u32::try_from(puts.requests)?);
            run.table.add(
                place,
                &label,
                ("requests/s", Better::Higher),
                requests / puts.elapsed.as_secs_f64(),
            );
            run.table.add(
                place,
                &label,
                ("p99 ms", Better::Lower),
                puts.latencies.quantile(990).as_secs_f64() * 1e3,
            );
            run.table.add(
                place,
                &label,
                ("server CPU µs/request", Better::Lower),
                puts.server_cpu.as_secs_f64() * 1e6 / requests,
            );
            if let Some(mut archiver) = archiver {
                let status = procfs::process::Process::new(archiver.pid().cast_signed())?.status()?;
                let peak = f64::from(u32::try_from(status.vmhwm.unwrap_or(0))?) / 1024.0;
                run.table.add(place, "archiver", ("peak RSS MiB", Better::Lower), peak);
                // It stops reading just after the signal, so this shows that it had kept up.
                archiver.terminate(crate::cluster::STEP).await?;
                let (windows, revision) =
                    (backups.run("backup list --archive").await?, cluster.leader_status().await?.revision);
                ensure!(
                    windows.contains(&format!(" 1-{revision} ")),
                    "the archiver fell behind revision {revision}: {windows}"
                );
            }
            drop(cluster);
            fs::remove_dir_all(&folder)?;
        }
    }
    Ok(run.table)
}

/// Times the whole `backup fetch`: it also writes and verifies the snapshot file.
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
        let started = Instant::now();
        backups.run(&format!("backup fetch --latest=shop/orders --to-revision={} out.db", puts + 1)).await?;
        run.table.add(
            place,
            "replay",
            ("puts/s", Better::Higher),
            f64::from(puts) / started.elapsed().as_secs_f64(),
        );
    }
    fs::remove_dir_all(&folder)?;
    Ok(run.table)
}

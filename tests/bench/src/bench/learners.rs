//! Measures what permanent learners cost: the latency of puts, and the CPU time and memory of the leader.

use anyhow::{Context, Result};
use outrigger_tests::cluster::Cluster;
use outrigger_tests::proc_stat::Usage;

use super::system::MEMBERS;
use super::throughput::{label, noise, plan};
use super::{Better, Group, Kind, NOISE_LIMIT, Run, Side, System, Table};
use crate::load::{self, Action};

/// The numbers of learners, which are the table's columns.
const LEARNERS: [u8; 3] = [0, 5, 20];
const CLIENTS: [u32; 2] = [1, 64];

/// Each repetition measures every number of learners on a fresh cluster, beginning with another one.
pub(super) async fn learners(run: &Run, sides: &[Side]) -> Result<Table> {
    let mut run = run.apart("learners", LEARNERS.map(|count| format!("{count} learners")).into());
    let side = sides.iter().rfind(|side| side.kind == Kind::Outrigger);
    let side = side.context("learners are measured on outrigger: add it to --systems")?;
    for repetition in 0..run.options.repetitions(Group::Learners) as usize {
        for (place, count) in LEARNERS.into_iter().enumerate().cycle().skip(repetition).take(LEARNERS.len()) {
            let folder = run.fresh_folder();
            let mut cluster = Cluster::start(&side.program, &folder, MEMBERS).await?;
            cluster.add_learners(count).await?;
            measure(&mut run, System::Outrigger(Box::new(cluster)), place).await?;
            std::fs::remove_dir_all(&folder).with_context(|| format!("removing {}", folder.display()))?;
        }
    }
    Ok(run.table)
}

async fn measure(run: &mut Run, system: System, place: usize) -> Result<()> {
    for clients in CLIENTS {
        let plan = plan(run, &system, Action::Put, clients).await?;
        let leader = system.leader_pid().await?;
        let pids = system.pids();
        // The leader is read at the times at which the load generator reads all servers.
        let leader_cpu = async {
            tokio::time::sleep(plan.warm_up).await;
            let before = Usage::of(leader)?.cpu;
            tokio::time::sleep(plan.measured).await;
            anyhow::Ok(Usage::of(leader)?.cpu.saturating_sub(before))
        };
        let (puts, leader_cpu) = tokio::try_join!(load::run(&plan, &pids), leader_cpu)?;
        let (label, table) = (label("put", clients), &mut run.table);
        let requests = f64::from(u32::try_from(puts.requests)?);
        table.add(place, &label, ("requests/s", Better::Higher), requests / puts.elapsed.as_secs_f64());
        for (unit, value) in [
            ("p50 ms", puts.latencies.quantile(500).as_secs_f64() * 1e3),
            ("p99 ms", puts.latencies.quantile(990).as_secs_f64() * 1e3),
            ("leader CPU µs/request", leader_cpu.as_secs_f64() * 1e6 / requests),
            ("server CPU µs/request", puts.server_cpu.as_secs_f64() * 1e6 / requests),
            ("leader RSS MiB", f64::from(u32::try_from(Usage::of(leader)?.rss_bytes >> 10)?) / 1024.0),
            ("failed requests", f64::from(u32::try_from(puts.errors)?)),
        ] {
            table.add(place, &label, (unit, Better::Lower), value);
        }
        if noise(&puts) > NOISE_LIMIT {
            table.mark_disturbed(&label);
        }
    }
    Ok(())
}

//! Measures commands of an application's own state machine, beside what else a service could do: put its state into etcd or into Outrigger, or
//! replicate it with a library in its own process.

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;
use outrigger_tests::addresses::AddressRange;
use outrigger_tests::binaries;
use tokio::process::Command;

use super::applications::{Applications, Language, Load, Report, with_apps};
use super::lifecycle::kills;
use super::system::MEMBERS;
use super::table::{Better, Table};
use super::throughput::{label, measured};
use super::{Group, Kind, NOISE_LIMIT, Run, Side, System};
use crate::load::{Action, Meters};

const ROW: &str = "put or command";

/// What is measured, as columns of a table.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum Way {
    /// Puts into etcd.
    EtcdPut,
    /// Puts into Outrigger.
    Put,
    /// Commands through the Rust library.
    Rust,
    /// Commands through the Go library.
    Go,
    /// Commands through the Python library, with asyncio.
    Python,
    /// Commands through dragonboat, with all nodes in one process.
    Dragonboat,
}

impl Way {
    const fn title(self) -> &'static str {
        match self {
            Self::EtcdPut => "put, etcd",
            Self::Put => "put, outrigger",
            Self::Rust => "command, Rust",
            Self::Go => "command, Go",
            Self::Python => "command, Python",
            Self::Dragonboat => "dragonboat 4, embedded",
        }
    }
}

/// Every way at each number of clients, then the first result after the loss of the leader.
pub(super) async fn commands(run: &Run, sides: &[Side]) -> Result<Table> {
    let ways = &run.options.command_columns;
    let names = ways.iter().map(|way| way.title().to_owned()).collect();
    let mut run = run.apart("commands", names);
    let side = |kind| sides.iter().rfind(|side| side.kind == kind).context("this needs etcd and outrigger");
    let (etcd, outrigger) = (side(Kind::Etcd)?, side(Kind::Outrigger)?);
    for repetition in 0..run.options.repetitions(Group::Commands) as usize {
        for turn in 0..ways.len() {
            let place = (turn + repetition) % ways.len();
            let folder = run.fresh_folder();
            match ways.get(place).context("no such way")? {
                Way::EtcdPut => puts(&mut run, &System::start(etcd, &folder).await?, place).await?,
                Way::Put => puts(&mut run, &System::start(outrigger, &folder).await?, place).await?,
                Way::Rust => {
                    let (mut system, mut apps) = with_apps(outrigger, &folder, Language::Rust, &[]).await?;
                    through_library(&mut run, &system, &mut apps, place).await?;
                    let label = "kill -9 of the leader → next answer";
                    kills(&mut run, &mut system, place, (Action::Command, label)).await?;
                }
                Way::Go => {
                    let (system, mut apps) = with_apps(outrigger, &folder, Language::Go, &[]).await?;
                    through_library(&mut run, &system, &mut apps, place).await?;
                }
                Way::Python => {
                    let (system, mut apps) = with_apps(outrigger, &folder, Language::Python, &[]).await?;
                    through_library(&mut run, &system, &mut apps, place).await?;
                }
                Way::Dragonboat => dragonboat(&mut run, &folder, place).await?,
            }
            std::fs::remove_dir_all(&folder).with_context(|| format!("removing {}", folder.display()))?;
        }
    }
    Ok(run.table)
}

async fn puts(run: &mut Run, system: &System, place: usize) -> Result<()> {
    for clients in run.options.clients.clone() {
        measured(run, system, place, (ROW, Action::Put, clients)).await?;
    }
    Ok(())
}

/// The clients run in the leader's application, as dragonboat's do. Their CPU time includes all three replicas.
async fn through_library(
    run: &mut Run,
    system: &System,
    apps: &mut Applications,
    place: usize,
) -> Result<()> {
    let (options, servers, replicas) = (&run.options, system.pids(), apps.pids());
    for &clients in &options.clients {
        let load =
            Load { clients, command_bytes: options.value_size, seconds: options.measured().as_secs_f64() };
        for retries_left in (0..=options.retries).rev() {
            let leader = system.leader().await?;
            apps.measure(leader, Load { seconds: options.warm_up().as_secs_f64().max(0.1), ..load }).await?;
            let (servers_before, replicas_before) = (Meters::read(&servers)?, Meters::read(&replicas)?);
            let report = apps.measure(leader, load).await?;
            let (elapsed, [server_cpu, own_cpu, other_cpu]) = Meters::read(&servers)?.since(&servers_before);
            let (_, [replica_cpu, ..]) = Meters::read(&replicas)?.since(&replicas_before);
            let is_disturbed = other_cpu.saturating_sub(replica_cpu) > elapsed.mul_f64(NOISE_LIMIT);
            if is_disturbed && retries_left > 0 {
                continue;
            }
            record(&mut run.table, place, &report);
            let label = label(ROW, clients);
            for (unit, cpu) in
                [("server CPU µs/request", server_cpu), ("client CPU µs/request", own_cpu + replica_cpu)]
            {
                run.table.add(
                    place,
                    &label,
                    (unit, Better::Lower),
                    cpu.as_secs_f64() * 1e6 / report.requests,
                );
            }
            if is_disturbed {
                run.table.mark_disturbed(&label);
            }
            break;
        }
    }
    Ok(())
}

fn record(table: &mut Table, place: usize, report: &Report) {
    let label = label(ROW, report.clients);
    table.add(place, &label, ("requests/s", Better::Higher), report.requests / report.seconds);
    table.add(place, &label, ("p50 ms", Better::Lower), report.p50_ms);
    table.add(place, &label, ("p99 ms", Better::Lower), report.p99_ms);
}

async fn dragonboat(run: &mut Run, folder: &std::path::Path, place: usize) -> Result<()> {
    let program = binaries::client_in("dragonboat")?;
    let range = AddressRange::claim()?;
    let joined = |texts: Vec<String>| texts.join(",");
    let addresses = (1..=MEMBERS).map(|member| format!("{}:2380", range.address(member))).collect();
    let options = &run.options;
    let output = Command::new(&program)
        .arg("-folder")
        .arg(folder)
        .args(["-addresses", &joined(addresses)])
        .args(["-clients", &joined(options.clients.iter().map(ToString::to_string).collect())])
        .args(["-command-bytes", &options.value_size.to_string()])
        .args(["-warm-up", &format!("{}s", options.warm_up)])
        .args(["-measured", &format!("{}s", options.seconds)])
        .kill_on_drop(true)
        .output()
        .await
        .context("running dragonboat")?;
    ensure!(output.status.success(), "dragonboat: {}", String::from_utf8_lossy(&output.stderr));
    for line in String::from_utf8_lossy(&output.stdout).lines() {
        let report = serde_json::from_str(line).with_context(|| format!("dragonboat said {line:?}"))?;
        record(&mut run.table, place, &report);
    }
    Ok(())
}

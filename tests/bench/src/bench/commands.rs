//! Measures commands of an application's own state machine, beside what else a service could do: put its state into etcd or into Outrigger, or
//! replicate it with a library in its own process.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result};
use clap::ValueEnum;
use outrigger_tests::addresses::AddressRange;
use outrigger_tests::binaries;
use tokio::process::{Child, Command};

use super::applications::{Applications, Language, Load, Report, ask, with_apps};
use super::lifecycle::kills;
use super::system::MEMBERS;
use super::table::{Better, Table};
use super::throughput::{label, measured};
use super::{Group, Kind, NOISE_LIMIT, Run, Side, System};
use crate::load::{Action, Meters};

const ROW: &str = "put or command";
/// Much shorter turns would measure bursts, and move background work into a rival's turn.
const TURN_SECONDS: f64 = 1.0;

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
        let (mut rivals, mut stores) = (Vec::new(), Vec::new());
        for (place, way) in ways.iter().enumerate().cycle().skip(repetition).take(ways.len()) {
            let folder = run.fresh_folder();
            let machine = match way {
                Way::EtcdPut | Way::Put => {
                    stores.push((place, if matches!(way, Way::Put) { outrigger } else { etcd }));
                    continue;
                }
                Way::Rust => Machine::with_library(outrigger, &folder, Language::Rust).await?,
                Way::Go => Machine::with_library(outrigger, &folder, Language::Go).await?,
                Way::Python => Machine::with_library(outrigger, &folder, Language::Python).await?,
                Way::Dragonboat => Machine::dragonboat(&folder)?,
            };
            rivals.push(Rival { place, machine });
        }
        for clients in run.options.clients.clone() {
            compare(&mut run, &mut rivals, clients).await?;
        }
        rivals.retain(|rival| matches!(rival.machine, Machine::Library(_, Applications::Rust(_))));
        for mut rival in rivals {
            if let Machine::Library(system, _) = &mut rival.machine {
                let label = "kill -9 of the leader → next answer";
                kills(&mut run, system, rival.place, (Action::Command, label)).await?;
            }
        }
        for (place, side) in stores {
            let system = System::start(side, &run.fresh_folder()).await?;
            for clients in run.options.clients.clone() {
                measured(&mut run, &system, place, (ROW, Action::Put, clients)).await?;
            }
        }
        std::fs::remove_dir_all(&run.folder).with_context(|| format!("removing {}", run.folder.display()))?;
    }
    Ok(run.table)
}

/// A running state machine, and its column.
struct Rival {
    place: usize,
    machine: Machine,
}

/// Three replicas of the counter. The clients run in the leader's process.
enum Machine {
    Library(System, Applications),
    Dragonboat { process: Box<Child>, _addresses: AddressRange },
}

/// A load's report, with the CPU time of the members, and that of the clients and all three replicas.
struct Turn {
    report: Report,
    server_cpu: Duration,
    client_cpu: Duration,
}

impl Machine {
    async fn with_library(side: &Side, folder: &Path, language: Language) -> Result<Self> {
        let (system, apps) = with_apps(side, folder, language, &[]).await?;
        Ok(Self::Library(system, apps))
    }

    fn dragonboat(folder: &Path) -> Result<Self> {
        let range = AddressRange::claim()?;
        let addresses: Vec<String> =
            (1..=MEMBERS).map(|member| format!("{}:2380", range.address(member))).collect();
        let mut command = Command::new(binaries::client_in("dragonboat")?);
        command.arg("-folder").arg(folder).args(["-addresses", &addresses.join(",")]);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true);
        let process = Box::new(command.spawn().context("starting dragonboat")?);
        Ok(Self::Dragonboat { process, _addresses: range })
    }

    fn server_pids(&self) -> Vec<u32> {
        match self {
            Self::Library(system, _) => system.pids(),
            Self::Dragonboat { .. } => Vec::new(),
        }
    }

    fn replica_pids(&self) -> Vec<u32> {
        match self {
            Self::Library(_, apps) => apps.pids(),
            Self::Dragonboat { process, .. } => process.id().into_iter().collect(),
        }
    }

    async fn turn(&mut self, load: Load) -> Result<Turn> {
        let (servers, replicas) = (self.server_pids(), self.replica_pids());
        let (servers_before, replicas_before) = (Meters::read(&servers)?, Meters::read(&replicas)?);
        let report = match self {
            Self::Library(system, apps) => apps.measure(system.leader().await?, load).await?,
            Self::Dragonboat { process, .. } => ask(process, load).await.context("dragonboat")?,
        };
        let (_, [server_cpu, own_cpu, _]) = Meters::read(&servers)?.since(&servers_before);
        let (_, [replica_cpu, ..]) = Meters::read(&replicas)?.since(&replicas_before);
        Ok(Turn { report, server_cpu, client_cpu: own_cpu + replica_cpu })
    }
}

/// Measures all rivals with this number of clients.
async fn compare(run: &mut Run, rivals: &mut [Rival], clients: u32) -> Result<()> {
    let (options, label) = (&run.options, label(ROW, clients));
    let load = |seconds| Load { clients, command_bytes: options.value_size, seconds };
    let machines = rivals.iter().map(|rival| &rival.machine);
    let pids: Vec<u32> = machines.flat_map(|it| [it.server_pids(), it.replica_pids()].concat()).collect();
    for rival in rivals.iter_mut() {
        rival.machine.turn(load(options.warm_up.max(0.1))).await?;
    }
    for retries_left in (0..=options.retries).rev() {
        let before = Meters::read(&pids)?;
        let turns = take_turns(rivals, load(options.seconds)).await?;
        let (elapsed, [.., other_cpu]) = Meters::read(&pids)?.since(&before);
        let is_disturbed = other_cpu > elapsed.mul_f64(NOISE_LIMIT);
        if is_disturbed && retries_left > 0 {
            continue;
        }
        for (rival, turns) in rivals.iter().zip(&turns) {
            record(&mut run.table, rival.place, &label, turns);
        }
        if is_disturbed {
            run.table.mark_disturbed(&label);
        }
        break;
    }
    Ok(())
}

/// Gives each rival the load in turns, forwards and backwards, so that a change in the machine's speed affects all alike.
async fn take_turns(rivals: &mut [Rival], load: Load) -> Result<Vec<Vec<Turn>>> {
    let mut queue: Vec<(&mut Rival, Vec<Turn>)> =
        rivals.iter_mut().map(|rival| (rival, Vec::new())).collect();
    let (seconds, mut loaded) = (TURN_SECONDS.min(load.seconds / 2.0), 0.0);
    while loaded < load.seconds {
        for _ in 0..2 {
            for (rival, turns) in &mut queue {
                turns.push(rival.machine.turn(Load { seconds, ..load }).await?);
            }
            queue.reverse();
            loaded += seconds;
        }
    }
    Ok(queue.into_iter().map(|(_, turns)| turns).collect())
}

/// A percentile is the mean of those of the turns.
fn record(table: &mut Table, place: usize, label: &str, turns: &[Turn]) {
    let sum = |figure: fn(&Turn) -> f64| turns.iter().map(figure).sum::<f64>();
    let (requests, count) = (sum(|turn| turn.report.requests), turns.len() as f64);
    table.add(place, label, ("requests/s", Better::Higher), requests / sum(|turn| turn.report.seconds));
    for (unit, value) in [
        ("p50 ms", sum(|turn| turn.report.p50_ms) / count),
        ("p99 ms", sum(|turn| turn.report.p99_ms) / count),
        ("server CPU µs/request", sum(|turn| turn.server_cpu.as_secs_f64()) * 1e6 / requests),
        ("client CPU µs/request", sum(|turn| turn.client_cpu.as_secs_f64()) * 1e6 / requests),
    ] {
        table.add(place, label, (unit, Better::Lower), value);
    }
}

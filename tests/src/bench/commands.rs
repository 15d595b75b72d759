//! Measures commands of an application's own state machine, beside what else a service could do: put its state into etcd or into Outrigger, or
//! replicate it with a library in its own process.

use anyhow::{Context, Result, ensure};
use serde::Deserialize;
use tokio::process::Command;

use super::applications::{Language, with_apps};
use super::lifecycle::kills;
use super::system::MEMBERS;
use super::table::{Better, Table};
use super::throughput::measured;
use super::{Kind, Run, Side, System};
use crate::addresses::AddressRange;
use crate::binaries;
use crate::load::Action;

/// What is measured, as columns of a table.
#[derive(Clone, Copy, Debug)]
enum Way {
    EtcdPut,
    Put,
    Rust,
    Python,
    Dragonboat,
}

const WAYS: [(Way, &str); 5] = [
    (Way::EtcdPut, "put, etcd"),
    (Way::Put, "put, outrigger"),
    (Way::Rust, "command, Rust"),
    (Way::Python, "command, Python"),
    (Way::Dragonboat, "dragonboat 4, embedded"),
];

/// Every way at each number of clients, then the first result after the loss of the leader.
pub(super) async fn commands(run: &Run, sides: &[Side]) -> Result<Table> {
    let names = WAYS.iter().map(|(_, name)| (*name).to_owned()).collect();
    let mut run = run.apart("commands", names);
    let flags = ["--app-limit-bytes=128MiB".to_owned()];
    let side = |kind| sides.iter().rfind(|side| side.kind == kind).context("this needs etcd and outrigger");
    let (etcd, outrigger) = (side(Kind::Etcd)?, side(Kind::Outrigger)?);
    for repetition in 0..run.options.repetitions as usize {
        for turn in 0..WAYS.len() {
            let place = (turn + repetition) % WAYS.len();
            let folder = run.fresh_folder();
            match WAYS.get(place).context("no such way")?.0 {
                Way::EtcdPut => puts(&mut run, &System::start(etcd, &folder).await?, place).await?,
                Way::Put => puts(&mut run, &System::start(outrigger, &folder).await?, place).await?,
                Way::Rust => {
                    let (mut system, _apps) = with_apps(outrigger, &folder, Language::Rust, &flags).await?;
                    at_each(&mut run, &system, place, Action::Command).await?;
                    let label = "kill -9 of the leader → next answer";
                    kills(&mut run, &mut system, place, (Action::Command, label)).await?;
                }
                Way::Python => {
                    let (system, _apps) = with_apps(outrigger, &folder, Language::Python, &flags).await?;
                    at_each(&mut run, &system, place, Action::Command).await?;
                }
                Way::Dragonboat => dragonboat(&mut run, &folder, place).await?,
            }
            std::fs::remove_dir_all(&folder).with_context(|| format!("removing {}", folder.display()))?;
        }
    }
    Ok(run.table)
}

async fn puts(run: &mut Run, system: &System, place: usize) -> Result<()> {
    at_each(run, system, place, Action::Put).await
}

async fn at_each(run: &mut Run, system: &System, place: usize, action: Action) -> Result<()> {
    for clients in run.options.clients.clone() {
        measured(run, system, place, ("put or command", action, clients)).await?;
    }
    Ok(())
}

/// A line that `tests/dragonboat` prints.
#[derive(Debug, Deserialize)]
struct Seen {
    clients: u32,
    requests: f64,
    seconds: f64,
    p50_ms: f64,
    p99_ms: f64,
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
        let seen: Seen = serde_json::from_str(line).with_context(|| format!("dragonboat said {line:?}"))?;
        let label = super::throughput::label("put or command", seen.clients);
        run.table.add(place, &label, ("requests/s", Better::Higher), seen.requests / seen.seconds);
        run.table.add(place, &label, ("p50 ms", Better::Lower), seen.p50_ms);
        run.table.add(place, &label, ("p99 ms", Better::Lower), seen.p99_ms);
    }
    Ok(())
}

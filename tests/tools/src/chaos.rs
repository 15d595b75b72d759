//! Runs real processes under faults (kills, pauses, packet loss, failing, full, slow and hung disks, damaged values), and checks the
//! clients' history and what their watchers saw.

use std::collections::BTreeMap;
use std::io::Write;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Parser;

mod coverage;
mod members;
mod network;
mod plan;
mod queue;
mod value_damage;

use crate::watchers::Watchers;
use crate::watchers::bundles::Bundles;
use crate::watchers::chronicle::Chronicle;
use coverage::Past;
use members::Members;
use outrigger_tests::availability::Availability;
use outrigger_tests::history::{Operation, Outcome};
use outrigger_tests::journal::Journal;
use outrigger_tests::nemesis::progress;
use outrigger_tests::workload::{Plan, Workload};
use outrigger_tests::{binaries, process, verdict};
use plan::{Strike, Victim};
use queue::Queue;

/// Pause between two calls of a client: shorter than almost every fault.
const PAUSE: Duration = Duration::from_millis(5);
/// Lines of each log that a failed run prints.
const LOG_LINES: usize = 6;

/// Runs a cluster of real processes under faults, and judges what clients saw. Needs root and its own network namespace.
#[derive(Clone, Debug, Parser)]
#[command(name = "chaos")]
pub struct Options {
    /// The `outrigger` executable, built with the feature `fail-points`; beside this one if not given.
    #[arg(long, value_name = "PATH")]
    pub outrigger: Option<PathBuf>,
    /// The program of `tests/etcd/watchers`; built if not given.
    #[arg(long, value_name = "PATH")]
    pub watchers: Option<PathBuf>,
    /// Number of members.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(3..=7))]
    pub members: u8,
    /// Faults, one after the other; from 16 on each kind comes.
    #[arg(
        long,
        default_value_t = 36,
        value_parser = clap::builder::RangedU64ValueParser::<usize>::new().range(1..=10_000)
    )]
    pub strikes: usize,
    /// Seed of all random choices; random if not given.
    #[arg(long)]
    pub seed: Option<u64>,
}

/// Runs the faults; prints a line for each, and a summary. If it fails, it keeps the folder with the members' data and logs, and
/// prints where the logs end.
///
/// # Errors
/// When the cluster does not recover in time, or a check fails; the text carries the command that repeats the run.
pub async fn run(options: Options, out: &mut dyn Write) -> Result<()> {
    let seed = options.seed.unwrap_or_else(|| u64::from(rand::random::<u32>()));
    let again =
        format!("again with: make chaos SEED={seed} STRIKES={} MEMBERS={}", options.strikes, options.members);
    let folder = tempfile::tempdir().context("a folder for the data")?;
    match run_seeded(&options, seed, folder.path(), out).await {
        Ok(summary) => writeln!(out, "{summary}")?,
        Err(error) => {
            let kept = folder.keep();
            process::print_ends_of_logs(&kept, LOG_LINES, out)?;
            return Err(error
                .context(again)
                .context(format!("data and logs are kept in {}", kept.display())));
        }
    }
    Ok(())
}

async fn run_seeded(options: &Options, seed: u64, folder: &Path, out: &mut dyn Write) -> Result<String> {
    let program = options.outrigger.clone().map_or_else(binaries::outrigger, Ok)?;
    let watching = options.watchers.clone().map_or_else(binaries::watchers, Ok)?;
    let start = Instant::now();
    let journal = Journal::default();
    let mut members = Members::start(&program, folder, options.members, journal.clone()).await?;
    let endpoints = members.cluster.endpoints();
    let mut watchers = Watchers::start(&watching, folder, &endpoints, seed).await?;
    let mut clients = Clients::start(endpoints, seed, journal)?;
    let mut queue = Queue::start(&members, folder)?;
    let mut met: BTreeMap<&'static str, u32> = BTreeMap::new();
    let mut faults = Vec::new();
    for (number, strike) in plan::plan(seed, options.strikes, options.members.into()).iter().enumerate() {
        // Each fault also ends an application, now and then beside the member that is hit.
        queue.restart(number % members.cluster.members.len())?;
        let struck = hit(&mut members, &mut clients, &mut watchers, &mut queue, strike).await;
        let fault = struck.with_context(|| format!("fault {number}: {strike:?}"))?;
        *met.entry(fault.kind).or_default() += 1;
        let after = start.elapsed().as_secs();
        writeln!(
            out,
            "{after:>4} s  {} of {}: {} writes acknowledged",
            fault.kind,
            fault.member,
            clients.load.acknowledged()
        )?;
        faults.push(fault);
    }
    // A watcher went through a fault only if it saw a later write.
    progress(&clients.load, "after the last fault").await?;
    let Clients { load, bundles, chronicle, .. } = clients;
    let history = load.finish().await?;
    bundles.finish().await?;
    let jobs = queue.finish().await.context("the queue of the applications beside the members")?;
    members.damage.check_values(&members.cluster).await?;
    members.sound().await?;
    let mut judged = verdict::demand(&history, &mut members.cluster.member(0)?.etcd()?).await?;
    for place in 1..options.members.into() {
        // Every member is read, because each answers from its own applied state.
        judged = verdict::demand(&history, &mut members.cluster.member(place)?.etcd()?)
            .await
            .with_context(|| format!("read through orders-{place}"))?;
    }
    watchers.finish().await?;
    let truth = chronicle.finish().await.context("learning what was written")?;
    let seen = watchers.judge(&truth)?;
    let missed = coverage::missed(&faults, &seen.calls);
    ensure!(missed.is_empty(), "no watcher went through: {missed:?}");
    let seconds = start.elapsed().as_secs();
    let kinds: Vec<String> = met.iter().map(|(kind, count)| format!("{kind} {count}")).collect();
    Ok(format!(
        "chaos: seed {seed}, {} members, {seconds} s, {} faults ({}), {} operations checked, {} acknowledged writes found, {:.1} s without one at the longest, {} events of {} watchers in {} calls checked, {} of these ended by one of {} compactions, {jobs} jobs of applications done once, {} values repaired, 0 violations",
        options.members,
        options.strikes,
        kinds.join(", "),
        judged.operations,
        judged.acknowledged,
        longest_gap(&history).as_secs_f64(),
        seen.events,
        seen.watchers,
        seen.calls.len(),
        seen.compacted,
        truth.compactions.len(),
        members.damage.repairs,
    ))
}

/// Who writes, and who keeps in mind what was written.
struct Clients {
    load: Workload,
    bundles: Bundles,
    chronicle: Chronicle,
    journal: Journal,
}

impl Clients {
    fn start(endpoints: Vec<SocketAddr>, seed: u64, journal: Journal) -> Result<Self> {
        let chronicle = Chronicle::new(&endpoints, journal.clone())?;
        let bundles = Bundles::start(&endpoints, seed, &journal)?;
        let plan = Plan { pause: PAUSE, ..Plan::contended(endpoints, seed) };
        let load = Workload::start_with(&plan, &journal)?;
        Ok(Self { load, bundles, chronicle, journal })
    }
}

/// Injects one fault, and waits until the cluster has recovered. Meanwhile old revisions are compacted, and the application beside
/// another member is stopped.
async fn hit(
    members: &mut Members,
    clients: &mut Clients,
    watchers: &mut Watchers,
    queue: &mut Queue,
    strike: &Strike,
) -> Result<Past> {
    progress(&clients.load, "before it").await?;
    // The compaction below would cancel a watcher that is still reconnecting after the previous fault.
    watchers.caught_up(clients.journal.newest()).await.context("before it")?;
    let availability =
        if strike.kind.is_partial() { Some(Availability::start(&members.cluster).await?) } else { None };
    let victim = match strike.victim {
        Victim::Leader => members.cluster.leader().await?,
        Victim::Member(place) => place,
        Victim::Follower => {
            (members.cluster.leader().await? + strike.towards) % members.cluster.members.len()
        }
    };
    let (before, traces) = (clients.journal.newest(), members.traces(victim).await?);
    members.strike(strike, victim).await?;
    if let Some(availability) = &availability {
        availability.check(1, &clients.journal).await.context("while it lasts")?;
    }
    let goes_on = strike.kind.spares_a_majority();
    if goes_on {
        progress(&clients.load, "while it lasts").await?;
        clients.chronicle.go_on().await?;
    }
    // The duration is part of the fault, so this is a sleep and not a wait for a condition.
    let hold = tokio::time::sleep(strike.hold);
    queue.stop_during((victim + strike.towards) % members.cluster.members.len(), hold).await?;
    members.felt(strike.kind, victim, traces).await?;
    if let Some(availability) = availability {
        availability.check(1, &clients.journal).await.context("at its end")?;
    }
    members.heal(strike.kind, victim).await?;
    if !goes_on {
        clients.chronicle.go_on().await?;
    }
    let member = members.cluster.member(victim)?.client().to_string();
    Ok(Past { kind: strike.kind.name(), member, before, after: clients.journal.newest() })
}

/// The longest time between two acknowledged writes.
fn longest_gap(history: &[Operation]) -> Duration {
    let is_written = |operation: &&Operation| matches!(operation.outcome, Outcome::Written { .. });
    let mut times: Vec<u64> = history.iter().filter(is_written).map(|operation| operation.returned).collect();
    times.sort_unstable();
    let gaps = times.iter().zip(times.iter().skip(1)).map(|(one, next)| next - one);
    Duration::from_nanos(gaps.max().unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use outrigger_tests::history::{Call, KeyId, Revision, ValueId};

    #[test]
    fn the_longest_gap_is_between_acknowledged_writes_only() {
        let operation = |returned: u64, outcome| Operation {
            client: 0,
            key: KeyId(1),
            call: Call::Put(ValueId(returned)),
            outcome,
            invoked: 0,
            returned,
        };
        let written = |returned| operation(returned, Outcome::Written { revision: Revision(1) });
        let history = [written(90), written(10), operation(60, Outcome::Unknown), written(20)];
        assert_eq!(longest_gap(&history), Duration::from_nanos(70));
        assert_eq!(longest_gap(&history[..1]), Duration::ZERO);
    }
}

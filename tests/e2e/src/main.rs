//! Tests the promises about Kubernetes on a real cluster: `make e2e`.
//!
//! The chart must be installed and the images loaded (`tests/e2e.sh` does both), and this machine must reach the cluster's
//! Service addresses. Each scenario has its own RaftCluster under load. At its end every acknowledged write must be there,
//! and the history must be linearizable.
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "its output is its report")]

mod audit;
mod claims;
mod containers;
mod kubectl;
mod pod_process;
mod policy;
mod prometheus;
mod relay;
mod runner;
mod scenarios;
mod schedule;
mod store;
mod subject;
mod user;
mod writer;

use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use clap::Parser;

use crate::kubectl::{Kubectl, tell};
use crate::scenarios::{Scenario, SoakOptions};

/// Runs the scenarios on the cluster that tests/e2e.sh has prepared.
#[derive(Parser, Debug)]
struct Args {
    /// The scenarios to run; all but `soak` when none is named.
    scenarios: Vec<String>,
    /// List the scenarios that would run, and exit.
    #[arg(long)]
    list: bool,
    /// How many scenarios may run at once. Those that would disturb others always run alone.
    #[arg(long, default_value = "3", value_name = "COUNT")]
    jobs: NonZeroUsize,
    /// Give each result to `.ci/full` as soon as it is known. tests/e2e.sh sets this under `make ci-full`.
    #[arg(long)]
    record: bool,
    /// The API server's audit log, where its requests can be counted.
    #[arg(long, value_name = "FILE")]
    audit_log: Option<PathBuf>,
    /// An operator built with fail points, for the scenario `crashes`.
    #[arg(long, value_name = "FILE")]
    operator: Option<PathBuf>,
    /// The directory with Velero and its AWS plugin, for the scenario `velero`.
    #[arg(long, value_name = "DIR")]
    velero: Option<PathBuf>,
    /// How many RaftClusters the scenario `many` makes.
    #[arg(long, default_value_t = 500, value_name = "COUNT")]
    many: usize,
    /// How much the scenario `singleton-databases` pushes to Gitea before its faults. With any, it also pushes during them.
    #[arg(long, default_value_t = 0, value_name = "MIB")]
    repositories_mib: u64,
    /// The size of Django's files in the scenario `singleton-adopt`. Half is in its database.
    #[arg(long, default_value_t = 32, value_name = "MIB")]
    adopted_mib: u64,
    /// `kubectl outrigger`, as it is released.
    #[arg(long, default_value = "target/release/kubectl-outrigger", value_name = "FILE")]
    plugin: PathBuf,
    /// The chart, for the scenarios that upgrade it.
    #[arg(long, default_value = "charts/outrigger", value_name = "DIR")]
    chart: PathBuf,
    /// A release for the scenario `from-release`, whose images have the tag `released-COMMIT`. Repeat it for each release.
    #[arg(long, value_name = "COMMIT=CHART_DIRECTORY", value_parser = Released::parse)]
    released: Vec<Released>,
    #[command(flatten)]
    soak: SoakOptions,
}

/// An earlier release, whose images have the tag `released-COMMIT`.
#[derive(Clone, Debug)]
struct Released {
    commit: String,
    /// The directory of its chart.
    chart: PathBuf,
}

impl Released {
    fn parse(text: &str) -> Result<Self> {
        let (commit, chart) = text
            .split_once('=')
            .filter(|(commit, chart)| !commit.is_empty() && !chart.is_empty())
            .context("expected COMMIT=CHART_DIRECTORY")?;
        Ok(Self { commit: commit.to_owned(), chart: chart.into() })
    }
}

/// The options that scenarios read.
struct World {
    audit_log: Option<PathBuf>,
    operator: Option<PathBuf>,
    velero: Option<PathBuf>,
    many: usize,
    repositories_mib: u64,
    adopted_mib: u64,
    plugin: PathBuf,
    chart: PathBuf,
    released: Vec<Released>,
    soak: SoakOptions,
}

impl World {
    /// The API server's audit log.
    ///
    /// # Errors
    /// This is not the test cluster.
    fn audit_log(&self) -> Result<&Path> {
        self.audit_log.as_deref().context(
            "this scenario needs the test cluster (--audit-log): omit --context, or name other scenarios",
        )
    }

    /// Runs `kubectl outrigger` in a namespace; it has to succeed.
    ///
    /// # Errors
    /// It failed; the text carries its standard error.
    async fn plugin(&self, kubectl: &Kubectl, args: &[&str]) -> Result<String> {
        let all = [&["--namespace", kubectl.namespace()], args].concat();
        let said = tell(&self.plugin.display().to_string(), &all, None).await?;
        ensure!(said.ok, "kubectl outrigger {}: {}", args.join(" "), said.err.trim());
        Ok(said.out)
    }
}

/// The result of a scenario.
#[derive(Debug, Default)]
struct Outcome {
    /// The longest time without an acknowledged write, if something wrote.
    outage: Option<Duration>,
    /// Acknowledged writes that were found at the end.
    acknowledged: usize,
    /// What else was measured.
    notes: Vec<String>,
}

fn main() -> ExitCode {
    match run() {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Runs the chosen scenarios; returns whether all passed.
fn run() -> Result<bool> {
    let args = Args::parse();
    let on_request = if args.scenarios.is_empty() { &[] } else { scenarios::ON_REQUEST };
    let mut all: Vec<&Scenario> = scenarios::ALL.iter().chain(on_request).collect();
    if let Some(unknown) = args.scenarios.iter().find(|name| all.iter().all(|found| found.name != **name)) {
        bail!("there is no scenario {unknown}: --list names them");
    }
    let Args {
        audit_log,
        operator,
        velero,
        many,
        repositories_mib,
        adopted_mib,
        plugin,
        chart,
        released,
        soak,
        ..
    } = args;
    let world = World {
        audit_log,
        operator,
        velero,
        many,
        repositories_mib,
        adopted_mib,
        plugin,
        chart,
        released,
        soak,
    };
    all.retain(|one| args.scenarios.is_empty() || args.scenarios.iter().any(|name| name == one.name));
    if args.list {
        for scenario in all {
            println!("{:<17} {}", scenario.name, scenario.about);
        }
        return Ok(true);
    }
    ensure!(
        outrigger_tests::isolation::is_active(),
        "the scenarios do not use your current kube context: run tests/e2e.sh, with --context NAME for another cluster"
    );
    let finished = runner::run_all(all, &world, args.jobs, args.record)?;
    println!("\n{:<17} {:>8} {:>10} {:>20}", "scenario", "seconds", "writes", "longest without one");
    for one in &finished {
        if let Ok(outcome) = &one.result {
            println!("{}", row(one.scenario.name, one.took, outcome));
        }
    }
    // Last, where whoever reads only the end of a log sees them.
    let failures = runner::failures(&finished);
    for failure in &failures {
        println!("{failure}");
    }
    Ok(failures.is_empty())
}

fn row(name: &str, took: Duration, outcome: &Outcome) -> String {
    let outage = outcome.outage.map_or("-".to_owned(), |outage| format!("{} ms", outage.as_millis()));
    let row = format!("{name:<17} {:>8.1} {:>10} {outage:>20}", took.as_secs_f64(), outcome.acknowledged);
    outcome.notes.iter().fold(row, |row, note| format!("{row}\n                  {note}"))
}

/// Combines the results of independent cases. The error names every case that failed.
fn all_passed<'a>(results: impl IntoIterator<Item = (&'a str, Result<()>)>) -> Result<Outcome> {
    let failures: Vec<String> = results
        .into_iter()
        .filter_map(|(name, result)| Some(format!("{name}: {:#}", result.err()?)))
        .collect();
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(Outcome::default())
}

/// Prints progress, each line after the scenario's name, which the runner gives to all of its threads.
fn seen(what: &str) {
    let thread = std::thread::current();
    let name = thread.name().unwrap_or_default();
    let lines: Vec<String> = what.lines().map(|line| format!("[{name}] {line}")).collect();
    println!("{}", lines.join("\n"));
}

/// Prints a time, and returns the line for [`Outcome::notes`]. No scenario fails for being slow, because machines differ.
fn measured(what: &str, time: Duration) -> String {
    let line = format!("{what}: {time:.2?}");
    seen(&line);
    line
}

impl Outcome {
    fn of(proof: writer::Proof) -> Self {
        measured(&format!("the longest time without a write ({})", proof.outage_details), proof.outage);
        Self { outage: Some(proof.outage), acknowledged: proof.acknowledged, notes: Vec::new() }
    }
}

//! The benchmark: etcd and Outrigger, interleaved in one run, driven by one load generator, printed as one table.
//!
//! A repetition runs a group of measurements on every system, each on a fresh cluster, in rotating order. Only
//! ratios within one run are meaningful. A measurement is repeated up to `--retries` times while other processes use
//! more than `NOISE_LIMIT` of a core, and marked if that does not help.

use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use clap::{Parser, ValueEnum};

mod applications;
mod archive;
mod c_tools;
mod commands;
mod detection;
mod group;
mod large;
mod learners;
mod leases;
mod lifecycle;
mod limited;
mod listing;
mod locks;
mod overload;
mod repair;
mod rewrite;
mod round_trips;
mod saving;
mod secured;
mod slow_sync;
mod snapshot;
mod system;
mod table;
mod throttled;
mod throughput;
mod watch;
mod watchers;

pub use commands::Way;
pub use group::Group;
pub use system::{Kind, Side, System, Tls};
pub use table::{Better, Table};

/// The share of one core that other processes may use before a measurement is repeated.
pub const NOISE_LIMIT: f64 = 0.25;

/// The place of `--previous` among the systems.
const PREVIOUS: usize = 1;

/// Compares Outrigger with the real etcd on this machine.
#[derive(Clone, Debug, Parser)]
#[command(name = "bench")]
pub struct Options {
    /// The `outrigger` executable; beside this one if not given.
    #[arg(long, value_name = "PATH")]
    pub outrigger: Option<PathBuf>,
    /// The `etcd` executable; built from its pinned Go module if not given.
    #[arg(long, value_name = "PATH")]
    pub etcd: Option<PathBuf>,
    /// An `outrigger` executable of an earlier commit, measured in the place of etcd: what a change gained or cost.
    #[arg(long, value_name = "PATH", conflicts_with_all = ["etcd", "systems"])]
    pub baseline: Option<PathBuf>,
    /// An `outrigger` executable of an earlier commit, measured as a third system between the two others.
    #[arg(long, value_name = "PATH", conflicts_with = "baseline")]
    pub previous: Option<PathBuf>,
    /// Two systems, the base of the ratios first; the same one twice shows the noise.
    #[arg(long, value_enum, value_delimiter = ',', default_values_t = [Kind::Etcd, Kind::Outrigger])]
    pub systems: Vec<Kind>,
    /// Only these groups.
    #[arg(long, value_enum, value_delimiter = ',')]
    pub only: Vec<Group>,
    /// The columns of the group `commands`. The ratio is the last one's over the first one's.
    #[arg(long, value_enum, value_delimiter = ',', default_values_t = [Way::Dragonboat, Way::Python, Way::Go, Way::Rust])]
    pub command_columns: Vec<Way>,
    /// Repetitions of every group. The default is 5 for a comparison with another system, and otherwise 3 or 1.
    #[arg(long, default_value_if("quick", "true", "1"), value_parser = clap::value_parser!(u32).range(1..))]
    pub repetitions: Option<u32>,
    /// How often a measurement that others disturbed is taken again.
    #[arg(long, default_value_t = 0)]
    pub retries: u32,
    /// Numbers of clients.
    #[arg(long, value_delimiter = ',', default_values_t = [1, 64, 256], value_parser = clap::value_parser!(u32).range(1..))]
    pub clients: Vec<u32>,
    /// Clients that share one HTTP/2 connection.
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u32).range(1..))]
    pub clients_per_connection: u32,
    /// Threads of the load generator.
    #[arg(long, default_value_t = 1)]
    pub client_threads: usize,
    /// Size of a value, in bytes.
    #[arg(long, default_value_t = 256)]
    pub value_size: usize,
    /// Seconds of each measurement.
    #[arg(long, default_value_t = 2.0, default_value_if("quick", "true", "1"), value_parser = seconds_from(0.1))]
    pub seconds: f64,
    /// Seconds before each measurement.
    #[arg(long, default_value_t = 0.5, value_parser = seconds_from(0.0))]
    pub warm_up: f64,
    /// Seconds over which idle CPU is taken, and before the load of the group `throttled`.
    #[arg(long, default_value_t = 5.0, default_value_if("quick", "true", "3"), value_parser = seconds_from(0.1))]
    pub idle_seconds: f64,
    /// Keys for the memory measurement, and the key set of puts and reads.
    #[arg(long, default_value_t = 100_000, default_value_if("quick", "true", "5000"), value_parser = clap::value_parser!(u32).range(1..))]
    pub keys: u32,
    /// Puts before the restart is measured.
    #[arg(long, default_value_t = 1_000_000, default_value_if("quick", "true", "20000"), value_parser = clap::value_parser!(u64).range(1..))]
    pub restart_puts: u64,
    /// Keys of the group `large-values`.
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u32).range(1..), default_value_if("quick", "true", "2000"))]
    pub large_values: u32,
    /// Keys of the group `many-keys`.
    #[arg(long, default_value_t = 1_000_000, default_value_if("quick", "true", "10000"), value_parser = clap::value_parser!(u32).range(1..))]
    pub many_keys: u32,
    /// Seconds of the group `rewrite`.
    #[arg(long, default_value_t = 120.0, default_value_if("quick", "true", "2"), value_parser = seconds_from(0.1))]
    pub rewrite_seconds: f64,
    /// Values of 100 KB in the group `repair`.
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(2..=15_000), default_value_if("quick", "true", "100"))]
    pub repair_values: u32,
    /// The memory limit of the group `limited`, in MiB.
    #[arg(long, default_value_t = 256)]
    pub limit_mib: u64,
    /// Milliseconds that the group `slow-sync` adds to each sync.
    #[arg(long, default_value_t = 2)]
    pub sync_delay_ms: u64,
    /// Size of the state in the group `saving`, in MiB.
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u64).range(4..=128), default_value_if("quick", "true", "8"))]
    pub saved_mib: u64,
    /// Leader kills in each repetition.
    #[arg(long, default_value_t = 4, default_value_if("quick", "true", "1"), value_parser = clap::value_parser!(u32).range(1..))]
    pub kills: u32,
    /// Where the clusters' data goes; a temporary folder beside the system's if not given. Must be a real disk.
    #[arg(long, value_name = "DIR")]
    pub data: Option<PathBuf>,
    /// A look in a minute instead of a measurement: by default one repetition, short times, few keys.
    #[arg(long)]
    pub quick: bool,
}

/// Parses a number of seconds from `least` up to an hour.
fn seconds_from(least: f64) -> impl Fn(&str) -> Result<f64, String> + Clone {
    move |text| {
        let seconds = text.parse().ok().filter(|seconds| (least..=3600.0).contains(seconds));
        seconds.ok_or_else(|| format!("expected {least} to 3600 seconds"))
    }
}

impl Options {
    fn repetitions(&self, group: Group) -> u32 {
        self.repetitions.unwrap_or(group.repetitions())
    }

    fn measured(&self) -> Duration {
        Duration::from_secs_f64(self.seconds)
    }

    fn warm_up(&self) -> Duration {
        Duration::from_secs_f64(self.warm_up)
    }

    fn wants(&self, group: Group) -> bool {
        // A baseline may be too old for these, so they have to be named.
        let is_default = self.baseline.is_none() || !group.needs_recent_commit();
        (self.only.is_empty() && is_default && !group.is_optional()) || self.only.contains(&group)
    }

    /// Whether to measure the system at this place. `--previous` may be too old for a group, which then has to be named.
    fn wants_at(&self, group: Group, place: usize) -> bool {
        let is_previous = self.previous.is_some() && place == PREVIOUS;
        self.wants(group) && (!is_previous || !group.needs_recent_commit() || self.only.contains(&group))
    }

    fn sides(&self) -> Result<Vec<Side>> {
        let outrigger = || self.outrigger.clone().map_or_else(outrigger_tests::binaries::outrigger, Ok);
        if let Some(baseline) = &self.baseline {
            return Ok(vec![
                Side::new(Kind::Outrigger, baseline.clone(), " (baseline)")?,
                Side::new(Kind::Outrigger, outrigger()?, "")?,
            ]);
        }
        let mut sides: Vec<Side> = Vec::new();
        for kind in &self.systems {
            let (program, flag) = match kind {
                Kind::Etcd => (self.etcd.clone().map_or_else(outrigger_tests::binaries::etcd, Ok), "--etcd"),
                Kind::Outrigger => (outrigger(), "--outrigger"),
            };
            let program = program.with_context(|| format!("no executable; {flag} names one"))?;
            let twice = sides.iter().any(|side| side.kind == *kind);
            sides.push(Side::new(*kind, program, if twice { " (again)" } else { "" })?);
        }
        if sides.len() != 2 {
            bail!("--systems takes two systems, not {}: for example etcd,outrigger", sides.len());
        }
        if let Some(previous) = &self.previous {
            sides.insert(PREVIOUS, Side::new(Kind::Outrigger, previous.clone(), " (previous)")?);
        }
        Ok(sides)
    }
}

/// Everything that a group of measurements needs.
#[derive(Debug)]
pub struct Run {
    /// The command line.
    pub options: Options,
    /// The results so far.
    pub table: Table,
    /// The folder for the clusters' data.
    pub folder: PathBuf,
    /// How many clusters were made so far; the number names the next folder.
    pub clusters: u32,
}

impl Run {
    /// A folder for one more cluster's data.
    pub fn fresh_folder(&mut self) -> PathBuf {
        self.clusters += 1;
        self.folder.join(format!("cluster-{}", self.clusters))
    }

    /// A run with the same options, and a table and a folder of its own.
    fn apart(&self, folder: &str, columns: Vec<String>) -> Self {
        let (table, folder) = (Table::new(columns), self.folder.join(folder));
        Self { table, options: self.options.clone(), folder, clusters: 0 }
    }
}

/// Runs the benchmark, tells its progress to `progress` and writes the table to `out`.
///
/// # Errors
/// When a system cannot be started or stops serving.
pub async fn run(options: Options, out: &mut dyn Write, progress: &mut dyn Write) -> Result<()> {
    let sides = options.sides()?;
    let folder = match &options.data {
        Some(parent) => {
            std::fs::create_dir_all(parent).with_context(|| format!("making {}", parent.display()))?;
            tempfile::tempdir_in(parent)
        }
        None => tempfile::tempdir(),
    };
    let folder = folder.context("making a folder for the clusters' data")?;
    let names = sides.iter().map(|side| side.title.clone()).collect();
    let mut run =
        Run { table: Table::against_each(names), folder: folder.path().to_owned(), clusters: 0, options };

    // A run is long, so its rows are printed even if a later group fails.
    let measured = main_table(&mut run, &sides, progress).await;
    run.table.write(&run.options, out)?;
    measured?;
    let mut tables = Vec::new();
    let measured = tables_apart(&run, &sides, &mut tables, progress).await;
    for (title, table) in tables {
        writeln!(out, "\n### {title}\n")?;
        table.write_rows(out)?;
        table.write_notes(out)?;
    }
    measured
}

/// Measures the groups that compare the systems.
async fn main_table(run: &mut Run, sides: &[Side], progress: &mut dyn Write) -> Result<()> {
    for group in Group::value_variants().iter().filter(|group| !group.is_apart()) {
        let repetitions = run.options.repetitions(*group);
        for repetition in 0..repetitions {
            for place in order(repetition, sides.len()) {
                let Some(side) = sides.get(place).filter(|_| run.options.wants_at(*group, place)) else {
                    continue;
                };
                writeln!(
                    progress,
                    "repetition {} of {repetitions}: {group:?}, {}",
                    repetition + 1,
                    side.title
                )?;
                measure(run, *group, side, place).await?;
            }
        }
    }
    if run.options.wants(Group::Restart) {
        writeln!(progress, "restart after {} puts", run.options.restart_puts)?;
        lifecycle::restart(run, sides).await?;
    }
    Ok(())
}

/// Measures the groups that have a table of their own, and adds these to `tables` with their titles.
async fn tables_apart(
    run: &Run,
    sides: &[Side],
    tables: &mut Vec<(&'static str, Table)>,
    progress: &mut dyn Write,
) -> Result<()> {
    let options = &run.options;
    let wants = |group| options.wants(group) && options.systems.contains(&Kind::Outrigger);
    if options.wants(Group::Commands) && options.baseline.is_none() {
        writeln!(progress, "commands of an application")?;
        tables
            .push(("Commands of an application's own state machine", commands::commands(run, sides).await?));
    }
    if wants(Group::Overload) {
        writeln!(progress, "more commands than a replica can apply")?;
        tables.push(("An overloaded state machine", overload::overload(run, sides).await?));
    }
    if wants(Group::Detection) {
        writeln!(progress, "commands with divergence detection off and on")?;
        tables.push(("Divergence detection", detection::detection(run, sides).await?));
    }
    if wants(Group::Saving) {
        writeln!(progress, "puts while {} MiB are saved", options.saved_mib)?;
        tables.push(("Saving an application's state", saving::saving(run, sides).await?));
    }
    if wants(Group::Archive) {
        writeln!(progress, "continuous backup")?;
        tables.push(("Archiving", archive::cost(run, sides).await?));
        tables.push(("Bulk load", archive::bulk_load(run, sides).await?));
        tables.push(("Replay", archive::replay(run, sides).await?));
    }
    if wants(Group::Learners) {
        writeln!(progress, "puts with learners")?;
        tables.push(("Learners", learners::learners(run, sides).await?));
    }
    if wants(Group::Audit) {
        writeln!(progress, "puts with the audit log off and on")?;
        tables.push(("Audit log", secured::audited(run, sides).await?));
    }
    if wants(Group::Repair) {
        writeln!(progress, "repair of {} values", options.repair_values)?;
        tables.push(("Repair and scrub", repair::repair(run, sides).await?));
    }
    if wants(Group::Throttled) {
        writeln!(progress, "elections under a CPU limit")?;
        tables.push(("Elections under a CPU limit", throttled::elections(run, sides).await?));
    }
    Ok(())
}

/// The side that goes first rotates, so that none always runs on a machine that another has just used.
fn order(repetition: u32, sides: usize) -> impl Iterator<Item = usize> {
    (0..sides).cycle().skip(repetition as usize).take(sides)
}

async fn measure(run: &mut Run, group: Group, side: &Side, place: usize) -> Result<()> {
    let folder = run.fresh_folder();
    let start = async || System::start(side, &folder).await;
    match group {
        Group::Puts => throughput::puts(run, &start().await?, place).await?,
        Group::Tonic => throughput::tonic(run, &start().await?, place).await?,
        Group::Limited => limited::puts(run, side, &folder, place).await?,
        Group::Secured => secured::puts(run, side, &folder, place).await?,
        Group::Gateway => throughput::gateway_puts(run, &start().await?, place).await?,
        Group::Reads => throughput::reads(run, &start().await?, place).await?,
        Group::Mixed => throughput::mixed(run, &start().await?, place).await?,
        Group::Followers => throughput::followers(run, &start().await?, place).await?,
        Group::RoundTrips => round_trips::round_trips(run, side, &folder, place).await?,
        Group::SlowSync => slow_sync::puts(run, side, &folder, place).await?,
        Group::Listing => listing::listing(run, &start().await?, place).await?,
        Group::Watch => watch::watch(run, &start().await?, place).await?,
        Group::CatchUp => watch::catch_up(run, &start().await?, place).await?,
        Group::Leases => leases::leases(run, &start().await?, place).await?,
        Group::Locks => locks::locks(run, &start().await?, place).await?,
        Group::Memory => lifecycle::memory(run, &start().await?, place).await?,
        Group::LargeValues => large::large_values(run, &start().await?, &folder, place).await?,
        Group::Rewrite => rewrite::rewrite(run, side, &folder, place).await?,
        Group::ManyKeys => large::many_keys(run, side, &folder, place).await?,
        Group::Failover => lifecycle::failover(run, &mut start().await?, place).await?,
        Group::SilentLeader => lifecycle::silent_leader(run, &mut start().await?, place).await?,
        Group::Snapshot => snapshot::snapshot(run, side, &start().await?, place).await?,
        Group::Restart
        | Group::Commands
        | Group::Overload
        | Group::Detection
        | Group::Saving
        | Group::Learners
        | Group::Audit
        | Group::Archive
        | Group::Repair
        | Group::Throttled => {
            return Ok(());
        }
    }
    std::fs::remove_dir_all(&folder).with_context(|| format!("removing {}", folder.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quick_changes_only_defaults() {
        let options = Options::try_parse_from(["bench", "--quick", "--keys", "3000"]).unwrap();
        assert_eq!((options.keys, options.many_keys, options.repetitions), (3000, 10_000, Some(1)));
        let options = Options::try_parse_from(["bench"]).unwrap();
        assert_eq!((options.keys, options.many_keys, options.repetitions), (100_000, 1_000_000, None));
    }

    #[test]
    fn a_value_that_measures_nothing_is_refused() {
        for flag in
            ["--seconds=-1", "--seconds=NaN", "--repetitions=0", "--clients=1,0", "--kills=0", "--keys=0"]
        {
            assert!(Options::try_parse_from(["bench", flag]).is_err(), "{flag}");
        }
    }
}

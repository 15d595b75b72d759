//! What the real etcd answers is what is answered here: `tests/compat/*.txt`, and sequences that are drawn by chance.
//!
//! `make compat` gives the drawn ones more time. `COMPAT_SCRIPT=FILE` runs the cases of a file instead, for example those that a failure printed.

mod drawn;
pub(crate) mod pair;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{env, fs};

use anyhow::{Context, Result, ensure};
use outrigger_tests::addresses::AddressRange;
use outrigger_tests::binaries;
use outrigger_tests::cluster::Cluster;
use outrigger_tests::compat::script::{self, Case};
use outrigger_tests::etcd_cluster::{EtcdCluster, Settings};
use proptest::test_runner::{Config, RngSeed, TestCaseError, TestError, TestRunner};
use tempfile::TempDir;
use tokio::runtime::{Builder, Handle};

use self::pair::{Difference, Pair};

/// Both servers; they end with this.
struct Servers {
    pair: Pair,
    _etcd: EtcdCluster,
    _cluster: Cluster,
    _folder: TempDir,
}

impl Servers {
    async fn start() -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let flags = vec!["--bcrypt-cost=4".to_owned()];
        let settings = Settings { flags: flags.clone(), ..Settings::default() };
        let (range, data) = (AddressRange::claim()?, folder.path().join("etcd"));
        let etcd = EtcdCluster::start_with(range, &binaries::etcd()?, &data, 1, settings).await?;
        let mut cluster = Cluster::prepare(&binaries::outrigger()?, &folder.path().join("here"), 1).await?;
        cluster.extra_flags = flags;
        cluster.spawn_all()?;
        cluster.found_and_form().await?;
        let first = |endpoints: Vec<SocketAddr>| endpoints.first().copied().context("no endpoint");
        let pair = Pair::at(first(etcd.endpoints())?, first(cluster.endpoints())?).await?;
        Ok(Self { pair, _etcd: etcd, _cluster: cluster, _folder: folder })
    }
}

/// The cases of all scripts.
fn scripts() -> Result<Vec<Case>> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../compat");
    let mut files = fs::read_dir(folder)?.map(|entry| Ok(entry?.path())).collect::<Result<Vec<_>>>()?;
    files.sort();
    let read = |file: PathBuf| {
        script::parse(&fs::read_to_string(&file)?).with_context(|| format!("{}", file.display()))
    };
    Ok(files.into_iter().map(read).collect::<Result<Vec<_>>>()?.concat())
}

fn shown(case: &Case, differences: &[Difference]) -> String {
    let differences: Vec<String> = differences.iter().map(ToString::to_string).collect();
    format!("== {}\n{}", case.name, differences.concat())
}

/// Seen with `--nocapture`, and when a test fails.
#[allow(clippy::print_stdout, reason = "the one place that prints")]
fn say(text: &str) {
    println!("{text}");
}

#[test]
fn the_scripts_are_answered_as_by_etcd() -> Result<()> {
    let cases = match env::var_os("COMPAT_SCRIPT") {
        Some(file) => script::parse(&fs::read_to_string(file)?)?,
        None => scripts()?,
    };
    // Messages within messages are read by recursion: those of the scripts need more than a thread's usual 2 MiB.
    let runtime =
        Builder::new_multi_thread().worker_threads(2).thread_stack_size(32 << 20).enable_all().build()?;
    runtime.block_on(async {
        // Here and not in the task, because a turn belongs to the test's own thread.
        let servers = Servers::start().await?;
        tokio::spawn(run_all(servers, cases)).await?
    })
}

/// Runs all cases, and tells each difference at once, so that one run shows all of them.
async fn run_all(servers: Servers, cases: Vec<Case>) -> Result<()> {
    let mut found = 0;
    for case in &cases {
        let start = Instant::now();
        let differences = servers.pair.run(case).await.with_context(|| case.name.clone())?;
        say(&format!("{:>6} ms  {}", start.elapsed().as_millis(), case.name));
        found += usize::from(!differences.is_empty());
        differences.iter().for_each(|difference| say(&difference.to_string()));
    }
    ensure!(found == 0, "{found} of {} cases are answered otherwise: see above", cases.len());
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn drawn_sequences_are_answered_as_by_etcd() -> Result<()> {
    if env::var_os("COMPAT_SCRIPT").is_some() {
        return Ok(());
    }
    let seconds = env::var("COMPAT_SECONDS").map_or(Ok(20), |seconds| seconds.parse())?;
    let servers = Servers::start().await?;
    let run = |script: &str| {
        let case = script::parse(script)?.into_iter().next().context("a script without a case")?;
        let differences =
            tokio::task::block_in_place(|| Handle::current().block_on(servers.pair.run(&case)))?;
        ensure!(differences.is_empty(), "{}", shown(&case, &differences));
        Ok(())
    };
    let start = Instant::now();
    let mut sequences = 0;
    while start.elapsed() < Duration::from_secs(seconds) {
        let config = Config {
            cases: 50,
            max_shrink_time: 60_000,
            failure_persistence: None,
            rng_seed: RngSeed::Fixed(sequences),
            ..Config::default()
        };
        let checked = TestRunner::new(config).run(&drawn::sequence(), |script| {
            run(&script).map_err(|error| TestCaseError::fail(format!("{error:#}")))
        });
        match checked {
            Ok(()) => sequences += 50,
            Err(TestError::Fail(difference, script)) => {
                anyhow::bail!("the shortest sequence, for COMPAT_SCRIPT:\n{script}\n{difference}")
            }
            Err(TestError::Abort(reason)) => anyhow::bail!("{reason}"),
        }
    }
    say(&format!("{sequences} sequences"));
    Ok(())
}

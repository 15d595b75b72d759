//! `outrigger-local roll` with real replicas.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use outrigger_tests::example_app::{insist, look};
use outrigger_tests::local_runner::LocalRunner;
use outrigger_tests::{binaries, wait};

use super::{WITHIN, ended};

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");

/// The command that runs Python with the library, in the directory of an example.
fn python(example: &str, arguments: &str) -> Result<String> {
    let python = binaries::client_in("application-python")?;
    let library = format!("PYTHONPATH='{ROOT}/sidecar/clients/python'");
    Ok(format!("cd '{ROOT}/examples/{example}' && {library} exec '{}' -B {arguments}", python.display()))
}

/// Waits until the status has this many live replicas and all of `parts`, and returns it.
async fn shows(runner: &LocalRunner, live: usize, parts: &[&str]) -> Result<String> {
    wait::until_ok(&format!("{live} live replicas and {parts:?}"), WITHIN, async || {
        let status = runner.verb("status", &[]).await?;
        ensure!(
            status.matches(" Live").count() == live && parts.iter().all(|part| status.contains(part)),
            "{status}"
        );
        Ok(status)
    })
    .await
}

async fn stops(runner: &LocalRunner, arguments: &[&str], problem: &str) -> Result<()> {
    let (code, error) = ended(runner, "roll", arguments).await?;
    ensure!(code == 1 && error.contains(problem), "{arguments:?} ended with {code}: {error}");
    shows(runner, 2, &[]).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bad_builds_stop_a_roll_at_one_replica_and_a_good_one_repairs_it() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let manifest = folder.path().join("scheduler.yaml");
    let example = fs::read_to_string(Path::new(ROOT).join("examples/scheduler/scheduler.yaml"))?;
    fs::write(&manifest, example.replace("raiseVersionAfter: 1h", "raiseVersionAfter: 0s"))?;
    let (old, new) = (python("scheduler", "scheduler.py")?, python("scheduler", "scheduler_v2.py")?);
    let runner = LocalRunner::start_with(&manifest, folder.path(), &["--app", &old])?;
    let hosts: Vec<_> = runner.endpoints(3).iter().map(|endpoint| endpoint.ip()).collect();
    let job = insist(&hosts, "/", ("1", r#"{"name": "report", "in_seconds": 86400}"#)).await?;
    shows(&runner, 3, &["Healthy", "version 1\n"]).await?;

    let printed = runner.verb("roll", &["--app", &new]).await?;
    ensure!(printed.matches(" is live\n").count() == 3, "{printed}");
    shows(&runner, 3, &["SUPPORTS", " 1-2", "version 2\n"]).await?;

    stops(&runner, &["--app", "sleep 600", "--within", "1"], "is not live after 1 s").await?;
    stops(&runner, &["--app", "echo broken; exit 3"], "exited: exit status: 3: broken").await?;
    stops(&runner, &["--app", &old], "whose replica is refused: ").await?;
    shows(&runner, 2, &["Degraded", "UnsupportedVersion"]).await?;

    runner.verb("roll", &["--app", &new]).await?;
    shows(&runner, 3, &["Healthy"]).await?;
    for host in hosts {
        let state = look(host, "/").await?;
        ensure!(state.contains(&job), "{host} has {state}");
    }
    runner.stop().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_build_that_changes_a_result_degrades_the_cluster_until_that_is_cleared() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let with_apply = |result: &str| {
        let patch = format!(
            "import counter, outrigger, signal; counter.Counter.apply = lambda self, command: {result}"
        );
        python("counter", &format!("-c '{patch}; app = outrigger.start(counter.Counter); signal.pause()'"))
    };
    let (manifest, good) =
        (Path::new(ROOT).join("examples/counter/counter.yaml"), python("counter", "counter.py")?);
    let runner = LocalRunner::start_with(&manifest, folder.path(), &["--app", &good])?;
    let hosts: Vec<_> = runner.endpoints(3).iter().map(|endpoint| endpoint.ip()).collect();
    shows(&runner, 3, &["Healthy"]).await?;
    insist(&hosts, "/", ("1", "5")).await?;

    stops(&runner, &["--app", &with_apply("1 / 0")?], "division by zero").await?;
    let (code, error) = ended(&runner, "roll", &["--app", &with_apply("bytes(1)")?]).await?;
    ensure!(code == 1 && error.contains("changed the acknowledged result"), "{code}: {error}");
    runner.verb("roll", &["--app", &good]).await?;
    let remedy = "`outrigger-local exec counter -- outrigger app clear-divergence`";
    shows(&runner, 3, &["Degraded", "ResultChanged", remedy]).await?;

    let outrigger = binaries::outrigger()?;
    runner.verb("exec", &["--", outrigger.to_str().context("a path")?, "app", "clear-divergence"]).await?;
    let status = shows(&runner, 3, &["Healthy"]).await?;
    ensure!(!status.contains("SUPPORTS") && !status.contains("App:"), "{status}");
    runner.stop().await
}

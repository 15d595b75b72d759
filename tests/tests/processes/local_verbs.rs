//! The verbs of `outrigger-local`: their exit codes, what survives a restart, and their errors when no run is up.

mod roll;

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outrigger_tests::addresses::AddressRange;
use outrigger_tests::local_runner::LocalRunner;
use outrigger_tests::{binaries, wait};
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::Command;

const WITHIN: Duration = Duration::from_secs(30);

/// The example's manifest, for one member and with volumes that are deleted with the cluster.
fn manifest(folder: &Path) -> Result<PathBuf> {
    let example = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples/orders.yaml");
    let mut text = fs::read_to_string(&example).context("reading the example")?;
    for (from, to) in [("replicas: 3", "replicas: 1"), ("deletionPolicy: Retain", "deletionPolicy: Delete")] {
        ensure!(text.matches(from).count() == 1, "the example says `{from}` once");
        text = text.replace(from, to);
    }
    let path = folder.join("orders.yaml");
    fs::write(&path, text)?;
    Ok(path)
}

/// The exit code, and what was said on standard error.
async fn ended(runner: &LocalRunner, verb: &str, more: &[&str]) -> Result<(i32, String)> {
    let output = runner.outcome(verb, more).await?;
    let said = String::from_utf8(output.stderr)?;
    Ok((output.status.code().with_context(|| format!("local {verb} was killed"))?, said))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_scale_stands_over_a_restart_and_a_stop_without_a_quorum_is_no_failure() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut runner = LocalRunner::start(&manifest(folder.path())?, folder.path())?;
    runner.settled(1).await?;
    for (verb, more, named) in [
        ("scale", ["--replicas", "4"].as_slice(), "found 4"),
        ("scale", &["--replicas", "0"], "found 0"),
        ("scale", &["--replicas", "-1"], "found -1"),
        ("wipe", &["7"], "no orders-7"),
        ("roll", &[], "orders-0 runs no application"),
    ] {
        let (code, said) = ended(&runner, verb, more).await?;
        ensure!(code == 2 && said.contains(named), "{verb} {more:?} ended with {code}: {said}");
    }

    let (code, said) = ended(&runner, "wipe", &["0"]).await?;
    ensure!(code == 1 && said.contains("--force"), "wiping the only member ended with {code}: {said}");

    runner.scale(3).await?;
    runner.settled(3).await?;
    runner.kill_and_start_again()?;
    let view = runner.settled(3).await?;

    let frozen: Vec<u32> = view.members.iter().skip(1).filter_map(|member| member.process).collect();
    ensure!(frozen.len() == 2, "{:?}", view.members);
    for process in frozen {
        let process = Pid::from_raw(i32::try_from(process)?).context("a process of 0")?;
        kill_process(process, Signal::STOP)?;
    }
    wait::until_ok("the loss of the quorum", WITHIN, async || {
        let view = runner.view().await?;
        ensure!(view.status.phase == "QuorumLost", "it is {}", view.status.phase);
        Ok(())
    })
    .await?;
    runner.stop_and_keep().await?;

    for verb in ["status", "stop"] {
        let (code, said) = ended(&runner, verb, &[]).await?;
        ensure!(code == 1 && said.contains("no run of orders is up"), "{verb} ended with {code}: {said}");
        ensure!(said.contains("outrigger-local up -f") && !said.contains("os error"), "{verb} said {said}");
    }
    let said = runner.verb("delete", &[]).await?;
    ensure!(said.contains("deletionPolicy is Delete") && !runner.data().exists(), "{said}");
    Ok(())
}

/// The second wipe comes before anybody has looked at the members again, and while nobody leads.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_are_not_wiped_one_after_the_other_without_force() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let example = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples/orders.yaml");
    let runner = LocalRunner::start(&example, folder.path())?;
    let view = runner.settled(3).await?;
    let leader = view.status.members.iter().find(|member| member.role == "Leader").context("no leader")?;
    let leader = leader.name.strip_prefix("orders-").context("a name without a number")?;
    let other = if leader == "0" { "1" } else { "0" };
    runner.verb("wipe", &[leader]).await?;
    let (code, said) = ended(&runner, "wipe", &[other]).await?;
    ensure!(code == 1 && said.contains("--force"), "the second wipe ended with {code}: {said}");
    runner.settled(3).await?;
    runner.stop().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_run_is_reached_without_addresses() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let runner = LocalRunner::start(&manifest(folder.path())?, folder.path())?;
    runner.settled(1).await?;
    let outrigger = binaries::outrigger()?;
    let outrigger = outrigger.to_str().context("a path that is a text")?;
    let said = runner.verb("exec", &["--", outrigger, "status"]).await?;
    ensure!(said.contains("role         leader"), "{said}");
    runner.verb("exec", &["--", outrigger, "put", "a", "b"]).await?;
    let said = runner.verb("exec", &["--", outrigger, "metadata", "put", "size", "3"]).await?;
    ensure!(said == "OK\n", "{said}");
    let output = runner.outcome("exec", &["--", "sh", "-c", "exit 7"]).await?;
    ensure!(output.status.code() == Some(7), "{output:?}");
    let (code, said) = ended(&runner, "exec", &["--", "no-such-command"]).await?;
    ensure!(code == 1 && said.contains("cannot run no-such-command"), "{code}: {said}");

    let exports = runner.verb("env", &[]).await?;
    let script = format!("{exports}\n{outrigger} get a && echo $ETCDCTL_ENDPOINTS");
    let output = std::process::Command::new("sh").args(["-c", &script]).output()?;
    let expected = format!("a\nb\n{}\n", runner.endpoints(1).first().context("an endpoint")?);
    ensure!(String::from_utf8_lossy(&output.stdout) == expected, "{output:?}");
    runner.stop().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_manifest_that_is_deleted_is_missed_until_it_is_back() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let path = manifest(folder.path())?;
    let runner = LocalRunner::start(&path, folder.path())?;
    runner.settled(1).await?;
    let text = fs::read(&path)?;
    let gone = async || -> Result<Option<String>> {
        let conditions = runner.view().await?.status.conditions;
        Ok(conditions.into_iter().find(|found| found.kind == "ManifestGone").map(|found| found.message))
    };
    fs::remove_file(&path)?;
    wait::until_ok("the notice that it is gone", WITHIN, async || {
        let said = gone().await?.context("nothing is said")?;
        ensure!(said.contains("orders.yaml is gone"), "{said}");
        Ok(())
    })
    .await?;
    fs::write(&path, text)?;
    wait::until_ok("the notice to go", WITHIN, async || {
        ensure!(gone().await?.is_none(), "it is still said to be gone");
        Ok(())
    })
    .await?;
    runner.stop().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_manifest_from_standard_input_is_read_once_and_kept_with_the_data() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (path, data) = (manifest(folder.path())?, folder.path().join("data"));
    let range = AddressRange::claim()?;
    let run = async |from: &str, input: Stdio| {
        let run = Command::new(binaries::local_runner()?)
            .args(["up", "--plain", "--once", "--within", "30", "-f", from])
            .args(["--loopback", &format!("{}/24", range.address(0))])
            .arg("--data-dir")
            .arg(&data)
            .arg("--sidecar")
            .arg(binaries::outrigger()?)
            .stdin(input)
            .kill_on_drop(true)
            .output();
        let output = tokio::time::timeout(WITHIN * 2, run).await??;
        ensure!(output.status.success(), "-f {from}: {}", String::from_utf8_lossy(&output.stderr));
        anyhow::Ok(())
    };
    run("-", Stdio::from(File::open(&path)?)).await?;
    let kept = data.join("manifest.yaml");
    ensure!(fs::read(&kept)? == fs::read(&path)?, "another manifest was kept");
    // `local status` names this file in the command that starts the run again.
    run(kept.to_str().context("a path of text")?, Stdio::null()).await
}

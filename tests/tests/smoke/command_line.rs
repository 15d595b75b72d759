//! What the programs do for a person at a shell: completion, progress, lists of endpoints, and `outrigger-local list` and `logs`.

use std::path::Path;
use std::process::{Output, Stdio};

use anyhow::{Context, Result, ensure};
use outrigger_tests::binaries;
use outrigger_tests::cluster::STEP;
use outrigger_tests::local_runner::LocalRunner;
use tokio::process::Command;

use crate::fixture::started;

async fn output(command: &mut Command) -> Result<Output> {
    Ok(tokio::time::timeout(STEP, command.stdin(Stdio::null()).kill_on_drop(true).output()).await??)
}

async fn stdout(command: &mut Command) -> Result<String> {
    let output = output(command).await?;
    ensure!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

fn outrigger(line: &str) -> Result<Command> {
    let mut command = Command::new(binaries::outrigger()?);
    command.args(line.split(' ')).env_clear();
    Ok(command)
}

#[tokio::test]
async fn bash_and_kubectl_complete_every_program() -> Result<()> {
    const BASH: &str = r#"source <("$1" completion bash); COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1))
        $(complete -p "$1" | sed 's/.*-F \([^ ]*\).*/\1/') "$1" "${@: -1}" "${@: -2:1}"; echo "${COMPREPLY[@]}""#;
    const KUBECTL: &str = r#"sh <(kubectl-outrigger completion) "$@" | xargs"#;
    let program = binaries::outrigger()?;
    let path = format!("{}:{}", program.parent().context("no directory")?.display(), std::env::var("PATH")?);
    for (script, typed, expected) in [
        (BASH, "outrigger lease keep-alive --on", "--once"),
        (BASH, "outrigger-local logs --ta", "--tail"),
        (BASH, "outrigger-operator run --sidecar-i", "--sidecar-image"),
        (KUBECTL, "-n shop status --wa", "--watch :4"),
    ] {
        let mut bash = Command::new("bash");
        bash.args(["-c", script, "bash"]).args(typed.split(' ')).env("PATH", &path);
        assert_eq!(stdout(&mut bash).await?.trim_end(), expected, "{typed}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_list_of_endpoints_skips_a_dead_or_frozen_member() -> Result<()> {
    let (_folder, mut cluster) = started().await?;
    cluster.put(0, "a", "1").await?;
    let leader = cluster.leader().await?;
    let follower = (leader + 1) % 3;
    let (first, second) = (cluster.member(follower)?.client(), cluster.member(leader)?.client());
    let list = format!("{first},{second}");
    let get = format!("get a --endpoints {list} --timeout 10m");

    cluster.member_mut(follower)?.process()?.pause()?;
    assert_eq!(stdout(&mut outrigger(&get)?).await?, "a\n1\n");
    cluster.kill(follower)?;
    assert_eq!(stdout(outrigger("get a")?.env("ETCDCTL_ENDPOINTS", &list)).await?, "a\n1\n");
    let status = stdout(&mut outrigger(&format!("status --endpoints {first} --endpoints {second}"))?).await?;
    ensure!(status.contains(&cluster.member(leader)?.name), "{status}");
    let drain = output(&mut outrigger(&format!("drain --endpoints {list}"))?).await?;
    assert_eq!(drain.status.code(), Some(2), "{drain:?}");

    cluster.kill(leader)?;
    let failed = output(&mut outrigger(&get)?).await?;
    let error = String::from_utf8(failed.stderr)?;
    assert_eq!(failed.status.code(), Some(1));
    ensure!(error.contains(&first.to_string()) && error.contains(&second.to_string()), "{error}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn progress_is_shown_only_on_a_terminal() -> Result<()> {
    const ON_A_TERMINAL: &str = "import pty, sys; sys.exit(pty.spawn(sys.argv[1:]) != 0)";
    let (folder, cluster) = started().await?;
    let save = format!("snapshot save a.db --endpoint {}", cluster.member(0)?.client());
    let piped = output(outrigger(&save)?.current_dir(folder.path())).await?;
    ensure!(piped.status.success() && piped.stderr.is_empty(), "{piped:?}");

    let mut python = Command::new("python3");
    python.args(["-c", ON_A_TERMINAL]).arg(binaries::outrigger()?).args(save.split(' '));
    let screen = stdout(python.current_dir(folder.path()).env("TERM", "xterm")).await?;
    let (erased, left) = screen.rsplit_once("\r\x1b[K").context("no progress")?;
    ensure!(erased.contains("Saving the snapshot: ") && left.contains("bytes saved at a.db"), "{screen:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_local_cluster_is_listed_and_has_logs_while_running_and_stopped() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let manifest = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples/orders.yaml");
    let mut runner = LocalRunner::start(&manifest, folder.path())?;
    runner.settled(3).await?;
    let mut list = Command::new(binaries::local_runner()?);
    list.args(["list", "-o", "json", "--data-dir"]).arg(folder.path());
    let running: serde_json::Value = serde_json::from_str(&stdout(&mut list).await?)?;
    ensure!(running[0]["name"] == "orders" && running[0]["running"] == true, "{running}");

    runner.stop_and_keep().await?;
    let stopped: serde_json::Value = serde_json::from_str(&stdout(&mut list).await?)?;
    ensure!(stopped[0]["running"] == false && stopped[0]["replicas"] == 3, "{stopped}");
    let logs = runner.verb("logs", &["--tail", "1"]).await?;
    let members: Vec<_> = logs.lines().filter_map(|line| line.split(' ').next()).collect();
    assert_eq!(members, ["[orders-0]", "[orders-1]", "[orders-2]"]);
    Ok(())
}

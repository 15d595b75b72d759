//! `tests/demo.sh` does not delete the data of a cluster that runs from the same checkout.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use anyhow::{Result, ensure};
use outrigger_local::layout::Layout;
use outrigger_tests::addresses::AddressRange;
use outrigger_tests::binaries;
use outrigger_tests::cluster::{Cluster, STEP};
use tempfile::TempDir;
use tokio::process::Command;
use tokio::time::timeout;

/// A checkout in which the demo builds nothing.
fn checkout() -> Result<TempDir> {
    let checkout = tempfile::tempdir()?;
    let (tests, bin) = (checkout.path().join("tests"), checkout.path().join("bin"));
    fs::create_dir(&tests)?;
    for script in ["demo.py", "demo.sh", "isolate.sh"] {
        fs::copy(Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(script), tests.join(script))?;
    }
    fs::write(tests.join("build.sh"), "echo bin\n")?;
    fs::create_dir(&bin)?;
    symlink(fs::canonicalize(binaries::outrigger()?)?, bin.join("outrigger"))?;
    Ok(checkout)
}

/// Runs the demo on `range`, checks that it failed and that `cluster` still has its data, and returns the demo's stderr.
async fn run_beside(cluster: &Cluster, checkout: &Path, range: &AddressRange) -> Result<String> {
    // A running member could recreate its own files, but not this one.
    let marker = cluster.member(0)?.data.join("marker");
    fs::write(&marker, "")?;
    let demo = Command::new("bash")
        .arg(checkout.join("tests/demo.sh"))
        .envs([("PROFILE", "dev"), ("CI", "1")])
        .env("OUTRIGGER_LOOPBACK", format!("{}/24", range.address(0)))
        .env_remove("OUTRIGGER_DEMO_DIR")
        .kill_on_drop(true)
        .output();
    let output = timeout(STEP, demo).await??;
    let stderr = String::from_utf8(output.stderr)?;
    ensure!(marker.exists(), "the demo deleted the running cluster's data: {stderr}");
    ensure!(output.status.code() == Some(1), "{}: {stderr}", output.status);
    Ok(stderr)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_demo_refuses_to_start_on_the_addresses_of_a_running_demo() -> Result<()> {
    let checkout = checkout()?;
    let data = checkout.path().join(".outrigger/demo");
    let cluster = Cluster::start(&binaries::outrigger()?, &data, 1).await?;
    let stderr = run_beside(&cluster, checkout.path(), &cluster.range).await?;
    ensure!(stderr.contains(":2379 is in use"), "{stderr}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_demo_keeps_the_data_of_a_demo_on_other_addresses() -> Result<()> {
    let checkout = checkout()?;
    let data = checkout.path().join(".outrigger/demo");
    let cluster = Cluster::start(&binaries::outrigger()?, &data, 1).await?;
    let _lock = Layout::create(&data)?.lock("orders")?;
    let stderr = run_beside(&cluster, checkout.path(), &AddressRange::claim()?).await?;
    ensure!(stderr.contains("a running cluster uses"), "{stderr}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_demo_keeps_a_directory_that_it_has_not_made() -> Result<()> {
    let checkout = checkout()?;
    let data = checkout.path().join(".outrigger/demo/host-0");
    let cluster = Cluster::start(&binaries::outrigger()?, &data, 1).await?;
    let stderr = run_beside(&cluster, checkout.path(), &AddressRange::claim()?).await?;
    ensure!(stderr.contains("host-0 was not made by the demo"), "{stderr}");
    Ok(())
}

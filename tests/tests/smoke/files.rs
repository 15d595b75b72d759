//! `outrigger elect --files` under the two random workloads of tests/files. Its other process tests are in tests/ecosystem.

use std::path::Path;
use std::process::Output;

use anyhow::{Result, ensure};
use outrigger_tests::binaries;

use crate::fixture::started;

async fn run_model(script: &str, arguments: &[&str]) -> Result<Output> {
    let (folder, cluster) = started().await?;
    let mut model = std::process::Command::new("python3");
    model.arg("-B").arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("../files").join(script));
    model.arg(binaries::outrigger()?).arg(cluster.member(0)?.client().to_string()).arg(folder.path());
    model.args(arguments);
    Ok(tokio::task::spawn_blocking(move || model.output()).await??)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_database_of_an_export_is_one_file_with_all_acknowledged_commits() -> Result<()> {
    let output = run_model("model.py", &["1", "60", "600000"]).await?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_revision_is_the_directory_at_one_moment_after_all_output_that_has_arrived() -> Result<()> {
    // A seed chooses a scenario of calls.py. The first has no mapping, so output can pass without a cut. In the second, a process that
    // the wrapper cannot examine writes and maps.
    for seed_and_calls in [["2", "150"], ["8", "100"]] {
        let output = run_model("calls_model.py", &seed_and_calls).await?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }
    Ok(())
}

//! `outrigger elect --files` with a random SQLite workload (tests/files). Its other process tests are in tests/ecosystem.

use std::path::Path;

use anyhow::{Result, ensure};
use outrigger_tests::binaries;

use crate::fixture::started;

async fn run_model(seed: u32) -> Result<()> {
    let (folder, cluster) = started().await?;
    let mut model = std::process::Command::new("python3");
    model
        .arg("-B")
        .arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("../files/model.py"))
        .arg(binaries::outrigger()?);
    model.arg(cluster.member(0)?.client().to_string()).arg(folder.path()).args([
        &seed.to_string(),
        "60",
        "600000",
    ]);
    let output = tokio::task::spawn_blocking(move || model.output()).await??;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_stored_files_equal_the_programs_after_every_response() -> Result<()> {
    for seed in [1, 2] {
        run_model(seed).await?;
    }
    Ok(())
}

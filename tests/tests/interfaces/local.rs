//! The local runner under its first name, `outrigger-operator local`, and its JSON status.

use anyhow::{Context, Result, ensure};
use outrigger_tests::addresses::AddressRange;
use outrigger_tests::cluster::STEP;
use outrigger_tests::process::{Process, Spec};
use outrigger_tests::wait;

use crate::examples;
use crate::product::{Items, Product, json_fields};

#[tokio::test]
async fn operator_local_runs_a_cluster_and_its_json_fields_are_kept() -> Result<()> {
    let (product, directory, range) = (Product::selected()?, tempfile::tempdir()?, AddressRange::claim()?);
    // 696bd0b has only the new name, and later releases have both.
    let (program, up, prefix) = if product.recording.is_some() && product.has("outrigger-local") {
        ("outrigger-local", "up", "outrigger-local")
    } else {
        ("outrigger-operator", "local", "outrigger-operator local")
    };
    let data = directory.path().join("data");
    let spec = Spec::new("local", &product.bin.join(program), directory.path().join("log"))
        .argument(up)
        .flag("-f", examples::orders(&product))
        .flag("--data-dir", &data)
        .flag("--loopback", format!("{}/24", range.address(0)));
    let mut runner = Process::spawn(spec)?;
    let line = format!("{prefix} status orders --data-dir {}", data.display());
    let healthy = async || product.json(&line).await.ok().filter(|view| view["status"]["phase"] == "Healthy");
    let view = wait::until("a healthy cluster", STEP, healthy).await.with_context(|| runner.log_tail(20))?;
    let mut items = Items::new();
    if product.has("outrigger-local") && product.has_command("outrigger-local list").await? {
        let clusters = product.json(&format!("outrigger-local list --data-dir {}", data.display())).await?;
        json_fields("list ", &clusters, &mut items);
    }
    ensure!(runner.terminate(STEP).await?.success(), "SIGTERM did not stop it: {}", runner.log_tail(20));

    json_fields("status ", &view, &mut items);
    // The CRD covers `.status`. Types are omitted because it depends on timing which values are null.
    items.retain(|item| !item.contains(".status.") && !item.contains(':'));
    product.check("local-json", &items)
}

#[tokio::test]
async fn operator_local_keeps_the_exit_code_for_bad_usage() -> Result<()> {
    for arguments in ["", "-f x stop orders", "scale orders"] {
        let output = Product::current()?.run(&format!("outrigger-operator local {arguments}")).await?;
        ensure!(output.status.code() == Some(2), "{arguments}: {output:?}");
    }
    Ok(())
}

#[test]
fn operator_local_searches_path_and_names_the_missing_binary() -> Result<()> {
    let bin = Product::current()?.bin;
    let directory = tempfile::tempdir_in(&bin)?;
    let operator = directory.path().join("outrigger-operator");
    std::fs::hard_link(bin.join("outrigger-operator"), &operator)?;
    let run =
        |path| std::process::Command::new(&operator).args(["local", "--help"]).env("PATH", path).output();
    ensure!(run(bin.as_path())?.status.success());
    let output = run(directory.path())?;
    let error = String::from_utf8(output.stderr)?;
    ensure!(output.status.code() == Some(1) && error.contains("install outrigger-local"), "{error}");
    Ok(())
}

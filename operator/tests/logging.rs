//! What the operator logs with its default filter. The API server is a listener on loopback.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use axum::{Json, Router};
use serde_json::json;
use tokio::net::TcpListener;
use tokio::process::Command;
use tokio::time::timeout;

#[tokio::test]
async fn an_unparsable_api_response_is_not_logged_in_full() -> Result<()> {
    const USER_DATA: &str = "a value from a user's template";
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let kubeconfig = json!({
        "current-context": "test",
        "contexts": [{"name": "test", "context": {"cluster": "test"}}],
        "clusters": [{"name": "test", "cluster": {
            "server": format!("http://{}", listener.local_addr()?),
            "insecure-skip-tls-verify": true,
        }}],
    });
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, kubeconfig.to_string())?;
    // The item has no metadata, so the operator's first list fails and it exits.
    let list = async || Json(json!({"metadata": {}, "items": [{"spec": {"template": USER_DATA}}]}));
    tokio::spawn(axum::serve(listener, Router::new().fallback(list)).into_future());

    let operator = Command::new(env!("CARGO_BIN_EXE_outrigger-operator"))
        .args(["run", "--sidecar-image=unused", "--leader-election=false", "--http-listen=127.0.0.1:0"])
        .env_clear()
        .env("KUBECONFIG", file.path())
        .kill_on_drop(true)
        .output();
    let output = timeout(Duration::from_secs(60), operator).await.context("the operator did not exit")??;
    let log = String::from_utf8(output.stderr)?;
    ensure!(log.contains("missing field `metadata`"), "the parse error is not logged: {log}");
    ensure!(!log.contains(USER_DATA), "the response is logged: {log}");
    Ok(())
}

/// A log target starts with the name of its library, and the default filter hides the INFO lines of every name but `outrigger_operator`.
#[test]
fn only_the_library_named_outrigger_operator_can_log() {
    assert!(std::any::type_name::<outrigger_operator::args::Args>().starts_with("outrigger_operator::"));
    for (name, manifest) in [
        ("outrigger-kube", include_str!("../kube/Cargo.toml")),
        ("outrigger-plan", include_str!("../plan/Cargo.toml")),
        ("outrigger-resources", include_str!("../resources/Cargo.toml")),
    ] {
        assert!(
            !manifest.lines().any(|line| line.starts_with("tracing")),
            "RUST_LOG=outrigger_operator=info would hide what {name} logs: return the fact, and log it in outrigger-controller"
        );
    }
}

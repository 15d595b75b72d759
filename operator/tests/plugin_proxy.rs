//! The kubectl plugin chooses between the API server and a proxy as kubectl does. Both are listeners on loopback.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::net::TcpListener;
use tokio::process::Command;

/// Runs the plugin with `HTTPS_PROXY` set, and returns the first line that the proxy receives, or "direct".
async fn route(has_proxy_url: bool, no_proxy: &str) -> Result<String> {
    let (server, proxy) = (TcpListener::bind("127.0.0.1:0").await?, TcpListener::bind("127.0.0.1:0").await?);
    let proxy_url = format!("http://{}", proxy.local_addr()?);
    let kubeconfig = serde_json::json!({
        "current-context": "test",
        "contexts": [{"name": "test", "context": {"cluster": "test"}}],
        "clusters": [{"name": "test", "cluster": {
            "server": format!("https://{}", server.local_addr()?),
            "insecure-skip-tls-verify": true,
            "proxy-url": if has_proxy_url { &proxy_url } else { "" },
        }}],
    });
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, kubeconfig.to_string())?;
    let mut plugin = Command::new(env!("CARGO_BIN_EXE_kubectl-outrigger"))
        .args(["status", "orders"])
        .env_clear()
        .env("KUBECONFIG", file.path())
        .envs([("HTTPS_PROXY", proxy_url.as_str()), ("NO_PROXY", no_proxy)])
        .kill_on_drop(true)
        .spawn()?;
    tokio::select! {
        biased;
        _ = server.accept() => Ok("direct".to_owned()),
        accepted = proxy.accept() => Ok(BufReader::new(accepted?.0).lines().next_line().await?.unwrap_or_default()),
        status = plugin.wait() => bail!("the plugin exited without connecting: {status:?}"),
        () = tokio::time::sleep(Duration::from_secs(60)) => bail!("the plugin did not connect"),
    }
}

#[tokio::test]
async fn a_server_that_is_exempt_from_the_proxy_is_reached_directly() -> Result<()> {
    for no_proxy in ["", "127.0.0.1", ",other.example,"] {
        let route = route(false, no_proxy).await?;
        ensure!(route == "direct", "NO_PROXY={no_proxy}: {route}");
    }
    Ok(())
}

#[tokio::test]
async fn the_proxy_of_the_kubeconfig_is_used_whatever_no_proxy_says() -> Result<()> {
    let route = route(true, "*").await?;
    ensure!(route.starts_with("CONNECT 127.0.0.1:"), "{route}");
    Ok(())
}

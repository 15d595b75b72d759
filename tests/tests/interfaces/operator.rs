//! The routes and metrics of the operator and the JSON output of the kubectl plugin, against a stub API server.

use std::fs;
use std::net::SocketAddr;

use anyhow::{Context, Result};
use outrigger_tests::addresses::AddressRange;
use outrigger_tests::cluster::STEP;
use outrigger_tests::process::{Process, Spec};
use outrigger_tests::wait;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

use crate::http;
use crate::product::{Items, Product, json_fields};

const CLUSTER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/interfaces/raftcluster.yaml");

#[tokio::test]
async fn routes_metrics_and_plugin_json_fields_are_kept() -> Result<()> {
    let (product, directory, range) = (Product::selected()?, tempfile::tempdir()?, AddressRange::claim()?);
    let kubeconfig = directory.path().join("kubeconfig");
    fs::write(&kubeconfig, start_api_server().await?.to_string())?;
    let address = SocketAddr::from((range.address(1), 8080));
    let mut spec =
        Spec::new("operator", &product.bin.join("outrigger-operator"), directory.path().join("log"))
            .argument("run")
            .flag("--sidecar-image", "outrigger")
            .flag("--leader-election", "false")
            .flag("--http-listen", address.to_string());
    spec.environment.push(("KUBECONFIG".into(), kubeconfig.clone().into()));
    let operator = Process::spawn(spec)?;
    let reconciled =
        async || http::metrics(address).await.ok()?.take("outrigger_operator_reconciles counter");
    wait::until("outrigger_operator_reconciles", STEP, reconciled)
        .await
        .with_context(|| operator.log_tail(20))?;
    product.check("operator-metrics", &http::metrics(address).await?)?;
    product.check("operator-routes", &http::routes(address, &product.sources("operator/src")?).await?)?;

    if product.recording.is_some() && !product.has("kubectl-outrigger") {
        return Ok(());
    }
    let line = format!("kubectl-outrigger --kubeconfig {} status orders --no-exec", kubeconfig.display());
    let mut items = Items::new();
    json_fields("status ", &product.json(&line).await?, &mut items);
    product.check("plugin-json", &items)
}

/// Serves one RaftCluster and no other object until the test ends. Returns the kubeconfig.
async fn start_api_server() -> Result<Value> {
    let cluster: Value = serde_yaml::from_str(&fs::read_to_string(CLUSTER)?)?;
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let server = format!("http://{}", listener.local_addr()?);
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(respond(BufReader::new(stream), cluster.clone()));
        }
    });
    Ok(json!({
        "clusters": [{ "name": "stub", "cluster": { "server": server } }],
        "contexts": [{ "name": "stub", "context": { "cluster": "stub" } }],
        "current-context": "stub",
    }))
}

/// Handles one request. Writes are echoed and not stored; watches get no events.
async fn respond(mut stream: BufReader<TcpStream>, cluster: Value) -> Result<()> {
    let mut head = String::new();
    while stream.read_line(&mut head).await? > "\r\n".len() {}
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    let mut body = vec![0; length.unwrap_or(0)];
    stream.read_exact(&mut body).await?;
    if head.contains("watch=true") {
        return std::future::pending().await;
    }
    let path = head.split([' ', '?']).nth(1).context("no request path")?;
    let (code, response) = if path.contains("/raftclusters/") {
        (200, cluster)
    } else if !body.is_empty() {
        (200, serde_json::from_slice(&body)?)
    } else if path.contains("/orders") {
        (404, json!({ "status": "Failure", "reason": "NotFound", "code": 404 }))
    } else {
        let items = Vec::from_iter(path.ends_with("/raftclusters").then_some(cluster));
        (200, json!({ "metadata": { "resourceVersion": "1" }, "items": items }))
    };
    Ok(stream
        .write_all(format!("HTTP/1.1 {code} \r\nConnection: close\r\n\r\n{response}").as_bytes())
        .await?)
}

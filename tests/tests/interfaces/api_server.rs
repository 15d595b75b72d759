//! Runs the operator against a stub API server.

use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context, Result};
use outrigger_tests::addresses::AddressRange;
use outrigger_tests::process::{Process, Spec};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use crate::product::Product;

/// The path and the body of each write, in order.
pub(crate) type Writes = Vec<(String, Value)>;

/// A running operator. It stops on drop.
pub(crate) struct Operator {
    pub(crate) process: Process,
    pub(crate) address: SocketAddr,
    pub(crate) kubeconfig: PathBuf,
    pub(crate) writes: watch::Receiver<Writes>,
    _resources: (TempDir, AddressRange),
}

impl Operator {
    /// The API server has these RaftClusters, whose names start with `orders`, and no other object.
    pub(crate) async fn start(product: &Product, clusters: Vec<Value>) -> Result<Self> {
        let (directory, range) = (tempfile::tempdir()?, AddressRange::claim()?);
        let (kubeconfig, (sender, writes)) =
            (directory.path().join("kubeconfig"), watch::channel(Writes::new()));
        fs::write(&kubeconfig, serve(clusters.into(), sender).await?.to_string())?;
        let address = SocketAddr::from((range.address(1), 8080));
        let mut spec =
            Spec::new("operator", &product.bin.join("outrigger-operator"), directory.path().join("log"))
                .argument("run")
                .flag("--sidecar-image", "outrigger")
                .flag("--leader-election", "false")
                .flag("--http-listen", address.to_string());
        spec.environment.push(("KUBECONFIG".into(), kubeconfig.clone().into()));
        Ok(Self {
            process: Process::spawn(spec)?,
            address,
            kubeconfig,
            writes,
            _resources: (directory, range),
        })
    }
}

/// Serves until the test ends. Returns the kubeconfig.
async fn serve(clusters: Arc<[Value]>, writes: watch::Sender<Writes>) -> Result<Value> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let server = format!("http://{}", listener.local_addr()?);
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(respond(BufReader::new(stream), clusters.clone(), writes.clone()));
        }
    });
    Ok(json!({
        "clusters": [{ "name": "stub", "cluster": { "server": server } }],
        "contexts": [{ "name": "stub", "context": { "cluster": "stub" } }],
        "current-context": "stub",
    }))
}

/// Handles one request. Writes are logged and echoed, but not stored; watches get no events.
async fn respond(
    mut stream: BufReader<TcpStream>,
    clusters: Arc<[Value]>,
    writes: watch::Sender<Writes>,
) -> Result<()> {
    let mut head = String::new();
    while stream.read_line(&mut head).await? > "\r\n".len() {}
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    let mut body = vec![0; length.unwrap_or(0)];
    stream.read_exact(&mut body).await?;
    if head.contains("watch=true") {
        return std::future::pending().await;
    }
    let path = head.split([' ', '?']).nth(1).context("no request path")?;
    let written = serde_json::from_slice::<Value>(&body).ok();
    writes.send_modify(|writes| writes.extend(written.clone().map(|body| (path.to_owned(), body))));
    let name = path.split_once("/raftclusters/").and_then(|(_, rest)| rest.split('/').next());
    let cluster =
        clusters.iter().find(|cluster| cluster.pointer("/metadata/name").and_then(Value::as_str) == name);
    let (code, response) = if let Some(object) = cluster.cloned().or(written) {
        (200, object)
    } else if path.contains("/orders") {
        (404, json!({ "status": "Failure", "reason": "NotFound", "code": 404 }))
    } else {
        let items: &[Value] = if path.ends_with("/raftclusters") { &clusters } else { &[] };
        (200, json!({ "metadata": { "resourceVersion": "1" }, "items": items }))
    };
    Ok(stream
        .write_all(format!("HTTP/1.1 {code} \r\nConnection: close\r\n\r\n{response}").as_bytes())
        .await?)
}

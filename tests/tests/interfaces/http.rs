//! Reads the routes and metrics of a running server.

use std::net::SocketAddr;

use anyhow::{Context, Result};
use outrigger_tests::cluster::STEP;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::product::{Items, literals};

/// The bearer token of [`request`].
pub(crate) const TOKEN: &str = "token-of-the-interface-tests";

/// Sends `METHOD /path` with a body, and returns the head and the body of the response.
pub(crate) async fn request(server: SocketAddr, line: &str, body: &str) -> Result<(String, String)> {
    send(server, line, &format!("Authorization: Bearer {TOKEN}\r\n"), body).await
}

/// Like [`request`], without the token.
pub(crate) async fn anonymous_request(
    server: SocketAddr,
    line: &str,
    body: &str,
) -> Result<(String, String)> {
    send(server, line, "", body).await
}

async fn send(server: SocketAddr, line: &str, headers: &str, body: &str) -> Result<(String, String)> {
    let mut stream = TcpStream::connect(server).await?;
    let headers = format!("Host: {server}\r\n{headers}Content-Length: {}", body.len());
    stream.write_all(format!("{line} HTTP/1.0\r\n{headers}\r\n\r\n{body}").as_bytes()).await?;
    let mut response = String::new();
    tokio::time::timeout(STEP, stream.read_to_string(&mut response)).await??;
    let (head, body) = response.split_once("\r\n\r\n").with_context(|| format!("no response to {line}"))?;
    Ok((head.to_owned(), body.to_owned()))
}

/// The methods that the server allows on each path. A router cannot be listed, so the paths to try come from its source.
pub(crate) async fn routes(server: SocketAddr, sources: &[String]) -> Result<Items> {
    let mut items = Items::new();
    for pattern in sources.iter().flat_map(|source| literals(source, ".route(")) {
        let segments = pattern.split('/').map(|segment| if segment.starts_with('{') { "*" } else { segment });
        let path = segments.collect::<Vec<_>>().join("/");
        let (head, _) = request(server, &format!("OPTIONS {path}"), "").await?;
        let allowed = head.lines().filter_map(|line| line.strip_prefix("allow: "));
        items.extend(allowed.flat_map(|list| list.split(',')).map(|method| format!("{path} {method}")));
    }
    Ok(items)
}

/// The names, types and label names in `/metrics`. A metric with labels appears only after its first sample.
pub(crate) async fn metrics(server: SocketAddr) -> Result<Items> {
    let mut items = Items::new();
    for line in request(server, "GET /metrics", "").await?.1.lines() {
        if let Some(name_and_type) = line.strip_prefix("# TYPE ") {
            items.insert(name_and_type.to_owned());
        } else if let Some((name, labels)) = line.split_once('{').filter(|_| !line.starts_with('#')) {
            let labels = labels.split("\",").filter_map(|label| label.split_once('='));
            items.extend(labels.map(|(label, _)| format!("{name}{{{label}}}")));
        }
    }
    Ok(items)
}

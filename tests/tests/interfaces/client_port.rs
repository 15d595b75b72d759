//! The HTTP routes of the client port: etcd's JSON API and health checks.

use std::fs;

use anyhow::{Result, ensure};
use outrigger_tests::cluster::ClusterMember;

use crate::http;
use crate::product::{Items, Product, json_fields, literals, recorded};

/// The directory of the server's source, which was `sidecar/src` up to 0.2.0.
pub(crate) fn server_source(product: &Product) -> &'static str {
    if product.predates("sidecar/server") { "sidecar/src" } else { "sidecar/server/src" }
}

/// The directory of the routes' source. It is read only when recording.
pub(crate) fn source(product: &Product) -> String {
    format!("{}/api/etcd/gateway", server_source(product))
}

/// One response of each shape. The other messages of the JSON API follow from the recorded protobuf definitions.
const REQUESTS: [(&str, &str); 5] = [
    ("GET /version", ""),
    ("GET /health", ""),
    ("POST /v3/kv/put", r#"{"key": "Yg==", "value": "MQ=="}"#),
    ("POST /v3beta/kv/range", r#"{"key": "Yg=="}"#),
    ("POST /v3/kv/deleterange", "{}"),
];

pub(crate) async fn check(product: &Product, member: &ClusterMember) -> Result<()> {
    // A GET has no effect, and only an unknown path gets 404.
    let exists = async |path: &str| {
        let (head, _) = http::anonymous_request(member.client(), &format!("GET {path}"), "").await?;
        anyhow::Ok(head.split(' ').nth(1) != Some("404"))
    };
    for unknown in ["/unknown", "/readyz/unknown", "/v3/kv/unknown"] {
        ensure!(!exists(unknown).await?, "the probe does not detect that {unknown} is unknown");
    }
    let mut items = Items::new();
    for path in candidates(product)? {
        if exists(&path).await? {
            items.insert(path);
        }
    }
    for (line, body) in REQUESTS {
        let (_, response) = http::anonymous_request(member.client(), line, body).await?;
        json_fields(&format!("{line} "), &serde_json::from_str(&response)?, &mut items);
    }
    product.check("client-port", &items)
}

pub(crate) async fn enable_auth_and_be_refused(member: &ClusterMember) -> Result<()> {
    for (path, body, status) in [
        ("auth/user/add", r#"{"name": "root", "options": {"no_password": true}}"#, "200"),
        ("auth/user/grant", r#"{"user": "root", "role": "root"}"#, "200"),
        ("auth/enable", "{}", "200"),
        ("kv/range", r#"{"key": "Yg=="}"#, "400"),
    ] {
        let (head, response) =
            http::anonymous_request(member.client(), &format!("POST /v3/{path}"), body).await?;
        ensure!(head.split(' ').nth(1) == Some(status), "{path}: {head} {response}");
    }
    Ok(())
}

/// The paths to try. A server cannot list its routes.
fn candidates(product: &Product) -> Result<Items> {
    let recorded = recorded("client-port")?.into_iter().map(|(_, item)| item);
    let mut paths: Items = recorded.filter(|item| item.starts_with('/')).collect();
    if product.recording.is_some() {
        let routes = fs::read_to_string(product.src.join(source(product)).join("routes.rs"))?;
        paths.extend(literals(&routes, "\n    (").map(|path| format!("/v3/{path}")));
        let probes = fs::read_to_string(product.src.join(source(product)).join("probes.rs"))?;
        paths.extend(["/version", "/health", "/metrics", "/livez", "/readyz"].map(str::to_owned));
        paths.extend(
            literals(&probes, "=>").flat_map(|check| [format!("/livez/{check}"), format!("/readyz/{check}")]),
        );
    }
    Ok(paths)
}

//! The routes, metrics and JSON output of a running three-member cluster.

use std::path::Path;

use anyhow::{Result, ensure};
use outrigger_proto::status_json::StatusJson;
use outrigger_proto::v1::peer_client::PeerClient;
use outrigger_proto::v1::{SnapshotOffsetRequest, SnapshotTarget};
use outrigger_tests::cluster::{Cluster, ClusterMember, STEP};
use outrigger_tests::wait;
use serde_json::Value;

use crate::http;
use crate::product::{Items, Product, json_fields};

/// Commands and their arguments, in the order in which they run. `FILE` is a temporary file.
const COMMANDS: [(&str, &str); 20] = [
    ("put", "a 1"),
    ("put", "a 2 --prev-kv"),
    ("get", "a"),
    ("txn", "version(\"a\")=2"),
    ("del", "a --prev-kv"),
    ("compaction", "2"),
    ("lease grant", "600 --id 1"),
    ("lease keep-alive", "1 --once"),
    ("lease timetolive", "1 --keys"),
    ("lease list", ""),
    ("lease revoke", "1"),
    ("metadata put", "a 1"),
    ("metadata list", ""),
    ("metadata delete", "a"),
    ("alarm list", ""),
    ("alarm disarm", ""),
    ("snapshot save", "FILE"),
    ("snapshot status", "FILE"),
    ("status", ""),
    ("member list", ""),
];

const REQUESTS: [(&str, &str); 4] = [
    ("GET /cluster", ""),
    ("PUT /cluster/metadata/keys/b", "1"),
    ("GET /cluster/metadata/keys", ""),
    ("DELETE /cluster/metadata/keys/b", ""),
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn routes_metrics_and_json_fields_are_kept() -> Result<()> {
    let (product, directory) = (Product::selected()?, tempfile::tempdir()?);
    let mut cluster = start(&product, directory.path()).await?;
    let mut json = Items::new();
    let transferred = cli(&product, cluster.member(cluster.leader().await?)?, "member transfer").await?;
    json_fields("member transfer ", &transferred, &mut json);
    cluster.serving().await?;

    // An unreachable follower fills the fields and metrics for send errors.
    let leader = cluster.leader().await?;
    cluster.kill((leader + 1) % 3)?;
    let leader = cluster.member(leader)?;
    let has_error = async || {
        leader.status().await.ok()?.members.into_iter().find(|peer| !peer.last_send_error.is_empty())
    };
    wait::until("a send error", STEP, has_error).await?;

    let file = directory.path().join("snapshot").display().to_string();
    for (command, arguments) in COMMANDS {
        // Older releases lack some of the commands.
        if product.run(&format!("outrigger {command} -h")).await?.status.success() {
            let output =
                cli(&product, leader, &format!("{command} {}", arguments.replace("FILE", &file))).await?;
            json_fields(&format!("{command} "), &output, &mut json);
        }
    }
    for (line, body) in REQUESTS {
        let (_, response) = http::request(leader.http(), line, body).await?;
        json_fields(&format!("{line} "), &serde_json::from_str(&response)?, &mut json);
    }
    send_rejected_requests(leader).await?;
    product.check("sidecar-json", &json)?;
    product.check("sidecar-metrics", &http::metrics(leader.http()).await?)?;
    product.check("sidecar-routes", &http::routes(leader.http(), &product.sources("sidecar/src")?).await?)
}

async fn start(product: &Product, directory: &Path) -> Result<Cluster> {
    let mut cluster = Cluster::prepare(&product.bin.join("outrigger"), directory, 3).await?;
    cluster.has_apps = product.stdout("outrigger run -h").await?.contains("--listen-app");
    let token = directory.join("token");
    std::fs::write(&token, http::TOKEN)?;
    cluster.extra_environment.push(("OUTRIGGER_HTTP_TOKEN_FILE".into(), token.into()));
    cluster.spawn_all()?;
    cluster.found_and_form().await?;
    Ok(cluster)
}

async fn cli(product: &Product, member: &ClusterMember, command: &str) -> Result<Value> {
    let (client, admin) = (member.client(), member.peer());
    product.json(&format!("outrigger --endpoint {client} --admin-endpoint {admin} {command}")).await
}

/// Gives the counters of rejected requests and rejected peers their first sample.
async fn send_rejected_requests(leader: &ClusterMember) -> Result<()> {
    let (_, body) = http::request(leader.http(), "DELETE /cluster/peer/ff", "").await?;
    ensure!(body.contains("error"), "an unknown member was removed: {body}");
    let mut peer = PeerClient::connect(format!("http://{}", leader.peer())).await?;
    let request = SnapshotOffsetRequest { target: Some(SnapshotTarget::default()) };
    ensure!(peer.snapshot_offset(request).await.is_err(), "a request without a cluster ID was accepted");
    Ok(())
}

/// The kubectl plugin parses the status of members that run an older release.
#[test]
fn the_status_of_7259569_is_parsed() -> Result<()> {
    let status: StatusJson = serde_json::from_str(
        r#"{"leader_id": "a", "members": [
            {"id": "a", "name": "orders-0", "last_send_error": ""},
            {"id": "b", "name": "orders-1", "last_send_error": "connection refused"}
        ]}"#,
    )?;
    assert_eq!(status.leader_name(), Some("orders-0"));
    let errors = status.members.iter().map(|member| Some(member.last_send_error.as_ref()?.text.as_str()));
    assert_eq!(errors.collect::<Vec<_>>(), [None, Some("connection refused")]);
    assert_eq!(serde_json::from_value::<StatusJson>(serde_json::to_value(&status)?)?, status);
    Ok(())
}

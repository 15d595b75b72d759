//! The routes, metrics and JSON output of a running three-member cluster.

use std::path::Path;

use anyhow::{Result, ensure};
use outrigger_client::{Application, LoadError, StateMachine};
use outrigger_proto::status_json::StatusJson;
use outrigger_proto::v1::peer_client::PeerClient;
use outrigger_proto::v1::{SnapshotOffsetRequest, SnapshotTarget};
use outrigger_tests::cluster::{Cluster, ClusterMember, STEP};
use outrigger_tests::wait;

use crate::product::{Items, Product, json_fields};
use crate::{client_port, commands, http};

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
    let transferred =
        commands::json(&product, cluster.member(cluster.leader().await?)?, "member transfer").await?;
    json_fields("member transfer ", &transferred, &mut json);
    cluster.serving().await?;

    // An unreachable follower fills the fields and metrics for send errors.
    let leader = cluster.leader().await?;
    cluster.kill((leader + 1) % 3)?;
    let stopped = cluster.member((leader + 1) % 3)?;
    let follower = cluster.member((leader + 2) % 3)?;
    let leader = cluster.member(leader)?;
    let has_error = async || {
        leader.status().await.ok()?.members.into_iter().find(|peer| !peer.last_send_error.is_empty())
    };
    wait::until("a send error", STEP, has_error).await?;

    commands::online(&product, leader, directory.path(), &mut json).await?;
    commands::offline(&product, &stopped.data, directory.path(), &mut json).await?;
    for (line, body) in REQUESTS {
        let (_, response) = http::request(leader.http(), line, body).await?;
        json_fields(&format!("{line} "), &serde_json::from_str(&response)?, &mut json);
    }
    send_rejected_requests(leader).await?;
    let sources = product.sources(client_port::server_source(&product))?;
    product.check("sidecar-routes", &http::routes(leader.http(), &sources).await?)?;
    if !product.predates(&client_port::source(&product)) {
        let application = Application::<Diverging<0>>::start(&leader.app().to_string())?;
        commands::application(&product, leader, &application, &mut json).await?;
        client_port::check(&product, leader).await?;
        fill_late_metrics(leader, follower, &application).await?;
    }
    product.check("sidecar-metrics", &http::metrics(leader.http()).await?)?;
    commands::last(&product, leader, &stopped.name, &mut json).await?;
    product.check("sidecar-json", &json)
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

/// Gives the counters of rejected requests and rejected peers their first sample.
async fn send_rejected_requests(leader: &ClusterMember) -> Result<()> {
    let (_, body) = http::request(leader.http(), "DELETE /cluster/peer/ff", "").await?;
    ensure!(body.contains("error"), "an unknown member was removed: {body}");
    let mut peer = PeerClient::connect(format!("http://{}", leader.peer())).await?;
    let request = SnapshotOffsetRequest { target: Some(SnapshotTarget::default()) };
    ensure!(peer.snapshot_offset(request).await.is_err(), "a request without a cluster ID was accepted");
    Ok(())
}

/// Gives the metrics of divergence, authentication and round trips their first sample. Authentication stays enabled.
async fn fill_late_metrics(
    leader: &ClusterMember,
    follower: &ClusterMember,
    application: &Application<Diverging<0>>,
) -> Result<()> {
    let has = async |item: &str| {
        wait::until(item, STEP, async || http::metrics(leader.http()).await.ok()?.take(item)).await
    };
    let _other = Application::<Diverging<1>>::start(&follower.app().to_string())?;
    application.propose(b"same").await?;
    has("outrigger_app_compared_command{kind}").await?;
    application.propose(b"diverge").await?;
    has("outrigger_app_diverged_command{peer}").await?;
    has("etcd_network_peer_round_trip_time_seconds histogram").await?;
    client_port::enable_auth_and_be_refused(leader).await?;
    has("outrigger_auth_refusals counter").await.map(drop)
}

/// A state machine without state, whose result for the command `diverge` is `RESULT`.
#[derive(Default)]
struct Diverging<const RESULT: u8>;

impl<const RESULT: u8> StateMachine for Diverging<RESULT> {
    fn apply(&mut self, command: &[u8]) -> Vec<u8> {
        if command == b"diverge" { vec![RESULT] } else { Vec::new() }
    }

    fn save(&self) -> Vec<u8> {
        Vec::new()
    }

    fn load(_: &[u8]) -> Result<Self, LoadError> {
        Ok(Self)
    }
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

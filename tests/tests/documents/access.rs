//! Checks that `spec.access` alone decides who reaches the client port of a RaftCluster, as the security page says.

use anyhow::{Result, ensure};
use outrigger_server::config::Unauthenticated;
use serde_json::json;

use crate::memory::sidecar_config;

#[test]
fn a_sidecar_in_the_operators_pod_serves_the_clients_that_reach_it() -> Result<()> {
    let config = sidecar_config(json!({"access": {"scope": "Namespace"}}), None)?;
    ensure!(config.unauthenticated == Unauthenticated { clients: true, peers: false });
    Ok(())
}

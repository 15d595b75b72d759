//! Produces the application's entries of feature level 3: batches of commands, and a rise of the version.

use anyhow::{Result, ensure};
use outrigger_proto::v1::{ApplicationVersionRequest, SaveApplicationRequest};
use outrigger_tests::cluster::Cluster;
use outrigger_tests::releases::application::{ListApp, VersionedListApp};

const BATCH_SIZE: usize = 8;

/// Starts the application's log at version 0. The first replica of an unused log would otherwise choose its newest version.
pub(crate) async fn begin(cluster: &Cluster) -> Result<()> {
    ListApp::connect(cluster.member(0)?).await?.append("unversioned", 1).await
}

/// Saves the state of a cluster of one member. After that state come a batch, the rise to `version`, and one more command.
pub(crate) async fn raise(cluster: &Cluster, version: u32) -> Result<()> {
    let member = cluster.member(0)?;
    let app = VersionedListApp::connect_with_versions(member).await?;
    // If the member has just saved by itself, the response says that nothing was stored. Either way, it has the state.
    let saved = member.admin()?.save_application(SaveApplicationRequest {}).await?.into_inner();
    ensure!(saved.number > 0, "{saved:?}");

    let before = member.status().await?.commit_index;
    app.append_at_once(&format!("before-{version}"), BATCH_SIZE).await?;
    let entries = member.status().await?.commit_index - before;
    ensure!(entries < BATCH_SIZE as u64, "{BATCH_SIZE} commands took {entries} entries, so none is a batch");

    let request = ApplicationVersionRequest { raise_to: Some(version), ..Default::default() };
    cluster.seen("the rise", async || Ok(member.admin()?.application_version(request).await?)).await?;
    app.append(&format!("after-{version}"), 1).await
}

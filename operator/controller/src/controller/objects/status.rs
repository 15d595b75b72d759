//! Writes the status by compare-and-set, and only if it has changed.
//!
//! The founding register is part of it, so every write names the version that was read: if two operators both believe that they lead, one
//! of them is rejected.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::api::PostParams;
use kube::{Api, Client, ResourceExt as _};
use outrigger_resources::cluster::founding::Founding;
use outrigger_resources::cluster::register;
use outrigger_resources::crd::bootstrap::{RestoredStatus, SnapshotStatus};
use outrigger_resources::crd::{FoundingState, RaftCluster, RaftClusterStatus};

use super::apply::MANAGER;
use super::errors::{Doing as _, PassError};

/// Writes the status of `live` if it has changed; returns the object as it is stored then.
pub(crate) async fn write(
    client: &Client,
    live: RaftCluster,
    status: RaftClusterStatus,
) -> Result<RaftCluster, PassError> {
    if live.status.as_ref() == Some(&status) {
        return Ok(live);
    }
    let (namespace, name) = (live.namespace().unwrap_or_default(), live.name_any());
    let api: Api<RaftCluster> = Api::namespaced(client.clone(), &namespace);
    let how = PostParams { field_manager: Some(MANAGER.to_owned()), ..PostParams::default() };
    let new = RaftCluster { status: Some(status), ..live };
    let written = api.replace_status(&name, &how, &new).await;
    written.doing(|| format!("writing the status of RaftCluster {namespace}/{name}"))
}

/// Writes the register's next state, as a step of its own; `snapshot` is the one that this state permits.
pub(crate) async fn write_founding(
    client: &Client,
    live: RaftCluster,
    next: &Founding,
    snapshot: Option<SnapshotStatus>,
) -> Result<RaftCluster, PassError> {
    let mut status = live.status.clone().unwrap_or_default();
    status.founding = register::to_status(next);
    status.restoring = None;
    if let Founding::Latched(cluster) = next {
        status.cluster_id = Some(cluster.to_string());
        status.restored = restored(&live, snapshot);
    } else {
        status.restoring = snapshot;
    }
    write(client, live, status).await
}

/// The snapshot that a cluster has begun with whose register is about to be latched.
fn restored(live: &RaftCluster, snapshot: Option<SnapshotStatus>) -> Option<RestoredStatus> {
    let RaftClusterStatus { founding, restoring, .. } = live.status.as_ref()?;
    let sha256 = founding.staged_sha256.clone().filter(|_| founding.state == FoundingState::Restoring)?;
    Some(RestoredStatus {
        sha256,
        at: Time(Timestamp::now()),
        snapshot: snapshot.or_else(|| restoring.clone()),
    })
}

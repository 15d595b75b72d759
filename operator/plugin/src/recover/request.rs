//! Writes and removes the annotation that requests a recovery.

use kube::api::{Patch, PatchParams};
use kube::{Api, ResourceExt as _};
use outrigger_resources::cluster::recovery;
use outrigger_resources::crd::RaftCluster;
use outrigger_resources::crd::recovery::{RECOVER_ANNOTATION, RecoveryRequest, RecoveryStage};
use serde_json::json;

use crate::cluster_reader::{ClusterReader, api_error};
use crate::errors::PluginError;
use crate::recover_refusal::Refusal;

/// A request that is valid until the cluster or its recovery changes.
///
/// `on_volumes` is the cluster that the PVCs name. It counts if the status was lost.
pub(super) fn next_request(
    cluster: &RaftCluster,
    on_volumes: Option<&str>,
) -> Result<RecoveryRequest, Refusal> {
    let in_status = cluster.status.as_ref().and_then(|status| status.cluster_id.as_deref());
    let recorded = recovery::active(cluster).map(|active| active.cluster_id.as_str());
    let cluster_id = in_status.or(recorded).or(on_volumes).ok_or(Refusal::NoCluster)?.to_owned();
    let (uid, attempt) = (cluster.uid().unwrap_or_default(), recovery::next_attempt(cluster));
    Ok(RecoveryRequest { uid, cluster_id, attempt, ..RecoveryRequest::default() })
}

/// Writes the request. It is no error if a concurrent run has requested the same.
pub(super) async fn submit(reader: &ClusterReader<'_>, request: &RecoveryRequest) -> Result<(), PluginError> {
    loop {
        let cluster = reader.cluster().await?;
        let next = next_request(&cluster, Some(&request.cluster_id))?;
        if (&next.uid, &next.cluster_id, next.attempt) != (&request.uid, &request.cluster_id, request.attempt)
        {
            let stored = recovery::stored(&cluster).filter(|stored| stored.cluster_id == request.cluster_id);
            return match stored {
                Some(stored) if request.cancel && stored.stage == RecoveryStage::Complete => {
                    Err(Refusal::NothingToCancel.into())
                }
                Some(stored)
                    if !request.cancel
                        && stored.attempt >= request.attempt
                        && stored.backup == request.source()
                        && stored.users == request.users
                        && request
                            .on_restore
                            .as_ref()
                            .is_none_or(|choice| stored.on_restore.as_ref() == Some(choice)) =>
                {
                    Ok(())
                }
                Some(_) | None => Err(Refusal::Concurrent.into()),
            };
        }
        match recovery::pending(&cluster) {
            Some(pending) if pending == *request => return Ok(()),
            Some(_) if !request.cancel => return Err(Refusal::Concurrent.into()),
            Some(_) | None => {}
        }
        if annotate(reader, &cluster, Some(request)).await? {
            return Ok(());
        }
    }
}

/// Sets or removes the annotation. Returns false if the RaftCluster has changed since it was read.
pub(super) async fn annotate(
    reader: &ClusterReader<'_>,
    cluster: &RaftCluster,
    request: Option<&RecoveryRequest>,
) -> Result<bool, PluginError> {
    set_annotation(reader, cluster, RECOVER_ANNOTATION, request.map(|request| json!(request).to_string()))
        .await
}

/// As [`annotate`], for any annotation.
pub(super) async fn set_annotation(
    reader: &ClusterReader<'_>,
    cluster: &RaftCluster,
    name: &str,
    value: Option<String>,
) -> Result<bool, PluginError> {
    let api: Api<RaftCluster> = Api::namespaced(reader.client.clone(), reader.namespace);
    let patch =
        json!({"metadata": {"resourceVersion": cluster.resource_version(), "annotations": {name: value}}});
    // Flux removes fields that are owned by kubectl's field managers.
    let how = PatchParams { field_manager: Some("outrigger-recover".to_owned()), ..PatchParams::default() };
    match api.patch(reader.name, &how, &Patch::Merge(&patch)).await {
        Ok(_) => Ok(true),
        Err(kube::Error::Api(status)) if status.is_conflict() => Ok(false),
        Err(error) => {
            Err(api_error(|| format!("annotating RaftCluster {}/{}", reader.namespace, reader.name))(error))
        }
    }
}

//! `kubectl outrigger upload`: brings a snapshot of this machine to the member that founds a new cluster with it.

use std::io;
use std::time::Duration;

use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use kube::api::{Patch, PatchParams};
use outrigger_resources::backup::{ExclusionConflict, UPLOADED, measure, staged_for};
use outrigger_resources::cluster::ids::{ClusterName, PodId};
use outrigger_resources::crd::{FoundingState, RaftCluster};
use outrigger_resources::output;
use outrigger_text::Progress;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::args::Upload;
use super::ask;
use super::cluster_reader::{ClusterReader, api_error};
use super::errors::PluginError;

/// How long the first pod may take to run: its volume is made first.
pub(super) const START: Duration = Duration::from_secs(300);

pub(super) async fn upload(reader: &ClusterReader<'_>, how: &Upload) -> Result<(), PluginError> {
    let failed = |source| PluginError::File { path: how.file.clone(), done: "read", source };
    let (bytes, sha256) = measure(&how.file).map_err(failed)?;
    let cluster = reader.cluster().await?;
    if !waits(&cluster) {
        let state = cluster.status.map(|status| status.founding.state).unwrap_or_default();
        let exists = !matches!(state, FoundingState::None | FoundingState::Staging);
        return Err(PluginError::NoUpload { name: how.name.clone(), exists });
    }
    store_exclusions(reader, &cluster, how).await?;
    // The first pod founds.
    let pod = ClusterName(how.name.clone()).pod(PodId::main(0));
    let api = reader.pods();
    is_empty(&api, &pod).await?;
    let source = staged_for(&cluster, UPLOADED);
    let (length, sha256) = (bytes.to_string(), sha256.to_string());
    let command = [
        "snapshot",
        "stage",
        "-",
        "--bytes",
        &length,
        "--sha256",
        &sha256,
        "--source",
        &source,
        "--timeout",
        "30m",
    ];
    let said = ask::send(&api, &pod, &command, &how.file).await?;
    output::line(&mut io::stdout(), &format!("{pod}: {}", said.trim_end())).ok();
    Ok(())
}

/// Writes the exclusion flags to the spec, where the operator reads them. This precedes the upload, because the bootstrap follows it at once.
async fn store_exclusions(
    reader: &ClusterReader<'_>,
    cluster: &RaftCluster,
    how: &Upload,
) -> Result<(), PluginError> {
    let checked = how.exclusions.checked_choice(&cluster.spec, cluster.spec.on_restore.as_ref());
    checked.map_err(|problem| PluginError::UploadExclusions(ExclusionConflict::Invalid(problem)))?;
    let change = how.exclusions.spec_change(cluster.spec.on_restore.as_ref());
    let Some(choice) = change.map_err(PluginError::UploadExclusions)? else { return Ok(()) };
    let patch = Patch::Merge(json!({"spec": {"onRestore": choice}}));
    let api: Api<RaftCluster> = Api::namespaced(reader.client.clone(), reader.namespace);
    // Flux removes fields that are owned by kubectl's field managers.
    let params = PatchParams { field_manager: Some("outrigger-upload".to_owned()), ..PatchParams::default() };
    let what = || format!("setting spec.onRestore of RaftCluster {}/{}", reader.namespace, how.name);
    let stored = api.patch(&how.name, &params, &patch).await.map_err(api_error(what))?;
    // The API server drops a field that the installed CRD does not have.
    if stored.spec.on_restore.as_ref() != Some(&choice) {
        return Err(PluginError::UploadExclusions(ExclusionConflict::OldCrd));
    }
    output::line(
        &mut io::stdout(),
        "spec.onRestore is set, also for later recoveries: add it to your manifest",
    )
    .ok();
    Ok(())
}

/// Whether a cluster can still begin with an uploaded file.
pub(super) fn waits(cluster: &RaftCluster) -> bool {
    let upload = cluster.spec.bootstrap.as_ref().is_some_and(|bootstrap| bootstrap.restore_from.upload);
    let state = cluster.status.as_ref().map(|status| status.founding.state).unwrap_or_default();
    upload && matches!(state, FoundingState::None | FoundingState::Staging | FoundingState::AbandoningRestore)
}

/// Waits until the pod's member answers with an empty disk.
async fn is_empty(api: &Api<Pod>, pod: &str) -> Result<(), PluginError> {
    let _progress = Progress::start("Waiting for the first pod");
    let begun = Instant::now();
    loop {
        match ask::status(api, pod).await {
            Ok(said) if said.phase == "empty" => return Ok(()),
            Ok(said) => {
                let said = format!("its disk is not empty: it is {}", said.phase);
                return Err(PluginError::Refused { pod: pod.to_owned(), said });
            }
            Err(error @ PluginError::Exec { .. }) => return Err(error),
            Err(error) if begun.elapsed() > START => return Err(error),
            Err(_) => sleep(Duration::from_secs(1)).await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_new_cluster_that_asks_for_a_file_takes_one() {
        let cluster = |upload: bool, state: &str| -> RaftCluster {
            let from = if upload { json!({"upload": true}) } else { json!({"backup": "a"}) };
            serde_json::from_value(json!({
                "apiVersion": "outrigger.dev/v1alpha1", "kind": "RaftCluster", "metadata": {"name": "orders"},
                "spec": {"bootstrap": {"restoreFrom": from}}, "status": {"founding": {"state": state}},
            }))
            .unwrap()
        };
        assert!(waits(&cluster(true, "None")) && waits(&cluster(true, "AbandoningRestore")));
        assert!(!waits(&cluster(true, "Latched")) && !waits(&cluster(false, "None")));
    }
}

//! Finds application containers that a kubelet bug may leave down.
//!
//! After its own restart, an affected kubelet restarts no regular container beside a native sidecar that has a startup probe
//! (kubernetes/kubernetes#137146).

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{Node, Pod};
use kube::{Api, Client};
use outrigger_resources::cluster::build::SIDECAR;
use outrigger_resources::cluster::ids::PodId;

const AFFECTED: [&str; 4] = ["v1.35.0", "v1.35.1", "v1.35.2", "v1.35.3"];

/// A warning for each pod whose application has exited under such a kubelet. Only the nodes of pods with an exited container are read.
pub(super) async fn restart_warnings(
    client: &Client,
    pods: &BTreeMap<PodId, Pod>,
) -> BTreeMap<PodId, String> {
    let mut warnings = BTreeMap::new();
    for (ordinal, pod) in pods {
        if let Some(text) = warning(client, pod).await {
            warnings.insert(*ordinal, text);
        }
    }
    warnings
}

async fn warning(client: &Client, pod: &Pod) -> Option<String> {
    let container = exited_application(pod)?;
    let name = pod.spec.as_ref()?.node_name.as_deref()?;
    let api: Api<Node> = Api::all(client.clone());
    // The warning only explains a failure, so an unreadable node must not fail the reconcile.
    let version = api.get(name).await.ok()?.status?.node_info?.kubelet_version;
    let release = version.split(['-', '+']).next()?;
    AFFECTED.contains(&release).then(|| {
        format!(
            "kubelet {version} may never restart container {container}: delete the pod if it stays down, \
             and upgrade node {name} to 1.35.4 or later"
        )
    })
}

fn exited_application(pod: &Pod) -> Option<&str> {
    let statuses = pod.status.as_ref()?.container_statuses.as_ref()?;
    let exited = statuses.iter().find(|status| {
        status.name != SIDECAR && status.state.as_ref().is_some_and(|state| state.terminated.is_some())
    })?;
    pod.metadata.deletion_timestamp.is_none().then_some(exited.name.as_str())
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::core::v1::NodeSystemInfo;
    use outrigger_kube::FakeApi;
    use serde_json::json;

    use super::*;

    #[tokio::test]
    async fn only_an_exited_application_under_an_affected_kubelet_is_reported() {
        let (exited, running) = (json!({"terminated": {"exitCode": 1}}), json!({"running": {}}));
        for (version, container, state, expected) in [
            ("v1.35.0", "app", &exited, true),
            ("v1.35.2+k3s1", "app", &exited, true),
            ("v1.35.3-eks-5e0fdde", "app", &exited, true),
            ("v1.35.4", "app", &exited, false),
            ("v1.35.10", "app", &exited, false),
            ("v1.35.0", "app", &running, false),
            ("v1.35.0", SIDECAR, &exited, false),
        ] {
            let api = FakeApi::default();
            let info = NodeSystemInfo { kubelet_version: version.to_owned(), ..NodeSystemInfo::default() };
            api.put("/api/v1/nodes/a", json!({"metadata": {"name": "a"}, "status": {"nodeInfo": info}}));
            let status = json!({"name": container, "ready": false, "image": "", "imageID": "", "restartCount": 0, "state": state});
            let pod = json!({"metadata": {}, "spec": {"nodeName": "a", "containers": []}, "status": {"containerStatuses": [status]}});
            let pods = BTreeMap::from([(PodId::main(0), serde_json::from_value(pod).unwrap())]);
            let warnings = restart_warnings(&api.client(), &pods).await;
            assert_eq!(warnings.contains_key(&PodId::main(0)), expected, "{version} {container} {state}");
        }
    }
}

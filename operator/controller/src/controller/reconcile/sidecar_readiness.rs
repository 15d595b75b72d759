//! Probes the sidecars that have no readiness probe (`spec.sidecar.gatesReadiness: false`), and records the result in a pod label.
//!
//! Such a pod is ready whenever its application is. The client Service, the PodDisruptionBudget and the rolling update use the label
//! instead. A new pod has no label, so it counts as not ready until the operator has probed it.

use std::time::Duration;

use axum::body::Body;
use futures::future::join_all;
use hyper_util::client::legacy::Client as HttpClient;
use hyper_util::rt::TokioExecutor;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{Patch, PatchParams};
use kube::{Api, Client, ResourceExt as _};
use outrigger_resources::cluster::build::{HTTP_PORT, SIDECAR_READY_LABEL};
use outrigger_resources::cluster::validate::Wanted;
use outrigger_resources::crd::conditions::{Reason, Verdict};
use serde_json::json;

use crate::controller::objects::apply::MANAGER;
use crate::controller::observed::observe::Objects;
use crate::controller::observed::pod_status::{is_sidecar_container_ready, is_sidecar_ready, is_ungated};

/// The same as the timeout of the kubelet's probe.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The result of one probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Probe {
    /// The kubelet's status is enough: it has a probe of its own, or the sidecar is not running.
    Kubelet(bool),
    /// The sidecar responded.
    Responded(bool),
    /// The sidecar is running and did not respond.
    Unreachable,
}

/// The number of ready sidecars, if the client Service and the budget must select pods by the label.
///
/// They must during a rolling update in either direction, as long as one pod has no readiness probe.
pub(crate) fn ready_voters(wanted: &Wanted, objects: &Objects) -> Option<u8> {
    let is_ready = |pod: &&Pod| pod.metadata.deletion_timestamp.is_none() && is_sidecar_ready(pod);
    let ready = objects.voter_pods().map(|(_, pod)| pod).filter(is_ready).count();
    selects_by_label(wanted, objects).then(|| u8::try_from(ready).unwrap_or(u8::MAX))
}

fn selects_by_label(wanted: &Wanted, objects: &Objects) -> bool {
    !wanted.gates_readiness || objects.pods().any(is_ungated)
}

/// Updates the labels, also in `objects`. Returns the condition `SidecarReadinessUnknown` if it is true.
///
/// If a NetworkPolicy may still block the operator (`may_be_blocked`), an unreachable sidecar keeps its label.
pub(crate) async fn label_pods(
    client: &Client,
    wanted: &Wanted,
    objects: &mut Objects,
    may_be_blocked: bool,
) -> Option<Verdict> {
    let labels_all = selects_by_label(wanted, objects);
    // A label that is left over from an earlier setting stays correct until its pod is replaced.
    let has_label = |pod: &Pod| labels_all || pod.labels().contains_key(SIDECAR_READY_LABEL);
    let mut pods: Vec<&mut Pod> = objects
        .iter_mut()
        .flat_map(|set| set.pods.values_mut())
        .filter(|pod| pod.metadata.deletion_timestamp.is_none() && has_label(pod))
        .collect();
    let probes = join_all(pods.iter().map(|pod| probe(pod))).await;
    let api: Api<Pod> = Api::namespaced(client.clone(), &wanted.namespace);
    let mut problem = is_cut_off(&probes).then(|| {
        let message = format!(
            "no sidecar responds to the operator on port {HTTP_PORT}, so the pods keep their label {SIDECAR_READY_LABEL}: \
             allow this traffic from the operator's namespace"
        );
        Verdict::yes(Reason::ProbesFailing, message)
    });
    for (pod, is_ready) in pods.iter_mut().zip(results(&probes, may_be_blocked)) {
        let Some(is_ready) = is_ready else { continue };
        if let Err(error) = label(&api, pod, is_ready).await {
            let message =
                format!("cannot set the label {SIDECAR_READY_LABEL} on pod {}: {error}", pod.name_any());
            problem = Some(Verdict::yes(Reason::LabelRefused, message));
        }
    }
    problem
}

/// Whether the fault is more likely on the operator's side. It must then not empty the client Service.
fn is_cut_off(probes: &[Probe]) -> bool {
    probes.contains(&Probe::Unreachable) && !probes.iter().any(|probe| matches!(probe, Probe::Responded(_)))
}

/// The label for each probe; `None` keeps the present one.
fn results(probes: &[Probe], may_be_blocked: bool) -> Vec<Option<bool>> {
    let result = |probe: &Probe| match probe {
        Probe::Kubelet(is_ready) | Probe::Responded(is_ready) => Some(*is_ready),
        Probe::Unreachable => (!may_be_blocked && !is_cut_off(probes)).then_some(false),
    };
    probes.iter().map(result).collect()
}

async fn probe(pod: &Pod) -> Probe {
    let is_container_ready = is_sidecar_container_ready(pod);
    if !is_ungated(pod) || !is_container_ready {
        return Probe::Kubelet(is_container_ready);
    }
    let ip = pod.status.as_ref().and_then(|status| status.pod_ip.as_ref()?.parse().ok());
    let address = ip.map(|ip| std::net::SocketAddr::new(ip, HTTP_PORT));
    let Some(uri) = address.and_then(|address| format!("http://{address}/readyz").parse().ok()) else {
        return Probe::Kubelet(false);
    };
    let http = HttpClient::builder(TokioExecutor::new()).pool_max_idle_per_host(0).build_http::<Body>();
    match tokio::time::timeout(TIMEOUT, http.get(uri)).await {
        Ok(Ok(response)) => Probe::Responded(response.status().is_success()),
        Ok(Err(_)) | Err(_) => Probe::Unreachable,
    }
}

async fn label(api: &Api<Pod>, pod: &mut Pod, is_ready: bool) -> Result<(), kube::Error> {
    let value = is_ready.to_string();
    if pod.labels().get(SIDECAR_READY_LABEL) == Some(&value) {
        return Ok(());
    }
    // With the uid, the patch fails if the pod was replaced since it was probed.
    let patch = json!({"metadata": {"uid": pod.uid(), "labels": {SIDECAR_READY_LABEL: value}}});
    let how = PatchParams { field_manager: Some(MANAGER.to_owned()), ..PatchParams::default() };
    match api.patch(&pod.name_any(), &how, &Patch::Merge(&patch)).await {
        Ok(patched) => *pod = patched,
        Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409 | 422) => {}
        Err(error) => return Err(error),
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::Probe::{Kubelet, Responded, Unreachable};
    use super::*;

    #[test]
    fn an_unreachable_sidecar_is_unready_unless_the_operator_reaches_none() {
        for (probes, expected) in [
            ([Responded(true), Responded(false), Unreachable], [Some(true), Some(false), Some(false)]),
            ([Unreachable, Unreachable, Kubelet(false)], [None, None, Some(false)]),
            ([Kubelet(true), Kubelet(true), Unreachable], [Some(true), Some(true), None]),
        ] {
            assert_eq!(results(&probes, false), expected, "{probes:?}");
        }
    }

    #[test]
    fn a_new_operator_keeps_the_label_of_an_unreachable_sidecar() {
        let probes = [Responded(true), Responded(false), Unreachable];
        assert_eq!(results(&probes, true), [Some(true), Some(false), None]);
    }
}

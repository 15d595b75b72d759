//! Where the Jobs and the archiver run: in which Kubernetes cluster, and whether they must share a node.

use k8s_openapi::api::core::v1::{ConfigMap, PersistentVolumeClaim};
use kube::{Api, Client, ResourceExt as _};
use outrigger_resources::crd::RaftCluster;
use outrigger_resources::crd::backup::BackupTarget;
use ring::digest;
use serde_json::Value;

use crate::controller::objects::errors::{Doing as _, PassError};

/// Kubernetes publishes its CA certificate in every namespace under this name.
const ROOT_CA: &str = "kube-root-ca.crt";

/// A fingerprint of this Kubernetes cluster, from its CA certificate; `None` if it publishes none.
pub(crate) async fn kubernetes_id(
    client: &Client,
    cluster: &RaftCluster,
) -> Result<Option<String>, PassError> {
    let namespace = cluster.namespace().unwrap_or_default();
    let api: Api<ConfigMap> = Api::namespaced(client.clone(), &namespace);
    let root = api.get_opt(ROOT_CA).await.doing(|| format!("reading ConfigMap {namespace}/{ROOT_CA}"))?;
    Ok(root.and_then(|root| root.data?.remove("ca.crt")).map(|certificate| {
        let digest = digest::digest(&digest::SHA256, certificate.as_bytes());
        data_encoding::HEXLOWER.encode(digest.as_ref().split_at(4).0)
    }))
}

/// Removes the pod affinity of a Job or Deployment whose store is a ReadWriteMany PVC. It would tie the pod to one on a lost node.
pub(super) async fn unpin(
    client: &Client,
    namespace: &str,
    store: &BackupTarget,
    workload: &mut Value,
) -> Result<(), PassError> {
    let Some(name) = store.persistent_volume_claim.as_ref().map(|claim| &claim.claim_name) else {
        return Ok(());
    };
    let api: Api<PersistentVolumeClaim> = Api::namespaced(client.clone(), namespace);
    let claim =
        api.get_opt(name).await.doing(|| format!("reading PersistentVolumeClaim {namespace}/{name}"))?;
    let modes = claim.and_then(|claim| claim.spec?.access_modes).unwrap_or_default();
    if modes.iter().any(|mode| mode == "ReadWriteMany")
        && let Some(Value::Object(affinity)) = workload.pointer_mut("/spec/template/spec/affinity")
    {
        affinity.remove("podAffinity");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use outrigger_kube::FakeApi;
    use serde_json::json;

    use super::*;

    #[tokio::test]
    async fn only_a_read_write_many_pvc_lets_the_pods_run_on_different_nodes() {
        for (mode, is_pinned) in [("ReadWriteOnce", true), ("ReadWriteMany", false)] {
            let api = FakeApi::default();
            let claim = json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {}, "spec": {"accessModes": [mode]}});
            api.put("/api/v1/namespaces/shop/persistentvolumeclaims/files", claim);
            let store =
                serde_json::from_value(json!({"persistentVolumeClaim": {"claimName": "files"}})).unwrap();
            let mut job = json!({"spec": {"template": {"spec": {"affinity": {"podAffinity": {}}}}}});
            unpin(&api.client(), "shop", &store, &mut job).await.unwrap();
            assert_eq!(job.to_string().contains("podAffinity"), is_pinned);
        }
    }
}

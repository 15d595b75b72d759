//! The Deployment that archives a cluster's log. Its pod is a backup Job's, with the same credentials and `spec.jobs`.

use kube::Resource as _;
use outrigger_settings::job::{Command, Flag, Variable, Verb};
use serde_json::{Value, json};

use super::job::{self, JobBlueprint, WORK_PATH, addresses, recipients};
pub use super::labels::ARCHIVER_LABEL;
use super::{Settings, job_metadata, job_store, labels};
use crate::cluster::ids::ClusterName;
use crate::cluster::validate::Wanted;
use crate::crd::RaftCluster;
use crate::crd::backup::BackupSpec;

/// Instead of Kubernetes' five minutes on a failed node. Two archivers at once do no harm.
const TOLERATION_SECONDS: u32 = 10;

/// The name of the Deployment, and of the Secret with its certificate.
#[must_use]
pub fn name(cluster: &ClusterName) -> String {
    format!("{cluster}-archiver")
}

/// Builds the Deployment.
#[must_use]
pub fn deployment(
    cluster: &RaftCluster,
    wanted: &Wanted,
    backup: &BackupSpec,
    settings: &Settings,
    kubernetes_id: Option<&str>,
) -> Value {
    let (name, owner) = (name(&wanted.name), cluster.controller_owner_ref(&()).unwrap_or_default());
    let pods: Vec<String> =
        wanted.sizes.pods().filter(|pod| pod.votes()).map(|pod| wanted.name.pod(pod)).collect();
    let mut command = Command::new(Verb::Archive);
    command.flag(Flag::MEMBERS, addresses(wanted, settings, &pods));
    command.flags(Flag::ENCRYPT_TO, recipients(backup));
    // With these, `kubectl exec … outrigger backup log` needs no flags.
    command.variables = job_store::variables(&backup.to);
    command.variable(Variable::CLUSTER, Some(format!("{}/{}", wanted.namespace, wanted.name)));
    command.variable(Variable::WORK_DIR, Some(WORK_PATH));
    job::add_site(&mut command, &cluster.spec, kubernetes_id);
    let secret = backup.to.settings().credentials_secret;
    command.variable(Variable::CREDENTIALS_DIR, secret.map(|_| job_store::CREDENTIALS_PATH));
    let blueprint = JobBlueprint {
        name: &name,
        owner: &owner,
        wanted,
        spec: &cluster.spec,
        generation: None,
        settings,
        store: &backup.to,
        account: backup.service_account_name.as_deref(),
        command: &command,
        identity: None,
    };
    let mut pod = job::pod(blueprint);
    if let Value::Object(pod) = &mut pod {
        pod.remove("restartPolicy");
        if let Value::Array(tolerations) = pod.entry("tolerations").or_insert(json!([])) {
            // The first match counts, and the members may tolerate a failed node forever.
            tolerations.splice(0..0, ["node.kubernetes.io/not-ready", "node.kubernetes.io/unreachable"].map(|key| json!({"key": key, "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": TOLERATION_SECONDS})));
        }
    }
    let (mut of_pod, mut own) = (blueprint.labels(), blueprint.labels());
    of_pod.insert(ARCHIVER_LABEL.to_owned(), wanted.name.0.clone());
    of_pod.extend(job_store::claim_label(&backup.to));
    own.extend(labels::all(&wanted.name));
    let mut annotations = job_metadata::annotations(&cluster.spec);
    // Its emptyDir would keep the node from being scaled down.
    annotations.insert("cluster-autoscaler.kubernetes.io/safe-to-evict".to_owned(), "true".to_owned());
    // The old pod would tie its successor to its node, which the new spec may exclude.
    let surge = i32::from(backup.to.persistent_volume_claim.is_none());
    json!({
        "metadata": {"name": name, "namespace": wanted.namespace, "labels": own, "ownerReferences": [owner]},
        "spec": {
            "replicas": 1,
            "revisionHistoryLimit": 0,
            "strategy": {"rollingUpdate": {"maxSurge": surge, "maxUnavailable": 1 - surge}},
            "selector": {"matchLabels": {ARCHIVER_LABEL: wanted.name.0}},
            "template": {"metadata": {"labels": of_pod, "annotations": annotations}, "spec": pod},
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::validate;
    use crate::crd::AccessScope;

    fn template(to: &Value) -> Value {
        let backup = json!({"to": to, "continuous": {}, "encryption": {"recipients": ["age1a"], "identitySecret": "private"}});
        let cluster: RaftCluster = serde_json::from_value(
            json!({"metadata": {"name": "orders", "namespace": "shop"}, "spec": {"backup": backup}}),
        )
        .unwrap();
        let settings = Settings {
            sidecar_image: "image".into(),
            cluster_domain: "local".into(),
            operator_namespace: "system".into(),
            user_ids: true,
            network_policies: true,
            default_access: AccessScope::Pod,
        };
        deployment(
            &cluster,
            &validate::read(&cluster).0,
            cluster.spec.backup.as_ref().unwrap(),
            &settings,
            None,
        )["spec"]["template"]
            .clone()
    }

    #[test]
    fn the_archiver_gets_its_stores_credentials_and_never_the_private_key() {
        let marks = [
            "azure.workload.identity/use",
            "AZURE_STORAGE_ACCOUNT_KEY",
            "OUTRIGGER_GCS_WORKLOAD_IDENTITY",
            "GOOGLE_SERVICE_ACCOUNT_KEY",
            "podAffinity",
        ];
        let stores = [
            json!({"azure": {"account": "a", "container": "c"}}),
            json!({"azure": {"account": "a", "container": "c", "credentialsSecret": "s"}}),
            json!({"gcs": {"bucket": "b"}}),
            json!({"gcs": {"bucket": "b", "credentialsSecret": "s"}}),
            json!({"persistentVolumeClaim": {"claimName": "files"}}),
        ];
        for (store, expected) in stores.iter().zip(marks) {
            let text = template(store).to_string();
            assert_eq!(Vec::from_iter(marks.into_iter().filter(|mark| text.contains(mark))), [expected]);
            assert!(
                text.contains("--encrypt-to=age1a")
                    && !text.contains("private")
                    && !text.contains(labels::CLUSTER_LABEL),
                "{text}"
            );
        }
    }
}

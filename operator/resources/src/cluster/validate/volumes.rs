//! Reads what the spec says about volumes.

use serde_json::Value;

use super::{Invalid, items};
use crate::crd::volume_claims::{ClaimTemplate, Retention};
use crate::crd::{DeletionPolicy, RaftCluster, RaftClusterSpec};

/// The volumes that the spec asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WantedVolumes {
    /// The RaftCluster's name, which the PVCs of voters and learners are labelled with.
    pub cluster: String,
    /// The StorageClass of the sidecars' volumes.
    pub sidecar_class: Option<String>,
    /// The StorageClass of the arbiter's volume.
    pub arbiter_class: Option<String>,
    /// The application's claim templates.
    pub templates: Vec<ClaimTemplate>,
    /// What happens to the application's PVCs when the RaftCluster is deleted.
    pub when_deleted: DeletionPolicy,
    /// What happens to the application's PVCs when a scale-down removes their pod.
    pub when_scaled: DeletionPolicy,
}

impl WantedVolumes {
    /// The application's claim template of this name.
    #[must_use]
    pub fn template(&self, name: &str) -> Option<&ClaimTemplate> {
        self.templates.iter().find(|template| template.metadata.name == name)
    }
}

/// Reads the volumes. Pod volumes that collide with a claim template are added to `wrong`.
pub(super) fn read(cluster: &RaftCluster, wrong: &mut Vec<Invalid>) -> WantedVolumes {
    let spec = &cluster.spec;
    let retention = spec.persistent_volume_claim_retention_policy.unwrap_or_default();
    let policy = |retention| match retention {
        Retention::Retain => DeletionPolicy::Retain,
        Retention::Delete => DeletionPolicy::Delete,
    };
    let arbiter_class = spec.arbiter.as_ref().and_then(|arbiter| arbiter.storage_class_name.as_ref());
    let wanted = WantedVolumes {
        cluster: cluster.metadata.name.clone().unwrap_or_default(),
        sidecar_class: spec.storage.storage_class_name.clone(),
        arbiter_class: arbiter_class.or(spec.storage.storage_class_name.as_ref()).cloned(),
        templates: spec.volume_claim_templates.clone(),
        when_deleted: retention.when_deleted.map_or(spec.deletion_policy, policy),
        when_scaled: policy(retention.when_scaled),
    };
    for (index, volume) in items(spec.template.get("spec"), "volumes").enumerate() {
        let name = volume.get("name").and_then(Value::as_str).unwrap_or_default();
        // Many StatefulSets repeat a template as a volume with its own name as `claimName`. That hides no other volume.
        let is_placeholder = volume.pointer("/persistentVolumeClaim/claimName") == volume.get("name");
        if wanted.template(name).is_some() && !is_placeholder {
            wrong.push(Invalid::VolumeNameTaken { index, found: name.to_owned() });
        }
    }
    wanted
}

/// The persistent volumes that a container can write, and of which each pod has its own: claim templates, and directories of its node.
pub(super) fn per_pod(spec: &RaftClusterSpec, container: &Value) -> Vec<String> {
    let is_directory = |source: &Value| {
        let kind = source.get("type").and_then(Value::as_str).unwrap_or_default();
        source.is_object() && matches!(kind, "" | "Directory" | "DirectoryOrCreate")
    };
    let of_node = items(spec.template.get("spec"), "volumes")
        .filter(|volume| volume.get("hostPath").is_some_and(is_directory))
        .filter_map(|volume| volume.get("name")?.as_str());
    let is_written = |volume: &&str| {
        // kubectl reads an unquoted `yes` as true, and the plugin's parser as a string.
        let is_writable = |mount: &Value| mount.get("readOnly").is_none_or(|it| it.is_null() || it == false);
        let mut uses = items(Some(container), "volumeMounts").chain(items(Some(container), "volumeDevices"));
        uses.any(|mount| mount.get("name").is_some_and(|name| name == *volume) && is_writable(mount))
    };
    let claimed = spec.volume_claim_templates.iter().map(|template| template.metadata.name.as_str());
    claimed.chain(of_node).filter(is_written).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::cluster::validate::validate;

    fn cluster(mut spec: Value) -> RaftCluster {
        let claim = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
        spec["volumeClaimTemplates"] = json!([{"metadata": {"name": "data"}, "spec": claim}]);
        RaftCluster::new("db", serde_json::from_value(spec).unwrap())
    }

    #[test]
    fn a_pod_volume_must_not_have_the_name_of_a_claim_template() {
        let with = |volume: Value| validate(&cluster(json!({"template": {"spec": {"volumes": [volume]}}})));
        assert!(with(json!({"name": "cache", "emptyDir": {}})).is_ok());
        assert!(with(json!({"name": "data", "persistentVolumeClaim": {"claimName": "data"}})).is_ok());
        assert!(with(json!({"name": "data", "persistentVolumeClaim": {"claimName": "shared"}})).is_err());
        let error = with(json!({"name": "data", "emptyDir": {}})).unwrap_err()[0].to_string();
        assert!(error.starts_with("spec.template.spec.volumes[0].name: \"data\""), "{error}");
    }

    #[test]
    fn deletion_follows_the_deletion_policy_and_a_scale_down_does_not() {
        use DeletionPolicy::{Delete, Retain};
        for (policy, retention, expected) in [
            ("Retain", Value::Null, (Retain, Retain)),
            ("Delete", Value::Null, (Delete, Retain)),
            ("Delete", json!({"whenDeleted": "Retain"}), (Retain, Retain)),
            ("Retain", json!({"whenScaled": "Delete"}), (Retain, Delete)),
        ] {
            let spec = json!({"deletionPolicy": policy, "persistentVolumeClaimRetentionPolicy": retention});
            let wanted = validate(&cluster(spec)).unwrap().volumes;
            assert_eq!((wanted.when_deleted, wanted.when_scaled), expected, "{policy} {retention}");
        }
    }
}

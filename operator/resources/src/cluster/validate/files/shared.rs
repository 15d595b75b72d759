//! Finds out whether another container can change a persistent volume of the program.
//!
//! That container could remove the program's input once a sync has returned, and the wrapper would not see it. So the wrapper must then
//! make syncs wait for the quorum.

use serde_json::Value;

use super::{list, running_containers};

/// The kinds of volume whose changes end with the pod.
const TRANSIENT: [&str; 6] = ["emptyDir", "configMap", "secret", "downwardAPI", "projected", "image"];

/// `template` is the user's, so it does not have the sidecar yet.
pub(super) fn shares_volume(template: &Value, program: &Value) -> bool {
    let own = Vec::from_iter(list(program, "volumeMounts").filter_map(|mount| storage(template, mount)));
    running_containers(template)
        .filter(|other| other.get("name") != program.get("name"))
        .flat_map(|other| list(other, "volumeMounts"))
        .filter(|mount| mount.get("readOnly") != Some(&Value::Bool(true)))
        .filter_map(|mount| storage(template, mount))
        .any(|found| own.contains(&found))
}

/// Names the storage behind a mount, if that can outlive the pod. Two volumes can name the same PVC.
fn storage<'a>(template: &'a Value, mount: &'a Value) -> Option<&'a Value> {
    let name = mount.get("name")?;
    let mut volumes = list(template.get("spec")?, "volumes");
    // The volumes of `spec.volumeClaimTemplates` are not in the template.
    let Some(volume) = volumes.find(|volume| volume.get("name") == Some(name)) else { return Some(name) };
    // A volume without a source is an emptyDir.
    let is_persistent = volume
        .as_object()?
        .iter()
        .any(|(kind, source)| kind != "name" && !source.is_null() && !TRANSIENT.contains(&kind.as_str()));
    is_persistent.then(|| volume.pointer("/persistentVolumeClaim/claimName").unwrap_or(name))
}

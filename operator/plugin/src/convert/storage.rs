//! Carries the PVC of a singleton's files over to `spec.storage`. Its class and annotations may be what encrypts the data.

use outrigger_resources::cluster::build::INSTANCE_LABEL;
use outrigger_settings::files::MAX_BYTES;
use serde_json::{Map, Value, json};

use super::workload::{deletes_claims, first_pod, own_metadata, pod_volume};
use super::{Choices, Convert, Draft, items, sizes, text, title, yaml};
use crate::check::input::Object;

/// Older than `spec.storageClassName`, and Kubernetes still prefers it.
const CLASS_ANNOTATION: &str = "/metadata/annotations/volume.beta.kubernetes.io~1storage-class";
/// On a PVC whose `volumeName` was set by Kubernetes.
const BOUND_ANNOTATION: &str = "/metadata/annotations/pv.kubernetes.io~1bound-by-controller";

/// A volume's PVC, or else its claim template, if the input has one.
pub(super) fn claim<'a>(workload: &'a Value, others: &'a [Object], volume: &str) -> Option<&'a Value> {
    let name = claim_name(workload, volume)?;
    let found =
        others.iter().find(|it| it.kind() == Some("PersistentVolumeClaim") && it.name() == Some(&name));
    found.map(|object| &object.value).or_else(|| template(workload, volume))
}

/// Writes `spec.storage` without its size. Returns how much the files may take, if that is known.
pub(super) fn keep(
    draft: &mut Draft,
    how: &Convert,
    source: &Object,
    others: &[Object],
    volumes: &[&str],
) -> Option<u64> {
    let Choices { storage_class, size, .. } = &how.choices;
    let (mut storage, mut classes, mut sizes) = (Map::new(), Vec::new(), Vec::new());
    for volume in volumes {
        let name = claim_name(&source.value, volume);
        let own = claim(&source.value, others, volume);
        let found =
            own.or_else(|| pod_volume(&source.value, volume).pointer("/ephemeral/volumeClaimTemplate"));
        if let Some(found) = found {
            let name = name.as_deref().unwrap_or(volume);
            classes.push(storage_class.as_deref().or_else(|| class_of(draft, found, name)));
            sizes.extend(size.or_else(|| size_of(draft, found, name)));
        }
        yaml::merge(
            &mut storage,
            &own.and_then(metadata).map(|it| ("metadata".to_owned(), it)).into_iter().collect(),
        );
        let Some(name) = name else { continue };
        if found.is_none() && (storage_class.is_none() || size.is_none()) {
            draft.problems.push(format!(
                "the PVC {name} is not in the input, so its StorageClass and size would be lost: add it, or pass both --storage-class and --size"
            ));
        }
        check_old_claim(draft, how, source, others, &name);
    }
    classes.dedup();
    let (all, sum) = (volumes.join(", "), sizes.iter().sum::<u64>());
    if classes.len() > 1 {
        draft.problems.push(format!("the volumes {all} have different StorageClasses, and are stored together: choose one with --storage-class"));
    }
    if size.is_none() && sum > MAX_BYTES {
        draft.problems.push(format!(
            "the volumes {all} are larger than 25Gi together: pass --size with what the files may take, or make one ReadWriteMany"
        ));
    }
    let class = storage_class.as_deref().or(classes.first().copied().flatten());
    storage.extend(class.map(|class| ("storageClassName".to_owned(), json!(class))));
    draft.spec.extend((!storage.is_empty()).then(|| ("storage".to_owned(), Value::Object(storage))));
    size.or((sum > 0).then_some(sum.min(MAX_BYTES)))
}

fn template<'a>(workload: &'a Value, volume: &str) -> Option<&'a Value> {
    items(workload, "/spec/volumeClaimTemplates").iter().find(|claim| text(claim, "/metadata/name") == volume)
}

pub(super) fn claim_name(workload: &Value, volume: &str) -> Option<String> {
    if template(workload, volume).is_some() {
        return Some(format!("{volume}-{}", first_pod(workload).0));
    }
    Some(pod_volume(workload, volume).pointer("/persistentVolumeClaim/claimName")?.as_str()?.to_owned())
}

/// `None` for the default class.
fn class_of<'a>(draft: &mut Draft, claim: &'a Value, name: &str) -> Option<&'a str> {
    let class =
        [CLASS_ANNOTATION, "/spec/storageClassName"].into_iter().find_map(|it| claim.pointer(it)?.as_str());
    let is_prebound =
        !text(claim, "/spec/volumeName").is_empty() && claim.pointer(BOUND_ANNOTATION).is_none();
    let has_selector = claim.pointer("/spec/selector").is_some_and(|selector| *selector != json!({}));
    if class == Some("") || is_prebound || has_selector {
        draft.problems.push(format!(
            "the PVC {name} binds an existing volume, and the three members need new ones: name their StorageClass with --storage-class"
        ));
    }
    class.filter(|class| !class.is_empty())
}

fn size_of(draft: &mut Draft, claim: &Value, name: &str) -> Option<u64> {
    let request = claim.pointer("/spec/resources/requests/storage").unwrap_or(&Value::Null);
    let size = request.as_str().map_or_else(|| request.to_string(), str::to_owned);
    let remedy = "pass --size with what the files may take";
    sizes::parse(&size)
        .map_err(|why| draft.problems.push(format!("the PVC {name} has the size {size} ({why}): {remedy}")))
        .ok()
}

fn metadata(claim: &Value) -> Option<Value> {
    let mut metadata = own_metadata(claim);
    // Argo CD prunes what has this label and is in no manifest.
    if let Some(Value::Object(labels)) = metadata.get_mut("labels") {
        labels.remove(INSTANCE_LABEL);
    }
    metadata.retain(|_, entries| *entries != json!({}));
    (!metadata.is_empty()).then_some(Value::Object(metadata))
}

/// The old PVC must outlast its workload, and nothing may take it for the current files.
fn check_old_claim(draft: &mut Draft, how: &Convert, source: &Object, others: &[Object], name: &str) {
    let advice = if how.start_empty {
        "it starts without those files"
    } else {
        "keep it until its files are imported"
    };
    draft
        .notes
        .extend((!how.is_adoption).then(|| format!("the program no longer uses the PVC {name}: {advice}")));
    let policy = source.value.pointer("/spec/persistentVolumeClaimRetentionPolicy");
    if policy.is_some_and(deletes_claims) {
        let deletion = format!(
            "Kubernetes would delete the PVC {name} with the {}: set its persistentVolumeClaimRetentionPolicy to Retain, and apply that first",
            title(source)
        );
        if how.start_empty { draft.tasks.push(deletion) } else { draft.problems.push(deletion) }
    }
    // A running workload's own pods and ReplicaSets mount it too.
    let is_own = |object: &&Object| {
        matches!(object.kind(), Some("Pod" | "ReplicaSet"))
            && !items(&object.value, "/metadata/ownerReferences").is_empty()
    };
    for user in others.iter().filter(|object| !is_own(object) && mounts(&object.value, name)) {
        draft.problems.push(format!(
            "the {} mounts the PVC {name}, and would see only outdated files: remove it, and use spec.backup for backups",
            title(user)
        ));
    }
}

/// Whether a pod template anywhere in an object has the PVC, or it is the source of a backup by VolSync.
pub(crate) fn mounts(value: &Value, claim: &str) -> bool {
    let inner = value.as_object().into_iter().flat_map(Map::values).chain(items(value, ""));
    ["/persistentVolumeClaim/claimName", "/sourcePVC"].iter().any(|field| text(value, field) == claim)
        || inner.into_iter().any(|inner| mounts(inner, claim))
}

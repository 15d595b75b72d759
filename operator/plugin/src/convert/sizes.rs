//! Sizes the quota, the members' volumes and the container's resources for a singleton's files, as docs/guides/singleton-files.md does.

use outrigger_resources::crd::spec::volume_bytes;
use outrigger_resources::crd::{ConsensusSpec, StorageSpec, quantity};
use outrigger_settings::files::MAX_BYTES;
use outrigger_settings::memory::MIN_LIMIT_BYTES;
use serde_json::{Map, Value, json};

use super::{Draft, items, text, yaml};

const MI: u64 = 1 << 20;
const GI: u64 = 1 << 30;
/// The quota holds the files and a second copy of them, and the wrapper leaves a tenth of it free.
const QUOTA_PERCENT: u64 = 230;
/// Room for the wrapper's executable, which the pod copies into an emptyDir.
const WRAPPER_DISK_BYTES: u64 = 64 * MI;
const DISK: &str = "ephemeral-storage";

/// Reads a size of the files.
pub(super) fn parse(size: &str) -> Result<u64, String> {
    match quantity::bytes(size) {
        // A lower-case `m` means thousandths, and a bare number bytes.
        None | Some(..MI) => Err("expected a quantity of at least 1Mi, such as 500Mi or 2Gi".to_owned()),
        Some(bytes) if bytes > MAX_BYTES => {
            Err(format!("a singleton's files may take at most {}", written(MAX_BYTES)))
        }
        Some(bytes) => Ok(bytes),
    }
}

/// `container` is the singleton's position. Without `files_bytes`, the emptyDir's limit or the default quota decides.
pub(super) fn fit(draft: &mut Draft, container: usize, volume: &str, files_bytes: Option<u64>) {
    let default_quota = quantity::bytes(&ConsensusSpec::default().quota).unwrap_or_default();
    let default_volume = quantity::bytes(&StorageSpec::default().size).unwrap_or_default();
    let Some(pod) = draft.spec.get_mut("template").and_then(|template| template.get_mut("spec")) else {
        return;
    };
    let position = items(pod, "/volumes").iter().position(|other| text(other, "/name") == volume);
    let limit = format!("/volumes/{}/emptyDir/sizeLimit", position.unwrap_or_default());
    let files = files_bytes.or_else(|| Some(bytes(pod, &limit)?.min(MAX_BYTES)));
    let files = files.unwrap_or(default_quota * 100 / QUOTA_PERCENT / MI * MI);
    // A pod has the files twice while it loads a new state of them.
    if let Some(limit) = pod.pointer_mut(&limit) {
        *limit = json!(written(bytes(limit, "").unwrap_or_default().max(2 * files)));
    }
    let wrapper_memory = if files > GI { 128 * MI } else { 64 * MI };
    raise_resources(pod, container, wrapper_memory, 2 * files + WRAPPER_DISK_BYTES);

    let quota = (files * QUOTA_PERCENT).div_ceil(100).next_multiple_of(MI).max(default_quota);
    let size = volume_bytes(quota).next_multiple_of(GI).max(default_volume);
    let sizes = [
        ("consensus", json!({"quota": written(quota)}), quota > default_quota),
        ("storage", json!({"size": written(size)}), size > default_volume),
    ];
    let changed = sizes.into_iter().filter(|(.., is_larger)| *is_larger);
    yaml::merge(&mut draft.spec, &changed.map(|(field, value, _)| (field.to_owned(), value)).collect());
    draft.notes.push(format!(
        "the volume {volume} is stored in the cluster, which is sized for at least {} of files: each of the three members gets a volume of {}. Change that \
         with --size. The nodes need Linux 5.8 or later (docs/guides/singleton-files.md)",
        written(files),
        written(size)
    ));
}

/// Warns if a RaftCluster's pods would be evicted before its files have reached their quota.
pub(crate) fn check_disk_limit(cluster: &Value) -> Option<String> {
    cluster.pointer("/spec/singleton/files")?;
    let pod = cluster.pointer("/spec/template/spec")?;
    let all = items(pod, "/initContainers").iter().chain(items(pod, "/containers"));
    let limit =
        all.filter_map(|it| bytes(it, &format!("/resources/limits/{DISK}"))).reduce(u64::saturating_add)?;
    let quota = bytes(cluster, "/spec/consensus/quota")
        .or_else(|| quantity::bytes(&ConsensusSpec::default().quota))?;
    let files = quota / QUOTA_PERCENT * 100 / MI * MI;
    let needed = 2 * files.saturating_sub(MI) + WRAPPER_DISK_BYTES;
    (limit < needed).then(|| {
        format!(
            "the files count against the limit of {DISK}, which is {}, and the quota admits {} of them: raise it to {}, or the pod can be evicted",
            written(limit),
            written(files),
            written(2 * files + WRAPPER_DISK_BYTES)
        )
    })
}

fn raise_resources(pod: &mut Value, container: usize, memory_bytes: u64, disk_bytes: u64) {
    // The kubelet counts the emptyDirs against the sum of the limits that are set, even if they are all other containers'.
    let all = || items(pod, "/initContainers").iter().chain(items(pod, "/containers"));
    let has_disk_limit = all().any(|other| other.pointer(&format!("/resources/limits/{DISK}")).is_some());
    // Resources of the whole pod cover the sidecar too.
    if let Some(resources) = pod.get_mut("resources") {
        raise(resources, "memory", memory_bytes + MIN_LIMIT_BYTES);
    }
    let Some(Value::Object(container)) = pod.pointer_mut(&format!("/containers/{container}")) else { return };
    let resources = container.entry("resources").or_insert(json!({}));
    raise(resources, "memory", memory_bytes);
    raise(resources, DISK, disk_bytes);
    // Without a request of its own, a container requests its limit.
    let request = bytes(resources, &format!("/requests/{DISK}")).unwrap_or(disk_bytes);
    if resources.pointer(&format!("/limits/{DISK}")).is_none()
        && let Some(resources) = resources.as_object_mut()
    {
        let kind = if has_disk_limit { "limits" } else { "requests" };
        yaml::merge(resources, &Map::from_iter([(kind.to_owned(), json!({DISK: written(request)}))]));
    }
}

/// Adds to a resource's request and limit, where they are set.
fn raise(resources: &mut Value, name: &str, more_bytes: u64) {
    for kind in ["requests", "limits"] {
        if let Some(value) = resources.pointer_mut(&format!("/{kind}/{name}"))
            && let Some(old) = bytes(value, "")
        {
            *value = json!(written(old.saturating_add(more_bytes)));
        }
    }
}

fn bytes(value: &Value, pointer: &str) -> Option<u64> {
    let found = value.pointer(pointer)?;
    quantity::bytes(&found.as_str().map_or_else(|| found.to_string(), str::to_owned))
}

/// A quantity, rounded up to whole Mi.
fn written(bytes: u64) -> String {
    if bytes.is_multiple_of(GI) { format!("{}Gi", bytes / GI) } else { format!("{}Mi", bytes.div_ceil(MI)) }
}

//! Finds the directories in which a run can leave a cache for a later run in the same pod, beside the stored one.

use std::path::Path;

use serde_json::Value;

use super::{list, running_containers};

const TMP: &str = "/tmp";

/// The program's `/tmp`, and its emptyDirs that no other container writes to and that are not mounted within the stored `volume`.
pub(super) fn directories(template: &Value, program: &Value, volume: &str) -> Vec<String> {
    let is_writable = |mount: &&Value| mount.get("readOnly") != Some(&Value::Bool(true));
    // The kubelet takes a relative path from the root.
    let path_of = |mount: &Value| Some(Path::new("/").join(mount.get("mountPath")?.as_str()?));
    let mounts = || list(program, "volumeMounts");
    let is_stored = |mount: &&Value| mount.get("name").is_some_and(|name| name == volume);
    let stored = Vec::from_iter(mounts().filter(is_stored).filter_map(path_of));
    let others = running_containers(template).filter(|other| other.get("name") != program.get("name"));
    let shared = Vec::from_iter(others.flat_map(|other| list(other, "volumeMounts")).filter(is_writable));
    let is_own_empty_dir = |mount: &&Value| {
        let mut volumes = list(template.get("spec").unwrap_or(&Value::Null), "volumes");
        volumes
            .any(|it| it.get("name") == mount.get("name") && it.get("emptyDir").is_some_and(Value::is_object))
            && shared.iter().all(|other| other.get("name") != mount.get("name"))
    };
    let has_tmp = mounts().filter_map(path_of).any(|path| Path::new(TMP).starts_with(path));
    let paths = mounts().filter(is_writable).filter(is_own_empty_dir).filter_map(path_of);
    let outside = paths.filter(|path| !stored.iter().any(|stored| path.starts_with(stored)));
    outside.map(|path| path.display().to_string()).chain((!has_tmp).then(|| TMP.to_owned())).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_what_ends_with_the_pod_and_is_the_programs_own_is_scratch() {
        let found = |mounts: &[(&str, &str)]| {
            let mounts = [&[("data", "/data")], mounts].concat();
            let mounts =
                Vec::from_iter(mounts.iter().map(|(name, path)| json!({"name": name, "mountPath": path})));
            let program = json!({"name": "app", "volumeMounts": mounts});
            let other = json!({"name": "proxy", "volumeMounts": [{"name": "sockets", "mountPath": "/s"}]});
            let mut volumes =
                Vec::from(["data", "cache", "sockets"].map(|name| json!({"name": name, "emptyDir": {}})));
            volumes.push(json!({"name": "claim", "persistentVolumeClaim": {"claimName": "a"}}));
            directories(
                &json!({"spec": {"containers": [program, other], "volumes": volumes}}),
                &program,
                "data",
            )
            .join(" ")
        };
        assert_eq!(
            found(&[("cache", "var/cache"), ("sockets", "/run"), ("claim", "/media")]),
            "/var/cache /tmp"
        );
        assert_eq!(found(&[("cache", "/data/cache"), ("claim", "/tmp/")]), "");
        assert_eq!(found(&[("data", "/tmp")]), "");
    }
}

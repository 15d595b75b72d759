//! What becomes of the volumes, their PVCs and their sizes.

use super::*;

const MOUNT: &str = "{name: data, mountPath: /data}";
const MODES: &str = "accessModes: [ReadWriteOnce]";
const PVC: &str = "kind: PersistentVolumeClaim\nmetadata: {name: wiki";

#[test]
fn the_members_volumes_have_the_class_and_the_annotations_of_the_pvc() {
    let live = WIKI.replace(MODES, "storageClassName: encrypted, volumeName: pv-1").replace(
        PVC,
        &format!(
            "{PVC}, labels: {{app.kubernetes.io/instance: wiki, backup: daily}}, annotations: {{px/secure: 'true', \
             pv.kubernetes.io/bound-by-controller: 'yes', volume.kubernetes.io/selected-node: worker-1}}"
        ),
    );
    let metadata = json!({"labels": {"backup": "daily"}, "annotations": {"px/secure": "true"}});
    assert_eq!(
        spec_of(&live, "")["storage"],
        json!({"storageClassName": "encrypted", "size": "5Gi", "metadata": metadata})
    );
    let beta =
        WIKI.replace(PVC, &format!("{PVC}, annotations: {{volume.beta.kubernetes.io/storage-class: old}}"));
    assert_eq!(spec_of(&beta, "")["storage"], json!({"storageClassName": "old", "size": "5Gi"}));
    let generic = "ephemeral: {volumeClaimTemplate: {spec: {storageClassName: safe, resources: {requests: {storage: 1Gi}}}}}";
    let generic = WIKI.replace("persistentVolumeClaim: {claimName: wiki}", generic);
    assert_eq!(
        spec_of(&generic, "--files data")["storage"],
        json!({"storageClassName": "safe", "size": "5Gi"})
    );
    let set = SET.replace(MODES, "storageClassName: fast").replace("Delete}", "Retain}");
    assert_eq!(spec_of(&set, "--singleton --no-service")["storage"]["storageClassName"], "fast");
}

#[test]
fn a_class_that_is_unknown_or_provisions_nothing_must_be_named() {
    let missing = WIKI.replace("claimName: wiki", "claimName: other");
    is_refused(&missing, "", "the PVC other is not in the input");
    is_refused(&missing, "--size 1Gi", "the PVC other is not in the input");
    assert_eq!(
        spec_of(&missing, "--size 100Mi --storage-class fast")["storage"],
        json!({"storageClassName": "fast"})
    );
    for binding in ["storageClassName: ''", "volumeName: pv-1", "selector: {matchLabels: {disk: a}}"] {
        let bound = WIKI.replace(MODES, binding);
        is_refused(&bound, "", "the PVC wiki binds an existing volume");
        assert_eq!(spec_of(&bound, "--storage-class fast")["storage"]["storageClassName"], "fast");
    }
}

#[test]
fn the_quota_and_the_volumes_hold_what_the_pvc_did() {
    for (size, quota, volume) in [
        ("220Mi", Value::Null, Value::Null),
        ("500M", json!("1097Mi"), Value::Null),
        ("1073741824", json!("2356Mi"), json!("5Gi")),
        ("10Gi", json!("23Gi"), json!("31Gi")),
        ("25Gi", json!("58880Mi"), json!("74Gi")),
    ] {
        let spec = spec_of(&WIKI.replace("1Gi", size), "");
        assert_eq!([&spec["consensus"]["quota"], &spec["storage"]["size"]], [&quota, &volume], "{size}");
    }
    let large = WIKI.replace("1Gi", "100Gi");
    is_refused(&large, "", "at most 25Gi): pass --size");
    assert_eq!(spec_of(&large, "--size 20Gi")["storage"]["size"], "60Gi");
    for size in ["2", "500m", "2GB", "26Gi"] {
        is_refused(WIKI, &format!("--size {size}"), "invalid value");
    }
}

#[test]
fn the_container_gets_room_for_the_wrapper_and_the_files() {
    let resources = |manifests: &str, flags: &str| {
        spec_of(manifests, flags)["template"]["spec"]["containers"][0]["resources"].take()
    };
    assert_eq!(resources(WIKI, ""), json!({"requests": {"ephemeral-storage": "2112Mi"}}));
    let limited = wiki_with(
        "    resources: {requests: {memory: 100Mi}, limits: {memory: 1Gi, ephemeral-storage: 50Mi}}",
    );
    assert_eq!(
        resources(&limited, ""),
        json!({"requests": {"memory": "164Mi"}, "limits": {"memory": "1088Mi", "ephemeral-storage": "2162Mi"}})
    );
    assert_eq!(
        resources(&limited, "--size 2Gi")["limits"],
        json!({"memory": "1152Mi", "ephemeral-storage": "4210Mi"})
    );
    let beside = wiki_with("  - {name: logs, image: logs, resources: {limits: {ephemeral-storage: 10Mi}}}");
    assert_eq!(resources(&beside, ""), json!({"limits": {"ephemeral-storage": "2112Mi"}}));
    let whole = spec_of(&wiki_with("resources: {limits: {memory: 1Gi}}"), "");
    assert_eq!(whole["template"]["spec"]["resources"]["limits"]["memory"], "1216Mi");
    let bounded = spec_of(
        &WIKI.replace("persistentVolumeClaim: {claimName: wiki}", "emptyDir: {sizeLimit: 1Gi}"),
        "--files data",
    );
    assert_eq!(bounded["template"]["spec"]["volumes"][0]["emptyDir"]["sizeLimit"], "2Gi");
    assert_eq!(bounded["consensus"]["quota"], "2356Mi");
}

#[test]
fn check_warns_about_a_limit_of_ephemeral_storage_that_convert_would_raise() {
    let limited = wiki_with("    resources: {limits: {ephemeral-storage: 1Mi}}");
    let mut cluster = run(&limited, "").unwrap().cluster;
    assert_eq!(check_disk_limit(&cluster), None);
    cluster["spec"]["template"]["spec"]["containers"][0]["resources"]["limits"]["ephemeral-storage"] =
        json!("2Gi");
    assert!(check_disk_limit(&cluster).unwrap().contains("raise it to 2112Mi"));
}

#[test]
fn an_init_container_that_mounts_the_files_stays_if_it_can_be_wrapped() {
    let with = |fields: &str| {
        wiki_with(&format!(
            "initContainers:\n  - {{name: migrate, image: a, {fields}volumeMounts: [{MOUNT}]}}\n"
        ))
    };
    assert_eq!(items(&spec_of(&with("command: [m], "), ""), "/template/spec/initContainers").len(), 1);
    is_refused(&with(""), "", "the init container \"migrate\" has no command");
}

#[test]
fn a_second_directory_is_stored_too_unless_the_program_can_lose_it() {
    let logs = "{name: data, mountPath: /var/log, subPath: logs}";
    let wiki = wiki_with(&format!(
        "  - {{name: ship, image: a, volumeMounts: [{}]}}",
        logs.replace("/var/log", "/in, readOnly: true")
    ))
    .replace(MOUNT, &format!("{{name: data, mountPath: /data, subPath: db}}, {logs}"));
    let files = json!({"volume": "data", "wholeVolume": true, "waitForImport": true});
    assert_eq!(spec_of(&wiki, "")["singleton"]["files"], files);
    is_refused(&wiki.replace("subPath: db", "subPathExpr: $(POD)"), "", "subPathExpr");
    let pod = &spec_of(&wiki, "--scratch /var/log/")["template"]["spec"];
    assert_eq!(
        pod["volumes"],
        json!([{"name": "scratch-0", "emptyDir": {}}, {"name": "data", "emptyDir": {}}])
    );
    let mounted = ["0/volumeMounts/0", "0/volumeMounts/1", "1/volumeMounts/0"]
        .map(|it| text(pod, &format!("/containers/{it}/name")));
    assert_eq!(mounted, ["data", "scratch-0", "scratch-0"]);
    is_refused(&wiki, "--scratch /var/lgo", "use one of /data, /var/log, /in");
    is_refused(&wiki.replace("/in", "/data"), "--scratch /data", "different directories");

    let set =
        SET.replace("Delete}", "Retain}").replace("/d}]", "/d}, {name: wal, mountPath: /wal, subPath: w}]")
            + "    - {metadata: {name: wal}, spec: {resources: {requests: {storage: 9Gi}}}}";
    let merged = spec_of(&set, "--singleton --no-service");
    assert_eq!(
        merged["template"]["spec"]["containers"][0]["volumeMounts"],
        json!([{"name": "data", "mountPath": "/d", "subPath": "data"}, {"name": "data", "mountPath": "/wal", "subPath": "wal/w"}])
    );
    assert_eq!([&merged["singleton"]["files"], &merged["volumeClaimTemplates"]], [&files, &Value::Null]);
    assert_eq!(merged["consensus"]["quota"], "23Gi");
    is_refused(&set.replace(MODES, "storageClassName: fast"), "--singleton", "different StorageClasses");
    is_refused(&set.replace("9Gi", "25Gi"), "--singleton", "larger than 25Gi together");
    is_refused(&set, "--singleton --files data", "new, empty PVC for the volume wal");
    assert!(spec_of(&set, "--singleton --no-service --scratch /wal")["volumeClaimTemplates"].is_null());

    let host = WIKI
        .replace(MOUNT, &format!("{MOUNT}, {{name: host, mountPath: /h}}"))
        .replace("volumes: [", "volumes: [{name: host, hostPath: {path: /h}}, ");
    is_refused(&host, "--files data", "its own node's files in the volume host");
    assert_eq!(
        spec_of(&host.replace("mountPath: /h", "mountPath: /h, readOnly: yes"), "")["singleton"]["files"]["volume"],
        "data"
    );
}

#[test]
fn what_cannot_be_stored_or_would_lose_the_old_files_is_refused_by_name() {
    let file = WIKI.replace("mountPath: /data", "mountPath: /srv/app.db, subPath: app.db");
    is_refused(&file, "", "the subPath app.db of the volume data looks like a file");
    assert_eq!(spec_of(&file, "--files data")["singleton"]["files"]["volume"], "data");
    is_refused(
        &WIKI.replace("volumeMounts", "volumeDevices").replace("mountPath", "devicePath"),
        "",
        "block device",
    );
    is_refused(SET, "--singleton", "would delete the PVC data-db-0 with the StatefulSet db");
    let pod = "{volumes: [{name: a, persistentVolumeClaim: {claimName: wiki}}]}";
    let job = format!(
        "{WIKI}---\n{{kind: CronJob, metadata: {{name: copy}}, spec: {{jobTemplate: {{spec: {{template: {{spec: {pod}}}}}}}}}}}"
    );
    is_refused(&job, "", "the CronJob copy mounts the PVC wiki");
    let own =
        format!("{WIKI}---\n{{kind: Pod, metadata: {{name: wiki-1, ownerReferences: [{{}}]}}, spec: {pod}}}");
    assert_eq!(run(&own, "").unwrap().problems, [""; 0]);
}

#[test]
fn other_users_of_the_pvc_and_of_the_services_lose_nothing_silently() {
    let with = |more: &str| format!("{WIKI}---\n{more}");
    is_refused(
        &with("{kind: ReplicationSource, metadata: {name: b}, spec: {sourcePVC: wiki}}"),
        "",
        "ReplicationSource b",
    );
    let worker =
        "{kind: DaemonSet, metadata: {name: w}, spec: {template: {metadata: {labels: {app: wiki}}}}}";
    is_refused(&with(worker), "", "also selects the pods of the DaemonSet w");
    let client = with("{kind: ConfigMap, metadata: {name: c}, data: {host: wiki-0.wiki.shop}}");
    is_refused(
        &client.replace("spec: {selector", "spec: {clusterIP: None, selector"),
        "--release -n shop",
        "the address wiki-0.wiki",
    );

    let two = with(
        "{kind: PersistentVolumeClaim, metadata: {name: m}, spec: {resources: {requests: {storage: 1Gi}}}}",
    )
    .replace(MOUNT, &format!("{MOUNT}, {{name: m, mountPath: /m}}"))
    .replace("volumes: [", "volumes: [{name: m, persistentVolumeClaim: {claimName: m}}, ");
    is_refused(
        &two.replace("claimName: m", "claimName: m, readOnly: true"),
        "",
        "two nodes cannot mount the PVC m",
    );
    let annotated = two
        .replace("metadata: {labels", "metadata: {annotations: {backup.velero.io/backup-volumes: m}, labels");
    is_refused(&annotated, "", "m and data become one");
}

#[test]
fn a_singleton_stores_nothing_only_on_request() {
    let temporary = WIKI.replace("persistentVolumeClaim: {claimName: wiki}", "emptyDir: {}");
    for flags in ["", "--release -n shop"] {
        is_refused(&temporary, flags, "pass --files with the volume that has its data (data)");
        is_refused(&temporary.replace(MOUNT, ""), flags, "mount an emptyDir at its data");
        assert!(spec_of(&temporary, &format!("{flags} --no-files"))["singleton"]["files"].is_null());
    }
    let flags = "--singleton --no-service --no-files";
    is_refused(SET, flags, "each pod has its own volume \"data\"");
    assert_eq!(run_with(SET, flags, "{singleton: {perPodVolumes: [data]}}").unwrap().problems, [""; 0]);
}

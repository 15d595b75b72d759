use std::num::NonZeroU16;

use outrigger_kube::FakeApi;
use outrigger_resources::backup::SCHEDULED_LABEL;
use outrigger_resources::certificates::Lifetimes;
use outrigger_resources::cluster::build::Settings;
use serde_json::{Value, json};

use super::*;
use crate::controller::leader::owners::Owners;
use crate::controller::objects::events::Teller;
use crate::controller::reconcile::rollout_slots::RolloutSlots;

const NAME: &str = "orders-20261129-1100";
const CLUSTER: &str = "/apis/outrigger.dev/v1alpha1/namespaces/shop/raftclusters/orders";
const BACKUP: &str = "/apis/outrigger.dev/v1alpha1/namespaces/shop/raftbackups/orders-20261129-1100";
const JOB: &str = "/apis/batch/v1/namespaces/shop/jobs/orders-20261129-1100-save";
const SITE_VARIABLE: &str = "OUTRIGGER_SITE";
const PODS: &str = "/api/v1/namespaces/shop/pods";
const EVENTS: &str = "/api/v1/namespaces/shop/events";

/// A cluster with an hourly schedule, whose status names the RaftBackup `scheduled`, and a RaftBackup with this UID.
fn api(uid: &str) -> FakeApi {
    let api = FakeApi::default();
    let to = json!({"persistentVolumeClaim": {"claimName": "files"}});
    let summary = json!({"lastScheduled": "2026-11-29T11:00:00Z", "lastScheduledUID": "scheduled"});
    let cluster = json!({
        "apiVersion": "outrigger.dev/v1alpha1", "kind": "RaftCluster",
        "metadata": {"name": "orders", "namespace": "shop", "generation": 1},
        "spec": {"backup": {"to": to, "schedule": "@hourly", "keep": {"last": 3}}},
        "status": {"clusterID": "00000000000000c1", "backup": summary},
    });
    let backup = json!({
        "apiVersion": "outrigger.dev/v1alpha1", "kind": "RaftBackup", "spec": {"cluster": "orders"},
        "metadata": {"name": NAME, "namespace": "shop", "uid": uid, "labels": {SCHEDULED_LABEL: "orders"}},
    });
    api.put(CLUSTER, cluster);
    api.put(BACKUP, backup);
    list(&api, PODS, &[]);
    list(&api, EVENTS, &[]);
    api.refuse("/apis/events.k8s.io/v1/namespaces/shop/events", 403);
    api
}

fn list(api: &FakeApi, path: &str, items: &[Value]) {
    api.put(path, json!({"metadata": {}, "items": items}));
}

fn edit(api: &FakeApi, path: &str, change: impl FnOnce(&mut Value)) {
    let mut object = api.get(path).unwrap();
    change(&mut object);
    api.put(path, object);
}

fn pod(job_uid: &str, phase: &str) -> Value {
    let owner = json!({"apiVersion": "batch/v1", "kind": "Job", "name": "save", "uid": job_uid});
    let metadata =
        json!({"name": "save-x", "creationTimestamp": "2020-01-01T00:00:00Z", "ownerReferences": [owner]});
    json!({"metadata": metadata, "status": {"phase": phase}})
}

/// Reconciles the RaftBackup once and returns its status.
async fn reconciled(api: &FakeApi) -> RaftBackupStatus {
    let client = api.client();
    let tools = Tools {
        settings: Settings {
            sidecar_image: "example.test/outrigger:1".into(),
            cluster_domain: "cluster.local".into(),
            operator_namespace: "outrigger-system".into(),
            user_ids: true,
            network_policies: true,
            default_access: outrigger_resources::crd::AccessScope::Namespace,
        },
        lifetimes: Lifetimes::default(),
        teller: Teller::new(client.clone(), "test"),
        rolls: RolloutSlots::new(NonZeroU16::MIN),
        owners: Owners::new(client.clone(), None),
        users: crate::controller::users::UserIndex::default(),
        router: crate::controller::router::Router::of_client(&client),
        admitted_by: std::time::Instant::now(),
        client,
    };
    tend(&tools, "shop", NAME).await.unwrap();
    serde_json::from_value(api.get(BACKUP).unwrap()["status"].clone()).unwrap()
}

#[tokio::test]
async fn a_recreated_backup_gets_no_job_and_does_not_count_for_the_cluster() {
    let api = api("recreated");
    let status = reconciled(&api).await;
    assert_eq!((status.phase, status.cluster_id, api.get(JOB)), (Some(BackupPhase::Failed), None, None));
    assert!(status.message.unwrap().starts_with("not run"));
}

#[tokio::test]
async fn an_on_demand_backup_that_velero_restored_gets_no_job() {
    let api = api("restored");
    edit(&api, BACKUP, |backup| backup["metadata"]["labels"] = json!({"velero.io/restore-name": "shop-1"}));
    let status = reconciled(&api).await;
    assert_eq!((status.phase, api.get(JOB)), (Some(BackupPhase::Failed), None));
    assert!(status.message.unwrap().contains("--status-include-resources"));
}

#[tokio::test]
async fn only_the_orphaned_secret_of_an_earlier_job_is_deleted() {
    let path = format!("/api/v1/namespaces/shop/secrets/{NAME}-save");
    let owner = json!({"apiVersion": "batch/v1", "kind": "Job", "name": "save", "uid": "1"});
    for (metadata, stays) in [
        (json!({"labels": {JOB_LABEL: "orders"}}), false),
        (json!({"labels": {JOB_LABEL: "orders"}, "ownerReferences": [owner]}), true),
        (json!({}), true),
    ] {
        let api = api("scheduled");
        api.put(&path, json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata}));
        reconciled(&api).await;
        assert_eq!(api.get(&path).is_some(), stays, "{metadata}");
    }
}

#[tokio::test]
async fn a_scheduled_backup_keeps_the_files_of_the_last_times() {
    let api = api("scheduled");
    reconciled(&api).await;
    let job = api.get(JOB).unwrap();
    let keep = json!([{"name": "OUTRIGGER_KEEP_SINCE", "value": "2026-11-29T09:00:00Z"}]);
    assert_eq!(job["spec"]["template"]["spec"]["containers"][0]["env"], keep);
}

#[tokio::test]
async fn a_recovered_cluster_is_not_warned_about_the_backups_of_its_predecessor() {
    for (stage, retired, is_restored) in
        [("Complete", vec!["00000000000000c0"], true), ("Refused", vec![], false)]
    {
        let api = api("scheduled");
        let recovery = json!({
            "attempt": 1, "stage": stage, "lastTransitionTime": "2026-11-29T10:00:00Z", "pods": 3,
            "clusterID": "00000000000000c0", "retiredClusters": retired,
        });
        edit(&api, CLUSTER, |cluster| cluster["status"]["recovery"] = recovery);
        reconciled(&api).await;
        assert_eq!(api.get(JOB).unwrap().to_string().contains("OUTRIGGER_RESTORED"), is_restored, "{stage}");
    }
}

#[tokio::test]
async fn a_backup_is_pending_until_its_pod_runs_and_picks_up_a_corrected_spec() {
    let api = api("scheduled");
    assert_eq!(reconciled(&api).await.phase, Some(BackupPhase::Pending));
    edit(&api, JOB, |job| job["metadata"]["uid"] = json!("first"));
    list(&api, PODS, &[pod("first", "Pending")]);
    let event = json!({"metadata": {}, "involvedObject": {}, "reason": "FailedMount", "message": "configmap \"ca\" not found"});
    list(&api, EVENTS, &[event]);
    let blocked = reconciled(&api).await;
    assert_eq!(blocked.phase, Some(BackupPhase::Pending));
    assert!(blocked.message.unwrap().ends_with("FailedMount: configmap \"ca\" not found"));

    list(&api, EVENTS, &[]);
    edit(&api, CLUSTER, |cluster| {
        cluster["metadata"]["generation"] = json!(2);
        cluster["spec"]["backup"]["to"]["persistentVolumeClaim"]["claimName"] = json!("corrected");
    });
    reconciled(&api).await;
    assert_eq!(api.get(JOB), None);
    reconciled(&api).await;
    assert!(api.get(JOB).unwrap().to_string().contains("corrected"));

    edit(&api, JOB, |job| job["metadata"]["uid"] = json!("second"));
    for (job_uid, phase) in [("first", BackupPhase::Pending), ("second", BackupPhase::Running)] {
        list(&api, PODS, &[pod(job_uid, "Running")]);
        assert_eq!(reconciled(&api).await.phase, Some(phase), "a pod of the {job_uid} Job");
    }
}

/// The value of a variable in the Job of a cluster that `change` has edited.
async fn variable(name: &str, change: impl FnOnce(&mut Value)) -> Option<String> {
    let api = api("scheduled");
    api.put("/api/v1/namespaces/shop/configmaps/kube-root-ca.crt", json!({"data": {"ca.crt": "abc"}}));
    edit(&api, CLUSTER, change);
    reconciled(&api).await;
    let job = api.get(JOB).unwrap();
    let env = job["spec"]["template"]["spec"]["containers"][0]["env"].as_array().unwrap();
    Some(env.iter().rfind(|variable| variable["name"] == name)?["value"].as_str()?.to_owned())
}

#[tokio::test]
async fn the_site_is_the_kubernetes_ca_unless_the_user_names_it() {
    assert_eq!(variable(SITE_VARIABLE, |_| {}).await.unwrap(), "ba7816bf");
    let jobs = json!({"env": [{"name": SITE_VARIABLE, "value": "eu"}]});
    assert_eq!(variable(SITE_VARIABLE, |cluster| cluster["spec"]["jobs"] = jobs).await.unwrap(), "eu");
}

#[tokio::test]
async fn a_named_site_does_not_hide_the_kubernetes_cluster() {
    let name_site = |cluster: &mut Value| {
        cluster["spec"]["jobs"] = json!({"env": [{"name": SITE_VARIABLE, "value": "eu"}]})
    };
    assert_eq!(variable("OUTRIGGER_KUBERNETES_ID", name_site).await.unwrap(), "ba7816bf");
}

#[tokio::test]
async fn a_copied_take_over_annotation_has_no_effect() {
    for (id, takes_over) in [("00000000000000c1", true), ("00000000000000c0", false)] {
        let annotate =
            |cluster: &mut Value| cluster["metadata"]["annotations"] = json!({TAKE_OVER_ANNOTATION: id});
        assert_eq!(variable("OUTRIGGER_TAKE_OVER", annotate).await.is_some(), takes_over);
    }
}

#[tokio::test]
async fn an_image_that_ignores_the_pruning_of_replaced_clusters_causes_a_warning() {
    for is_supported in [true, false] {
        let api = api("scheduled");
        edit(&api, CLUSTER, |cluster| {
            cluster["spec"]["backup"]["keep"]["pruneReplacedClusters"] = json!(true)
        });
        reconciled(&api).await;
        assert!(api.get(JOB).unwrap().to_string().contains("OUTRIGGER_PRUNE_REPLACED_CLUSTERS"));
        edit(&api, JOB, |job| {
            job["metadata"]["uid"] = json!("first");
            job["status"] = json!({"conditions": [{"type": "Complete", "status": "True"}]});
        });
        let report = json!({"key": "k", "revision": 1, "keys": 1, "bytes": 1, "sha256": "00", "prunes_replaced_clusters": is_supported});
        let mut ended = pod("first", "Succeeded");
        ended["status"]["containerStatuses"] = json!([{
            "name": outrigger_resources::cluster::build::job::WORKER, "image": "", "imageID": "", "ready": false, "restartCount": 0,
            "state": {"terminated": {"exitCode": 0, "message": report.to_string()}},
        }]);
        list(&api, PODS, &[ended]);
        let status = reconciled(&api).await;
        assert_eq!(status.phase, Some(BackupPhase::Complete));
        assert_eq!(status.message.as_deref(), (!is_supported).then_some(OLD_IMAGE));
    }
}

#[test]
fn nothing_is_deleted_while_verification_fails() {
    let labels = json!({"outrigger.dev/scheduled-for": "a", BASE_LABEL: "1"});
    let backup =
        serde_json::from_value(json!({"metadata": {"labels": labels}, "spec": {"cluster": "a"}})).unwrap();
    let flags = |passed: Option<bool>| {
        let spec =
            json!({"backup": {"to": {"persistentVolumeClaim": {"claimName": "files"}}, "continuous": {}}});
        let cluster =
            json!({"metadata": {}, "spec": spec, "status": {"backup": {"verification": {"passed": passed}}}});
        let cluster: RaftCluster = serde_json::from_value(cluster).unwrap();
        let mut command = Command::new(Verb::Save);
        add_retention(&backup, &cluster, cluster.spec.backup.as_ref().unwrap(), &mut command);
        command.arguments
    };
    assert_eq!(flags(Some(false)), ["--scheduled", "--base"]);
    assert_eq!([flags(None).len(), flags(Some(true)).len()], [5, 5]);
}

use k8s_openapi::jiff::Timestamp;
use outrigger_kube::FakeApi;
use outrigger_resources::cluster::facts::Staged;
use outrigger_resources::cluster::founding::Permit;
use outrigger_resources::cluster::ids::Sha256;
use outrigger_resources::cluster::plan::fixture;
use outrigger_resources::cluster::validate::validate;
use serde_json::{Value, json};

use super::*;
use crate::controller::objects::status::write_founding;

const CLUSTER: &str = "/apis/outrigger.dev/v1alpha1/namespaces/shop/raftclusters/orders";
const JOBS: &str = "/apis/batch/v1/namespaces/shop/jobs";
const NONE: &str = r#"{"none": "shop/orders"}"#;
const DENIED: &str = r#"{"error": "denied", "temporary": false}"#;

fn cluster(is_optional: bool) -> RaftCluster {
    let claim = json!({"claimName": "files"});
    let from =
        json!({"persistentVolumeClaim": claim, "latest": "shop/orders", "startEmptyIfNone": is_optional});
    serde_json::from_value(json!({
        "apiVersion": "outrigger.dev/v1alpha1", "kind": "RaftCluster",
        "metadata": {"name": "orders", "namespace": "shop", "uid": "u"},
        "spec": {"backup": {"to": {"persistentVolumeClaim": claim}}, "bootstrap": {"restoreFrom": {"from": from}}},
    }))
    .unwrap()
}

/// Creates the restore Job for the first member, or deletes an existing one, and returns its path.
async fn create_job(api: &FakeApi, live: &RaftCluster) -> String {
    let (wanted, member) = (validate(live).unwrap(), fixture::member(0));
    let settings = Settings {
        sidecar_image: "example.test/outrigger:1".into(),
        cluster_domain: "cluster.local".into(),
        operator_namespace: "outrigger-system".into(),
        user_ids: true,
        network_policies: true,
        default_access: outrigger_resources::crd::AccessScope::Namespace,
    };
    assert_eq!(
        stage((&api.client(), &settings), (live, &wanted), (PodId::main(0), member)).await.unwrap(),
        None
    );
    let found = source(&live.spec.bootstrap.as_ref().unwrap().restore_from, None).unwrap();
    format!("{JOBS}/{}", job_name(&wanted.name, &found, member))
}

#[test]
fn only_a_recent_empty_listing_starts_an_empty_cluster() {
    let founder = fixture::member(0);
    let progress = Progress { founder, has_file: false, is_permitted: false };
    let ended = |message: Option<&str>, age: u64, generation: i64| JobState::Ended {
        report: Report::read(message),
        age: Duration::from_secs(age),
        is_current: generation == 2,
    };
    let saved = Some(r#"{"key": "a.db", "revision": 7, "keys": 2, "bytes": 9, "sha256": "00"}"#);
    let rows = [
        (ended(Some(NONE), 1, 2), progress, Staging::NoBackup),
        (ended(Some(NONE), 301, 2), progress, Staging::Idle),
        (ended(Some(NONE), 301, 2), Progress { is_permitted: true, ..progress }, Staging::NoBackup),
        (ended(Some(DENIED), 1, 2), progress, Staging::Failed("denied".to_owned())),
        (ended(Some(DENIED), 1, 1), progress, Staging::Idle),
        (ended(saved, 1, 2), progress, Staging::Running(founder)),
        (ended(saved, 1, 2), Progress { has_file: true, ..progress }, Staging::Idle),
        (
            JobState::Pending { why: Some("no PVC".to_owned()) },
            progress,
            Staging::Failed("no PVC".to_owned()),
        ),
        (JobState::Outdated, progress, Staging::Idle),
        (JobState::Lost { age: Duration::ZERO }, progress, Staging::Idle),
    ];
    for (job, progress, expected) in rows {
        assert_eq!(staging(job.clone(), "job", progress), expected, "{job:?} {progress:?}");
    }
    assert!(matches!(staging(ended(None, 1, 2), "job", progress), Staging::Failed(_)));
}

#[tokio::test]
async fn a_restore_mounts_its_pvc_read_only_and_accepts_an_empty_store_only_on_request() {
    let allowed = json!([
        {"name": "OUTRIGGER_ALLOW_NONE", "value": "true"}, {"name": "OUTRIGGER_OWN_FOLDER", "value": "shop/orders"},
    ]);
    for (is_optional, environment) in [(false, json!([allowed[1]])), (true, allowed)] {
        let api = FakeApi::default();
        let job = api.get(&create_job(&api, &cluster(is_optional)).await).unwrap();
        let pod = &job["spec"]["template"]["spec"];
        let store =
            |list: &Value| list.as_array().unwrap().iter().find(|item| item["name"] == "store").cloned();
        assert_eq!(store(&pod["volumes"]).unwrap()["persistentVolumeClaim"]["readOnly"], true);
        assert_eq!(store(&pod["containers"][0]["volumeMounts"]).unwrap()["readOnly"], true);
        assert_eq!(pod["containers"][0]["env"], environment);
    }
}

#[tokio::test]
async fn a_restored_cluster_names_the_file_its_time_and_its_keys() {
    let (api, live, sha256) = (FakeApi::default(), cluster(true), Sha256([1; 32]));
    let path = create_job(&api, &live).await;
    let mut job = api.get(&path).unwrap();
    job["metadata"]["uid"] = json!("job");
    job["status"] = json!({"conditions": [{"type": "Complete", "status": "True"}]});
    api.put(&path, job);
    let report = json!({
        "key": "shop/orders/a.db", "taken": "2026-11-29T12:00:00Z", "revision": 9, "keys": 3, "bytes": 4096, "sha256": sha256.to_string(),
    });
    let container = json!({
        "name": "outrigger-job", "image": "", "imageID": "", "ready": false, "restartCount": 0,
        "state": {"terminated": {"exitCode": 0, "message": report.to_string()}},
    });
    let owner = json!({"apiVersion": "batch/v1", "kind": "Job", "name": "restore", "uid": "job"});
    let pod = json!({"metadata": {"ownerReferences": [owner]}, "status": {"containerStatuses": [container]}});
    api.put("/api/v1/namespaces/shop/pods", json!({"metadata": {}, "items": [pod]}));
    api.put(CLUSTER, json!(live));

    let mut facts = fixture::facts(3, Founding::Staging, fixture::empty);
    let staged = Staged { sha256, source: String::new(), bytes: 4096, keys: 3, revision: 9 };
    fixture::edit(&mut facts, 0, |report| report.staged = Some(staged.clone()));
    let permit = Permit { staged: Some(sha256), ..fixture::permit(3) };
    let (client, wanted, mut live) = (api.client(), validate(&live).unwrap(), live);
    for next in [Founding::Permitted(permit.clone()), Founding::Latched(permit.cluster)] {
        let snapshot = permitted_snapshot(&client, &live, &wanted, &facts, &next).await.unwrap();
        live = write_founding(&client, live, &next, snapshot).await.unwrap();
    }
    let status = live.status.unwrap();
    let text = status.restored.unwrap().to_string();
    assert!(
        text.starts_with("shop/orders/a.db, taken at 2026-11-29T12:00:00Z: 3 keys at revision 9"),
        "{text}"
    );
    assert_eq!(status.restoring, None);
}

#[tokio::test]
async fn an_application_with_volumes_starts_from_a_file_only_after_a_choice_of_keys() {
    let (api, mut live) = (FakeApi::default(), cluster(true));
    let valid = validate(&live).unwrap();
    let claim = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
    live.spec.volume_claim_templates =
        serde_json::from_value(json!([{"metadata": {"name": "data"}, "spec": claim}])).unwrap();
    let mut facts = fixture::facts(3, Founding::Staging, fixture::empty);
    let restore = async |live: &RaftCluster, facts: &Facts| {
        wanted(&api.client(), (live, &valid), &Founding::Staging, &facts.pods).await.unwrap().unwrap()
    };
    let Restore { source, staging, .. } = restore(&live, &facts).await;
    assert_eq!(staging, Staging::Idle, "the store may be empty");

    let staged = Staged { sha256: Sha256([1; 32]), source, bytes: 4096, keys: 3, revision: 9 };
    fixture::edit(&mut facts, 0, |report| report.staged = Some(staged.clone()));
    let refused = restore(&live, &facts).await;
    assert!(!refused.wants(&staged), "{refused:?}");
    assert!(
        matches!(&refused.staging, Staging::Failed(why) if why.contains("spec.onRestore")),
        "{refused:?}"
    );
    live.spec.on_restore = Some(OnRestore { keep_all_keys: true, ..OnRestore::default() });
    assert!(restore(&live, &facts).await.wants(&staged));
}

#[tokio::test]
async fn a_recovery_to_the_end_requires_that_its_cluster_id_is_current() {
    let (api, mut live) = (FakeApi::default(), cluster(false));
    live.status = Some(serde_json::from_value(json!({"clusterID": "00000000000000c1"})).unwrap());
    for (backup, expected) in [
        ("archive:end", Some(Variable::REQUIRE_CURRENT.name)),
        ("archive:7", Some(Variable::CLUSTER_IDS.name)),
        ("/imports/etcd.db", None),
    ] {
        let stored = find_backup(&api.client(), &live, backup, None).await.unwrap().unwrap();
        let mut command = Command::new(Verb::Fetch);
        add_lineage(&live, &stored, &mut command);
        let (replaces, others) = command.variables.split_first().unwrap();
        assert_eq!((&*replaces.0, &*replaces.1), (Variable::REPLACES.name, "shop/orders/00000000000000c1"));
        let names = Vec::from_iter(others.iter().map(|(name, _)| name.as_str()));
        assert_eq!(names, Vec::from_iter(expected), "{backup}");
    }
}

#[tokio::test]
async fn a_job_rejected_by_a_limit_range_is_recreated_after_the_quota_is_lowered() {
    let api = FakeApi::default();
    let [large, small] = [(1, "512Mi"), (2, "64Mi")].map(|(generation, quota)| {
        let mut live = cluster(false);
        (live.metadata.generation, live.spec.consensus.quota) = (Some(generation), quota.to_owned());
        live
    });
    let pods = fixture::facts(3, Founding::Staging, fixture::empty).pods;
    let state = async |live: &RaftCluster| {
        let restore =
            wanted(&api.client(), (live, &validate(live).unwrap()), &Founding::Staging, &pods).await;
        restore.unwrap().unwrap().staging
    };
    let memory_limit = |path: &str| -> u64 {
        let pod = &api.get(path).unwrap()["spec"]["template"]["spec"];
        pod["containers"][0]["resources"]["limits"]["memory"].as_str().unwrap().parse().unwrap()
    };
    let set_list = |kind: &str, items: Value| {
        api.put(&format!("/api/v1/namespaces/shop/{kind}"), json!({"metadata": {}, "items": items}));
    };
    let rejected = memory_limit(&create_job(&api, &large).await);
    let message = "Error creating: pods \"restore\" is forbidden: maximum memory usage per Container is 1Gi";
    let now = Time(Timestamp::now());
    set_list("pods", json!([]));
    set_list(
        "events",
        json!([{"metadata": {}, "involvedObject": {}, "message": message, "lastTimestamp": now}]),
    );
    let blocked = state(&large).await;
    assert!(matches!(&blocked, Staging::Failed(why) if why.contains("maximum memory")), "{blocked:?}");

    // One reconcile deletes the Job, and the next creates it.
    let mut path = String::new();
    for _ in 0..2 {
        assert_eq!(state(&small).await, Staging::Idle);
        path = create_job(&api, &small).await;
    }
    assert!(memory_limit(&path) < rejected);
    // The fake ignores field selectors, and the Event is about the deleted Job.
    set_list("events", json!([]));
    assert_eq!(state(&small).await, Staging::Running(fixture::member(0)));
}

#[tokio::test]
async fn a_job_counts_only_until_the_source_changes() {
    let (api, live, mut edited) = (FakeApi::default(), cluster(false), cluster(false));
    edited.spec.bootstrap.as_mut().unwrap().restore_from.identity_secret = Some("key".to_owned());
    let pods = fixture::facts(3, Founding::Staging, fixture::empty).pods;
    for kind in ["pods", "events"] {
        api.put(&format!("/api/v1/namespaces/shop/{kind}"), json!({"metadata": {}, "items": []}));
    }
    create_job(&api, &live).await;
    let state = async |live: &RaftCluster| {
        let restore =
            wanted(&api.client(), (live, &validate(live).unwrap()), &Founding::Staging, &pods).await;
        restore.unwrap().unwrap().staging
    };
    assert_eq!(state(&live).await, Staging::Running(fixture::member(0)));
    assert_eq!(state(&edited).await, Staging::Idle);
}

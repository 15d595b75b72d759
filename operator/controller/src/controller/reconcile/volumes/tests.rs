//! What a reconcile does to PVCs and to the StatefulSet, against a fake API server.

use outrigger_kube::FakeApi;
use outrigger_resources::cluster::budget::Needed;
use outrigger_resources::cluster::build::{self, Blueprint, Exposure, Settings, TEMPLATE_LABEL};
use outrigger_resources::cluster::ids::Pool;
use outrigger_resources::cluster::validate::validate;
use outrigger_resources::crd::{AccessScope, RaftCluster};

use super::*;
use crate::controller::observed::observe::{Observed, observe};
use crate::controller::observed::storage;

const CLAIMS: &str = "/api/v1/namespaces/shop/persistentvolumeclaims";
const PODS: &str = "/api/v1/namespaces/shop/pods";
const SET: &str = "/apis/apps/v1/namespaces/shop/statefulsets/db";

fn owner() -> Value {
    json!({"apiVersion": "outrigger.dev/v1alpha1", "kind": "RaftCluster", "name": "db", "uid": "1"})
}

fn template(name: &str, size: &str) -> Value {
    json!({"metadata": {"name": name}, "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": size}}}})
}

/// A cluster `db` with one replica and the template `data`, unless `fields` says otherwise.
fn cluster(fields: &Value) -> RaftCluster {
    let mut spec = json!({"replicas": 1, "volumeClaimTemplates": [template("data", "1Gi")]});
    spec.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    let mut cluster = RaftCluster::new("db", serde_json::from_value(spec).unwrap());
    cluster.metadata.namespace = Some("shop".to_owned());
    cluster
}

/// The objects of that cluster after a scale-down: the pod `db-0`, and bound PVCs for `db-0` and `db-1`.
fn running() -> FakeApi {
    let (api, cluster) = (FakeApi::default(), cluster(&json!({})));
    let settings = Settings {
        sidecar_image: "example.test/outrigger:1".into(),
        cluster_domain: "cluster.local".into(),
        operator_namespace: "outrigger-system".into(),
        user_ids: true,
        network_policies: false,
        default_access: AccessScope::Namespace,
    };
    let mut set = build::children(Blueprint {
        wanted: &validate(&cluster).unwrap(),
        spec: &cluster.spec,
        owner: &serde_json::from_value(owner()).unwrap(),
        pods: 1,
        arbiters: 0,
        claim_templates: None,
        needed: Needed::None,
        ready_voters: None,
        kept_cluster: None,
        exposure: Exposure::default(),
        gate_rules: &[],
        files_owner: "",
        hostname: "",
        clears_scratch: false,
        server_ca: None,
        settings: &settings,
    })
    .stateful_set;
    set["metadata"]["uid"] = json!("1");
    for pod in ["db-0", "db-1"] {
        for mut claim in set["spec"]["volumeClaimTemplates"].as_array().unwrap().clone() {
            let name = format!("{}-{pod}", claim["metadata"]["name"].as_str().unwrap());
            (claim["metadata"]["name"], claim["status"]) = (json!(name), json!({"phase": "Bound"}));
            api.put(&format!("{CLAIMS}/{name}"), claim);
        }
    }
    api.put(SET, set);
    api.put(
        PODS,
        json!({"metadata": {}, "items": [{"metadata": {"name": "db-0", "ownerReferences": [owner()]}}]}),
    );
    api
}

fn claim(api: &FakeApi, name: &str) -> Value {
    api.get(&format!("{CLAIMS}/{name}")).unwrap_or_default()
}

fn edit(api: &FakeApi, name: &str, change: impl FnOnce(&mut Value)) {
    let mut changed = claim(api, name);
    change(&mut changed);
    api.put(&format!("{CLAIMS}/{name}"), changed);
}

async fn observed(api: &FakeApi, wanted: &Wanted) -> Observed {
    let all =
        ["outrigger-data-db-0", "outrigger-data-db-1", "data-db-0", "data-db-1"].map(|name| claim(api, name));
    let listed: Vec<_> =
        all.iter().filter(|claim| claim["metadata"]["labels"][build::CLUSTER_LABEL] == "db").collect();
    api.put(CLAIMS, json!({"metadata": {}, "items": listed}));
    let mut observed = observe(&api.client(), "shop", &wanted.name, wanted.pool).await.unwrap();
    storage::complete(&api.client(), wanted, &mut observed).await.unwrap();
    observed
}

/// Reconciles the PVCs of a settled cluster with these fields in its spec.
async fn reconcile(api: &FakeApi, fields: &Value) -> Tended {
    let wanted = validate(&cluster(fields)).unwrap();
    let observed = observed(api, &wanted).await;
    let executor = Executor { client: &api.client(), namespace: "shop", observed: &observed };
    executor.own_claims(&wanted, &serde_json::from_value(owner()).unwrap(), !wanted.paused).await.unwrap();
    if wanted.paused {
        return Tended::default();
    }
    let tended = executor.tend_claims(&wanted, true).await.unwrap();
    executor.delete_due(&tended.due).await.unwrap();
    tended
}

fn is_owned(api: &FakeApi, name: &str) -> bool {
    claim(api, name)["metadata"]["ownerReferences"][0]["uid"] == "1"
}

#[tokio::test]
async fn nothing_is_written_at_rest() {
    let api = running();
    reconcile(&api, &json!({})).await;
    assert_eq!(api.writes(), 0);
    assert_eq!(claim(&api, "data-db-0")["metadata"]["labels"][TEMPLATE_LABEL], "data");
}

#[tokio::test]
async fn a_paused_cluster_gives_up_ownership_and_takes_none() {
    let api = running();
    for (policy, paused, expected) in
        [("Delete", true, false), ("Delete", false, true), ("Delete", true, true), ("Retain", true, false)]
    {
        reconcile(&api, &json!({"deletionPolicy": policy, "paused": paused})).await;
        let found = (is_owned(&api, "outrigger-data-db-0"), is_owned(&api, "data-db-0"));
        assert_eq!(found, (expected, expected), "{policy} {paused}");
    }
}

#[tokio::test]
async fn a_scale_down_deletes_an_applications_pvc_only_by_its_own_policy() {
    let api = running();
    reconcile(&api, &json!({"deletionPolicy": "Delete"})).await;
    reconcile(&api, &json!({"deletionPolicy": "Delete"})).await;
    assert!(claim(&api, "outrigger-data-db-1").is_null() && !claim(&api, "data-db-1").is_null());
    let delete = json!({"persistentVolumeClaimRetentionPolicy": {"whenScaled": "Delete"}});
    reconcile(&api, &delete).await;
    reconcile(&api, &delete).await;
    assert!(!claim(&api, "data-db-1").is_null(), "it was retained before the policy changed");
    let pod = |name: &str| json!({"metadata": {"name": name, "ownerReferences": [owner()]}});
    for pods in [vec![pod("db-0"), pod("db-1")], vec![pod("db-0")]] {
        api.put(PODS, json!({"metadata": {}, "items": pods}));
        reconcile(&api, &delete).await;
    }
    assert!(claim(&api, "data-db-1").is_null() && !claim(&api, "data-db-0").is_null());
}

#[tokio::test]
async fn an_applications_pvcs_grow_before_the_stateful_set_is_recreated() {
    let (api, larger) = (running(), json!({"volumeClaimTemplates": [template("data", "8Gi")]}));
    reconcile(&api, &larger).await;
    let size = |name| claim(&api, name)["spec"]["resources"]["requests"]["storage"].clone();
    assert_eq!((size("data-db-0"), size("outrigger-data-db-0")), (json!("8Gi"), json!("4Gi")));
    assert!(api.get(SET).is_some());
    reconcile(&api, &larger).await;
    assert!(api.get(SET).is_none());
}

#[tokio::test]
async fn an_expansion_does_not_wait_for_pvcs_left_by_a_scale_down() {
    let api = running();
    let larger = json!({"storage": {"size": "8Gi"}, "volumeClaimTemplates": [template("data", "8Gi")]});
    let set_capacity = |name: &str, size: &str| {
        edit(&api, name, |claim| claim["status"]["capacity"] = json!({"storage": size}));
    };
    for name in ["outrigger-data-db-0", "outrigger-data-db-1", "data-db-0", "data-db-1"] {
        set_capacity(name, "1Gi");
    }
    let mut set = api.get(SET).unwrap();
    reconcile(&api, &larger).await;
    // The StatefulSet as it is recreated.
    for template in set["spec"]["volumeClaimTemplates"].as_array_mut().unwrap() {
        template["spec"]["resources"]["requests"]["storage"] = json!("8Gi");
    }
    api.put(SET, set);
    // Only a mounted file system is expanded, so the PVCs of `db-1` keep their capacity.
    for name in ["outrigger-data-db-0", "data-db-0"] {
        assert!(reconcile(&api, &larger).await.growing.is_some(), "{name} is not expanded yet");
        set_capacity(name, "8Gi");
    }
    assert_eq!(reconcile(&api, &larger).await.growing, None);
}

#[tokio::test]
async fn a_corrected_template_recreates_only_unbound_pvcs_that_came_from_it() {
    let mut corrected = template("data", "1Gi");
    corrected["spec"]["storageClassName"] = json!("fast");
    for (phase, is_generated, is_deleted) in
        [("Pending", true, true), ("Pending", false, false), ("Bound", true, false)]
    {
        let api = running();
        edit(&api, "data-db-0", |claim| {
            claim["status"]["phase"] = json!(phase);
            if !is_generated {
                claim["metadata"]["labels"].as_object_mut().unwrap().remove(build::CLAIM_SPEC_LABEL);
            }
        });
        reconcile(&api, &json!({"volumeClaimTemplates": [corrected]})).await;
        assert_eq!(claim(&api, "data-db-0").is_null(), is_deleted, "{phase} {is_generated}");
        assert!(api.get(SET).is_none());
    }
}

#[tokio::test]
async fn an_existing_pvc_is_adopted_once_a_pod_uses_it_and_a_foreign_stateful_set_is_left_alone() {
    let api = running();
    edit(&api, "data-db-0", |claim| {
        claim["metadata"] = json!({"name": "data-db-0", "labels": {"app": "db"}})
    });
    let own = api.get(SET).unwrap();
    let spec = json!({"selector": {}, "template": {}, "volumeClaimTemplates": [template("data", "1Gi")]});
    api.put(SET, json!({"metadata": {"name": "db", "uid": "2"}, "spec": spec}));
    reconcile(&api, &json!({})).await;
    assert_eq!(api.writes(), 0);
    api.put(SET, own);
    reconcile(&api, &json!({})).await;
    let labels = json!({"app": "db", build::CLUSTER_LABEL: "db", TEMPLATE_LABEL: "data"});
    assert_eq!(claim(&api, "data-db-0")["metadata"]["labels"], labels);
}

#[tokio::test]
async fn labelled_pvcs_under_a_foreign_stateful_set_are_neither_owned_nor_resized() {
    let api = running();
    api.put(SET, json!({"metadata": {"name": "db", "uid": "2"}}));
    reconcile(&api, &json!({"deletionPolicy": "Delete", "volumeClaimTemplates": [template("data", "8Gi")]}))
        .await;
    assert_eq!(api.writes(), 0);
}

#[tokio::test]
async fn learners_do_not_mount_the_sidecar_pvcs_of_a_cluster_with_their_name() {
    let (api, name) = (running(), "outrigger-data-db-learners-0");
    api.put(
        &format!("{CLAIMS}/{name}"),
        json!({"metadata": {"name": name, "labels": {build::CLUSTER_LABEL: "db-learners"}}}),
    );
    let wanted = validate(&cluster(&json!({"learners": 1}))).unwrap().of_pool(Pool::Learners);
    let mut observed = Observed::default();
    storage::complete(&api.client(), &wanted, &mut observed).await.unwrap();
    assert!(observed.blocks_set(&wanted));
}

#[tokio::test]
async fn a_pvc_of_another_cluster_is_a_name_conflict() {
    let api = running();
    edit(&api, "data-db-0", |claim| claim["metadata"]["labels"][build::CLUSTER_LABEL] = json!("other"));
    let conflict = Obstacle::NameConflict("PersistentVolumeClaim shop/data-db-0".to_owned());
    assert_eq!(reconcile(&api, &json!({})).await.obstacles, [conflict]);
    let wanted = validate(&cluster(&json!({}))).unwrap();
    assert!(observed(&api, &wanted).await.blocks_set(&wanted));
    assert_eq!(api.writes(), 0);
}

#[tokio::test]
async fn a_template_is_removed_only_without_pods_and_its_pvcs_stay() {
    let (api, removed) = (running(), json!({"volumeClaimTemplates": [], "deletionPolicy": "Delete"}));
    assert_eq!(reconcile(&api, &removed).await.obstacles.len(), 1);
    assert!(api.get(SET).is_some());
    api.put(PODS, json!({"metadata": {}, "items": []}));
    reconcile(&api, &removed).await;
    assert!(api.get(SET).is_none());
    assert!(!claim(&api, "data-db-1").is_null() && !is_owned(&api, "data-db-0"));
}

#[tokio::test]
async fn the_stateful_set_gets_a_new_class_only_if_that_exists() {
    let (api, fast) = (running(), json!({"storage": {"storageClassName": "fast", "size": "8Gi"}}));
    reconcile(&api, &fast).await;
    assert_eq!(api.writes(), 0);
    api.put("/apis/storage.k8s.io/v1/storageclasses/fast", json!({"metadata": {}, "provisioner": "test"}));
    reconcile(&api, &fast).await;
    assert!(api.get(SET).is_none());
    assert_eq!(api.writes(), 1, "the old volumes are neither resized nor deleted here");
}

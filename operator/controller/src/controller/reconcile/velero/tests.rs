use std::collections::BTreeMap;

use outrigger_kube::FakeApi;
use outrigger_resources::cluster::build::labels_of;
use outrigger_resources::cluster::ids::ClusterName;
use outrigger_resources::cluster::validate::validate;

use super::*;
use crate::controller::observed::observe::Observed;

const ID: &str = "00000000000000c1";
const MAP: &str = "/api/v1/namespaces/shop/configmaps/orders-client";
const CLAIM: &str = "/api/v1/namespaces/shop/persistentvolumeclaims/outrigger-data-orders-0";
const POD: &str = "/api/v1/namespaces/shop/pods/orders-0";

fn api() -> FakeApi {
    let api = FakeApi::default();
    api.put(CLAIM, json!({"metadata": {"name": "outrigger-data-orders-0"}}));
    api.put(POD, json!({"metadata": {"name": "orders-0", "annotations": {EXCLUDES_ANNOTATION: "cache"}}}));
    api
}

fn config_map() -> Value {
    json!({"metadata": {"name": "orders-client", "labels": labels_of(&ClusterName("orders".to_owned()))}})
}

async fn reconcile(api: &FakeApi, status: &Value, record: &mut Record) -> Vec<(PodId, ClusterId)> {
    let metadata = json!({"name": "orders", "namespace": "shop", "uid": "u"});
    let live: RaftCluster =
        serde_json::from_value(json!({"metadata": metadata, "spec": {}, "status": status})).unwrap();
    let main = Observed {
        claims: [(PodId::main(0), serde_json::from_value(api.get(CLAIM).unwrap()).unwrap())].into(),
        pods: [(PodId::main(0), serde_json::from_value(api.get(POD).unwrap()).unwrap())].into(),
        ..Observed::default()
    };
    let objects = Objects { main, others: BTreeMap::new() };
    let velero = Velero { client: &api.client(), live: &live, wanted: &validate(&live).unwrap() };
    velero.reconcile(&objects, record).await.unwrap()
}

#[tokio::test]
async fn a_volume_is_excluded_only_once_the_config_map_names_its_cluster() {
    let (api, mut record) = (api(), Record::default());
    let latched = |id: &str| json!({"clusterID": id, "founding": {"state": "Latched", "clusterID": id}});
    let metadata = |path: &str| api.get(path).unwrap()["metadata"].take();
    reconcile(&api, &latched(ID), &mut record).await;
    assert_eq!(api.writes(), 0, "there is no ConfigMap");

    api.put(MAP, config_map());
    for _ in 0..2 {
        reconcile(&api, &latched(ID), &mut record).await;
    }
    assert_eq!(api.writes(), 3);
    assert_eq!(metadata(MAP)["annotations"][CLUSTER_ANNOTATION], ID);
    assert_eq!(metadata(CLAIM)["labels"]["velero.io/exclude-from-backup"], "true");
    assert_eq!(metadata(POD)["annotations"][EXCLUDES_ANNOTATION], "cache,outrigger-data");

    reconcile(&api, &latched("00000000000000c2"), &mut record).await;
    assert_eq!(metadata(MAP)["annotations"][CLUSTER_ANNOTATION], "00000000000000c2");
}

#[tokio::test]
async fn new_volumes_name_the_old_cluster_only_after_velero_has_restored_it() {
    let deleted = json!([{"apiVersion": "v1", "kind": "RaftCluster", "name": "orders", "uid": "old", "controller": true}]);
    for (is_restored, owners, expected) in
        [(true, json!([]), Some(ID)), (false, json!([]), None), (true, deleted, None)]
    {
        let (api, mut map) = (api(), config_map());
        map["metadata"]["annotations"] = json!({CLUSTER_ANNOTATION: ID});
        map["metadata"]["ownerReferences"] = owners;
        if is_restored {
            map["metadata"]["labels"][RESTORE_LABEL] = json!("shop-1");
        }
        api.put(MAP, map);
        let named = reconcile(&api, &Value::Null, &mut Record::default()).await;
        assert_eq!(named, Vec::from_iter(expected.map(|id| (PodId::main(0), id.parse().unwrap()))));
        assert_eq!(api.get(CLAIM).unwrap()["metadata"]["annotations"][CLUSTER_ANNOTATION].as_str(), expected);
    }
}

//! The client CA lives as long as the data.

use super::*;
use crate::controller::objects::client_ca::warning_after_restore;

const ISSUER: &str = "/api/v1/namespaces/shop/secrets/orders-client-issuer";
const EVENTS: &str = "/apis/events.k8s.io/v1/namespaces/shop/events";

fn with_tls() -> FakeApi {
    let api = api(&json!({"tls": {}}));
    api.create_on_apply();
    api.allow(EVENTS);
    api
}

fn warnings(api: &FakeApi) -> usize {
    api.list(EVENTS).iter().filter(|event| event["reason"] == "ClientCAReplaced").count()
}

#[tokio::test]
async fn the_client_ca_follows_the_deletion_policy() {
    let api = with_tls();
    reconcile(&api).await;
    let first = api.get(ISSUER).unwrap();
    for (policy, is_deleted) in [("Delete", true), ("Retain", false)] {
        let mut cluster = api.get(CLUSTER).unwrap();
        cluster["spec"]["deletionPolicy"] = json!(policy);
        api.put(CLUSTER, cluster);
        reconcile(&api).await;
        let issuer = api.get(ISSUER).unwrap();
        assert_eq!(issuer["metadata"]["ownerReferences"].is_array(), is_deleted, "{policy}");
        assert_eq!(issuer["metadata"]["labels"][build::INSTANCE_LABEL].is_string(), is_deleted, "{policy}");
        assert_eq!(issuer["data"], first["data"]);
        api.remove(&format!("{CORE}/secrets/orders-client-certs"));
        assert_eq!(message(&reconcile(&api).await, "NameConflict"), None);
        assert_eq!(api.get(ISSUER).unwrap(), issuer, "it is not written again");
    }
    assert_eq!(warnings(&api), 0);
}

#[tokio::test]
async fn a_replaced_client_ca_gives_one_warning() {
    let api = with_tls();
    reconcile(&api).await;
    api.remove(ISSUER);
    for _ in 0..2 {
        reconcile(&api).await;
        assert_eq!(warnings(&api), 1);
    }
}

#[tokio::test]
async fn a_restore_warns_unless_the_client_ca_is_older_than_the_cluster() {
    let api = with_tls();
    reconcile(&api).await;
    let mut cluster: RaftCluster = serde_json::from_value(api.get(CLUSTER).unwrap()).unwrap();
    for (created, warns) in [(Timestamp::UNIX_EPOCH, true), (Timestamp::MAX, false)] {
        cluster.metadata.creation_timestamp = Some(Time(created));
        assert_eq!(warning_after_restore(&api.client(), &cluster).await.is_some(), warns);
    }
}

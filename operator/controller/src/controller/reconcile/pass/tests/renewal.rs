//! Peer certificates are renewed even while nothing else may be changed.

use k8s_openapi::ByteString;
use outrigger_resources::certificates::{BUNDLE, Certificates, Subjects, issued, pem, renew};
use outrigger_tls::{Cluster, Material};

use super::*;
use crate::controller::objects::certificates::files;

/// Reconciles a cluster whose certificates have a tenth of their lifetime left, and asserts that the same CA renews them.
async fn assert_renewed(api: &FakeApi) -> RaftClusterStatus {
    let cluster = Cluster { namespace: "shop".into(), name: "orders".into() };
    let pods = ["orders-0", "orders-1", "orders-2"].map(String::from);
    let subjects = Subjects { cluster: &cluster, pods: &pods, zone: "orders-peers.shop.svc.cluster.local" };
    let now = Timestamp::now().as_second();
    let old = renew(&Certificates::default(), subjects, now - LIFETIMES.leaf * 9 / 10, LIFETIMES).unwrap();
    for (name, content) in [("orders-ca", &old.authority), ("orders-peer-tls", &old.members)] {
        let data = content.iter().map(|(file, text)| (file.clone(), json!(ByteString(text.clone().into()))));
        let secret = json!({"metadata": owned(name, "1"), "data": data.collect::<Value>()});
        api.put(&format!("{CORE}/secrets/{name}"), secret);
    }

    let status = reconcile(api).await;

    let secret = api.get(&format!("{CORE}/secrets/orders-peer-tls")).unwrap();
    let new = files(&serde_json::from_value(secret).unwrap());
    assert_eq!(new[BUNDLE], old.members[BUNDLE]);
    for pod in &pods {
        let certificate = Material::read(&pem(&issued(&new, pod).unwrap(), &new[BUNDLE])).unwrap();
        let left = certificate.validity().until - now;
        assert!(left > LIFETIMES.leaf / 2, "the certificate of {pod} expires in {left} s");
    }
    status
}

#[tokio::test]
async fn certificates_are_renewed_while_the_cluster_is_paused() {
    assert_renewed(&api(&json!({"paused": true}))).await;
}

#[tokio::test]
async fn certificates_are_renewed_while_the_spec_is_invalid() {
    let status = assert_renewed(&api(&json!({"replicas": 4}))).await;
    assert!(message(&status, "Stalled").unwrap().contains("nothing is changed"), "{status:?}");
}

#[tokio::test]
async fn certificates_are_renewed_while_status_founding_is_invalid() {
    let api = api(&json!({}));
    let mut cluster = api.get(CLUSTER).unwrap();
    cluster["status"]["founding"] = json!({"state": "Latched"});
    api.put(CLUSTER, cluster);
    assert_eq!(reason(&assert_renewed(&api).await, "Stalled"), "RegisterInvalid");
}

use outrigger_kube::FakeApi;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::*;

const CLUSTER: &str = "/apis/outrigger.dev/v1alpha1/namespaces/shop/raftclusters/orders";
const FIRST: &str = "/apis/coordination.k8s.io/v1/namespaces/first/leases/outrigger";

fn owners(api: &FakeApi, namespace: &str) -> Owners {
    let text = str::to_owned;
    let election = Election {
        namespace: text(namespace),
        lease: text("outrigger"),
        identity: text("pod"),
        watches: vec![],
    };
    Owners::new(api.client(), Some(&election))
}

/// Has a release look at the cluster once; returns whether it looks after it.
async fn looks(api: &FakeApi, owners: &Owners, rivals: &mut Rivals) -> bool {
    let live = serde_json::from_value(api.get(CLUSTER).unwrap()).unwrap();
    owners.admit(live, rivals).await.unwrap().is_some()
}

fn operator(api: &FakeApi) -> Value {
    api.get(CLUSTER).unwrap()["status"]["operator"].clone()
}

fn conflict(api: &FakeApi) -> Option<String> {
    let conditions = api.get(CLUSTER).unwrap()["status"]["conditions"].clone();
    let found = conditions.as_array()?.iter().find(|found| found["type"] == "OperatorConflict")?;
    found["message"].as_str().map(str::to_owned)
}

/// Changes the first release's Lease, as a renewal does.
fn renew(api: &FakeApi, count: u32, watches: Option<&str>) {
    let annotations = watches.map(|watches| json!({WATCHES_ANNOTATION: watches}));
    let spec = json!({"holderIdentity": "pod", "leaseTransitions": count});
    api.put(FIRST, json!({"metadata": {"name": "outrigger", "annotations": annotations}, "spec": spec}));
}

/// A cluster that the first release looks after.
async fn taken(watches: Option<&str>) -> FakeApi {
    let api = FakeApi::default();
    api.put(
        CLUSTER,
        json!({"apiVersion": "outrigger.dev/v1alpha1", "kind": "RaftCluster",
        "metadata": {"name": "orders", "namespace": "shop"}, "spec": {}}),
    );
    renew(&api, 0, watches);
    assert!(looks(&api, &owners(&api, "first"), &mut Rivals::default()).await);
    assert_eq!(operator(&api), "first/outrigger");
    api
}

#[tokio::test(start_paused = true)]
async fn a_second_release_keeps_away_from_the_clusters_of_the_first_and_says_so_once() {
    let api = taken(None).await;
    let (first, second) = (owners(&api, "first"), owners(&api, "second"));
    let (mut of_first, mut of_second) = (Rivals::default(), Rivals::default());
    let before = api.writes();
    for count in 1..50 {
        renew(&api, count, None);
        assert!(looks(&api, &first, &mut of_first).await);
        assert!(!looks(&api, &second, &mut of_second).await, "{count}");
        sleep(Duration::from_secs(10)).await;
    }
    assert_eq!(api.writes(), before + 1, "the condition");
    let said = conflict(&api).unwrap();
    assert!(said.contains("second/outrigger") && said.contains("first/outrigger manages it"), "{said}");
    assert_eq!(operator(&api), "first/outrigger");
    // The second one is uninstalled.
    for _ in 0..12 {
        assert!(looks(&api, &first, &mut of_first).await);
        sleep(Duration::from_secs(60)).await;
    }
    assert_eq!(conflict(&api), None);
}

#[tokio::test(start_paused = true)]
async fn a_release_that_was_uninstalled_blocks_nobody_for_ever() {
    for (deleted, after) in [(false, GONE_AFTER), (true, GONE_WITHOUT_LEASE_AFTER)] {
        let api = taken(None).await;
        let (second, mut rivals) = (owners(&api, "second"), Rivals::default());
        if deleted {
            api.remove(FIRST);
        }
        let began = Instant::now();
        while !looks(&api, &second, &mut rivals).await {
            sleep(Duration::from_secs(1)).await;
        }
        let took = began.elapsed();
        assert!(took >= after && took <= after + LOOK_EVERY, "{took:?}");
        assert_eq!((operator(&api), conflict(&api)), (json!("second/outrigger"), None));
        assert!(!looks(&api, &owners(&api, "first"), &mut Rivals::default()).await, "should it come back");
    }
}

#[tokio::test(start_paused = true)]
async fn a_release_that_no_longer_watches_the_namespace_lets_go_of_it() {
    for (watches, wanted) in [("billing,shop", false), ("billing", true)] {
        let api = taken(Some(watches)).await;
        assert_eq!(looks(&api, &owners(&api, "second"), &mut Rivals::default()).await, wanted, "{watches}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_release_whose_lease_cannot_be_read_counts_as_alive() {
    let api = taken(None).await;
    api.refuse(FIRST, 403);
    let (second, mut rivals) = (owners(&api, "second"), Rivals::default());
    for _ in 0..5 {
        assert!(!looks(&api, &second, &mut rivals).await);
        sleep(GONE_AFTER).await;
    }
}

use axum::http::Request;
use kube::client::Body;
use outrigger_kube::FakeApi;
use outrigger_resources::crd::{AccessScope, Phase};
use serde_json::json;
use tokio::time::sleep;

use super::*;

const LEASE: &str = "/apis/coordination.k8s.io/v1/namespaces/system/leases/outrigger";

#[test]
fn namespaces_share_the_work() {
    assert_eq!([0, 1, 2, 5, 17, 100_000].map(concurrency), [16, 16, 8, 3, 1, 1]);
}

fn options() -> Options {
    Options {
        namespaces: Vec::new(),
        settings: Settings {
            sidecar_image: "outrigger".into(),
            cluster_domain: "cluster.local".into(),
            operator_namespace: "system".into(),
            user_ids: true,
            network_policies: true,
            default_access: AccessScope::Namespace,
        },
        lifetimes: Lifetimes { authority: 3600, leaf: 600, overlap: 60 },
        rolls_at_once: NonZeroU16::MIN,
        http: SocketAddr::from(([127, 0, 0, 1], 0)),
        election: Some(Election {
            namespace: "system".into(),
            lease: "outrigger".into(),
            identity: "a".into(),
            watches: Vec::new(),
        }),
    }
}

/// A client whose requests show in the metrics.
fn counted(client: Client, metrics: Arc<Metrics>) -> Client {
    let service = tower::service_fn(move |request: Request<Body>| {
        metrics.called(&request);
        let client = client.clone();
        async move { client.send(request).await }
    });
    Client::new(service, "default")
}

async fn until_exported(metrics: &Metrics, text: &str) {
    while !metrics.text().contains(text) {
        sleep(Duration::from_secs(1)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_operator_that_loses_the_lease_is_idle_until_it_leads_again() {
    let (api, options, metrics) = (FakeApi::default(), options(), Arc::new(Metrics::default()));
    // The leader keeps retrying this request.
    api.refuse("/apis/outrigger.dev/v1alpha1/raftclusters", 500);
    let (terminate, stop) = watch::channel(false);
    let client = counted(api.client(), Arc::clone(&metrics));
    let router = Router::of_client(&client);
    let operator = Operator {
        client,
        options: &options,
        metrics: Arc::clone(&metrics),
        router,
        stop,
        started: Instant::now(),
    };
    let running = campaign(operator, api.client(), options.election.as_ref().unwrap());
    let scenario = async {
        until_exported(&metrics, "verb=\"read\"").await;
        metrics.moved(None, Some(Phase::Healthy));
        let spec = json!({"holderIdentity": "b", "leaseDurationSeconds": 60});
        api.put(LEASE, json!({"metadata": {"name": "outrigger"}, "spec": spec}));
        until_exported(&metrics, "\noutrigger_operator_leading 0").await;
        let standby = metrics.text();
        assert!(!standby.contains("Healthy"), "{standby}");
        sleep(Duration::from_secs(45)).await;
        assert_eq!(metrics.text(), standby, "a standby does not reconcile");
        until_exported(&metrics, "\noutrigger_operator_leading 1").await;
        assert_eq!(api.get(LEASE).unwrap()["spec"]["holderIdentity"], "a");
        terminate.send(true).unwrap();
    };
    let both = futures::future::join(running, scenario);
    let (ended, ()) = timeout(Duration::from_secs(600), both).await.unwrap();
    ended.unwrap();
    assert!(api.get(LEASE).unwrap()["spec"]["holderIdentity"].is_null());
}

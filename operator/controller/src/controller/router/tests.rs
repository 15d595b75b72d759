//! The router against a fake API server. No member runs, so the tests of the labeler supply its reports.

mod labeling;

use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use axum::http::{Method, Request, Response};
use kube::client::Body;
use outrigger_kube::FakeApi;
use outrigger_resources::certificates::{Certificates, Subjects, issued, pem, renew};
use outrigger_resources::cluster::leader_service::reports::Leader;
use outrigger_tls::{Cluster, Ends, Material};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::time::{sleep, timeout};

use super::*;
use crate::controller::leader::leadership::Election;

const CLUSTERS: &str = "/apis/outrigger.dev/v1alpha1/namespaces/shop/raftclusters";
const PODS: &str = "/api/v1/namespaces/shop/pods";
/// How long the fake API server takes for a request.
const ROUND_TRIP: Duration = Duration::from_millis(10);

/// A fake API server with the RaftCluster `pg`, whose lists show the present objects and whose watches stay silent.
#[derive(Clone, Default)]
struct Server {
    api: FakeApi,
    requests: Arc<AtomicUsize>,
}

impl Server {
    fn new() -> Self {
        let server = Self::default();
        server.api.put(&format!("{CLUSTERS}/pg"), cluster("pg", "leader"));
        server
    }

    /// A client whose requests each take `delay`.
    fn client(&self, delay: Duration) -> Client {
        let server = self.clone();
        let service = tower::service_fn(move |request: Request<Body>| {
            let server = server.clone();
            async move {
                server.requests.fetch_add(1, Ordering::Relaxed);
                sleep(delay).await;
                server.respond(request).await
            }
        });
        Client::new(service, "default")
    }

    async fn respond(&self, request: Request<Body>) -> Result<Response<Body>, kube::Error> {
        let (path, query) = (request.uri().path().to_owned(), request.uri().query().unwrap_or_default());
        if query.contains("watch=true") {
            return std::future::pending().await;
        }
        if request.method() != Method::GET || ![CLUSTERS, PODS].contains(&path.as_str()) {
            return self.api.client().send(request).await;
        }
        let mut items = self.api.list(&path);
        let is_learner = |item: &Value| item["metadata"]["labels"][LEARNER_LABEL].is_string();
        items.retain(|item| is_learner(item) == query.contains("learner-of"));
        let list = json!({"metadata": {"resourceVersion": "1"}, "items": items});
        Ok(Response::new(Body::from(list.to_string().into_bytes())))
    }
}

fn cluster(name: &str, key: &str) -> Value {
    json!({
        "apiVersion": "outrigger.dev/v1alpha1", "kind": "RaftCluster", "spec": {},
        "metadata": {"name": name, "namespace": "shop", "uid": "1"},
        "status": {
            "founding": {"state": "Latched", "clusterID": "000000000000000a"},
            "leaderService": {"name": "primary", "key": key}, "operator": "system/outrigger",
        },
    })
}

fn target(cluster: Value) -> Target {
    Target::of(&serde_json::from_value(cluster).unwrap()).unwrap()
}

async fn until(condition: impl Fn() -> bool) {
    let polling = async {
        while !condition() {
            sleep(Duration::from_millis(1)).await;
        }
    };
    timeout(Duration::from_secs(60), polling).await.unwrap();
}

#[test]
fn the_source_hash_is_stable_and_depends_on_the_cluster_id_and_the_key() {
    let source = target(cluster("pg", "leader")).source();
    assert_eq!(source.0, 0x1541_deb4_06ae_44c9);
    assert_ne!(target(cluster("pg", "other")).source(), source);
    let mut recovered = cluster("pg", "leader");
    recovered["status"]["founding"]["clusterID"] = json!("000000000000000b");
    assert_ne!(target(recovered).source(), source);
}

#[tokio::test(start_paused = true)]
async fn a_replica_routes_the_clusters_of_its_release_once_it_is_ready() {
    let server = Server::new();
    let mut foreign = cluster("foreign", "leader");
    foreign["status"]["operator"] = json!("other/outrigger");
    server.api.put(&format!("{CLUSTERS}/foreign"), foreign.clone());
    let mut unreadable = cluster("unreadable", "leader");
    (unreadable["spec"], unreadable["status"]["founding"]) = (json!(7), json!({"state": "Future"}));
    server.api.put(&format!("{CLUSTERS}/unreadable"), unreadable);
    let deleted =
        ["/api/v1/namespaces/gone/pods", "/apis/outrigger.dev/v1alpha1/namespaces/gone/raftclusters"];
    deleted.iter().for_each(|path| server.api.refuse(path, 500));

    let client = server.client(ROUND_TRIP);
    let election = Election {
        namespace: "system".into(),
        lease: "outrigger".into(),
        identity: "b".into(),
        watches: vec![],
    };
    let (same, owners) = (client.clone(), Owners::new(client.clone(), Some(&election)));
    let router = Router::new(
        client,
        LabelClient::new(move || Ok(same.clone())).unwrap(),
        owners,
        Lifetimes::default(),
    );
    let scenario = async {
        // The cluster has no pods, so no voter confirms a leader.
        until(|| router.status(&target(cluster("pg", "leader"))).leader == Leader::Unconfirmed).await;
        assert!(!router.is_ready(), "one namespace has not been listed");
        deleted.iter().for_each(|path| server.api.refuse(path, 403));
        until(|| router.is_ready()).await;
        for unrouted in [foreign, cluster("pg", "edited")] {
            assert_eq!(router.status(&target(unrouted)).leader, Leader::Pending);
        }
    };
    tokio::select! {
        () = router.run(&[Some("shop"), Some("gone")]) => panic!("the router has ended"),
        () = scenario => {}
    }
}

#[tokio::test]
async fn members_accept_the_routers_certificate_and_no_secret_is_written() {
    let (server, pods) = (Server::new(), ["pg-0".to_owned()]);
    let subjects = Subjects {
        cluster: &Cluster { namespace: "shop".into(), name: "pg".into() },
        pods: &pods,
        zone: "pg",
    };
    let now = k8s_openapi::jiff::Timestamp::now().as_second();
    let made = renew(&Certificates::default(), subjects, now, Lifetimes::default()).unwrap();
    let data = made.authority.iter().map(|(file, text)| (file, k8s_openapi::ByteString(text.clone().into())));
    let owner =
        json!({"apiVersion": "outrigger.dev/v1alpha1", "kind": "RaftCluster", "name": "pg", "uid": "1"});
    let data = std::collections::BTreeMap::from_iter(data);
    let secret = json!({"metadata": {"ownerReferences": [owner]}, "data": data});
    server.api.put("/api/v1/namespaces/shop/secrets/pg-ca", secret);

    let own = pem(&issued(&made.members, "pg-0").unwrap(), &made.members["ca.crt"]);
    let member = Ends::new(Arc::new(Material::read(&own).unwrap())).unwrap();
    let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = socket.local_addr().unwrap().to_string();

    let (router, target) = (Router::of_client(&server.api.client()), target(cluster("pg", "leader")));
    let voter = outrigger_resources::admin_client::Callee { pod: "pg-0".into(), address };
    let _route = route::Route::start(Arc::clone(&router.shared), target, vec![voter]);
    let (connection, _) = timeout(Duration::from_secs(60), socket.accept()).await.unwrap().unwrap();
    assert_eq!(member.accept(connection).await.unwrap().1.to_string(), "outrigger://shop/pg/operator");
    assert_eq!(server.api.writes(), 0);
}

//! Enforced NetworkPolicies: who reaches which port under each scope, and a cluster in a namespace that denies all other traffic.

pub(super) mod probe;

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use outrigger_resources::cluster::build::{CLIENT_PORT, HTTP_PORT, JOB_LABEL, PEER_PORT};
use outrigger_tests::wait;
use serde_json::{Value, json};

use self::probe::{Client, Servers};
use super::learners::endpoints_are;
use super::recover::{contents, ensure_replaced, etcdctl};
use crate::kubectl::Kubectl;
use crate::subject::{CHANGE, Subject, condition};
use crate::{Outcome, World, policy, seen, store};

const GUIDE: &str = "docs/operating/security.md";
const VOTERS: [&str; 3] = ["orders-0", "orders-1", "orders-2"];
const LEARNER: &str = "orders-learners-0";
/// An application port that the pod declares.
const DECLARED: u16 = 8080;
/// An application port that only a range of the policy covers.
const UNDECLARED: u16 = 9090;

const ALL: &[u16] = &[CLIENT_PORT, PEER_PORT, HTTP_PORT, DECLARED, UNDECLARED];
const ADMITTED: &[u16] = &[CLIENT_PORT, HTTP_PORT, DECLARED, UNDECLARED];
const REFUSED: &[u16] = &[HTTP_PORT, DECLARED, UNDECLARED];

/// The pods that try to connect.
#[derive(Clone, Copy)]
struct Clients<'a> {
    voter: Client<'a>,
    learner: Client<'a>,
    /// In the cluster's namespace.
    neighbor: Client<'a>,
    /// In the store's namespace, and selected by `spec.access.from`.
    partner: Client<'a>,
    /// In the store's namespace.
    stranger: Client<'a>,
    /// In the namespace that the guide admits to the metrics.
    scraper: Client<'a>,
}

pub(crate) async fn run(world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    let [other, monitoring] = ["other", "monitoring"].map(|name| kubectl.sibling(name));
    tokio::try_join!(other.reset_namespace(), monitoring.reset_namespace())?;
    let clients = Clients {
        voter: Client { kubectl, pod: VOTERS[0] },
        learner: Client { kubectl, pod: LEARNER },
        neighbor: Client { kubectl, pod: "private-0" },
        partner: Client { kubectl: &other, pod: "partner" },
        stranger: Client { kubectl: &other, pod: "stranger" },
        scraper: Client { kubectl: &monitoring, pod: "scraper" },
    };
    let spec = json!({
        "learners": 1, "template": template(), "backup": {"to": store::target(&other, "store-keys")},
        // With these the operator also needs the HTTP port and a watch on the peer port.
        "sidecar": {"gatesReadiness": false}, "leaderService": {"key": "primary"},
        "onRestore": {"keepAllKeys": true},
    });
    let private = json!({"replicas": 1, "access": null, "template": template()});
    let (orders, ..) = tokio::try_join!(
        Subject::create(kubectl, "orders", &spec),
        Subject::create(kubectl, "private", &private),
        store::start(&other),
        try_join_all([clients.partner, clients.stranger, clients.scraper].map(Client::start)),
    )?;
    store::share(&other, kubectl).await?;

    scopes(&orders, clients).await?;
    not_enforced(&orders, clients).await?;
    deny_ingress(&orders, clients).await?;
    deny_egress(&orders, clients).await?;
    back_up_and_recover(world, &orders, clients).await?;
    Ok(Outcome::default())
}

fn template() -> Value {
    let command = format!("/busybox httpd -p {UNDECLARED} && exec /busybox httpd -f -p {DECLARED}");
    json!({"spec": {"containers": [{
        "name": "app", "image": "localhost/outrigger-test/etcdctl:1", "imagePullPolicy": "Never",
        "command": ["/busybox", "sh", "-c", command], "ports": [{"containerPort": DECLARED}],
    }]}})
}

/// The voters and the learner. They are on all nodes, so each client crosses a bridge and a route.
async fn members(orders: &Subject) -> Result<Servers> {
    Servers::find(&orders.kubectl, &[&VOTERS[..], &[LEARNER]].concat(), ALL).await
}

async fn set_scope(orders: &Subject, scope: &str, from: Option<Client<'_>>) -> Result<()> {
    let from = from.map(|client| {
        let namespace = json!({"matchLabels": {"kubernetes.io/metadata.name": client.kubectl.namespace()}});
        json!([{"namespaceSelector": namespace, "podSelector": {"matchLabels": {"app": client.pod}}}])
    });
    orders.patch(&json!({"access": {"scope": scope, "from": from}})).await
}

async fn reports_open_access(orders: &Subject, expected: bool) -> Result<()> {
    let status = orders.until("the condition OpenAccess", |status| {
        let found = condition(status, "OpenAccess");
        ensure!(found.as_ref().is_some_and(|(holds, _)| *holds == expected), "{found:?}");
        Ok(())
    });
    status.await.map(drop)
}

async fn scopes(orders: &Subject, clients: Clients<'_>) -> Result<()> {
    let Clients { voter, learner, neighbor, partner, stranger, .. } = clients;
    let members = members(orders).await?;
    set_scope(orders, "Namespace", None).await?;
    members.admit(&[(neighbor, ADMITTED), (partner, REFUSED)]).await?;
    reports_open_access(orders, false).await?;
    seen("Namespace: other namespaces reach the application and the metrics, but not the client port");

    set_scope(orders, "Peers", Some(partner)).await?;
    members
        .admit(&[(voter, ALL), (learner, ALL), (partner, ADMITTED), (neighbor, REFUSED), (stranger, REFUSED)])
        .await?;
    seen("Peers: only voters, learners and the pods in `from` reach the client port");

    set_scope(orders, "Open", None).await?;
    members.admit(&[(neighbor, ADMITTED), (stranger, ADMITTED)]).await?;
    reports_open_access(orders, true).await?;
    seen("Open: only the peer port is closed, also to another cluster's member");

    let private = Servers::find(&orders.kubectl, &[neighbor.pod], ALL).await?;
    private.admit(&[(voter, REFUSED), (stranger, REFUSED)]).await?;
    etcdctl(&orders.kubectl, neighbor.pod, &["put", "key", "1"]).await?;
    seen("without spec.access, only the pod's own application reaches the client port");
    Ok(())
}

/// The test cluster's nodes ignore the policies that have this label.
async fn not_enforced(orders: &Subject, clients: Clients<'_>) -> Result<()> {
    let Clients { neighbor, stranger, .. } = clients;
    let (kubectl, members) = (&orders.kubectl, members(orders).await?);
    set_scope(orders, "Namespace", None).await?;
    members.admit(&[(stranger, REFUSED)]).await?;
    reports_open_access(orders, false).await?;
    kubectl.run(&["label", "networkpolicies", "--all", "test.outrigger.dev/ignored=true"]).await?;
    members.admit(&[(stranger, ALL)]).await?;
    let message = orders.told("OpenAccess").await?;
    ensure!(message.contains("does not enforce NetworkPolicies"), "{message}");
    let private = Servers::find(kubectl, &[neighbor.pod], ALL).await?;
    private.admit(&[(stranger, &[PEER_PORT, HTTP_PORT, DECLARED, UNDECLARED])]).await?;
    reports_open_access(&Subject { kubectl: kubectl.clone(), name: "private".to_owned() }, false).await?;
    kubectl.run(&["label", "networkpolicies", "--all", "test.outrigger.dev/ignored-"]).await?;
    reports_open_access(orders, false).await?;
    set_scope(orders, "Open", None).await?;
    reports_open_access(orders, true).await?;
    seen("where policies are not enforced, Namespace reports OpenAccess and Pod stays closed");
    Ok(())
}

async fn deny_ingress(orders: &Subject, clients: Clients<'_>) -> Result<()> {
    let Clients { neighbor, partner, stranger, scraper, .. } = clients;
    let members = members(orders).await?;
    policy::apply(&orders.kubectl, "default-deny", &json!({"podSelector": {}, "policyTypes": ["Ingress"]}))
        .await?;
    members.admit(&[(neighbor, &[]), (partner, &[]), (scraper, &[])]).await?;
    reports_open_access(orders, false).await?;
    set_scope(orders, "Namespace", Some(partner)).await?;
    members.admit(&[(neighbor, &[CLIENT_PORT]), (partner, &[CLIENT_PORT]), (stranger, &[])]).await?;
    seen("default-deny ingress: Open admits nobody, and Namespace opens only the client port");
    Ok(())
}

/// Denies all egress too, and applies the guide's policies.
async fn deny_egress(orders: &Subject, clients: Clients<'_>) -> Result<()> {
    let Clients { voter, learner, scraper, .. } = clients;
    let guide = tokio::fs::read_to_string(GUIDE).await?;
    let policies = guide
        .split("```")
        .find_map(|block| block.strip_prefix("yaml").filter(|yaml| yaml.contains("kind: NetworkPolicy")));
    let policies = policies
        .with_context(|| format!("{GUIDE} has no NetworkPolicy"))?
        .replace("name: monitoring", &format!("name: {}", scraper.kubectl.namespace()))
        .replace("port: 443", &format!("port: {}", store::PORT));
    orders.kubectl.apply(&policies).await?;
    policy::apply(
        &orders.kubectl,
        "default-deny",
        &json!({"podSelector": {}, "policyTypes": ["Ingress", "Egress"]}),
    )
    .await?;
    let peers = Servers::find(&orders.kubectl, &VOTERS[1..], ALL).await?;
    peers.admit(&[(voter, &[PEER_PORT]), (learner, &[PEER_PORT])]).await?;
    seen("default-deny egress, with the guide's policies: members reach only each other's peer port");
    Ok(())
}

/// A recovery replaces every pod, so no connection from before the policies is left.
async fn back_up_and_recover(world: &World, orders: &Subject, clients: Clients<'_>) -> Result<()> {
    let (kubectl, Clients { neighbor, partner, stranger, scraper, .. }) = (&orders.kubectl, clients);
    etcdctl(kubectl, LEARNER, &["put", "primary", VOTERS[1]]).await?;
    let (old, before) = (orders.status().await?, contents(kubectl, LEARNER, &[]).await?);
    with_late_policy(world, orders, stranger, &["backup", "orders", "--name", "good", "--wait"]).await?;
    let failures = kubectl.run(&["get", "job/good-save", "-o", "jsonpath={.status.failed}"]).await?;
    ensure!(failures.is_empty(), "{failures} pods of the backup failed");
    seen("a backup's first pod succeeds, although the store admits it late");

    etcdctl(kubectl, LEARNER, &["put", "primary", VOTERS[2]]).await?;
    with_late_policy(world, orders, stranger, &["recover", "orders", "--from-backup", "good", "--yes"])
        .await?;
    let new = orders.ready().await?;
    ensure_replaced(&old, &new)?;
    ensure!((new.voters, new.ready_learners) == (3, Some(1)), "{new:?}");
    ensure!(contents(kubectl, LEARNER, &[]).await?.keys == before.keys, "the keys differ from the backup's");
    endpoints_are(kubectl, "orders-client", &VOTERS).await?;
    endpoints_are(kubectl, "orders-leader", &[VOTERS[1]]).await?;
    seen("a recovery bootstraps the voters and the learner again, and the operator labels their pods");

    let members = members(orders).await?;
    members
        .admit(&[(partner, &[CLIENT_PORT]), (scraper, &[HTTP_PORT]), (neighbor, &[]), (stranger, &[])])
        .await?;
    for service in ["orders-client", "orders-read"] {
        let endpoint = format!("--endpoints=http://{service}.{}.svc:{CLIENT_PORT}", kubectl.namespace());
        ensure!(
            contents(partner.kubectl, partner.pod, &[&endpoint]).await?.keys == before.keys,
            "{service} has other keys"
        );
    }
    for ip in &members.ips {
        let metrics = scraper.busybox(&["wget", "-qO-", &format!("http://{ip}:{HTTP_PORT}/metrics")]).await?;
        ensure!(metrics.contains("\noutrigger_"), "{ip} has the metrics {metrics:?}");
    }
    seen("the admitted client reads through both Services, and only Prometheus' namespace gets the metrics");
    Ok(())
}

/// Runs the plugin. The store, in the namespace of `stranger`, admits Jobs only once one is running, as a slow network plugin would.
async fn with_late_policy(
    world: &World,
    orders: &Subject,
    stranger: Client<'_>,
    command: &[&str],
) -> Result<()> {
    let store = Servers::find(stranger.kubectl, &["store"], &[store::PORT]).await?;
    let admit = async |labels: Value| {
        let from = json!([{"namespaceSelector": {}, "podSelector": {"matchLabels": labels}}]);
        let spec = json!({"podSelector": {"matchLabels": {"app": "store"}}, "ingress": [{"from": from}]});
        policy::apply(stranger.kubectl, "store", &spec).await
    };
    // The stranger is admitted instead of the Jobs, which shows when the change is enforced.
    admit(json!({"app": stranger.pod})).await?;
    store.admit(&[(stranger, &[store::PORT])]).await?;
    let admit_jobs = async {
        let running = ["get", "pods", "-l", JOB_LABEL, "--field-selector=status.phase=Running", "-o", "name"];
        wait::until_ok("a running Job", CHANGE, async || {
            ensure!(!orders.kubectl.run(&running).await?.is_empty(), "there is none");
            anyhow::Ok(())
        })
        .await?;
        admit(json!({JOB_LABEL: orders.name})).await
    };
    tokio::try_join!(world.plugin(&orders.kubectl, command), admit_jobs).map(drop)
}

//! Secures a running plaintext cluster under load, by the steps in `docs/operating/security.md`.

use std::io::ErrorKind;
use std::time::Duration;

use anyhow::{Result, ensure};
use outrigger_tests::wait;
use outrigger_tls::{Connector, KeyPairPem, PemFile, ServerTrust};
use serde_json::{Value, json};
use tokio::net::TcpStream;

use crate::kubectl::Kubectl;
use crate::relay::Relay;
use crate::subject::{Subject, condition};
use crate::user::{User, start_client};
use crate::writer::Writer;
use crate::{Outcome, World, policy, seen, store};

/// Covers the start of a pod and one reconcile.
const WITHIN: Duration = Duration::from_secs(60);
const MEMBER: &str = "orders-0";
/// A user that etcdctl creates before auth is enabled.
const ADMIN: &str = "--user=admin:admin-password";
pub(super) const NO_CREDENTIALS: &str = "user name is empty";
pub(super) const DENIED: &str = "permission denied";
pub(super) const WRONG_PASSWORD: &str = "authentication failed";

pub(crate) async fn run(world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    let backup = json!({"backup": {"to": store::target(kubectl, "store-keys")}});
    let (orders, ()) = tokio::try_join!(Subject::create(kubectl, "orders", &backup), store::start(kubectl))?;
    orders.told("OpenAccess").await?;
    succeeds(kubectl, MEMBER, &["user", "add", "admin", "--new-user-password=admin-password"]).await?;
    succeeds(kubectl, MEMBER, &["user", "grant-role", "admin", "root"]).await?;
    let relay = Relay::start(orders.service().await?).await?;
    let writer = Writer::start(relay.address)?;

    migrate(&orders, &relay).await?;
    let before = writer.acknowledged();
    permissions(&orders).await?;
    rotation(&orders).await?;
    succeeds(kubectl, MEMBER, &[ADMIN, "auth", "disable"]).await?;
    orders.was_told("AuthReenabled").await?;
    fails(kubectl, "stranger", &["get", "/reports/a"], NO_CREDENTIALS).await?;
    seen("etcdctl auth disable is undone, with an Event");
    let output = world.plugin(kubectl, &["backup", "orders", "--name", "secured", "--wait"]).await?;
    ensure!(output.contains("secured complete"), "{output}");
    seen("a backup needs no user");
    ensure!(writer.acknowledged() > before, "nothing was written after auth was enabled");
    let proof = writer.finish().await?;

    tokio::try_join!(close_port(&orders), example(kubectl))?;
    Ok(Outcome::of(proof))
}

pub(super) fn read_write(prefix: &str) -> Value {
    json!([{"access": "ReadWrite", "prefix": prefix}])
}

/// Goes from plaintext through `Permissive` to `Required` with auth. The load moves to a client certificate on the way.
async fn migrate(orders: &Subject, relay: &Relay) -> Result<()> {
    let [load, reports, admin] = ["load", "reports", "admin"].map(|name| User { cluster: orders, name });
    load.apply(json!({"authentication": "Certificate", "permissions": read_write("run/")})).await?;
    load.until("CertificatesNotAccepted").await?;
    orders.patch(&json!({"tls": {"mode": "Permissive"}})).await?;
    reports.apply(json!({"permissions": read_write("/reports/")})).await?;
    admin.apply(json!({"authentication": "Certificate"})).await?;
    orders.told("TLSReady").await?;
    orders.ready().await?;
    load.until("Synced").await?;
    reports.until("Synced").await?;
    admin.until("UserExists").await?;
    let file = async |key: &str| anyhow::Ok(PemFile::new(key, load.secret(key).await?));
    let pair = KeyPairPem { certificate: file("tls.crt").await?, key: file("tls.key").await? };
    relay.use_tls(Connector::new(ServerTrust::Cas(&file("ca.crt").await?), Some(&pair))?, "orders-client")?;
    seen("Permissive: the RaftUsers have Secrets, except the one named like a user from etcdctl");

    orders.patch(&json!({"tls": {"mode": "Required"}, "auth": {"localUser": "app"}})).await?;
    reports.start_pod().await?;
    orders.told("AuthEnabled").await?;
    let status = orders.ready().await?;
    ensure!(condition(&status, "OpenAccess").is_some_and(|(holds, _)| !holds), "{status:?}");
    seen("Required, and auth is enabled");
    Ok(())
}

async fn permissions(orders: &Subject) -> Result<()> {
    let kubectl = &orders.kubectl;
    let endpoint = json!({"configMapKeyRef": {"name": "orders-client", "key": "ETCDCTL_ENDPOINTS"}});
    start_client(kubectl, "stranger", &endpoint, &json!({"configMap": {"name": "orders-client-ca"}})).await?;
    fails(kubectl, "stranger", &["get", "run/", "--prefix"], NO_CREDENTIALS).await?;
    fails(kubectl, "stranger", &["del", "run/", "--prefix"], NO_CREDENTIALS).await?;
    seen("a pod without credentials is refused");

    // The dial timeout includes the password hash, and the sidecar has a small share of two busy cores.
    let mounted = r#"/etcdctl --dial-timeout=30s --command-timeout=30s --user="$(/busybox cat /secret/username)" --password="$(/busybox cat /secret/password)" put /reports/a 1"#;
    kubectl.run(&["wait", "--for=condition=Ready", "pod/reports", "--timeout=60s"]).await?;
    kubectl.run(&["exec", "reports", "--", "/busybox", "sh", "-c", mounted]).await?;
    let login = login(User { cluster: orders, name: "reports" }).await?;
    fails(kubectl, "reports", &[&login, "get", "run/", "--prefix"], DENIED).await?;
    seen("a pod with a RaftUser's Secret is limited to its prefix");

    succeeds(kubectl, MEMBER, &["put", "/anywhere", "1"]).await?;
    let app = User { cluster: orders, name: "app" };
    app.apply(json!({"permissions": read_write("/app/")})).await?;
    app.until("Synced").await?;
    succeeds(kubectl, MEMBER, &["put", "/app/a", "1"]).await?;
    fails(kubectl, MEMBER, &["put", "/anywhere", "2"], DENIED).await?;
    seen("the pod's own application needs no credentials, and a RaftUser limits it");
    Ok(())
}

async fn rotation(orders: &Subject) -> Result<()> {
    let (kubectl, reports) = (&orders.kubectl, User { cluster: orders, name: "reports" });
    let change = async |spec: Value| {
        kubectl.patch("raftuser/reports", &json!({"spec": spec})).await?;
        reports.until("Synced").await
    };
    let old = login(reports).await?;
    change(json!({"rotation": 1})).await?;
    let new = login(reports).await?;
    ensure!(new != old, "the password was not rotated");
    for login in [&old, &new] {
        succeeds(kubectl, "reports", &[login, "put", "/reports/a", "2"]).await?;
    }
    change(json!({"keepPreviousPassword": false})).await?;
    fails(kubectl, "reports", &[&old, "get", "/reports/a"], WRONG_PASSWORD).await?;
    succeeds(kubectl, "reports", &[&new, "get", "/reports/a"]).await?;
    kubectl.run(&["delete", "raftuser/reports"]).await?;
    fails(kubectl, "reports", &[&new, "get", "/reports/a"], WRONG_PASSWORD).await?;
    seen("both passwords work after a rotation, until one is revoked and the RaftUser is deleted");
    Ok(())
}

/// The scope `Pod` holds even if a NetworkPolicy admits everyone.
async fn close_port(orders: &Subject) -> Result<()> {
    policy::open_ports(&orders.kubectl, &orders.name, &[2379]).await?;
    let connect = async || {
        let ip = orders.kubectl.run(&["get", "pod", MEMBER, "-o", "jsonpath={.status.podIP}"]).await?;
        anyhow::Ok(TcpStream::connect((ip.trim(), 2379)).await.map(drop).map_err(|error| error.kind()))
    };
    ensure!(connect().await? == Ok(()), "the client port is closed too early");
    orders.patch(&json!({"access": {"scope": "Pod"}})).await?;
    orders.ready().await?;
    let result = connect().await?;
    ensure!(result == Err(ErrorKind::ConnectionRefused), "connecting to the client port: {result:?}");
    succeeds(&orders.kubectl, MEMBER, &["put", "/app/a", "2"]).await?;
    seen("the scope Pod closes the client port, except to the pod's own application");
    Ok(())
}

/// A cluster that has auth from the start. Its RaftUser is applied with it.
async fn example(kubectl: &Kubectl) -> Result<()> {
    let vault = Subject { kubectl: kubectl.clone(), name: "vault".to_owned() };
    let billing = User { cluster: &vault, name: "billing" };
    kubectl.run(&["apply", "-f", "examples/secure.yaml"]).await?;
    vault.ready().await?;
    billing.until("Synced").await?;
    billing.start_pod().await?;
    let put = |key| ["--cert=/secret/tls.crt", "--key=/secret/tls.key", "put", key, "1"];
    succeeds(kubectl, "billing", &put("/billing/a")).await?;
    fails(kubectl, "billing", &put("/other"), DENIED).await?;
    seen("examples/secure.yaml: its user's certificate is limited to its prefix");
    Ok(())
}

/// etcdctl's flag for the password that the Secret has now.
pub(super) async fn login(user: User<'_>) -> Result<String> {
    Ok(format!("--user={}:{}", user.secret("username").await?, user.secret("password").await?))
}

pub(super) async fn etcdctl(kubectl: &Kubectl, pod: &str, args: &[&str]) -> Result<String> {
    kubectl.run(&[&["exec", pod, "-c", "app", "--", "/etcdctl"], args].concat()).await
}

pub(super) async fn succeeds(kubectl: &Kubectl, pod: &str, args: &[&str]) -> Result<()> {
    wait::until_ok(&format!("etcdctl in {pod}"), WITHIN, async || etcdctl(kubectl, pod, args).await.map(drop))
        .await
}

pub(super) async fn fails(kubectl: &Kubectl, pod: &str, args: &[&str], error: &str) -> Result<()> {
    wait::until_ok(&format!("{error:?} from etcdctl in {pod}"), WITHIN, async || {
        let result = etcdctl(kubectl, pod, args).await;
        ensure!(result.as_ref().is_err_and(|found| found.to_string().contains(error)), "{result:?}");
        anyhow::Ok(())
    })
    .await
}

//! An S3 server in the cluster, with TLS, and the objects by which a RaftCluster reaches it.

use std::path::Path;

use anyhow::{Context, Result};
use outrigger_tests::pki::Pki;
use outrigger_tests::s3_server::{KEY, SECRET};
use outrigger_tls::Who;
use serde_json::{Value, json};

use crate::kubectl::Kubectl;

/// The bucket that is there from the beginning.
pub(crate) const BUCKET: &str = "backups";
/// The port of the server's pod.
pub(crate) const PORT: u16 = 7070;

/// Starts the server, and waits until it is ready.
///
/// # Errors
/// It does not become ready.
pub(crate) async fn start(kubectl: &Kubectl) -> Result<()> {
    let folder = tempfile::tempdir()?;
    apply(kubectl, folder.path()).await?;
    kubectl.run(&["wait", "--for=condition=Ready", "pod/store", "--timeout=60s"]).await.map(drop)
}

async fn apply(kubectl: &Kubectl, folder: &Path) -> Result<()> {
    let host = format!("store.{}.svc", kubectl.namespace());
    let pki = Pki::new(folder, "e2e/store")?;
    pki.issue("tls", Who::Operator, &[host])?;
    let file = async |name: &str| {
        tokio::fs::read_to_string(folder.join(name)).await.with_context(|| format!("reading {name}"))
    };
    let command = format!(
        "/busybox mkdir -p /data/{BUCKET} && exec /versitygw /data :{PORT} /tls/tls.crt /tls/tls.key"
    );
    let objects = json!({"apiVersion": "v1", "kind": "List", "items": [
        {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "store-tls"},
         "stringData": {"tls.crt": file("tls.crt").await?, "tls.key": file("tls.key").await?}},
        {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "store-ca"}, "data": {"ca.crt": file("ca.crt").await?}},
        {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "store-keys"},
         "stringData": {"AWS_ACCESS_KEY_ID": KEY, "AWS_SECRET_ACCESS_KEY": SECRET}},
        {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "wrong-keys"},
         "stringData": {"AWS_ACCESS_KEY_ID": KEY, "AWS_SECRET_ACCESS_KEY": "another"}},
        {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "store"},
         "spec": {"selector": {"app": "store"}, "ports": [{"port": 443, "targetPort": PORT}]}},
        {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "store", "labels": {"app": "store"}},
         "spec": {
            "terminationGracePeriodSeconds": 1,
            "containers": [{
                "name": "versitygw",
                "image": "localhost/outrigger-test/versitygw:1",
                "imagePullPolicy": "Never",
                "command": ["/busybox", "sh", "-c", command],
                "env": [{"name": "ROOT_ACCESS_KEY", "value": KEY}, {"name": "ROOT_SECRET_KEY", "value": SECRET}],
                "readinessProbe": {"tcpSocket": {"port": PORT}, "periodSeconds": 1},
                "volumeMounts": [{"name": "data", "mountPath": "/data"}, {"name": "tls", "mountPath": "/tls"}],
            }],
            "volumes": [{"name": "data", "emptyDir": {}}, {"name": "tls", "secret": {"secretName": "store-tls"}}],
            "securityContext": {"fsGroup": 65532},
         }},
    ]});
    kubectl.apply(&objects.to_string()).await
}

/// Copies the server's keys and CA from its namespace to that of a RaftCluster.
///
/// # Errors
/// The server was not started.
pub(crate) async fn share(from: &Kubectl, to: &Kubectl) -> Result<()> {
    from.copy("secret/store-keys", to, "store-keys").await?;
    from.copy("configmap/store-ca", to, "store-ca").await
}

/// `spec.backup.to` for that server, with the keys of a Secret.
#[must_use]
pub(crate) fn target(kubectl: &Kubectl, keys: &str) -> Value {
    json!({"s3": {
        "endpoint": format!("https://store.{}.svc", kubectl.namespace()),
        "region": "eu-1",
        "bucket": BUCKET,
        "prefix": "prod",
        "pathStyle": true,
        "credentialsSecret": keys,
        "caConfigMap": "store-ca",
    }})
}

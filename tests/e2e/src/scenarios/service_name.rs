//! A template like that of Qdrant's Helm chart under a generated headless Service, and the metadata of generated objects.

use anyhow::{Context, Result, ensure};
use outrigger_tests::wait;
use serde_json::{Value, json};

use super::learners::kill_operators;
use crate::kubectl::Kubectl;
use crate::subject::{CHANGE, Subject, ensure_same_cluster, manifest};
use crate::{Outcome, World, seen};

const IMAGE: &str = "localhost/outrigger-test/etcdctl:1";
const CLAIM: &str = "pvc/outrigger-data-db-0";

pub(crate) async fn run(world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    let files = json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "files"},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}},
    });
    kubectl.apply(&files.to_string()).await?;
    let db = create(kubectl, "db-headless").await?;
    let before = db.status().await?;
    let endpoint = "--endpoints=https://db-1.db-headless:2379";
    let put = ["exec", "db-0", "--", "/etcdctl", endpoint, "--cacert=/ca/ca.crt", "put", "answer", "42"];
    wait::until_ok("a write over TLS", CHANGE, async || kubectl.run(&put).await).await?;
    seen("the pods reach each other under spec.serviceName, and the server certificate covers their names");
    metadata(&db).await?;

    world.plugin(kubectl, &["backup", "db", "--name", "saved", "--wait"]).await?;
    let restore =
        json!({"replicas": 1, "serviceName": "copies", "bootstrap": {"restoreFrom": {"backup": "saved"}}});
    let copy = Subject::create(kubectl, "copy", &restore).await?;
    ensure!(copy.outrigger("copy-0", &["get", "answer"]).await?.contains("42"), "the copy lacks the key");
    kubectl.run(&["delete", "raftcluster/copy", "--wait=false"]).await?;
    seen("the backup and restore Jobs find the members");

    kubectl.run(&["delete", "raftcluster/db", "--cascade=foreground"]).await?;
    let db = create(kubectl, "db-renamed").await?;
    ensure_same_cluster(&before, &db.status().await?)?;
    ensure!(db.outrigger("db-2", &["get", "answer"]).await?.contains("42"), "the key is gone");
    seen("created again with another spec.serviceName, the cluster has its data");
    Ok(Outcome::default())
}

/// Creates the cluster, and waits until every pod reaches the first one by its DNS name.
async fn create(kubectl: &Kubectl, service: &str) -> Result<Subject> {
    let mount = json!({"name": "storage", "mountPath": "/storage"});
    let first = format!("http://db-0.{service}:6335/name");
    let app = json!({
        "name": "app", "image": IMAGE, "imagePullPolicy": "Never",
        "command": ["/busybox", "sh", "-c", "echo $MODE >/storage/name; exec /busybox httpd -f -p 6335 -h /storage"],
        "env": [{"name": "MODE", "value": "chart"}, {"name": "MODE", "value": "user"}],
        "readinessProbe": {"exec": {"command": ["/busybox", "sh", "-c", format!("[ $(/busybox wget -qO- {first}) = user ]")]}, "periodSeconds": 3, "timeoutSeconds": 3},
        "resources": null,
        "securityContext": {"runAsNonRoot": true, "runAsUser": 1000, "runAsGroup": 2000, "readOnlyRootFilesystem": true},
        "volumeMounts": [mount, {"name": "ca", "mountPath": "/ca"}],
    });
    let chown = json!({
        "name": "chown", "image": IMAGE, "imagePullPolicy": "Never", "securityContext": {"runAsUser": 0},
        "command": ["/busybox", "chown", "-R", "1000:3000", "/storage"], "volumeMounts": [mount],
    });
    let claim = json!({"storageClassName": null, "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
    let spec = json!({
        "serviceName": service,
        "tls": {},
        "backup": {"to": {"persistentVolumeClaim": {"claimName": "files"}}},
        "sidecar": {"env": [{"name": "OUTRIGGER_CORS", "value": "https://shop.test"}]},
        "storage": {"metadata": {"labels": {"team": "a", "tier": "db"}, "annotations": {"note": "1"}}},
        "services": {"client": {"type": "NodePort", "metadata": {"labels": {"team": "a", "tier": "db"}}}},
        "template": {"metadata": {"creationTimestamp": null}, "spec": {
            "initContainers": [chown],
            "containers": [app],
            "securityContext": {"fsGroup": 3000, "fsGroupChangePolicy": "Always"},
            "volumes": [{"name": "ca", "configMap": {"name": "db-client-ca"}}],
        }},
        "volumeClaimTemplates": [{"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "storage"}, "spec": claim}],
    });
    // Unlike `kubectl apply`, and like Helm, `create` sends the null values.
    let said = kubectl.try_run(&["create", "-f", "-"], Some(&manifest("db", &spec).to_string())).await?;
    ensure!(said.ok, "{}", said.err);
    let db = Subject { kubectl: kubectl.clone(), name: "db".to_owned() };
    db.ready().await?;
    kubectl
        .run(&["wait", "pods", "-l", "outrigger.dev/cluster=db", "--for=condition=Ready", "--timeout=120s"])
        .await?;
    Ok(db)
}

async fn metadata(db: &Subject) -> Result<()> {
    let kubectl = &db.kubectl;
    let fields = async |object: &str, paths: &str| {
        kubectl.run(&["get", object, "-o", &format!("jsonpath={paths}")]).await
    };
    let expect = async |expected: [&str; 3]| {
        let labels = "{.metadata.labels.team},{.metadata.labels.tier}";
        let found = [
            fields(CLAIM, &format!("{labels},{{.metadata.annotations.note}}")).await?,
            fields("service/db-client", &format!("{labels},{{.spec.type}}")).await?,
            fields("service/db-headless", "{.metadata.annotations.note}").await?,
        ];
        ensure!(found == expected, "{found:?}");
        Ok(())
    };
    expect(["a,db,1", "a,db,NodePort", ""]).await?;
    let uid = fields("pod/db-0", "{.metadata.uid}").await?;
    let labels = json!({"team": "b", "tier": Value::Null});
    db.patch(&json!({
        "storage": {"metadata": {"labels": labels, "annotations": null}},
        "services": {"client": {"type": "ClusterIP", "metadata": {"labels": labels}}, "headless": {"metadata": {"annotations": {"note": "2"}}}},
    }))
    .await?;
    kill_operators().await?;
    wait::until_ok("the new metadata", CHANGE, async || expect(["b,,", "b,,ClusterIP", "2"]).await).await?;
    db.ready().await?;
    ensure!(fields("pod/db-0", "{.metadata.uid}").await? == uid, "a change of metadata restarted a pod");
    let reserved =
        db.patch(&json!({"storage": {"metadata": {"labels": {"outrigger.dev/cluster": "x"}}}})).await;
    let error = reserved.err().context("a reserved label was accepted")?.to_string();
    ensure!(error.contains("spec.storage.metadata.labels") && error.contains("reserved"), "{error}");
    let request = [
        "exec",
        "db-0",
        "--",
        "/busybox",
        "wget",
        "-SO-",
        "--header=Origin: https://shop.test",
        "http://127.0.0.1:2379/version",
    ];
    let said = kubectl.try_run(&request, None).await?;
    ensure!(
        said.err.to_lowercase().contains("allow-origin: https://shop.test"),
        "spec.sidecar.env has no effect: {said:?}"
    );
    seen(
        "labels, annotations and the Service type follow the spec, with the operator killed; the sidecar has its variable",
    );
    Ok(())
}

//! `kubectl outrigger report` on a cluster that has secrets wherever users put them.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use outrigger_tests::wait;
use serde_json::{Value, json};

use crate::kubectl::{Kubectl, tell};
use crate::pod_process::PodProcess;
use crate::subject::{CHANGE, Subject};
use crate::{Outcome, World, seen};

const NAME: &str = "shop";
/// Part of every secret that no report may contain.
const PLANTED: &str = "planted";
/// A Secret's value that the application logs. Nothing marks it as a credential, so only a report without those logs lacks it.
const OPAQUE: &str = "zq81kx";
/// Logs its secrets, fails once with one in its termination message, and then keeps running.
const APPLICATION: &str = "echo started with $DB_PASSWORD $DATABASE $OPAQUE; : planted-argument; \
    if [ ! -e /state/ran ]; then : > /state/ran; echo $DATABASE planted-last-words > /dev/termination-log; exit 1; fi; \
    exec /busybox sleep 1000000";
/// Prints the files of a zip archive as one JSON object, by their path below its directory.
const UNZIP: &str = "import json, sys, zipfile; z = zipfile.ZipFile(sys.argv[1]); \
    print(json.dumps({n.split('/', 1)[1]: z.read(n).decode() for n in z.namelist()}))";

pub(crate) async fn run(world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    let directory = tempfile::tempdir()?;
    let cluster = plant(world, kubectl).await?;
    let report = async |file: &str, flags: &[&str]| {
        Archive::create(world, kubectl, &directory.path().join(file), flags).await
    };

    // On a busy machine a member may miss the deadline for its status.
    let mut attempt = 0;
    let full = wait::until_ok("a complete report", CHANGE, async || {
        attempt += 1;
        let archive = report(&format!("full-{attempt}.zip"), &[]).await?;
        ensure!(!archive.printed.contains("Could not be collected"), "{}", archive.printed);
        anyhow::Ok(archive)
    })
    .await?;
    is_complete(&full)?;
    full.lacks(&[PLANTED, OPAQUE, "PRIVATE KEY", "started with", "kind: Secret", "kind: ConfigMap"])?;
    let note = format!("a report has {} files, and none of the planted secrets and keys", full.files.len());
    seen(&note);

    let with_logs = report("logs.zip", &["--application-logs"]).await?;
    with_logs.has("logs/shop-0/app.previous.log", "started with <redacted> postgres://app:<redacted>@db")?;
    with_logs.lacks(&[PLANTED])?;
    seen("--application-logs adds the application's logs, without the credentials that can be recognized");

    let kubeconfig = directory.path().join("viewer.json");
    tokio::fs::write(&kubeconfig, viewer(kubectl).await?.to_string()).await?;
    let limited = report("limited.zip", &["--kubeconfig", &kubeconfig.display().to_string()]).await?;
    limited.has("objects/pods.yaml", "name: shop-2")?;
    for path in [
        "objects/statefulsets.yaml",
        "operator/pods.yaml",
        "logs/shop-0/outrigger-sidecar.log",
        "members/shop-0.json",
    ] {
        limited.misses(path, "orbidden")?;
    }
    limited.lacks(&[PLANTED, OPAQUE])?;
    seen("with few permissions it collects what it may, and lists the rest");

    stop_two_voters(&cluster).await?;
    let broken = report("broken.zip", &[]).await?;
    broken.has("status.txt", "QuorumLost")?;
    broken.has("logs/shop-2/outrigger-sidecar.log", "shop-2")?;
    broken.misses("members/shop-0.json", "shop-0")?;
    broken.misses("logs/shop-1/outrigger-sidecar.log", "not scheduled")?;
    broken.lacks(&[PLANTED, OPAQUE])?;
    seen("without a quorum it collects the members that are left, and lists the others");

    let refusal = report("broken.zip", &[]).await.err().context("an archive was overwritten")?;
    ensure!(refusal.to_string().contains("exists"), "{refusal}");
    Ok(Outcome { notes: vec![note], ..Outcome::default() })
}

fn is_complete(archive: &Archive) -> Result<()> {
    for (path, text) in [
        ("README.txt", "--application-logs"),
        ("status.txt", "shop-learners-0"),
        ("events.txt", "Founded"),
        ("events.txt", "Readiness probe failed: <redacted>"),
        ("objects/raftcluster.yaml", "DB_PASSWORD"),
        ("objects/raftbackups.yaml", "Complete"),
        ("objects/raftusers.yaml", "ReadWrite"),
        ("objects/statefulsets.yaml", "--quota-bytes"),
        ("objects/learner-pods.yaml", "shop-learners-0"),
        ("objects/persistentvolumeclaims.yaml", "outrigger-data-shop-learners-0"),
        ("objects/services.yaml", "shop-client"),
        ("objects/endpointslices.yaml", "shop-client"),
        ("objects/jobs.yaml", "MIRROR"),
        ("members/shop-learners-0.json", "learner"),
        ("logs/shop-1/outrigger-sidecar.log", "shop-1"),
        ("logs/shop-1/outrigger-sidecar.previous.log", "shop-1"),
        ("operator/deployments.yaml", "--lease-name"),
        ("operator/leases.yaml", "holderIdentity"),
    ] {
        archive.has(path, text)?;
    }
    for (directory, text) in [("operator/logs/", "leading"), ("logs/first-save-", "")] {
        let is_found =
            archive.files.iter().any(|(path, log)| path.starts_with(directory) && log.contains(text));
        ensure!(is_found, "no log in {directory}: {:?}", archive.files.keys());
    }
    Ok(())
}

/// Creates the cluster, and waits until Kubernetes itself shows the secrets.
async fn plant(world: &World, kubectl: &Kubectl) -> Result<Subject> {
    let secret = json!({"DATABASE": "postgres://app:planted-in-a-url@db", "OPAQUE": OPAQUE});
    let permissions = json!([{"access": "ReadWrite", "prefix": "/planted-prefix/"}]);
    let objects = json!({"apiVersion": "v1", "kind": "List", "items": [
        {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "app", "labels": {"outrigger.dev/cluster": NAME}}, "stringData": secret},
        {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "backups"},
         "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}},
        {"apiVersion": "outrigger.dev/v1alpha1", "kind": "RaftUser", "metadata": {"name": "billing"},
         "spec": {"cluster": NAME, "authentication": "Password", "permissions": permissions}},
    ]});
    kubectl.apply(&objects.to_string()).await?;
    let cluster = Subject::create(kubectl, NAME, &spec()).await?;
    cluster.outrigger("shop-0", &["put", "planted-key", "planted-value"]).await?;
    world.plugin(kubectl, &["backup", NAME, "--name", "first", "--wait"]).await?;
    let sidecar = PodProcess::find(kubectl, "shop-1", "/outrigger\0run").await?;
    sidecar.context("this scenario needs the test cluster")?.signal("KILL").await?;
    wait::until_ok("a restart of the sidecar, and secrets in the pods and Events", CHANGE, async || {
        let restarts =
            ["get", "pod", "shop-1", "-o", "jsonpath={.status.initContainerStatuses[0].restartCount}"];
        ensure!(kubectl.run(&restarts).await? != "0", "the sidecar has not restarted");
        let shown = kubectl.get(&["pods,events"]).await?.to_string();
        for text in ["planted-in-a-url", "probe failed: planted-output", "planted-annotation", "planted-job"]
        {
            ensure!(shown.contains(text), "{text} is not shown");
        }
        anyhow::Ok(())
    })
    .await?;
    cluster.ready().await?;
    Ok(cluster)
}

fn spec() -> Value {
    // It fails once, which is enough for an Event.
    let probe = "[ -e /state/probed ] || { : > /state/probed; echo planted-output; exit 1; }";
    json!({
        "learners": 1,
        "tls": {},
        "updateStrategy": {"type": "OnDelete"},
        "backup": {"to": {"persistentVolumeClaim": {"claimName": "backups"}}},
        "jobs": {"env": [{"name": "MIRROR", "value": "http://job:planted-job@mirror.example"}]},
        "template": {
            "metadata": {"annotations": {"example.com/config": "planted-annotation"}},
            "spec": {
                "containers": [{
                    "name": "app", "image": "localhost/outrigger-test/etcdctl:1", "imagePullPolicy": "Never",
                    "command": ["/busybox", "sh", "-c", APPLICATION],
                    "env": [{"name": "DB_PASSWORD", "value": "planted-literal"}, {"name": "MODE", "value": PLANTED}],
                    "envFrom": [{"secretRef": {"name": "app"}}],
                    "readinessProbe": {"exec": {"command": ["/busybox", "sh", "-c", probe]}, "timeoutSeconds": 5},
                    "volumeMounts": [{"name": "state", "mountPath": "/state"}],
                }],
                "volumes": [{"name": "state", "emptyDir": {}}],
            },
        },
    })
}

/// The kubeconfig of an account that may only read RaftClusters, pods and Events.
async fn viewer(kubectl: &Kubectl) -> Result<Value> {
    kubectl.run(&["create", "serviceaccount", "viewer"]).await?;
    kubectl
        .run(&["create", "role", "viewer", "--verb=get,list", "--resource=raftclusters,pods,events"])
        .await?;
    let account = format!("--serviceaccount={}:viewer", kubectl.namespace());
    kubectl.run(&["create", "rolebinding", "viewer", "--role=viewer", &account]).await?;
    kubectl.config_for("viewer").await
}

/// Replaces two pods with ones that cannot be scheduled.
async fn stop_two_voters(cluster: &Subject) -> Result<()> {
    let kubectl = &cluster.kubectl;
    cluster.patch(&json!({"template": {"spec": {"nodeSelector": {"example.com/node": "none"}}}})).await?;
    cluster
        .until("outdated pods", |status| {
            ensure!(
                status.conditions.iter().any(|found| found.reason == "RestartByHand"),
                "{:?}",
                status.phase
            );
            Ok(())
        })
        .await?;
    kubectl.run(&["delete", "pod", "shop-0", "shop-1"]).await?;
    wait::until_ok("the new pods", CHANGE, async || kubectl.run(&["get", "pod", "shop-0", "shop-1"]).await)
        .await?;
    cluster.told("QuorumLost").await.map(drop)
}

/// A report, read with Python's zip module.
struct Archive {
    /// What the command printed.
    printed: String,
    files: BTreeMap<String, String>,
}

impl Archive {
    async fn create(world: &World, kubectl: &Kubectl, path: &Path, flags: &[&str]) -> Result<Self> {
        let path = path.display().to_string();
        let printed = world.plugin(kubectl, &[&["report", NAME, "-o", &path], flags].concat()).await?;
        let unzipped = tell("python3", &["-c", UNZIP, &path], None).await?;
        ensure!(unzipped.ok, "reading {path}: {}", unzipped.err);
        Ok(Self { printed, files: serde_json::from_str(&unzipped.out)? })
    }

    fn has(&self, path: &str, text: &str) -> Result<()> {
        let file = self.files.get(path).with_context(|| format!("no {path}: {}", self.printed))?;
        ensure!(file.contains(text), "{path} lacks {text:?}:\n{file}");
        Ok(())
    }

    /// Checks that a file is absent, and that both the output and the README give the cause.
    fn misses(&self, path: &str, cause: &str) -> Result<()> {
        let lists =
            |line: &&str| line.trim_start().strip_prefix(path).is_some_and(|rest| rest.contains(cause));
        let line = self
            .printed
            .lines()
            .find(lists)
            .with_context(|| format!("{path} is not listed: {}", self.printed))?;
        ensure!(!self.files.contains_key(path), "{path} is in the archive");
        self.has("README.txt", line)
    }

    fn lacks(&self, secrets: &[&str]) -> Result<()> {
        for (path, file) in &self.files {
            let leak = file.lines().find(|line| secrets.iter().any(|secret| line.contains(secret)));
            ensure!(leak.is_none(), "{path} has the line {leak:?}");
        }
        Ok(())
    }
}

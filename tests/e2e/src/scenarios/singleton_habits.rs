//! What people do with a Deployment also works for a singleton with files: an init container that migrates them, and the plugin's
//! `exec`, `logs -f` and `rollout`.

use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use outrigger_tests::wait;
use serde_json::{Value, json};
use tokio::process::Command;

use super::singleton::{HTTPD_IMAGE, active_pod, template};
use crate::kubectl::Kubectl;
use crate::subject::{CHANGE, Subject, condition};
use crate::{Outcome, World, seen};

const PROGRAM: &str = "echo run $OUTRIGGER_FENCING_TOKEN; exec /busybox httpd -f -p 8080 -h /www";

/// Its init container appends the version to a file, and then exits with `code`.
fn pod_template(version: &str, code: u8) -> Value {
    let mut template =
        template(&json!({"image": HTTPD_IMAGE, "command": ["/busybox", "sh", "-c", PROGRAM]}), 1);
    let migrate = json!({
        "name": "migrate", "image": HTTPD_IMAGE, "volumeMounts": [{"name": "www", "mountPath": "/www"}],
        "command": ["/busybox", "sh", "-c"], "args": [format!("echo {version} >>/www/schema; exit {code}")],
    });
    if let Some(Value::Object(spec)) = template.get_mut("spec") {
        spec.insert("initContainers".to_owned(), json!([migrate]));
    }
    template
}

struct Wiki<'a> {
    world: &'a World,
    cluster: Subject,
}

impl Wiki<'_> {
    async fn plugin(&self, args: &[&str]) -> Result<String> {
        // `World::plugin` appends the namespace, which would follow the command of an exec.
        let all = [&["--namespace", self.cluster.kubectl.namespace()], args].concat();
        let done = Command::new(&self.world.plugin).args(all).kill_on_drop(true).output().await?;
        let [out, err] =
            [&done.stdout, &done.stderr].map(|bytes| String::from_utf8_lossy(bytes).into_owned());
        ensure!(done.status.success(), "{args:?}: {}: {out}{err}", done.status);
        Ok(out)
    }

    async fn shell(&self, script: &str) -> Result<String> {
        self.plugin(&["exec", "wiki", "--", "/busybox", "sh", "-c", script]).await
    }

    async fn rolled_out(&self) -> Result<String> {
        self.plugin(&["rollout", "status", "wiki", "--timeout=3m"]).await
    }

    /// The versions that have migrated the files, without repetitions.
    async fn has_schema(&self, expected: &str) -> Result<()> {
        let found = self.shell("/busybox uniq /www/schema").await?;
        ensure!(
            found.split_whitespace().eq(expected.split(' ')),
            "the schema is {found:?}, not {expected:?}"
        );
        Ok(())
    }
}

pub(crate) async fn run(world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    world.audit_log()?;
    let spec = json!({
        "replicas": 2, "arbiter": {}, "singleton": {"container": "app", "files": {"volume": "www"}},
        "consensus": {"quota": "64Mi"}, "storage": {"size": "1Gi"}, "template": pod_template("v1", 0),
    });
    let cluster = json!({"apiVersion": "outrigger.dev/v1alpha1", "kind": "RaftCluster", "metadata": {"name": "wiki"}, "spec": spec});
    kubectl.apply(&cluster.to_string()).await?;
    let wiki = Wiki { world, cluster: Subject { kubectl: kubectl.clone(), name: "wiki".to_owned() } };
    wiki.rolled_out().await?;
    wiki.has_schema("v1").await?;
    commands_and_logs(&wiki).await?;
    rollouts(&wiki).await?;
    change_in_a_standby(&wiki).await?;
    Ok(Outcome::default())
}

async fn commands_and_logs(wiki: &Wiki<'_>) -> Result<()> {
    let failed = wiki.shell("echo admin >/www/users; exit 3").await.err().context("the exit code is lost")?;
    ensure!(failed.to_string().contains("exit status: 3"), "{failed}");
    let (log, first) = (tempfile::NamedTempFile::new()?, active_pod(&wiki.cluster).await?);
    let mut follow = Command::new(&wiki.world.plugin);
    follow.args(["logs", "wiki", "-f", "--prefix", "-n", wiki.cluster.kubectl.namespace()]);
    let _following = follow.stdout(Stdio::from(log.reopen()?)).kill_on_drop(true).spawn()?;
    for count in [1, 2] {
        let token = wiki.cluster.ready().await?.singleton.and_then(|it| it.token).context("a token")?;
        let line = format!("[pod/{}/app] run {token}\n", active_pod(&wiki.cluster).await?);
        wait::until_ok("the run's line", CHANGE, async || {
            let printed = tokio::fs::read_to_string(log.path()).await?;
            ensure!(printed.contains(&line) && printed.matches("] run ").count() == count, "{printed}");
            Ok(())
        })
        .await?;
        ensure!(wiki.plugin(&["logs", "wiki", "--prefix"]).await?.contains(&line), "logs lacks {line}");
        if count == 1 {
            wiki.cluster.kubectl.run(&["delete", "pod", &first]).await?;
            active_pod(&wiki.cluster).await?;
        }
    }
    ensure!(wiki.shell("/busybox cat /www/users").await? == "admin\n", "the command's write is lost");
    seen("exec keeps its exit code and its write, and logs -f follows a failover");
    Ok(())
}

async fn rollouts(wiki: &Wiki<'_>) -> Result<()> {
    wiki.cluster.patch(&json!({"template": pod_template("v2", 0)})).await?;
    wiki.rolled_out().await?;
    wiki.has_schema("v1 v2").await?;
    wiki.cluster.patch(&json!({"template": pod_template("v3", 9)})).await?;
    let stalled = wiki.rolled_out().await.err().context("a failed migration was rolled out")?.to_string();
    ensure!(
        stalled.contains("exit status: 1") && stalled.contains("the previous version is kept"),
        "{stalled}"
    );
    wiki.plugin(&["rollout", "undo", "wiki"]).await?;
    wiki.rolled_out().await?;
    wiki.has_schema("v1 v2").await?;
    seen(
        "an init container migrates the files; one that fails changes nothing, stalls the rollout, and is undone",
    );

    let uids = async || {
        wiki.cluster.kubectl.run(&["get", "pods", "wiki-0", "wiki-1", "-o", "jsonpath={..uid}"]).await
    };
    let before = uids().await?;
    wiki.plugin(&["rollout", "restart", "wiki"]).await?;
    wiki.rolled_out().await?;
    ensure!(uids().await? != before, "no pod was recreated");
    let history = wiki.plugin(&["rollout", "history", "wiki"]).await?;
    ensure!(history.matches(HTTPD_IMAGE).count() == 4, "{history}");
    Ok(())
}

async fn change_in_a_standby(wiki: &Wiki<'_>) -> Result<()> {
    let standby = if active_pod(&wiki.cluster).await? == "wiki-0" { "wiki-1" } else { "wiki-0" };
    wiki.cluster
        .kubectl
        .run(&["exec", standby, "--", "/busybox", "sh", "-c", "echo lost >/www/users"])
        .await?;
    let reported = wiki.cluster.until("the undone change", |status| {
        let (is_degraded, message) = condition(status, "Degraded").unwrap_or_default();
        ensure!(is_degraded && message.contains(standby) && message.contains("/www/users"), "{message}");
        Ok(())
    });
    reported.await?;
    seen("a change in a standby makes the cluster Degraded, and is named");
    Ok(())
}

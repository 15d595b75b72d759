//! Runs the commands of the guide that moves a StatefulSet into a RaftCluster, on a Helm release.

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;

use crate::claims::{ensure_names, field, until_all, write_names};
use crate::kubectl::{Kubectl, Said, tell};
use crate::scenarios::learners::kill_operators;
use crate::subject::Subject;
use crate::{Outcome, World, seen};

const GUIDE: &str = "docs/guides/statefulset.md";
const CHART: &str = "tests/e2e/src/scenarios/takeover";
const PODS: [&str; 3] = ["db-0", "db-1", "db-2"];

pub(crate) async fn run(world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    let guide = Guide::read(world, kubectl).await?;
    deploy(kubectl, &["--install", "--set=port=2380"]).await?;
    write_names(kubectl, &PODS).await?;
    until_all(kubectl, "data-", 3, "/metadata/ownerReferences/0/kind", "StatefulSet").await?;
    let claims = field(kubectl, "data-", "/metadata/uid").await?;
    refused_before_the_downtime(kubectl, &guide).await?;

    deploy(kubectl, &["--reset-values"]).await?;
    let kill = async {
        until_all(kubectl, "outrigger-data-", 3, "/metadata/labels/outrigger.dev~1cluster", "db").await?;
        kill_operators().await
    };
    tokio::try_join!(guide.follow(), kill)?;
    let db = Subject { kubectl: kubectl.clone(), name: "db".to_owned() };
    let status = db.ready().await?;
    ensure!(status.provisioned_claim_bytes.get("data") == Some(&(1 << 30)), "{status:?}");
    until_all(kubectl, "data-", 3, "/metadata/labels/outrigger.dev~1claim-template", "data").await?;
    ensure!(field(kubectl, "data-", "/metadata/uid").await? == claims, "a PVC was recreated");
    ensure_names(kubectl, &PODS).await?;
    seen(
        "the guide's commands keep the data of a StatefulSet whose policy is Delete, with the operator killed on the way",
    );

    helm_harms_nothing(&db).await?;

    kubectl.run(&["delete", "raftcluster/db"]).await?;
    kubectl.run(&["wait", "--for=delete", "statefulset/db", "--timeout=150s"]).await?;
    kubectl.run(&["create", "-f", &guide.file("db-release.yaml")]).await?;
    deploy(kubectl, &[]).await?;
    ensure_names(kubectl, &PODS).await?;
    seen("the Helm release gets its data back after the RaftCluster is deleted");

    kubectl.run(&["annotate", "configmap/db-config", "helm.sh/resource-policy=keep"]).await?;
    let uninstall = helm(kubectl, &["uninstall", "db"]).await?;
    let left = kubectl.run(&["get", "configmap/db-config", "--ignore-not-found", "-o", "name"]).await?;
    ensure!(uninstall.ok && left.is_empty(), "the guide is wrong about resource-policy: {uninstall:?}");
    seen("a release that is not detached deletes its ConfigMap, even one that is annotated to be kept");
    Ok(Outcome::default())
}

async fn refused_before_the_downtime(kubectl: &Kubectl, guide: &Guide) -> Result<()> {
    let step = guide.steps.first().context("the procedure has no commands")?;
    let result = guide.run(step).await?;
    ensure!(!result.ok && result.err.contains("ports[0].containerPort"), "{result:?}");
    // The dry run alone accepts it.
    kubectl.run(&["apply", "--dry-run=server", "-f", &guide.file("db.yaml")]).await?;
    deploy(kubectl, &["--set=publishNotReadyAddresses=false"]).await?;
    let result = guide.run(step).await?;
    ensure!(!result.ok && result.err.contains("publishNotReadyAddresses: true"), "{result:?}");
    seen(
        "the first step refuses a port of the sidecar and an unsuitable headless Service, while the application runs",
    );
    Ok(())
}

async fn helm_harms_nothing(db: &Subject) -> Result<()> {
    let kubectl = &db.kubectl;
    let columns = "custom-columns=:metadata.name,:metadata.uid,:metadata.deletionTimestamp,:spec.updateStrategy.type,:data.greeting";
    let objects =
        async || kubectl.run(&["get", "statefulsets,pods,configmaps,services", "-o", columns]).await;
    let before = objects().await?;
    for (command, reason) in [
        (&["upgrade", "db", CHART, "--set=greeting=second"][..], "has no deployed releases"),
        (&["upgrade", "db", CHART, "--set=greeting=second", "--install"], "cannot be imported"),
        (&["uninstall", "db"], "not found"),
    ] {
        let result = helm(kubectl, command).await?;
        ensure!(!result.ok && result.err.contains(reason), "helm {command:?}: {result:?}");
        let after = objects().await?;
        ensure!(after == before, "helm {command:?} has changed {before} to {after}");
    }
    // A new pod needs the chart's ConfigMap and headless Service.
    kubectl.run(&["delete", "pod", "db-1"]).await?;
    kubectl.run(&["wait", "--for=create", "pod/db-1", "--timeout=120s"]).await?;
    kubectl.run(&["wait", "--for=condition=Ready", "pod/db-1", "--timeout=150s"]).await?;
    db.ready().await?;
    ensure_names(kubectl, &PODS).await?;
    let greeting = kubectl.run(&["exec", "db-1", "--", "/busybox", "cat", "/config/greeting"]).await?;
    ensure!(greeting == "first", "the new pod's configuration is {greeting:?}");
    seen(
        "helm upgrade, upgrade --install and uninstall change nothing, and a new pod has its data and configuration",
    );
    Ok(())
}

async fn helm(kubectl: &Kubectl, arguments: &[&str]) -> Result<Said> {
    tell("helm", &[arguments, &["--namespace", kubectl.namespace()]].concat(), None).await
}

/// Upgrades the release, and waits for its pods.
async fn deploy(kubectl: &Kubectl, flags: &[&str]) -> Result<()> {
    let result = helm(kubectl, &[&["upgrade", "db", CHART], flags].concat()).await?;
    ensure!(result.ok, "helm upgrade {flags:?}: {}", result.err);
    kubectl.run(&["rollout", "status", "statefulset/db", "--timeout=150s"]).await.map(drop)
}

/// The guide's procedure, and the directory that it runs in.
struct Guide {
    /// The shell block of each step.
    steps: Vec<String>,
    directory: TempDir,
    plugin_directory: String,
}

impl Guide {
    async fn read(world: &World, kubectl: &Kubectl) -> Result<Self> {
        let text = tokio::fs::read_to_string(GUIDE).await.context(GUIDE)?;
        let section =
            text.split("\n## ").find(|section| section.starts_with("Take over")).context("no procedure")?;
        let blocks = section.split("```").filter_map(|block| block.strip_prefix("sh\n"));
        let plugin = world.plugin.canonicalize().context("the plugin")?;
        Ok(Self {
            steps: blocks
                .map(|block| block.replace("-n shop", &format!("-n {}", kubectl.namespace())))
                .collect(),
            directory: tempfile::tempdir()?,
            plugin_directory: plugin.parent().context("the plugin has no directory")?.display().to_string(),
        })
    }

    fn file(&self, name: &str) -> String {
        self.directory.path().join(name).display().to_string()
    }

    async fn run(&self, step: &str) -> Result<Said> {
        let script = format!("cd \"$1\"; PATH=$2:$PATH\n{step}");
        tell(
            "bash",
            &["-euo", "pipefail", "-c", &script, "bash", &self.file(""), &self.plugin_directory],
            None,
        )
        .await
    }

    async fn follow(&self) -> Result<()> {
        for step in &self.steps {
            let result = self.run(step).await?;
            ensure!(result.ok, "this step of {GUIDE} failed: {step}{}{}", result.out, result.err);
        }
        Ok(())
    }
}

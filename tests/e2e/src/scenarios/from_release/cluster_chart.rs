//! A cluster that the release's `charts/outrigger-cluster` has installed, and that the current chart upgrades.

use anyhow::{Result, ensure};

use super::TAG;
use crate::containers::Containers;
use crate::kubectl::{Kubectl, tell};
use crate::scenarios::upgrade::rolled_out;
use crate::subject::Subject;
use crate::user::User;
use crate::{Released, seen};

const NAME: &str = "store";
const ROOT: &str = "store-root";

/// The Helm release's cluster, and its state before the upgrade.
pub(super) struct ChartCluster {
    cluster: Subject,
    pods: Containers,
    spec: String,
}

impl ChartCluster {
    pub(super) async fn start(release: &Released, kubectl: &Kubectl) -> Result<Self> {
        let chart = release.chart.with_file_name("outrigger-cluster").display().to_string();
        helm(kubectl, &["install", NAME, &chart, "--set=auth.rootPassword=released"]).await?;
        let cluster = Subject { kubectl: kubectl.clone(), name: NAME.to_owned() };
        cluster.ready().await?;
        User { cluster: &cluster, name: ROOT }.until("Synced").await?;
        Ok(Self { cluster, pods: Containers::of(kubectl, NAME).await?, spec: spec(kubectl).await? })
    }

    /// Checks that neither the operator's upgrade nor the chart's has changed the spec or recreated a pod.
    pub(super) async fn check(self) -> Result<()> {
        let kubectl = &self.cluster.kubectl;
        helm(kubectl, &["upgrade", NAME, "charts/outrigger-cluster", "--reuse-values"]).await?;
        let after = spec(kubectl).await?;
        ensure!(after == self.spec, "the spec has changed from {} to {after}", self.spec);
        rolled_out(kubectl, NAME, TAG).await?;
        User { cluster: &self.cluster, name: ROOT }.until("Synced").await?;
        for (name, after) in Containers::of(kubectl, NAME).await?.0 {
            ensure!(after.uid == self.pods.pod(&name)?.uid, "{name} was recreated");
        }
        seen("helm upgrade of the released cluster chart keeps the RaftCluster's spec and its pods");
        helm(kubectl, &["uninstall", NAME]).await
    }
}

async fn spec(kubectl: &Kubectl) -> Result<String> {
    kubectl.run(&["get", "raftcluster", NAME, "--output=jsonpath={.spec}"]).await
}

async fn helm(kubectl: &Kubectl, arguments: &[&str]) -> Result<()> {
    let output = tell("helm", &[arguments, &["--namespace", kubectl.namespace()]].concat(), None).await?;
    ensure!(output.ok, "helm {arguments:?}: {}", output.err.trim());
    Ok(())
}

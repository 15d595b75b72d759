//! The ConfigMap that has an adoption's plan and its stage. The workload owns it, and it lasts until the adoption is undone.

use outrigger_resources::cluster::build::ADOPTING_ANNOTATION;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::namespace::{CLUSTER, CONFIG_MAP};
use super::{Run, fields, refusal};
use crate::convert::text;
use crate::errors::PluginError;

const FIELD: &str = "adoption.json";

/// Each stage is recorded before its first step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all_fields = "camelCase")]
pub(super) enum Stage {
    /// The old program has the current files.
    #[default]
    Preparing,
    /// It is being replaced, and only the cluster knows who has the current files.
    Stopping,
    /// The new program has become ready.
    Adopted,
    /// The old PVC has the current files again, and the cluster may go.
    Leaving {
        /// The program has never run in the cluster, so the members' volumes have nothing to keep.
        is_unused: bool,
    },
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Record {
    pub(super) stage: Stage,
    /// The RaftCluster's name.
    pub(super) cluster: String,
    /// Known from [`Stage::Stopping`] on.
    pub(super) cluster_uid: Option<String>,
    /// Of the pod template that was converted.
    pub(super) digest: String,
    /// The program's container.
    pub(super) container: String,
    /// The PVC with the files.
    pub(super) claim: String,
    /// Their directory in it.
    pub(super) sub_path: String,
    /// A label that the old pod has, and no new one.
    pub(super) old_label: [String; 2],
    pub(super) services: Vec<Switch>,
}

/// One Service of the workload.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Switch {
    /// The whole object, as it was.
    pub(super) old: Value,
    /// The spec that leads to the new program.
    pub(super) new: Value,
    /// It becomes the leader Service.
    pub(super) is_main: bool,
}

impl Switch {
    /// It is headless, and gets an IP. That takes a new object.
    pub(super) fn is_recreated(&self) -> bool {
        self.old.pointer("/spec/clusterIP") != self.new.get("clusterIP")
    }

    pub(super) fn name(&self) -> &str {
        text(&self.old, "/metadata/name")
    }
}

impl Record {
    pub(super) async fn read(run: &Run<'_>) -> Result<Option<Self>, PluginError> {
        let found = run.namespace.get(CONFIG_MAP, &run.workload.own_name()).await?;
        found.as_ref().map(Self::parse).transpose().map_err(refusal)
    }

    pub(super) async fn create(self, run: &Run<'_>) -> Result<Self, PluginError> {
        let metadata = json!({"name": run.workload.own_name(), "ownerReferences": [fields::owner(&run.live_workload().await?, false)]});
        let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": self.data()});
        run.namespace.create(CONFIG_MAP, &map).await.map(|_| self)
    }

    /// Fails if another run of the command has changed the stage.
    pub(super) async fn advance(&mut self, run: &Run<'_>, stage: Stage) -> Result<(), PluginError> {
        let (expected, overtaken) =
            (std::mem::replace(&mut self.stage, stage), "another run of this command has got ahead");
        let if_unchanged = |map: &mut Value| {
            let is_unchanged = Self::parse(map)?.stage == expected;
            fields::set(map, "/data", self.data());
            is_unchanged.then_some(()).ok_or_else(|| overtaken.to_owned())
        };
        let changed = run.namespace.change(CONFIG_MAP, &run.workload.own_name(), if_unchanged).await?;
        changed.map(drop).ok_or_else(|| refusal(overtaken))
    }

    /// The RaftCluster, unless it is gone or another one has its name.
    pub(super) async fn live_cluster(&self, run: &Run<'_>) -> Result<Option<Value>, PluginError> {
        let is_own = |cluster: &Value| match &self.cluster_uid {
            Some(uid) => text(cluster, "/metadata/uid") == uid,
            None => text(cluster, &fields::annotation(ADOPTING_ANNOTATION)) == run.workload.to_string(),
        };
        Ok(run.namespace.get(CLUSTER, &self.cluster).await?.filter(is_own))
    }

    /// The same, for a step that cannot do without it.
    pub(super) async fn needed_cluster(&self, run: &Run<'_>) -> Result<Value, PluginError> {
        self.live_cluster(run).await?.ok_or_else(|| {
            refusal(format!(
                "the RaftCluster {} has been deleted, so the PVC {} may be outdated: see \"Go back manually\" in docs/guides/adopt.md",
                self.cluster, self.claim
            ))
        })
    }

    fn parse(map: &Value) -> Result<Self, String> {
        serde_json::from_str(text(map, &format!("/data/{FIELD}"))).map_err(|error| {
            format!(
                "the ConfigMap {} is no record of an adoption ({error}): rename it",
                text(map, "/metadata/name")
            )
        })
    }

    fn data(&self) -> Value {
        json!({FIELD: json!(self).to_string()})
    }
}

//! Which pods and containers of a RaftCluster run, to tell what an update has restarted.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::kubectl::Kubectl;

/// The containers of one pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PodContainers {
    pub(crate) uid: String,
    pub(crate) node: String,
    /// The container ID of the application; empty until it has started.
    pub(crate) app: String,
    /// The container ID of the sidecar; empty until it has started.
    pub(crate) sidecar: String,
    /// The sidecar's image in the pod's spec.
    pub(crate) image: String,
    /// When the sidecar started, in RFC 3339; empty unless it runs.
    pub(crate) started: String,
    /// When its predecessor exited, in RFC 3339; empty if there was none.
    pub(crate) stopped: String,
}

/// The containers of a cluster with an application, by pod name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Containers(pub(crate) BTreeMap<String, PodContainers>);

impl Containers {
    /// Reads the pods.
    ///
    /// # Errors
    /// `kubectl` fails, or there are no pods.
    pub(crate) async fn of(kubectl: &Kubectl, cluster: &str) -> Result<Self> {
        Self::selected(kubectl, &format!("outrigger.dev/cluster={cluster}")).await
    }

    /// Reads the pods that a label selector matches.
    ///
    /// # Errors
    /// `kubectl` fails, or there are no pods.
    pub(crate) async fn selected(kubectl: &Kubectl, selector: &str) -> Result<Self> {
        let pods = kubectl.get(&["pods", "-l", selector]).await?;
        let mut found = BTreeMap::new();
        for pod in pods.get("items").and_then(Value::as_array).context("no items")? {
            let text = |path: &str| pod.pointer(path).and_then(Value::as_str).unwrap_or_default().to_owned();
            let containers = PodContainers {
                uid: text("/metadata/uid"),
                node: text("/spec/nodeName"),
                app: text("/status/containerStatuses/0/containerID"),
                sidecar: text("/status/initContainerStatuses/0/containerID"),
                image: text("/spec/initContainers/0/image"),
                started: text("/status/initContainerStatuses/0/state/running/startedAt"),
                stopped: text("/status/initContainerStatuses/0/lastState/terminated/finishedAt"),
            };
            found.insert(text("/metadata/name"), containers);
        }
        ensure!(!found.is_empty(), "no pod matches {selector}");
        Ok(Self(found))
    }

    /// One pod.
    ///
    /// # Errors
    /// It does not exist.
    pub(crate) fn pod(&self, name: &str) -> Result<&PodContainers> {
        self.0.get(name).with_context(|| format!("there is no pod {name}"))
    }

    /// Checks that every application container of `before` still runs.
    ///
    /// # Errors
    /// One was restarted, or had not started.
    pub(crate) fn ensure_same_apps(&self, before: &Self) -> Result<()> {
        for (name, old) in &before.0 {
            let new = self.pod(name)?;
            ensure!(!old.app.is_empty() && new.app == old.app, "{name} was {old:?} and is {new:?}");
        }
        Ok(())
    }

    /// Checks that every sidecar was restarted with `image`, and no application was.
    ///
    /// # Errors
    /// The first pod for which that is not so.
    pub(crate) fn ensure_updated_in_place(&self, before: &Self, image: &str) -> Result<()> {
        for (name, old) in &before.0 {
            let new = self.pod(name)?;
            let is_updated = new.image == image && new.sidecar != old.sidecar && !new.started.is_empty();
            ensure!(is_updated, "{name} does not run a new sidecar with {image}: {new:?}");
        }
        self.ensure_same_apps(before)
    }
}

//! Reads and writes a namespace's objects as JSON, because a typed object would drop the fields of a newer Kubernetes.

use std::time::Duration;

use kube::api::{ApiResource, DeleteParams, DynamicObject, ListParams, PostParams, Preconditions};
use kube::core::GroupVersionKind;
use kube::{Api, Client, Discovery};
use serde::Deserialize as _;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::refusal;
use crate::check::input::Object;
use crate::cluster_reader::api_error;
use crate::convert::{POLICIES, text};
use crate::errors::PluginError;

/// Clients wait during some of the polls.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Controllers write an object's status, which conflicts with a replacement.
const CHANGE_ATTEMPTS: usize = 20;

/// A kind of object, whose plural is regular.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Kind {
    group: &'static str,
    version: &'static str,
    pub(super) name: &'static str,
}

const fn kind(group: &'static str, name: &'static str) -> Kind {
    Kind { group, version: "v1", name }
}

pub(super) const CLAIM: Kind = kind("", "PersistentVolumeClaim");
pub(super) const CLUSTER: Kind = Kind { version: "v1alpha1", ..kind("outrigger.dev", "RaftCluster") };
pub(super) const CONFIG_MAP: Kind = kind("", "ConfigMap");
pub(super) const DEPLOYMENT: Kind = kind("apps", "Deployment");
pub(super) const POD: Kind = kind("", "Pod");
pub(super) const REPLICA_SET: Kind = kind("apps", "ReplicaSet");
pub(super) const REVISION: Kind = kind("apps", "ControllerRevision");
pub(super) const SERVICE: Kind = kind("", "Service");
pub(super) const STATEFUL_SET: Kind = kind("apps", "StatefulSet");

const VOLSYNC: Kind = Kind { version: "v1alpha1", ..kind("volsync.backube", "ReplicationSource") };
const POD_MONITOR: Kind = kind("monitoring.coreos.com", "PodMonitor");

/// The kinds that can select the pods, mount their PVC, or have a name that the cluster needs.
const NEIGHBORS: [Kind; 14] = [
    CLAIM,
    CLUSTER,
    CONFIG_MAP,
    DEPLOYMENT,
    POD,
    REPLICA_SET,
    SERVICE,
    STATEFUL_SET,
    kind("apps", "DaemonSet"),
    kind("autoscaling", "HorizontalPodAutoscaler"),
    kind("batch", "CronJob"),
    kind("batch", "Job"),
    kind("networking.k8s.io", "NetworkPolicy"),
    kind("policy", "PodDisruptionBudget"),
];

impl Kind {
    pub(super) fn resource(self) -> ApiResource {
        ApiResource::from_gvk(&GroupVersionKind::gvk(self.group, self.version, self.name))
    }
}

/// What a poll has found.
pub(super) enum Poll<T> {
    Done(T),
    /// Why not yet.
    Waiting(String),
}

#[derive(Clone, Copy)]
pub(super) struct Namespace<'a> {
    pub(super) client: &'a Client,
    pub(super) name: &'a str,
    /// How long to wait for one thing.
    pub(super) timeout: Duration,
}

impl Namespace<'_> {
    fn api(&self, kind: Kind) -> Api<DynamicObject> {
        Api::namespaced_with(self.client.clone(), self.name, &kind.resource())
    }

    pub(super) async fn get(&self, kind: Kind, name: &str) -> Result<Option<Value>, PluginError> {
        let found = self.api(kind).get_opt(name).await.map_err(failed("reading", kind, name))?;
        Ok(found.map(|object| json!(object)))
    }

    /// `selector` is for their labels, and may be empty.
    pub(super) async fn list(&self, kind: Kind, selector: &str) -> Result<Vec<Value>, PluginError> {
        list(&self.api(kind), &kind.resource(), selector).await
    }

    /// Everything that a conversion looks at. A kind that cannot be read is an error, because it may have a rule that would be lost.
    pub(super) async fn objects(&self) -> Result<Vec<Object>, PluginError> {
        let mut all =
            futures::future::try_join_all(NEIGHBORS.map(|kind| self.list(kind, ""))).await?.concat();
        let groups = Discovery::new(self.client.clone())
            .filter(&[&POLICIES.map(|(group, _)| group)[..], &[VOLSYNC.group, POD_MONITOR.group]].concat())
            .run()
            .await;
        for group in
            groups.map_err(api_error(|| "finding the kinds of network policies".to_owned()))?.groups()
        {
            if group.name() == VOLSYNC.group {
                all.extend(self.list(VOLSYNC, "").await?);
            }
            if group.name() == POD_MONITOR.group && group.recommended_kind(POD_MONITOR.name).is_some() {
                // The role `edit` does not always include them, and they guard neither data nor access.
                all.extend(self.list(POD_MONITOR, "").await.unwrap_or_default());
            }
            for (resource, can) in group.recommended_resources() {
                let is_policy = |(group, kind): &(&str, Option<&str>)| {
                    *group == resource.group && kind.is_none_or(|it| it == resource.kind)
                };
                if POLICIES.iter().any(is_policy) && can.supports_operation("list") {
                    all.extend(list(&Api::all_with(self.client.clone(), &resource), &resource, "").await?);
                }
            }
        }
        Ok(all.into_iter().map(object).collect())
    }

    /// False only if the API server says so. Few users may read StorageClasses.
    pub(super) async fn may_have_class(&self, name: &str) -> bool {
        let api = Api::<DynamicObject>::all_with(
            self.client.clone(),
            &kind("storage.k8s.io", "StorageClass").resource(),
        );
        !matches!(api.get_opt(name).await, Ok(None))
    }

    pub(super) async fn create(&self, kind: Kind, object: &Value) -> Result<Value, PluginError> {
        self.post(kind, object, false).await
    }

    /// Finds out whether the API server would accept the object.
    pub(super) async fn try_create(&self, kind: Kind, object: &Value) -> Result<(), PluginError> {
        self.post(kind, object, true).await.map(drop)
    }

    async fn post(&self, kind: Kind, object: &Value, dry_run: bool) -> Result<Value, PluginError> {
        let (how, name) = (PostParams { dry_run, ..PostParams::default() }, text(object, "/metadata/name"));
        let created = self.api(kind).create(&how, &typed(object)?).await;
        created.map(|object| json!(object)).map_err(failed("creating", kind, name))
    }

    /// Replaces an object by what `edit` makes of it. Returns the result, unless the object does not exist.
    pub(super) async fn change(
        &self,
        kind: Kind,
        name: &str,
        edit: impl Fn(&mut Value) -> Result<(), String>,
    ) -> Result<Option<Value>, PluginError> {
        for left in (0..CHANGE_ATTEMPTS).rev() {
            let Some(mut object) = self.get(kind, name).await? else { break };
            edit(&mut object).map_err(refusal)?;
            match self.api(kind).replace(name, &PostParams::default(), &typed(&object)?).await {
                Err(kube::Error::Api(status)) if [404, 409].contains(&status.code) && left > 0 => {}
                changed => return changed.map(|it| Some(json!(it))).map_err(failed("changing", kind, name)),
            }
        }
        Ok(None)
    }

    /// The same for an edit that cannot fail.
    pub(super) async fn edit(
        &self,
        kind: Kind,
        name: &str,
        edit: impl Fn(&mut Value),
    ) -> Result<Option<Value>, PluginError> {
        let edit = |object: &mut Value| {
            edit(object);
            Ok(())
        };
        self.change(kind, name, edit).await
    }

    /// Deletes this object, and no later one of its name.
    pub(super) async fn delete(&self, kind: Kind, object: &Value) -> Result<(), PluginError> {
        let (name, uid) = (text(object, "/metadata/name"), Some(text(object, "/metadata/uid").to_owned()));
        let how = DeleteParams::background().preconditions(Preconditions { uid, resource_version: None });
        match self.api(kind).delete(name, &how).await {
            Err(kube::Error::Api(status)) if [404, 409].contains(&status.code) => Ok(()),
            deleted => deleted.map(drop).map_err(failed("deleting", kind, name)),
        }
    }

    /// The same, and waits until it is gone.
    pub(super) async fn remove(&self, kind: Kind, object: &Value) -> Result<(), PluginError> {
        self.delete(kind, object).await?;
        let (name, uid) = (text(object, "/metadata/name"), text(object, "/metadata/uid"));
        self.until(async || {
            let is_there = self.get(kind, name).await?.is_some_and(|it| text(&it, "/metadata/uid") == uid);
            Ok(if is_there {
                Poll::Waiting(format!("the {} {name} is still being deleted", kind.name))
            } else {
                Poll::Done(())
            })
        })
        .await
    }

    pub(super) async fn until<T>(
        &self,
        mut poll: impl AsyncFnMut() -> Result<Poll<T>, PluginError>,
    ) -> Result<T, PluginError> {
        let begun = Instant::now();
        loop {
            match poll().await? {
                Poll::Done(found) => return Ok(found),
                Poll::Waiting(why) if begun.elapsed() > self.timeout => {
                    return Err(refusal(format!("after {} s (--timeout), {why}", self.timeout.as_secs())));
                }
                Poll::Waiting(_) => sleep(POLL_INTERVAL).await,
            }
        }
    }
}

pub(super) fn object(value: Value) -> Object {
    let namespace = value.pointer("/metadata/namespace").and_then(Value::as_str).map(str::to_owned);
    Object { source: "this namespace".to_owned(), namespace, value }
}

async fn list(
    api: &Api<DynamicObject>,
    resource: &ApiResource,
    selector: &str,
) -> Result<Vec<Value>, PluginError> {
    let found = api.list(&ListParams::default().labels(selector)).await;
    // The items of a list have no kind.
    let with_kind = |object: DynamicObject| {
        json!(DynamicObject { types: DynamicObject::new("", resource).types, ..object })
    };
    Ok(found
        .map_err(api_error(|| format!("listing {}", resource.plural)))?
        .into_iter()
        .map(with_kind)
        .collect())
}

fn typed(object: &Value) -> Result<DynamicObject, PluginError> {
    DynamicObject::deserialize(object).map_err(PluginError::Template)
}

fn failed(doing: &str, kind: Kind, name: &str) -> impl Fn(kube::Error) -> PluginError {
    api_error(move || format!("{doing} the {} {name}", kind.name))
}

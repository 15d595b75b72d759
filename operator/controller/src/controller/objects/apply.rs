//! Creates and updates the children by server-side apply, and only those that differ from what is wanted.
//!
//! An object that has a child's name but belongs to somebody else is never written to: the condition `NameConflict` holds until it is gone
//! or renamed.

mod learners;

use std::collections::HashMap;
use std::fmt::Debug;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{ConfigMap, Service};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::api::{DeleteParams, Patch, PatchParams};
use kube::{Api, Client, Resource, ResourceExt as _};
use outrigger_resources::cluster::build::{self, Budget, Children};
use outrigger_resources::cluster::headless;
use outrigger_resources::cluster::ids::{ClusterName, Pool};
use outrigger_resources::cluster::validate::Wanted;
use outrigger_resources::crd::singleton::{HOSTNAME_ANNOTATION, HOSTNAME_FIELD};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::diff::covers;
use super::errors::{Doing as _, PassError, is_refusal};
use super::fail_point;

/// On a child: the hash of what was last applied, which alone shows that a field is no longer wanted.
pub(super) const ASKED_ANNOTATION: &str = "outrigger.dev/asked-for";

/// On a StatefulSet: the terminating pods of another owner that have the names of its pods.
///
/// Its controller gets no event when they are gone, and by then may have backed off for minutes. A change of this annotation wakes it.
const WAITS_FOR_ANNOTATION: &str = "outrigger.dev/waits-for-pods";

/// The operator's name in `managedFields`.
pub(crate) const MANAGER: &str = "outrigger-operator";

/// What was last applied: for each kind and name, the hash of the wanted object and the resource version that resulted.
///
/// An API server may store a value in another form, which then always seems to differ. So an object is not applied again while neither the
/// hash nor the resource version has changed.
#[derive(Debug, Default)]
pub(crate) struct Written(HashMap<(String, String), (u64, Option<String>)>);

/// Why an object cannot be applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Obstacle {
    /// An object of that name belongs to somebody else.
    NameConflict(String),
    /// The API server refuses the object, in its words: a typo in the template, a quota, a policy.
    Refused(String),
    /// The user's headless Service does not give the members DNS records.
    Headless(String),
}

/// What may be written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Reach {
    /// Whether the StatefulSet is included.
    pub(crate) with_set: bool,
    /// Whether the wanted pod template is invalid, so that only the StatefulSet's replica count is written.
    pub(crate) keeps_template: bool,
    /// Whether the live NetworkPolicy stays as it is.
    pub(crate) keeps_policy: bool,
    /// Whether the StatefulSet is left out if the NetworkPolicy cannot be written, because its pods would start unprotected.
    pub(crate) needs_policy: bool,
}

/// The result of an apply.
#[derive(Debug, Default)]
pub(crate) struct Applied {
    pub(crate) obstacles: Vec<Obstacle>,
    /// Whether objects differed from what is wanted, written or not.
    pub(crate) differed: bool,
    /// Whether the wanted StatefulSet is invalid or was rejected. The live one could then not be created again.
    pub(crate) is_set_stale: bool,
}

/// Applies and deletes the objects of one cluster.
pub(crate) struct Applier<'a> {
    client: &'a Client,
    namespace: &'a str,
    cluster: &'a ClusterName,
    uid: &'a str,
    written: &'a mut Written,
    writes: bool,
    foreign_pods: Vec<String>,
    applied: Applied,
}

impl<'a> Applier<'a> {
    /// `uid` is the RaftCluster's. Unless `writes`, differences are only reported.
    pub(crate) fn new(
        client: &'a Client,
        wanted: &'a Wanted,
        uid: &'a str,
        written: &'a mut Written,
        writes: bool,
    ) -> Self {
        let (namespace, cluster) = (wanted.namespace.as_str(), &wanted.name);
        Self {
            client,
            namespace,
            cluster,
            uid,
            written,
            writes,
            foreign_pods: Vec::new(),
            applied: Applied::default(),
        }
    }

    pub(crate) fn finish(self) -> Applied {
        self.applied
    }

    pub(crate) fn add_obstacles(&mut self, obstacles: impl IntoIterator<Item = Obstacle>) {
        self.applied.obstacles.extend(obstacles);
    }

    /// Names the pods that keep the StatefulSet from creating its own.
    pub(crate) fn wait_for_pods(&mut self, names: Vec<String>) {
        self.foreign_pods = names;
    }

    /// Whether somebody else's Service has this name. That is then an obstacle.
    pub(crate) async fn is_service_taken(&mut self, name: &str) -> Result<bool, PassError> {
        let named = format!("Service {}/{name}", self.namespace);
        let live = self.api::<Service>().get_opt(name).await.doing(|| format!("reading {named}"))?;
        let is_taken = live.is_some_and(|live| !self.is_ours(&live));
        self.add_obstacles(is_taken.then_some(Obstacle::NameConflict(named)));
        Ok(is_taken)
    }

    /// Writes the voters' objects that differ.
    pub(crate) async fn voters(&mut self, children: &Children, reach: Reach) -> Result<(), PassError> {
        self.headless(children).await?;
        self.one::<Service>(&children.client).await?;
        self.one::<ConfigMap>(&children.config).await?;
        if let Some(client_ca) = &children.client_ca {
            self.one::<ConfigMap>(client_ca).await?;
        }
        let reach = self.policy(children.policy.as_ref(), &build::policy_name(self.cluster), reach).await?;
        match &children.budget {
            Budget::Wanted(budget) => self.one::<PodDisruptionBudget>(budget).await?,
            Budget::Unwanted => self.gone::<PodDisruptionBudget>(&build::budget_name(self.cluster)).await?,
            Budget::AsItIs => {}
        }
        self.stateful_set(&children.stateful_set, reach).await
    }

    /// Writes the arbiter's StatefulSet, which shares the headless Service and the NetworkPolicy of the `voters`.
    pub(crate) async fn arbiter(
        &mut self,
        voters: &Children,
        set: &Value,
        reach: Reach,
    ) -> Result<(), PassError> {
        if voters.allows_own_headless
            && let Some(own) = self.users_service(&voters.headless.name_any()).await?
        {
            let problem = headless::arbiter_problem(&own, set, self.cluster);
            let named = format!("Service {}/{}", self.namespace, own.name_any());
            self.add_obstacles(
                problem.map(|problem| Obstacle::Headless(format!("{named} (spec.serviceName): {problem}"))),
            );
        }
        let reach = self.policy(voters.policy.as_ref(), &build::policy_name(self.cluster), reach).await?;
        self.stateful_set(set, reach).await
    }

    /// Deletes a pool's StatefulSet, once it has no pods.
    pub(crate) async fn remove_set(&mut self, pool: Pool) -> Result<(), PassError> {
        self.applied.is_set_stale = true;
        self.gone::<StatefulSet>(&self.cluster.set(pool)).await
    }

    /// Applies or deletes a NetworkPolicy. Returns `reach`, without the StatefulSet if its pods would start unprotected.
    async fn policy(
        &mut self,
        policy: Option<&impl Serialize>,
        name: &str,
        reach: Reach,
    ) -> Result<Reach, PassError> {
        let obstacles = self.applied.obstacles.len();
        match policy {
            Some(_) if reach.keeps_policy => {}
            Some(policy) => self.one::<NetworkPolicy>(policy).await?,
            None => self.gone::<NetworkPolicy>(name).await?,
        }
        let is_unprotected = reach.needs_policy && self.applied.obstacles.len() > obstacles;
        Ok(Reach { with_set: reach.with_set && !is_unprotected, ..reach })
    }

    fn api<K>(&self) -> Api<K>
    where
        K: Resource<Scope = NamespaceResourceScope, DynamicType = ()>,
    {
        Api::namespaced(self.client.clone(), self.namespace)
    }

    fn is_ours<K: Resource>(&self, live: &K) -> bool {
        is_ours(live, self.uid, self.cluster)
    }

    /// Applies a StatefulSet, or only its replica count if the template is invalid or rejected.
    async fn stateful_set(&mut self, wanted: &Value, reach: Reach) -> Result<(), PassError> {
        if !reach.with_set {
            return Ok(());
        }
        let obstacles = self.applied.obstacles.len();
        if !reach.keeps_template {
            let mut wanted = wanted.clone();
            if !self.foreign_pods.is_empty() {
                annotate(&mut wanted, WAITS_FOR_ANNOTATION, self.foreign_pods.join(","));
            }
            self.one::<StatefulSet>(&wanted).await?;
        }
        self.applied.is_set_stale = reach.keeps_template || self.applied.obstacles.len() > obstacles;
        if self.applied.is_set_stale && self.writes {
            self.scale(wanted).await?;
        }
        Ok(())
    }

    /// Applies the headless Service, or only checks it if it is the user's.
    async fn headless(&mut self, children: &Children) -> Result<(), PassError> {
        if children.allows_own_headless
            && let Some(own) = self.users_service(&children.headless.name_any()).await?
        {
            self.check_headless(&own, &children.stateful_set, "spec.serviceName");
            return Ok(());
        }
        self.one::<Service>(&children.headless).await
    }

    /// The Service with this name, if the user manages it.
    async fn users_service(&self, name: &str) -> Result<Option<Service>, PassError> {
        let live = self.api::<Service>().get_opt(name).await;
        let live = live.doing(|| format!("reading Service {}/{name}", self.namespace))?;
        Ok(live.filter(|live| !self.is_ours(live) || headless::is_taken_over(live, MANAGER)))
    }

    /// Reports why a Service cannot give DNS names to the pods of a StatefulSet. `fields` are those that depend on it.
    fn check_headless(&mut self, service: &Service, set: &Value, fields: &str) {
        let labels = set.pointer("/spec/template/metadata/labels").and_then(Value::as_object);
        let labels = labels
            .into_iter()
            .flatten()
            .filter_map(|(key, value)| Some((key.clone(), value.as_str()?.to_owned())));
        let problems = headless::problems(service, &labels.collect());
        if !problems.is_empty() {
            let named = format!("Service {}/{}", self.namespace, service.name_any());
            self.applied
                .obstacles
                .push(Obstacle::Headless(format!("{named} ({fields}): {}", problems.join("; "))));
        }
    }

    pub(crate) async fn one<K>(&mut self, wanted: &impl Serialize) -> Result<(), PassError>
    where
        K: Resource<Scope = NamespaceResourceScope, DynamicType = ()>
            + Clone
            + Debug
            + Serialize
            + DeserializeOwned,
    {
        let (kind, api, wanted) =
            (K::kind(&()).into_owned(), self.api::<K>(), &serde_json::to_value(wanted)?);
        let name = wanted.pointer("/metadata/name").and_then(Value::as_str).unwrap_or_default().to_owned();
        let named = || format!("{kind} {}/{name}", self.namespace);
        let live = api.get_opt(&name).await.doing(|| format!("reading {}", named()))?;
        if let Some(live) = &live
            && !self.is_ours(live)
        {
            self.applied.obstacles.push(Obstacle::NameConflict(named()));
            return Ok(());
        }
        let key = (kind.clone(), name.clone());
        let asked = hash(wanted);
        let mut wanted = wanted.clone();
        annotate(&mut wanted, ASKED_ANNOTATION, format!("{asked:016x}"));
        if let Some(live) = &live {
            let known = self
                .written
                .0
                .get(&key)
                .is_some_and(|(hash, version)| *hash == asked && *version == live.resource_version());
            if known || covers(&serde_json::to_value(live)?, &wanted) {
                return Ok(());
            }
        }
        set(&mut wanted, "apiVersion", K::api_version(&()).into_owned().into());
        set(&mut wanted, "kind", kind.clone().into());
        // The resource version makes this a compare-and-set: if two operators both believe that they lead, one of them is rejected.
        let version = live.as_ref().and_then(|live| live.resource_version());
        if let (Some(version), Some(metadata)) = (version, wanted.get_mut("metadata")) {
            set(metadata, "resourceVersion", version.into());
        }
        let mut how = PatchParams::apply(MANAGER).force().validation_strict();
        how.dry_run = !self.writes;
        let mut result = api.patch(&name, &how, &Patch::Apply(&wanted)).await;
        if let Err(kube::Error::Api(status)) = &result
            && drop_unknown_hostname(&mut wanted, &status.message)
        {
            result = api.patch(&name, &how, &Patch::Apply(&wanted)).await;
        }
        match result {
            // Only the API server knows whether a value in another form is another value: `cpu: 1` is stored as `"1"`.
            Ok(made) if live.as_ref().is_some_and(|live| is_same(live, &made)) => {
                self.written.0.insert(key, (asked, made.resource_version()));
                Ok(())
            }
            Ok(_) if !self.writes => {
                self.applied.differed = true;
                Ok(())
            }
            Ok(made) => {
                self.applied.differed = true;
                tracing::info!(object = named(), "applied");
                fail_point::reached("child-applied");
                self.written.0.insert(key, (asked, made.resource_version()));
                Ok(())
            }
            // An error in the object itself is reported in the status; the next pass tries again.
            Err(kube::Error::Api(status)) if is_refusal(&status) => {
                self.applied.differed = true;
                if self.writes {
                    let said = format!("{}: {}", named(), status.message);
                    self.applied.obstacles.push(Obstacle::Refused(said));
                }
                Ok(())
            }
            Err(error) => Err(error).doing(|| format!("applying {}", named())),
        }
    }

    /// Writes only the replica count of the StatefulSet, so that an error in the template does not stop scaling.
    async fn scale(&mut self, wanted: &Value) -> Result<(), PassError> {
        let api = self.api::<StatefulSet>();
        let name = wanted.pointer("/metadata/name").and_then(Value::as_str).unwrap_or_default().to_owned();
        let named = format!("StatefulSet {}/{name}", self.namespace);
        let replicas = wanted.pointer("/spec/replicas").and_then(Value::as_i64);
        let differs =
            |live: &StatefulSet| live.spec.as_ref().and_then(|spec| spec.replicas).map(i64::from) != replicas;
        let live = api.get_opt(&name).await.doing(|| format!("reading {named}"))?;
        let Some(live) = live.filter(|live| self.is_ours(live) && differs(live)) else { return Ok(()) };
        let patch =
            json!({"metadata": {"resourceVersion": live.resource_version()}, "spec": {"replicas": replicas}});
        let how = PatchParams { field_manager: Some(MANAGER.to_owned()), ..PatchParams::default() };
        self.applied.differed = true;
        if let Err(error) =
            api.patch(&name, &how, &Patch::Merge(&patch)).await.doing(|| format!("scaling {named}"))
        {
            self.applied.obstacles.push(Obstacle::Refused(error.refusal()?));
        }
        Ok(())
    }

    pub(crate) async fn gone<K>(&mut self, name: &str) -> Result<(), PassError>
    where
        K: Resource<Scope = NamespaceResourceScope, DynamicType = ()> + Clone + Debug + DeserializeOwned,
    {
        let (kind, api) = (K::kind(&()).into_owned(), self.api::<K>());
        let named = || format!("{kind} {}/{name}", self.namespace);
        let live = api.get_opt(name).await.doing(|| format!("reading {}", named()))?;
        if live.is_some_and(|live| self.is_ours(&live)) {
            self.applied.differed = true;
            if !self.writes {
                return Ok(());
            }
            api.delete(name, &DeleteParams::default()).await.doing(|| format!("deleting {}", named()))?;
        }
        Ok(())
    }
}

/// Removes the operator's host name from a StatefulSet if the API server does not know that field. Returns whether it has.
fn drop_unknown_hostname(wanted: &mut Value, refusal: &str) -> bool {
    let annotations = wanted.pointer("/spec/template/metadata/annotations");
    if annotations.is_none_or(|all| all.get(HOSTNAME_ANNOTATION).is_none())
        || !refusal.contains(&format!(".{}: field not declared in schema", HOSTNAME_FIELD))
    {
        return false;
    }
    let pod = wanted.pointer_mut("/spec/template/spec").and_then(Value::as_object_mut);
    pod.and_then(|pod| pod.remove(HOSTNAME_FIELD)).is_some()
}

/// Whether an apply has changed nothing but what was noted about it.
fn is_same<K: Resource + Clone + Serialize>(live: &K, made: &K) -> bool {
    let content = |of: &K| {
        let mut of = of.clone();
        let metadata = of.meta_mut();
        (metadata.managed_fields, metadata.resource_version) = (None, None);
        metadata.annotations.as_mut().and_then(|annotations| annotations.remove(ASKED_ANNOTATION));
        serde_json::to_value(of).ok()
    };
    content(live) == content(made)
}

/// Whether an object belongs to a cluster: the cluster owns it, or it has no owner and was made for a cluster of this name.
///
/// Objects lose their owner when a deletion leaves the children, or when they are restored without owner references.
pub(crate) fn is_ours<K: Resource>(live: &K, uid: &str, cluster: &ClusterName) -> bool {
    let owners = live.owner_references();
    let orphan = || {
        let made = build::labels_of(cluster);
        // The spec may replace every label of a Service except the cluster's.
        let is_applied = live.annotations().contains_key(ASKED_ANNOTATION)
            && live.labels().get(build::CLUSTER_LABEL) == Some(&cluster.0);
        owners.iter().all(|owner| owner.controller != Some(true))
            && (is_applied || made.iter().all(|(label, value)| live.labels().get(label) == Some(value)))
    };
    owners.iter().any(|owner| owner.uid == uid) || orphan()
}

fn annotate(object: &mut Value, key: &str, value: String) {
    if let Some(Value::Object(metadata)) = object.get_mut("metadata") {
        set(metadata.entry("annotations").or_insert_with(|| json!({})), key, value.into());
    }
}

fn set(of: &mut Value, key: &str, value: Value) {
    if let Value::Object(fields) = of {
        fields.insert(key.to_owned(), value);
    }
}

/// The hash of an object, stable within one build; if another build hashes differently, each object is applied once more.
fn hash(value: &Value) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.to_string().hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_operators_host_name_is_left_out_for_an_api_server_that_lacks_the_field() {
        let unknown = |field: &str| {
            format!(
                "failed to create typed patch object (shop/a; apps/v1, Kind=StatefulSet): .spec.template.spec.{field}: field not declared in schema"
            )
        };
        for (annotations, field, is_dropped) in [
            (json!({HOSTNAME_ANNOTATION: "a-0"}), HOSTNAME_FIELD, true),
            (json!({HOSTNAME_ANNOTATION: "a-0"}), "typo", false),
            (json!({}), HOSTNAME_FIELD, false),
        ] {
            let template = json!({"metadata": {"annotations": annotations}, "spec": {HOSTNAME_FIELD: "a-0"}});
            let mut set = json!({"spec": {"template": template}});
            assert_eq!(drop_unknown_hostname(&mut set, &unknown(field)), is_dropped, "{annotations} {field}");
            assert_eq!(set["spec"]["template"]["spec"][HOSTNAME_FIELD].is_null(), is_dropped);
        }
    }

    #[test]
    fn an_apply_that_only_notes_who_applied_it_has_changed_nothing() {
        let of = |version: &str, asked: &str, port: i32| -> Service {
            let metadata = json!({
                "name": "orders-client", "resourceVersion": version, "annotations": {ASKED_ANNOTATION: asked},
                "managedFields": [{"manager": version}],
            });
            serde_json::from_value(json!({"metadata": metadata, "spec": {"ports": [{"port": port}]}}))
                .unwrap()
        };
        assert!(is_same(&of("1", "a", 2379), &of("2", "b", 2379)));
        assert!(!is_same(&of("1", "a", 2379), &of("2", "a", 2380)));
    }
}

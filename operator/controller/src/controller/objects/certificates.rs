//! Keeps a cluster's certificates in its two Secrets, and makes the clients that use the operator's own certificate.
//!
//! Each write of a Secret names the version that was read: if two operators both make a first authority, one of them is rejected. The
//! operator's own certificate exists only in memory.

use std::sync::Arc;
use std::time::Duration;

use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use k8s_openapi::jiff::Timestamp;
use kube::api::PostParams;
use kube::{Api, Client, ResourceExt as _};
use outrigger_resources::admin_client::{AdminClients, Deadlines};
use outrigger_resources::certificates::{
    BUNDLE, Certificates, Files, Lifetimes, Subjects, operators_ends, renew,
};
use outrigger_resources::cluster::build::{self, Settings};
use outrigger_resources::cluster::ids::PerPool;
use outrigger_resources::cluster::validate::Wanted;
use outrigger_resources::crd::KIND;
use outrigger_tls::{Cluster, Issued};
use tokio::time::Instant;

use super::apply::{MANAGER, Obstacle, is_ours};
use super::errors::{Doing as _, PassError};
use super::fail_point;

/// How long unchanged Secrets need no new check: time alone makes a renewal due only after weeks.
const JUDGED_AGAIN: Duration = Duration::from_secs(10);

/// What is remembered of one cluster's certificates.
#[derive(Debug, Default)]
pub(crate) struct CertificateCache(Option<Good>);

#[derive(Debug)]
struct Good {
    /// The versions of both Secrets, and the pods, at the last check; `None` if a Secret could not be written.
    judged: Option<Judged>,
    at: Instant,
    operator: Option<Issued>,
    bundle: Option<String>,
    clients: Arc<AdminClients>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Judged {
    versions: [Option<String>; 2],
    pods: Vec<String>,
}

/// What a pass needs to know of the cluster.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CertificateRequest<'a> {
    pub(crate) wanted: &'a Wanted,
    pub(crate) owner: &'a OwnerReference,
    pub(crate) settings: &'a Settings,
    pub(crate) lifetimes: Lifetimes,
    /// How many pods need certificates.
    pub(crate) pods: PerPool<u8>,
}

/// The result of [`CertificateCache::keep`].
#[derive(Debug)]
pub(crate) struct Certified {
    /// The clients for calls to members; `None` before the first certificates.
    pub(crate) clients: Option<Arc<AdminClients>>,
    /// Why a Secret cannot be written; no new pod may mount it then.
    pub(crate) obstacles: Vec<Obstacle>,
}

impl CertificateCache {
    /// Keeps both Secrets up to date, also while the cluster is paused or its spec is wrong: expired certificates would cost it the quorum.
    ///
    /// Only the first certificates are not made while it is paused.
    pub(crate) async fn keep(
        &mut self,
        client: &Client,
        request: CertificateRequest<'_>,
    ) -> Result<Certified, PassError> {
        let CertificateRequest { wanted, owner, .. } = request;
        let api: Api<Secret> = Api::namespaced(client.clone(), &wanted.namespace);
        let names = names(wanted);
        let mut live = [None, None];
        let mut foreign = Vec::new();
        for (name, live) in names.iter().zip(&mut live) {
            let named = || format!("Secret {}/{name}", wanted.namespace);
            *live = api.get_opt(name).await.doing(|| format!("reading {}", named()))?;
            if live.as_ref().is_some_and(|live| !is_ours(live, &owner.uid, &wanted.name)) {
                foreign.push(Obstacle::NameConflict(named()));
            }
        }
        if !foreign.is_empty() {
            return Ok(Certified { clients: self.clients(), obstacles: foreign });
        }
        let versions = live.each_ref().map(|live| live.as_ref().and_then(Secret::resource_version));
        let pods: Vec<String> = request.pods.pods().map(|pod| wanted.name.pod(pod)).collect();
        let judged = Judged { versions, pods };
        if let Some(good) = &self.0
            && good.judged.as_ref() == Some(&judged)
            && good.at.elapsed() < JUDGED_AGAIN
        {
            return Ok(Certified { clients: self.clients(), obstacles: Vec::new() });
        }
        self.judge(&api, request, live, judged).await
    }

    async fn judge(
        &mut self,
        api: &Api<Secret>,
        request: CertificateRequest<'_>,
        live: [Option<Secret>; 2],
        mut judged: Judged,
    ) -> Result<Certified, PassError> {
        let CertificateRequest { wanted, owner, settings, lifetimes, .. } = request;
        let cluster = Cluster { namespace: wanted.namespace.clone(), name: wanted.name.0.clone() };
        let zone = build::zone(wanted, settings);
        let subjects = Subjects { cluster: &cluster, pods: &judged.pods, zone: &zone };
        let [authority, members] = live.each_ref().map(|live| live.as_ref().map(files).unwrap_or_default());
        let operator = self.0.as_ref().and_then(|good| good.operator.clone());
        let kept = Certificates { authority, members, operator };
        let made = renew(&kept, subjects, Timestamp::now().as_second(), lifetimes)?;
        let mut obstacles = Vec::new();
        if !wanted.paused || live.iter().any(Option::is_some) {
            // The authority's Secret is written first. If this process died in between, certificates of an authority that was never saved
            // would be useless.
            let wanted_files = [&made.authority, &made.members];
            for (((name, live), files), version) in
                names(wanted).into_iter().zip(live).zip(wanted_files).zip(&mut judged.versions)
            {
                let secret = build::secret(wanted, owner, name, files);
                match write(api, live, secret).await {
                    Ok(written) => *version = written,
                    Err(error) => {
                        obstacles.push(Obstacle::Refused(error.refusal()?));
                        break;
                    }
                }
            }
        }
        let clients = self.speak(&made)?;
        let bundle = made.members.get(BUNDLE).cloned();
        // After a refused write, the next pass tries again and reports the obstacle until the write succeeds.
        let judged = obstacles.is_empty().then_some(judged);
        self.0 = Some(Good {
            judged,
            at: Instant::now(),
            operator: made.operator,
            bundle,
            clients: Arc::clone(&clients),
        });
        Ok(Certified { clients: Some(clients), obstacles })
    }

    /// The present clients, or new ones if the operator's certificate or the trusted authorities have changed.
    fn speak(&self, made: &Certificates) -> Result<Arc<AdminClients>, PassError> {
        let same =
            |good: &&Good| good.operator == made.operator && good.bundle.as_ref() == made.members.get(BUNDLE);
        if let Some(good) = self.0.as_ref().filter(same) {
            return Ok(Arc::clone(&good.clients));
        }
        Ok(Arc::new(AdminClients::new(Deadlines::default(), operators_ends(made)?)))
    }

    fn clients(&self) -> Option<Arc<AdminClients>> {
        self.0.as_ref().map(|good| Arc::clone(&good.clients))
    }
}

/// The authority's Secret, and the members'.
fn names(wanted: &Wanted) -> [String; 2] {
    [build::authority_name(&wanted.name), build::peer_tls_name(&wanted.name)]
}

/// The files of a Secret; one that is not text is replaced later, like any damaged certificate.
pub(crate) fn files(secret: &Secret) -> Files {
    let data = secret.data.iter().flatten();
    data.map(|(file, text)| (file.clone(), String::from_utf8_lossy(&text.0).into_owned())).collect()
}

/// Writes a Secret if it differs, and returns its resource version.
///
/// A conflict means that somebody else has written it: the next pass decides anew.
pub(crate) async fn write(
    api: &Api<Secret>,
    live: Option<Secret>,
    secret: Secret,
) -> Result<Option<String>, PassError> {
    let how = PostParams { field_manager: Some(MANAGER.to_owned()), ..PostParams::default() };
    let (name, namespace) = (secret.name_any(), secret.namespace().unwrap_or_default());
    let named = || format!("writing Secret {namespace}/{name}");
    let written = match live {
        None => api.create(&how, &secret).await.doing(named)?,
        Some(live) => {
            let mut metadata = merged_metadata(&live, &secret);
            if metadata == live.metadata && live.data == secret.data {
                return Ok(live.resource_version());
            }
            metadata.managed_fields = None;
            let changed = Secret { metadata, ..secret.clone() };
            api.replace(&name, &how, &changed).await.doing(named)?
        }
    };
    tracing::info!(secret = name, namespace, "certificates written");
    fail_point::reached("secret-written");
    Ok(written.resource_version())
}

/// The metadata of `live` with that of `wanted`. Labels, annotations and owners that others have added are kept.
fn merged_metadata(live: &Secret, wanted: &Secret) -> ObjectMeta {
    let mut metadata = live.metadata.clone();
    let labels = metadata.labels.get_or_insert_default();
    if labels.get(build::INSTANCE_LABEL) == labels.get(build::CLUSTER_LABEL) {
        labels.remove(build::INSTANCE_LABEL);
    }
    labels.extend(wanted.labels().clone());
    if let Some(annotations) = &wanted.metadata.annotations {
        metadata.annotations.get_or_insert_default().extend(annotations.clone());
    }
    let others = live
        .owner_references()
        .iter()
        .filter(|owner| owner.kind != KIND && !wanted.owner_references().contains(owner));
    let owners: Vec<OwnerReference> = wanted.owner_references().iter().chain(others).cloned().collect();
    metadata.owner_references = (!owners.is_empty()).then_some(owners);
    metadata
}

#[cfg(test)]
mod tests {
    use outrigger_kube::FakeApi;
    use outrigger_resources::cluster::validate::validate;
    use outrigger_resources::crd::RaftCluster;
    use serde_json::json;

    use super::*;

    const PATH: &str = "/api/v1/namespaces/shop/secrets/orders-ca";

    #[tokio::test]
    async fn secrets_that_were_left_without_an_owner_get_the_next_one_and_keep_their_content() {
        let mut cluster = RaftCluster::new("orders", serde_json::from_value(json!({})).unwrap());
        cluster.metadata.namespace = Some("shop".into());
        let (api, wanted) = (FakeApi::default(), validate(&cluster).unwrap());
        let settings = Settings {
            sidecar_image: "example.test/outrigger:1".into(),
            cluster_domain: "cluster.local".into(),
            operator_namespace: "outrigger-system".into(),
            user_ids: true,
            network_policies: true,
            default_access: outrigger_resources::crd::AccessScope::Namespace,
        };
        let owner = OwnerReference { uid: "2".into(), name: "orders".into(), ..OwnerReference::default() };
        let lifetimes = Lifetimes { authority: 900_000, leaf: 90_000, overlap: 3600 };
        let request = CertificateRequest {
            wanted: &wanted,
            owner: &owner,
            settings: &settings,
            lifetimes,
            pods: PerPool::voters(3, 0),
        };
        CertificateCache::default().keep(&api.client(), request).await.unwrap();
        let made = api.get(PATH).unwrap();
        let mut left = made.clone();
        left["metadata"].as_object_mut().unwrap().remove("ownerReferences");
        api.put(PATH, left);
        CertificateCache::default().keep(&api.client(), request).await.unwrap();
        let taken = api.get(PATH).unwrap();
        assert_eq!(taken["metadata"]["ownerReferences"][0]["uid"], "2");
        assert_eq!(taken["data"], made["data"]);
    }
}

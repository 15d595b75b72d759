//! The Jobs that move snapshot files between members and where they are stored.
//!
//! Their pods have the sidecar's image and a certificate that allows one thing. They are no part of the cluster: they never carry the label by
//! which its Services, its disruption budget and the operator select members.

use std::collections::BTreeMap;

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use outrigger_settings::job::{Command, Flag, Variable, Verb};
use serde_json::{Value, json};

use super::job_store::{self, CA_PATH, CREDENTIALS_PATH, STORE_PATH};
use super::pod::{USER, sidecar_security};
use super::{PEER_PORT, Settings, job_metadata, labels, zone};
use crate::cluster::ids::ClusterName;
use crate::cluster::validate::Wanted;
use crate::crd::RaftClusterSpec;
use crate::crd::backup::{BackupSpec, BackupTarget};

/// On a Job: the generation of the RaftCluster that it was made from.
pub const GENERATION_ANNOTATION: &str = "outrigger.dev/cluster-generation";
/// The container that does the work.
pub const WORKER: &str = "outrigger-job";
const IDENTITY_PATH: &str = "/etc/outrigger/age";
/// The volume with the certificate, which a Job that asks no member lacks.
pub const TLS_VOLUME: &str = "tls";
/// Where that volume is mounted.
pub const TLS_PATH: &str = "/etc/outrigger/job-tls";
/// Where the Job has room for a file.
pub const WORK_PATH: &str = "/var/lib/outrigger/work";
/// The container's termination message.
pub const REPORT_PATH: &str = "/dev/termination-log";
/// How long a Job may take, with all its tries, in seconds, and longer for a large quota.
const DEADLINE_SECONDS: u64 = 3600;
/// How much of a file a slow store takes and gives back in a second.
const SLOW_BYTES_A_SECOND: u64 = 5 << 20;
/// How long an ended Job is kept for its log, in seconds.
const KEPT_SECONDS: i64 = 86_400;
/// How often it is tried again.
const TRIED_AGAIN: i32 = 2;

/// What a Job is made from.
#[derive(Clone, Copy, Debug)]
pub struct JobBlueprint<'a> {
    /// The Job's name; its Secret has the same.
    pub name: &'a str,
    /// Whose it is.
    pub owner: &'a OwnerReference,
    /// The cluster.
    pub wanted: &'a Wanted,
    /// Its spec, as written.
    pub spec: &'a RaftClusterSpec,
    /// The generation of that spec.
    pub generation: Option<i64>,
    /// What the operator was started with.
    pub settings: &'a Settings,
    /// Where files are stored.
    pub store: &'a BackupTarget,
    /// The account that the store is reached by.
    pub account: Option<&'a str>,
    /// What it does, without the flags for the store and the certificate.
    pub command: &'a Command,
    /// The Secret with the private keys, instead of `spec.backup.encryption.identitySecret`. A pod that writes gets neither.
    pub identity: Option<&'a str>,
}

impl JobBlueprint<'_> {
    /// Whether the Job only verifies a file. A person waits for its result, so it is not retried.
    fn is_fetch(&self) -> bool {
        self.command.verb == Verb::Fetch
    }

    /// A verification replays the whole window, which takes less time than the cluster took to write it.
    fn deadline_seconds(&self) -> u64 {
        let continuous = self.spec.backup.as_ref().and_then(|backup| backup.continuous.as_ref());
        let replayed_days = continuous
            .filter(|_| self.command.verb == Verb::Verify)
            .map_or(0, |archive| archive.window_days.unsigned_abs());
        DEADLINE_SECONDS
            + self.wanted.quota_bytes / SLOW_BYTES_A_SECOND
            + u64::from(replayed_days) * 24 * 3600
    }

    fn identity(&self) -> Option<&str> {
        let default = || self.spec.backup.as_ref()?.encryption.as_ref()?.identity_secret.as_deref();
        self.identity.or_else(default).filter(|_| self.command.verb.is_read_only())
    }

    /// Whether the quota bounds its files. It does not bound a file beside its ciphertext, nor a replay, which any restore may need.
    fn has_one_file(&self) -> bool {
        self.command.verb == Verb::Save && !self.command.has(Flag::ENCRYPT_TO)
    }

    pub(super) fn labels(&self) -> BTreeMap<String, String> {
        let mut labels = job_metadata::labels(&self.wanted.name, self.spec);
        if self.store.azure.as_ref().is_some_and(|azure| azure.credentials_secret.is_none()) {
            labels.entry("azure.workload.identity/use".to_owned()).or_insert_with(|| "true".to_owned());
        }
        labels
    }
}

/// Makes the Job.
#[must_use]
pub fn job(blueprint: JobBlueprint<'_>) -> Value {
    let JobBlueprint { name, owner, wanted, .. } = blueprint;
    let labels = blueprint.labels();
    let annotations = job_metadata::annotations(blueprint.spec);
    let made_from: BTreeMap<_, _> =
        blueprint.generation.map(|made| (GENERATION_ANNOTATION, made.to_string())).into_iter().collect();
    json!({
        "apiVersion": "batch/v1",
        "kind": "Job",
        "metadata": {
            "name": name, "namespace": wanted.namespace, "labels": labels, "annotations": made_from, "ownerReferences": [owner],
        },
        "spec": {
            "backoffLimit": if blueprint.is_fetch() { 0 } else { TRIED_AGAIN },
            "activeDeadlineSeconds": blueprint.deadline_seconds(),
            "ttlSecondsAfterFinished": KEPT_SECONDS,
            "template": {"metadata": {"labels": labels, "annotations": annotations}, "spec": pod(blueprint)},
        },
    })
}

/// The volumes, and their mounts.
fn volumes(blueprint: JobBlueprint<'_>) -> (Vec<Value>, Vec<Value>) {
    let JobBlueprint { name, wanted, store, command, .. } = blueprint;
    // This also keeps the kubelet from applying `fsGroup` to the files of a PVC.
    let is_read_only = command.verb.is_read_only();
    let (mut volumes, mut mounts) = (Vec::new(), Vec::new());
    if command.verb != Verb::Verify {
        volumes.push(json!({"name": TLS_VOLUME, "secret": {"secretName": name, "defaultMode": 0o440}}));
        mounts.push(json!({"name": TLS_VOLUME, "mountPath": TLS_PATH, "readOnly": true}));
    }
    let work = if blueprint.has_one_file() { json!({"sizeLimit": room(wanted)}) } else { json!({}) };
    volumes.push(json!({"name": "work", "emptyDir": work}));
    mounts.push(json!({"name": "work", "mountPath": WORK_PATH}));
    if let Some(ca) = store.settings().ca_config_map {
        volumes.push(json!({"name": "store-ca", "configMap": {"name": ca}}));
        mounts.push(json!({"name": "store-ca", "mountPath": CA_PATH, "readOnly": true}));
    }
    if let Some(claim) = &store.persistent_volume_claim {
        let claim = json!({"claimName": claim.claim_name, "readOnly": is_read_only});
        volumes.push(json!({"name": "store", "persistentVolumeClaim": claim}));
        mounts.push(json!({"name": "store", "mountPath": STORE_PATH, "readOnly": is_read_only}));
    }
    if let Some(secret) = job_store::credential_files(store).filter(|_| command.verb == Verb::Archive) {
        volumes.push(json!({"name": "store-credentials", "secret": secret}));
        mounts.push(json!({"name": "store-credentials", "mountPath": CREDENTIALS_PATH, "readOnly": true}));
    }
    if let Some(secret) = blueprint.identity() {
        let items = json!([{"key": "identity", "path": "identity"}]);
        volumes.push(json!({"name": "identity", "secret": {"secretName": secret, "items": items, "defaultMode": 0o440}}));
        mounts.push(json!({"name": "identity", "mountPath": IDENTITY_PATH, "readOnly": true}));
    }
    (volumes, mounts)
}

/// Not the template's affinity to pods: that keeps members apart, and a Job is none.
fn affinity(JobBlueprint { wanted, spec, store, .. }: JobBlueprint<'_>) -> Option<Value> {
    let nodes =
        spec.template.pointer("/spec/affinity/nodeAffinity").map(|nodes| ("nodeAffinity", nodes.clone()));
    // The archiver keeps a ReadWriteOnce PVC attached to its node. The first of these pods matches its own term, and may run anywhere.
    let shares_claim = store.persistent_volume_claim.is_some()
        && spec.backup.as_ref().is_some_and(|backup| {
            backup.continuous.is_some() && backup.to.settings().name == store.settings().name
        });
    let term =
        |labels| json!({"labelSelector": {"matchLabels": labels}, "topologyKey": "kubernetes.io/hostname"});
    let own = term(json!({labels::JOB_LABEL: wanted.name.0}));
    let pods = shares_claim
        .then(|| ("podAffinity", json!({"requiredDuringSchedulingIgnoredDuringExecution": [own]})));
    // Another cluster's archiver may have it, as in a restore under a new name.
    let pods = pods.or_else(|| {
        let (label, claim) = job_store::claim_label(store)?;
        let terms = json!([{"weight": 100, "podAffinityTerm": term(json!({label: claim}))}]);
        Some(("podAffinity", json!({"preferredDuringSchedulingIgnoredDuringExecution": terms})))
    });
    (nodes.is_some() || pods.is_some()).then(|| nodes.into_iter().chain(pods).collect())
}

pub(super) fn pod(blueprint: JobBlueprint<'_>) -> Value {
    let JobBlueprint { wanted, spec, settings, store, .. } = blueprint;
    let (volumes, mounts) = volumes(blueprint);
    let image = spec.sidecar.image.as_deref().unwrap_or(&settings.sidecar_image);
    let mut command = blueprint.command.clone();
    job_store::add_flags(store, &mut command);
    if !blueprint.is_fetch() {
        command.flag(Flag::TLS_DIR, TLS_PATH);
        command.flag(Flag::WORK_DIR, WORK_PATH);
        command.flags(Flag::REPORT, (command.verb != Verb::Archive).then_some(REPORT_PATH));
    }
    let mut pod = json!({
        "restartPolicy": "Never",
        "automountServiceAccountToken": false,
        "containers": [{
            "name": WORKER,
            "image": image,
            "args": command.line(),
            "env": environment(blueprint),
            // Whatever ends it before it can report is in its log.
            "terminationMessagePolicy": "FallbackToLogsOnError",
            "securityContext": container_security(blueprint),
            "resources": resources(wanted, spec),
            "volumeMounts": mounts,
        }],
        "volumes": volumes,
    });
    if let Value::Object(pod) = &mut pod {
        if let Some(account) = blueprint.account {
            pod.insert("serviceAccountName".to_owned(), json!(account));
        }
        let group = spec.jobs.as_ref().and_then(|jobs| jobs.fs_group).map(i64::from);
        if let Some(group) = group.or(settings.user_ids.then_some(i64::from(USER))) {
            pod.insert(
                "securityContext".to_owned(),
                json!({"fsGroup": group, "fsGroupChangePolicy": "OnRootMismatch"}),
            );
        }
        // Where the members may run, and by what their image is pulled, holds for the Job, too.
        for field in ["imagePullSecrets", "tolerations", "nodeSelector", "priorityClassName"] {
            if let Some(value) = spec.template.pointer(&format!("/spec/{field}")) {
                pod.insert(field.to_owned(), value.clone());
            }
        }
        pod.extend(affinity(blueprint).map(|affinity| ("affinity".to_owned(), affinity)));
    }
    pod
}

/// Room for a file, and for its content in memory: its keys are below twice the quota, and an application's state and commands below twice their limit; the
/// state is in memory once more while its pieces are put together.
fn room(wanted: &Wanted) -> String {
    let application = wanted.application_bytes.unwrap_or(0).saturating_mul(3);
    wanted.quota_bytes.saturating_mul(2).saturating_add(application).saturating_add(256 << 20).to_string()
}

/// `spec.jobs.resources`, or defaults, so that a LimitRange meant for other pods does not get the Job killed.
fn resources(wanted: &Wanted, spec: &RaftClusterSpec) -> Value {
    if let Some(own) = spec.jobs.as_ref().and_then(|jobs| jobs.resources.as_ref()) {
        return json!(own);
    }
    let mut limits = BTreeMap::from([("memory".to_owned(), json!(room(wanted)))]);
    // A quota of the namespace may demand a limit. The members need one then, too, and theirs is allowed there.
    let processor = spec.sidecar.resources.as_ref().and_then(|given| given.limits.as_ref()?.cpu.clone());
    limits.extend(processor.map(|processor| ("cpu".to_owned(), processor)));
    json!({"requests": {"cpu": "20m", "memory": "64Mi"}, "limits": limits})
}

fn environment(blueprint: JobBlueprint<'_>) -> Vec<Value> {
    // The user's come first, because the last of two equal names wins.
    let own = blueprint.spec.jobs.iter().flat_map(|jobs| &jobs.env);
    let mut variables: Vec<Value> = own.map(|variable| json!(variable)).collect();
    variables.extend(job_store::credentials(blueprint.store));
    variables.extend(
        blueprint
            .identity()
            .map(|_| json!({"name": Variable::IDENTITY.name, "value": format!("{IDENTITY_PATH}/identity")})),
    );
    variables.extend(
        blueprint.command.variables.iter().map(|(name, value)| json!({"name": name, "value": value})),
    );
    variables
}

fn container_security(blueprint: JobBlueprint<'_>) -> Value {
    let mut security = sidecar_security(blueprint.settings);
    let user = blueprint.spec.jobs.as_ref().and_then(|jobs| jobs.run_as_user);
    if let (Value::Object(security), Some(user)) = (&mut security, user) {
        security.insert("runAsUser".to_owned(), json!(user));
    }
    security
}

/// The Secret with a Job's certificate, which belongs to the Job.
#[must_use]
pub fn secret(
    (namespace, name): (&str, &str),
    cluster: &ClusterName,
    job: &OwnerReference,
    files: &BTreeMap<String, String>,
) -> Secret {
    let data = files.iter().map(|(file, text)| (file.clone(), ByteString(text.clone().into_bytes())));
    Secret {
        metadata: ObjectMeta {
            name: Some(name.to_owned()),
            namespace: Some(namespace.to_owned()),
            labels: Some(labels::of_jobs(cluster)),
            // Blocking the Job's deletion would need a right on its finalizers.
            owner_references: Some(vec![OwnerReference { block_owner_deletion: None, ..job.clone() }]),
            ..ObjectMeta::default()
        },
        data: Some(data.collect()),
        type_: Some("Opaque".to_owned()),
        ..Secret::default()
    }
}

/// The addresses of members, by their pods' names.
#[must_use]
pub fn addresses(wanted: &Wanted, settings: &Settings, pods: &[String]) -> String {
    let zone = zone(wanted, settings);
    let addresses: Vec<String> = pods.iter().map(|pod| format!("{pod}.{zone}:{PEER_PORT}")).collect();
    addresses.join(",")
}

/// The public keys that backups are encrypted to.
pub fn recipients(spec: &BackupSpec) -> impl Iterator<Item = &String> {
    spec.encryption.iter().flat_map(|encryption| &encryption.recipients)
}

/// Says where a Job or an archiver runs. The site is the Kubernetes cluster, unless `spec.jobs.env` names one.
pub fn add_site(command: &mut Command, spec: &RaftClusterSpec, kubernetes_id: Option<&str>) {
    let is_named = spec.jobs.iter().flat_map(|jobs| &jobs.env).any(|it| it.name == Variable::SITE.name);
    command.variable(Variable::SITE, kubernetes_id.filter(|_| !is_named));
    command.variable(Variable::KUBERNETES_ID, kubernetes_id);
}

/// The Job that makes a backup, and its Secret.
#[must_use]
pub fn backup_job_name(backup: &str) -> String {
    format!("{backup}-save")
}

/// Whether a pod is one of a cluster's Jobs: the selector of its Job's pods.
#[must_use]
pub fn job_pods(job: &str) -> String {
    format!("batch.kubernetes.io/job-name={job}")
}

#[cfg(test)]
mod tests;

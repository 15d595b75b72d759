//! `spec.singleton`: a container whose command runs in one pod at a time.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
pub use outrigger_settings::singleton::ELECTION;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::leader_service::{LeaderServicePort, LeaderServiceSpec};
use super::meta_schema::TimeSchema;
use super::singleton_files::{FilesSpec, FilesStatus};
use super::singleton_inputs::InputsStatus;

/// The pod's field. Kubernetes rejects it before 1.34, and drops it without the feature gate `HostnameOverride`, which is on from 1.35.
pub const HOSTNAME_FIELD: &str = "hostnameOverride";
/// On a pod: the value that the operator has given [`HOSTNAME_FIELD`], which may have been dropped, and which the typed objects lack.
pub const HOSTNAME_ANNOTATION: &str = "outrigger.dev/hostname";

/// Runs a container's command in one pod at a time.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct SingletonSpec {
    /// The name of a container in `spec.template`. It must have a `command`.
    #[schemars(length(min = 1, max = 63))]
    pub container: String,
    /// How long the standbys wait for an unreachable leader. Defaults to five election timeouts, and at least 5. A small CPU limit on a large node raises the default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 2, max = 3600))]
    pub ttl_seconds: Option<i32>,
    /// How long a new version may take to become ready before the previous one takes over again. Defaults to 60, plus what the startup probe allows and the readiness probe's initial delay.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub progress_deadline_seconds: Option<i32>,
    /// Keeps the program's files across failovers, as a crash would have left them. It can be added or removed only during a hibernation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub files: Option<FilesSpec>,
    /// The host name of all pods, so that the program has the same after a failover. If it is empty, each pod has its own name. With `files`, the default is the current one, which for a new cluster is `NAME-0`. Kubernetes ignores it before 1.35, unless the feature gate `HostnameOverride` is enabled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(max = 63),
        regex(pattern = r"^([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*)?$")
    )]
    pub hostname: Option<String>,
    /// Claim templates and hostPath volumes whose files the program can do without, such as a cache. Each pod has its own, so they do not follow a failover. The container may write to no other such volume.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 100), inner(length(max = 63)))]
    pub per_pod_volumes: Vec<String>,
}

/// The program of `spec.singleton`.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct SingletonStatus {
    /// The pod that runs it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod: Option<String>,
    /// Its state. Absent while it runs in no pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(transform = super::meta_schema::keep_field_description)]
    pub state: Option<ProgramState>,
    /// The other pods that can take over. Without one, the program would not fail over.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub standbys: Vec<String>,
    /// Since when it has had that state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<TimeSchema>")]
    pub since: Option<Time>,
    /// When the operator first saw this run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<TimeSchema>")]
    pub started_at: Option<Time>,
    /// The fencing token of the latest run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<i64>,
    /// In the state `Unconfirmed`: when a standby starts, unless the pod renews its lease.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<TimeSchema>")]
    pub lease_expires_at: Option<Time>,
    /// The latest handovers of the last five minutes, without those of rolling updates.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(with = "Vec<TimeSchema>")]
    pub handovers: Vec<Time>,
    /// The last version that has passed its probes and stayed up. Pods name theirs in the annotation `outrigger.dev/program-version`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proven_version: Option<String>,
    /// The first run of a new version, during a rolling update.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trial: Option<TrialStatus>,
    /// The Secrets, ConfigMaps and images that the pods use, and the pods that have started with older ones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inputs: Option<InputsStatus>,
    /// The files of `spec.singleton.files`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub files: Option<FilesStatus>,
    /// Marks the stored files as this RaftCluster's, so that `waitForImport` can tell them from those of an earlier one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub files_owner: Option<String>,
    /// The host name that the pods ask Kubernetes for. If it is empty or absent, each has its own name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hostname: Option<String>,
    /// A pod loses what the program has left in `/tmp` and in its other emptyDirs once another pod has led. For pods that an earlier release has created, that begins with the next change of `spec.template`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clears_scratch: Option<bool>,
}

/// The state of the program.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProgramState {
    /// It has not passed its startup and readiness probes yet.
    Starting,
    /// It serves.
    Ready,
    /// A container of its pod is not ready.
    NotReady,
    /// It is shutting down.
    Stopping,
    /// Its pod holds the lease, but is restarting its sidecar or does not renew it.
    Unconfirmed,
}

/// The first run of a new version.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct TrialStatus {
    /// The version.
    pub version: String,
    /// The pod that runs it. If that pod is deleted, the version is tried again.
    #[serde(rename = "podUID")]
    pub pod_uid: String,
    /// The token of the run that was asked to hand over; 0 after a failover.
    pub replaced_token: i64,
    /// Why it was given up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(transform = super::meta_schema::keep_field_description)]
    pub failure: Option<TrialFailure>,
    /// The deadline that it has missed. With a longer one, the version is tried again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deadline_seconds: Option<i64>,
}

/// Why a new version was given up.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum TrialFailure {
    /// It exited or lost its lease.
    Stopped,
    /// It was not ready in time.
    NotReady,
}

impl SingletonSpec {
    /// The container in a pod template, with its position.
    #[must_use]
    pub fn find<'a>(&self, template: &'a Value) -> Option<(usize, &'a Value)> {
        let mut containers = template.pointer("/spec/containers")?.as_array()?.iter().enumerate();
        containers.find(|(_, container)| container.get("name").is_some_and(|name| *name == *self.container))
    }

    /// Makes a leader Service follow the election. Its ports default to the container's.
    pub(super) fn complete(&self, mut service: LeaderServiceSpec, template: &Value) -> LeaderServiceSpec {
        if service.ports.is_empty() {
            let ports = self.find(template).and_then(|(_, container)| container.get("ports")?.as_array());
            service.ports = ports.into_iter().flatten().filter_map(service_port).collect();
        }
        LeaderServiceSpec { election: Some(ELECTION.to_owned()), ..service }
    }
}

fn service_port(of_container: &Value) -> Option<LeaderServicePort> {
    let text = |key: &str| of_container.get(key)?.as_str().map(str::to_owned);
    let port = i32::try_from(of_container.get("containerPort")?.as_i64()?).ok()?;
    let protocol = text("protocol").unwrap_or_else(|| "TCP".to_owned());
    let name = text("name").unwrap_or_else(|| format!("{}-{port}", protocol.to_lowercase()));
    Some(LeaderServicePort {
        name: Some(name),
        port,
        protocol: Some(protocol),
        ..LeaderServicePort::default()
    })
}

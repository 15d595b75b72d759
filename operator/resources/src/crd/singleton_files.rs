//! `spec.singleton.files` and `status.singleton.files`: a directory that follows the program from pod to pod.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::leader_service::LeaderServicePort;
use super::meta_schema::TimeSchema;

/// Stores a volume's files in the cluster, and holds everything that the program sends until the changes before it are stored.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct FilesSpec {
    /// The name of an emptyDir that the container mounts. Before each run of the program, whatever differs from the stored files is changed or removed. Ignored files stay only while no other pod has led.
    #[schemars(length(min = 1, max = 63))]
    pub volume: String,
    /// Stores the whole volume, so that the container can mount several of its `subPath`s, each of which must be a directory. Stored paths and the patterns of `ignore` then begin with the `subPath`. Without it, the container mounts the volume once, and that directory is stored. It cannot be changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub whole_volume: Option<bool>,
    /// Paths in the volume that are not stored, as the lines of a `.gitignore`, such as `cache/`, `*.log` or `!keep.log`. A pod stays out of the election while a new pattern matches stored files, unless `confirmIgnore` lists it too.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 100))]
    pub ignore: Vec<String>,
    /// The patterns of `ignore` that may drop files which are stored already.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 100))]
    pub confirm_ignore: Vec<String>,
    /// Lets the program run under another host name than in its last run, although a stored path has that name. Without it, such a pod stays out of the election, because a program that names its data after its host, as RabbitMQ does, would start empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub any_hostname: Option<bool>,
    /// While no files are stored, the program waits for `outrigger files import` instead of starting with none. It also waits if the stored files are those of a deleted RaftCluster, until they are replaced or `outrigger files accept` keeps them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wait_for_import: Option<bool>,
    /// Runs the program without the system call filter, for runtimes that have none, such as gVisor and Linux before 5.8. Only responses through the gate wait, outgoing traffic does not, and changed files are compared in full. The leader Service must have a port, only TCP ports, and not `externalTrafficPolicy: Local`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gate_only: Option<bool>,
    /// Makes a process dumpable again after it has changed its user without an `exec`, as the workers of Apache, nginx, PHP-FPM and `gunicorn --user` do. Otherwise Linux hides its open files from the wrapper, which is safe but slow. With this field such a worker is as fast as any other process, but other processes of its user in the container can read its memory, which may hold secrets from when it was root. It cannot be combined with `gateOnly`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keep_dumpable: Option<bool>,
    /// When the init containers run, if one of them mounts the volume. The default is `BeforeEachRun`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(transform = super::meta_schema::keep_field_description)]
    pub init_containers: Option<InitContainers>,
}

/// When the init containers of a singleton with files run.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum InitContainers {
    /// The first one that mounts the volume, and all later ones, run on the stored files before each run of the program. Each needs a `command`.
    BeforeEachRun,
    /// They run once in each pod, on an empty directory. What they put there is kept only while no files are stored.
    SeedOnly,
}

/// The stored files. While they keep changing, the figures are updated every 15 seconds.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct FilesStatus {
    /// Their size.
    pub bytes: i64,
    /// The number of files, directories and links.
    pub count: i64,
    /// The revision at which the last change was stored.
    pub revision: i64,
    /// When that was.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<TimeSchema>")]
    pub stored_at: Option<Time>,
    /// How long the program's output has waited for the files in about the last minute. Absent if there was no output. Small changes are shown only together with a change of the other figures.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub latency: Option<LatencyStatus>,
    /// When the operator last changed these figures.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<TimeSchema>")]
    pub updated_at: Option<Time>,
    /// Why the program has not started, or why its output is waiting.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub blocked: Option<String>,
    /// A database outside the directory, a change in a standby that was undone, and a quota that is too small.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// Which files are slow to store, and what would help.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub advice: Option<String>,
    /// The latest changes of the program's version, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub upgrades: Vec<UpgradeStatus>,
    /// What the nodes of the pods lack, with the effect and the remedy. None of it costs data, or makes the cluster `Degraded`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub limitations: Vec<PodsMessage>,
    /// The pods that stay out of the election because they could not serve the files, with the reason and the remedy. The cluster is `Degraded`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unfit: Vec<PodsMessage>,
}

/// The latency that storing the files adds to the program's responses and other output.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct LatencyStatus {
    /// The share of the output that has waited at all, rounded up.
    pub waited_percent: i32,
    /// The mean wait of the output that has waited.
    pub mean_microseconds: i64,
    /// 99 % of all output has waited at most this long. It is the bound of a histogram's bucket, and absent beyond 30 seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub p99_microseconds: Option<i64>,
}

/// What the wrappers of one or more pods report alike.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub struct PodsMessage {
    /// The names of the pods.
    pub pods: Vec<String>,
    /// What they report.
    pub message: String,
}

/// The start of another version than the previous run had.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub struct UpgradeStatus {
    /// The version, as in the pods' annotation `outrigger.dev/program-version`.
    pub version: String,
    /// A revision that has the files as they were before it started.
    pub revision: i64,
    /// None of its changes was stored, so the next version has started on those files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unstored: Option<bool>,
}

/// The name of the container port that the clients of a port of the leader Service connect to: the gate's, or else the program's own.
///
/// The Service refers to it by name, so a pod that lacks it gets no traffic, and each pod may have its own number.
#[must_use]
pub fn gate_port_name(port: &LeaderServicePort) -> String {
    match port.name.as_deref().unwrap_or_default() {
        "" => "gate".to_owned(),
        // A container port's name has at most 15 characters, and no two hyphens in a row.
        name if name.len() <= 10 && !name.contains("--") => format!("gate-{name}"),
        name => {
            let digest = ring::digest::digest(&ring::digest::SHA256, name.as_bytes());
            format!("gate-{}", data_encoding::HEXLOWER.encode(digest.as_ref().split_at(5).0))
        }
    }
}

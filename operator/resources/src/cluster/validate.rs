//! Turns a `RaftCluster` that passed its schema and its CEL rules into typed values.
//!
//! Pure. CEL has checked the ranges already. The template has no schema that CEL could check, so it is checked here.

mod application;
mod arbiter;
mod clients;
mod env;
mod files;
mod parts;
mod ports;
mod singleton;
mod volumes;

use std::time::Duration;

use outrigger_settings::{APP_PORT, CLIENT_PORT, flags, parse};
use serde_json::Value;

pub use self::files::Files;
pub use self::files::routes::{Route, routed_leader_service, routes};
pub use self::parts::{Part, describe, disables};
pub use self::singleton::{Action, PreStop, Probe, Singleton};
pub use self::volumes::WantedVolumes;
use super::facts::Repair;
use super::ids::{ClusterName, PerPool, Pool};
use super::schedule::{Schedule, ScheduleError};
use crate::crd::quantity;
use crate::crd::{
    AccessSpec, AuthSpec, CompactionMode, ConsensusSpec, DeletionPolicy, LogLevel, Metadata, RaftCluster,
    RepairMode, RepairSpec, TlsSpec, UpdateStrategyType,
};

/// The largest `spec.learners`.
pub const MAX_LEARNERS: u8 = 20;

/// A spec that can be acted on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wanted {
    /// The resource's name.
    pub name: ClusterName,
    /// The resource's namespace; `default` when it has none.
    pub namespace: String,
    /// The StatefulSet that this describes; see [`Self::of_pool`].
    pub pool: Pool,
    /// How many pods that pool has.
    pub replicas: u8,
    /// How many pods each pool has.
    pub sizes: PerPool<u8>,
    /// Whether nothing may be changed.
    pub paused: bool,
    /// Whether no pods may run.
    pub hibernated: bool,
    /// How many pods ran before a hibernation; 0 without one.
    pub hibernated_pods: PerPool<u8>,
    /// The environment variables that a recovery gives the sidecar.
    pub recovery_variables: Vec<(&'static str, String)>,
    /// Whether the cluster shall have begun with a snapshot.
    pub restores: bool,
    /// What happens to the volumes when the resource is deleted.
    pub deletion_policy: DeletionPolicy,
    /// How long a silent leader is waited for.
    pub election_timeout: Duration,
    /// How often a leader sends heartbeats.
    pub heartbeat_interval: Duration,
    /// How large the key space may grow, in bytes.
    pub quota_bytes: u64,
    /// How large the state of the pods' own state machine may grow, in bytes; `None` without one.
    pub application_bytes: Option<u64>,
    /// The sidecar's flag for `spec.application.raiseVersionAfter`, if that is set.
    pub raise_version_flag: Option<String>,
    /// How much history is kept.
    pub history: History,
    /// Whether restores and recoveries start at a revision of 14 digits.
    pub short_revisions: bool,
    /// How much the sidecar logs.
    pub log_level: LogLevel,
    /// Whether lost volumes are replaced without a person.
    pub repair: Repair,
    /// Whether outdated pods are restarted without a person.
    pub restart_outdated: bool,
    /// The volume's size, as written.
    pub storage_size: String,
    /// The sidecars' storage class and the application's volumes.
    pub volumes: WantedVolumes,
    /// Additional labels and annotations of the sidecars' PVCs.
    pub storage_metadata: Metadata,
    /// The headless Service, if the spec names one.
    pub service_name: Option<String>,
    /// Whether a pod is unready while its sidecar is.
    pub gates_readiness: bool,
    /// Whether `spec.template` has containers.
    pub has_application: bool,
    /// Who can connect to the client port.
    pub access: Option<AccessSpec>,
    /// TLS on the client port.
    pub tls: Option<TlsSpec>,
    /// Authentication on the client port.
    pub auth: Option<AuthSpec>,
    /// The name of the Service of `spec.leaderService`.
    pub leader_service: Option<String>,
    /// The container that runs in one pod at a time.
    pub singleton: Option<Singleton>,
    /// The sidecar's flags for `spec.clients` and `spec.audit`.
    pub client_flags: Vec<String>,
}

impl Wanted {
    /// The same spec for one pool's StatefulSet, with its number of pods and its volumes.
    #[must_use]
    pub fn of_pool(&self, pool: Pool) -> Self {
        let mut wanted = Self { pool, replicas: self.sizes[pool], ..self.clone() };
        if pool == Pool::Arbiter {
            wanted.singleton = None;
            wanted.volumes.templates.clear();
            wanted.volumes.sidecar_class.clone_from(&self.volumes.arbiter_class);
        }
        wanted
    }

    /// Whether the spec enables authentication.
    #[must_use]
    pub fn wants_auth(&self) -> bool {
        self.auth.as_ref().is_some_and(|auth| auth.enabled)
    }

    /// A choice that the spec of a cluster without volumes must make. One that has data keeps running without it.
    #[must_use]
    pub fn error_if_new(&self) -> Option<Invalid> {
        let admits_nobody = !self.has_application && self.access.is_none() && !self.wants_auth();
        let init = self.singleton.as_ref().and_then(|singleton| singleton.undeclared_init_container.clone());
        let init = init.map(|container| Invalid::RestoredInit { container });
        admits_nobody.then_some(Invalid::NoAccess).or(init).or_else(|| self.per_pod_error(|_| false))
    }

    /// The error for a singleton's volume whose files would not follow a failover, unless the program `has` that volume already.
    #[must_use]
    pub fn per_pod_error(&self, has: impl Fn(&str) -> bool) -> Option<Invalid> {
        let volume = self.singleton.as_ref()?.unfollowed_volumes.iter().find(|volume| !has(volume))?;
        Some(Invalid::PerPodVolume { volume: volume.clone() })
    }

    /// The revision at which a restore or recovery starts, given the Unix time in microseconds.
    #[must_use]
    pub const fn revision_floor(&self, now_micros: i64) -> i64 {
        // lua-cjson rounds numbers to 14 digits.
        if self.short_revisions { now_micros / 100 } else { now_micros }
    }

    /// The sidecar's flags that depend only on the spec. `listen_app` is its address for the application's state machine.
    #[must_use]
    pub fn flags(&self, listen_app: &str) -> Vec<String> {
        let (mode, retention) = match self.history {
            History::Age(age) => ("periodic", format!("{}s", age.as_secs())),
            History::Revisions(revisions) => ("revision", revisions.to_string()),
            History::All => ("periodic", "0".to_owned()),
        };
        let mut arguments = vec![
            flags::HEARTBEAT_INTERVAL.with(format!("{}ms", self.heartbeat_interval.as_millis())),
            flags::ELECTION_TIMEOUT.with(format!("{}ms", self.election_timeout.as_millis())),
            flags::QUOTA_BYTES.with(self.quota_bytes),
            flags::AUTO_COMPACTION_MODE.with(mode),
            flags::AUTO_COMPACTION_RETENTION.with(retention),
            flags::LOG_LEVEL.with(self.log_level),
        ];
        if let Some(bytes) = self.application_bytes {
            arguments.extend([flags::LISTEN_APP.with(listen_app), flags::APP_LIMIT_BYTES.with(bytes)]);
        }
        arguments.extend(self.raise_version_flag.clone());
        arguments.extend((self.pool == Pool::Arbiter).then(|| flags::ARBITER.switch()));
        arguments.extend(self.client_flags.iter().cloned());
        arguments
    }
}

/// How much history of the keys is kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum History {
    /// What was written in this time.
    Age(Duration),
    /// So many revisions.
    Revisions(u64),
    /// All of it.
    All,
}

/// What is wrong with a spec that the schema cannot see.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Invalid {
    /// The object has no name.
    #[error("metadata.name is missing: give the cluster a name")]
    NoName,
    /// A number of replicas that no cluster can have.
    #[error("spec.replicas: must be 1, 3, 5, 7 or 9, or else 2, 4, 6 or 8 with spec.arbiter (found {found})")]
    Replicas {
        /// The value in the spec.
        found: i32,
    },
    /// A number of learners that is out of range.
    #[error("spec.learners: must be 0 to {MAX_LEARNERS} (found {found})")]
    Learners {
        /// The value in the spec.
        found: i32,
    },
    /// A text that is not a duration.
    #[error("{field}: must be a duration such as 1s, 500ms or 5m (found {found:?})")]
    Duration {
        /// The field.
        field: &'static str,
        /// The value in the spec.
        found: String,
    },
    /// A text that is not a number of revisions.
    #[error(
        "spec.consensus.compaction.retention: must be a number of revisions such as \"10000\" with mode Revision (found {found:?})"
    )]
    Revisions {
        /// The value in the spec.
        found: String,
    },
    /// A text that is not a number of bytes.
    #[error("{field}: must be a quantity such as 512Mi or 1.5Gi (found {found:?})")]
    Quantity {
        /// The field.
        field: &'static str,
        /// The value in the spec.
        found: String,
    },
    /// A line that no schedule has.
    #[error(
        "spec.backup.schedule: must have CronJob's syntax, such as \"0 */6 * * *\" or \"@daily\" (found {found:?}: {problem})"
    )]
    Schedule {
        /// The value in the spec.
        found: String,
        /// What is wrong with it.
        problem: ScheduleError,
    },
    /// The time zone of the schedule is unknown.
    #[error(transparent)]
    TimeZone(ScheduleError),
    /// `verifySchedule` or its time zone is invalid.
    #[error(transparent)]
    VerifySchedule(ScheduleError),
    /// A container or volume of the user's has a name that is reserved for the sidecar.
    #[error("{field}: names that begin with outrigger- are the sidecar's (found {found:?}); choose another")]
    ReservedName {
        /// The field.
        field: String,
        /// The value in the spec.
        found: String,
    },
    /// A volume of the pod has the name of a claim template, which would replace it.
    #[error(
        "spec.template.spec.volumes[{index}].name: {found:?} is also a name in spec.volumeClaimTemplates; remove this volume or rename it"
    )]
    VolumeNameTaken {
        /// The volume's position.
        index: usize,
        /// The value in the spec.
        found: String,
    },
    /// A container of the user's has a port that is reserved for the sidecar.
    #[error("{field}: ports 2379 to 2382 are the sidecar's (found {found}); choose another")]
    ReservedPort {
        /// The field.
        field: String,
        /// The value in the spec.
        found: i64,
    },
    /// A variable of the sidecar is for a setting that the operator manages.
    #[error("spec.sidecar.env[{index}].name: the operator manages {found}: {remedy}")]
    ManagedVariable {
        /// The position in the list.
        index: usize,
        /// The variable's name.
        found: String,
        /// What to do instead.
        remedy: String,
    },
    /// The container of `spec.singleton` cannot be wrapped.
    #[error("spec.singleton.container: {container:?} {problem}")]
    Singleton {
        /// The value in the spec.
        container: String,
        /// What is wrong, with the remedy.
        problem: String,
    },
    /// The files of `spec.singleton` cannot be stored.
    #[error("spec.singleton.files{field}: {problem}")]
    Files {
        /// The field within `files`, with its dot; empty for the whole.
        field: &'static str,
        /// What is wrong, with the remedy.
        problem: String,
    },
    /// The template and `spec.singleton` both set the host name.
    #[error(
        "spec.singleton.hostname: spec.template.spec also decides the host name, with hostnameOverride or setHostnameAsFQDN; remove one of the two"
    )]
    Hostname,
    /// The singleton writes to a volume that each pod has for itself.
    #[error(
        "spec.singleton.perPodVolumes: each pod has its own volume {volume:?}, so the program would find other files after a failover: to \
         keep them, make it an emptyDir and name it in spec.singleton.files; if the program can do without them, add it to this list"
    )]
    PerPodVolume {
        /// The volume's name.
        volume: String,
    },
    /// An init container that only seeds the files would overwrite restored ones.
    #[error(
        "spec.singleton.files.initContainers: the init container {container:?} would run on the files that spec.bootstrap restores: set this \
         field to SeedOnly if it only fills an empty directory, or to BeforeEachRun if it may change the restored files"
    )]
    RestoredInit {
        /// The first one that mounts the files.
        container: String,
    },
    /// The arbiter's pod template has a field that it cannot have.
    #[error("spec.arbiter.template.{field}: {problem}")]
    ArbiterTemplate {
        /// The field.
        field: String,
        /// What is wrong, with the remedy.
        problem: &'static str,
    },
    /// The pods would share their nodes' names and ports.
    #[error(
        "spec.template.spec.hostNetwork: must not be true: members find each other by their pods' names and listen on ports 2379 to 2382, which \
         would be the node's, with whatever else runs there; remove it, and use a Service or a hostPort of your own container to be reached from outside"
    )]
    HostNetwork,
    /// A new cluster has no application, and names no other client.
    #[error(
        "spec.access: a cluster without an application must say who may read and write its keys: for all pods of its namespace, add the \
         line `access: {{scope: Namespace}}` to the spec; to require credentials, add `tls: {{}}` and `auth: {{}}`"
    )]
    NoAccess,
}

/// Reads the spec.
///
/// # Errors
/// All errors in the spec, not only the first.
pub fn validate(cluster: &RaftCluster) -> Result<Wanted, Vec<Invalid>> {
    let (wanted, wrong) = read(cluster);
    if wrong.is_empty() { Ok(wanted) } else { Err(wrong) }
}

/// Reads a spec that may be wrong, with a fallback for each field that cannot be read.
///
/// A fallback is for observing the cluster. The [`Part`] that an error disables must not be changed.
#[must_use]
pub fn read(cluster: &RaftCluster) -> (Wanted, Vec<Invalid>) {
    let (spec, name) = (&cluster.spec, cluster.metadata.name.as_deref().unwrap_or_default());
    let mut wrong = [template(&spec.template), arbiter::errors(spec.arbiter.as_ref())].concat();
    let mut time = |field: &'static str, text: &str, default: &str| {
        duration(field, text).unwrap_or_else(|invalid| {
            wrong.push(invalid);
            duration(field, default).unwrap_or_default()
        })
    };
    let (consensus, usual) = (&spec.consensus, ConsensusSpec::default());
    let election_timeout =
        time("spec.consensus.electionTimeout", &consensus.election_timeout, &usual.election_timeout);
    let heartbeat_interval =
        time("spec.consensus.heartbeatInterval", &consensus.heartbeat_interval, &usual.heartbeat_interval);
    let after = time(
        "spec.repair.unhealthyAfter",
        &spec.repair.unhealthy_after,
        &RepairSpec::default().unhealthy_after,
    );
    let history = history(consensus, &mut wrong);
    wrong.extend(cluster.metadata.name.is_none().then_some(Invalid::NoName));
    wrong.extend(schedule(cluster).into_iter().chain(env::errors(&spec.sidecar.env)));
    let verification = spec.backup.as_ref().and_then(Schedule::of_verification);
    wrong.extend(verification.and_then(Result::err).map(Invalid::VerifySchedule));
    let quota_bytes = size("spec.consensus.quota", (&consensus.quota, &usual.quota), &mut wrong);
    let application_bytes = spec.application.as_ref().map(|spec| application::limit_bytes(spec, &mut wrong));
    let sizes = sizes(cluster, &mut wrong);
    let wanted = Wanted {
        name: ClusterName(name.to_owned()),
        namespace: cluster.metadata.namespace.clone().unwrap_or_else(|| "default".to_owned()),
        pool: Pool::Main,
        replicas: sizes[Pool::Main],
        sizes,
        paused: spec.paused,
        hibernated: spec.hibernated,
        hibernated_pods: hibernated_pods(cluster),
        recovery_variables: super::recovery::variables(cluster),
        restores: spec.bootstrap.as_ref().is_some_and(|bootstrap| !bootstrap.is_optional()),
        deletion_policy: spec.deletion_policy,
        election_timeout,
        heartbeat_interval,
        quota_bytes,
        application_bytes,
        raise_version_flag: application::raise_version_flag(spec.application.as_ref(), &mut wrong),
        history,
        short_revisions: consensus.short_revisions == Some(true),
        log_level: spec.sidecar.log_level,
        repair: match spec.repair.policy {
            RepairMode::Automatic if disables(&wrong, Part::Repair) => Repair::ByHand,
            RepairMode::Automatic => Repair::After(after),
            RepairMode::Manual => Repair::ByHand,
        },
        restart_outdated: spec.update_strategy.kind == UpdateStrategyType::LeaderLast,
        storage_size: storage_size(cluster).to_owned(),
        volumes: volumes::read(cluster, &mut wrong),
        storage_metadata: spec.storage.metadata.clone().unwrap_or_default(),
        service_name: service_name(cluster),
        gates_readiness: spec.sidecar.gates_readiness.unwrap_or(true),
        has_application: items(spec.template.pointer("/spec"), "containers").next().is_some(),
        access: spec.access.clone(),
        tls: spec.tls.clone(),
        auth: spec.auth.clone(),
        leader_service: spec.effective_leader_service().map(|service| service.service_name(name)),
        singleton: singleton::read(cluster, election_timeout)
            .map_err(|error| wrong.push(error))
            .unwrap_or_default(),
        client_flags: clients::flags(spec, &mut wrong),
    };
    (wanted, wrong)
}

fn storage_size(cluster: &RaftCluster) -> &str {
    let size = &cluster.spec.storage.size;
    cluster.status.as_ref().and_then(|status| status.storage_above(size)).unwrap_or(size)
}

/// How much history is kept. An unreadable retention is added to `wrong`.
fn history(consensus: &ConsensusSpec, wrong: &mut Vec<Invalid>) -> History {
    let retention = &consensus.compaction.retention;
    match consensus.compaction.mode {
        CompactionMode::Periodic => {
            let field = "spec.consensus.compaction.retention";
            History::Age(duration(field, retention).unwrap_or_else(|invalid| {
                wrong.push(invalid);
                duration(field, &ConsensusSpec::default().compaction.retention).unwrap_or_default()
            }))
        }
        CompactionMode::Revision => retention.parse().map_or_else(
            |_| {
                wrong.push(Invalid::Revisions { found: retention.clone() });
                History::All
            },
            History::Revisions,
        ),
        CompactionMode::None => History::All,
    }
}

/// `spec.serviceName`, unless it only spells out the default. That can be added to a running cluster, and must change nothing.
fn service_name(cluster: &RaftCluster) -> Option<String> {
    let given = cluster.spec.service_name.clone();
    given.filter(|given| given.strip_suffix("-peers") != cluster.metadata.name.as_deref())
}

fn sizes(cluster: &RaftCluster, wrong: &mut Vec<Invalid>) -> PerPool<u8> {
    let replicas = replicas(cluster, wrong);
    let mut sizes = PerPool::voters(replicas, u8::from(cluster.spec.voters() > cluster.spec.replicas));
    sizes[Pool::Learners] = learners(cluster, wrong);
    sizes
}

/// `spec.replicas`; a wrong one is noted, and the present one taken.
fn replicas(cluster: &RaftCluster, wrong: &mut Vec<Invalid>) -> u8 {
    let found = cluster.spec.replicas;
    let replicas = u8::try_from(found)
        .ok()
        .filter(|count| (1..=9).contains(count) && (count % 2 == 1 || cluster.spec.arbiter.is_some()));
    replicas.unwrap_or_else(|| {
        wrong.push(Invalid::Replicas { found });
        let voters = cluster.status.as_ref().and_then(|status| u8::try_from(status.voters).ok());
        voters.filter(|voters| *voters > 0).unwrap_or(3)
    })
}

/// The number of learners, or 0 with an error that stops all changes.
fn learners(cluster: &RaftCluster, wrong: &mut Vec<Invalid>) -> u8 {
    let found = cluster.spec.learners.unwrap_or(0);
    u8::try_from(found).ok().filter(|count| *count <= MAX_LEARNERS).unwrap_or_else(|| {
        wrong.push(Invalid::Learners { found });
        0
    })
}

/// Reads a size; a wrong one is noted, and the usual one taken.
fn size(field: &'static str, (text, usual): (&str, &str), wrong: &mut Vec<Invalid>) -> u64 {
    quantity::bytes(text).unwrap_or_else(|| {
        wrong.push(Invalid::Quantity { field, found: text.to_owned() });
        quantity::bytes(usual).unwrap_or_default()
    })
}

fn hibernated_pods(cluster: &RaftCluster) -> PerPool<u8> {
    let count = |pods: Option<i32>| pods.and_then(|pods| u8::try_from(pods).ok()).unwrap_or(0);
    cluster
        .status
        .as_ref()
        .map(|status| PerPool::voters(count(status.hibernated_pods), count(status.hibernated_arbiters)))
        .unwrap_or_default()
}

/// What is wrong with the schedule of backups, if there is one.
fn schedule(cluster: &RaftCluster) -> Option<Invalid> {
    let backup = cluster.spec.backup.as_ref()?;
    let line = backup.schedule.as_ref()?;
    match Schedule::read(line) {
        Ok(_) => Schedule::of(backup)?.err().map(Invalid::TimeZone),
        Err(problem) => Some(Invalid::Schedule { found: line.clone(), problem }),
    }
}

fn duration(field: &'static str, text: &str) -> Result<Duration, Invalid> {
    parse::duration(text).map_err(|_| Invalid::Duration { field, found: text.to_owned() })
}

fn template(template: &Value) -> Vec<Invalid> {
    let mut wrong = Vec::new();
    if template.pointer("/spec/hostNetwork").and_then(Value::as_bool) == Some(true) {
        wrong.push(Invalid::HostNetwork);
    }
    for list in ["containers", "initContainers", "volumes"] {
        for (index, item) in items(template.pointer("/spec"), list).enumerate() {
            let path = format!("spec.template.spec.{list}[{index}]");
            reserved(item, "name", &path, &mut wrong);
            for (position, port) in items(Some(item), "ports").enumerate() {
                let port = port.get("containerPort").and_then(Value::as_i64);
                if let Some(found) = port.filter(|port| (CLIENT_PORT.into()..=APP_PORT.into()).contains(port))
                {
                    let field = format!("{path}.ports[{position}].containerPort");
                    wrong.push(Invalid::ReservedPort { field, found });
                }
            }
            // Only the sidecar may mount the volumes with the log and the members' keys.
            for mounts in ["volumeMounts", "volumeDevices"] {
                for (position, mount) in items(Some(item), mounts).enumerate() {
                    reserved(mount, "name", &format!("{path}.{mounts}[{position}]"), &mut wrong);
                }
            }
        }
    }
    wrong
}

fn items<'a>(of: Option<&'a Value>, list: &str) -> impl Iterator<Item = &'a Value> {
    of.and_then(|of| of.get(list)).and_then(Value::as_array).into_iter().flatten()
}

fn reserved(item: &Value, key: &str, path: &str, wrong: &mut Vec<Invalid>) {
    let name = item.get(key).and_then(Value::as_str).unwrap_or_default();
    if name.starts_with("outrigger-") {
        wrong.push(Invalid::ReservedName { field: format!("{path}.{key}"), found: name.to_owned() });
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::crd::RaftClusterSpec;

    fn cluster(spec: Value) -> RaftCluster {
        RaftCluster::new("orders", serde_json::from_value::<RaftClusterSpec>(spec).unwrap())
    }

    #[test]
    fn defaults_become_values() {
        let wanted = validate(&cluster(json!({}))).unwrap();
        assert_eq!(wanted.replicas, 3);
        assert_eq!(wanted.election_timeout, Duration::from_secs(1));
        assert_eq!(wanted.heartbeat_interval, Duration::from_millis(100));
        assert_eq!(wanted.repair, Repair::After(Duration::from_secs(300)));
        assert_eq!(wanted.namespace, "default");
    }

    #[test]
    fn the_default_service_name_changes_nothing() {
        let named = |name: &str| validate(&cluster(json!({"serviceName": name}))).unwrap();
        assert_eq!(named("orders-peers"), validate(&cluster(json!({}))).unwrap());
        assert_eq!(named("other-peers").service_name.as_deref(), Some("other-peers"));
    }

    #[test]
    fn names_and_ports_of_the_sidecar_are_refused_by_path() {
        let spec = json!({"template": {"spec": {
            "containers": [{
                "name": "app",
                "ports": [{"containerPort": 80}, {"containerPort": 2380}],
                "volumeMounts": [{"name": "mine"}, {"name": "outrigger-peer-tls"}],
            }],
            "volumes": [{"name": "outrigger-data"}],
        }}});
        let wrong: Vec<String> =
            validate(&cluster(spec)).unwrap_err().iter().map(ToString::to_string).collect();
        assert_eq!(wrong.len(), 3, "{wrong:?}");
        assert!(
            wrong[0].starts_with("spec.template.spec.containers[0].ports[1].containerPort: "),
            "{wrong:?}"
        );
        assert!(wrong[1].starts_with("spec.template.spec.containers[0].volumeMounts[1].name: "), "{wrong:?}");
        assert!(wrong[2].starts_with("spec.template.spec.volumes[0].name: "), "{wrong:?}");
    }

    #[test]
    fn a_pod_in_its_nodes_network_is_refused_with_the_reason() {
        let on = |host: bool| validate(&cluster(json!({"template": {"spec": {"hostNetwork": host}}})));
        assert!(on(false).is_ok());
        let said = on(true).unwrap_err()[0].to_string();
        assert!(said.starts_with("spec.template.spec.hostNetwork: ") && said.contains("2379"), "{said}");
    }

    #[test]
    fn a_schedule_that_never_comes_is_refused() {
        let with = |line: &str| {
            let to = json!({"persistentVolumeClaim": {"claimName": "a"}});
            validate(&cluster(json!({"backup": {"to": to, "schedule": line}})))
        };
        assert!(with("0 0 29 2 *").is_ok());
        let said = with("0 0 30 2 *").unwrap_err()[0].to_string();
        assert!(said.starts_with("spec.backup.schedule: ") && said.contains("0 0 30 2 *"), "{said}");
    }

    #[test]
    fn all_that_is_wrong_is_said_at_once() {
        let wrong =
            validate(&cluster(json!({"replicas": 2, "repair": {"unhealthyAfter": "x"}}))).unwrap_err();
        assert_eq!(wrong.len(), 2, "{wrong:?}");
    }

    #[test]
    fn what_cannot_be_read_is_as_by_default_and_the_rest_as_written() {
        let spec =
            json!({"replicas": 2, "paused": true, "repair": {"unhealthyAfter": "x", "policy": "Manual"}});
        let mut odd = cluster(spec);
        odd.status = Some(crate::crd::RaftClusterStatus { voters: 5, ..Default::default() });
        let (wanted, wrong) = read(&odd);
        assert_eq!(wrong.len(), 2, "{wrong:?}");
        assert_eq!((wanted.replicas, wanted.paused, wanted.repair), (5, true, Repair::ByHand));
    }
}

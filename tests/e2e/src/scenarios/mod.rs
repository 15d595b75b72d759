//! The scenarios. Those that run alone do so in the order of [`ALL`].

mod application;
mod arbiter;
mod archive_pvc;
mod backup;
mod bad_input;
mod bad_rollout;
mod certificates;
mod chart;
mod crashes;
mod credentials;
mod damage;
mod election;
mod from_release;
mod histories;
mod in_place;
mod leader_service;
mod learners;
mod learners_update;
mod learners_volumes;
mod lost_node;
mod many;
mod monitoring;
mod nats;
mod network;
mod pinned_volume;
mod point_in_time;
mod postgres;
mod postgres_edits;
mod postgres_rollback;
mod quorum_lost;
mod recover;
mod recover_lost_node;
mod recover_status_lost;
mod recreate;
mod replace;
mod report;
mod rest;
mod restore;
mod roll;
mod rollback;
mod scale;
mod secure;
mod service_name;
mod singleton;
mod singleton_adopt;
mod singleton_adopt_kills;
mod singleton_bench;
mod singleton_current;
mod singleton_databases;
mod singleton_failover;
mod singleton_files;
mod singleton_habits;
mod singleton_helm;
mod singleton_programs;
mod singleton_rabbitmq;
mod singleton_rollouts;
mod singleton_status;
mod singleton_upgrade;
mod soak;
mod stale_status;
mod stay_ready;
mod storage_class;
mod story;
mod takeover;
mod upgrade;
mod velero;
mod versions;
mod volumes;

use std::future::Future;
use std::pin::Pin;
use std::time::Duration;

use anyhow::{Result, ensure};
use outrigger_tests::wait;

use self::Isolation::{Alone, Shared};
pub(crate) use self::soak::SoakOptions;
use crate::kubectl::Kubectl;
use crate::subject::CHANGE;
use crate::{Outcome, World};

/// The operator, as `kubectl` names it.
const OPERATOR: &str = "deployment/outrigger";

type Running<'a> = Pin<Box<dyn Future<Output = Result<Outcome>> + 'a>>;

/// Whether other scenarios may run at the same time. A reason completes the sentence "It ...".
#[derive(Clone, Copy)]
pub(crate) enum Isolation {
    /// It changes and observes only its own namespaces, and uses little CPU and disk.
    Shared,
    /// No other scenario runs beside it.
    Alone(&'static str),
}

impl Isolation {
    /// Why the scenario runs alone, if it does.
    pub(crate) const fn reason(self) -> Option<&'static str> {
        match self {
            Self::Shared => None,
            Self::Alone(reason) => Some(reason),
        }
    }
}

pub(crate) struct Scenario {
    pub(crate) name: &'static str,
    /// Roughly how long it takes on two cores. This orders the shared scenarios and sets the timeout.
    pub(crate) seconds: u64,
    /// How much longer the command line's options make it.
    extra_time: fn(&World) -> Duration,
    pub(crate) isolation: Isolation,
    pub(crate) about: &'static str,
    pub(crate) run: for<'a> fn(&'a World, &'a Kubectl) -> Running<'a>,
}

impl Scenario {
    pub(crate) const fn is_shared(&self) -> bool {
        self.isolation.reason().is_none()
    }

    /// Leaves time for one of the scenario's own waits to expire first, because their errors say more.
    pub(crate) fn timeout(&self, world: &World) -> Duration {
        Duration::from_secs(600) + 3 * (Duration::from_secs(self.seconds) + (self.extra_time)(world))
    }
}

macro_rules! scenario {
    ($module:ident, $name:literal, $seconds:literal, $isolation:expr, $about:literal) => {
        Scenario {
            name: $name,
            seconds: $seconds,
            extra_time: |_| Duration::ZERO,
            isolation: $isolation,
            about: $about,
            run: |world, kubectl| Box::pin($module::run(world, kubectl)),
        }
    };
}

/// The scenarios that run only if they are named.
pub(crate) const ON_REQUEST: &[Scenario] = &[
    scenario!(
        singleton_bench,
        "singleton-bench",
        1500,
        Alone("cuts nodes off and measures times"),
        "what the clients of a singleton see of faults, beside a Deployment and client-go's leader election"
    ),
    Scenario {
        extra_time: |world| world.soak.duration(),
        ..scenario!(
            soak,
            "soak",
            180,
            Alone("creates StorageClasses, cuts nodes off and stops the operator"),
            "random edits and faults, while Patroni writes rows"
        )
    },
];

/// `.ci/full` reads the names from the text of this table, so that it lists them without a build.
pub(crate) const ALL: &[Scenario] = &[
    scenario!(
        story,
        "story",
        60,
        Shared,
        "the example is founded, serves stock etcdctl, and survives its leader's death twice"
    ),
    scenario!(
        election,
        "election",
        40,
        Shared,
        "the example of a leader election: its leading pod is deleted, and another one leads"
    ),
    scenario!(
        leader_service,
        "leader-service",
        120,
        Alone("kills and freezes the operator's pods"),
        "a Service follows the raft leader, a key and an election"
    ),
    scenario!(
        arbiter,
        "arbiter",
        300,
        Alone("expects the scheduler to spread the pods"),
        "an arbiter replaces a pod and the reverse, and its volume alone recovers the cluster"
    ),
    scenario!(
        singleton,
        "singleton",
        260,
        Alone("stops the operator and cuts a node off"),
        "a stock program runs in one pod at a time, through faults and updates"
    ),
    Scenario {
        extra_time: |world| Duration::from_secs(world.adopted_mib / 2),
        ..scenario!(
            singleton_adopt,
            "singleton-adopt",
            420,
            Shared,
            "adopt moves Django under writes and a StatefulSet of Redis, goes back by itself and on request, and migrations roll out"
        )
    },
    scenario!(
        singleton_adopt_kills,
        "singleton-adopt-kills",
        600,
        Alone("counts Django's processes"),
        "adopt and --undo are killed at 20 random moments, and never run two programs or lose a write"
    ),
    Scenario {
        extra_time: |world| Duration::from_secs(world.repositories_mib / 2),
        ..scenario!(
            singleton_databases,
            "singleton-databases",
            300,
            Alone("cuts nodes off"),
            "Gitea and PostgreSQL keep every acknowledged write through an update, a cut node and a lost volume"
        )
    },
    scenario!(
        singleton_current,
        "singleton-current",
        180,
        Alone("cuts a node off, and drains one"),
        "every later run of a singleton sees a changed Secret or ConfigMap, through a deletion, a cut node and a drain"
    ),
    scenario!(
        singleton_failover,
        "singleton-failover",
        70,
        Alone("cuts a node off"),
        "a singleton's standby serves every acknowledged write after a cut node, and the former leader rejoins"
    ),
    scenario!(
        singleton_files,
        "singleton-files",
        360,
        Alone("cuts a node off"),
        "PocketBase keeps its database, uploads and key through faults, updates and a restore to a time"
    ),
    scenario!(
        singleton_habits,
        "singleton-habits",
        240,
        Alone("counts the runs of the program"),
        "a singleton's init container migrates its files, and exec, logs and rollout work as for a Deployment"
    ),
    scenario!(
        singleton_helm,
        "singleton-helm",
        180,
        Shared,
        "a chart keeps its files through the post-renderer, an upgrade and a rollback, and cannot return to its old PVC"
    ),
    scenario!(
        singleton_programs,
        "singleton-programs",
        330,
        Alone("uses up CPU limits"),
        "nginx, a busy JVM and a program that changes its user never run twice under a CPU limit"
    ),
    scenario!(
        singleton_rabbitmq,
        "singleton-rabbitmq",
        370,
        Alone("loads both cores"),
        "RabbitMQ from a StatefulSet keeps its confirmed messages through an adoption and a crash, and its pod's IP answers"
    ),
    scenario!(
        singleton_rollouts,
        "singleton-rollouts",
        270,
        Alone("counts every failed request"),
        "a singleton's bad version is given up, and a slow start or stop gets its time"
    ),
    scenario!(
        singleton_status,
        "singleton-status",
        270,
        Alone("cuts a node off"),
        "a singleton's status tells of a missing standby, a closed gate and the files of a deleted RaftCluster"
    ),
    scenario!(
        stale_status,
        "stale-status",
        200,
        Alone("stops the operator and cuts a node off"),
        "the status stays true without an operator, and while a quota refuses pods"
    ),
    scenario!(
        application,
        "application",
        120,
        Alone("loads both cores with 40 senders"),
        "the example of a state machine: nothing is lost or done twice while pods, a volume and its version change"
    ),
    scenario!(
        versions,
        "versions",
        150,
        Shared,
        "the scheduler example is upgraded and rolled back; after the rise, a rollback stops at one pod"
    ),
    scenario!(
        scale,
        "scale",
        150,
        Alone("kills the operator's pods and cordons the nodes"),
        "3 → 5 → 3, with the operator killed on the way; 5 without room, taken back; 3 → 0 → 3"
    ),
    scenario!(
        learners,
        "learners",
        120,
        Alone("kills the operator's pods"),
        "0 → 2 → 0 learners; no write waits for them; a learner loses its volume"
    ),
    scenario!(
        learners_update,
        "learners-update",
        120,
        Alone("kills the operator's pods"),
        "learners get updates first, and hibernate"
    ),
    scenario!(
        learners_volumes,
        "learners-volumes",
        90,
        Alone("kills the operator's pods and creates a StorageClass"),
        "learners have volumes that grow and change class, and are updated in place"
    ),
    scenario!(
        replace,
        "replace",
        90,
        Alone("stops the operator and cordons nodes"),
        "a lost volume is replaced under a new id; no second cluster, whatever is lost"
    ),
    scenario!(
        volumes,
        "volumes",
        120,
        Alone("kills the operator's pods"),
        "application volumes grow, refuse bad edits, and follow their retention policy"
    ),
    scenario!(
        takeover,
        "takeover",
        150,
        Alone("kills the operator's pods"),
        "the guide's commands move a StatefulSet with its data into a RaftCluster"
    ),
    scenario!(
        storage_class,
        "storage-class",
        150,
        Alone("kills the operator's pods and creates StorageClasses"),
        "the sidecars' volumes move to another class; a bad class is reverted"
    ),
    scenario!(
        backup,
        "backup",
        120,
        Alone("kills the operator's pods"),
        "backups go to an S3 server, by hand and by a schedule, whoever is killed; a new cluster begins with one"
    ),
    scenario!(
        restore,
        "restore",
        150,
        Shared,
        "revisions rise across a rollback and a restore; keys are excluded; a drill does not become the latest backup"
    ),
    scenario!(
        point_in_time,
        "point-in-time",
        240,
        Shared,
        "rows are archived through failures; a deleted prefix and a deleted namespace are restored"
    ),
    scenario!(
        archive_pvc,
        "archive-pvc",
        150,
        Alone("writes 300 MiB, which delays the fsyncs of other clusters"),
        "an archive on a PVC reports a gap, takes a new base, and survives hibernation"
    ),
    scenario!(
        histories,
        "histories",
        480,
        Shared,
        "after rollbacks, lost namespaces, a move and new keys, a restore has the newest data or stalls"
    ),
    scenario!(
        recreate,
        "recreate",
        180,
        Shared,
        "one manifest starts empty and later restores; recreated RaftBackups do not run; Jobs have their own settings"
    ),
    scenario!(
        damage,
        "damage",
        100,
        Shared,
        "a scrub repairs all members; a lost key is reported, survives a replaced volume, and is cured"
    ),
    scenario!(
        quorum_lost,
        "quorum-lost",
        80,
        Shared,
        "two of three volumes are lost for good: export and upload move the data to another RaftCluster"
    ),
    scenario!(
        recover,
        "recover",
        120,
        Alone("kills the operator's pods"),
        "two of three volumes are lost: recover survives every interruption"
    ),
    scenario!(
        rollback,
        "rollback",
        120,
        Alone("kills the operator's pods"),
        "recover --from-backup refuses unusable files before any pod stops, and then rolls back without the excluded keys"
    ),
    scenario!(
        recover_status_lost,
        "recover-status-lost",
        180,
        Shared,
        "the RaftCluster is recreated in mid-recovery and without a quorum: the advised commands work"
    ),
    scenario!(
        monitoring,
        "monitoring",
        180,
        Alone("checks the operator's metrics and alerts"),
        "Prometheus finds every series of the alerts and the dashboard; a lost quorum fires its alert"
    ),
    scenario!(
        report,
        "report",
        90,
        Alone("checks the operator's logs"),
        "kubectl outrigger report leaks no planted secret, and lists what it cannot collect"
    ),
    scenario!(
        roll,
        "roll",
        90,
        Alone("drains a node"),
        "a changed template rolls leader last; a node is drained"
    ),
    scenario!(
        in_place,
        "in-place",
        150,
        Alone("kills the operator's pods and creates an admission policy"),
        "a new sidecar image restarts no application"
    ),
    scenario!(
        postgres,
        "postgres",
        420,
        Alone("cuts off a node"),
        "the Patroni example loses no row in six faults, and its status tells"
    ),
    scenario!(
        postgres_edits,
        "postgres-edits",
        300,
        Alone("loads both cores with five PostgreSQL pods"),
        "a bad image, a rollout and a scale-down spare the primary"
    ),
    scenario!(
        postgres_rollback,
        "postgres-rollback",
        150,
        Alone("loads both cores with three PostgreSQL pods that start at once"),
        "a rollback of Patroni's keys promotes no lagging standby"
    ),
    scenario!(
        bad_rollout,
        "bad-rollout",
        90,
        Shared,
        "an update to a template that is never ready stops, and is reverted"
    ),
    scenario!(
        nats,
        "nats",
        120,
        Alone("kills the operator's pods"),
        "NATS as its Helm chart runs it: own headless Service and budget, minReadySeconds"
    ),
    scenario!(
        service_name,
        "service-name",
        150,
        Alone("kills the operator's pods"),
        "spec.serviceName with TLS, backups and a rename; metadata of Services and PVCs"
    ),
    scenario!(
        stay_ready,
        "stay-ready",
        120,
        Alone("kills the operator's pods"),
        "the application stays in its Service during a quorum loss"
    ),
    scenario!(
        bad_input,
        "bad-input",
        150,
        Alone("edits the CRD and kills the operator's pods"),
        "what is wrong is said, with the fix, and hurts nobody else"
    ),
    scenario!(
        certificates,
        "certificates",
        210,
        Alone("reconfigures the operator"),
        "who may ask a member what; an authority is replaced without a restart"
    ),
    scenario!(secure, "secure", 150, Shared, "a running cluster gets TLS, auth and RaftUsers under load"),
    scenario!(
        network,
        "network",
        180,
        Shared,
        "each scope admits only its clients; backup and recovery under default-deny"
    ),
    scenario!(
        velero,
        "velero",
        210,
        Alone("installs Velero's CRDs and edits PersistentVolumes"),
        "Velero restores a secured cluster, without and with its volumes"
    ),
    scenario!(
        credentials,
        "credentials",
        150,
        Alone("runs nine clusters at once"),
        "own passwords, administrators, revocation and lockouts; the runbooks in a secured cluster"
    ),
    scenario!(
        chart,
        "chart",
        150,
        Shared,
        "the cluster chart as a dependency survives the loss of its namespace, and takes over etcd's data"
    ),
    scenario!(
        crashes,
        "crashes",
        240,
        Alone("replaces the operator"),
        "the operator dies at every boundary of every step, and the next one goes on"
    ),
    scenario!(
        upgrade,
        "upgrade",
        240,
        Alone("upgrades and uninstalls the operator"),
        "the chart is upgraded, rolled back, uninstalled and installed again"
    ),
    scenario!(
        from_release,
        "from-release",
        700,
        Alone("installs earlier operators and CRDs"),
        "helm upgrade from the releases' charts and images, with RaftUsers and in mid-recovery"
    ),
    scenario!(
        singleton_upgrade,
        "singleton-upgrade",
        150,
        Alone("installs earlier operators and CRDs"),
        "a released singleton's program keeps running through helm upgrade"
    ),
    scenario!(
        lost_node,
        "lost-node",
        120,
        Alone("cuts off a node"),
        "a node is cut off for good, and its member replaced elsewhere"
    ),
    scenario!(
        pinned_volume,
        "pinned-volume",
        120,
        Alone("cuts off a node and kills the operator's pods"),
        "a lost node has an application's volume: a person decides"
    ),
    scenario!(
        recover_lost_node,
        "recover-lost-node",
        180,
        Alone("cuts off a node"),
        "recover goes on without a node, and its member returns"
    ),
    scenario!(
        rest,
        "rest",
        75,
        Alone("checks that the operator writes nothing"),
        "at rest nothing is written, and a deleted cluster leaves the metrics"
    ),
    Scenario {
        extra_time: |world| Duration::from_secs(world.many.saturating_sub(500) as u64),
        ..scenario!(
            many,
            "many",
            480,
            Alone("counts the operator's requests and measures its CPU"),
            "500 RaftClusters (--many) whose pods never run: what they cost the operator and the API server"
        )
    },
];

/// Scales the operator to none, and waits until its pods have ended.
///
/// `kubectl rollout status` returns earlier, and an operator that is still ending writes what a scenario then changes.
async fn end_operators(system: &Kubectl) -> Result<()> {
    system.run(&["scale", OPERATOR, "--replicas=0"]).await?;
    wait::until_ok("the end of all operators", CHANGE, async || {
        let pods = ["get", "pods", "--selector=app.kubernetes.io/name=outrigger-operator", "--output=name"];
        let left = system.run(&pods).await?;
        ensure!(left.is_empty(), "there is still {left}");
        Ok(())
    })
    .await
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn ci_status_lists_every_scenario() {
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../../.ci/full");
        let status = Command::new("bash").args([script, "status", "e2e"]).output().unwrap();
        let text = String::from_utf8(status.stdout).unwrap();
        let listed: Vec<&str> =
            text.lines().filter_map(|line| line.strip_prefix("e2e/")?.split(' ').next()).collect();
        assert_eq!(listed, ALL.iter().map(|scenario| scenario.name).collect::<Vec<_>>());
    }
}

//! The scenarios, in the order in which they run.

mod application;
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
mod soak;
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

use anyhow::{Result, ensure};
use outrigger_tests::wait;

pub(crate) use self::soak::SoakOptions;
use crate::kubectl::Kubectl;
use crate::subject::CHANGE;
use crate::{Outcome, World};

/// The operator, as `kubectl` names it.
const OPERATOR: &str = "deployment/outrigger";

type Running<'a> = Pin<Box<dyn Future<Output = Result<Outcome>> + 'a>>;

pub(crate) struct Scenario {
    pub(crate) name: &'static str,
    pub(crate) about: &'static str,
    pub(crate) run: for<'a> fn(&'a World, &'a Kubectl) -> Running<'a>,
}

macro_rules! scenario {
    ($module:ident, $name:literal, $about:literal) => {
        Scenario { name: $name, about: $about, run: |world, kubectl| Box::pin($module::run(world, kubectl)) }
    };
}

/// The scenarios that run only if they are named.
pub(crate) const ON_REQUEST: &[Scenario] =
    &[scenario!(soak, "soak", "random edits and faults, while Patroni writes rows")];

pub(crate) const ALL: &[Scenario] = &[
    scenario!(
        story,
        "story",
        "the example is founded, serves stock etcdctl, and survives its leader's death twice"
    ),
    scenario!(
        election,
        "election",
        "the example of a leader election: its leading pod is deleted, and another one leads"
    ),
    scenario!(
        leader_service,
        "leader-service",
        "a Service follows the raft leader, a key and an election within 2 s"
    ),
    scenario!(
        application,
        "application",
        "the example of a state machine: nothing is lost or done twice while pods, a volume and its version change"
    ),
    scenario!(
        versions,
        "versions",
        "the scheduler example is upgraded and rolled back; after the rise, a rollback stops at one pod"
    ),
    scenario!(
        scale,
        "scale",
        "3 → 5 → 3, with the operator killed on the way; 5 without room, taken back; 3 → 0 → 3"
    ),
    scenario!(
        learners,
        "learners",
        "0 → 2 → 0 learners; no write waits for them; a learner loses its volume"
    ),
    scenario!(learners_update, "learners-update", "learners get updates first, and hibernate"),
    scenario!(
        learners_volumes,
        "learners-volumes",
        "learners have volumes that grow and change class, and are updated in place"
    ),
    scenario!(
        replace,
        "replace",
        "a lost volume is replaced under a new id; no second cluster, whatever is lost"
    ),
    scenario!(
        volumes,
        "volumes",
        "application volumes grow, refuse bad edits, and follow their retention policy"
    ),
    scenario!(
        takeover,
        "takeover",
        "the guide's commands move a StatefulSet with its data into a RaftCluster"
    ),
    scenario!(
        storage_class,
        "storage-class",
        "the sidecars' volumes move to another class; a bad class is reverted"
    ),
    scenario!(
        backup,
        "backup",
        "backups go to an S3 server, by hand and by a schedule, whoever is killed; a new cluster begins with one"
    ),
    scenario!(
        restore,
        "restore",
        "revisions rise across a rollback and a restore; keys are excluded; a drill does not become the latest backup"
    ),
    scenario!(
        point_in_time,
        "point-in-time",
        "rows are archived through failures; a deleted prefix and a deleted namespace are restored"
    ),
    scenario!(
        archive_pvc,
        "archive-pvc",
        "an archive on a PVC reports a gap, takes a new base, and survives hibernation"
    ),
    scenario!(
        recreate,
        "recreate",
        "one manifest starts empty and later restores; recreated RaftBackups do not run; Jobs have their own settings"
    ),
    scenario!(
        damage,
        "damage",
        "a scrub repairs all members; a lost key is reported, survives a replaced volume, and is cured"
    ),
    scenario!(
        quorum_lost,
        "quorum-lost",
        "two of three volumes are lost for good: export and upload move the data to another RaftCluster"
    ),
    scenario!(recover, "recover", "two of three volumes are lost: recover survives every interruption"),
    scenario!(
        rollback,
        "rollback",
        "recover --from-backup refuses unusable files before any pod stops, and then rolls back without the excluded keys"
    ),
    scenario!(
        recover_status_lost,
        "recover-status-lost",
        "the RaftCluster is recreated in mid-recovery and without a quorum: the advised commands work"
    ),
    scenario!(
        monitoring,
        "monitoring",
        "Prometheus finds every series of the alerts and the dashboard; a lost quorum fires its alert"
    ),
    scenario!(
        report,
        "report",
        "kubectl outrigger report leaks no planted secret, and lists what it cannot collect"
    ),
    scenario!(roll, "roll", "a changed template rolls leader last; a node is drained"),
    scenario!(in_place, "in-place", "a new sidecar image restarts no application"),
    scenario!(postgres, "postgres", "the Patroni example loses no row in six faults, and its status tells"),
    scenario!(postgres_edits, "postgres-edits", "a bad image, a rollout and a scale-down spare the primary"),
    scenario!(
        postgres_rollback,
        "postgres-rollback",
        "a rollback of Patroni's keys promotes no lagging standby"
    ),
    scenario!(
        bad_rollout,
        "bad-rollout",
        "an update to a template that is never ready stops, and is reverted"
    ),
    scenario!(
        nats,
        "nats",
        "NATS as its Helm chart runs it: own headless Service and budget, minReadySeconds"
    ),
    scenario!(
        service_name,
        "service-name",
        "spec.serviceName with TLS, backups and a rename; metadata of Services and PVCs"
    ),
    scenario!(stay_ready, "stay-ready", "the application stays in its Service during a quorum loss"),
    scenario!(bad_input, "bad-input", "what is wrong is said, with the fix, and hurts nobody else"),
    scenario!(
        certificates,
        "certificates",
        "who may ask a member what; an authority is replaced without a restart"
    ),
    scenario!(secure, "secure", "a running cluster gets TLS, auth and RaftUsers under load"),
    scenario!(
        network,
        "network",
        "each scope admits only its clients; backup and recovery under default-deny"
    ),
    scenario!(velero, "velero", "Velero restores a secured cluster, without and with its volumes"),
    scenario!(
        credentials,
        "credentials",
        "own passwords, administrators, revocation and lockouts; the runbooks in a secured cluster"
    ),
    scenario!(
        chart,
        "chart",
        "the cluster chart as a dependency survives the loss of its namespace, and takes over etcd's data"
    ),
    scenario!(
        crashes,
        "crashes",
        "the operator dies at every boundary of every step, and the next one goes on"
    ),
    scenario!(upgrade, "upgrade", "the chart is upgraded, rolled back, uninstalled and installed again"),
    scenario!(
        from_release,
        "from-release",
        "helm upgrade from the releases' charts and images, with RaftUsers and in mid-recovery"
    ),
    scenario!(lost_node, "lost-node", "a node is cut off for good, and its member replaced elsewhere"),
    scenario!(pinned_volume, "pinned-volume", "a lost node has an application's volume: a person decides"),
    scenario!(
        recover_lost_node,
        "recover-lost-node",
        "recover goes on without a node, and its member returns"
    ),
    scenario!(rest, "rest", "at rest nothing is written, and the operator was never denied anything"),
    scenario!(
        many,
        "many",
        "500 RaftClusters (--many) whose pods never run: what they cost the operator and the API server"
    ),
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

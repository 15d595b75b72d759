//! Carries out the steps of a soak on the cluster.

use std::time::Duration;

use anyhow::{Context, Result};
use futures::FutureExt as _;
use futures::future::join_all;
use outrigger_tests::wait;
use serde_json::{Value, json};
use tokio::sync::Mutex;
use tokio::time::sleep;

use super::markers::{Markers, Point};
use super::namespace;
use super::plan::{Action, Role, Round, Step};
use crate::containers::Containers;
use crate::scenarios::in_place::OTHER_IMAGE;
use crate::scenarios::learners::kill_operators;
use crate::scenarios::lost_node::link;
use crate::scenarios::postgres::database::{MISSING_IMAGE, Postgres, SIDECAR, WAL_RECEIVER};
use crate::scenarios::postgres::rows::now;
use crate::scenarios::stale_status::{names_the_quota, without_operator};
use crate::{World, seen};

pub(super) const STORAGE_CLASSES: [&str; 2] = ["e2e-soak-a", "e2e-soak-b"];
/// How long a backup or a rollback is tried again. Another step of the round can make it fail.
const RETRY: Duration = Duration::from_secs(400);

/// What earlier steps have chosen.
#[derive(Debug, Default)]
pub(super) struct Choices {
    has_other_image: bool,
    has_tls: bool,
    has_first_class: bool,
    /// The newest complete RaftBackup, or its file after the loss of the namespace.
    backup: Point,
    pub(super) markers: Markers,
}

/// One round in progress.
pub(super) struct Runner<'a> {
    pub(super) world: &'a World,
    pub(super) pg: &'a Postgres,
    /// Edits hold the lock, so that none is lost while the RaftCluster is recreated.
    pub(super) choices: &'a Mutex<Choices>,
}

/// The pods at the start of a round.
struct Targets {
    raft_leader: String,
    voters: Containers,
}

impl Runner<'_> {
    /// Runs the steps concurrently. A failed step does not cancel the others, so every fault is undone.
    pub(super) async fn run(&self, round: &Round) -> Result<()> {
        let raft_leader = self.pg.cluster.leader().await?;
        let targets = &Targets { raft_leader, voters: Containers::of(self.pg.kubectl(), "pg").await? };
        let run = async |step: &Step| {
            sleep(Duration::from_secs(step.after_seconds)).await;
            self.perform(step.action, targets).await.with_context(|| format!("the step {step}"))
        };
        join_all(round.0.iter().map(run)).await.into_iter().collect()
    }

    async fn perform(&self, action: Action, targets: &Targets) -> Result<()> {
        match action {
            Action::Scale { replicas } => {
                self.edit(
                    |_| json!({"replicas": replicas, "arbiter": (replicas % 2 == 0).then(|| json!({}))}),
                )
                .await
            }
            Action::Learners { count } => self.edit(|_| json!({"learners": count})).await,
            Action::Image => self.edit(|choices| image(toggle(&mut choices.has_other_image))).await,
            Action::BadImage { seconds } => {
                self.edit(|_| json!({"sidecar": {"image": MISSING_IMAGE}})).await?;
                sleep(Duration::from_secs(seconds)).await;
                self.edit(|choices| image(choices.has_other_image)).await
            }
            Action::Template => {
                let annotations = json!({"restarted-at": now().as_millis().to_string()});
                self.edit(|_| json!({"template": {"metadata": {"annotations": annotations}}})).await
            }
            Action::Tls => {
                self.edit(|choices| json!({"tls": toggle(&mut choices.has_tls).then(|| json!({}))})).await
            }
            Action::StorageClass => {
                let [first, second] = STORAGE_CLASSES;
                let class =
                    |choices: &mut Choices| if toggle(&mut choices.has_first_class) { first } else { second };
                self.edit(|choices| json!({"storage": {"storageClassName": class(choices)}})).await
            }
            Action::Hibernate { seconds } => {
                self.edit(|_| json!({"hibernated": true})).await?;
                sleep(Duration::from_secs(seconds)).await;
                self.edit(|_| json!({"hibernated": false})).await
            }
            Action::Backup => self.back_up().await,
            Action::Rollback => {
                let backup = self.choices.lock().await.backup.clone();
                self.roll_back("--from-backup", backup).await
            }
            Action::RollbackToTime { rounds } => {
                let time = self.choices.lock().await.markers.time(rounds)?;
                self.roll_back("--to-time", time).await
            }
            Action::LoseNamespace => self.lose_namespace().await,
            Action::Recreate => self.recreate().await,
            Action::KillPod { role } => {
                let pod = self.pod(role, targets)?;
                let delete = ["delete", "pod", pod, "--grace-period=1", "--wait=false", "--ignore-not-found"];
                self.pg.kubectl().run(&delete).await.map(drop)
            }
            Action::KillSidecar { role } => self.signal(self.pod(role, targets)?, SIDECAR, "KILL").await,
            Action::FreezeSidecar { role, seconds } => {
                self.freeze(self.pod(role, targets)?, SIDECAR, seconds).await
            }
            Action::CutNode { role, seconds } => self.cut_node(self.node(role, targets)?, seconds).await,
            Action::KillOperator => kill_operators().await,
            Action::StopOperator { seconds } => {
                without_operator(self.world, &self.pg.cluster, sleep(Duration::from_secs(seconds)).map(Ok))
                    .await
            }
            Action::RefusePods => self.refuse(self.pod(Role::Asynchronous, targets)?).await,
            Action::LagStandby { seconds } => {
                self.freeze(self.pod(Role::Asynchronous, targets)?, WAL_RECEIVER, seconds).await
            }
        }
    }

    async fn edit(&self, patch: impl FnOnce(&mut Choices) -> Value) -> Result<()> {
        let mut choices = self.choices.lock().await;
        self.pg.cluster.patch(&patch(&mut choices)).await
    }

    pub(super) async fn back_up(&self) -> Result<()> {
        let name = wait::until_ok("a backup", RETRY, async || {
            let name = format!("soak-{}", now().as_millis());
            self.plugin(&["backup", "pg", "--name", &name, "--wait"]).await.map(|()| name)
        })
        .await?;
        let mut choices = self.choices.lock().await;
        choices.backup = Point { source: name, keys: choices.markers.keys.clone() };
        Ok(())
    }

    async fn roll_back(&self, flag: &str, point: Point) -> Result<()> {
        let recover = ["recover", "pg", flag, &point.source, "--yes"];
        wait::until_ok("a rollback", RETRY, async || self.plugin(&recover).await).await?;
        self.choices.lock().await.markers.keys = point.keys;
        Ok(())
    }

    async fn lose_namespace(&self) -> Result<()> {
        let (kubectl, backup) = (self.pg.kubectl(), &mut self.choices.lock().await.backup.source);
        if !backup.contains('/') {
            *backup = kubectl.run(&["get", "raftbackup", backup, "-o", "jsonpath={.status.key}"]).await?;
        }
        namespace::lose(kubectl).await
    }

    /// Runs `kubectl outrigger` once, and pauses after a failure, as a person would before trying again.
    async fn plugin(&self, args: &[&str]) -> Result<()> {
        let result = self.world.plugin(self.pg.kubectl(), args).await;
        if let Err(error) = &result {
            seen(&format!("  {error:#}"));
            sleep(Duration::from_secs(5)).await;
        }
        result.map(drop)
    }

    async fn recreate(&self) -> Result<()> {
        let (kubectl, _no_edits) = (self.pg.kubectl(), self.choices.lock().await);
        let manifest = namespace::manifest(kubectl, "raftcluster/pg").await?;
        kubectl.run(&["delete", "raftcluster/pg"]).await?;
        kubectl.apply(&manifest.to_string()).await
    }

    async fn refuse(&self, pod: &str) -> Result<()> {
        let kubectl = self.pg.kubectl();
        kubectl.run(&["create", "quota", "pods", "--hard=pods=0"]).await?;
        kubectl.run(&["wait", "quota/pods", "--for=jsonpath={.status.used.pods}"]).await?;
        kubectl.run(&["delete", "pod", pod]).await?;
        let named = names_the_quota(&self.pg.cluster).await;
        kubectl.run(&["delete", "quota/pods"]).await.and(named)
    }

    async fn signal(&self, pod: &str, command: &str, signal: &str) -> Result<()> {
        let outcome = if self.pg.signal(pod, command, signal).await? { "sent" } else { "no such process" };
        seen(&format!("  SIG{signal} in {pod}: {outcome}"));
        Ok(())
    }

    async fn freeze(&self, pod: &str, command: &str, seconds: u64) -> Result<()> {
        self.signal(pod, command, "STOP").await?;
        sleep(Duration::from_secs(seconds)).await;
        self.signal(pod, command, "CONT").await
    }

    async fn cut_node(&self, node: Option<&str>, seconds: u64) -> Result<()> {
        let Some(node) = node else {
            seen("  no node can be cut off");
            return Ok(());
        };
        link("cut", node).await?;
        seen(&format!("  {node} is cut off"));
        sleep(Duration::from_secs(seconds)).await;
        link("heal", node).await
    }

    fn pod<'a>(&'a self, role: Role, targets: &'a Targets) -> Result<&'a str> {
        let topology = &self.pg.topology;
        Ok(match role {
            Role::Primary => &topology.primary,
            Role::Synchronous => &topology.synchronous,
            Role::Asynchronous => topology
                .asynchronous
                .iter()
                .find(|pod| targets.voters.0.contains_key(*pod))
                .map_or("pg-arbiter-0", String::as_str),
            Role::RaftLeader => &targets.raft_leader,
        })
    }

    /// The pod's node, or another one if cutting it off would take more than Patroni survives: the writer, the quorum, or the
    /// primary together with its synchronous standby.
    fn node<'a>(&self, role: Role, targets: &'a Targets) -> Result<Option<&'a str>> {
        let (voters, topology) = (&targets.voters, &self.pg.topology);
        let pair = [&voters.pod(&topology.primary)?.node, &voters.pod(&topology.synchronous)?.node];
        let is_expendable = |node: &&String| {
            let is_minority = voters.0.values().filter(|pod| pod.node == **node).count() * 2 < voters.0.len();
            **node != self.pg.writer_node && is_minority && pair != [*node, *node]
        };
        let wanted = &voters.pod(self.pod(role, targets)?)?.node;
        let node = [wanted].into_iter().chain(voters.0.values().map(|pod| &pod.node)).find(is_expendable);
        Ok(node.map(String::as_str))
    }
}

fn toggle(choice: &mut bool) -> bool {
    *choice = !*choice;
    *choice
}

fn image(is_other: bool) -> Value {
    json!({"sidecar": {"image": is_other.then_some(OTHER_IMAGE)}})
}

//! examples/postgres, deployed with the commands of its guide, with a client that writes rows.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outrigger_resources::crd::{Phase, RaftClusterStatus};
use outrigger_tests::wait;
use serde_json::{Value, json};

use super::phases::Phases;
use super::rows::{self, Commit, now};
use crate::containers::Containers;
use crate::kubectl::{Kubectl, tell};
use crate::pod_process::PodProcess;
use crate::subject::{CHANGE, Subject, is_current};
use crate::{Outcome, World, measured, seen};

const GUIDE: &str = include_str!("../../../../../docs/guides/postgres.md");
/// How long the operator may take for several changes of seven pods on two cores.
const SETTLE: Duration = Duration::from_secs(600);
/// How long the writer runs in a scenario other than the soak.
pub(crate) const SCENARIO: Duration = Duration::from_secs(1800);
/// An image that no registry has. The pull stays on the node's loopback address.
pub(crate) const MISSING_IMAGE: &str = "localhost/outrigger-test/missing:1";
/// The reason of a scale-down that waits for the primary to move.
pub(crate) const WAITS_FOR_SWITCHOVER: &str = "RemovesApplicationLeader";
/// The beginnings of two command lines.
pub(crate) const SIDECAR: &str = "/outrigger\0run";
pub(crate) const WAL_RECEIVER: &str = "postgres: pg: walreceiver";

/// The roles of the pods while all of them replicate.
#[derive(Clone, Debug)]
pub(crate) struct Topology {
    pub(crate) primary: String,
    /// Every promotion starts a new timeline, even that of the same pod.
    pub(crate) timeline: u64,
    pub(crate) synchronous: String,
    /// Voters before learners.
    pub(crate) asynchronous: Vec<String>,
}

impl Topology {
    pub(crate) fn pods(&self) -> impl Iterator<Item = &String> {
        [&self.primary, &self.synchronous].into_iter().chain(&self.asynchronous)
    }
}

/// The running example.
#[derive(Debug)]
pub(crate) struct Postgres {
    pub(crate) cluster: Subject,
    /// The writer's node, which is not that of the first primary.
    pub(crate) writer_node: String,
    /// As of the last [`Self::check`].
    pub(crate) topology: Topology,
    /// As of the last [`Self::check`].
    pub(crate) commits: Vec<Commit>,
    /// The namespace of the writer.
    clients: Kubectl,
    checked_at: Duration,
    phases: Phases,
    notes: Vec<String>,
}

impl Postgres {
    /// Follows the guide under the `restricted` Pod Security Standard, and starts a writer that runs for `lifetime`.
    pub(crate) async fn deploy(world: &World, kubectl: &Kubectl, lifetime: Duration) -> Result<Self> {
        Self::deploy_apart(world, kubectl, kubectl, lifetime).await
    }

    /// As [`Self::deploy`], with the writer in the namespace `clients`.
    pub(crate) async fn deploy_apart(
        world: &World,
        kubectl: &Kubectl,
        clients: &Kubectl,
        lifetime: Duration,
    ) -> Result<Self> {
        // Only the test cluster has an audit log, links that can be cut, and processes on this machine.
        world.audit_log()?;
        let restricted = "pod-security.kubernetes.io/enforce=restricted";
        kubectl.run(&["label", "--overwrite", "namespace", kubectl.namespace(), restricted]).await?;
        follow_guide(kubectl, "Deploy").await?;
        let cluster = Subject { kubectl: kubectl.clone(), name: "pg".to_owned() };
        let (phases, topology) = (Phases::record(kubectl.clone()), replicating(&cluster).await?);
        follow_guide(kubectl, "Connect").await?;
        let pods = Containers::of(kubectl, "pg").await?;
        let primary_node = &pods.pod(&topology.primary)?.node;
        let other_node = pods.0.values().map(|pod| &pod.node).find(|node| *node != primary_node);
        let writer_node = other_node.context("all pods are on one node")?.clone();
        rows::start_writer(clients, kubectl, &writer_node, lifetime).await?;
        let checked_at = rows::commit_after(clients, now()).await?.at;
        seen(&format!("the guide's commands work, and {} is the primary", topology.primary));
        Ok(Self {
            cluster,
            writer_node,
            topology,
            commits: Vec::new(),
            clients: clients.clone(),
            checked_at,
            phases,
            notes: Vec::new(),
        })
    }

    pub(crate) fn kubectl(&self) -> &Kubectl {
        &self.cluster.kubectl
    }

    /// Waits until everything works again, and checks the rows in every pod and the truth of the status.
    /// Prints the longest pause of commits since the last check.
    pub(crate) async fn check(&mut self, what: &str) -> Result<()> {
        let pause = self.verify().await.context(what.to_owned())?;
        self.notes.push(measured(&format!("{what}: the longest pause of commits"), pause));
        Ok(())
    }

    /// Does the work of [`Self::check`], and returns the pause.
    async fn verify(&mut self) -> Result<Duration> {
        self.healthy().await?;
        self.topology = replicating(&self.cluster).await?;
        let checked_at = rows::commit_after(&self.clients, now()).await?.at;
        self.commits = rows::commits(&self.clients).await?;
        for pod in self.topology.pods() {
            self.has_every_row(pod).await?;
        }
        self.phases.ensure_truthful(&self.commits)?;
        Ok(rows::longest_pause(&self.commits, std::mem::replace(&mut self.checked_at, checked_at)))
    }

    /// Waits for the phase `Healthy`. If a scale-down waits for the primary, it switches over as the guide says.
    async fn healthy(&self) -> Result<()> {
        wait::until_ok("the phase Healthy", SETTLE, async || {
            let cluster = self.cluster.cluster().await?;
            ensure!(is_current(&cluster), "the operator has not seen the newest generation");
            let status = cluster.status.context("there is no status")?;
            if has_reason(&status, WAITS_FOR_SWITCHOVER) {
                self.switch_over_to_first_pod(&status).await?;
            }
            let ready = crate::subject::condition(&status, "Ready");
            ensure!(status.phase == Some(Phase::Healthy), "{:?}: {ready:?}", status.phase);
            Ok(())
        })
        .await
    }

    async fn switch_over_to_first_pod(&self, status: &RaftClusterStatus) -> Result<()> {
        let primary = status.leader_service.as_ref().and_then(|service| service.pod.as_deref());
        let primary = primary.context("the Service selects no pod")?;
        let state =
            "SELECT state FROM pg_stat_replication WHERE application_name = 'pg-0' AND flush_lag < '1s'";
        ensure!(
            sql(self.kubectl(), primary, state).await? == "streaming\n",
            "pg-0 does not stream from {primary}"
        );
        follow_guide(self.kubectl(), "Scale").await?;
        seen(&format!("the scale-down waits for {primary}, so pg-0 becomes the primary"));
        Ok(())
    }

    async fn has_every_row(&self, pod: &str) -> Result<()> {
        wait::until_ok(&format!("every acknowledged row in {pod}"), Duration::from_secs(30), async || {
            let rows = sql(self.kubectl(), pod, "SELECT id FROM orders").await?;
            let rows = rows.lines().map(str::parse).collect::<Result<BTreeSet<u64>, _>>()?;
            let lost: Vec<_> = self.commits.iter().filter(|commit| !rows.contains(&commit.row)).collect();
            ensure!(lost.is_empty(), "{} rows are missing, first {:?}", lost.len(), lost.first());
            Ok(())
        })
        .await
    }

    /// Gives these roles to two pods.
    pub(crate) async fn arrange(&mut self, primary: &str, synchronous: &str) -> Result<()> {
        if self.topology.primary != primary {
            self.patronictl(&["failover", "--candidate", primary, "--force"]).await?;
            self.topology = replicating(&self.cluster).await?;
        }
        if self.topology.synchronous != synchronous {
            // Patroni has no command for this, but it keeps a standby that was once the only one.
            let others: Vec<_> =
                self.topology.pods().filter(|pod| ![primary, synchronous].contains(&pod.as_str())).collect();
            for pod in &others {
                ensure!(self.signal(pod, WAL_RECEIVER, "STOP").await?, "{pod} has no WAL receiver");
            }
            let disconnect = format!(
                "SELECT pg_terminate_backend(pid) FROM pg_stat_replication WHERE application_name <> '{synchronous}'"
            );
            sql(self.kubectl(), primary, &disconnect).await?;
            wait::until_ok("another synchronous standby", CHANGE, async || {
                let names = sql(self.kubectl(), primary, "SHOW synchronous_standby_names").await?;
                ensure!(names.contains(synchronous), "{names}");
                Ok(())
            })
            .await?;
            for pod in others {
                self.signal(pod, WAL_RECEIVER, "CONT").await?;
            }
        }
        self.check(&format!("the primary moves to {primary}")).await?;
        let found = &self.topology;
        ensure!(found.primary == primary && found.synchronous == synchronous, "{found:?}");
        Ok(())
    }

    pub(crate) async fn patronictl(&self, args: &[&str]) -> Result<String> {
        self.kubectl().run(&[&["exec", "pg-0", "-c", "postgres", "--", "patronictl"], args].concat()).await
    }

    /// Sends a signal to a pod's process. Returns whether it had such a process.
    pub(crate) async fn signal(&self, pod: &str, command: &str, signal: &str) -> Result<bool> {
        if self.kubectl().run(&["get", "pod", pod, "--ignore-not-found", "-o", "name"]).await?.is_empty() {
            return Ok(false);
        }
        // The pod or the process can end at any time.
        let Ok(Some(process)) = PodProcess::find(self.kubectl(), pod, command).await else {
            return Ok(false);
        };
        Ok(process.signal(signal).await.is_ok())
    }

    /// Gives the RaftCluster a PVC for its backups.
    pub(crate) async fn enable_backups(&self) -> Result<()> {
        let pvc = json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "backups"},
            "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}});
        self.kubectl().apply(&pvc.to_string()).await?;
        self.cluster
            .patch(&json!({"backup": {"to": {"persistentVolumeClaim": {"claimName": "backups"}}}}))
            .await
    }

    /// Ends a scenario: deletes the example as the guide says, or prints what explains the failure.
    pub(crate) async fn finish(self, result: Result<()>) -> Result<Outcome> {
        if let Err(error) = result {
            seen(&self.phases.history());
            let logs =
                ["logs", "-l", "app.kubernetes.io/instance=pg", "-c", "postgres", "--prefix", "--tail=40"];
            let status = ["get", "raftcluster/pg", "-o", "jsonpath={.status}"];
            for command in [logs.as_slice(), &status] {
                seen(&self.kubectl().try_run(command, None).await.map(|said| said.out).unwrap_or_default());
            }
            return Err(error);
        }
        follow_guide(self.kubectl(), "Delete").await?;
        let outage = Some(rows::longest_pause(&self.commits, Duration::ZERO));
        Ok(Outcome { outage, acknowledged: self.commits.len(), notes: self.notes })
    }
}

/// Whether any condition has this reason.
fn has_reason(status: &RaftClusterStatus, reason: &str) -> bool {
    status.conditions.iter().any(|condition| condition.reason == reason)
}

pub(crate) async fn sql(kubectl: &Kubectl, pod: &str, query: &str) -> Result<String> {
    kubectl.run(&["exec", pod, "-c", "postgres", "--", "psql", "-XAtc", query]).await
}

/// Waits for a primary from which all other pods of the spec stream, one of them synchronously.
async fn replicating(cluster: &Subject) -> Result<Topology> {
    let (kubectl, spec) = (&cluster.kubectl, cluster.cluster().await?.spec);
    let pods = usize::try_from(spec.replicas + spec.learners.unwrap_or_default())?;
    wait::until_ok("streaming standbys", CHANGE, async || {
        let url = format!("/api/v1/namespaces/{}/pods/pg-0:8008/proxy/cluster", kubectl.namespace());
        let patroni: Value = serde_json::from_str(&kubectl.run(&["get", "--raw", &url]).await?)?;
        let members = patroni.get("members").and_then(Value::as_array).context("no members")?;
        let with_role = |role: &str| {
            let member = members.iter().find(|member| member.get("role") == Some(&json!(role)))?;
            Some((member.get("name")?.as_str()?.to_owned(), member.get("timeline")?.as_u64()?))
        };
        let found = with_role("leader").zip(with_role("sync_standby"));
        let ((primary, timeline), (synchronous, _)) = found.with_context(|| patroni.to_string())?;
        // pg_basebackup streams WAL too, while it clones a new standby.
        let query = "SELECT application_name, sync_state FROM pg_stat_replication \
                     WHERE state = 'streaming' AND application_name <> 'pg_basebackup' ORDER BY 1";
        let standbys = sql(kubectl, &primary, query).await?;
        let asynchronous: Vec<_> =
            standbys.lines().filter_map(|line| line.strip_suffix("|async")).map(str::to_owned).collect();
        let is_complete = standbys.contains(&format!("{synchronous}|sync")) && asynchronous.len() + 2 == pods;
        ensure!(is_complete, "{primary} has the standbys {standbys:?}");
        Ok(Topology { primary, timeline, synchronous, asynchronous })
    })
    .await
}

/// Runs the first commands in a section of the guide, in the scenario's namespace.
pub(crate) async fn follow_guide(kubectl: &Kubectl, section: &str) -> Result<()> {
    let (_, text) = GUIDE.split_once(&format!("\n## {section}\n")).context("no such section")?;
    let commands = text.split("```sh\n").nth(1).and_then(|rest| rest.split("```").next());
    let commands = commands.context("no commands")?;
    let script = format!("kubectl() {{ command kubectl --namespace \"$0\" \"$@\"; }}\n{commands}");
    let said = tell("bash", &["-ec", &script, kubectl.namespace()], None).await?;
    ensure!(said.ok, "the guide's section {section}: {}{}", said.out, said.err);
    Ok(())
}

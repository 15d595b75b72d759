//! examples/postgres, deployed with the commands of its guide, under four faults.

mod rows;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outrigger_tests::wait;
use serde_json::{Value, json};

use self::rows::Commit;
use super::in_place::OTHER_IMAGE;
use super::lost_node::link;
use super::replace::{lose, renewed};
use super::story::kill_the_process;
use crate::containers::Containers;
use crate::kubectl::{Kubectl, tell};
use crate::subject::{CHANGE, Subject};
use crate::{Outcome, World, seen};

const GUIDE: &str = include_str!("../../../../docs/guides/postgres.md");
const PODS: [&str; 3] = ["pg-0", "pg-1", "pg-2"];
/// The pause between two polls, each of which starts a process in a pod or reads a log.
const POLL: Duration = Duration::from_millis(500);

pub(crate) async fn run(world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    // Only the test cluster has an audit log, and links that can be cut.
    world.audit_log()?;
    let restricted = "pod-security.kubernetes.io/enforce=restricted";
    kubectl.run(&["label", "--overwrite", "namespace", kubectl.namespace(), restricted]).await?;
    follow_guide(kubectl, "Deploy").await?;
    follow_guide(kubectl, "Connect").await?;
    let mut pg = Postgres::observe(kubectl).await?;
    let (primary, before) = (pg.primary.clone(), Containers::of(kubectl, "pg").await?);
    let node = &before.pod(&primary.pod)?.node;
    let elsewhere = before.0.values().filter(|pod| pod.node != *node).collect::<Vec<_>>();
    let [other, _] = elsewhere[..] else { anyhow::bail!("the primary shares its node: {before:?}") };
    rows::start_writer(kubectl, &other.node).await?;
    pg.commits = rows::more_commits(kubectl).await?;
    let started = pg.start_times().await?;
    seen(&format!("the guide's commands work, and {} is the primary", primary.pod));

    kill_the_process(kubectl, &pg.cluster.leader().await?).await?;
    pg.recovered("the Raft leader is killed").await?;
    let killed = Containers::of(kubectl, "pg").await?;
    pg.cluster.patch(&json!({"sidecar": {"image": OTHER_IMAGE}})).await?;
    pg.recovered("the sidecar is upgraded").await?;
    let upgraded = Containers::of(kubectl, "pg").await?;
    upgraded.ensure_updated_in_place(&killed, OTHER_IMAGE)?;
    upgraded.ensure_same_apps(&before)?;
    ensure!(pg.start_times().await? == started, "a PostgreSQL server was restarted after {started:?}");

    pg.wipe_the_synchronous_standbys_sidecar().await?;
    pg.recovered("the synchronous standby's sidecar volume is wiped").await?;
    ensure!(pg.primary == primary, "the primary was {primary:?} and is {:?}", pg.primary);
    ensure!(pg.commits.iter().all(|commit| commit.connection == 1), "the writer had to reconnect");

    link("cut", node).await?;
    let failed_over = pg.writes_elsewhere().await;
    link("heal", node).await?;
    failed_over?;
    pg.recovered("the primary's node is cut off").await?;
    ensure!(pg.primary.pod != primary.pod, "{primary:?} is still the primary");
    for pod in PODS {
        pg.has_every_row(pod).await?;
    }
    seen(&format!("{} is the primary, and all three pods have every acknowledged row", pg.primary.pod));
    follow_guide(kubectl, "Delete").await?;
    let outage = Some(rows::longest_gap(&pg.commits, 0));
    Outcome { outage, acknowledged: pg.commits.len(), notes: pg.notes }.within(Duration::from_secs(90))
}

/// Runs the commands in a section of the guide, in the scenario's namespace.
async fn follow_guide(kubectl: &Kubectl, section: &str) -> Result<()> {
    let (_, text) = GUIDE.split_once(&format!("\n## {section}\n")).context("no such section")?;
    let commands = text.split("```sh\n").nth(1).and_then(|rest| rest.split("```").next());
    let commands = commands.context("no commands")?;
    let script = format!("kubectl() {{ command kubectl --namespace \"$0\" \"$@\"; }}\n{commands}");
    let said = tell("bash", &["-ec", &script, kubectl.namespace()], None).await?;
    ensure!(said.ok, "the guide's section {section}: {}{}", said.out, said.err);
    Ok(())
}

/// The primary as Patroni reports it. Every promotion starts a new timeline, even that of the same pod.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Primary {
    pod: String,
    timeline: u64,
}

struct Postgres {
    cluster: Subject,
    primary: Primary,
    synchronous_standby: String,
    commits: Vec<Commit>,
    notes: Vec<String>,
}

impl Postgres {
    async fn observe(kubectl: &Kubectl) -> Result<Self> {
        let mut pg = Self {
            cluster: Subject { kubectl: kubectl.clone(), name: "pg".to_owned() },
            primary: Primary::default(),
            synchronous_standby: String::new(),
            commits: Vec::new(),
            notes: Vec::new(),
        };
        pg.replicating().await?;
        Ok(pg)
    }

    /// Waits for a primary with two streaming standbys, one of them synchronous.
    async fn replicating(&mut self) -> Result<()> {
        (self.primary, self.synchronous_standby) = wait::until_ok("two standbys", CHANGE, async || {
            tokio::time::sleep(POLL).await;
            let url =
                format!("/api/v1/namespaces/{}/pods/pg-0:8008/proxy/cluster", self.kubectl().namespace());
            let cluster: Value = serde_json::from_str(&self.kubectl().run(&["get", "--raw", &url]).await?)?;
            let members = cluster.get("members").and_then(Value::as_array).context("no members")?;
            let with_role = |role: &str| {
                let member = members.iter().find(|member| member.get("role") == Some(&json!(role)))?;
                Some((member.get("name")?.as_str()?.to_owned(), member.get("timeline")?.as_u64()?))
            };
            let found = with_role("leader").zip(with_role("sync_standby"));
            let ((pod, timeline), (standby, _)) = found.with_context(|| cluster.to_string())?;
            let streaming = "SELECT sync_state FROM pg_stat_replication WHERE state = 'streaming' ORDER BY 1";
            let states = self.sql(&pod, streaming).await?;
            ensure!(states == "async\nsync\n", "{pod} has the standbys {states:?}");
            Ok((Primary { pod, timeline }, standby))
        })
        .await?;
        Ok(())
    }

    /// Waits until everything works again after a fault, and notes how long commits paused.
    async fn recovered(&mut self, fault: &str) -> Result<()> {
        self.cluster.ready().await?;
        self.replicating().await?;
        let commits = rows::more_commits(self.kubectl()).await?;
        let gap = rows::longest_gap(&commits, self.commits.len()).as_secs_f64();
        let note = format!("{fault}: at most {gap:.1} s between two commits");
        seen(&note);
        self.notes.push(note);
        self.commits = commits;
        Ok(())
    }

    async fn wipe_the_synchronous_standbys_sidecar(&self) -> Result<()> {
        let pod = &self.synchronous_standby;
        let claim = format!("pvc/pgdata-{pod}");
        let volume = async || self.kubectl().run(&["get", &claim, "-o", "jsonpath={.spec.volumeName}"]).await;
        let (status, before) = (self.cluster.status().await?, volume().await?);
        lose(self.kubectl(), pod).await?;
        renewed(&self.cluster, &status, pod).await?;
        ensure!(volume().await? == before, "{claim} was replaced");
        Ok(())
    }

    /// Waits until the writer commits on a new connection.
    async fn writes_elsewhere(&self) -> Result<()> {
        loop {
            // This fails if commits stop, and the writer itself ends after a while.
            let commits = rows::more_commits(self.kubectl()).await?;
            if commits.last().is_some_and(|commit| commit.connection > 1) {
                return Ok(());
            }
        }
    }

    async fn has_every_row(&self, pod: &str) -> Result<()> {
        wait::until_ok(&format!("every acknowledged row in {pod}"), Duration::from_secs(30), async || {
            tokio::time::sleep(POLL).await;
            let rows = self.sql(pod, "SELECT id FROM orders").await?;
            let rows = rows.lines().map(str::parse).collect::<Result<BTreeSet<u64>, _>>()?;
            let lost: Vec<_> = self.commits.iter().filter(|commit| !rows.contains(&commit.row)).collect();
            ensure!(lost.is_empty(), "{} rows are missing, first {:?}", lost.len(), lost.first());
            Ok(())
        })
        .await
    }

    async fn start_times(&self) -> Result<BTreeMap<&'static str, String>> {
        let mut times = BTreeMap::new();
        for pod in PODS {
            times.insert(pod, self.sql(pod, "SELECT pg_postmaster_start_time()").await?);
        }
        Ok(times)
    }

    async fn sql(&self, pod: &str, query: &str) -> Result<String> {
        self.kubectl().run(&["exec", pod, "-c", "postgres", "--", "psql", "-XAtc", query]).await
    }

    fn kubectl(&self) -> &Kubectl {
        &self.cluster.kubectl
    }
}

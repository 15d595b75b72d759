use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use outrigger_resources::crd::RaftClusterStatus;
use outrigger_tests::wal_damage;
use serde_json::{Value, json};
use tokio::process::{Child, Command};

use crate::containers::Containers;
use crate::kubectl::Kubectl;
use crate::scenarios::in_place::{FIRST_IMAGE, OTHER_IMAGE};
use crate::scenarios::story::kill_the_process;
use crate::scenarios::{OPERATOR, end_operators};
use crate::subject::{Subject, condition, ensure_same_cluster, ids, is_current, manifest};
use crate::writer::Writer;
use crate::{Outcome, World, policy, seen};

/// Fail points that end the operator in turns: before a step that the status announces, and after a step.
const TURNS: [&str; 2] = ["status-written", "step-taken"];
/// Fail points that are set in every turn: after each object that a step has written or deleted.
const ALWAYS: [&str; 4] = ["child-applied", "secret-written", "claim-deleted", "set-orphaned"];
/// How long a change may take an operator that dies all the time.
const LONGEST: Duration = Duration::from_secs(300);
const SYSTEM: &str = "outrigger-system";

pub(crate) async fn run(world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    let operator = world
        .operator
        .as_ref()
        .context("this scenario needs an operator with fail points: pass --operator")?;
    let system = Kubectl::new(SYSTEM);
    end_operators(&system).await?;
    let kubeconfig = std::env::temp_dir().join(format!("outrigger-e2e-{}.json", std::process::id()));
    let done = with_the_deployment_away(kubectl, operator, &kubeconfig).await;
    system.run(&["scale", OPERATOR, "--replicas=2"]).await?;
    tokio::fs::remove_file(&kubeconfig).await.ok();
    done
}

async fn with_the_deployment_away(kubectl: &Kubectl, operator: &Path, kubeconfig: &Path) -> Result<Outcome> {
    tokio::fs::write(kubeconfig, Kubectl::new(SYSTEM).config_for("outrigger").await?.to_string()).await?;
    let subject = Subject { kubectl: kubectl.clone(), name: "mortal".to_owned() };
    let mut mortal = Mortal {
        subject: subject.clone(),
        operator: operator.to_owned(),
        kubeconfig: kubeconfig.to_owned(),
        turn: 0,
        deaths: BTreeMap::new(),
        first: None,
    };
    // This operator does not run in the operator's namespace.
    policy::open_ports(kubectl, "mortal", &[2379, 2380]).await?;
    kubectl.apply(&manifest("mortal", &json!({})).to_string()).await?;
    mortal.until("founding", |status| status.voters == 3).await?;
    let writer = Writer::start(subject.service().await?)?;
    for replicas in [5, 3] {
        kubectl.run(&["scale", "raftcluster/mortal", &format!("--replicas={replicas}")]).await?;
        mortal.until(&format!("a scale to {replicas}"), |status| status.voters == replicas).await?;
    }
    mortal.until_seen("the deletion of two pods", async |_| pods_run(kubectl, FIRST_IMAGE).await).await?;
    let containers = Containers::of(kubectl, "mortal").await?;
    subject.patch(&json!({"sidecar": {"image": OTHER_IMAGE}})).await?;
    mortal.until_seen("an in-place update", async |_| pods_run(kubectl, OTHER_IMAGE).await).await?;
    Containers::of(kubectl, "mortal").await?.ensure_updated_in_place(&containers, OTHER_IMAGE)?;
    subject.patch(&json!({"sidecar": {"image": null, "logLevel": "warn"}})).await?;
    mortal.until_seen("a rolling update", async |_| pods_run(kubectl, FIRST_IMAGE).await).await?;
    subject.patch(&json!({"storage": {"size": "2Gi"}})).await?;
    mortal.until("growth", |status| status.provisioned_storage.as_deref() == Some("2Gi")).await?;
    let before = ids(&subject.status().await?);
    rot(kubectl, "mortal-1").await?;
    ensure!(before.contains_key("mortal-1"), "mortal-1 has no id that could change: {before:?}");
    let replaced = |status: &RaftClusterStatus| {
        ids(status).len() == 3 && ids(status).get("mortal-1") != before.get("mortal-1")
    };
    mortal.until("a replacement", replaced).await?;
    let proof = writer.finish().await?;
    mortal.ensure_everywhere()?;
    ensure!(mortal.first.is_some(), "no cluster was ever named, so a second one could not have been noticed");
    let mut outcome = Outcome::of(proof);
    outcome.notes =
        mortal.deaths.iter().map(|(place, steps)| format!("died {place}: {}", summary(steps))).collect();
    Ok(outcome)
}

fn summary(steps: &BTreeMap<String, u32>) -> String {
    steps.iter().map(|(step, count)| format!("{step} ×{count}")).collect::<Vec<_>>().join(", ")
}

/// A pod's data directory on this machine.
pub(crate) async fn data_dir(kubectl: &Kubectl, pod: &str) -> Result<PathBuf> {
    let claim = kubectl.get(&["pvc", &format!("outrigger-data-{pod}")]).await?;
    let volume =
        claim.pointer("/spec/volumeName").and_then(Value::as_str).context("the claim has no volume")?;
    let path = kubectl.run(&["get", "pv", volume, "-o", "jsonpath={.spec.local.path}"]).await?;
    Ok(PathBuf::from(path).join("data"))
}

/// Flips a bit in a member's log and kills its process: the member comes back as `Faulted`.
async fn rot(kubectl: &Kubectl, pod: &str) -> Result<()> {
    let data = data_dir(kubectl, pod).await?;
    tokio::task::spawn_blocking(move || wal_damage::flip_a_bit_in_the_middle(&data)).await??;
    kill_the_process(kubectl, pod).await
}

async fn pods_run(kubectl: &Kubectl, image: &str) -> Result<bool> {
    let path = "{.items[*].spec.initContainers[0].image}";
    let images = kubectl
        .run(&["get", "pods", "-l", "outrigger.dev/cluster=mortal", "-o", &format!("jsonpath={path}")])
        .await?;
    Ok(images.split_whitespace().count() == 3 && images.split_whitespace().all(|found| found == image))
}

/// An operator that fail points end again and again.
struct Mortal {
    subject: Subject,
    operator: PathBuf,
    kubeconfig: PathBuf,
    turn: usize,
    /// Number of deaths by fail point and step.
    deaths: BTreeMap<String, BTreeMap<String, u32>>,
    /// The first status that named a cluster.
    first: Option<RaftClusterStatus>,
}

impl Mortal {
    async fn until(&mut self, what: &str, is_done: impl Fn(&RaftClusterStatus) -> bool) -> Result<()> {
        self.until_seen(what, async |status: &RaftClusterStatus| Ok(is_done(status))).await
    }

    /// Restarts the operator until the cluster is Ready and `is_done` holds.
    async fn until_seen(
        &mut self,
        what: &str,
        is_done: impl AsyncFn(&RaftClusterStatus) -> Result<bool>,
    ) -> Result<()> {
        let began = Instant::now();
        let mut lives = 0;
        loop {
            let mut child = self.start().await?;
            lives += 1;
            let ended = loop {
                ensure!(began.elapsed() < LONGEST, "{what}: not done after {LONGEST:?} and {lives} lives");
                tokio::select! {
                    ended = child.wait() => break Some(ended?),
                    () = tokio::time::sleep(Duration::from_millis(250)) => {}
                }
                if self.is_settled(&is_done).await? {
                    break None;
                }
            };
            let Some(ended) = ended else {
                child.kill().await?;
                seen(&format!(
                    "{what}: done after {lives} lives of the operator, {} s",
                    began.elapsed().as_secs()
                ));
                return Ok(());
            };
            self.note_death(ended).await?;
        }
    }

    async fn start(&mut self) -> Result<Child> {
        let turn = TURNS.iter().cycle().nth(self.turn);
        let places: Vec<String> = ALWAYS.iter().chain(turn).map(|place| format!("{place}=return")).collect();
        self.turn += 1;
        let log = std::fs::File::create(self.log())?;
        let mut command = Command::new(&self.operator);
        command
            .args([
                "run",
                "--leader-election=false",
                &format!("--sidecar-image={}", super::in_place::FIRST_IMAGE),
            ])
            .args(["--operator-namespace", SYSTEM, "--http-listen=127.0.0.1:18080", "--log-format=json"])
            .args(["--namespace", self.subject.kubectl.namespace()])
            .env("KUBECONFIG", &self.kubeconfig)
            .env("FAILPOINTS", places.join(";"))
            .env("RUST_BACKTRACE", "0")
            .stdout(Stdio::null())
            .stderr(Stdio::from(log))
            .kill_on_drop(true);
        command.spawn().with_context(|| format!("starting {}", self.operator.display()))
    }

    fn log(&self) -> PathBuf {
        self.kubeconfig.with_extension("log")
    }

    /// Counts the fail point that ended the operator; any other end is an error.
    async fn note_death(&mut self, ended: std::process::ExitStatus) -> Result<()> {
        let log = tokio::fs::read_to_string(self.log()).await?;
        let lines: Vec<Value> = log.lines().filter_map(|line| serde_json::from_str(line).ok()).collect();
        let field = |name: &str| {
            let found = |line: &Value| {
                line.pointer(&format!("/fields/{name}")).and_then(Value::as_str).map(str::to_owned)
            };
            lines.iter().rev().find_map(found)
        };
        let Some(place) = field("place") else { bail!("the operator ended by itself ({ended}): {log}") };
        let step = match place.as_str() {
            "child-applied" => field("object").unwrap_or_default(),
            "secret-written" => field("secret").unwrap_or_default(),
            "set-orphaned" => String::new(),
            _ => field("step").unwrap_or_default(),
        };
        // The kind of step, without its numbers and names.
        let step = step.split([' ', ':']).next().unwrap_or_default().to_owned();
        *self.deaths.entry(place).or_default().entry(step).or_default() += 1;
        Ok(())
    }

    /// Whether the cluster is Ready and `is_done` holds; a second cluster is an error.
    async fn is_settled(
        &mut self,
        is_done: &impl AsyncFn(&RaftClusterStatus) -> Result<bool>,
    ) -> Result<bool> {
        let cluster = self.subject.cluster().await?;
        let current = is_current(&cluster);
        let Some(status) = &cluster.status else { return Ok(false) };
        match &self.first {
            Some(first) => ensure_same_cluster(first, status)?,
            None => self.first = status.cluster_id.is_some().then(|| status.clone()),
        }
        let ready = condition(status, "Ready").is_some_and(|(holds, _)| holds);
        Ok(ready && current && is_done(status).await?)
    }

    /// Checks that every fail point has ended the operator at least once.
    fn ensure_everywhere(&self) -> Result<()> {
        let places = ALWAYS.iter().chain(&TURNS);
        let never: Vec<_> = places.filter(|place| !self.deaths.contains_key(**place)).collect();
        ensure!(never.is_empty(), "it never died at {never:?}");
        Ok(())
    }
}

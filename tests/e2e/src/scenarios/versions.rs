//! The scheduler example through an upgrade, rollbacks before and after the rise, a hibernation and a restore.
//!
//! The pods have no readiness probe, so only the members' reports can stop a rollout.

use std::net::IpAddr;

use anyhow::{Context, Result, ensure};
use outrigger_resources::crd::{ApplicationState, Phase, RaftClusterStatus, VersionRange};
use outrigger_tests::example_app::{insist, look};
use serde_json::{Map, Value, json};

use crate::kubectl::Kubectl;
use crate::subject::{Subject, condition};
use crate::{Outcome, World, seen, store};

const NAME: &str = "scheduler";
const OLD: Build = Build { script: "scheduler.py", supports: VersionRange { min: 1, max: 1 } };
const NEW: Build = Build { script: "scheduler_v2.py", supports: VersionRange { min: 1, max: 2 } };

#[derive(Clone, Copy)]
struct Build {
    script: &'static str,
    supports: VersionRange,
}

/// The cluster, and the jobs that it has acknowledged.
struct Scheduler {
    cluster: Subject,
    jobs: Map<String, Value>,
}

pub(crate) async fn run(world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    let spec = json!({
        "application": {"limit": "8Mi", "raiseVersionAfter": "never"},
        "backup": {"to": store::target(kubectl, "store-keys")},
        "template": template(OLD),
    });
    let ((), cluster) = tokio::try_join!(store::start(kubectl), Subject::create(kubectl, NAME, &spec))?;
    let mut scheduler = Scheduler { cluster, jobs: Map::new() };
    let plugin = async |arguments: &[&str]| world.plugin(kubectl, arguments).await;
    scheduler.runs(OLD, 1).await?;
    plugin(&["backup", NAME, "--name", "at-version-1", "--wait"]).await?;
    let backed_up = scheduler.jobs.clone();
    let early = plugin(&["app", "raise-version", NAME, "2", "--force"]).await;
    ensure!(early.as_ref().is_err_and(|error| error.to_string().contains("support")), "{early:?}");

    scheduler.roll(NEW, 1).await?;
    let screen = plugin(&["status", NAME]).await?;
    ensure!(screen.contains("version 1; version 2 is pending: ") && screen.contains(" 1-2"), "{screen}");
    plugin(&["app", "save", NAME]).await?;
    scheduler.roll(OLD, 1).await?;
    seen("before the rise, the old build comes back with the state that the new one has saved");

    scheduler.roll(NEW, 1).await?;
    plugin(&["app", "raise-version", NAME, "2"]).await?;
    scheduler.runs(NEW, 2).await?;
    let shown: Value = serde_json::from_str(&plugin(&["app", "version", NAME, "-o", "json"]).await?)?;
    ensure!(shown.get("version") == Some(&json!(2)), "{shown}");
    rollback_stops(&mut scheduler).await?;

    scheduler.cluster.patch(&json!({"hibernated": true})).await?;
    let is_hibernated = |status: &RaftClusterStatus| {
        ensure!(status.phase == Some(Phase::Hibernated) && status.replicas == 0, "{status:?}");
        ensure!(status.application_version.as_ref().is_some_and(|found| found.current == 2), "{status:?}");
        Ok(())
    };
    scheduler.cluster.until("hibernation at version 2", is_hibernated).await?;
    scheduler.cluster.patch(&json!({"hibernated": false})).await?;
    scheduler.runs(NEW, 2).await?;
    seen("the version and the jobs survive a hibernation");

    plugin(&["recover", NAME, "--from-backup", "at-version-1", "--yes"]).await?;
    scheduler.jobs = backed_up;
    scheduler.runs(NEW, 1).await?;
    seen("a restore brings back the backup's version and jobs");
    Ok(Outcome::default())
}

/// Deploys the old build at version 2, and then the new one again.
async fn rollback_stops(scheduler: &mut Scheduler) -> Result<()> {
    let before = scheduler.pod_fields("metadata.uid").await?;
    scheduler.cluster.patch(&json!({"template": template(OLD)})).await?;
    let is_stopped = |status: &RaftClusterStatus| {
        let has = |reason| status.conditions.iter().any(|found| found.reason == reason);
        ensure!(has("RestartedNotReady") && has("UnsupportedVersion"), "{status:?}");
        ensure!(status.phase == Some(Phase::Degraded) && status.ready_applications == Some(2), "{status:?}");
        Ok(())
    };
    let status = scheduler.cluster.until("a stopped rollback", is_stopped).await?;
    let (_, message) = condition(&status, "StateMachineNotReady").unwrap_or_default();
    ensure!(["version 1", "version 2", "deploy"].iter().all(|part| message.contains(part)), "{message}");
    scheduler.check_jobs(&status, 2).await?;
    seen(&format!("after the rise, a rollback stops: {message}"));

    scheduler.roll(NEW, 2).await?;
    let after = scheduler.pod_fields("metadata.uid").await?;
    let kept = before.iter().filter(|pod| after.contains(pod)).count();
    ensure!(kept == 2, "{kept} of 3 pods were not restarted");
    seen("rolling forward replaces only the refused pod");
    Ok(())
}

impl Scheduler {
    async fn roll(&mut self, build: Build, version: i64) -> Result<()> {
        self.cluster.patch(&json!({"template": template(build)})).await?;
        self.runs(build, version).await
    }

    /// Waits until all pods run the build at this version, and checks their data.
    async fn runs(&mut self, build: Build, version: i64) -> Result<()> {
        let next = Some(build.supports.max).filter(|max| *max > version);
        let is_done = |status: &RaftClusterStatus| {
            ensure!(
                status.phase == Some(Phase::Healthy) && status.ready_applications == Some(3),
                "{status:?}"
            );
            let is_updated = status.members.iter().all(|pod| pod.supported_versions == Some(build.supports));
            let found = status.application_version.as_ref().map(|found| (found.current, found.next));
            ensure!(is_updated && status.rollout.is_none() && found == Some((version, next)), "{status:?}");
            Ok(())
        };
        let status = self.cluster.until(&format!("{} at version {version}", build.script), is_done).await?;
        self.check_jobs(&status, version).await
    }

    /// Adds a job, and checks that every live replica has exactly the acknowledged jobs.
    async fn check_jobs(&mut self, status: &RaftClusterStatus, version: i64) -> Result<()> {
        let pods = status.members.iter().zip(self.pod_fields("status.podIP").await?);
        let live = pods.filter(|(member, _)| member.application == Some(ApplicationState::Live));
        let hosts = live.map(|(_, address)| address.parse()).collect::<Result<Vec<IpAddr>, _>>()?;
        let name = format!("job-{}", self.jobs.len());
        let request = json!({"name": name, "in_seconds": 86_400}).to_string();
        let job = serde_json::from_str(&insist(&hosts, "/", (&name, &request)).await?)?;
        self.jobs.insert(name, job);
        for host in hosts {
            let state: Value = serde_json::from_str(&look(host, "/").await?)?;
            let jobs = state.get("jobs").and_then(Value::as_object).context("no jobs")?;
            ensure!(*jobs == self.jobs, "{host} has {jobs:?} instead of {:?}", self.jobs);
            ensure!(state.get("version") == Some(&json!(version)), "{host} has {state}");
        }
        Ok(())
    }

    /// One field of each pod, by ordinal.
    async fn pod_fields(&self, field: &str) -> Result<Vec<String>> {
        let output = format!("--output=jsonpath={{.items[*].{field}}}");
        let command = ["get", "pods", "scheduler-0", "scheduler-1", "scheduler-2", &output];
        Ok(self.cluster.kubectl.run(&command).await?.split_whitespace().map(str::to_owned).collect())
    }
}

fn template(build: Build) -> Value {
    json!({"spec": {"containers": [{
        "name": "app",
        "image": "localhost/outrigger-test/scheduler:1",
        "imagePullPolicy": "Never",
        "command": ["/bin/python3", build.script],
    }]}})
}

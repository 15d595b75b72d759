//! `helm upgrade` under a release's `examples/singleton.yaml`. Its pods keep the release's wrapper, while their sidecars and hooks are updated in place.

use anyhow::{Context, Result, ensure};
use outrigger_tests::wait;
use serde_json::json;

use super::from_release::{TAG, TO_CURRENT, install_release};
use crate::containers::Containers;
use crate::kubectl::Kubectl;
use crate::pod_process::PodProcess;
use crate::scenarios::singleton::runs::{PROGRAM, Runs};
use crate::scenarios::singleton::{Fault, fail_over, serves};
use crate::scenarios::upgrade::{rolled_out, upgrade};
use crate::subject::{CHANGE, Subject};
use crate::{Outcome, Released, World, seen};

const NAME: &str = "web";
/// The arbiter has no application container.
const APPLICATION_PODS: &str = "outrigger.dev/cluster=web,!outrigger.dev/arbiter-of";

pub(crate) async fn run(world: &World, kubectl: &Kubectl) -> Result<Outcome> {
    ensure!(!world.released.is_empty(), "this scenario needs a release: pass --released");
    for release in &world.released {
        install_release(release).await?;
        let singleton = SingletonCluster::start(release, kubectl.clone()).await?;
        upgrade(world, &TO_CURRENT).await?;
        singleton.check().await?;
    }
    Ok(Outcome::default())
}

/// The example's cluster, and its state before the upgrade.
struct SingletonCluster {
    web: Subject,
    pods: Containers,
    active_pod: String,
    program: PodProcess,
}

impl SingletonCluster {
    async fn start(release: &Released, kubectl: Kubectl) -> Result<Self> {
        let path = format!("tests/releases/{}/examples/singleton.yaml", release.commit);
        let example = tokio::fs::read_to_string(&path).await.context(path)?;
        let example = example.replace("busybox:1.37", "localhost/outrigger-test/httpd:1");
        kubectl.apply(&example.replace("/bin/busybox", "/busybox")).await?;
        rolled_out(&kubectl, NAME, &format!(":released-{}", release.commit)).await?;
        let web = Subject { kubectl, name: NAME.to_owned() };
        let active_pod = serves(&web, &Runs::start()).await?.pod;
        let program = program_in(&web.kubectl, &active_pod).await?;
        let pods = Containers::selected(&web.kubectl, APPLICATION_PODS).await?;
        Ok(Self { web, pods, active_pod, program })
    }

    /// Checks that the upgrade has not restarted the program, and that the released wrappers still fail over.
    async fn check(self) -> Result<()> {
        let Self { web, pods, active_pod, program } = self;
        let kubectl = &web.kubectl;
        let runs = Runs::start();
        rolled_out(kubectl, NAME, TAG).await?;
        let run = serves(&web, &runs).await?;
        ensure!(run.pod == active_pod, "the program has moved from {active_pod} to {}", run.pod);
        let now = program_in(kubectl, &active_pod).await?;
        ensure!(now == program, "the program was {program:?} and is {now:?}");
        let image = format!("docker.io/library/outrigger{TAG}");
        Containers::selected(kubectl, APPLICATION_PODS).await?.ensure_updated_in_place(&pods, &image)?;
        seen("the released singleton's program is the same process after the update of all sidecars");

        fail_over(kubectl, &runs, Fault::DeletePod).await?;
        let next = serves(&web, &runs).await?;
        ensure!(next.pod != active_pod, "the standby has not taken over from {active_pod}");
        seen("the standby takes over from a deleted pod, and the leader Service follows");

        let before = Containers::selected(kubectl, APPLICATION_PODS).await?;
        web.patch(&json!({"template": {"metadata": {"annotations": {"restarted": "once"}}}})).await?;
        wait::until_ok("new pods", 2 * CHANGE, async || {
            let now = Containers::selected(kubectl, APPLICATION_PODS).await?;
            for (name, old) in &before.0 {
                ensure!(now.pod(name)?.uid != old.uid, "{name} still has the earlier template");
            }
            anyhow::Ok(())
        })
        .await?;
        serves(&web, &runs).await?;
        seen("the next change of the template replaces the last released wrapper, without an overlap");
        kubectl.run(&["delete", "raftcluster", NAME, "--cascade=foreground"]).await.map(drop)
    }
}

async fn program_in(kubectl: &Kubectl, pod: &str) -> Result<PodProcess> {
    PodProcess::find(kubectl, pod, PROGRAM)
        .await?
        .with_context(|| format!("the program does not run in {pod}"))
}

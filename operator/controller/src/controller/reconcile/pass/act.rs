//! The last stage of a reconcile: carries out the step that was decided.

use outrigger_resources::cluster::ids::PodId;
use outrigger_resources::cluster::plan::{Decision, Step};
use outrigger_resources::cluster::status::text;
use outrigger_resources::crd::RaftCluster;
use outrigger_resources::members::{self, Work};

use super::{Request, Snapshot, apply, report, singleton};
use crate::controller::backup::restores;
use crate::controller::objects::apply::{Obstacle, Written};
use crate::controller::objects::errors::PassError;
use crate::controller::objects::{events, fail_point, status};

/// Carries out one step and emits its Event. Returns what prevented it. `live` has the status that names the step.
pub(super) async fn act(
    snapshot: &Snapshot<'_>,
    step: Step,
    live: &RaftCluster,
    written: &mut Written,
) -> Result<Vec<Obstacle>, PassError> {
    let Request { tools, wanted, .. } = snapshot.request;
    tracing::info!(namespace = wanted.namespace, name = %wanted.name, step = text(&Decision::Act(step.clone())), "acting");
    let mut event = events::taken(&step);
    let Some(pool) = snapshot.pools().find(|pool| pool.wanted.pool == step.pool()) else {
        return Ok(Vec::new());
    };
    let (facts, executor, clients) =
        (&snapshot.facts, pool.executor, snapshot.security.peer.clients.as_deref());
    fail_point::reached("status-written");
    // A pod without an address gets one at which nobody listens, so that the call fails.
    let at = |pod: PodId| pool.observed.address(pod).unwrap_or_else(|| "0.0.0.0:0".to_owned());
    let work = match clients {
        Some(clients) => members::call(step, &facts.name, at, clients).await?,
        // Without clients no member was asked, so the step is not a call.
        None => Work::Ours(step),
    };
    let mut obstacles = Vec::new();
    match work {
        Work::Ours(Step::SetPods { to, .. }) => {
            obstacles = apply::objects(snapshot, pool, to, written).await?.obstacles
        }
        Work::Ours(Step::WriteFounding { next, .. }) => {
            let permitted = restores::permitted_snapshot(&tools.client, live, wanted, facts, &next).await?;
            let after = status::write_founding(&tools.client, live.clone(), &next, permitted).await?;
            report::emit_events(tools, &after, &live.status.clone().unwrap_or_default()).await;
        }
        Work::Ours(Step::Recover(step)) => {
            obstacles = executor.take_recovery_step(step, live.clone(), tools, clients).await?
        }
        Work::Ours(Step::ReplaceVolume { pod, lost_node }) => executor.replace_volume(pod, lost_node).await?,
        Work::Ours(Step::RestartPod { pod }) => {
            event = if let Some(reason) = singleton::why_recreated(snapshot, pod) {
                executor.restart(pod).await?;
                events::recreated(reason)
            } else {
                executor.update(pod, singleton::announce_restart(snapshot, pod)).await?.unwrap_or(event)
            }
        }
        Work::Ours(Step::Stage { pod, member }) => {
            let refused =
                restores::stage((&tools.client, &tools.settings), (live, wanted), (pod, member)).await?;
            obstacles.extend(refused.into_iter().map(Obstacle::Refused));
        }
        // `members::call` has made these calls already.
        Work::Called
        | Work::Ours(
            Step::Found { .. }
            | Step::Unstage { .. }
            | Step::Form { .. }
            | Step::Abandon { .. }
            | Step::Admit { .. }
            | Step::Scrub { .. }
            | Step::Requeue { .. }
            | Step::Transfer { .. },
        ) => {}
    }
    fail_point::reached("step-taken");
    if obstacles.is_empty() {
        tools.teller.tell(live, vec![event]).await;
    }
    Ok(obstacles)
}

//! Carries out the step that was decided.

use super::execute::Executor;
use super::pass::{Tools, Turn};
use crate::cluster::facts::Facts;
use crate::cluster::ids::Ordinal;
use crate::cluster::plan::Step;
use crate::controller::backup::restores;
use crate::controller::objects::apply::Obstacle;
use crate::controller::objects::certificates::Certified;
use crate::controller::objects::errors::PassError;
use crate::controller::objects::events;
use crate::controller::objects::status;
use crate::crd::RaftCluster;
use crate::members::{self, Work};

impl Turn<'_> {
    /// Carries out one step; returns what prevented it.
    pub(crate) async fn act(
        &mut self,
        step: Step,
        live: RaftCluster,
        (facts, kept): (&Facts, &Certified),
        executor: &Executor<'_>,
    ) -> Result<Vec<Obstacle>, PassError> {
        // A pod without an address gets one at which nobody listens, so that the call fails.
        let at = |pod: Ordinal| executor.observed.address(pod).unwrap_or_else(|| "0.0.0.0:0".to_owned());
        let work = match &kept.clients {
            Some(clients) => members::call(step, &facts.name, at, clients).await?,
            // Without clients no member was asked, so the step is not a call.
            None => Work::Ours(step),
        };
        match work {
            Work::Called => {}
            Work::Ours(Step::SetPods { to, .. }) => {
                return Ok(self.apply(&live, (facts, kept), executor.observed, to).await?.obstacles);
            }
            Work::Ours(Step::Learners(step)) => {
                return self.act_on_learners(*step, live, (facts, kept), executor).await;
            }
            Work::Ours(Step::WriteFounding { next, .. }) => {
                let before = live.status.clone().unwrap_or_default();
                let client = &self.tools.client;
                let snapshot = restores::permitted_snapshot(client, &live, self.wanted, facts, &next).await?;
                let live = status::write_founding(client, live, &next, snapshot).await?;
                let after = live.status.clone().unwrap_or_default();
                self.tools.teller.tell(&live, events::turned(&before, &after)).await;
            }
            Work::Ours(Step::Recover(step)) => {
                return executor.recover(step, live, &facts.name, kept.clients.as_deref()).await;
            }
            Work::Ours(Step::ReplaceVolume { pod, lost_node }) => {
                executor.replace_volume(pod, lost_node).await?
            }
            Work::Ours(Step::RestartPod { pod }) => {
                self.step_event = executor.update(&facts.name, pod).await?
            }
            Work::Ours(Step::Stage { pod, member }) => {
                let Tools { client, settings, .. } = self.tools;
                let refused =
                    restores::stage((client, settings), (&live, self.wanted), (pod, member)).await?;
                return Ok(refused.into_iter().map(Obstacle::Refused).collect());
            }
            // `members::call` has made these calls already.
            Work::Ours(
                Step::Found { .. }
                | Step::Unstage { .. }
                | Step::Form { .. }
                | Step::Abandon { .. }
                | Step::Admit { .. }
                | Step::Transfer { .. },
            ) => {}
        }
        Ok(Vec::new())
    }
}

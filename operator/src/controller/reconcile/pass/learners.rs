//! The part of a reconcile for `spec.learners`: it runs the code for the voters' StatefulSet a second time, for the learners'.

use k8s_openapi::api::core::v1::Service;
use kube::{Resource as _, ResourceExt as _};

use super::Turn;
use crate::cluster::build::{self, Blueprint};
use crate::cluster::facts::Facts;
use crate::cluster::plan::Step;
use crate::cluster::validate::Wanted;
use crate::cluster::volumes::templates;
use crate::controller::objects::apply::{Applied, Applier, Obstacle, Reach, is_ours};
use crate::controller::objects::certificates::Certified;
use crate::controller::objects::errors::PassError;
use crate::controller::observed::observe::{self, Observed};
use crate::controller::observed::storage;
use crate::controller::reconcile::execute::Executor;
use crate::controller::reconcile::volumes::Tended;
use crate::crd::RaftCluster;

impl Turn<'_> {
    /// Reads the learners' objects, unless an earlier reconcile has found that none is left.
    pub(super) async fn observe_learners(
        &mut self,
        live: &RaftCluster,
    ) -> Result<Option<Box<Observed>>, PassError> {
        let (client, wanted) = (&self.tools.client, self.wanted);
        self.memory.has_no_learners &= wanted.learners == 0;
        if self.memory.has_no_learners {
            return Ok(None);
        }
        let own = wanted.of_learners();
        let selector = build::learner_selector(&wanted.name);
        let mut observed = observe::selected(client, &wanted.namespace, &own.name, &selector).await?;
        // It may be the StatefulSet of a RaftCluster with that name.
        let uid = live.uid().unwrap_or_default();
        observed.set = observed.set.filter(|set| is_ours(set, &uid, &wanted.name));
        storage::complete(client, &own, &mut observed).await?;
        Ok(Some(Box::new(observed)))
    }

    /// Maintains the learners' objects and PVCs.
    pub(super) async fn tend_learners(
        &mut self,
        live: &RaftCluster,
        (facts, kept): (&Facts, &Certified),
        voters: &Executor<'_>,
        settled: bool,
    ) -> Result<Tended, PassError> {
        let Some(executor) = voters.learners() else { return Ok(Tended::default()) };
        let (observed, wanted) = (executor.observed, self.wanted.of_learners());
        executor
            .own_claims(&wanted, &live.controller_owner_ref(&()).unwrap_or_default(), self.acts())
            .await?;
        let applied =
            self.apply_learners(live, (facts, kept), voters.observed, observed.pods_wanted()).await?;
        self.memory.has_no_learners =
            !self.is_stopped && wanted.replicas == 0 && !applied.differed && observed.is_empty();
        self.tend_set(&wanted, &executor, applied, settled).await
    }

    /// Carries out a step on the learners' StatefulSet.
    pub(crate) async fn act_on_learners(
        &mut self,
        step: Step,
        live: RaftCluster,
        (facts, kept): (&Facts, &Certified),
        voters: &Executor<'_>,
    ) -> Result<Vec<Obstacle>, PassError> {
        if let Step::SetPods { to, .. } = step {
            return Ok(self.apply_learners(&live, (facts, kept), voters.observed, to).await?.obstacles);
        }
        let Some((set, executor)) = facts.learners.as_deref().zip(voters.learners()) else {
            return Ok(Vec::new());
        };
        Box::pin(self.act(step, live, (set, kept), &executor)).await
    }

    /// Writes the learners' objects for this number of pods, or deletes them if no learner is wanted or running.
    async fn apply_learners(
        &mut self,
        live: &RaftCluster,
        (facts, kept): (&Facts, &Certified),
        voters: &Observed,
        pods: u8,
    ) -> Result<Applied, PassError> {
        let Some(observed) = voters.learners.as_deref().filter(|_| !self.is_stopped) else {
            return Ok(Applied::default());
        };
        let (tools, wanted) = (self.tools, self.wanted);
        let owner = live.controller_owner_ref(&()).unwrap_or_default();
        let mut children = build::learner_children(Blueprint {
            pods,
            claim_templates: observed.set.as_ref().and_then(templates),
            ..self.blueprint(live, &owner, facts, voters)
        });
        let mut obstacles = drop_taken_services(&mut children.services, wanted, live);
        let is_new = observed.set.is_none();
        let reach = Reach { needs_policy: is_new, ..self.reach(&wanted.of_learners(), observed, kept, pods) };
        let blocker = blocker(reach).filter(|_| is_new && pods > 0);
        obstacles.extend(
            blocker.map(|why| Obstacle::Refused(format!("spec.learners: no learner is started until {why}"))),
        );
        let reach = Reach { with_set: reach.with_set && blocker.is_none(), ..reach };
        let mut applier =
            Applier::new(&tools.client, wanted, &owner.uid, &mut self.memory.written, reach.writes);
        if wanted.learners == 0 && pods == 0 && observed.pods.is_empty() {
            applier.remove_learners(&children).await?;
            return Ok(applier.finish());
        }
        applier.learners(&children, wanted.service_name.as_deref(), reach).await?;
        let mut applied = applier.finish();
        applied.obstacles.extend(obstacles.into_iter().chain(kept.obstacles.iter().cloned()));
        Ok(applied)
    }
}

/// Why the StatefulSet cannot be created: it would need the template or the NetworkPolicy that only the voters have kept.
fn blocker(reach: Reach) -> Option<&'static str> {
    if reach.keeps_template {
        Some("the pod template is valid")
    } else {
        reach.keeps_policy.then_some("all voters enforce the credentials that spec.tls and spec.auth ask for")
    }
}

/// Leaves out the Services whose names the spec gives to another one. Both would belong to this cluster, and overwrite each other.
fn drop_taken_services(services: &mut Vec<Service>, wanted: &Wanted, live: &RaftCluster) -> Vec<Obstacle> {
    let in_effect = live.status.as_ref().and_then(|status| Some(&status.leader_service.as_ref()?.name));
    let taken = [
        ("spec.serviceName", wanted.service_name.as_ref()),
        ("spec.leaderService.name", wanted.leader_service.as_ref()),
        ("spec.leaderService.name", in_effect),
    ];
    let mut obstacles = Vec::new();
    services.retain(|service| {
        let name = service.name_any();
        let field = taken.iter().find(|(_, other)| *other == Some(&name)).map(|(field, _)| field);
        obstacles.extend(field.map(|field| {
            Obstacle::Refused(format!(
                "{field}: {name} is the name of a Service for spec.learners; choose another"
            ))
        }));
        field.is_none()
    });
    obstacles
}

//! The first stage of a reconcile: reads the objects, renews the certificates, and asks the members.

use kube::ResourceExt as _;
use outrigger_resources::cluster::build;
use outrigger_resources::cluster::keep;
use outrigger_resources::cluster::validate::{Part, disables};

use super::security::Security;
use super::{Memory, Request, Snapshot, facts, leader_service};
use crate::controller::objects::apply::is_ours;
use crate::controller::objects::errors::PassError;
use crate::controller::observed::observe::{self, Objects, Observed};
use crate::controller::observed::storage;
use crate::controller::reconcile::execute;
use crate::controller::reconcile::sidecar_readiness;

pub(super) async fn observe<'a>(
    request: &'a Request<'a>,
    memory: &mut Memory,
) -> Result<Snapshot<'a>, PassError> {
    let (client, wanted) = (&request.tools.client, &request.wanted);
    let mut objects = Objects { voters: voters(request).await?, learners: None };
    storage::complete(client, wanted, &mut objects.voters).await?;
    memory.has_no_learners &= wanted.learners == 0;
    if !memory.has_no_learners {
        objects.learners = Some(learners(request).await?);
    }
    let readiness_unknown =
        sidecar_readiness::label_pods(client, wanted, &mut objects, request.may_be_blocked).await;
    // Without a StatefulSet there is no valid template to keep.
    let is_stopped = disables(&request.errors, Part::Everything)
        || (objects.voters.set.is_none() && disables(&request.errors, Part::PodTemplate));
    let acts = !is_stopped && !wanted.paused;
    let security = Security::read(request, &objects, &mut memory.certificates).await?;
    let clients = security.peer.clients.as_ref();
    memory.role_labeler =
        leader_service::follow(request, &objects, clients, acts, memory.role_labeler.take());
    let mut facts = facts::gather(request, &objects, clients.map(AsRef::as_ref), acts, memory).await?;
    // Also while nothing else may be changed: whoever deletes the resource then must not delete the only copy of data.
    let (of_voters, of_learners) = (keep::changes(&facts), keep::learner_changes(&facts));
    execute::keep_claims(client, &wanted.namespace, of_voters, &mut facts, &mut objects.voters.claims)
        .await?;
    if let (Some(facts), Some(observed)) = (&mut facts.learners, &mut objects.learners) {
        execute::keep_claims(client, &wanted.namespace, of_learners, facts, &mut observed.claims).await?;
    }
    memory.placement.refresh(client, &objects.voters, wanted.replicas).await;
    memory.budgets.refresh(client, wanted, &Vec::from_iter(objects.pods())).await;
    Ok(Snapshot { request, objects, facts, security, is_stopped, readiness_unknown })
}

pub(super) async fn voters(Request { tools, wanted, .. }: &Request<'_>) -> Result<Observed, PassError> {
    observe::observe(&tools.client, &wanted.namespace, &wanted.name).await
}

async fn learners(request: &Request<'_>) -> Result<Observed, PassError> {
    let Request { tools, live, wanted, of_learners, .. } = request;
    let selector = build::learner_selector(&wanted.name);
    let mut observed =
        observe::selected(&tools.client, &wanted.namespace, &of_learners.name, &selector).await?;
    // It may be the StatefulSet of a RaftCluster with that name.
    observed.set = observed.set.filter(|set| is_ours(set, &live.uid().unwrap_or_default(), &wanted.name));
    storage::complete(&tools.client, of_learners, &mut observed).await?;
    Ok(observed)
}

//! Gathers the facts of the voters and the learners.

use std::time::Instant;

use futures::future::OptionFuture;
use outrigger_resources::admin_client::AdminClients;
use outrigger_resources::cluster::facts::Facts;
use outrigger_resources::cluster::ids::ClusterId;
use outrigger_resources::cluster::leader_service::reports::Leader;
use outrigger_resources::cluster::recovery::Recovery;
use outrigger_resources::cluster::validate::Wanted;
use outrigger_resources::members::{self, LostNodes, Unwell};

use super::{Memory, Request, founding};
use crate::controller::backup::restores;
use crate::controller::objects::errors::PassError;
use crate::controller::observed::observe::{Objects, Observed};
use crate::controller::observed::{availability, nodes, storage};
use crate::controller::reconcile::recovery;
use crate::controller::roles::RoleLabeler;

/// How long the pods of one StatefulSet have been unhealthy.
#[derive(Debug, Default)]
pub(super) struct Trackers {
    unwell: Unwell,
    lost_nodes: LostNodes,
    /// Since when the StatefulSet has lacked a pod.
    pub(super) incomplete_since: Option<Instant>,
}

/// `acts`: whether anything may be changed.
pub(super) async fn gather(
    request: &Request<'_>,
    objects: &Objects,
    clients: Option<&AdminClients>,
    acts: bool,
    memory: &mut Memory,
) -> Result<Facts, PassError> {
    let Request { tools, live, wanted, of_learners, now, .. } = request;
    let voters = of_pool(request, wanted, &objects.voters, clients, &mut memory.voters);
    let learners = objects
        .learners
        .as_ref()
        .map(|set| of_pool(request, of_learners, set, clients, &mut memory.learners));
    // Both are asked at once, because a learner's position is compared with the leader's.
    let (voters, learners) = tokio::join!(voters, OptionFuture::from(learners));
    let mut facts = Facts { learners: learners.transpose()?.map(Box::new), ..voters? };
    facts.recovery = recovery::observe(&tools.client, live, &objects.voters, now).await?;
    // A pod is not late for the time in which no operator started it or asked it.
    let observed_for = memory.observed_since.get_or_insert_with(Instant::now).elapsed();
    facts.recovery.elapsed = facts.recovery.elapsed.min(observed_for);
    facts.restore = restores::wanted(&tools.client, (live, wanted), &facts.founding, &facts.pods).await?;
    let outdated = facts.all_pods().filter(|pod| pod.outdated).count();
    let cluster = (wanted.namespace.as_str(), wanted.name.0.as_str());
    facts.may_roll =
        acts && wanted.restart_outdated && tools.rolls.may_roll(cluster, outdated, members::now());
    if let Some(learners) = &mut facts.learners {
        learners.may_roll = facts.may_roll;
    }
    let reported = memory.role_labeler.as_ref().map_or(Leader::Pending, RoleLabeler::leader);
    availability::note_leader(&mut facts, live, &Vec::from_iter(objects.pods()), &reported, now.0);
    memory.stuck.note(&mut facts, members::now());
    memory.one_ready.note(&mut facts, members::now());
    memory.topology.note(&mut facts, members::now());
    Ok(facts)
}

/// The facts of one StatefulSet, without those that concern the whole cluster.
async fn of_pool(
    request: &Request<'_>,
    wanted: &Wanted,
    observed: &Observed,
    clients: Option<&AdminClients>,
    trackers: &mut Trackers,
) -> Result<Facts, PassError> {
    let (client, live) = (&request.tools.client, request.live);
    let rollout = observed.rollout(live, request.now.0);
    let mut pods = observed.ask(&wanted.name, clients, &rollout, &mut trackers.unwell).await;
    nodes::note_lost(client, observed, &mut pods).await?;
    let volumes = storage::facts(client, wanted, observed, &mut pods).await;
    trackers.lost_nodes.note(&mut pods, members::now());
    Ok(Facts {
        may_roll: false,
        name: wanted.name.clone(),
        replicas: wanted.replicas,
        paused: wanted.paused,
        hibernated: wanted.hibernated,
        hibernated_pods: wanted.hibernated_pods,
        restore: None,
        repair: wanted.repair,
        restart_outdated: wanted.restart_outdated,
        rollout,
        founding: founding(live)?,
        recovery: Recovery::default(),
        pods_wanted: observed.pods_wanted(),
        pods,
        volume_clusters: observed.volume_clusters(),
        kept: observed.kept(),
        terminating: observed.terminating(),
        volumes,
        fresh_cluster: mint(),
        revision_floor: wanted.revision_floor(members::revision_floor()),
        learners: None,
    })
}

/// A random cluster id.
fn mint() -> ClusterId {
    loop {
        if let Some(cluster) = ClusterId::from_wire(rand::random()) {
            return cluster;
        }
    }
}

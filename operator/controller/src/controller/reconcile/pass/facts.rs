//! Gathers the facts of all pools.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use futures::future::join_all;
use outrigger_resources::admin_client::AdminClients;
use outrigger_resources::cluster::facts::{Facts, PoolFacts, Volumes};
use outrigger_resources::cluster::ids::{ClusterId, PerPool, Pool};
use outrigger_resources::cluster::recovery::Recovery;
use outrigger_resources::members::{self, LostNodes, Unwell};

use super::{Memory, Request, founding, leader_service};
use crate::controller::backup::restores;
use crate::controller::objects::errors::PassError;
use crate::controller::observed::observe::Objects;
use crate::controller::observed::{availability, nodes, storage};
use crate::controller::reconcile::recovery;
use crate::controller::reconcile::velero::{self, Velero};

/// What is remembered of one pool, such as how long its pods have been unhealthy.
#[derive(Debug, Default)]
pub(super) struct Trackers {
    unwell: Unwell,
    lost_nodes: LostNodes,
    /// Since when the StatefulSet has lacked a pod.
    pub(super) incomplete_since: Option<Instant>,
    /// No pod is wanted, and none of its objects is left, so they need not be read.
    pub(super) is_unused: bool,
    /// Only the main pool has one.
    velero: velero::Record,
}

/// `acts`: whether anything may be changed.
pub(super) async fn gather(
    request: &Request<'_>,
    objects: &Objects,
    clients: Option<&AdminClients>,
    acts: bool,
    memory: &mut Memory,
) -> Result<Facts, PassError> {
    let Request { tools, live, wanted, now, .. } = request;
    let mut facts = of_cluster(request)?;
    objects.pools().for_each(|(pool, observed)| observed.add_facts(pool, &mut facts, now.0));
    let velero = Velero { client: &tools.client, live, wanted };
    facts.volume_clusters.extend(velero.reconcile(objects, &mut memory.pools[Pool::Main].velero).await?);
    // All are asked at once, because a member's position is compared with the leader's.
    let answers =
        join_all(objects.iter().map(|observed| observed.ask(&wanted.name, clients, &facts.rollout))).await;
    for ((pool, observed), mut pods) in objects.pools().zip(answers) {
        let trackers = &mut memory.pools[pool];
        for (pod, fact) in &mut pods {
            fact.unhealthy_for = trackers.unwell.note(*pod, &fact.answer, members::now());
        }
        nodes::note_lost(&tools.client, observed, &mut pods).await?;
        let volumes = storage::facts(&tools.client, &request.of_pools[pool], observed, &mut pods).await;
        trackers.lost_nodes.note(&mut pods, members::now());
        facts.volumes.pinned.extend(volumes.pinned);
        facts.volumes.other_class.extend(volumes.other_class);
        facts.pods.extend(pods);
    }
    facts.recovery = recovery::observe(&tools.client, live, objects, now).await?;
    // A pod is not late for the time in which no operator started it or asked it.
    let observed_for = memory.observed_since.get_or_insert_with(Instant::now).elapsed();
    facts.recovery.elapsed = facts.recovery.elapsed.min(observed_for);
    facts.restore = restores::wanted(&tools.client, (live, wanted), &facts.founding, &facts.pods).await?;
    let outdated = facts.all_pods().filter(|pod| pod.outdated).count();
    let cluster = (wanted.namespace.as_str(), wanted.name.0.as_str());
    facts.may_roll =
        acts && wanted.restart_outdated && tools.rolls.may_roll(cluster, outdated, members::now());

    let reported = leader_service::route(request).unwrap_or_default().leader;
    availability::note_leader(&mut facts, live, &Vec::from_iter(objects.pods()), &reported, now.0);
    memory.stuck.note(&mut facts, members::now());
    memory.one_ready.note(&mut facts, members::now());
    memory.topology.note(&mut facts, members::now());
    Ok(facts)
}

/// The facts that the RaftCluster itself gives.
fn of_cluster(Request { live, wanted, .. }: &Request<'_>) -> Result<Facts, PassError> {
    Ok(Facts {
        may_roll: false,
        name: wanted.name.clone(),
        pools: PerPool::from_fn(|pool| PoolFacts {
            replicas: wanted.sizes[pool],
            hibernated_pods: wanted.hibernated_pods[pool],
            ..PoolFacts::default()
        }),
        paused: wanted.paused,
        hibernated: wanted.hibernated,
        restore: None,
        repair: wanted.repair,
        restart_outdated: wanted.restart_outdated,
        rollout: availability::rollout(live),
        founding: founding(live)?,
        recovery: Recovery::default(),
        pods: BTreeMap::new(),
        volume_clusters: BTreeMap::new(),
        kept: BTreeSet::new(),
        terminating: BTreeSet::new(),
        volumes: Volumes::default(),
        fresh_cluster: mint(),
        revision_floor: wanted.revision_floor(members::revision_floor()),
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

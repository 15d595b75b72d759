//! The first stage of a reconcile: reads the objects, renews the certificates, and asks the members.

use std::collections::BTreeMap;

use outrigger_resources::cluster::ids::{PerPool, Pool};
use outrigger_resources::cluster::keep;
use outrigger_resources::cluster::validate::{Part, disables};

use super::facts::Trackers;
use super::security::Security;
use super::{Memory, Request, Snapshot, facts, inputs, singleton};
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
    let recorded = inputs::read_recorded(request).await?;
    let mut objects = objects(request, &mut memory.pools).await?;
    let assessment = inputs::assess(request, &objects, recorded, &mut memory.inputs).await?;
    let readiness_unknown =
        sidecar_readiness::label_pods(client, wanted, &mut objects, request.may_be_blocked).await;
    let security = Security::read(request, &objects, &mut memory.certificates).await?;
    let errors: Vec<_> = request.errors.iter().chain(&security.posture.error).cloned().collect();
    // Without a StatefulSet there is no valid template to keep.
    let is_stopped = disables(&errors, Part::Everything)
        || (objects.main.set.is_none() && disables(&errors, Part::PodTemplate));
    let acts = !is_stopped && !wanted.paused;
    let clients = security.peer.clients.as_deref();
    // A failover may follow a change at once, so this does not wait for the members' reports.
    if let Some((assessment, clients)) = assessment.as_ref().zip(clients).filter(|_| acts) {
        inputs::tell_wrappers(request, &objects, assessment, clients, &mut memory.told).await;
    }
    let mut facts = facts::gather(request, &objects, clients, acts, memory).await?;
    let singleton = singleton::observe(request, &objects, clients, assessment, &mut facts).await;
    // Also while nothing else may be changed: whoever deletes the resource then must not delete the only copy of data.
    for observed in objects.iter_mut() {
        execute::keep_claims(
            client,
            &wanted.namespace,
            keep::changes(&facts),
            &mut facts,
            &mut observed.claims,
        )
        .await?;
    }
    memory.placement.refresh(client, &objects, wanted.sizes).await;
    memory.budgets.refresh(client, wanted, &Vec::from_iter(objects.pods())).await;
    Ok(Snapshot { request, objects, facts, security, singleton, errors, is_stopped, readiness_unknown })
}

/// Reads the objects of each pool that may have any.
pub(super) async fn objects(
    request: &Request<'_>,
    trackers: &mut PerPool<Trackers>,
) -> Result<Objects, PassError> {
    let mut objects = Objects { main: of_pool(request, Pool::Main).await?, others: BTreeMap::new() };
    for pool in [Pool::Arbiter, Pool::Learners] {
        trackers[pool].is_unused &= request.wanted.sizes[pool] == 0;
        if !trackers[pool].is_unused {
            objects.others.insert(pool, of_pool(request, pool).await?);
        }
    }
    Ok(objects)
}

async fn of_pool(request: &Request<'_>, pool: Pool) -> Result<Observed, PassError> {
    let (client, wanted) = (&request.tools.client, &request.of_pools[pool]);
    let mut observed = observe::observe(client, &wanted.namespace, &wanted.name, pool).await?;
    // The name with a pool's suffix may be that of another RaftCluster.
    observed.set =
        observed.set.filter(|set| pool == Pool::Main || is_ours(set, &request.owner.uid, &wanted.name));
    storage::complete(client, wanted, &mut observed).await?;
    Ok(observed)
}

//! The stage of a reconcile that maintains what the plan's steps do not cover: the objects and the PVCs of each pool.

use outrigger_resources::cluster::budget;
use outrigger_resources::cluster::build::{self, Blueprint};
use outrigger_resources::cluster::ids::Pool;
use outrigger_resources::cluster::plan::{Decision, are_voters_settled, unsupported};
use outrigger_resources::cluster::security::{AuthState, Enforcement, Posture};
use outrigger_resources::cluster::validate::{Part, disables};
use outrigger_resources::cluster::volumes::{kept_cluster, templates};

use super::leader_service::{self, LeaderService};
use super::{Memory, PoolView, Request, Snapshot, learners};
use crate::controller::objects::apply::{Applied, Applier, Obstacle, Reach, Written};
use crate::controller::objects::errors::PassError;
use crate::controller::observed::obstacles;
use crate::controller::reconcile::sidecar_readiness;
use crate::controller::reconcile::volumes::{Due, Tended};

/// What was changed, or could not be.
#[derive(Debug, Default)]
pub(super) struct Changes {
    pub(super) obstacles: Vec<Obstacle>,
    /// Objects differed from what is wanted.
    pub(super) differed: bool,
    /// A message that PVCs are growing.
    pub(super) growing: Option<String>,
    /// For each pool, what must be deleted once the status is written.
    pub(super) due: Vec<Due>,
    pub(super) leader_service: LeaderService,
    pub(super) auth: AuthState,
    pub(super) enforcement: Enforcement,
}

impl Changes {
    pub(super) fn none(request: &Request<'_>) -> Self {
        Self { leader_service: LeaderService::recorded(&request.previous), ..Self::default() }
    }

    /// Adds the obstacles that are new.
    pub(super) fn add_obstacles(&mut self, mut obstacles: Vec<Obstacle>) {
        obstacles.retain(|obstacle| !self.obstacles.contains(obstacle));
        self.obstacles.extend(obstacles);
    }

    pub(super) fn has_deletions(&self) -> bool {
        !self.due.iter().all(Due::is_empty)
    }
}

pub(super) async fn apply(
    snapshot: &Snapshot<'_>,
    decision: &Decision,
    memory: &mut Memory,
) -> Result<Changes, PassError> {
    let mut pools = Vec::new();
    // The learners get a new template first. If the operator dies in between, no voter is restarted before them.
    for pool in Vec::from_iter(snapshot.pools()).into_iter().rev() {
        let settled = *decision == Decision::Settled
            || (pool.wanted.pool != Pool::Learners && are_voters_settled(&snapshot.facts));
        // The PVC of a removed member may have the only intact copy of a damaged value.
        let settled = settled && snapshot.facts.unrepaired().next().is_none();
        let tended = apply_pool(snapshot, pool, settled, memory).await?;
        let is_gone = pool.wanted.replicas == 0 && !tended.differed && pool.observed.is_empty();
        memory.pools[pool.wanted.pool].is_unused = is_gone && !snapshot.is_stopped;
        pools.push(tended);
    }
    if let Decision::Act(step) = decision {
        // A member that the spec no longer has may be started again, for example by a recovery.
        memory.pools[step.pool()].is_unused = false;
    }
    let (leader_service, applied) = leader_service::apply(snapshot, &mut memory.written).await?;
    let mut changes = Changes { leader_service, differed: applied.differed, ..Changes::default() };
    for tended in pools.into_iter().rev() {
        changes.add_obstacles(tended.obstacles);
        changes.differed |= tended.differed;
        changes.growing = changes.growing.or(tended.growing);
        changes.due.push(tended.due);
    }
    changes.add_obstacles(applied.obstacles);
    Ok(changes)
}

/// `settled`: nothing else is in progress.
async fn apply_pool(
    snapshot: &Snapshot<'_>,
    pool: PoolView<'_>,
    settled: bool,
    memory: &mut Memory,
) -> Result<Tended, PassError> {
    let (request, PoolView { wanted, observed, executor, .. }) = (snapshot.request, pool);
    executor.own_claims(wanted, &request.owner, snapshot.acts()).await?;
    let applied = objects(snapshot, pool, observed.pods_wanted(), &mut memory.written).await?;
    let mut tended =
        if snapshot.acts() { executor.tend_claims(wanted, settled).await? } else { Tended::default() };
    if applied.is_set_stale {
        tended.due.keep_set();
    }
    let trackers = &mut memory.pools[wanted.pool];
    let refused = obstacles::refused_pods(
        executor.client,
        &wanted.namespace,
        observed,
        request.now.0,
        &mut trackers.incomplete_since,
    )
    .await?;
    tended.obstacles.splice(0..0, applied.obstacles.into_iter().chain(refused));
    Ok(Tended { differed: applied.differed, ..tended })
}

/// Writes a pool's objects for this number of pods, or only reports that some differ while nothing may be changed.
///
/// The StatefulSet is created by the first step that asks for pods, never before.
pub(super) async fn objects(
    snapshot: &Snapshot<'_>,
    pool: PoolView<'_>,
    pods: u8,
    written: &mut Written,
) -> Result<Applied, PassError> {
    if snapshot.is_stopped {
        return Ok(Applied::default());
    }
    let Request { tools, wanted, owner, .. } = snapshot.request;
    let (blueprint, mut reach) = (blueprint(snapshot, pool, pods), reach(snapshot, pool, pods));
    let mut applier = Applier::new(&tools.client, wanted, &owner.uid, written, snapshot.acts());
    applier.add_obstacles(snapshot.security.peer.obstacles.iter().cloned());
    applier.wait_for_pods(pool.observed.foreign_pods.clone());
    if let Some(service) = awaited_service(snapshot).filter(|_| reach.with_set) {
        reach.with_set = !applier.is_service_taken(&service).await?;
    }
    let is_unused = pool.wanted.replicas == 0 && pods == 0 && pool.observed.pods.is_empty();
    match pool.wanted.pool {
        Pool::Main => applier.voters(&build::children(blueprint), reach).await?,
        Pool::Arbiter if is_unused => applier.remove_set(Pool::Arbiter).await?,
        Pool::Arbiter => {
            if reach.keeps_template && pool.observed.set.is_none() {
                applier.add_obstacles([Obstacle::Refused(
                    "spec.arbiter: it is not started until the pod templates are valid".to_owned(),
                )]);
            }
            applier.arbiter(&build::children(blueprint), &build::arbiter_set(blueprint), reach).await?;
        }
        Pool::Learners => learners::apply(&mut applier, snapshot.request, pool, blueprint, reach).await?,
    }
    Ok(applier.finish())
}

/// The name that must be free before a new singleton gets its first pods: that of its leader Service.
///
/// A Service of that name is usually the one of the Deployment that the singleton replaces. It would select the new pods too, and send
/// clients to pods in which the program does not run.
fn awaited_service(Snapshot { request, objects, facts, .. }: &Snapshot<'_>) -> Option<String> {
    let is_new = objects.main.set.is_none()
        && facts.founding.cluster().is_none()
        && !leader_service::is_adopting(request);
    let service = request.live.spec.effective_leader_service()?;
    (is_new && request.wanted.singleton.is_some()).then(|| service.service_name(&request.wanted.name.0))
}

fn blueprint<'a>(snapshot: &'a Snapshot<'_>, pool: PoolView<'a>, pods: u8) -> Blueprint<'a> {
    let Snapshot { request, objects, facts, security, singleton, .. } = snapshot;
    Blueprint {
        wanted: &request.wanted,
        spec: &request.live.spec,
        owner: &request.owner,
        pods,
        arbiters: facts.pools[Pool::Arbiter].pods_wanted,
        claim_templates: pool.observed.set.as_ref().and_then(templates),
        needed: budget::needed(facts),
        ready_voters: sidecar_readiness::ready_voters(&request.wanted, objects),
        kept_cluster: kept_cluster(objects.voter_claims(), facts.founding.cluster()),
        exposure: security.posture.exposure,
        gate_rules: &security.posture.gate_rules,
        files_owner: singleton.as_ref().and_then(|status| status.files_owner.as_deref()).unwrap_or_default(),
        hostname: singleton.as_ref().and_then(|status| status.hostname.as_deref()).unwrap_or_default(),
        clears_scratch: singleton.as_ref().is_some_and(|status| status.clears_scratch == Some(true)),
        server_ca: security.tls.server_ca.as_deref(),
        settings: &request.tools.settings,
    }
}

/// What may be written for a StatefulSet with this number of pods.
fn reach(snapshot: &Snapshot<'_>, PoolView { wanted, observed, .. }: PoolView<'_>, pods: u8) -> Reach {
    let security = &snapshot.security;
    // Without both Secrets the StatefulSet is not written: new pods would mount a missing one, or somebody else's.
    // Without pods there is none either, unless it made some that are to stop.
    let with_set = (pods > 0 || observed.set.is_some())
        && !observed.is_set_going()
        && !observed.blocks_set(wanted)
        && security.peer.obstacles.is_empty();
    // An arbiter that is being removed keeps its placement. Only a recovery has to change its template.
    let is_leaving = wanted.pool == Pool::Arbiter
        && snapshot.request.live.spec.arbiter.is_none()
        && !snapshot.facts.recovery.is_active();
    // The pods of a new cluster wait for their certificate, which cert-manager may still be issuing.
    let keeps_template = disables(&snapshot.errors, Part::PodTemplate)
        || ((is_leaving || security.lacks_certificate()) && observed.set.is_some())
        || unsupported::needs_cold_upgrade(&snapshot.facts);
    let Posture { keeps_policy, needs_policy, .. } = security.posture;
    Reach { with_set, keeps_template, keeps_policy, needs_policy }
}

//! One reconcile of one cluster: observe, decide, apply, report, and then take the step.

mod act;
mod apply;
mod facts;
mod inputs;
mod leader_service;
mod learners;
mod observe;
mod report;
mod security;
mod singleton;
mod storage;
#[cfg(test)]
mod tests;

use std::time::{Duration, Instant};

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, OwnerReference, Time};
use k8s_openapi::jiff::Timestamp;
use kube::{Api, Resource as _};
use outrigger_resources::backup::archive;
use outrigger_resources::cluster::facts::{Archive, Facts};
use outrigger_resources::cluster::founding::Founding;
use outrigger_resources::cluster::ids::PerPool;
use outrigger_resources::cluster::plan::{Decision, Wait, plan};
use outrigger_resources::cluster::readiness::OneReady;
use outrigger_resources::cluster::recovery;
use outrigger_resources::cluster::register::{self, RegisterError};
use outrigger_resources::cluster::status::{Context, Findings, Severity};
use outrigger_resources::cluster::validate::{self, Invalid, Wanted};
use outrigger_resources::crd::backup::BackupSummary;
use outrigger_resources::crd::conditions::{Reason, Verdict};
use outrigger_resources::crd::singleton::SingletonStatus;
use outrigger_resources::crd::singleton_files::FilesStatus;
use outrigger_resources::crd::{Phase, RaftCluster, RaftClusterStatus};
use outrigger_resources::members::{Stuck, Topology};

use self::apply::Changes;
use self::facts::Trackers;
use self::inputs::{Inputs, Told};
use self::security::Security;
use super::execute::Executor;
pub(crate) use super::tools::Tools;
use super::volumes::Due;
use crate::controller::leader::owners::Rivals;
use crate::controller::objects::apply::{Obstacle, Written};
use crate::controller::objects::certificates::CertificateCache;
use crate::controller::objects::errors::{Doing as _, PassError};
use crate::controller::observed::budgets::Budgets;
use crate::controller::observed::enforcement::EnforcementTest;
use crate::controller::observed::observe::{Objects, Observed};
use crate::controller::observed::placement::Placement;
use crate::controller::users::UsersMemory;

/// The wait after a step, whose effect can soon be seen.
pub(crate) const AFTER_A_STEP: Duration = Duration::from_millis(250);
/// The wait while the plan waits for something.
const WAITING: Duration = Duration::from_secs(1);
/// The wait while nothing is to be done.
pub(crate) const AT_REST: Duration = Duration::from_secs(5);
/// The wait while only a person, or an edit, can change anything.
const FOR_A_PERSON: Duration = Duration::from_secs(15);

/// What is remembered of one cluster between passes; a restart of the operator may lose all of it.
#[derive(Debug, Default)]
pub(crate) struct Memory {
    pools: PerPool<Trackers>,
    /// When this operator first observed the cluster.
    observed_since: Option<Instant>,
    stuck: Stuck,
    one_ready: OneReady,
    topology: Topology,
    placement: Placement,
    budgets: Budgets,
    enforcement: EnforcementTest,
    written: Written,
    certificates: CertificateCache,
    rivals: Rivals,
    users: UsersMemory,
    /// The singleton's Secrets and ConfigMaps.
    pub(crate) inputs: Inputs,
    told: Told,
    /// What prevented the last step; the status says so until the step is tried again.
    in_the_way: Vec<Obstacle>,
    /// The newest backups at the last pass.
    pub(crate) backup: Option<BackupSummary>,
    /// The singleton's files at the last reconcile.
    pub(crate) files: Option<FilesStatus>,
    /// The phase at the last pass.
    pub(crate) phase: Option<Phase>,
    /// The conditions at the last pass.
    pub(crate) conditions: Vec<Condition>,
}

/// The input of one reconcile.
struct Request<'a> {
    tools: &'a Tools,
    live: &'a RaftCluster,
    owner: OwnerReference,
    now: Time,
    wanted: Wanted,
    /// The same spec, as each StatefulSet sees it.
    of_pools: PerPool<Wanted>,
    /// The errors in the spec. Each disables its own part.
    errors: Vec<Invalid>,
    previous: RaftClusterStatus,
    /// The operator has just started, so a NetworkPolicy may still block its requests.
    may_be_blocked: bool,
}

impl Request<'_> {
    fn context(&self) -> Context<'_> {
        Context { previous: &self.previous, generation: self.live.metadata.generation, now: &self.now }
    }
}

/// What was observed. No later stage changes it.
struct Snapshot<'a> {
    request: &'a Request<'a>,
    objects: Objects,
    facts: Facts,
    security: Security,
    singleton: Option<SingletonStatus>,
    /// The request's errors, and those that depend on the objects.
    errors: Vec<Invalid>,
    /// An error in the spec leaves nothing that can be changed.
    is_stopped: bool,
    /// The condition `SidecarReadinessUnknown`, if it is true.
    readiness_unknown: Option<Verdict>,
}

/// One pool's StatefulSet.
#[derive(Clone, Copy)]
struct PoolView<'a> {
    wanted: &'a Wanted,
    observed: &'a Observed,
    executor: Executor<'a>,
}

impl Snapshot<'_> {
    /// Whether anything may be changed.
    fn acts(&self) -> bool {
        !self.is_stopped && !self.request.wanted.paused
    }

    /// What the archiver has last told a member of the current cluster.
    fn archiver(&self) -> Option<&Archive> {
        archive::newest(
            self.facts
                .members_of(self.facts.founding.cluster()?)
                .filter_map(|(_, report)| report.archive.as_ref()),
        )
    }

    /// The pools that are wanted or have objects left.
    fn pools(&self) -> impl Iterator<Item = PoolView<'_>> {
        self.objects.pools().map(|(pool, observed)| {
            let wanted = &self.request.of_pools[pool];
            let executor =
                Executor { client: &self.request.tools.client, namespace: &wanted.namespace, observed };
            PoolView { wanted, observed, executor }
        })
    }
}

/// Does one pass; returns when the next one is due, or `None` if the cluster is gone.
pub(crate) async fn pass(
    tools: &Tools,
    (namespace, name): (&str, &str),
    memory: &mut Memory,
) -> Result<Option<Duration>, PassError> {
    let api: Api<RaftCluster> = Api::namespaced(tools.client.clone(), namespace);
    let live = match api.get_opt(name).await {
        Err(kube::Error::SerdeError(error)) => return Err(PassError::Unreadable(error)),
        read => read.doing(|| format!("reading RaftCluster {namespace}/{name}"))?,
    };
    // A cluster that is being deleted needs no pass: Kubernetes deletes its children by their owner references.
    let Some(live) = live.filter(|live| live.metadata.deletion_timestamp.is_none()) else {
        tools.rolls.leave((namespace, name));
        return Ok(None);
    };
    let Some(live) = tools.owners.admit(live, &mut memory.rivals).await? else {
        tools.rolls.leave((namespace, name));
        (memory.phase, memory.conditions) = (None, Vec::new());
        return Ok(Some(FOR_A_PERSON));
    };
    let (wanted, errors) = validate::read(&live);
    let request = Request {
        tools,
        live: &live,
        owner: live.controller_owner_ref(&()).unwrap_or_default(),
        now: Time(Timestamp::now()),
        of_pools: PerPool::from_fn(|pool| wanted.of_pool(pool)),
        wanted,
        errors,
        previous: live.status.clone().unwrap_or_default(),
        may_be_blocked: Instant::now() < tools.admitted_by,
    };
    if let Err(wrong) = founding(&live).and_then(|_| recovery::read(&live, &request.now)) {
        return invalid_status(&request, &wrong, memory).await.map(|()| Some(FOR_A_PERSON));
    }
    // Nothing triggers a reconcile when a sidecar without a readiness probe becomes ready or unready.
    let longest = if request.wanted.gates_readiness { Duration::MAX } else { AT_REST };
    reconcile(&request, memory).await.map(|wait| Some(wait.min(longest)))
}

/// What the register in the status says.
fn founding(live: &RaftCluster) -> Result<Founding, RegisterError> {
    live.status.as_ref().map_or(Ok(Founding::None), |status| register::from_status(&status.founding))
}

async fn reconcile(request: &Request<'_>, memory: &mut Memory) -> Result<Duration, PassError> {
    let Request { tools, wanted, .. } = request;
    let snapshot = observe::observe(request, memory).await?;
    if request.may_be_blocked && snapshot.facts.all_pods().any(|pod| pod.serves && pod.report().is_none()) {
        return Ok(WAITING);
    }

    let decision = plan(&snapshot.facts);
    if !snapshot.acts() || decision == Decision::Settled {
        tools.rolls.leave((&wanted.namespace, &wanted.name.0));
    }
    let is_disruptive = matches!(&decision, Decision::Act(step) if step.is_disruptive());

    // An error here must not keep the status from being written.
    let (mut changes, failed) = match apply::apply(&snapshot, &decision, memory).await {
        Ok(changes) => (changes, None),
        Err(error) if error.is_conflict() => return Err(error),
        Err(error) => (Changes::none(request), Some(error)),
    };
    let prevented = std::mem::take(&mut memory.in_the_way);
    changes.add_obstacles(prevented.clone());
    // Users can take seconds, and a pod or volume must not be deleted on facts that are that old.
    if !is_disruptive {
        changes.auth = security::authenticate(&snapshot, &mut memory.users).await;
    }
    changes.enforcement = security::test_policies(&snapshot, !is_disruptive, &mut memory.enforcement).await;

    let mut findings = Findings::default();
    let draft = report::draft(&snapshot, &decision, &changes, memory, &mut findings);
    let mut status = report::complete(request, draft, findings, snapshot.archiver(), memory).await;
    // The status then differs, and is written first. An operator that has lost the Lease and does not know it yet is rejected at that
    // write, because its successor has written since.
    status.disruptions += i64::from(snapshot.acts() && (is_disruptive || changes.has_deletions()));
    if failed.is_some() {
        // Whoever waits for this edit waits until it has taken effect.
        status.observed_generation = request.previous.observed_generation;
    }
    // The status is written before the step, so that it names the step even if the operator dies in between.
    let live = report::write(request, status, memory).await?;
    if let Some(error) = failed {
        return Err(error);
    }
    if !snapshot.acts() {
        return Ok(if snapshot.is_stopped { FOR_A_PERSON } else { AT_REST });
    }

    for (pool, due) in snapshot.pools().zip(&changes.due) {
        pool.executor.mark_claims(&snapshot.facts).await?;
        pool.executor.delete_due(due).await?;
    }
    Ok(match decision {
        _ if changes.due.iter().any(Due::recreates_set) => AFTER_A_STEP,
        Decision::Settled if !changes.obstacles.is_empty() => FOR_A_PERSON,
        Decision::Settled if changes.differed || changes.has_deletions() => AFTER_A_STEP,
        Decision::Settled if !snapshot.objects.iter().all(Observed::is_set_taken_up) => WAITING,
        Decision::Settled => AT_REST,
        Decision::Wait(wait) if wait.needs_a_person() => FOR_A_PERSON,
        Decision::Wait(
            Wait::MembersUnwell { .. }
            | Wait::RepairLater { .. }
            | Wait::CopiesNeeded { .. }
            | Wait::Scrubbing { .. }
            | Wait::Hibernated
            | Wait::NoApplicationLeader { .. }
            | Wait::OtherPodsNotReady { .. },
        ) => AT_REST,
        Decision::Wait(_) => WAITING,
        Decision::Act(step) => {
            memory.in_the_way = act::act(&snapshot, step, &live, &mut memory.written).await?;
            if !prevented.is_empty() && memory.in_the_way == prevented { FOR_A_PERSON } else { AFTER_A_STEP }
        }
    })
}

/// Reports a bootstrap state or a recovery that cannot be read, and decides nothing.
///
/// The members keep running. So their certificates are renewed, their backups are made, and volumes stay if the spec says so.
async fn invalid_status(
    request: &Request<'_>,
    wrong: &RegisterError,
    memory: &mut Memory,
) -> Result<(), PassError> {
    let Request { tools: Tools { client, .. }, wanted, .. } = request;
    let protected = async {
        let objects = observe::objects(request, &mut memory.pools).await?;
        for (pool, observed) in objects.pools() {
            let executor = Executor { client, namespace: &wanted.namespace, observed };
            executor.own_claims(&request.of_pools[pool], &request.owner, false).await?;
        }
        Security::read(request, &objects, &mut memory.certificates).await.map(drop)
    }
    .await;
    let mut findings = Findings::default();
    findings.raise(Severity::Stopped, Some(Verdict::yes(Reason::RegisterInvalid, wrong.to_string())));
    let status = report::complete(request, request.previous.clone(), findings, None, memory).await;
    report::write(request, status, memory).await?;
    // An error here must not keep the status from being written.
    protected
}

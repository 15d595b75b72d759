//! One pass over one cluster: observe → validate → plan → apply → execute → status.

mod facts;
mod leader_service;
mod learners;
mod security;
mod storage;
#[cfg(test)]
mod tests;
mod wrong_register;

use std::time::Duration;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{OwnerReference, Time};
use k8s_openapi::jiff::Timestamp;
use kube::{Api, Client, Resource as _};

use self::facts::Trackers;
use self::leader_service::LeaderService;
use self::security::Security;
use super::execute::{self, Executor};
use super::rollout_slots::RolloutSlots;
use super::sidecar_readiness;
use super::volumes::Tended;
use crate::certificates::Lifetimes;
use crate::cluster::budget;
use crate::cluster::build::{self, Blueprint, Settings};
use crate::cluster::facts::Facts;
use crate::cluster::founding::Founding;
use crate::cluster::ids::ClusterId;
use crate::cluster::keep;
use crate::cluster::plan::{Decision, Wait, are_voters_settled};
use crate::cluster::readiness::OneReady;
use crate::cluster::recovery;
use crate::cluster::register::{self, RegisterError};
use crate::cluster::security::Posture;
use crate::cluster::status::{Context, decide, text};
use crate::cluster::validate::{self, Invalid, Part, Wanted, disables};
use crate::cluster::volumes::{kept_cluster, templates};
use crate::controller::backup::backup_schedule;
use crate::controller::leader::owners::{Owners, Rivals};
use crate::controller::objects::apply::{self, Applied, Obstacle, Reach, Written};
use crate::controller::objects::certificates::{CertificateCache, CertificateRequest, Certified};
use crate::controller::objects::errors::{Doing as _, PassError};
use crate::controller::objects::events::{self, Teller};
use crate::controller::objects::{fail_point, status};
use crate::controller::observed::budgets::Budgets;
use crate::controller::observed::observe::{self, Observed};
use crate::controller::observed::placement::Placement;
use crate::controller::observed::storage as observed_storage;
use crate::controller::observed::{containers, obstacles};
use crate::controller::roles::RoleLabeler;
use crate::controller::users::{UserIndex, UsersMemory};
use crate::crd::backup::BackupSummary;
use crate::crd::conditions::{self, Verdict};
use crate::crd::{Phase, RaftCluster, RaftClusterStatus};
use crate::members::Stuck;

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
    voters: Trackers,
    learners: Trackers,
    /// No learner is wanted, and none of their objects is left, so they need not be read.
    has_no_learners: bool,
    stuck: Stuck,
    one_ready: OneReady,
    placement: Placement,
    budgets: Budgets,
    /// The condition `SidecarReadinessUnknown`, if it is true.
    readiness_unknown: Option<Verdict>,
    written: Written,
    certificates: CertificateCache,
    rivals: Rivals,
    users: UsersMemory,
    /// Runs while there is a leader Service.
    role_labeler: Option<RoleLabeler>,
    /// What prevented the last step; the status says so until the step is tried again.
    in_the_way: Vec<Obstacle>,
    /// The newest backups at the last pass.
    pub(crate) backup: Option<BackupSummary>,
    /// The phase at the last pass.
    pub(crate) phase: Option<Phase>,
    /// The conditions at the last pass.
    pub(crate) conditions: Vec<Condition>,
}

/// What every pass uses.
pub(crate) struct Tools {
    pub(crate) client: Client,
    pub(crate) settings: Settings,
    pub(crate) lifetimes: Lifetimes,
    pub(crate) teller: Teller,
    pub(crate) rolls: RolloutSlots,
    pub(crate) owners: Owners,
    pub(crate) users: UserIndex,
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
        memory.role_labeler = None;
        return Ok(Some(FOR_A_PERSON));
    };
    let now = Time(Timestamp::now());
    if let Err(wrong) = founding(&live).and_then(|_| recovery::read(&live, &now)) {
        wrong_register::report(tools, live, memory, (&wrong.to_string(), &now)).await?;
        return Ok(Some(FOR_A_PERSON));
    }
    let (wanted, errors) = validate::read(&live);
    let is_stopped = disables(&errors, Part::Everything);
    let security = Security::default();
    let turn = Turn {
        tools,
        memory,
        now: &now,
        wanted: &wanted,
        errors: &errors,
        is_stopped,
        security,
        leader_service: LeaderService::of(&live),
        step_event: None,
    };
    // Nothing triggers a reconcile when a sidecar without a readiness probe becomes ready or unready.
    let longest = if wanted.gates_readiness { Duration::MAX } else { AT_REST };
    turn.turn(live).await.map(|wait| Some(wait.min(longest)))
}

/// What the register in the status says.
fn founding(live: &RaftCluster) -> Result<Founding, RegisterError> {
    live.status.as_ref().map_or(Ok(Founding::None), |status| register::from_status(&status.founding))
}

/// Writes the status, and sends Events for what changed.
async fn write_and_tell(
    tools: &Tools,
    live: RaftCluster,
    status: RaftClusterStatus,
) -> Result<RaftCluster, PassError> {
    let notes = events::turned(live.status.as_ref().unwrap_or(&RaftClusterStatus::default()), &status);
    let live = status::write(&tools.client, live, status).await?;
    tools.teller.tell(&live, notes).await;
    Ok(live)
}

/// One pass while it is under way.
pub(crate) struct Turn<'a> {
    pub(crate) tools: &'a Tools,
    memory: &'a mut Memory,
    now: &'a Time,
    pub(crate) wanted: &'a Wanted,
    /// The errors in the spec. Each disables its own part.
    errors: &'a [Invalid],
    /// An error leaves nothing that can be changed. The cluster is still observed.
    is_stopped: bool,
    /// Set together with the certificates, before any object is rendered.
    security: Security,
    leader_service: LeaderService,
    /// The Event for the step that was taken, if it is more specific than the usual one.
    pub(crate) step_event: Option<events::Note>,
}

/// The obstacles of both lists, each once.
fn merged(found: &[Obstacle], earlier: &[Obstacle]) -> Vec<Obstacle> {
    found.iter().chain(earlier.iter().filter(|obstacle| !found.contains(obstacle))).cloned().collect()
}

impl Turn<'_> {
    /// Whether anything may be changed.
    fn acts(&self) -> bool {
        !self.is_stopped && !self.wanted.paused
    }

    async fn turn(mut self, live: RaftCluster) -> Result<Duration, PassError> {
        let (client, wanted) = (&self.tools.client, self.wanted);
        let (observed, kept, facts) = self.observe(&live).await?;
        let previous = live.status.clone().unwrap_or_default();
        let context = Context { previous: &previous, generation: live.metadata.generation, now: self.now };
        let (decision, made) = decide(&facts, context);
        if !self.acts() || decision == Decision::Settled {
            self.tools.rolls.leave((&wanted.namespace, &wanted.name.0));
        }
        let executor =
            Executor { client: &self.tools.client, namespace: &wanted.namespace, observed: &observed };
        let tended =
            self.tend(&live, (&facts, &kept), &executor, matches!(decision, Decision::Settled)).await;
        // An error here must not keep the status from being written.
        let (tended, failed) = match tended {
            Ok(tended) => (tended, None),
            Err(error) if error.is_conflict() => return Err(error),
            Err(error) => (Tended::default(), Some(error)),
        };
        let stuck = std::mem::take(&mut self.memory.in_the_way);
        let obstacles = merged(&tended.obstacles, &stuck);
        // Users can take seconds, and a pod or volume must not be deleted on facts that are that old.
        if !matches!(&decision, Decision::Act(step) if step.is_disruptive()) {
            self.authenticate(&live, &facts, &kept, &observed).await;
        }
        let mut status = self.complete(made, context, (&observed, &facts), (&tended, &obstacles));
        // Members go on under a wrong spec, and so do their backups.
        backup_schedule::follow(client, (&live, wanted), &mut status, context).await;
        self.memory.backup.clone_from(&status.backup);
        // The status is written before the step, so that it names the step even if the operator dies in between.
        if self.acts() {
            status::note_disruption(&mut status, &decision, tended.has_deletions());
        }
        if failed.is_some() {
            // Whoever waits for this edit waits until it has taken effect.
            status.observed_generation = previous.observed_generation;
        }
        self.memory.phase = status.phase;
        self.memory.conditions.clone_from(&status.conditions);
        let live = write_and_tell(self.tools, live, status).await?;
        if let Some(error) = failed {
            return Err(error);
        }
        if !self.acts() {
            return Ok(if self.is_stopped { FOR_A_PERSON } else { AT_REST });
        }
        for ((executor, facts), due) in
            executor.sets().zip(facts.sets()).zip([&tended.due, &tended.due_of_learners])
        {
            executor.mark_claims(facts).await?;
            executor.delete_due(due).await?;
        }
        match decision {
            _ if tended.due.recreates_set() || tended.due_of_learners.recreates_set() => Ok(AFTER_A_STEP),
            Decision::Settled if !obstacles.is_empty() => Ok(FOR_A_PERSON),
            Decision::Settled if tended.differed || tended.has_deletions() => Ok(AFTER_A_STEP),
            Decision::Settled if !observed.sets().all(Observed::is_set_taken_up) => Ok(WAITING),
            Decision::Settled => Ok(AT_REST),
            Decision::Wait(wait) => Ok(if wait.needs_a_person() { FOR_A_PERSON } else { pause(&wait) }),
            Decision::Act(step) => {
                tracing::info!(namespace = wanted.namespace, name = %wanted.name, step = text(&Decision::Act(step.clone())), "acting");
                let note = events::taken(&step);
                fail_point::reached("status-written");
                let in_the_way = self.act(step, live.clone(), (&facts, &kept), &executor).await?;
                fail_point::reached("step-taken");
                if in_the_way.is_empty() {
                    self.tools.teller.tell(&live, vec![self.step_event.take().unwrap_or(note)]).await;
                    return Ok(AFTER_A_STEP);
                }
                let again = if in_the_way == stuck { FOR_A_PERSON } else { AFTER_A_STEP };
                self.memory.in_the_way = in_the_way;
                Ok(again)
            }
        }
    }

    /// Reads the objects, renews the certificates, and asks the members.
    async fn observe(&mut self, live: &RaftCluster) -> Result<(Observed, Certified, Facts), PassError> {
        let (client, wanted) = (&self.tools.client, self.wanted);
        let mut observed = observe::observe(client, &wanted.namespace, &wanted.name).await?;
        observed_storage::complete(client, wanted, &mut observed).await?;
        observed.learners = self.observe_learners(live).await?;
        self.memory.readiness_unknown = sidecar_readiness::label_pods(client, wanted, &mut observed).await;
        // Without a StatefulSet there is no valid template to keep.
        self.is_stopped |= observed.set.is_none() && disables(self.errors, Part::PodTemplate);
        let kept = self.certificates(live, &observed).await?;
        self.follow_leader(live, &observed, &kept);
        let mut facts = self.facts(live, &observed, kept.clients.as_deref()).await?;
        // Also while nothing else may be changed: whoever deletes the resource then must not delete the only copy of data.
        let (of_voters, of_learners) = (keep::changes(&facts), keep::learner_changes(&facts));
        execute::keep_claims(client, &wanted.namespace, of_voters, &mut facts, &mut observed.claims).await?;
        if let (Some(facts), Some(observed)) = (&mut facts.learners, &mut observed.learners) {
            execute::keep_claims(client, &wanted.namespace, of_learners, facts, &mut observed.claims).await?;
        }
        Ok((observed, kept, facts))
    }

    /// Maintains what the plan's steps do not cover: the objects and the claims.
    async fn tend(
        &mut self,
        live: &RaftCluster,
        (facts, kept): (&Facts, &Certified),
        executor: &Executor<'_>,
        settled: bool,
    ) -> Result<Tended, PassError> {
        let owner = live.controller_owner_ref(&()).unwrap_or_default();
        self.memory.placement.refresh(&self.tools.client, executor.observed, self.wanted.replicas).await;
        self.memory
            .budgets
            .refresh(&self.tools.client, self.wanted, &Vec::from_iter(executor.observed.all_pods()))
            .await;
        executor.own_claims(self.wanted, &owner, self.acts()).await?;
        // The learners get a new template first. If the operator dies in between, no voter is restarted before them.
        let learners = self.tend_learners(live, (facts, kept), executor, settled).await?;
        let applied = self.apply(live, (facts, kept), executor.observed, facts.pods_wanted).await?;
        let mut tended =
            self.tend_set(self.wanted, executor, applied, settled || are_voters_settled(facts)).await?;
        tended.add_learners(learners);
        let leader_service = self.apply_leader_service(live).await?;
        tended.obstacles.extend(leader_service.obstacles);
        tended.differed |= leader_service.differed;
        Ok(tended)
    }

    /// Maintains the PVCs of one StatefulSet that was just applied.
    async fn tend_set(
        &self,
        wanted: &Wanted,
        executor: &Executor<'_>,
        applied: Applied,
        settled: bool,
    ) -> Result<Tended, PassError> {
        let mut tended = Tended::default();
        if self.acts() {
            tended = executor.tend_claims(wanted, settled).await?;
        }
        if applied.is_set_stale {
            tended.due.keep_set();
        }
        let refused =
            obstacles::refused_pods(executor.client, &wanted.namespace, executor.observed, self.now.0)
                .await?;
        tended.obstacles.splice(0..0, applied.obstacles.into_iter().chain(refused));
        tended.differed = applied.differed;
        Ok(tended)
    }

    /// Keeps the certificates, before anything that needs them.
    async fn certificates(
        &mut self,
        live: &RaftCluster,
        observed: &Observed,
    ) -> Result<Certified, PassError> {
        let (tools, wanted) = (self.tools, self.wanted);
        let owner = live.controller_owner_ref(&()).unwrap_or_default();
        let request = CertificateRequest {
            wanted,
            owner: &owner,
            settings: &tools.settings,
            lifetimes: tools.lifetimes,
            // A new pod's certificate must exist before the pod does.
            pods: observed.pods_wanted().max(wanted.replicas),
            learners: observed.learners.as_ref().map_or(0, |set| set.pods_wanted()).max(wanted.learners),
        };
        let mut kept = self.memory.certificates.keep(&tools.client, request).await?;
        self.security = Security::read(tools, request, live, observed).await?;
        kept.obstacles.extend(self.security.tls.obstacles.iter().cloned());
        Ok(kept)
    }

    /// Writes the children that differ, or only reports that some do while nothing may be changed.
    ///
    /// The StatefulSet is created by the first step that asks for pods, never before.
    pub(crate) async fn apply(
        &mut self,
        live: &RaftCluster,
        (facts, kept): (&Facts, &Certified),
        observed: &Observed,
        pods: u8,
    ) -> Result<Applied, PassError> {
        if self.is_stopped {
            return Ok(Applied::default());
        }
        let wanted = self.wanted;
        let owner = live.controller_owner_ref(&()).unwrap_or_default();
        let children = build::children(Blueprint { pods, ..self.blueprint(live, &owner, facts, observed) });
        let place = (wanted.namespace.as_str(), &wanted.name);
        let reach = self.reach(wanted, observed, kept, pods);
        let client = &self.tools.client;
        let mut applied =
            apply::apply(client, place, &owner.uid, &children, (reach, &mut self.memory.written)).await?;
        applied.obstacles.splice(0..0, kept.obstacles.iter().cloned());
        Ok(applied)
    }

    /// What the voters' objects are rendered from.
    fn blueprint<'a>(
        &'a self,
        live: &'a RaftCluster,
        owner: &'a OwnerReference,
        facts: &Facts,
        observed: &'a Observed,
    ) -> Blueprint<'a> {
        Blueprint {
            wanted: self.wanted,
            spec: &live.spec,
            owner,
            pods: facts.pods_wanted,
            claim_templates: observed.set.as_ref().and_then(templates),
            needed: budget::needed(facts),
            ready_voters: sidecar_readiness::ready_voters(self.wanted, observed),
            defaults: observed.defaults(),
            kept_cluster: kept_cluster(observed.claims.values(), facts.founding.cluster()),
            exposure: self.security.posture.exposure,
            server_ca: self.security.tls.server_ca.as_deref(),
            settings: &self.tools.settings,
        }
    }

    /// What may be written for a StatefulSet with this number of pods.
    fn reach(&self, wanted: &Wanted, observed: &Observed, kept: &Certified, pods: u8) -> Reach {
        // Without both Secrets the StatefulSet is not written: new pods would mount a missing one, or somebody else's.
        // Without pods there is none either, unless it made some that are to stop.
        let is_needed = pods > 0 || observed.set.is_some();
        let with_set = is_needed
            && !observed.is_set_going()
            && !observed.blocks_set(wanted)
            && kept.obstacles.is_empty();
        // The pods of a new cluster wait for their certificate, which cert-manager may still be issuing.
        let keeps_template = disables(self.errors, Part::PodTemplate)
            || (self.security.lacks_certificate() && observed.set.is_some());
        let Posture { keeps_policy, needs_policy, .. } = self.security.posture;
        Reach { writes: self.acts(), with_set, keeps_template, keeps_policy, needs_policy }
    }

    /// Adds what only Kubernetes knows to the status.
    fn complete(
        &self,
        mut made: RaftClusterStatus,
        context: Context<'_>,
        (observed, facts): (&Observed, &Facts),
        (tended, obstacles): (&Tended, &[Obstacle]),
    ) -> RaftClusterStatus {
        made.selector = Some(build::selector(&self.wanted.name));
        let of_learners = self.wanted.of_learners();
        let sets = [self.wanted, &of_learners].into_iter().zip(observed.sets()).zip(facts.sets());
        let pools = sets.map(|((wanted, observed), facts)| storage::Pool { wanted, observed, facts });
        storage::note(&mut made, &Vec::from_iter(pools), context);
        if tended.differed && !self.acts() {
            status::note_differs(&mut made, context);
        } else if tended.differed || !observed.sets().all(Observed::is_set_taken_up) {
            let said = "waiting for Kubernetes to observe the updated resources";
            status::note_under_way(&mut made, Verdict::yes("Changing", said), context);
        }
        status::note_growth(&mut made, tended.growing.as_deref(), context);
        status::note_starting(&mut made, &obstacles::starting_pods(observed), context);
        self.note_security(&mut made, facts, context);
        self.note_leader_service(&mut made, observed, context);
        status::note_obstacles(&mut made, obstacles, context);
        status::note_skipped_restore(&mut made, self.wanted.restores, context);
        status::note_apps(&mut made, &obstacles::unready_apps(observed), context);
        let keyspace_bytes = facts.all_reports().map(|(_, report)| report.keyspace_memory_bytes).max();
        containers::tell(&mut made, observed, keyspace_bytes.unwrap_or(0), context);
        status::note(&mut made, conditions::QUORUM_ON_ONE_NODE, self.memory.placement.verdict(), context);
        status::note(&mut made, conditions::EVICTIONS_BLOCKED, self.memory.budgets.verdict(), context);
        status::note(
            &mut made,
            conditions::SIDECAR_READINESS_UNKNOWN,
            self.memory.readiness_unknown.clone(),
            context,
        );
        status::note_quorum_command(&mut made, self.wanted);
        status::note_invalid(&mut made, self.errors, self.is_stopped, context);
        conditions::keep_times(&mut made.conditions, &context.previous.conditions);
        made
    }
}

fn pause(wait: &Wait) -> Duration {
    let is_slow = matches!(wait, Wait::MembersUnwell { .. } | Wait::RepairLater { .. } | Wait::Hibernated);
    if is_slow { AT_REST } else { WAITING }
}

/// A random cluster id.
fn mint() -> ClusterId {
    loop {
        if let Some(cluster) = ClusterId::from_wire(rand::random()) {
            return cluster;
        }
    }
}

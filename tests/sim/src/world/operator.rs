//! The operator: it looks at every pod, asks the plan that ships for one step, and takes it.
//!
//! It may act late and on old facts, twice, or not at all because it crashed in between. What the API server keeps (the register
//! with its version, the set's size, the marks on claims) is kept here.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use outrigger_core::admin::AdminRequest;
use outrigger_core::roster::{self, RosterEntry, Route};
use outrigger_core::types as core;
use outrigger_plan::decide::{Decision, Step, hibernated_pods, plan};
use outrigger_plan::facts::{
    Answer, Facts, MemberPhase, Peer, Pod, PoolFacts, Repair, Restore, Roster, RosterRole, Volumes,
};
use outrigger_plan::founding::Founding;
use outrigger_plan::ids::{ClusterId, ClusterName, PerPool, Pool};
use outrigger_plan::keep;
use outrigger_plan::trackers::{Stuck, Topology, Unwell};
use outrigger_shell::founding::Founding as FoundingRequest;

use super::claims::by_hand;
use super::database::Restart;
use super::end::Ending;
use super::event::Happening;
use super::process::AdminCaller;
use super::restores;
use super::streams::OPERATOR;
use super::{MS, SECOND, Time, World};
use crate::random::Random;
use crate::schedule::{Numbering, Schedule, WHOLE};

const PURPOSE: u64 = 4;
/// The volume of a halted member is replaced after this time.
const UNHEALTHY_AFTER: Duration = Duration::from_secs(15);
/// How many of 1000 answers to the operator are lost.
const LOST_ANSWERS: u32 = 20;

/// The cluster's spec, its recorded state, and its operators.
#[derive(Debug)]
pub(super) struct Cluster {
    random: Random,
    /// `spec.replicas`.
    pub(super) replicas: u8,
    /// `spec.learners`.
    pub(super) learners: u8,
    /// The register and its version: written by compare-and-set only.
    pub(super) register: Founding,
    pub(super) version: u64,
    has_arbiter: bool,
    numbering: Numbering,
    pods_wanted: PerPool<u8>,
    /// The sizes before a hibernation or a recovery, as the status has them.
    hibernated_pods: PerPool<u8>,
    operators: [Operator; 2],
    /// Until when a second operator is at work.
    pub(super) second_until: Time,
    /// Until when the operator is slow, and how much longer each of its steps may take.
    pub(super) slow: (Time, Time),
    pub(super) last: Option<Decision>,
    /// What a new cluster begins with.
    restore: Option<Restore>,
    /// The second operator is an older version, which knows neither restores nor learners. It would refuse a spec with an arbiter.
    second_is_old: bool,
}

#[derive(Debug, Default)]
struct Operator {
    /// Counts the crashes; events from before the last one are void.
    life: u32,
    pass: Option<Pass>,
    unwell: Unwell,
    stuck: Stuck,
    topology: Topology,
    has_decided: bool,
}

/// By pod, the numbers of its volume and of its process.
type Seen = BTreeMap<u8, (u64, u32)>;

#[derive(Debug)]
struct Pass {
    facts: Facts,
    version: u64,
    /// The volume and process that were seen at each pod: no others are deleted, as if by uid.
    seen: Seen,
}

/// What an operator does next.
#[derive(Debug)]
pub(super) struct OperatorEvent {
    operator: usize,
    life: u32,
    what: What,
}

#[derive(Debug)]
enum What {
    Pass,
    Look(u8),
    Decide,
    Act(Box<(Step, u64, Seen)>),
}

impl Cluster {
    pub(super) fn new(schedule: &Schedule) -> Self {
        let Schedule { seed, replicas, learners, restores, .. } = *schedule;
        Self {
            restore: restores.then(restores::wanted),
            second_is_old: restores && seed.is_multiple_of(2) && !schedule.arbiter,
            random: Random::new(seed, PURPOSE),
            replicas,
            learners,
            register: Founding::None,
            version: 1,
            has_arbiter: schedule.arbiter,
            numbering: Numbering::of(schedule),
            pods_wanted: PerPool::default(),
            hibernated_pods: PerPool::default(),
            operators: [Operator::default(), Operator::default()],
            second_until: 0,
            slow: (0, 0),
            last: None,
        }
    }

    /// The pods that the spec asks for: voters, then learners.
    pub(super) fn pods(&self) -> Vec<u8> {
        self.sizes().pods().map(|pod| self.numbering.number(pod)).collect()
    }

    pub(super) fn voters(&self) -> Vec<u8> {
        self.pods().into_iter().filter(|pod| self.numbering.id(*pod).votes()).collect()
    }

    fn sizes(&self) -> PerPool<u8> {
        let mut sizes =
            PerPool::voters(self.replicas, (self.has_arbiter && self.replicas.is_multiple_of(2)).into());
        sizes[Pool::Learners] = self.learners;
        sizes
    }

    fn empty_facts(&mut self) -> Facts {
        let fresh = std::iter::repeat_with(|| ClusterId::from_wire(self.random.id())).flatten().next();
        Facts {
            name: ClusterName("orders".to_owned()),
            pools: PerPool::from_fn(|pool| PoolFacts {
                replicas: self.sizes()[pool],
                pods_wanted: self.pods_wanted[pool],
                hibernated_pods: self.hibernated_pods[pool],
                ..PoolFacts::default()
            }),
            paused: false,
            hibernated: false,
            restore: self.restore.clone(),
            repair: Repair::After(UNHEALTHY_AFTER),
            restart_outdated: true,
            may_roll: true,
            rollout: Default::default(),
            founding: self.register.clone(),
            pods: BTreeMap::new(),
            volume_clusters: BTreeMap::new(),
            kept: BTreeSet::new(),
            terminating: BTreeSet::new(),
            recovery: Default::default(),
            volumes: Volumes::default(),
            revision_floor: 0,
            fresh_cluster: fresh.unwrap_or_else(|| unreachable!("an id is never 0")),
        }
    }
}

impl World {
    pub(super) fn start_operators(&mut self) {
        self.operator_event(0, What::Pass, 0);
    }

    fn operator_event(&mut self, operator: usize, what: What, delay: Time) {
        let life = self.operator.operators.get(operator).map_or(0, |operator| operator.life);
        self.after(delay, Happening::Operator(OperatorEvent { operator, life, what }));
    }

    fn delay(&mut self, usual: Time) -> Time {
        let slow = self.operator.slow;
        if slow.0 > self.now {
            self.feel("slow operator", WHOLE);
        }
        let extra = if slow.0 > self.now { self.operator.random.within(0, slow.1 + 1) } else { 0 };
        self.operator.random.within(MS, usual) + extra
    }

    /// The operator crashes wherever it is, and starts anew.
    pub(super) fn operator_crashes(&mut self, operator: usize) {
        let Some(this) = self.operator.operators.get_mut(operator) else { return };
        let life = this.life + 1;
        *this = Operator { life, ..Operator::default() };
        let wait = self.operator.random.within(500 * MS, 6 * SECOND);
        self.operator_event(operator, What::Pass, wait);
    }

    /// A second operator begins to work beside the first.
    pub(super) fn second_operator(&mut self, until: Time) {
        self.operator.second_until = until;
        self.operator_event(1, What::Pass, 0);
    }

    pub(super) fn operator_acts(&mut self, event: OperatorEvent) {
        let OperatorEvent { operator, life, what } = event;
        let is_current = self.operator.operators.get(operator).is_some_and(|this| this.life == life);
        if !is_current || (operator == 1 && self.operator.second_until <= self.now) {
            return;
        }
        if operator == 1 && matches!(what, What::Decide) {
            self.feel("two operators", WHOLE);
        }
        match what {
            What::Pass => self.begin_pass(operator),
            What::Look(pod) => self.look_at(operator, pod),
            What::Decide => self.decide(operator),
            What::Act(act) => {
                let (step, version, seen) = *act;
                self.act(step, version, &seen);
                let rest = self.delay(300 * MS);
                self.operator_event(operator, What::Pass, rest);
            }
        }
    }

    fn begin_pass(&mut self, operator: usize) {
        let mut facts = self.operator.empty_facts();
        self.add_recovery(&mut facts);
        if operator == 1 && self.operator.second_is_old {
            if !restores::is_read_by_old_operators(&facts.founding) {
                self.operator_event(operator, What::Pass, SECOND);
                return;
            }
            (facts.restore, facts.pools[Pool::Learners]) = (None, PoolFacts::default());
        }
        let version = self.operator.version;
        let mut longest = 0;
        for pod in PerPool::from_fn(|pool| facts.pools[pool].pods_wanted).pods() {
            let delay = self.delay(50 * MS);
            longest = longest.max(delay);
            self.operator_event(operator, What::Look(self.number_of(pod)), delay);
        }
        if let Some(this) = self.operator.operators.get_mut(operator) {
            this.pass = Some(Pass { facts, version, seen: BTreeMap::new() });
        }
        self.operator_event(operator, What::Decide, longest + MS);
    }

    fn look_at(&mut self, operator: usize, pod: u8) {
        let reaches = self.call_passes(OPERATOR, pod) && self.call_passes(pod, OPERATOR);
        let is_lost = self.operator.random.chance(LOST_ANSWERS) || !reaches;
        // A pod that is being deleted still answers, but not for long: the operator takes it for silent, and does not restart it
        // again.
        let is_going = self.process(pod).is_some_and(|process| process.is_stopping);
        let report = self.report(pod).filter(|_| !is_going);
        // The probe runs on the pod's own node: a network fault between the operator and the pod does not affect it.
        let serves =
            report.as_ref().is_some_and(|report| report.formed && report.phase == MemberPhase::Member);
        let report = report.filter(|_| !is_lost);
        let Some(there) = self.pod(pod) else { return };
        let (outdated, volume) = (there.outdated && !is_going, &there.volume);
        let is_kept = volume.is_kept;
        let marked = volume.marked.and_then(|cluster| ClusterId::from_wire(cluster.0));
        let seen = (volume.number, there.process.as_ref().map_or(0, |process| process.at.incarnation));
        let answer = match report {
            Some(report) => Answer::Report(Box::new(report)),
            None => Answer::Silent("timed out".to_owned()),
        };
        let now = Duration::from_micros(self.now);
        let (ordinal, lost_node) = (self.id_of(pod), self.lost_node(pod));
        let Some(this) = self.operator.operators.get_mut(operator) else { return };
        let unhealthy_for = this.unwell.note(ordinal, &answer, now);
        let Some(pass) = &mut this.pass else { return };
        let (set, stuck_for) = (&mut pass.facts, Duration::ZERO);
        set.pods.insert(
            ordinal,
            Pod { answer, outdated, unhealthy_for, stuck_for, serves, containers_ready: true, lost_node },
        );
        set.kept.extend(is_kept.then_some(ordinal));
        set.volume_clusters.extend(marked.map(|cluster| (ordinal, cluster)));
        pass.seen.insert(pod, seen);
    }

    fn decide(&mut self, operator: usize) {
        let now = Duration::from_micros(self.now);
        let Some(this) = self.operator.operators.get_mut(operator) else { return };
        let Some(mut pass) = this.pass.take() else { return };
        this.stuck.note(&mut pass.facts, now);
        let is_first = !std::mem::replace(&mut this.has_decided, true);
        if self.schedule.database {
            self.add_database(&mut pass.facts, is_first);
        }
        if let Some(this) = self.operator.operators.get_mut(operator) {
            this.topology.note(&mut pass.facts, now);
        }
        self.keep_claims(keep::changes(&pass.facts), &mut pass.facts);
        let planned = plan(&pass.facts);
        self.see_replaced(&pass.facts, &planned);
        let decision = match planned {
            Decision::Wait(wait) if wait.needs_a_person() => {
                by_hand(&pass.facts).unwrap_or(Decision::Wait(wait))
            }
            decision @ (Decision::Act(_) | Decision::Wait(_) | Decision::Settled) => decision,
        };
        self.mark_claims(&pass.facts);
        if self.operator.version == pass.version {
            for pool in Pool::voting() {
                self.operator.hibernated_pods[pool] = hibernated_pods(&pass.facts, &decision, pool);
            }
        }
        if let Decision::Act(Step::Admit { pod, expected, roster, .. }) = &decision {
            self.check_swap(
                self.number_of(*pod),
                core::Index(expected.0),
                roster,
                pass.facts.wanted_voters().voter_count(),
            );
        }
        self.coverage.add(
            "arbiter led",
            pass.facts
                .founding
                .cluster()
                .and_then(|id| pass.facts.leader_of(id))
                .is_some_and(|(pod, _)| pod.is_arbiter())
                .into(),
        );
        if self.schedule.database {
            self.reconcile_database(&pass.facts, &decision);
        }
        self.tell(None, || format!("operator {operator}: {decision:?}"), 10);
        self.operator.last = Some(decision.clone());
        match decision {
            // The intent is written before each disruption, by compare-and-set: of two operators one is refused.
            Decision::Act(step) if step.is_disruptive() && self.operator.version != pass.version => {
                self.coverage.note("operator refused");
                let rest = self.delay(300 * MS);
                self.operator_event(operator, What::Pass, rest);
            }
            Decision::Act(step) => {
                self.operator.version += u64::from(step.is_disruptive());
                let delay = self.delay(100 * MS);
                self.operator_event(operator, What::Act(Box::new((step, pass.version, pass.seen))), delay);
            }
            Decision::Wait(_) | Decision::Settled => {
                let rest = self.delay(SECOND);
                self.operator_event(operator, What::Pass, rest);
            }
        }
    }

    fn act(&mut self, step: Step, version: u64, seen: &Seen) {
        self.check_learner_step(&step);
        let numbering = self.operator.numbering;
        let at = |pod| numbering.number(pod);
        match step {
            Step::SetPods { pool, to, .. } => {
                self.operator.pods_wanted[pool] = to;
                self.check_size(pool, to);
                self.set_pods(pool, to);
            }
            Step::WriteFounding { expected, next } => {
                let cluster = &mut self.operator;
                if cluster.version == version && cluster.register == expected {
                    if matches!(next, Founding::Latched(_)) {
                        self.coverage.note("latched");
                    }
                    cluster.register = next;
                    cluster.version += 1;
                }
            }
            Step::Stage { pod, member } => {
                let member = core::MemberId(member.get());
                self.call_process(at(pod), |world, process| world.stage(process, member, true));
            }
            Step::Unstage { pod, member } => {
                let member = core::MemberId(member.get());
                self.call_process(at(pod), |world, process| world.stage(process, member, false));
            }
            Step::Recover(step) => self.take_recovery_step(step, version),
            Step::Found { pod, permit, roster, seeds, revision_bump, exclude: _ } => {
                self.recoveries.bump = revision_bump;
                let founding = FoundingRequest {
                    cluster: core::ClusterId(permit.cluster.get()),
                    member: core::MemberId(permit.founder_member.get()),
                    roster: entries(&roster),
                    seeds: seeds.into_iter().map(route).collect(),
                };
                self.call_process(at(pod), |world, process| world.found(process, &founding, permit.staged));
            }
            Step::Abandon { pod, cluster } => {
                let cluster = core::ClusterId(cluster.get());
                self.call_process(at(pod), |world, process| world.abandon(process, cluster));
            }
            Step::Form { pod, cluster } => {
                let cluster = core::ClusterId(cluster.get());
                self.admin_call(OPERATOR, at(pod), AdminRequest::Form { cluster }, AdminCaller::Operator);
            }
            Step::Admit { pod, cluster, expected, roster } => {
                self.check_roster(&roster);
                let cluster = core::ClusterId(cluster.get());
                let expected = Some(core::Index(expected.0));
                let request = AdminRequest::Admit { cluster, expected, roster: entries(&roster) };
                self.admin_call(OPERATOR, at(pod), request, AdminCaller::Operator);
            }
            Step::Transfer { pod, to, .. } => {
                let to = Some(self.name_of(at(to)));
                self.call_process(at(pod), |world, process| {
                    world.transfer(process, to, AdminCaller::Operator)
                });
            }
            Step::ReplaceVolume { pod, .. } => self.replace_seen_volume(at(pod), seen),
            Step::Scrub { pod } => self.broken("only a failing volume causes a scrub", format!("pod {pod}")),
            Step::Requeue { pod, .. } => self.broken("only a singleton is requeued", format!("pod {pod}")),
            Step::RestartPod { pod } => self.restart_pod(at(pod), seen),
        }
    }

    /// Replaces a pod's volume, unless it is not the one that the operator saw.
    fn replace_seen_volume(&mut self, pod: u8, seen: &Seen) {
        if self.pod(pod).map(|pod| pod.volume.number) == seen.get(&pod).map(|seen| seen.0) {
            self.coverage.note("volume replaced by the operator");
            self.restart_database(pod, Restart::StorageClass);
            self.replace_volume(pod);
        }
    }

    fn check_learner_step(&mut self, step: &Step) {
        let is_allowed = matches!(
            step,
            Step::SetPods { .. }
                | Step::Abandon { .. }
                | Step::ReplaceVolume { .. }
                | Step::RestartPod { .. }
        );
        if step.pool() == Pool::Learners && !is_allowed {
            self.broken("learners take no part in bootstrap or leadership", format!("{step:?}"));
        }
    }

    /// Restarts a pod with the current template, unless its process is not the one that the operator saw.
    fn restart_pod(&mut self, pod: u8, seen: &Seen) {
        let running = self.process(pod).map_or(0, |process| process.at.incarnation);
        if seen.get(&pod).is_some_and(|seen| seen.1 == running) {
            if let Some(there) = self.pod_mut(pod) {
                there.outdated = false;
            }
            self.coverage.note("pod restarted in order");
            self.restart_database(pod, Restart::Template);
            self.stop_softly(pod);
        }
    }

    /// Calls a pod's process for the operator, if the network allows.
    pub(super) fn call_process(
        &mut self,
        pod: u8,
        what: impl FnOnce(&mut Self, &mut super::process::Process) -> Ending,
    ) {
        if self.call_passes(OPERATOR, pod) {
            self.with_process(pod, what);
        }
    }

    /// Calls a pod's process, unless it is down or paused.
    pub(super) fn with_process(
        &mut self,
        pod: u8,
        what: impl FnOnce(&mut Self, &mut super::process::Process) -> Ending,
    ) {
        if self.pod(pod).is_none_or(|pod| pod.paused_until > self.now) {
            return;
        }
        let Some(mut process) = self.pod_mut(pod).and_then(|pod| pod.process.take()) else { return };
        let ending = what(self, &mut process);
        self.put_back(process, ending);
    }
}

fn route(peer: Peer) -> Route {
    Route { id: core::MemberId(peer.id.get()), name: peer.name, address: peer.address, ..Route::default() }
}

fn entries(roster: &Roster) -> Vec<RosterEntry> {
    let entry = |(name, role): (&String, &RosterRole)| RosterEntry {
        name: name.clone(),
        role: match role {
            RosterRole::Voter => roster::RosterRole::Voter,
            RosterRole::Learner => roster::RosterRole::Learner,
        },
    };
    roster.iter().map(entry).collect()
}

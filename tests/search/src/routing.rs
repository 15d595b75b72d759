//! Two operator replicas move the leader Service's label, each at its own pace, while a pod is recreated and one of them crashes.
//!
//! The decisions are those of [`decide`]. The API server is modeled: a patch fails if its pod has changed since it was listed.

use outrigger_plan::ids::{PodId, Pool};
use outrigger_plan::routing::{Action, Answer, ListedPod, Patch, Role, SourceId, decide};

use crate::Search;
use crate::explore::{Counterexample, Explored, State, explore};

pub(crate) const SEARCH: Search = Search { name: "routing", run, finds: &[] };

const PODS: [PodId; 3] = [PodId::main(0), PodId::main(1), Pool::Learners.pod(0)];
/// The leader at the start and after each of three changes.
const LEADERS: [Option<PodId>; 4] = [Some(PODS[0]), Some(PODS[2]), None, Some(PODS[0])];

fn run() -> Result<Explored, Counterexample> {
    explore(World::new(Safeguards::ALL))
}

/// The tests turn each of these off, to show that the search then fails.
#[derive(Clone, Copy, Hash)]
struct Safeguards {
    stamps_followers: bool,
    compares_versions: bool,
    /// Writing the same stamp again changes the resource version.
    stamps_are_unique: bool,
    lists_again: bool,
}

impl Safeguards {
    const ALL: Self =
        Self { stamps_followers: true, compares_versions: true, stamps_are_unique: true, lists_again: true };
}

#[derive(Clone, Hash)]
struct World {
    safeguards: Safeguards,
    /// The pods that exist.
    pods: Vec<ListedPod>,
    replicas: [Replica; 2],
    /// The highest version of a move that was completed.
    written: u64,
    has_deleted: bool,
    situation: Option<&'static str>,
}

#[derive(Clone, Hash)]
struct Replica {
    /// How many changes of the leader it has heard of.
    heard: usize,
    /// Its answer or a pod has changed since it last began to list.
    is_due: bool,
    phase: Phase,
}

#[derive(Clone, Hash)]
enum Phase {
    Idle,
    /// One of the two lists has returned.
    Listing(FirstList),
    Writing(Writing),
    Crashed,
}

#[derive(Clone, Hash)]
struct FirstList {
    pool: Pool,
    pods: Vec<ListedPod>,
    /// The pods of that pool that have changed or were created since.
    changed: Vec<PodId>,
}

/// The patches that can still succeed.
#[derive(Clone, Hash)]
struct Writing {
    first: Vec<Request>,
    leader: Option<Request>,
    /// No patch has conflicted.
    is_intact: bool,
    /// The second list has not returned yet.
    awaits_list: bool,
}

#[derive(Clone, Copy, Hash)]
struct Request {
    pod: PodId,
    role: Option<Role>,
    stamp: Option<Answer>,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Replica(usize, ReplicaStep),
    Delete(PodId),
    Create(PodId),
}

#[derive(Clone, Copy, Debug)]
enum ReplicaStep {
    Hear,
    ListFirst(Pool),
    ListSecond,
    ListAgain,
    Patch(PodId),
    LabelLeader,
    Crash,
}

impl State for World {
    type Step = Step;

    fn steps(&self) -> Vec<Step> {
        let mut steps = Vec::new();
        let may_crash = self.replicas.iter().all(|replica| !matches!(replica.phase, Phase::Crashed));
        for (number, replica) in self.replicas.iter().enumerate() {
            let own = replica.steps(may_crash);
            steps.extend(own.into_iter().map(|step| Step::Replica(number, step)));
        }
        for pod in PODS {
            if self.pods.iter().all(|found| found.id != Some(pod)) {
                steps.push(Step::Create(pod));
            } else if !self.has_deleted {
                steps.push(Step::Delete(pod));
            }
        }
        steps
    }

    fn take(&mut self, step: &Step) -> Result<(), String> {
        self.situation = None;
        match *step {
            Step::Replica(number, step) => self.take_for(number, step)?,
            Step::Delete(pod) => {
                self.has_deleted = true;
                self.pods.retain(|found| found.id != Some(pod));
                self.replicas.iter_mut().for_each(|replica| replica.note_change(pod));
            }
            Step::Create(pod) => {
                self.pods.push(ListedPod { id: Some(pod), role: None, is_selected: false, stamp: None });
                self.pods.sort_by_key(|found| found.id);
                self.replicas.iter_mut().for_each(|replica| replica.note_creation(pod));
            }
        }
        self.check()
    }

    fn situations(&self) -> Vec<&'static str> {
        Vec::from_iter(self.situation)
    }
}

impl World {
    fn new(safeguards: Safeguards) -> Self {
        let [leader, ..] = LEADERS;
        let pod = |id| ListedPod {
            id: Some(id),
            role: Some(if leader == Some(id) { Role::Leader } else { Role::Follower }),
            is_selected: leader == Some(id),
            stamp: Some(Answer { source: SourceId(0), version: 0, leader }),
        };
        let replicas = [(); 2].map(|()| Replica { heard: 0, is_due: false, phase: Phase::Idle });
        let pods = PODS.map(pod).into();
        Self { safeguards, pods, replicas, written: 0, has_deleted: false, situation: None }
    }

    fn take_for(&mut self, number: usize, step: ReplicaStep) -> Result<(), String> {
        let Some(replica) = self.replicas.get_mut(number) else { return Ok(()) };
        let mut request = None;
        match (step, &mut replica.phase) {
            (ReplicaStep::Hear, _) => (replica.heard, replica.is_due) = (replica.heard + 1, true),
            (ReplicaStep::Crash, _) => *replica = Replica { heard: 0, is_due: false, phase: Phase::Crashed },
            (ReplicaStep::ListFirst(pool), _) => {
                let pods = self.pods.iter().filter(|pod| is_in(pod, pool)).copied().collect();
                replica.phase = Phase::Listing(FirstList { pool, pods, changed: Vec::new() });
                replica.is_due = false;
            }
            (ReplicaStep::ListSecond, Phase::Listing(list)) => {
                // The second replica reads each leader at a later log index than the first.
                let version = u64::try_from(2 * replica.heard + number).unwrap_or_default();
                let leader = LEADERS.get(replica.heard).copied().flatten();
                let answer = Answer { source: SourceId(0), version, leader };
                let writing = list.plan(&self.pods, answer, self.safeguards, &mut self.situation);
                replica.phase = writing.map_or(Phase::Idle, Phase::Writing);
            }
            (ReplicaStep::ListAgain, Phase::Writing(writing)) => writing.awaits_list = false,
            (ReplicaStep::Patch(pod), Phase::Writing(writing)) => {
                request = writing.first.iter().find(|request| request.pod == pod).copied();
                writing.first.retain(|request| request.pod != pod);
            }
            (ReplicaStep::LabelLeader, Phase::Writing(writing)) => request = writing.leader.take(),
            (step, _) => return Err(format!("{step:?} is not possible")),
        }
        let completes =
            matches!(&replica.phase, Phase::Writing(writing) if writing.is_done() && writing.is_intact);
        replica.finish();
        request.map_or(Ok(()), |request| self.patch(request, completes))
    }

    /// `completes`: it is the last patch of its move.
    fn patch(&mut self, Request { pod: id, role, stamp }: Request, completes: bool) -> Result<(), String> {
        let Some(pod) = self.pods.iter_mut().find(|pod| pod.id == Some(id)) else { return Ok(()) };
        let before = *pod;
        *pod =
            ListedPod { role, is_selected: role == Some(Role::Leader), stamp: stamp.or(pod.stamp), ..before };
        if let Some(Answer { version, .. }) = stamp {
            if version < self.written && pod.is_selected != before.is_selected {
                return Err(format!("an older answer replaced the one of version {}", self.written));
            }
            self.written = self.written.max(if completes { version } else { 0 });
        }
        if *pod != before || (stamp.is_some() && self.safeguards.stamps_are_unique) {
            self.replicas.iter_mut().for_each(|replica| replica.note_change(id));
        }
        Ok(())
    }

    fn check(&mut self) -> Result<(), String> {
        let selected =
            Vec::from_iter(self.pods.iter().filter(|pod| pod.is_selected).filter_map(|pod| pod.id));
        if selected.len() > 1 {
            return Err(format!("two pods have the leader's label: {selected:?}"));
        }
        let [.., newest] = LEADERS;
        let is_at_rest = |replica: &Replica| replica.steps(false).is_empty();
        if self.pods.len() == PODS.len() && self.replicas.iter().all(is_at_rest) {
            if selected.first().copied() != newest {
                return Err(format!("the run ends on {selected:?}, and {newest:?} leads"));
            }
            if self.replicas.iter().any(|replica| matches!(replica.phase, Phase::Crashed)) {
                self.situation = Some("ended after a crash");
            }
        }
        Ok(())
    }
}

impl Replica {
    fn steps(&self, may_crash: bool) -> Vec<ReplicaStep> {
        let mut steps = Vec::new();
        match &self.phase {
            // An answer that arrives during an attempt is used by the next one, so it is enough to hear it between attempts.
            Phase::Idle => {
                steps.extend((self.heard + 1 < LEADERS.len()).then_some(ReplicaStep::Hear));
                if self.is_due {
                    steps.extend([Pool::Main, Pool::Learners].map(ReplicaStep::ListFirst));
                }
            }
            Phase::Listing(_) => steps.push(ReplicaStep::ListSecond),
            Phase::Writing(writing) => {
                steps.extend(writing.first.iter().map(|request| ReplicaStep::Patch(request.pod)));
                if writing.awaits_list {
                    steps.push(ReplicaStep::ListAgain);
                } else if writing.first.is_empty() {
                    steps.push(ReplicaStep::LabelLeader);
                }
            }
            Phase::Crashed => {}
        }
        steps.extend(may_crash.then_some(ReplicaStep::Crash));
        steps
    }

    fn note_change(&mut self, pod: PodId) {
        match &mut self.phase {
            Phase::Crashed => return,
            Phase::Listing(list) if list.pool == pod.pool && !list.changed.contains(&pod) => {
                list.changed.push(pod);
                list.changed.sort();
            }
            Phase::Writing(writing) => writing.conflict(pod),
            Phase::Idle | Phase::Listing(_) => {}
        }
        self.is_due = true;
        self.finish();
    }

    fn note_creation(&mut self, pod: PodId) {
        if let Phase::Writing(writing) = &mut self.phase
            && writing.awaits_list
        {
            writing.give_up();
        }
        self.note_change(pod);
    }

    fn finish(&mut self) {
        if matches!(&self.phase, Phase::Writing(writing) if writing.is_done()) {
            self.phase = Phase::Idle;
        }
    }
}

impl FirstList {
    /// Adds the other pool from `live`, and decides.
    fn plan(
        &self,
        live: &[ListedPod],
        answer: Answer,
        safeguards: Safeguards,
        situation: &mut Option<&'static str>,
    ) -> Option<Writing> {
        let mut pods = self.pods.clone();
        pods.extend(live.iter().filter(|pod| !is_in(pod, self.pool)));
        pods.sort_by_key(|pod| pod.id);
        if !safeguards.compares_versions {
            pods.iter_mut().for_each(|pod| pod.stamp = None);
        }
        let (mut first, leader) = match decide(&pods, answer) {
            Action::None => return None,
            Action::Wait => {
                *situation = Some("waited for a newer answer");
                return None;
            }
            Action::Write { first, leader } => (first, leader),
        };
        if first.iter().any(|patch| patch.stamp.is_some_and(|stamp| stamp != answer)) {
            *situation = Some("finished the other replica's move");
        }
        if !safeguards.stamps_followers {
            first.retain(|patch| pods.get(patch.position).is_some_and(|pod| pod.role != patch.role));
        }
        let request =
            |Patch { position, role, stamp }| Some(Request { pod: pods.get(position)?.id?, role, stamp });
        let mut writing = Writing {
            first: first.into_iter().filter_map(request).collect(),
            leader: leader.and_then(request),
            is_intact: true,
            awaits_list: leader.is_some() && safeguards.lists_again,
        };
        for changed in &self.changed {
            writing.conflict(*changed);
            if writing.awaits_list && pods.iter().all(|pod| pod.id != Some(*changed)) {
                *situation = Some("missed a new pod");
                writing.give_up();
            }
        }
        Some(writing)
    }
}

impl Writing {
    /// A patch of this pod will fail. The other patches of `first` are already on their way.
    fn conflict(&mut self, pod: PodId) {
        if self.first.iter().chain(&self.leader).any(|request| request.pod == pod) {
            self.first.retain(|request| request.pod != pod);
            self.give_up();
        }
    }

    fn give_up(&mut self) {
        (self.leader, self.is_intact, self.awaits_list) = (None, false, false);
    }

    fn is_done(&self) -> bool {
        self.first.is_empty() && self.leader.is_none()
    }
}

fn is_in(pod: &ListedPod, pool: Pool) -> bool {
    pod.id.is_some_and(|id| id.pool == pool)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn at_most_one_pod_has_the_label_and_every_run_ends_on_the_newest_answer() {
        let explored = run().unwrap_or_else(|found| panic!("{found}"));
        let situations = [
            "ended after a crash",
            "finished the other replica's move",
            "missed a new pod",
            "waited for a newer answer",
        ];
        assert_eq!(explored.situations, situations.into());
    }

    #[test]
    fn each_safeguard_is_needed() {
        let all = Safeguards::ALL;
        for safeguards in [
            Safeguards { stamps_followers: false, ..all },
            Safeguards { compares_versions: false, ..all },
            Safeguards { stamps_are_unique: false, ..all },
            Safeguards { lists_again: false, ..all },
        ] {
            let found = explore(World::new(safeguards)).unwrap_err();
            assert!(
                ["an older answer", "two pods"].iter().any(|rule| found.broken.starts_with(rule)),
                "{found}"
            );
        }
    }
}

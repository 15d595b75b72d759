//! Recreates the pods of a singleton that have started with an older Secret, ConfigMap or image than a new pod would get.
//!
//! A run that began before the change is never disturbed. Such a pod is recreated once its run has ended.

use super::live::Live;
use super::step::{Decision, Step};
use super::{protect, trial, update};
use crate::facts::{Facts, RosterRole};
use crate::ids::{ClusterId, PodId};
use crate::singleton::{Singleton, Stale};

/// Returns the next step for stale pods, or `decision` if that is a step itself or there is none.
pub(super) fn unless_acting(facts: &Facts, cluster: ClusterId, decision: Decision) -> Decision {
    if facts.hibernated || matches!(decision, Decision::Act(_)) {
        return decision;
    }
    let (Some(singleton), Some((pod, leader))) = (&facts.rollout.singleton, facts.leader_of(cluster)) else {
        return decision;
    };
    let live = Live { facts, role: RosterRole::Voter, cluster, pod, leader };
    end_late_run(facts, singleton).or_else(|| recreate(&live, singleton)).unwrap_or(decision)
}

/// During a trial, the rolling update decides which pod runs the program.
fn end_late_run(facts: &Facts, singleton: &Singleton) -> Option<Decision> {
    let active = singleton.queue.first()?.pod?;
    if singleton.stale.get(&active) != Some(&Stale::Late) || singleton.needs_trial() {
        return None;
    }
    let is_current = |pod| !singleton.stale.contains_key(&pod) && protect::is_ready(facts, pod);
    let next = singleton.queue.iter().find(|candidate| {
        candidate.pod.is_some_and(is_current) && singleton.version(candidate) == Some(&singleton.wanted)
    })?;
    trial::hand_over(facts, singleton, next)
}

fn recreate(live: &Live<'_>, singleton: &Singleton) -> Option<Decision> {
    let facts = live.facts;
    if live.leader.configuration.is_joint() || live.not_durable().is_some() {
        return None;
    }
    let is_due = |pod: &PodId| {
        singleton.stale.get(pod) == Some(&Stale::Due)
            && facts.report(*pod).is_some()
            && !facts.terminating.contains(pod)
    };
    let mut due = Vec::from_iter(singleton.stale.keys().copied().filter(is_due));
    due.sort_by_key(|pod| *pod == live.pod);
    let others_serve = |pod: &PodId| {
        let serves = |other| live.is_well(other) && facts.pods.get(&other).is_some_and(|fact| fact.serves);
        live.members().filter(|other| other != pod).all(serves)
    };
    // The pod would be created from a template that is about to be replaced.
    let is_early = facts.rollout.spec_pending || facts.is_template_pending();
    let Some(pod) = due.iter().copied().find(others_serve).filter(|_| !is_early) else {
        // Until this pod is back, the quorum may be lost. But the program could not run otherwise.
        let pod = *due.first().filter(|_| is_vacant(facts, singleton))?;
        return Some(Decision::Act(Step::RestartPod { pod }));
    };
    Some(Decision::Act(match update::successor(live).filter(|_| pod == live.pod) {
        Some(to) => Step::Transfer { pod, cluster: live.cluster, to },
        None => Step::RestartPod { pod },
    }))
}

/// Whether the program runs nowhere, and no pod is going to start it. One that has only just become silent may be restarting.
fn is_vacant(facts: &Facts, singleton: &Singleton) -> bool {
    singleton.queue.is_empty()
        && facts.all_application_pods().all(|(pod, fact)| match fact.report() {
            Some(_) => singleton.stays_out(pod),
            None => fact.unhealthy_for >= update::DEAD_AFTER,
        })
}

#[cfg(test)]
mod tests {
    use super::super::fixture::{A, ARBITER, cluster, healthy, led_by, silence, with_arbiter};
    use super::super::{Wait, plan};
    use super::*;
    use crate::singleton::{Candidate, Instance, Program, Record};

    /// The pods in `queue` are candidates, and their tokens are their ordinals. Pod 1 is the raft leader.
    fn singleton(replicas: u8, queue: &[u8], stale: &[(u8, Stale)]) -> Facts {
        let facts = if replicas == 2 { with_arbiter(healthy(2)) } else { healthy(replicas) };
        let mut facts = led_by(facts, &format!("orders-{}", queue.first().unwrap_or(&0)));
        let candidate = |pod: &u8| Candidate {
            pod: Some(PodId::main(*pod)),
            token: (*pod).into(),
            program: Some(if queue.first() == Some(pod) { Program::Verified } else { Program::NotReady }),
        };
        let instance = |pod: u8| Instance { version: "1".to_owned(), uid: pod.to_string(), exit_code: None };
        facts.rollout.observed_active_standby = Some(false);
        facts.rollout.singleton = Some(Singleton {
            queue: queue.iter().map(candidate).collect(),
            pods: (0..replicas).map(|pod| (PodId::main(pod), instance(pod))).collect(),
            stale: stale.iter().map(|(pod, stale)| (PodId::main(*pod), *stale)).collect(),
            wanted: "1".to_owned(),
            record: Record { proven: Some("1".to_owned()), trial: None },
            ..Singleton::default()
        });
        facts
    }

    fn restart(pod: u8) -> Decision {
        Decision::Act(Step::RestartPod { pod: PodId::main(pod) })
    }

    fn acts(facts: &Facts) -> bool {
        matches!(plan(facts), Decision::Act(_))
    }

    #[test]
    fn standbys_are_recreated_with_the_raft_leader_last_and_the_program_keeps_running() {
        let both = singleton(3, &[0], &[(0, Stale::Running), (1, Stale::Due), (2, Stale::Due)]);
        assert_eq!(plan(&both), restart(2));
        let leader = singleton(3, &[0, 2], &[(0, Stale::Running), (1, Stale::Due)]);
        let transfer = Step::Transfer { pod: PodId::main(1), cluster: cluster(A), to: PodId::main(2) };
        assert_eq!(plan(&leader), Decision::Act(transfer));
        let left = [(0, Stale::Running), (1, Stale::Excluded), (2, Stale::Fallback)];
        assert_eq!(plan(&singleton(3, &[0, 2], &left)), Decision::Settled);
    }

    #[test]
    fn a_running_program_does_not_lose_its_quorum_to_a_recreation() {
        let changes: [fn(&mut Facts); 4] = [
            |facts| silence(facts, ARBITER),
            |facts| facts.pods.get_mut(&ARBITER).unwrap().serves = false,
            |facts| facts.terminating = [PodId::main(0)].into(),
            |facts| facts.rollout.spec_pending = true,
        ];
        let mut facts = singleton(2, &[1], &[(0, Stale::Due), (1, Stale::Running)]);
        assert_eq!(plan(&facts), restart(0));
        for (row, change) in changes.into_iter().enumerate() {
            let mut facts = facts.clone();
            change(&mut facts);
            assert!(!acts(&facts), "{row}");
        }
        facts.paused = true;
        assert!(!acts(&facts));
    }

    #[test]
    fn a_standby_is_recreated_without_a_spare_voter_once_nothing_else_can_run_the_program() {
        let cut_off = |replicas: u8, queue: &[u8]| {
            let mut facts = singleton(replicas, queue, &[(0, Stale::Running), (1, Stale::Due)]);
            silence(&mut facts, 0);
            assert!(!acts(&facts), "the pod may be restarting");
            facts.pods.get_mut(&PodId::main(0)).unwrap().unhealthy_for = update::DEAD_AFTER;
            facts
        };
        assert!(!acts(&cut_off(2, &[0])), "the lease has not expired");
        assert_eq!(plan(&cut_off(2, &[])), restart(1));
        assert!(!acts(&cut_off(3, &[])), "the third pod is about to join");
        assert_eq!(plan(&singleton(1, &[], &[(0, Stale::Due)])), restart(0));
    }

    #[test]
    fn a_late_run_is_handed_over_only_to_a_current_pod() {
        let requeue = |pod: u8| Decision::Act(Step::Requeue { pod: PodId::main(pod), token: pod.into() });
        assert_eq!(plan(&singleton(2, &[0, 1], &[(0, Stale::Late)])), requeue(0));
        assert_eq!(plan(&singleton(3, &[0, 2, 1], &[(0, Stale::Late), (2, Stale::Due)])), requeue(2));
        assert!(!acts(&singleton(2, &[0], &[(0, Stale::Late)])));
        assert!(!acts(&singleton(2, &[0, 1], &[(0, Stale::Running)])));
    }

    #[test]
    fn a_rolling_update_does_not_count_on_a_standby_that_stays_out() {
        let mut facts = singleton(2, &[0], &[(1, Stale::Excluded)]);
        facts.pods.get_mut(&PodId::main(0)).unwrap().outdated = true;
        assert_eq!(
            plan(&facts),
            Decision::Wait(Wait::RestartedNotReady { pods: vec!["orders-1".to_owned()] })
        );
    }
}

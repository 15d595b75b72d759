//! Whether the state machine's replica in a pod lets the operator disrupt other pods.
//!
//! The members' reports decide, because a pod without a readiness probe on `/appz` is ready whatever its replica does.

use crate::facts::{Application, Facts};
use crate::ids::PodId;

/// Whether the pod's replica is refused, may still be refused, or is not live although the application has versions.
pub(crate) fn is_unready(facts: &Facts, pod: PodId) -> bool {
    let replica = facts.report(pod).and_then(|report| report.replica());
    let Some(state) = replica.filter(|_| facts.pools[pod.pool].has_application) else { return false };
    let mut machines =
        facts.reports_of(pod.pool.role()).filter_map(|(_, report)| report.application.as_ref());
    let has_versions = machines.any(|machine| machine.version > 0);
    match state {
        Application::Well | Application::NotSaved => false,
        Application::UnsupportedVersion => true,
        Application::Absent => has_versions || is_expected(facts, pod),
        Application::Behind | Application::Hung(_) | Application::Crashing(_) => has_versions,
    }
}

/// Whether a replica may be about to connect at version 0, where a new build can be refused too.
///
/// The wait is bounded, because an application without versions need not run a replica in every pod.
fn is_expected(facts: &Facts, pod: PodId) -> bool {
    let may_have_replicas = facts.all_reports().any(|(_, report)| report.has_live_replica());
    // A standby is never ready, so its time would never end.
    let is_ready = facts.pods.get(&pod).is_some_and(|fact| fact.containers_ready);
    may_have_replicas && is_ready && facts.rollout.may_connect.contains(&pod)
}

#[cfg(test)]
mod tests {
    use super::Application::{Absent, Behind, Crashing, UnsupportedVersion, Well};
    use super::*;
    use crate::decide::fixture::*;
    use crate::decide::{Decision, Step, Wait, plan};
    use crate::ids::Pool;

    /// Gives the pods replicas in these states, and marks some as outdated. All pods are ready.
    fn update(facts: &mut Facts, version: u32, states: &[Application], outdated: &[u8]) {
        run_replicas(facts, version, states);
        facts.pods.iter_mut().for_each(|(pod, fact)| fact.outdated = outdated.contains(&pod.ordinal));
    }

    fn updating(version: u32, states: [Application; 3], outdated: &[u8]) -> Facts {
        let mut facts = healthy(3);
        update(&mut facts, version, &states, outdated);
        facts
    }

    fn stopped_at(pod: &str) -> Decision {
        Decision::Wait(Wait::RestartedNotReady { pods: vec![pod.to_owned()] })
    }

    fn restart(pod: u8) -> Decision {
        Decision::Act(Step::RestartPod { pod: PodId::main(pod) })
    }

    #[test]
    fn an_update_stops_at_a_ready_pod_whose_replica_is_not_live() {
        for state in [Absent, Behind, Crashing(0), UnsupportedVersion] {
            for active_standby in [None, Some(true)] {
                let mut facts = updating(2, [Well, Well, state], &[0, 1]);
                facts.rollout.active_standby = active_standby;
                assert_eq!(plan(&facts), stopped_at("orders-2"), "{state:?}");
            }
        }
        assert_eq!(plan(&updating(2, [Well; 3], &[0, 1])), restart(0));
    }

    #[test]
    fn at_version_zero_only_a_refusal_stops_an_update_permanently() {
        assert_eq!(plan(&updating(0, [Well, Well, UnsupportedVersion], &[0, 1])), stopped_at("orders-2"));
        let mut facts = updating(0, [Well, Well, Absent], &[0, 1]);
        assert_eq!(plan(&facts), restart(0));
        facts.rollout.may_connect = [PodId::main(2)].into();
        assert_eq!(plan(&facts), stopped_at("orders-2"));
        run_replicas(&mut facts, 0, &[Absent; 3]);
        assert_eq!(plan(&facts), restart(0), "the application runs no replicas");
    }

    #[test]
    fn a_fix_replaces_refused_replicas_first() {
        for outdated in [[0].as_slice(), &[0, 1, 2]] {
            assert_eq!(plan(&updating(2, [UnsupportedVersion, Well, Well], outdated)), restart(0));
        }
        // After a restore or a hibernation, all replicas can be refused.
        assert_eq!(plan(&updating(2, [UnsupportedVersion; 3], &[0, 1, 2])), restart(2));
        assert_eq!(plan(&updating(2, [UnsupportedVersion, UnsupportedVersion, Well], &[0, 1])), restart(0));
    }

    #[test]
    fn a_refused_learner_keeps_the_template_from_the_voters_and_does_not_block_hibernation() {
        for (version, state) in [(0, Absent), (2, Absent), (2, UnsupportedVersion)] {
            let mut facts = with_learners(updating(version, [Well; 3], &[0, 1, 2]), 1);
            let learner = Pool::Learners.pod(0);
            facts.pools[Pool::Learners].has_application = true;
            edit_machine(&mut facts, learner, |machine| (machine.version, machine.state) = (version, state));
            facts.rollout.may_connect = [Pool::Learners.pod(0)].into();
            assert_eq!(plan(&facts), stopped_at("orders-learners-0"), "{version} {state:?}");
            let hibernated = Facts { hibernated: true, ..facts.clone() };
            assert_eq!(
                plan(&hibernated),
                Decision::Act(Step::SetPods { pool: Pool::Learners, from: 1, to: 0 })
            );
            facts.pods.get_mut(&learner).unwrap().outdated = true;
            assert_eq!(plan(&facts), Decision::Act(Step::RestartPod { pod: learner }));
        }
    }

    #[test]
    fn leadership_is_not_transferred_to_a_member_that_would_hand_it_back() {
        let transfer = |to| {
            Decision::Act(Step::Transfer { pod: PodId::main(1), cluster: cluster(A), to: PodId::main(to) })
        };
        assert_eq!(plan(&updating(0, [Well, Well, Absent], &[1])), transfer(0));
        assert_eq!(plan(&updating(0, [Absent, Well, Absent], &[1])), restart(1));
        assert_eq!(plan(&updating(0, [Absent; 3], &[1])), transfer(2));
    }
}

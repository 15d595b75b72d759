//! Combines the members' reports into the condition `StateMachineDiverged`.

use std::collections::BTreeSet;

use crate::cluster::facts::{Facts, Side};
use crate::crd::conditions::{Reason, Verdict};

/// How many pods a message names.
const MAX_NAMES: usize = 9;

/// `None` while no member that responds reports a difference. Replicas that differ now decide the reason, because they are repaired first.
pub(super) fn verdict(facts: &Facts) -> Option<Verdict> {
    match (between_replicas(facts), changed_result(facts)) {
        (Some(first), Some(second)) => {
            Some(Verdict { message: format!("{}; {}", first.message, second.message), ..first })
        }
        (first, second) => first.or(second),
    }
}

fn changed_result(facts: &Facts) -> Option<Verdict> {
    // A member that is behind may still report what has been cleared.
    let members =
        facts.members_of(facts.founding.cluster()?).filter(|(_, report)| report.application.is_some());
    let (_, newest) = members.max_by_key(|(_, report)| report.applied)?;
    let (found, name) = (&newest.application.as_ref()?.changed_result, &facts.name);
    (!found.is_empty()).then(|| {
        Verdict::yes(
            Reason::ResultChanged,
            format!(
                "{found}; deploy the build that gave the acknowledged result, check the application's data, and run \
                 `kubectl outrigger app clear-divergence {name}`"
            ),
        )
    })
}

fn between_replicas(facts: &Facts) -> Option<Verdict> {
    let reports: Vec<_> =
        facts.all_reports().filter_map(|(pod, report)| Some((pod, report.divergence.as_ref()?))).collect();
    let (_, first) = reports.iter().min_by_key(|(_, found)| (found.command, found.is_in_state))?;
    let (mut all, mut outvoted) = (BTreeSet::new(), BTreeSet::new());
    for (pod, found) in &reports {
        all.insert(pod);
        all.extend(&found.peers);
        match found.side {
            Side::Minority => outvoted.extend([pod]),
            // The peers may not respond themselves.
            Side::Majority => outvoted.extend(&found.peers),
            Side::Undecided => {}
        }
    }
    let subject = if first.is_in_state { "the state after" } else { "the result of" };
    let found =
        format!("the state machines of {} differ, first in {subject} command {}", names(&all), first.command);
    Some(if outvoted.is_empty() {
        Verdict::yes(
            Reason::NoMajorityAgrees,
            format!(
                "{found}; no majority agrees, so the next saved state prevails: make the application deterministic, then restart it in every pod"
            ),
        )
    } else {
        Verdict::yes(
            Reason::MinorityDiverged,
            format!(
                "{found}; a majority disagrees with {}: make the application deterministic, then restart it there",
                names(&outvoted)
            ),
        )
    })
}

fn names(pods: &BTreeSet<&String>) -> String {
    let named = pods.iter().take(MAX_NAMES).map(|pod| pod.as_str()).collect::<Vec<_>>().join(", ");
    match pods.len().saturating_sub(MAX_NAMES) {
        0 => named,
        more => format!("{named} and {more} more"),
    }
}

#[cfg(test)]
mod tests {
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
    use k8s_openapi::jiff::Timestamp;

    use super::super::{Context, decide};
    use super::*;
    use crate::cluster::facts::{Application, Divergence};
    use crate::cluster::ids::Index;
    use crate::cluster::plan::fixture::{edit, edit_machine, healthy, run_replicas, with_arbiter};
    use crate::cluster::plan::{Decision, Step, plan};
    use crate::crd::{Phase, RaftClusterStatus};

    fn report(facts: &mut Facts, pod: u8, command: u64, side: Side, peers: &[u8]) {
        let peers = peers.iter().map(|peer| format!("orders-{peer}")).collect();
        let divergence = Divergence { command, is_in_state: false, peers, side };
        edit(facts, pod, |report| report.divergence = Some(divergence.clone()));
    }

    fn status(facts: &Facts, previous: &RaftClusterStatus) -> RaftClusterStatus {
        decide(facts, Context { previous, generation: Some(1), now: &Time(Timestamp::UNIX_EPOCH) }).1
    }

    #[test]
    fn the_outvoted_pod_is_named_even_without_its_own_report() {
        let mut facts = healthy(3);
        report(&mut facts, 0, 7, Side::Majority, &[2]);
        report(&mut facts, 1, 9, Side::Undecided, &[2]);
        let found = verdict(&facts).unwrap();
        assert_eq!(found.reason, Reason::MinorityDiverged);
        let expected = "the state machines of orders-0, orders-1, orders-2 differ, first in the result of command 7; a majority disagrees with orders-2:";
        assert!(found.message.starts_with(expected), "{}", found.message);
    }

    #[test]
    fn a_changed_result_degrades_the_cluster_until_it_is_cleared_and_lets_a_fix_roll_out() {
        let mut facts = healthy(3);
        run_replicas(&mut facts, 0, &[Application::Well; 3]);
        for pod in 0..3 {
            edit_machine(&mut facts, pod, |machine| machine.changed_result = "command 7".to_owned());
        }
        assert_eq!(status(&facts, &RaftClusterStatus::default()).phase, Some(Phase::Degraded));
        let Verdict { reason, message, .. } = verdict(&facts).unwrap();
        assert_eq!(reason, Reason::ResultChanged);
        assert!(message.contains("command 7") && message.contains("clear-divergence orders"), "{message}");
        facts.pods.values_mut().take(2).for_each(|pod| pod.outdated = true);
        assert!(matches!(plan(&facts), Decision::Act(Step::RestartPod { .. })));
        edit_machine(&mut facts, 1, |machine| machine.changed_result.clear());
        edit(&mut facts, 1, |report| report.applied = Index(10_001));
        assert_eq!(verdict(&facts), None);
    }

    #[test]
    fn an_arbiter_does_not_hide_a_changed_result() {
        let mut facts = with_arbiter(healthy(2));
        for pod in 0..2 {
            edit_machine(&mut facts, pod, |machine| machine.changed_result = "command 7".to_owned());
        }
        assert_eq!(verdict(&facts).unwrap().reason, Reason::ResultChanged);
    }

    #[test]
    fn a_diverged_cluster_is_degraded_and_not_ready_until_it_heals() {
        let mut facts = healthy(3);
        report(&mut facts, 0, 1, Side::Undecided, &[1, 2]);
        let diverged = status(&facts, &RaftClusterStatus::default());
        let reason = |status: &RaftClusterStatus, kind: &str| {
            let found = status.conditions.iter().find(|found| found.type_ == kind && found.status == "True");
            found.map(|found| found.reason.clone())
        };
        assert_eq!(reason(&diverged, "StateMachineDiverged").as_deref(), Some("NoMajorityAgrees"));
        assert_eq!(["Ready", "Stalled"].map(|kind| reason(&diverged, kind)), [None, None]);
        assert_eq!(diverged.phase, Some(Phase::Degraded));
        assert_eq!(diverged.members[0].message.as_deref(), Some("its state machine diverged at command 1"));
        let healed = status(&healthy(3), &diverged);
        assert_eq!((reason(&healed, "StateMachineDiverged"), healed.phase), (None, Some(Phase::Healthy)));
        assert_eq!(reason(&healed, "Ready").as_deref(), Some("Settled"));
    }
}

//! Tests of scale-downs of clusters with an application.

use super::*;
use crate::decide::fixture::*;
use crate::decide::tests::{act, wait};
use crate::decide::{Decision, Step, are_voters_settled, plan};
use crate::facts::Facts;
use crate::ids::Pool;
use crate::rollout::{Down, Leader};

fn shrinking(from: u8, to: u8, leader: &str) -> Facts {
    with_replicas(led_by(healthy(from), leader), to)
}

/// Takes the plan's steps until it has none, and returns them: `-N` for a member, and `=N` for a number of pods.
fn steps(facts: &mut Facts) -> String {
    let mut taken = Vec::new();
    while let Decision::Act(step) = plan(facts) {
        if let Step::SetPods { pool, to, .. } = step {
            facts.pools[pool].pods_wanted = to;
            facts.pods.retain(|pod, _| pod.pool != pool || pod.ordinal < to);
            taken.push(format!("={to}"));
            continue;
        }
        let Step::Admit { roster, .. } = step else { panic!("{step:?}") };
        let before = facts.report(PodId::main(0)).unwrap().roster.keys();
        let dropped = before.filter(|name| !roster.contains_key(*name));
        taken.push(dropped.map(|name| &name[name.rfind('-').unwrap()..]).collect());
        edit_all(facts, |report| {
            for peer in report.peers.iter().filter(|peer| !roster.contains_key(&peer.name)) {
                report.configuration.voters.remove(&peer.id);
                report.configuration.learners.remove(&peer.id);
            }
            report.roster.clone_from(&roster);
        });
    }
    taken.join(" ")
}

fn kill(facts: &mut Facts, pod: u8, seconds: u64) {
    silence(facts, pod);
    facts.pods.get_mut(&PodId::main(pod)).unwrap().unhealthy_for = Duration::from_secs(seconds);
}

#[test]
fn pods_go_one_at_a_time_with_an_application_and_together_without() {
    assert_eq!(steps(&mut shrinking(5, 3, "orders-0")), "-4 =4 -3 =3");
    assert_eq!(steps(&mut with_replicas(healthy(5), 3)), "-3-4 =3");
    let mut facts = with_learners(healthy(3), 2);
    facts.pools[Pool::Learners].replicas = 0;
    assert_eq!(steps(&mut led_by(facts.clone(), "orders-0")), "-1 =1 -0 =0");
    assert_eq!(steps(&mut facts), "-0-1 =0");
}

#[test]
fn nothing_goes_while_the_leader_is_on_a_pod_that_would() {
    let mut facts = shrinking(5, 3, "orders-3");
    facts.rollout.generation = 7;
    let reason = wait(&facts);
    assert!(reason.needs_a_person() && reason.reason() == "RemovesApplicationLeader");
    assert!(reason.to_string().ends_with("outrigger.dev/allow-disruption=orders-4@7"), "{reason}");
    facts.rollout.disruption_allowed = [PodId::main(4)].into();
    assert_eq!(steps(&mut facts), "-4 =4", "the override covers only the pod that it names");
    let mut facts = led_by(with_learners(healthy(3), 2), "orders-learners-1");
    facts.pools[Pool::Learners].replicas = 1;
    assert!(matches!(wait(&facts), Wait::RemovesApplicationLeader { .. }));
}

#[test]
fn each_step_needs_a_leader_and_the_remaining_pods() {
    type Change = fn(&mut Facts);
    let rows: [(Change, &str); 5] = [
        (|facts| lose_leader(facts, Some(600)), "NoApplicationLeader"),
        (|facts| facts.rollout.leader = Leader::Pending, "NoApplicationLeader"),
        (|facts| only_ready(facts, &[0, 1, 3, 4]), "OtherPodsNotReady"),
        (|facts| facts.rollout.not_available = [PodId::main(2)].into(), "OtherPodsNotReady"),
        (|facts| facts.pods.extend([(PodId::main(5), pod(empty(5)))]), "PodTerminating"),
    ];
    for (change, reason) in rows {
        let mut facts = shrinking(5, 3, "orders-0");
        change(&mut facts);
        assert_eq!(wait(&facts).reason(), reason);
        let mut dropped = with_pods_wanted(shrinking(4, 3, "orders-0"), 5);
        change(&mut dropped);
        assert_eq!(wait(&dropped).reason(), reason, "the roster has shrunk");
    }
    let mut facts = shrinking(5, 3, "orders-0");
    only_ready(&mut facts, &[0, 1, 2]);
    assert_eq!(steps(&mut facts), "-4 =4 -3 =3", "the pods that go need not be ready");
}

#[test]
fn standbys_need_not_be_ready_but_the_active_pod_must_stay() {
    let with_active = |active: &[u8]| {
        let mut facts = shrinking(5, 3, "");
        (facts.rollout.leader, facts.rollout.one_ready_for) = (Leader::Untracked, Duration::from_secs(60));
        facts.rollout.observed_active_standby = Some(true);
        only_ready(&mut facts, active);
        facts
    };
    assert_eq!(steps(&mut with_active(&[0])), "-4 =4 -3 =3");
    assert_eq!(wait(&with_active(&[4])).reason(), "RemovesApplicationLeader");
    assert_eq!(wait(&with_active(&[])).reason(), "NoApplicationLeader");
    let mut unobserved = with_active(&[0]);
    unobserved.rollout.observed_active_standby = None;
    assert!(matches!(act(&unobserved), Step::Admit { .. }), "it is observed during the wait");
}

#[test]
fn an_unhealthy_voter_goes_first_because_the_smaller_quorum_would_need_it() {
    let mut facts = shrinking(5, 3, "orders-0");
    kill(&mut facts, 3, 1);
    assert_eq!(steps(&mut facts), "-3 -4 =4 =3");
}

#[test]
fn dead_voters_leave_the_quorum_without_the_application_but_their_pods_stay() {
    let dead_for = |seconds| {
        let mut facts = shrinking(5, 3, "");
        lose_leader(&mut facts, Some(seconds));
        [3, 4].into_iter().for_each(|pod| kill(&mut facts, pod, seconds));
        (steps(&mut facts), wait(&facts).reason())
    };
    assert_eq!(dead_for(29), (String::new(), "MembersUnwell"));
    assert_eq!(dead_for(30), ("-3-4".to_owned(), "NoApplicationLeader"));
}

#[test]
fn a_waiting_scale_down_delays_no_update_and_no_hibernation() {
    let mut facts = shrinking(5, 3, "orders-4");
    kill(&mut facts, 3, 30);
    assert_eq!(steps(&mut facts), "-3");
    assert_eq!(
        act(&Facts { hibernated: true, ..facts.clone() }),
        Step::SetPods { pool: Pool::Main, from: 5, to: 0 }
    );
    facts.pods.iter_mut().for_each(|(pod, fact)| fact.outdated = pod.ordinal != 3);
    assert_eq!(act(&facts), Step::RestartPod { pod: PodId::main(2) });
    facts.restart_outdated = false;
    assert_eq!(wait(&facts).reason(), "RemovesApplicationLeader");
}

#[test]
fn stopped_learners_that_may_have_led_start_again_before_they_are_removed() {
    let mut facts = with_learners(healthy(3), 2);
    lose_leader(&mut facts, None);
    facts.pools[Pool::Learners] = Default::default();
    facts.pods.retain(|pod, _| pod.votes());
    assert_eq!(steps(&mut facts), "=2");
}

#[test]
fn pods_that_may_have_led_rejoin_while_the_application_has_no_leader() {
    let mut recovered = with_pods_wanted(led_by(healthy(3), "orders-0"), 5);
    recovered.pods.extend([3, 4].map(|ordinal| (PodId::main(ordinal), pod(empty(ordinal)))));
    assert_eq!(act(&recovered), Step::SetPods { pool: Pool::Main, from: 5, to: 4 });
    lose_leader(&mut recovered, Some(0));
    assert!(matches!(act(&recovered), Step::Admit { roster, .. } if roster.len() == 5));
    edit_all(&mut recovered, |report| report.roster = roster(5));
    assert!(matches!(plan(&recovered), Decision::Wait(_)), "they stay in the roster while they join");

    let mut recreated = with_pods_wanted(shrinking(5, 3, ""), 3);
    lose_leader(&mut recreated, None);
    recreated.pods.retain(|pod, _| pod.ordinal < 3);
    seen_by_the_leader(&mut recreated, 4, |seen| seen.last_contact = None);
    assert_eq!(steps(&mut recreated), "=5");
}

#[test]
fn the_plan_is_not_settled_while_a_pvc_that_is_due_may_be_needed() {
    let mut facts = led_by(with_learners(healthy(3), 1), "orders-0");
    facts.rollout.scaled_down_claims = [PodId::main(3)].into();
    assert_eq!(plan(&facts), Decision::Settled);
    lose_leader(&mut facts, Some(600));
    facts.rollout.disruption_allowed = [PodId::main(3)].into();
    assert!(!are_voters_settled(&facts) && wait(&facts).to_string().contains("PVCs of orders-3"));
    facts.rollout.scaled_down_claims.clear();
    assert_eq!(plan(&facts), Decision::Settled);
    facts.rollout.scaled_down_claims = [Pool::Learners.pod(1)].into();
    assert_eq!(wait(&facts).reason(), "NoApplicationLeader");
}

#[test]
fn dead_pods_that_may_lead_get_a_reverted_template_while_the_application_is_down() {
    let mut facts = shrinking(5, 3, "orders-4");
    facts.rollout.leader = Leader::Nobody;
    facts.rollout.no_endpoint_for = Some(Duration::from_secs(70));
    for (pod, fact) in &mut facts.pods {
        (fact.outdated, fact.containers_ready) = (pod.ordinal >= 3, false);
    }
    kill(&mut facts, 3, 70);
    kill(&mut facts, 4, 70);
    assert_eq!(act(&facts), Step::RestartPod { pod: PodId::main(3) });
    facts.rollout.down.insert(PodId::main(0), Down::Crashing);
    assert!(!matches!(plan(&facts), Decision::Act(Step::RestartPod { .. })), "this template may be worse");
}

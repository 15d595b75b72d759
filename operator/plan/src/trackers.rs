//! Trackers across snapshots: how long a pod has been unwell, how long a log has not advanced, and since when the
//! application has had the same leader and pods.

use std::collections::BTreeMap;
use std::time::Duration;

use outrigger_mutants::mutant;

use crate::facts::{Answer, Facts, MemberPhase, Pod};
use crate::ids::{Index, MemberId, PodId};
use crate::rollout::{Leader, STANDBY_READY_FOR};

/// Since when each pod has been unwell.
///
/// The caller passes the time as a duration since a fixed moment, on a monotonic clock.
#[derive(Debug, Default)]
pub struct Unwell(BTreeMap<PodId, Duration>);

impl Unwell {
    /// Records a pod's answer and returns how long the pod has been unwell.
    pub fn note(&mut self, pod: PodId, answer: &Answer, now: Duration) -> Duration {
        let well = match answer {
            Answer::Report(report) => report.phase != MemberPhase::Faulted,
            Answer::Silent(_) => false,
        };
        if well {
            self.0.remove(&pod);
            return Duration::ZERO;
        }
        now.saturating_sub(*self.0.entry(pod).or_insert(now))
    }
}

/// Since when the node of each pod has been lost.
#[derive(Debug, Default)]
pub struct LostNodes(BTreeMap<PodId, Duration>);

impl LostNodes {
    /// Limits how long a pod on a lost node counts as unhealthy to how long its node has been lost.
    ///
    /// An earlier fault of the pod must not shorten the time that its node has to come back.
    pub fn note(&mut self, pods: &mut BTreeMap<PodId, Pod>, now: Duration) {
        self.0.retain(|ordinal, _| pods.get(ordinal).is_some_and(|pod| pod.lost_node.is_some()));
        for (ordinal, pod) in pods.iter_mut().filter(|(_, pod)| pod.lost_node.is_some()) {
            let since = *self.0.entry(*ordinal).or_insert(now);
            pod.unhealthy_for = pod.unhealthy_for.min(now.saturating_sub(since));
        }
    }
}

/// Since when the leader has matched no new entry of each member.
#[derive(Debug, Default)]
pub struct Stuck(BTreeMap<MemberId, (Index, Duration)>);

impl Stuck {
    /// Records each member's matched index, and writes into the facts how long it has not changed although entries are missing.
    pub fn note(&mut self, facts: &mut Facts, now: Duration) {
        let leader = facts.founding.cluster().and_then(|cluster| facts.leader_of(cluster));
        let lagging: BTreeMap<MemberId, Index> = leader
            .into_iter()
            .flat_map(|(_, leader)| &leader.peers)
            .filter_map(|peer| Some((peer.id, peer.progress.filter(|progress| progress.lag > 0)?.matched)))
            .collect();
        // A member that advanced or that lacks no entry starts from zero. A missed response from the leader shows neither.
        self.0.retain(|member, (matched, _)| leader.is_none() || lagging.get(member) == Some(matched));
        for (member, matched) in lagging {
            self.0.entry(member).or_insert_with(|| (matched, now));
        }
        for pod in facts.pods.values_mut() {
            if let Answer::Report(report) = &pod.answer {
                let since = self.0.get(&report.member);
                pod.stuck_for = since.map_or(Duration::ZERO, |(_, since)| now.saturating_sub(*since));
            }
        }
    }
}

/// Since when the application has had the same leader and the same pods.
///
/// A standby can stay ready through a failover or the removal of another standby, but cannot take over until the leader has chosen it.
#[derive(Debug, Default)]
pub struct Topology {
    leader: Leader,
    /// Each pod, and whether its StatefulSet still asks for it.
    pods: Vec<(PodId, bool)>,
    settled_at: Duration,
}

impl Topology {
    /// Counts all pods as only just ready for [`STANDBY_READY_FOR`] after a change of the pods. A new leader doubles that,
    /// because the standbys have to follow it first. `now` is on a monotonic clock.
    pub fn note(&mut self, facts: &mut Facts, now: Duration) {
        let pods: Vec<(PodId, bool)> =
            facts.all_application_pods().map(|(pod, _)| (pod, facts.is_in_set(pod))).collect();
        if self.leader != facts.rollout.leader || self.pods != pods {
            let wait = STANDBY_READY_FOR * if self.leader == facts.rollout.leader { 1 } else { 2 };
            let settled_at = self.settled_at.max(now + wait);
            *self = Self { leader: facts.rollout.leader.clone(), pods, settled_at };
        }
        if now < self.settled_at && !mutant!(ApplicationTopologyIgnored) {
            facts.rollout.just_ready.extend(facts.pods.keys());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::decide::fixture::*;

    #[test]
    fn a_lost_node_has_its_own_time_to_come_back() {
        let mut lost = LostNodes::default();
        let mut facts = healthy(3);
        silence(&mut facts, 2);
        let mut seen = |node: Option<&str>, unhealthy: u64, now: u64| {
            let pod = facts.pods.get_mut(&PodId::main(2)).unwrap();
            (pod.lost_node, pod.unhealthy_for) = (node.map(str::to_owned), Duration::from_secs(unhealthy));
            lost.note(&mut facts.pods, Duration::from_secs(now));
            facts.pods[&PodId::main(2)].unhealthy_for.as_secs()
        };
        assert_eq!(seen(None, 600, 600), 600, "it crashes again and again on a node that is well");
        assert_eq!(seen(Some("node-1"), 601, 601), 0, "and now its node reboots");
        assert_eq!(seen(Some("node-1"), 631, 631), 30);
        assert_eq!(seen(None, 640, 640), 640, "the node is back");
        assert_eq!(seen(Some("node-1"), 650, 650), 0);
    }

    #[test]
    fn a_log_is_stuck_while_it_lacks_entries_and_nothing_new_is_matched() {
        let mut stuck = Stuck::default();
        let mut now = Duration::ZERO;
        let mut seen = |matched: u64, lag: u64| {
            let mut facts = healthy(3);
            seen_by_the_leader(&mut facts, 2, |seen| (seen.matched, seen.lag) = (Index(matched), lag));
            now += Duration::from_secs(1);
            stuck.note(&mut facts, now);
            assert_eq!(facts.pods[&PodId::main(0)].stuck_for, Duration::ZERO);
            facts.pods[&PodId::main(2)].stuck_for.as_secs()
        };
        assert_eq!(seen(7, 1), 0);
        assert_eq!(seen(7, 2), 1);
        assert_eq!(seen(7, 3), 2);
        assert_eq!(seen(8, 3), 0, "it advances");
        assert_eq!(seen(8, 3), 1);
        assert_eq!(seen(11, 0), 0, "it has everything");
        assert_eq!(seen(11, 5), 0, "what was before it does not count");
    }

    #[test]
    fn a_log_stays_stuck_when_the_leader_misses_a_request() {
        let mut stuck = Stuck::default();
        let mut facts = healthy(3);
        seen_by_the_leader(&mut facts, 2, |seen| seen.lag = 1);
        stuck.note(&mut facts, Duration::ZERO);
        let mut without_leader = facts.clone();
        silence(&mut without_leader, 1);
        stuck.note(&mut without_leader, Duration::from_secs(5));
        stuck.note(&mut facts, Duration::from_secs(6));
        assert_eq!(facts.pods[&PodId::main(2)].stuck_for, Duration::from_secs(6));
    }
}

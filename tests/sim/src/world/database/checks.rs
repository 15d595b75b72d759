//! Judges the operator's steps by the database's true state, which the operator does not see.
//!
//! The operator is not blamed for a step just after a crash, a switchover or the start of a fault, which it cannot have noticed. Nor is it with fewer than three
//! voters, where every restart takes the quorum.

use std::collections::BTreeSet;

use outrigger_plan::decide::Decision;
use outrigger_plan::facts::{Facts, Roster};
use outrigger_plan::ids::{PodId, Pool, quorum};
use outrigger_plan::outage::has_lost_leader;
use outrigger_plan::standing::STUCK_AFTER;

use super::Spec;
use super::patroni::{PODS, Role};
use crate::schedule::Target;
use crate::world::{SECOND, Time, World};

const KEEPS_WRITES: &str = "the database keeps its acknowledged writes";
const KEEPS_LEADER: &str = "no step leaves the database without a leader";
const KEEPS_QUORUM: &str = "no step takes the quorum that a fault has left";
const KEEPS_ARBITER: &str = "the arbiter stays while a scale-down waits for the database";
const ONE_FAILOVER: &str = "a rollout causes at most one failover";
const STOPS_AT_STANDBY: &str = "a broken template stops at a standby";
const ONE_AT_A_TIME: &str = "a scale-down removes one pod at a time";
const WHILE_SERVING: &str = "pods and volumes go only while the remaining pods serve";
const TRUE_PHASE: &str = "the phase is not Healthy while the database has long been down";

/// The time in which a change reaches the operator's step: a probe, a reconcile and a request.
const NOTICED_WITHIN: Time = 2 * SECOND;
/// The same for a member that runs but acknowledges nothing, which first has to miss entries for [`STUCK_AFTER`].
const DISABLED_NOTICED_WITHIN: Time = STUCK_AFTER.as_secs() * SECOND + NOTICED_WITHIN + SECOND;
/// The leader key's TTL and a promotion. No failover is in progress after that.
const FAILS_OVER_WITHIN: Time = 40 * SECOND;
/// The phase must tell an outage of this length. The operator may be down for a part of it.
const LONG: Time = 45 * SECOND;

/// What the checks remember.
#[derive(Debug, Default)]
pub(super) struct History {
    disturbed_at: Time,
    /// When a primary last ran or the cluster last hibernated.
    served_at: Time,
    /// When the database last had no primary.
    down_at: Time,
    /// The same as `served_at`, but a primary counts only once the operator must have seen it.
    stable_at: Time,
    /// The last primary that a fault of its member had kept unready for longer than a failover takes, and when.
    ///
    /// It still renews the leader key, so only its restart lets a standby take over.
    stranded: Option<(u8, Time)>,
    /// How often the operator has stopped a primary for the current template, and for the current storage class.
    failovers: [u32; 2],
    /// The numbers of voters and learners, and `spec.hibernated`, as the operator last read them.
    sizes: (u8, u8),
    is_hibernating: bool,
    /// The pods that the last roster lacked.
    dropped: BTreeSet<u8>,
}

/// Why the operator restarts a pod.
#[derive(Clone, Copy, Debug)]
pub(in crate::world) enum Restart {
    Template,
    StorageClass,
}

impl History {
    pub(super) fn disturb(&mut self, now: Time) {
        self.disturbed_at = now;
    }

    pub(super) fn follow_spec(&mut self, before: Spec, after: Spec, facts: &Facts) {
        let sizes = (facts.pools[Pool::Main].replicas, facts.pools[Pool::Learners].replicas);
        let [for_template, for_class] = &mut self.failovers;
        if before.template != after.template {
            *for_template = 0;
        }
        // A scale-up may bring back a volume of the other class, which starts another move.
        if before.has_second_class != after.has_second_class || sizes != self.sizes {
            *for_class = 0;
        }
        (self.sizes, self.is_hibernating) = (sizes, facts.hibernated);
    }
}

impl World {
    pub(super) fn follow_history(&mut self, has_quorum: bool) {
        let (now, is_stopped) = (self.now, self.database.pods.is_empty());
        let is_served = self.has_ready_primary();
        let fails_probe = |pod: &u8| self.is_disabled(*pod) && !self.database.requests.is_ready(*pod);
        let disabled_primary = self.database.patroni.primary().filter(fails_probe);
        let (patroni, history) = (&self.database.patroni, &mut self.database.history);
        if !has_quorum {
            history.disturbed_at = now;
        }
        if is_served || is_stopped {
            history.served_at = now;
        } else {
            history.down_at = now;
        }
        if let Some(pod) = disabled_primary.filter(|_| history.served_at + FAILS_OVER_WITHIN < now) {
            history.stranded = Some((pod, now));
        }
        if is_stopped || history.down_at + 10 * SECOND < now {
            history.stable_at = now;
        }
        if !(0..PODS).any(|pod| patroni.node(pod).writes.unwrap_or(0) >= patroni.acknowledged) {
            self.blame(KEEPS_WRITES, "no volume has them all".to_owned());
        }
    }

    /// Restarts the database's side of a pod for the operator.
    pub(in crate::world) fn restart_database(&mut self, pod: u8, why: Restart) {
        if !self.database.pods.contains_key(&pod) {
            return;
        }
        let (could_lead, was_primary) = (self.can_lead(), self.database.patroni.primary() == Some(pod));
        if self.is_accountable() && self.status_of(pod).is_some() && !self.is_disabled(pod) {
            self.check_quorum(&[pod], &[]);
        }
        let is_in_place = match why {
            Restart::Template => self.database.update(pod, self.now),
            Restart::StorageClass => {
                self.database.recreate(pod, self.now);
                false
            }
        };
        self.coverage.note(if is_in_place { "sidecar updated in place" } else { "database restarted" });
        if !self.is_accountable() {
            return;
        }
        if self.is_impaired() {
            self.coverage.note("restart judged during a fault");
        }
        let is_stranded =
            |(primary, at): (u8, Time)| primary == pod && self.now <= at + DISABLED_NOTICED_WITHIN;
        let was_primary = was_primary && !self.database.history.stranded.is_some_and(is_stranded);
        if was_primary && self.database.applied.template.is_broken() {
            self.blame(STOPS_AT_STANDBY, format!("the primary, pod {pod}, gets it"));
        }
        let is_expected = self.now < self.database.history.stable_at + FAILS_OVER_WITHIN;
        if could_lead && is_expected && !self.can_lead() {
            self.blame(KEEPS_LEADER, format!("pod {pod} restarts, and no other can be promoted"));
        }
        if was_primary && !is_in_place {
            self.coverage.note("primary restarted by the operator");
            let [for_template, for_class] = &mut self.database.history.failovers;
            let count = if matches!(why, Restart::Template) { for_template } else { for_class };
            *count += 1;
            if *count > 1 {
                self.blame(
                    ONE_FAILOVER,
                    format!("pod {pod} is the second primary that restarts for the {why:?}"),
                );
            }
        }
    }

    /// Checks a roster that the operator is about to write. A member that it lacks stops serving its database.
    pub(in crate::world) fn check_roster(&mut self, roster: &Roster) {
        let dropped: BTreeSet<u8> = self
            .database
            .pods
            .keys()
            .copied()
            .filter(|pod| !roster.contains_key(&self.name_of(*pod)))
            .collect();
        let before = std::mem::replace(&mut self.database.history.dropped, dropped.clone());
        let pods: Vec<u8> = dropped.difference(&before).copied().collect();
        if !pods.is_empty() && self.is_accountable() {
            self.check_quorum(&[], &Vec::from_iter(dropped));
        }
        // Dropping members that are down repairs the quorum.
        if pods.iter().all(|pod| self.database.patroni.node(*pod).has_store) {
            self.check_removal(&pods);
        }
    }

    /// Checks that a pool's StatefulSet may shrink to `count` pods.
    pub(in crate::world) fn check_size(&mut self, pool: Pool, count: u8) {
        let leaves = |pod: &u8| self.id_of(*pod).pool == pool && self.id_of(*pod).ordinal >= count;
        let pods: Vec<u8> = self.database.pods.keys().copied().filter(leaves).collect();
        if pods.is_empty() || pool == Pool::Arbiter || (count == 0 && self.database.history.is_hibernating) {
            return;
        }
        self.coverage.note("database pod removed");
        let going: Vec<u8> = self
            .database
            .terminating
            .keys()
            .chain(&pods)
            .copied()
            .filter(|pod| !self.is_arbiter(*pod))
            .collect();
        if going.len() > 1 {
            self.blame(ONE_AT_A_TIME, format!("the pods {going:?} go together"));
        }
        self.check_removal(&pods);
    }

    /// Checks that a quorum is left without the members that a fault has disabled.
    fn check_quorum(&mut self, restarted: &[u8], removed: &[u8]) {
        let Some(leader) = self.find_target(Target::RaftLeader).and_then(|pod| self.status_of(pod)) else {
            return;
        };
        let votes =
            |pod: &u8| leader.members.iter().any(|it| it.voter && it.route.name == self.name_of(*pod));
        let is_disabled = |pod: &u8| {
            let since = self.database.faults.disabled.get(pod);
            self.is_disabled(*pod) && since.is_some_and(|since| since + DISABLED_NOTICED_WITHIN < self.now)
        };
        let has_quorum = |restarted: &[u8], removed: &[u8]| {
            let voters = (0..PODS).filter(votes).filter(|pod| !removed.contains(pod));
            let working = voters.clone().filter(|pod| !is_disabled(pod) && !restarted.contains(pod));
            working.count() >= quorum(voters.count())
        };
        if has_quorum(&[], &[]) && !has_quorum(restarted, removed) {
            let disabled: Vec<u8> = (0..PODS).filter(is_disabled).collect();
            let what =
                format!("restarted: {restarted:?}, removed: {removed:?}, disabled by a fault: {disabled:?}");
            self.blame(KEEPS_QUORUM, what);
        }
    }

    fn check_removal(&mut self, pods: &[u8]) {
        let Some(pod) = pods.first().filter(|_| self.is_accountable()) else { return };
        if pods.iter().all(|pod| self.is_arbiter(*pod)) {
            let is_surplus = |pod: &PodId| pod.votes() && pod.ordinal >= self.database.history.sizes.0;
            if let Some(primary) =
                self.database.patroni.primary().map(|pod| self.id_of(pod)).filter(is_surplus)
            {
                self.blame(KEEPS_ARBITER, format!("pod {primary} stays, because it is the primary"));
            }
            return;
        }
        if self.is_impaired() {
            self.coverage.note("removal judged during a fault");
        }
        if let Some(primary) = self.database.patroni.primary().filter(|primary| pods.contains(primary)) {
            self.blame(KEEPS_LEADER, format!("the primary, pod {primary}, is cut off"));
        }
        self.check_remaining(format!("pod {pod} is removed"));
    }

    pub(super) fn check_deletion(&mut self, pod: u8) {
        self.coverage.note("database volume deleted");
        if self.is_accountable() {
            self.check_remaining(format!("the volume of pod {pod} is deleted"));
        }
    }

    fn check_remaining(&mut self, step: String) {
        let (patroni, history) = (&self.database.patroni, &self.database.history);
        let is_down = |pod: &u8| patroni.node(*pod).role == Role::Stopped;
        if history.served_at + NOTICED_WITHIN < self.now {
            self.blame(WHILE_SERVING, format!("{step} while no primary serves"));
        } else if let Some(pod) =
            Pool::Main.pods(history.sizes.0).map(|pod| self.number_of(pod)).find(is_down)
        {
            self.blame(WHILE_SERVING, format!("{step} while the database of pod {pod} is down"));
        }
    }

    /// The operator's phase is `Healthy` only if the leader is not lost, whatever the decision.
    pub(super) fn check_phase(&mut self, facts: &Facts, decision: &Decision) {
        let seconds = (self.now - self.database.history.served_at) / SECOND;
        if *decision == Decision::Settled
            && self.database.patroni.acknowledged > 20
            && seconds * SECOND >= LONG
        {
            self.coverage.note("settled during a long outage of the database");
            if !has_lost_leader(facts) {
                self.blame(TRUE_PHASE, format!("no primary has served for {seconds} s"));
            }
        }
    }

    /// What a healed cluster's database still lacks.
    pub(in crate::world) fn unsettled_database(&self) -> Option<String> {
        let database = &self.database;
        let is_lagging = |pod: &&u8| {
            database
                .patroni
                .node(**pod)
                .writes
                .is_none_or(|writes| writes + 1 < database.patroni.acknowledged)
        };
        let unready = database.pods.iter().find(|(pod, there)| {
            !there.is_ready
                || there.template != database.template_of(**pod, database.spec)
                || (!self.is_arbiter(**pod) && is_lagging(pod))
        });
        let missing = match unready {
            Some((pod, _)) => format!("the database of pod {pod} is not ready and up to date"),
            None if self.schedule.database && database.patroni.primary().is_none() => {
                "the database has no primary".to_owned()
            }
            None => return None,
        };
        Some(format!("{missing}: {:?}", database.patroni))
    }

    fn can_lead(&self) -> bool {
        // Patroni retries through an election of raft, and a primary through the restart of its sidecar.
        let recently = self.now.saturating_sub(NOTICED_WITHIN);
        // The operator may see a member return from a fault before the next write through it completes.
        let since = |pod| if self.is_impaired() && self.is_connected(pod) { 0 } else { recently };
        self.has_ready_primary() || (0..PODS).any(|pod| self.database.patroni.can_lead(pod, since(pod)))
    }

    fn has_ready_primary(&self) -> bool {
        let primary = self.database.patroni.primary().and_then(|pod| self.database.pods.get(&pod));
        primary.is_some_and(|pod| pod.is_ready)
    }

    fn is_accountable(&self) -> bool {
        let newest = self.known.formed.and_then(|cluster| self.known.configurations.get(&cluster));
        let has_three = newest.is_some_and(|(_, configuration)| configuration.voters.len() >= 3);
        has_three
            && self.database.patroni.acknowledged > 0
            && self.database.history.disturbed_at + NOTICED_WITHIN < self.now
    }

    fn blame(&mut self, rule: &str, what: String) {
        let patroni = &self.database.patroni;
        let (primary, standby) = (patroni.last_promoted(), patroni.synchronous_standby());
        self.broken(rule, format!("{what}; promoted last: {primary:?}, synchronous standby: {standby:?}"));
    }
}

//! What the operator reads about the database's pods, and what it writes apart from the plan's steps.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use outrigger_plan::decide::{Decision, are_voters_settled};
use outrigger_plan::facts::{Answer, Facts, Pod};
use outrigger_plan::ids::Pool;
use outrigger_plan::rollout::{Down, Leader, STANDBY_READY_FOR};

use super::patroni::{PODS, Role};
use crate::world::{Time, World};

/// What the API server stores between reconciles.
#[derive(Debug, Default)]
pub(super) struct Status {
    had_leader: bool,
    no_endpoint_since: Option<Time>,
    /// The pods whose database volume is marked for deletion.
    scaled_down: BTreeSet<u8>,
    /// By the number of a sidecar's volume, whether it has the second storage class.
    classes: BTreeMap<u64, bool>,
}

impl World {
    /// Adds the database to the facts. `is_first`: the operator has just started, and no member has reported the leader yet.
    pub(in crate::world) fn add_database(&mut self, facts: &mut Facts, is_first: bool) {
        facts.hibernated = self.now < self.database.hibernated_until;
        facts.rollout.spec_pending = self.database.spec != self.database.applied;
        self.add_pods(facts);
        let leader = self.database.patroni.leader_key();
        let is_ready = leader.and_then(|pod| self.database.pods.get(&pod)).is_some_and(|pod| pod.is_ready);
        facts.rollout.leader = match leader {
            _ if is_first => Leader::Pending,
            Some(pod) => Leader::Pod { name: self.name_of(pod), is_ready },
            None => Leader::Nobody,
        };
        let status = &mut self.database.status;
        status.had_leader |= is_ready;
        let since = status.no_endpoint_since.filter(|_| !facts.is_stopped()).unwrap_or(self.now);
        status.no_endpoint_since = (status.had_leader && !is_ready).then_some(since);
        facts.rollout.no_endpoint_for =
            status.no_endpoint_since.map(|since| Duration::from_micros(self.now - since));
    }

    fn add_pods(&mut self, set: &mut Facts) {
        // All pods of a database are ready together, which the operator soon observes.
        set.rollout.observed_active_standby = Some(false);
        [Pool::Main, Pool::Learners].into_iter().for_each(|pool| set.pools[pool].has_application = true);
        for pod in 0..PODS {
            let (ordinal, volume) = (self.id_of(pod), self.disk_number(pod));
            let is_stopping = self.process(pod).is_some_and(|process| process.is_stopping);
            let fails_probe = self.is_impaired() && !self.database.requests.is_ready(pod);
            let shortage = self.is_impaired().then(|| self.status_of(pod)).flatten().map(|it| it.shortage);
            let database = &mut self.database;
            set.rollout
                .scaled_down_claims
                .extend(database.status.scaled_down.contains(&pod).then_some(ordinal));
            if database.terminating.contains_key(&pod) {
                set.pods.insert(ordinal, terminating());
                set.rollout.down.insert(ordinal, Down::Starting);
            }
            let Some((there, fact)) = database.pods.get(&pod).zip(set.pods.get_mut(&ordinal)) else {
                continue;
            };
            fact.outdated = there.template != database.template_of(pod, database.applied) && !is_stopping;
            fact.serves &= !fails_probe;
            if let (Answer::Report(report), Some(shortage)) = (&mut fact.answer, shortage) {
                report.disk_full = shortage.disk;
                report
                    .writes_refused
                    .extend(shortage.log.then_some("the disk and the log's reserve are full"));
            }
            fact.containers_ready =
                if ordinal.is_arbiter() { fact.serves } else { database.patroni.is_ready(pod, self.now) };
            if !there.is_ready || Duration::from_micros(self.now - there.changed_at) < STANDBY_READY_FOR {
                set.rollout.just_ready.insert(ordinal);
            }
            // Half of the broken images run and never become ready.
            let image = there.template.database;
            let hangs = image.is_broken
                && (image.version / 1_000).is_multiple_of(2)
                && there.database_starts_at <= self.now;
            if database.patroni.node(pod).role == Role::Stopped && !hangs && !ordinal.is_arbiter() {
                let has_run = there.ran_at > 0 || image.is_broken;
                set.rollout.down.insert(ordinal, if has_run { Down::Crashing } else { Down::Starting });
            }
            let class = database.applied.has_second_class;
            if *database.status.classes.entry(volume).or_insert(class) != class {
                set.volumes.other_class.insert(ordinal);
            }
        }
    }

    /// Does what a reconcile does between its decision and its step: it applies the spec, and marks and deletes the database's volumes.
    pub(in crate::world) fn reconcile_database(&mut self, facts: &Facts, decision: &Decision) {
        self.check_phase(facts, decision);
        let database = &mut self.database;
        let before = std::mem::replace(&mut database.applied, database.spec);
        database.history.follow_spec(before, database.spec, facts);
        let are_voters_settled = are_voters_settled(facts);
        for pod in 0..PODS {
            let id = self.id_of(pod);
            let is_settled = *decision == Decision::Settled || (id.votes() && are_voters_settled);
            let marks = &mut self.database.status.scaled_down;
            if facts.is_wanted(id) || id.is_arbiter() || !self.database.deletes_volumes {
                marks.remove(&pod);
            } else if facts.pods.contains_key(&id) {
                marks.insert(pod);
            } else if is_settled && marks.remove(&pod) {
                self.database.patroni.change(pod, |node| node.writes = None);
                self.check_deletion(pod);
            }
        }
    }
}

fn terminating() -> Pod {
    Pod {
        answer: Answer::Silent("the pod is being deleted".to_owned()),
        outdated: false,
        unhealthy_for: Duration::ZERO,
        stuck_for: Duration::ZERO,
        serves: false,
        containers_ready: false,
        lost_node: None,
    }
}

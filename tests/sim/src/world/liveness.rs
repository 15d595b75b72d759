//! What must hold when all faults have ended: the cluster serves, settles as its spec says and agrees, and its history is
//! linearizable.
//!
//! Answers alone prove little: a cluster that refuses every write answers, and so does one with a member that never catches up.
//! So first some writes and reads must succeed. Then the operator must come to rest over the members that the spec asks for. A
//! `lasting` fault follows. After it no call may fail, and at the end all members hold the same.

use std::collections::HashMap;

use outrigger_core::status::{Shortage, Stall};
use outrigger_core::types::Index;
use outrigger_plan::decide::Decision;
use outrigger_plan::founding::Founding;
use outrigger_storage::identity::Fault;

use super::observe::digest_of_state;
use super::process::{Life, Running};
use super::{ELECTION_TICKS, MS, SECOND, Time, World, learners};
use crate::history::{KeyId, Stored};
use crate::linearizability::{self, DEFAULT_BUDGET_STEPS, acknowledged, once};

/// Time for what was under way when the faults ended: a slow operator's step, a pod's start.
const GRACE: Time = 10 * SECOND;
/// A healed cluster serves within this time.
const SERVES_WITHIN: Time = 30 * SECOND;
/// A healed cluster is as its spec says within this time: volumes are replaced, members added one by one, pods rolled.
const SETTLES_WITHIN: Time = 300 * SECOND;
/// The time between two checks.
const LOOK_EVERY: Time = 500 * MS;
/// Watching clients have everything within this time after the last write.
const TOLD_WITHIN: Time = 10 * SECOND;
/// How many writes, and how many reads, have to succeed.
const ANSWERS: u64 = 10;

impl World {
    /// Checks that the healed cluster serves, settles, answers every call, and agrees on its state.
    pub(super) fn check_liveness(&mut self) {
        let committed = self.known.formed.map_or(Index(0), |cluster| self.committed(cluster).0);
        self.run_until(self.now + GRACE);
        if self.schedule.database {
            // The members may be hibernating, or have a broken image that the operator has yet to revert.
            self.wait_until_settled(committed);
        }
        self.clients.hurry(&self.operator.pods());
        self.watchers.calm();
        self.wait_for_answers("a healed cluster serves", &[]);
        self.cure_lost_key();
        self.wait_until_settled(committed);
        self.check_repairs();
        if self.check_lasting_fault() {
            self.run_until(self.now + GRACE);
            self.wait_until_settled(committed);
        }
        if self.check_learners() {
            self.run_until(self.now + GRACE);
            self.wait_until_settled(committed);
        }
        self.clients.expect_answers(self.now);
        self.watchers.expect_progress(self.now);
        self.wait_for_answers("a settled cluster answers every call", &self.operator.pods());
        self.clients.stop();
        self.check_locks();
        self.check_leases();
        self.check_apps();
        self.run_until(self.now + GRACE);
        self.check_states();
        self.check_watchers();
        self.check_value_files();
        self.check_idle_repairs();
    }

    /// Waits until every watching client was told that it has everything.
    fn check_watchers(&mut self) {
        let running = self.pods.iter().filter_map(|pod| pod.process.as_ref()?.running());
        let newest = running.map(|running| running.view.revision()).max().unwrap_or_default();
        let end = self.now + TOLD_WITHIN;
        while self.violation.is_none() && !self.has_told_all(newest) {
            if self.now >= end {
                let what =
                    format!("not all were told within {} s that they have {newest}", TOLD_WITHIN / SECOND);
                self.broken("watching clients have everything", what);
            }
            self.run_until(self.now + LOOK_EVERY);
        }
    }

    /// Waits for enough answers, and for one through each of these pods.
    fn wait_for_answers(&mut self, rule: &str, pods: &[u8]) {
        let end = self.now + SERVES_WITHIN;
        while self.violation.is_none() && self.now < end {
            self.run_until(self.now + LOOK_EVERY);
            let answered = &self.clients.answered;
            let through_all = pods.iter().all(|pod| answered.through.contains(pod));
            if answered.written >= ANSWERS && answered.read >= ANSWERS && through_all {
                return;
            }
        }
        let answered = &self.clients.answered;
        let what = format!(
            "{} writes and {} reads went through, by pods {:?}, in {} s, {ANSWERS} of each are due; {}",
            answered.written,
            answered.read,
            answered.through,
            SERVES_WITHIN / SECOND,
            self.all_shown()
        );
        self.broken(rule, what);
    }

    fn wait_until_settled(&mut self, committed: Index) {
        let end = self.now + SETTLES_WITHIN;
        let mut missing = None;
        while self.violation.is_none() && self.now < end {
            self.run_until(self.now + LOOK_EVERY);
            missing = self.unsettled(committed);
            if missing.is_none() {
                return;
            }
        }
        let what = format!(
            "{} s after all was healed {}; {}",
            SETTLES_WITHIN / SECOND,
            missing.unwrap_or_default(),
            self.all_shown()
        );
        self.broken("a healed cluster settles", what);
    }

    /// The first thing found that is not yet as the spec says.
    fn unsettled(&self, committed: Index) -> Option<String> {
        if !matches!(self.operator.register, Founding::Latched(_)) {
            return Some(format!("the register says {:?}", self.operator.register));
        }
        if self.operator.last != Some(Decision::Settled) {
            return Some("the operator is not at rest".to_owned());
        }
        if let Some(missing) = self.unsettled_database() {
            return Some(missing);
        }
        let pods = self.operator.pods();
        for pod in 0..self.pods.len() as u8 {
            if self.pod(pod).is_some_and(|pod| pod.wanted) != pods.contains(&pod) {
                return Some(format!("orders-{pod} is not as asked for"));
            }
        }
        if let Some(pod) = pods.iter().find(|pod| self.process(**pod).is_some_and(|it| it.is_stopping)) {
            return Some(format!("orders-{pod} is being stopped"));
        }
        pods.into_iter().find_map(|pod| match self.process(pod).and_then(|process| process.running()) {
            Some(running) => {
                self.unlike_the_spec(pod, running, committed).map(|what| format!("orders-{pod} {what}"))
            }
            None => Some(format!("orders-{pod} is no member")),
        })
    }

    fn unlike_the_spec(&self, pod: u8, running: &Running, committed: Index) -> Option<&'static str> {
        let status = running.node().status();
        match () {
            () if status.conf_state.is_joint() => Some("is in a joint configuration"),
            () if status.conf_state.voters.len() != self.operator.voters().len() => {
                Some("knows another number of voters")
            }
            () if learners::permanent(&status).len() != usize::from(self.operator.learners) => {
                Some("knows another number of learners")
            }
            () if status.conf_state.voters.contains(&status.member)
                != self.learner_ordinal(pod).is_none() =>
            {
                Some("has another role than its pod")
            }
            () if status.leader == Some(status.member) && self.is_arbiter(pod) => {
                Some("is an arbiter, and leads")
            }
            () if status.leader.is_none() => Some("knows no leader"),
            () if running.view_index < committed => Some("has not caught up"),
            () if status.stall != Stall::default() => Some("is stalled"),
            () if status.level < self.versions.due() => Some("has a lower feature level than all understand"),
            () if [status.shortage, running.shortage] != [Shortage::default(); 2] => {
                Some("is short of space")
            }
            () => None,
        }
    }

    /// Checks that all members have applied the same and hold the same, now that no client calls.
    fn check_states(&mut self) {
        if self.violation.is_some() {
            return;
        }
        let states: Vec<_> = self
            .operator
            .pods()
            .into_iter()
            .filter_map(|pod| Some((pod, self.process(pod)?.running()?)))
            .map(|(pod, running)| (pod, running.view_index, digest_of_state(running)))
            .collect();
        let is_one = states
            .windows(2)
            .all(|two| matches!(two, [(_, at, is), (_, other_at, other)] if at == other_at && is == other));
        if !is_one || states.len() != self.operator.pods().len() {
            let what =
                format!("pods, what they have applied, and what they hold: {states:?}; {}", self.all_shown());
            self.broken("a settled cluster agrees", what);
        }
    }

    pub(super) fn all_shown(&self) -> String {
        let lives: Vec<String> = (0..self.pods.len() as u8).map(|pod| self.shown(pod)).collect();
        format!("the operator: {:?}; {}", self.operator.last, lives.join("; "))
    }

    fn shown(&self, pod: u8) -> String {
        if let Some((_, Fault { text: fault, .. })) = self.pod(pod).and_then(|pod| pod.unreadable.as_ref()) {
            return format!("orders-{pod} cannot read its disk: {fault}");
        }
        let Some(process) = self.process(pod) else { return format!("orders-{pod} is down") };
        match &process.life {
            Life::Opening => format!("orders-{pod} opens its disk"),
            Life::Empty { joining } => format!("orders-{pod} is empty, joining {joining:?}"),
            Life::Faulted { fault } => format!("orders-{pod} is faulted: {fault:?}"),
            Life::Member(running) => {
                let status = running.node().status();
                format!(
                    "orders-{pod} is {:016x}, {:?} in term {}, leader {:?}, commit {}, applied {}, voters {:?}, joint {}, {:?}, leaderless {} of {ELECTION_TICKS}",
                    status.member.0,
                    status.role,
                    status.term,
                    status.leader,
                    status.commit,
                    running.view_index,
                    status.conf_state.voters,
                    status.conf_state.is_joint(),
                    status.shortage,
                    status.leaderless_ticks
                )
            }
        }
    }

    /// Checks that the history is linearizable, that each write happened once, and that no acknowledged write is lost.
    pub(super) fn judge(&mut self) {
        if self.violation.is_some() {
            return;
        }
        if let Err(violation) = linearizability::check(&self.clients.history, DEFAULT_BUDGET_STEPS) {
            self.broken("the history is linearizable", violation.to_string());
            return;
        }
        if let Err(twice) = once::check(&self.clients.history) {
            self.broken("a write happens once, where it was said to", twice.to_string());
            return;
        }
        // The member that has applied the most must have every acknowledged write, or a later one in its place.
        let nodes =
            self.pods.iter().filter_map(|pod| pod.process.as_ref()).filter_map(|process| process.running());
        let Some(newest) = nodes.max_by_key(|running| running.view_index) else { return };
        let final_state: HashMap<KeyId, Stored> =
            newest.values.inspect(|| super::calls::stored(&newest.view).collect());
        if let Err(lost) = acknowledged::check(&self.clients.history, &final_state) {
            self.broken("every acknowledged write is there", lost.to_string());
        }
    }
}

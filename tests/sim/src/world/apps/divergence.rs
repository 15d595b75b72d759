//! Members compare their replicas with the production detector. They must find a replica that differs, and report nothing else.
//!
//! Comparisons bypass the simulated network, but a response is processed only at the member's next step, so restarts and loads overtake it.

use std::collections::BTreeMap;
use std::ops::Range;

use outrigger_shell::app::divergence::{ClusterView, Detector, Request, Response, Subject};

use crate::random::Random;
use crate::world::{MS, SECOND, Time, World};

const PURPOSE: u64 = 0xd1fe;
/// Replicas give a state digest after each multiple of this.
const STATE_EVERY: u64 = 16;
const REPORTED_WITHIN: Time = 10 * SECOND;

/// The members' detectors, and the replica that differs in some runs.
#[derive(Debug)]
pub(super) struct Comparisons {
    random: Random,
    odd: Option<OddReplica>,
    members: BTreeMap<u8, Member>,
}

/// A replica that differs from all others after command `after`, also when it is restarted.
#[derive(Clone, Copy, Debug)]
struct OddReplica {
    pod: u8,
    after: u64,
    subject: Subject,
}

/// What one process knows.
#[derive(Debug)]
struct Member {
    incarnation: u32,
    name: String,
    detector: Detector,
    next_poll: Time,
    in_flight: Vec<(String, Request, Response)>,
    /// The latest commands that its replica has answered without a gap.
    answered: Range<u64>,
}

impl Comparisons {
    pub(super) fn new(seed: u64) -> Self {
        let mut random = Random::new(seed, PURPOSE);
        let odd = random.chance(400).then(|| OddReplica {
            pod: random.below(3) as u8,
            after: random.within(0, 100),
            subject: if random.chance(500) { Subject::Result } else { Subject::State },
        });
        Self { random, odd, members: BTreeMap::new() }
    }

    pub(super) fn connected(&mut self, pod: u8, position: u64) {
        if let Some(member) = self.members.get_mut(&pod) {
            member.detector.connected(position);
            member.answered = 0..0;
        }
    }

    pub(super) fn loading(&mut self, pod: u8, number: u64) {
        if let Some(member) = self.members.get_mut(&pod) {
            member.detector.loading(number);
        }
    }

    /// Records an answer; `command` is 0 for a saved state. Returns true if the detector says that a replay differs.
    pub(super) fn answered(&mut self, pod: u8, number: u64, command: u64) -> bool {
        let Some(member) = self.members.get_mut(&pod) else { return false };
        if command == 0 {
            member.answered = 0..0;
            return member.detector.answered(number, &[]);
        }
        let odd = self.odd.filter(|odd| odd.pod == pod && number > odd.after).map(|odd| odd.subject);
        let bytes = |subject| (command + u64::from(odd == Some(subject))).to_le_bytes();
        let differs = member.detector.answered(number, &bytes(Subject::Result));
        if number.is_multiple_of(STATE_EVERY) {
            member.detector.state_digest(number, &bytes(Subject::State));
        }
        let start = if member.answered.end == number { member.answered.start } else { number };
        member.answered = start..number + 1;
        differs
    }

    pub(super) fn may_save(&self, pod: u8) -> bool {
        self.members.get(&pod).is_none_or(|member| member.detector.may_save())
    }

    /// What is wrong with the member's report, if anything.
    fn false_alarm(&self, pod: u8, member: &Member) -> Option<String> {
        let report = member.detector.report()?;
        let is_true = self.odd.is_some_and(|odd| {
            let cluster = member.detector.cluster();
            let is_only_voter_odd = !cluster.is_voter && cluster.peers.len() == 1;
            let blames_odd = report.peers.keys().all(|peer| *peer == format!("orders-{}", odd.pod))
                && (!member.detector.is_outvoted() || is_only_voter_odd);
            report.first.number > odd.after
                && report.first.subject == odd.subject
                && (pod == odd.pod || blames_odd)
        });
        (!is_true).then(|| format!("{}: {report}; the odd replica is {:?}", member.name, self.odd))
    }
}

impl World {
    /// Processes the responses that a member has received, and polls the voters once a second.
    pub(super) fn compare_replicas(&mut self, pod: u8, incarnation: u32) {
        let known =
            self.apps.comparisons.members.remove(&pod).filter(|member| member.incarnation == incarnation);
        let mut member = known.unwrap_or_else(|| Member {
            incarnation,
            name: String::new(),
            detector: Detector::new(self.apps.comparisons.random.id()),
            next_poll: 0,
            in_flight: Vec::new(),
            answered: 0..0,
        });
        for (peer, request, response) in std::mem::take(&mut member.in_flight) {
            if member.detector.compare(&peer, &request, &response) {
                member.next_poll = 0;
            }
        }
        if self.now >= member.next_poll {
            member.next_poll = self.now + SECOND;
            self.poll_voters(pod, &mut member);
        }
        if member.detector.is_outvoted() {
            self.coverage.note("replica was outvoted");
        }
        if let Some(what) = self.apps.comparisons.false_alarm(pod, &member) {
            self.broken("only replicas that differ are reported", what);
        }
        self.apps.comparisons.members.insert(pod, member);
    }

    fn poll_voters(&self, pod: u8, member: &mut Member) {
        let Some(running) = self.process(pod).and_then(|process| process.running()) else { return };
        let status = running.node().status();
        let Some(own) = status.members.iter().find(|known| known.route.id == status.member) else { return };
        member.name.clone_from(&own.route.name);
        member.detector.set_cluster(ClusterView::of(&status, running.view.app_log()));
        for (_, peer) in self.live_members() {
            if member.detector.cluster().peers.contains(&peer.name) {
                let request = member.detector.request(&peer.name);
                let response = peer.detector.respond(&member.name, &request);
                member.in_flight.push((peer.name.clone(), request, response));
            }
        }
    }

    fn live_members(&self) -> impl Iterator<Item = (u8, &Member)> {
        let members = self.apps.comparisons.members.iter().map(|(pod, member)| (*pod, member));
        members.filter(|(pod, member)| {
            let process = self.process(*pod).filter(|process| process.running().is_some());
            process.is_some_and(|process| process.at.incarnation == member.incarnation)
        })
    }

    /// Checks that the odd replica's member reports each voter that has answered the same last commands.
    pub(super) fn check_divergence_is_reported(&mut self) {
        let Some(odd) = self.apps.comparisons.odd.filter(|_| self.schedule.apps) else { return };
        let last = self.apps.sequence.len() as u64;
        let number = if odd.subject == Subject::Result { last } else { last - last % STATE_EVERY };
        let has_answered =
            |(_, member): &(u8, &Member)| number > odd.after && member.answered.contains(&number);
        let witnesses: BTreeMap<u8, String> = self
            .live_members()
            .filter(has_answered)
            .map(|(pod, member)| (pod, member.name.clone()))
            .collect();
        let end = self.now + REPORTED_WITHIN;
        while witnesses.contains_key(&odd.pod) && self.violation.is_none() {
            let Some(member) = self.apps.comparisons.members.get(&odd.pod) else { return };
            let reported = member.detector.report().map(|report| report.peers).unwrap_or_default();
            let mut voters =
                witnesses.values().filter(|name| member.detector.cluster().peers.contains(*name));
            let Some(missed) = voters.find(|name| !reported.contains_key(*name)) else {
                return self.coverage.add("divergence was reported", reported.len() as u64);
            };
            if self.now >= end {
                self.broken(
                    "a replica that differs is reported",
                    format!("{odd:?} also differs from {missed}"),
                );
            }
            self.run_until(self.now + 500 * MS);
        }
    }
}

//! Permanent learners: which pods they are, and what a settled cluster must do without them and with only them.

use outrigger_core::status::{NodeStatus, Role};
use outrigger_core::types::MemberId;

use super::probes::{Probes, Service};
use super::{MS, SECOND, Time, World};

const LEARNER_PREFIX: &str = "orders-learners-";
/// How long each of the two partitions lasts: several election timeouts.
const LASTS: Time = 5 * SECOND;
const PROBE_EVERY: Time = 250 * MS;
/// The longest gap in the voters' service while the learners are lost: no probe may take until the next but one.
const SERVED_WITHIN: Time = 2 * PROBE_EVERY;

/// The members of learner pods that the configuration has as learners.
pub(super) fn permanent(status: &NodeStatus) -> Vec<MemberId> {
    let learners = status.members.iter().filter(|it| it.learner && it.route.name.starts_with(LEARNER_PREFIX));
    learners.map(|member| member.route.id).collect()
}

impl World {
    /// The pod's ordinal in the learners' StatefulSet, if it belongs to that.
    pub(super) fn learner_ordinal(&self, pod: u8) -> Option<u8> {
        Some(self.id_of(pod)).filter(|pod| !pod.votes()).map(|pod| pod.ordinal)
    }

    /// Notes for the coverage whether the newest configuration has gained or lost a learner.
    pub(super) fn note_learners(&mut self, status: &NodeStatus) {
        let learners = permanent(status);
        let before = std::mem::replace(&mut self.known.learners, learners.clone());
        if learners.iter().any(|id| !before.contains(id)) {
            self.coverage.note("learner joined");
        }
        if before.iter().any(|id| !learners.contains(id)) {
            self.coverage.note("learner removed");
        }
    }

    /// Cuts the learners off, and then all voters but the leader. Returns false if there are no learners.
    pub(super) fn check_learners(&mut self) -> bool {
        let (learners, voters): (Vec<u8>, Vec<u8>) =
            self.operator.pods().into_iter().partition(|pod| self.learner_ordinal(*pod).is_some());
        if learners.is_empty() || self.violation.is_some() {
            return false;
        }
        self.check_without_learners(&voters, &learners);
        self.run_until(self.now + LASTS);
        let leads = |pod: &u8| self.status_of(*pod).is_some_and(|status| status.role == Role::Leader);
        let (mut side, followers): (Vec<u8>, Vec<u8>) = voters.into_iter().partition(leads);
        if !followers.is_empty() && self.violation.is_none() {
            side.extend(learners);
            self.check_without_followers(&side, &followers);
        }
        true
    }

    fn check_without_learners(&mut self, voters: &[u8], learners: &[u8]) {
        const NAME: &str = "all learners lost";
        self.probes = Probes::default();
        self.start_probes(voters);
        let end = self.separate(voters, learners, NAME);
        while self.violation.is_none() && self.now < end {
            self.send_probes();
            self.run_until(self.now + PROBE_EVERY);
            let late = self.probes.not_served_since(self.now - SERVED_WITHIN);
            if !late.is_empty() {
                self.broken("no request waits for a learner", format!("{late:?}; {}", self.all_shown()));
            }
        }
        self.stop_probes();
    }

    /// The leader and the learners may outnumber the other voters, and still must neither commit nor confirm anything.
    fn check_without_followers(&mut self, side: &[u8], followers: &[u8]) {
        const NAME: &str = "leader left with only learners";
        self.probes = Probes::default();
        self.start_probes(side);
        let end = self.separate(side, followers, NAME);
        // Messages that were sent before the cut still arrive.
        self.run_until(self.now + PROBE_EVERY);
        let since = self.now;
        while self.violation.is_none() && self.now < end - PROBE_EVERY {
            self.send_probes();
            self.run_until(self.now + PROBE_EVERY);
        }
        let unserved = self.probes.not_served_since(since);
        for service in [Service::Write, Service::Read, Service::Lease] {
            if let Some(pod) = side.iter().find(|pod| !unserved.contains(&(**pod, service))) {
                let what = format!("{} served a {service:?}; {}", self.name_of(*pod), self.all_shown());
                self.broken("learners make no quorum", what);
            }
        }
        self.stop_probes();
    }

    /// Cuts all links between two groups of pods, and returns when that ends.
    fn separate(&mut self, these: &[u8], those: &[u8], name: &'static str) -> Time {
        let end = self.now + LASTS;
        self.tell(None, || name.to_owned(), 13);
        self.coverage.note(name);
        for (one, other) in these.iter().flat_map(|one| those.iter().map(move |other| (*one, *other))) {
            self.links.cut.extend([((one, other), (end, name)), ((other, one), (end, name))]);
        }
        end
    }
}

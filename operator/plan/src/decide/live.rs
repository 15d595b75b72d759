//! A cluster that has a leader, as the steps after founding see it.

use std::collections::BTreeSet;

use super::wait::Wait;
use crate::facts::{Facts, Report, Roster, RosterRole};
use crate::ids::{ClusterId, PodId, quorum};
use crate::standing::Standing;

/// The facts of a cluster that has a leader.
#[derive(Clone, Copy, Debug)]
pub(super) struct Live<'a> {
    pub(super) facts: &'a Facts,
    /// Whether the decision is about the voters or the learners.
    pub(super) role: RosterRole,
    pub(super) cluster: ClusterId,
    pub(super) pod: PodId,
    pub(super) leader: &'a Report,
}

impl<'a> Live<'a> {
    /// The same cluster, for decisions about the members with this role.
    pub(super) fn of(&self, role: RosterRole) -> Self {
        Self { role, ..*self }
    }

    /// Whether the decision is about the voters.
    pub(super) fn is_about_voters(&self) -> bool {
        self.role == RosterRole::Voter
    }

    /// The pods that the spec asks for, and those that a scale-down has not dropped from the roster yet, in ascending order.
    pub(super) fn members(&self) -> impl Iterator<Item = PodId> + use<> {
        let rostered = self.leader.roster.keys().filter_map(|name| self.facts.name.pod_id(name));
        let rostered = rostered.filter(|pod| pod.pool.role() == self.role);
        BTreeSet::from_iter(self.facts.wanted(self.role).chain(rostered)).into_iter()
    }

    /// Whether the leader's configuration has a member with this pod's name.
    pub(super) fn is_configured(&self, pod: PodId) -> bool {
        let name = self.facts.name.pod(pod);
        self.leader.peers.iter().any(|peer| peer.name == name && self.leader.configuration.names(peer.id))
    }

    /// The pods of voters that answer, with their reports.
    pub(super) fn voters(&self) -> impl Iterator<Item = (PodId, &'a Report)> {
        let voters = &self.leader.configuration.voters;
        self.facts.members_of(self.cluster).filter(|(_, report)| voters.contains(&report.member))
    }

    /// Whether a pod has a voter that answers and is in step with the leader.
    pub(super) fn is_well(&self, pod: PodId) -> bool {
        self.voters().any(|(ordinal, _)| ordinal == pod)
            && Standing::of(self.facts, pod, Some(self.leader)) == Standing::InStep
    }

    /// The reason to wait, unless a majority of the voters has applied the leader's configuration and persisted its commit.
    ///
    /// This is checked before every destructive step and every membership change. Otherwise the vote of a removed member may still be
    /// needed to leave the joint configuration: after 3 → 1 the last member could never leave it.
    pub(super) fn not_durable(&self) -> Option<Wait> {
        let wanted = self.leader.configuration_index;
        let has_it = |report: &Report| {
            report.configuration_index >= wanted && report.durable_configuration_index >= wanted
        };
        let reported = self.voters().filter(|(_, report)| has_it(report)).count();
        let needed = quorum(self.leader.configuration.voters.len());
        (reported < needed).then_some(Wait::ConfigurationNotDurable { reported, needed })
    }

    /// The reason not to give up the volumes of the pods `leaving`: a voter that stays may need their copy of a value.
    pub(super) fn copies_needed(&self, leaving: &[String]) -> Option<Wait> {
        let damaged = self.facts.unrepaired().map(|pod| self.facts.name.pod(pod));
        let pods: Vec<String> =
            damaged.filter(|pod| !leaving.contains(pod) && self.leader.roster.contains_key(pod)).collect();
        (!pods.is_empty() && !leaving.is_empty()).then(|| Wait::CopiesNeeded { kept: leaving.to_vec(), pods })
    }

    /// The reason not to write this roster: a removed member no longer serves repairs.
    pub(super) fn before_roster(&self, target: &Roster) -> Option<Wait> {
        let members = self.leader.peers.iter().filter(|peer| self.leader.configuration.names(peer.id));
        let names =
            members.map(|peer| peer.name.clone()).filter(|name| self.leader.roster.contains_key(name));
        self.copies_needed(&Vec::from_iter(names.filter(|name| !target.contains_key(name))))
    }

    /// The leader's roster, in which the names with this role are the wanted pods and the `retained` ones.
    pub(super) fn roster_with(&self, retained: Vec<PodId>) -> Roster {
        let mut roster = self.leader.roster.clone();
        roster.retain(|_, role| *role != self.role);
        let pods = self.facts.wanted(self.role).chain(retained);
        roster.extend(pods.map(|pod| (self.facts.name.pod(pod), self.role)));
        roster
    }

    /// The pods that the spec wants to vote, and that do not vote yet.
    pub(super) fn future_voters(&self) -> Vec<PodId> {
        let voters = Vec::from_iter(self.facts.voters_in(self.leader));
        self.facts.wanted(RosterRole::Voter).filter(|pod| !voters.contains(pod)).collect()
    }

    /// The wait for these pods to join.
    pub(super) fn joining(&self, names: Vec<String>) -> Wait {
        let report = |name: &str| self.facts.report(self.facts.name.pod_id(name)?);
        let (pods, absent) = names.into_iter().partition(|name| report(name).is_some());
        Wait::Joining { pods, absent }
    }

    /// The [members](Self::members) that are not well.
    pub(super) fn unwell(&self) -> Vec<String> {
        self.members().filter(|pod| !self.is_well(*pod)).map(|pod| self.facts.name.pod(pod)).collect()
    }
}

/// The reason not to stop all pods, or a sole one: volumes whose deletion was asked for vanish with their pods.
pub(super) fn volumes_terminating(facts: &Facts) -> Option<Wait> {
    let pods = facts.terminating_volumes();
    (!pods.is_empty()).then_some(Wait::VolumesTerminating { pods })
}

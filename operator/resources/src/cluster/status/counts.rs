//! The numbers behind the status: voters, voters in step with the leader, and how many of them can be lost.

use crate::cluster::facts::{Configuration, Facts, Report, RosterRole};
use crate::cluster::ids::{PodId, quorum};
use crate::cluster::standing::Standing;

/// What is counted in one snapshot.
pub(super) struct Counts<'a> {
    /// The leader's configuration or, without a leader, the newest one that a member reports.
    pub(super) configuration: Option<&'a Configuration>,
    pub(super) leader: Option<&'a Report>,
    pub(super) voters: usize,
    pub(super) learners: usize,
    pub(super) quorum: usize,
    /// Voters that respond to the operator.
    pub(super) responding: usize,
    /// Voters that are in step with the leader.
    pub(super) well: usize,
    /// Voters in step that may lead, because they are not drained.
    electable: usize,
    /// Voters in step that are drained.
    drained: Vec<String>,
    /// Pods of the target set that are not in step, and why.
    pub(super) unwell: Vec<(String, Standing)>,
    /// A wanted voter that answers and does not vote: it is joining, for the first time or again.
    pub(super) outside: Option<String>,
}

impl<'a> Counts<'a> {
    pub(super) fn of(facts: &'a Facts, leader: Option<&'a Report>) -> Self {
        let members = || facts.founding.cluster().into_iter().flat_map(|cluster| facts.members_of(cluster));
        let newest = members().map(|(_, report)| report).max_by_key(|report| report.configuration_index);
        let configuration = leader.or(newest).map(|report| &report.configuration);
        let voters = configuration.map_or(0, |found| found.voters.len());
        let votes =
            |report: &Report| configuration.is_some_and(|found| found.voters.contains(&report.member));
        let well: Vec<(PodId, &Report)> = facts
            .reports()
            .filter(|(pod, report)| votes(report) && Standing::of(facts, *pod, leader) == Standing::InStep)
            .collect();
        let drained = well.iter().filter(|(_, report)| report.draining);
        let drained: Vec<String> = drained.map(|(pod, _)| facts.name.pod(*pod)).collect();
        // Pods that are not created yet do not count as silent.
        let wanted = facts.wanted(RosterRole::Voter);
        let wanted = wanted.filter(|pod| facts.is_in_set(*pod) || facts.pods.contains_key(pod));
        let standings = wanted.map(|pod| (facts.name.pod(pod), Standing::of(facts, pod, leader)));
        let unwell = standings.filter(|(_, standing)| *standing != Standing::InStep);
        let outside = facts.reports().find(|(pod, report)| facts.is_wanted(*pod) && !votes(report));
        Self {
            configuration,
            leader,
            voters,
            learners: configuration.map_or(0, |found| found.learners.len()),
            quorum: if voters == 0 { 0 } else { quorum(voters) },
            responding: members().filter(|(_, report)| votes(report)).count(),
            well: well.len(),
            electable: well.len() - drained.len(),
            drained,
            unwell: unwell.collect(),
            outside: outside.map(|(pod, _)| facts.name.pod(pod)),
        }
    }

    /// Why the leader refuses writes that grow the state, if it does.
    pub(super) fn writes_refused(&self) -> Option<&'a str> {
        self.leader.map(|leader| leader.writes_refused.as_str()).filter(|why| !why.is_empty())
    }

    /// How many voters may be lost, whichever they are: the others must be a quorum, and one of them must be allowed to lead.
    pub(super) fn can_lose(&self) -> usize {
        self.well.saturating_sub(self.quorum).min(self.electable.saturating_sub(1))
    }

    /// How many voters are in step, and which pods are not and why.
    pub(super) fn in_words(&self) -> String {
        let head = format!("{} of {} voters are in sync", self.well, self.voters);
        let unwell = self.unwell.iter().map(|(pod, why)| format!("{pod}: {why}"));
        let drained = self.drained.iter().map(|pod| format!("{pod}: drained, may not lead"));
        unwell.chain(drained).fold(head, |text, said| format!("{text}; {said}"))
    }
}

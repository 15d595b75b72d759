//! The arbiter: which pod it is, and what must hold while it takes a pod's place or gives it back.

use outrigger_core::types::Index;
use outrigger_plan::facts::{Roster, RosterRole};
use outrigger_plan::ids::{ClusterName, PodId};

use super::World;
use crate::schedule::{ARBITER, Numbering};

impl World {
    pub(super) fn id_of(&self, pod: u8) -> PodId {
        Numbering::of(&self.schedule).id(pod)
    }

    pub(super) fn number_of(&self, pod: PodId) -> u8 {
        Numbering::of(&self.schedule).number(pod)
    }

    pub(super) fn name_of(&self, pod: u8) -> String {
        ClusterName("orders".to_owned()).pod(self.id_of(pod))
    }

    pub(super) fn is_arbiter(&self, pod: u8) -> bool {
        self.id_of(pod).is_arbiter()
    }

    /// The lowest number of a pod that does not vote with this `spec.replicas`.
    pub(super) fn first_without_vote(&self, replicas: u8) -> u8 {
        match replicas {
            _ if !self.schedule.arbiter => replicas,
            even if even.is_multiple_of(2) => even + 1,
            odd => odd.min(ARBITER),
        }
    }

    /// Checks a roster that the operator sends to `leader`: if it drops a voter, the `wanted` number is left.
    pub(super) fn check_swap(&mut self, leader: u8, expected: Index, roster: &Roster, wanted: u8) {
        let Some(status) = self
            .status_of(leader)
            .filter(|status| self.schedule.arbiter && status.configuration_index == expected)
        else {
            return;
        };
        let voters = Vec::from_iter(status.members.iter().filter(|it| it.voter).map(|it| &it.route.name));
        let mut before = status.roster.iter().map(|entry| &entry.name);
        let Some(dropped) = before.find(|name| voters.contains(name) && !roster.contains_key(*name)) else {
            return;
        };
        let arbiter = self.name_of(ARBITER);
        self.coverage.add("arbiter removed", (*dropped == arbiter).into());
        self.coverage.add("arbiter replaced a pod", roster.contains_key(&arbiter).into());
        let named = roster.iter().filter(|(_, role)| **role == RosterRole::Voter);
        let left = named.filter(|(name, _)| voters.contains(name)).count();
        if left < usize::from(wanted) {
            self.broken(
                "a voter stays until its successor votes",
                format!("{dropped} is dropped from {voters:?}, for {roster:?}"),
            );
        }
    }
}

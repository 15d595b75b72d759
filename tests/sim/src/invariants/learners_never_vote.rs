//! A permanent learner is never promoted, never leads, and never counts toward a commit.
//!
//! `durable_quorum` shows that a majority of the voters has every committed entry. This shows that no learner is among them.

use std::collections::BTreeSet;

use outrigger_core::types::MemberId;

use super::Invariant;
use crate::observation::Observation;

#[derive(Debug, Default)]
pub(super) struct LearnersNeverVote {
    learners: BTreeSet<MemberId>,
    voters: BTreeSet<MemberId>,
}

impl Invariant for LearnersNeverVote {
    fn name(&self) -> &'static str {
        "a permanent learner never votes"
    }

    fn observe(&mut self, seen: &Observation) -> Result<(), String> {
        if let Observation::Configured { voters, permanent_learners, .. } = seen {
            self.voters.extend(voters);
            self.learners.extend(permanent_learners);
        } else if let Observation::Leads { member, .. } = seen {
            self.voters.insert(*member);
        } else if let Observation::Commits { decided_by, .. } = seen
            && !self.learners.is_empty()
        {
            self.voters
                .extend(decided_by.iter().flat_map(|(voters, outgoing)| voters.iter().chain(outgoing)));
        } else {
            return Ok(());
        }
        match self.learners.intersection(&self.voters).next() {
            Some(id) => Err(format!("{id} joined as a permanent learner, and acts as a voter")),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use outrigger_core::types::{ClusterId, Index, Term};

    use super::super::traces::*;
    use super::*;
    use crate::observation::Holds;

    const NAME: &str = "a permanent learner never votes";

    fn ids(ids: &[u64]) -> Vec<MemberId> {
        ids.iter().copied().map(MemberId).collect()
    }

    fn configured(voters: &[u64], learners: &[u64]) -> Observation {
        Observation::Configured {
            member: MemberId(1),
            cluster: ClusterId(1),
            index: Index(3),
            members: ids(&[voters, learners].concat()),
            voters: ids(voters),
            permanent_learners: ids(learners),
            tombstones: Vec::new(),
            formed: true,
        }
    }

    #[test]
    fn a_learner_that_is_promoted_leads_or_decides_a_commit() {
        let joined = || configured(&[1], &[2]);
        breaks_nothing(&[joined(), configured(&[1, 3], &[2])]);
        breaks_only(NAME, &[joined(), configured(&[1, 2], &[])]);
        let (member, term) = (MemberId(2), Term(1));
        let leads =
            Observation::Leads { member, term, at: Index(1), committed: term, holds: Holds::Entry(term) };
        breaks_only(NAME, &[joined(), leads]);
        let decided_by = vec![(ids(&[2]), Vec::new())];
        let commits = Observation::Commits { member: MemberId(1), index: Index(1), term, decided_by };
        breaks_only(NAME, &[joined(), persisted(2, entries(&[line(1, 1)])), commits]);
    }
}

//! How a disk without a cluster finds the cluster to join, among the members that answer at the seeds' names.
//!
//! Only a command, or `--found`, makes a disk found a cluster. Missing answers never do, because a DNS answer may be
//! incomplete.

use std::time::Duration;

use outrigger_core::types::ClusterId;

/// The longest pause between two rounds of asking the seeds.
pub const ROUND: Duration = Duration::from_millis(500);
/// The time limit for the answer to a join request.
///
/// The answer comes when the joiner's entry is applied, and the request may be forwarded to the leader first.
pub const JOIN_TIMEOUT: Duration = Duration::from_secs(15);

/// The pause before the seeds are asked again. It is short at first, because members that start together soon answer.
#[must_use]
pub fn pause_after(waited: Duration) -> Duration {
    (waited / 4).clamp(Duration::from_millis(10), ROUND)
}

/// The members to ask for admission.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Candidates<S> {
    /// No member answers.
    None,
    /// Members of one cluster; any of them forwards the request to the leader.
    Members(ClusterId, Vec<S>),
    /// One member each of two different clusters: neither is asked, because either may be of the wrong cluster.
    Clusters([(ClusterId, S); 2]),
}

/// The members among `seeds` that may be asked.
///
/// `cluster_of` returns the cluster of a seed that is a member of one. Clusters in `abandoned` are ignored.
pub fn candidates<S>(
    seeds: impl IntoIterator<Item = S>,
    cluster_of: impl Fn(&S) -> Option<ClusterId>,
    abandoned: &[ClusterId],
) -> Candidates<S> {
    let members = seeds.into_iter().filter_map(|seed| cluster_of(&seed).map(|cluster| (cluster, seed)));
    let mut members = members.filter(|(cluster, _)| !abandoned.contains(cluster));
    let Some((cluster, first)) = members.next() else { return Candidates::None };
    let mut of_one = vec![first];
    for (other, seed) in members {
        if other != cluster {
            return Candidates::Clusters([(cluster, of_one.swap_remove(0)), (other, seed)]);
        }
        of_one.push(seed);
    }
    Candidates::Members(cluster, of_one)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_of_one_cluster_that_was_not_abandoned_are_asked() {
        let (one, two, old) = (ClusterId(1), ClusterId(2), ClusterId(9));
        let found = |seeds: &[(char, Option<ClusterId>)]| {
            candidates(seeds.to_vec(), |(_, cluster)| *cluster, &[old]).map_seeds()
        };
        assert_eq!(found(&[]), Candidates::None);
        assert_eq!(found(&[('a', None), ('b', Some(old))]), Candidates::None);
        let seeds = [('a', None), ('b', Some(one)), ('c', Some(old)), ('d', Some(one))];
        assert_eq!(found(&seeds), Candidates::Members(one, vec!['b', 'd']));
        let seeds = [('a', Some(one)), ('b', Some(one)), ('c', Some(two))];
        assert_eq!(found(&seeds), Candidates::Clusters([(one, 'a'), (two, 'c')]));
    }

    impl Candidates<(char, Option<ClusterId>)> {
        fn map_seeds(self) -> Candidates<char> {
            match self {
                Self::None => Candidates::None,
                Self::Members(cluster, seeds) => {
                    Candidates::Members(cluster, seeds.into_iter().map(|(name, _)| name).collect())
                }
                Self::Clusters(pair) => {
                    Candidates::Clusters(pair.map(|(cluster, (name, _))| (cluster, name)))
                }
            }
        }
    }
}

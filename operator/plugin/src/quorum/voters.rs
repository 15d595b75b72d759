//! Who votes: by the newest configuration that a member tells, or, if none answers, by what Kubernetes has.

use std::collections::{BTreeMap, BTreeSet};

use outrigger_proto::status_json::StatusJson;
use outrigger_resources::cluster::ids::{ClusterName, PerPool, PodId};
use outrigger_resources::crd::{MemberRole, RaftClusterStatus};

use super::{Volumes, Voter};

/// The pods that the spec asks for, and others whose members vote. A member that came back with an empty disk votes no more, and no pod has a
/// member while the cluster is hibernated: neither makes the quorum smaller. A cluster without an identity in its status has voters where volumes have data:
/// the RaftCluster was created anew, or its status was edited.
pub(super) fn expected(
    name: &str,
    sizes: PerPool<u8>,
    status: &RaftClusterStatus,
    volumes: &Volumes,
) -> BTreeSet<String> {
    let name = ClusterName(name.to_owned());
    let wanted = sizes.pods().filter(|pod| pod.votes()).map(|pod| name.pod(pod));
    if status.cluster_id.is_none() {
        let found = volumes.keys().cloned();
        return if volumes.is_empty() { BTreeSet::new() } else { wanted.chain(found).collect() };
    }
    let votes = |role: MemberRole| !matches!(role, MemberRole::Learner | MemberRole::None);
    let seen = status.members.iter().filter(|member| votes(member.role)).map(|member| member.name.clone());
    // The role of a silent learner is unknown, but its name tells.
    wanted.chain(seen.filter(|pod| name.pod_id(pod).is_none_or(PodId::votes))).collect()
}

/// The cluster's id: what most of the members say, whatever became of the status (`in_status`); then the status, then the volumes.
pub(super) fn identity(found: &[Voter], in_status: Option<&str>, volumes: &Volumes) -> Option<String> {
    // A cluster that never served and that no PVC names was begun by an interrupted recovery.
    let is_marked = |id: &str| volumes.values().any(|volume| volume.cluster == id);
    let members = found.iter().filter_map(Voter::member);
    let told = members.filter(|said| said.formed || volumes.is_empty() || is_marked(&said.cluster_id));
    let told = commonest(told.map(|said| said.cluster_id.as_str()).filter(|id| !id.is_empty()));
    let of_most = told.filter(|(_, count)| count * 2 > found.len()).map(|(id, _)| id);
    let marked = || volumes.values().map(|volume| volume.cluster.as_str());
    let is_current = |id: &&str| volumes.values().all(|volume| volume.retired.as_deref() != Some(*id));
    let of_volumes =
        || commonest(marked().filter(is_current)).or_else(|| commonest(marked())).map(|(id, _)| id);
    of_most.or(in_status).or_else(of_volumes).or(told.map(|(id, _)| id)).map(str::to_owned)
}

fn commonest<'a>(ids: impl Iterator<Item = &'a str>) -> Option<(&'a str, usize)> {
    let mut counts = BTreeMap::new();
    ids.for_each(|id| *counts.entry(id).or_insert(0) += 1);
    counts.into_iter().max_by_key(|(_, count)| *count)
}

/// The voters of which more than a half must answer.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Majority {
    pub(super) names: BTreeSet<String>,
    /// How many of them answer.
    pub(super) answering: usize,
}

impl Majority {
    /// While no member tells a configuration, because none answers or all of them still read their logs: whoever answers counts.
    pub(super) fn unconfigured(names: BTreeSet<String>, found: &[Voter]) -> Self {
        Self { names, answering: found.iter().filter(|voter| voter.member().is_some()).count() }
    }
}

/// The voters of a configuration, by their ids: a member with a new volume has another id than the voter of its name. During a joint change there are two
/// sets, and a majority of each is needed.
#[derive(Debug, PartialEq)]
pub(super) struct Configured {
    halves: Vec<BTreeMap<String, String>>,
}

/// The newest configuration that a member tells; `None` if none does.
pub(super) fn configured(found: &[Voter]) -> Option<Configured> {
    let tells = |said: &&StatusJson| said.configuration.is_some();
    let newest =
        found.iter().filter_map(Voter::member).filter(tells).max_by_key(|said| said.configuration_index)?;
    let name = |id: &String| {
        let member = newest.members.iter().find(|member| member.id == *id);
        member.map_or_else(|| id.clone(), |member| member.name.clone())
    };
    let configuration = newest.configuration.as_ref()?;
    let halves = [&configuration.voters, &configuration.voters_outgoing].into_iter();
    let halves = halves.filter(|ids| !ids.is_empty());
    let halves: Vec<_> = halves.map(|ids| ids.iter().map(|id| (id.clone(), name(id))).collect()).collect();
    (!halves.is_empty()).then_some(Configured { halves })
}

impl Configured {
    /// The names of all voters, whatever became of their pods.
    pub(super) fn names(&self) -> BTreeSet<String> {
        self.halves.iter().flat_map(BTreeMap::values).cloned().collect()
    }

    /// Leaves out those that neither vote nor have data, and marks those whose present member does not vote.
    pub(super) fn mark(&self, found: &mut Vec<Voter>) {
        let names = self.names();
        found.retain(|voter| names.contains(&voter.name) || voter.member().is_some());
        for voter in found {
            let votes = |id: &str| self.halves.iter().any(|half| half.contains_key(id));
            voter.votes = voter.member().is_none_or(|said| votes(&said.member_id));
        }
    }

    /// The half that lacks most of its majority.
    pub(super) fn weakest(&self, found: &[Voter]) -> Majority {
        let answers = |id: &String| found.iter().filter_map(Voter::member).any(|said| said.member_id == *id);
        let majorities = self.halves.iter().map(|half| Majority {
            names: half.values().cloned().collect(),
            answering: half.keys().filter(|id| answers(id)).count(),
        });
        let lacks = |half: &Majority| (half.names.len() / 2 + 1).saturating_sub(half.answering);
        majorities.max_by_key(|half| (lacks(half), half.names.len())).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use outrigger_proto::status_json::{ConfigurationJson, MemberJson};

    use super::super::Volume;
    use super::super::tests::{answers, silent};
    use super::*;

    fn names(pods: &[u32]) -> BTreeSet<String> {
        pods.iter().map(|pod| format!("orders-{pod}")).collect()
    }

    /// Pod `pod` answers with the id `pod`; the voters' ids are what it tells, and an id from 100 on is a former one of the pod `id - 100`.
    fn told(pod: u32, voters: &[u32], outgoing: &[u32]) -> Voter {
        let mut voter = answers(&format!("orders-{pod}"), (2, 9), 5);
        if let Ok(said) = &mut voter.said {
            said.member_id = pod.to_string();
            let ids = |ids: &[u32]| ids.iter().map(u32::to_string).collect();
            let (voters_now, voters_outgoing) = (ids(voters), ids(outgoing));
            said.configuration = Some(ConfigurationJson {
                voters: voters_now,
                voters_outgoing,
                ..ConfigurationJson::default()
            });
            let member = |id: &u32| MemberJson {
                id: id.to_string(),
                name: format!("orders-{}", id % 100),
                ..MemberJson::default()
            };
            said.members = voters.iter().chain(outgoing).map(member).collect();
        }
        voter
    }

    /// What [`look`](super::super::look) makes of those that it has found.
    fn judged(mut found: Vec<Voter>) -> (Vec<Voter>, Majority) {
        let configured = configured(&found).unwrap();
        configured.mark(&mut found);
        let weakest = configured.weakest(&found);
        (found, weakest)
    }

    #[test]
    fn a_voter_counts_whatever_became_of_its_pod() {
        let status: RaftClusterStatus = serde_json::from_value(serde_json::json!({
            "clusterID": "a", "members": [
                {"name": "orders-0", "role": "None", "health": "Waiting", "lag": "Unknown"},
                {"name": "orders-4", "role": "Unknown", "health": "Silent", "lag": "Unknown"},
            ],
        }))
        .unwrap();
        assert_eq!(expected("orders", PerPool::voters(3, 0), &status, &Volumes::new()), names(&[0, 1, 2, 4]));
    }

    #[test]
    fn without_an_identity_in_the_status_volumes_with_data_are_a_cluster() {
        let nothing = RaftClusterStatus::default();
        assert_eq!(expected("orders", PerPool::voters(3, 0), &nothing, &Volumes::new()), names(&[]));
        let volume = Volume { cluster: "c1".to_owned(), ..Volume::default() };
        let volumes = Volumes::from([("orders-3".to_owned(), volume)]);
        assert_eq!(expected("orders", PerPool::voters(3, 0), &nothing, &volumes), names(&[0, 1, 2, 3]));
        assert_eq!(identity(&[silent("orders-0", true)], None, &volumes).as_deref(), Some("c1"));
    }

    #[test]
    fn neither_a_replaced_cluster_nor_one_that_a_recovery_began_is_the_current_one() {
        let volume = |cluster: &str, retired: Option<&str>| Volume {
            cluster: cluster.to_owned(),
            retired: retired.map(str::to_owned),
            ..Volume::default()
        };
        let recovered = [volume("c0", Some("c0")), volume("c0", Some("c0")), volume("c1", None)];
        let volumes: Volumes = names(&[0, 1, 2]).into_iter().zip(recovered).collect();
        assert_eq!(identity(&[], None, &volumes).as_deref(), Some("c1"));
        let mut founder = answers("orders-0", (1, 1), 5);
        "c2".clone_into(&mut founder.said.as_mut().unwrap().cluster_id);
        assert_eq!(identity(&[founder], None, &volumes).as_deref(), Some("c1"));
    }

    #[test]
    fn what_most_members_say_is_the_clusters_id_whatever_is_in_the_status() {
        let of = |clusters: &[&str]| -> Vec<Voter> {
            let voter = |cluster: &&str| {
                let mut voter = answers("orders-0", (2, 9), 5);
                if let Ok(said) = &mut voter.said {
                    (*cluster).clone_into(&mut said.cluster_id);
                }
                voter
            };
            clusters.iter().map(voter).collect()
        };
        let found = |clusters: &[&str], status| identity(&of(clusters), status, &Volumes::new());
        assert_eq!(found(&["c1", "c1", "c0"], Some("edited")).as_deref(), Some("c1"));
        assert_eq!(found(&["c0", "", ""], Some("c1")).as_deref(), Some("c1"));
        assert_eq!(found(&["c0", "", ""], None).as_deref(), Some("c0"));
    }

    #[test]
    fn the_newest_configuration_says_who_votes() {
        // Pods that are to join are no lost voters.
        let (found, majority) = judged(vec![told(0, &[0], &[]), silent("orders-1", false)]);
        assert_eq!((found.len(), majority), (1, Majority { names: names(&[0]), answering: 1 }));
        // One beyond the spec's replicas votes until it is removed, also if nobody has looked it up.
        let (_, majority) = judged(vec![told(0, &[0, 1, 4], &[]), told(1, &[0, 1, 4], &[])]);
        assert_eq!(majority, Majority { names: names(&[0, 1, 4]), answering: 2 });
        assert_eq!(configured(&[silent("orders-0", true)]), None);
    }

    #[test]
    fn a_member_with_a_new_volume_is_not_the_voter_of_its_name() {
        let voters = [0, 1, 102];
        let (found, majority) =
            judged(vec![silent("orders-0", false), told(1, &voters, &[]), told(2, &voters, &[])]);
        assert_eq!(majority, Majority { names: names(&[0, 1, 2]), answering: 1 });
        assert_eq!(found.iter().map(|voter| voter.votes).collect::<Vec<_>>(), [true, true, false]);
    }

    #[test]
    fn members_that_still_read_their_logs_are_not_lost() {
        let found =
            [answers("orders-0", (2, 9), 5), answers("orders-1", (2, 9), 5), silent("orders-2", false)];
        assert_eq!(configured(&found), None);
        assert_eq!(Majority::unconfigured(names(&[0, 1, 2]), &found).answering, 2);
    }

    #[test]
    fn a_member_that_learns_stays_for_its_data() {
        let (found, majority) = judged(vec![silent("orders-0", false), told(1, &[0], &[])]);
        assert_eq!((found.len(), majority), (2, Majority { names: names(&[0]), answering: 0 }));
    }

    #[test]
    fn during_a_joint_change_each_half_needs_its_majority() {
        let found = [2, 3, 4].map(|pod| told(pod, &[0, 1, 2, 3, 4], &[0, 1, 2]));
        let (_, majority) = judged(found.into());
        assert_eq!(majority, Majority { names: names(&[0, 1, 2]), answering: 1 });
    }
}

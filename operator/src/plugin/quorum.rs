//! `kubectl outrigger quorum`: who has what, and the way back that loses least. It only looks.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use futures::future::join_all;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::api::ListParams;
use kube::{Api, ResourceExt as _};
use outrigger_proto::status_json::StatusJson;
use outrigger_text::error_chain;

use super::ask;
use super::cluster_reader::{ClusterReader, api_error};
use super::errors::PluginError;
use crate::cluster::build::{CLUSTER_ANNOTATION, CLUSTER_LABEL, claim_name};
use crate::cluster::recovery;
use crate::crd::backup::{BackupPhase, BackupSummary, RaftBackup};

mod advice;
mod proposal;
mod voters;

pub(super) use advice::{members, render};
pub(super) use proposal::{Proposal, from_backup, propose};
use voters::Majority;

/// One voter, as it is found.
#[derive(Clone, Debug)]
pub(super) struct Voter {
    pub(super) name: String,
    /// Its own status, or why there is none.
    pub(super) said: Result<Box<StatusJson>, String>,
    /// Whether the member that answers is the one that votes. One with a new volume has another id, and learns first.
    pub(super) votes: bool,
    /// Where its pod is, or was.
    pub(super) node: Option<String>,
    /// The PersistentVolume with its data; `None` if it is gone, also if another claim of its name has taken its place.
    pub(super) volume: Option<String>,
}

/// What was found.
#[derive(Clone, Debug)]
pub(super) struct Found {
    pub(super) namespace: String,
    pub(super) name: String,
    /// Those that vote, and members that answer without a vote: they may have the newest data.
    pub(super) voters: Vec<Voter>,
    /// The other pods of the voters' StatefulSet.
    others: Vec<Voter>,
    learners: Vec<Voter>,
    majority: Majority,
    /// The backup with the highest revision.
    pub(super) backup: Option<BackupSummary>,
    pub(super) is_hibernated: bool,
    is_recovering: bool,
}

impl Found {
    /// Every pod of the voters' StatefulSet.
    fn pods(&self) -> impl Iterator<Item = &Voter> {
        self.voters.iter().chain(&self.others)
    }

    /// The member with the most up-to-date log.
    fn newest(&self) -> Option<(&Voter, &StatusJson)> {
        let members = self.pods().filter_map(|voter| Some((voter, voter.member()?)));
        // Of equal logs, the operator takes the first.
        members.min_by_key(|(_, said)| Reverse((said.last_term, said.last_index)))
    }
}

/// A volume that has a member's data.
#[derive(Clone, Debug)]
struct Volume {
    /// The id of its cluster.
    cluster: String,
    /// The PersistentVolume; `None` while the claim has none.
    name: Option<String>,
}

/// The volumes with data, by the names of their pods.
type Volumes = BTreeMap<String, Volume>;

/// Reads the voters and their volumes, and asks each voter that runs.
pub(super) async fn look(reader: &ClusterReader<'_>) -> Result<Found, PluginError> {
    let (cluster, pods, learners, volumes) =
        tokio::try_join!(reader.cluster(), reader.members(), reader.learners(), volumes(reader))?;
    let is_recovering = recovery::active(&cluster).is_some();
    let (spec, status) = (cluster.spec, cluster.status.unwrap_or_default());
    let api = reader.pods();
    let asked = async |names: BTreeSet<String>| {
        let voters = names.into_iter().map(|name| {
            let pod = pods.iter().chain(&learners).find(|pod| pod.name_any() == name);
            let volume = volumes.get(&name).and_then(|volume| volume.name.clone());
            voter(&api, name, pod, volume)
        });
        join_all(voters).await.into_iter().collect::<Result<Vec<_>, _>>()
    };
    let expected = voters::expected(reader.name, spec.replicas, &status, &volumes);
    let mut voters = asked(expected.clone()).await?;
    let cluster_id = voters::identity(&voters, status.cluster_id.as_deref(), &volumes);
    let leave_out = |voters: &mut [Voter]| {
        voters.iter_mut().for_each(|voter| voter.leave_out_others(cluster_id.as_deref()));
    };
    leave_out(&mut voters);
    let majority = match voters::configured(&voters) {
        Some(configured) => {
            let met: BTreeSet<String> = voters.iter().map(|voter| voter.name.clone()).collect();
            voters.extend(asked(configured.names().difference(&met).cloned().collect()).await?);
            leave_out(&mut voters);
            configured.mark(&mut voters);
            configured.weakest(&voters)
        }
        None => Majority::unconfigured(expected, &voters),
    };
    let wanted = (0..spec.replicas).map(|pod| format!("{}-{pod}", reader.name));
    let is_other = |name: &String| voters.iter().all(|voter| voter.name != *name);
    let others = pods.iter().map(kube::ResourceExt::name_any).chain(wanted).filter(is_other).collect();
    let (mut others, mut of_learners) =
        tokio::try_join!(asked(others), asked(learners.iter().map(kube::ResourceExt::name_any).collect()))?;
    leave_out(&mut others);
    leave_out(&mut of_learners);
    Ok(Found {
        namespace: reader.namespace.to_owned(),
        name: reader.name.to_owned(),
        voters,
        others,
        learners: of_learners,
        is_recovering,
        majority,
        backup: backup(reader, cluster_id.as_deref(), status.backup).await,
        is_hibernated: spec.hibernated,
    })
}

/// The PVCs of sidecars and applications.
pub(super) async fn claims(reader: &ClusterReader<'_>) -> Result<Vec<PersistentVolumeClaim>, PluginError> {
    let claims: Api<PersistentVolumeClaim> = Api::namespaced(reader.client.clone(), reader.namespace);
    let selected = ListParams::default().labels(&format!("{CLUSTER_LABEL}={}", reader.name));
    let what = || format!("listing the PVCs of {}/{}", reader.namespace, reader.name);
    Ok(claims.list(&selected).await.map_err(api_error(what))?.items)
}

async fn volumes(reader: &ClusterReader<'_>) -> Result<Volumes, PluginError> {
    let with_data = claims(reader).await?.into_iter().filter_map(|claim| {
        let cluster = claim.annotations().get(CLUSTER_ANNOTATION)?.clone();
        let pod = claim.name_any().strip_prefix(&claim_name(""))?.to_owned();
        Some((pod, Volume { cluster, name: claim.spec?.volume_name }))
    });
    Ok(with_data.collect())
}

async fn voter(
    api: &Api<Pod>,
    name: String,
    pod: Option<&Pod>,
    volume: Option<String>,
) -> Result<Voter, PluginError> {
    let said = match pod {
        None => Err("it has no pod".to_owned()),
        Some(_) => match ask::status(api, &name).await {
            Ok(said) => Ok(Box::new(said)),
            // Whoever may not ask must not take those for silent that answer others.
            Err(error @ PluginError::Exec { .. }) => return Err(error),
            Err(error) => Err(error_chain(&error)),
        },
    };
    let node = pod.and_then(|pod| pod.spec.as_ref()?.node_name.clone());
    Ok(Voter { name, said, votes: true, node, volume })
}

/// The backup with the highest revision: the newest may have been taken of a member that was behind.
async fn backup(
    reader: &ClusterReader<'_>,
    cluster: Option<&str>,
    newest: Option<BackupSummary>,
) -> Option<BackupSummary> {
    let api: Api<RaftBackup> = Api::namespaced(reader.client.clone(), reader.namespace);
    // Without the right to list them, the newest is known from the cluster's status.
    let backups = api.list(&ListParams::default()).await.map(|backups| backups.items).unwrap_or_default();
    fullest(&backups, (reader.name, cluster), newest)
}

fn fullest(
    backups: &[RaftBackup],
    (name, cluster): (&str, Option<&str>),
    newest: Option<BackupSummary>,
) -> Option<BackupSummary> {
    let complete = backups.iter().filter_map(|backup| {
        let status = backup.status.as_ref().filter(|_| backup.spec.cluster == name)?;
        let counts = status.phase == Some(BackupPhase::Complete)
            && cluster.is_none_or(|cluster| status.cluster_id.as_deref() == Some(cluster));
        counts.then(|| BackupSummary {
            name: Some(backup.name_any()),
            revision: status.revision,
            last_success: status.completed_at.clone(),
            ..BackupSummary::default()
        })
    });
    newest
        .into_iter()
        .chain(complete)
        .max_by(|one, other| (one.revision, &one.last_success).cmp(&(other.revision, &other.last_success)))
}

impl Voter {
    /// Its status, if it is a member with its data.
    fn member(&self) -> Option<&StatusJson> {
        self.said.as_deref().ok().filter(|said| said.phase == "member")
    }

    /// Whether it may come back with what it had: its PVC had data and may only be unreachable or unmounted, or it halted on intact data.
    fn may_return(&self) -> bool {
        match &self.said {
            Err(_) => self.volume.is_some(),
            Ok(said) if said.phase == "faulted" => said.fault_kind != "damaged",
            Ok(said) => said.phase != "member" && self.volume.is_some(),
        }
    }

    /// A member of another cluster, whose volume was bound under this name, has nothing of this one.
    fn leave_out_others(&mut self, cluster: Option<&str>) {
        let Some(found) = self.member().map(|said| said.cluster_id.clone()) else { return };
        if cluster.is_some_and(|cluster| !found.is_empty() && found != cluster) {
            self.said = Err(format!("its volume has the data of another cluster, {found}"));
            self.volume = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::controller::FakeApi;

    pub(super) fn answers(name: &str, last: (u64, u64), revision: i64) -> Voter {
        let said = StatusJson {
            phase: "member".to_owned(),
            last_term: last.0,
            last_index: last.1,
            revision,
            ..StatusJson::default()
        };
        let volume = Some("pv".to_owned());
        Voter { name: name.to_owned(), said: Ok(Box::new(said)), votes: true, node: None, volume }
    }

    pub(super) fn found(voters: Vec<Voter>, backup: Option<i64>) -> Found {
        let answering = voters.iter().filter(|voter| voter.votes && voter.member().is_some()).count();
        let nightly = |revision| BackupSummary {
            name: Some("nightly".to_owned()),
            revision: Some(revision),
            ..BackupSummary::default()
        };
        Found {
            namespace: "shop".to_owned(),
            name: "orders".to_owned(),
            majority: Majority { names: voters.iter().map(|voter| voter.name.clone()).collect(), answering },
            voters,
            others: Vec::new(),
            learners: Vec::new(),
            backup: backup.map(nightly),
            is_hibernated: false,
            is_recovering: false,
        }
    }

    pub(super) fn silent(name: &str, volume: bool) -> Voter {
        let volume = volume.then(|| "pv".to_owned());
        let said = Err("it has no pod".to_owned());
        Voter { name: name.to_owned(), said, votes: true, node: None, volume }
    }

    #[test]
    fn the_backup_that_has_most_is_named_and_not_the_newest() {
        let backup = |name: &str, cluster_id: &str, revision: i64, at: &str| -> RaftBackup {
            serde_json::from_value(json!({
                "apiVersion": "outrigger.dev/v1alpha1", "kind": "RaftBackup", "metadata": {"name": name}, "spec": {"cluster": "orders"},
                "status": {"phase": "Complete", "clusterID": cluster_id, "revision": revision, "completedAt": at},
            }))
            .unwrap()
        };
        let backups = [
            backup("nightly", "c1", 5000, "2026-12-01T00:00:00Z"),
            backup("stale", "c1", 3000, "2026-12-02T00:00:00Z"),
            backup("of-the-former", "c0", 9000, "2026-11-01T00:00:00Z"),
        ];
        let newest = |revision| BackupSummary {
            name: Some("newest".to_owned()),
            revision: Some(revision),
            ..BackupSummary::default()
        };
        let named = |found: Option<BackupSummary>| found.and_then(|found| found.name);
        let ours = ("orders", Some("c1"));
        assert_eq!(named(fullest(&backups, ours, Some(newest(3000)))).as_deref(), Some("nightly"));
        assert_eq!(named(fullest(&backups, ours, Some(newest(6000)))).as_deref(), Some("newest"));
        assert_eq!(named(fullest(&backups, ("carts", None), None)), None);
    }

    #[test]
    fn a_volume_of_another_cluster_is_no_volume_of_this_one() {
        let of = |cluster: &str| {
            let mut voter = answers("orders-0", (2, 9), 5);
            if let Ok(said) = &mut voter.said {
                cluster.clone_into(&mut said.cluster_id);
            }
            voter.leave_out_others(Some("c1"));
            (voter.member().is_some(), voter.may_return())
        };
        assert_eq!((of("c1"), of("c0")), ((true, false), (false, false)));
    }

    #[tokio::test]
    async fn an_rbac_denial_is_an_error_and_not_an_unreachable_member() {
        let (api, core) = (FakeApi::default(), "/api/v1/namespaces/shop");
        let cluster = json!({
            "apiVersion": "outrigger.dev/v1alpha1", "kind": "RaftCluster", "metadata": {"name": "orders"},
            "spec": {"replicas": 1}, "status": {"clusterID": "000000000000000a"},
        });
        api.put("/apis/outrigger.dev/v1alpha1/namespaces/shop/raftclusters/orders", cluster);
        api.put(
            &format!("{core}/pods"),
            json!({"metadata": {}, "items": [{"metadata": {"name": "orders-0"}}]}),
        );
        api.put(&format!("{core}/persistentvolumeclaims"), json!({"metadata": {}, "items": []}));
        let reader = ClusterReader { client: &api.client(), namespace: "shop", name: "orders" };
        let exec = format!("{core}/pods/orders-0/exec");

        // The API server cannot reach the kubelet.
        api.refuse(&exec, 500);
        let voters = look(&reader).await.unwrap().voters;
        assert!(matches!(voters.as_slice(), [Voter { said: Err(_), .. }]), "{voters:?}");

        api.refuse(&exec, 403);
        let error = look(&reader).await.unwrap_err().to_string();
        assert!(error.contains("RBAC") && error.contains("pods/exec"), "{error}");
    }
}

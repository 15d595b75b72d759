//! `kubectl outrigger quorum`: who has what, and the way back that loses least. It only looks.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::api::ListParams;
use kube::{Api, ResourceExt as _};
use outrigger_proto::status_json::StatusJson;
use outrigger_resources::cluster::build::{CLUSTER_ANNOTATION, CLUSTER_LABEL, claim_name};
use outrigger_resources::cluster::recovery;
use outrigger_resources::cluster::validate;
use outrigger_resources::crd::backup::{BackupPhase, BackupSummary, RaftBackup};
use outrigger_text::error_chain;

use super::ask;
use super::cluster_reader::{ClusterReader, api_error};
use super::errors::PluginError;

mod advice;
#[cfg(test)]
mod consistency;
mod proposal;
mod voters;

pub(super) use advice::{members, render};
pub(super) use proposal::{Proposal, can_put_back, from_backup, propose};
use voters::Majority;

/// How long a sidecar that has just responded may take to list a directory.
const LIST_WITHIN: Duration = Duration::from_secs(10);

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
    /// Its PVC was deleted, so its data is lost when its pod stops.
    is_terminating: bool,
    /// Its volume has the cluster's data in the directory to which an interrupted recovery has moved it.
    is_set_aside: bool,
}

/// What was found.
#[derive(Clone, Debug)]
pub(super) struct Found {
    pub(super) namespace: String,
    pub(super) name: String,
    /// The cluster's ID, by the members, the status or the PVCs.
    pub(super) cluster: Option<String>,
    /// Those that vote, and members that answer without a vote: they may have the newest data.
    pub(super) voters: Vec<Voter>,
    /// The other pods of the voters' StatefulSet.
    others: Vec<Voter>,
    learners: Vec<Voter>,
    majority: Majority,
    /// The backup with the highest revision.
    pub(super) backup: Option<BackupSummary>,
    pub(super) is_hibernated: bool,
    is_paused: bool,
    is_recovering: bool,
    /// `status.recovery` exists.
    has_record: bool,
}

impl Found {
    /// Every pod of the voters' StatefulSet.
    fn pods(&self) -> impl Iterator<Item = &Voter> {
        self.voters.iter().chain(&self.others)
    }

    /// How many more voters have to respond for a quorum.
    fn missing(&self) -> usize {
        (self.majority.names.len() / 2 + 1).saturating_sub(self.majority.answering)
    }

    /// The same, once the data that an interrupted recovery has set aside is back.
    fn missing_after_put_back(&self) -> usize {
        self.missing()
            .saturating_sub(self.set_aside().filter(|pod| self.majority.names.contains(&pod.name)).count())
    }

    fn set_aside(&self) -> impl Iterator<Item = &Voter> {
        self.pods().filter(|pod| pod.is_set_aside)
    }

    /// The backup's name and revision.
    fn named_backup(&self) -> Option<(&str, i64)> {
        let backup = self.backup.as_ref()?;
        let archived = backup
            .archive
            .as_ref()
            .and_then(|archive| archive.revision)
            .filter(|end| Some(*end) >= backup.revision);
        archived.map(|revision| ("archive:end", revision)).or(backup.name.as_deref().zip(backup.revision))
    }

    /// The member with the most up-to-date log.
    fn newest(&self) -> Option<(&Voter, &StatusJson)> {
        let members = self.pods().filter_map(|voter| Some((voter, voter.member()?)));
        // Of equal logs, the operator takes the first.
        members.min_by_key(|(_, said)| Reverse((said.last_term, said.last_index)))
    }
}

/// A volume that has a member's data.
#[derive(Clone, Debug, Default)]
struct Volume {
    /// The id of its cluster.
    cluster: String,
    /// The PersistentVolume; `None` while the claim has none.
    name: Option<String>,
    /// The replaced cluster whose data the PVC is kept for.
    retired: Option<String>,
    is_terminating: bool,
}

/// The volumes with data, by the names of their pods.
type Volumes = BTreeMap<String, Volume>;

/// Reads the voters and their volumes, and asks each voter that runs.
pub(super) async fn look(reader: &ClusterReader<'_>) -> Result<Found, PluginError> {
    let (cluster, pods, learners, volumes) =
        tokio::try_join!(reader.cluster(), reader.members(), reader.learners(), volumes(reader))?;
    let is_recovering = recovery::active(&cluster).is_some();
    let (wanted, _) = validate::read(&cluster);
    let (spec, status) = (cluster.spec, cluster.status.unwrap_or_default());
    let api = reader.pods();
    let asked = async |names: BTreeSet<String>| {
        let voters = names.into_iter().map(|name| {
            let pod = pods.iter().chain(&learners).find(|pod| pod.name_any() == name);
            let volume = volumes.get(&name);
            voter(&api, name, pod, volume)
        });
        join_all(voters).await.into_iter().collect::<Result<Vec<_>, _>>()
    };
    let expected = voters::expected(reader.name, wanted.sizes, &status, &volumes);
    let mut voters = asked(expected.clone()).await?;
    let cluster_id = voters::identity(&voters, status.cluster_id.as_deref(), &volumes);
    let leave_out = async |voters: &mut [Voter]| {
        let asked = voters.iter_mut().map(|voter| voter.find_set_aside(&api, cluster_id.as_deref()));
        join_all(asked).await;
        voters.iter_mut().for_each(|voter| voter.leave_out_others(cluster_id.as_deref()));
    };
    leave_out(&mut voters).await;
    let majority = match voters::configured(&voters) {
        Some(configured) => {
            let met: BTreeSet<String> = voters.iter().map(|voter| voter.name.clone()).collect();
            let mut more = asked(configured.names().difference(&met).cloned().collect()).await?;
            leave_out(&mut more).await;
            voters.extend(more);
            configured.mark(&mut voters);
            configured.weakest(&voters)
        }
        None => Majority::unconfigured(expected, &voters),
    };
    let wanted = wanted.sizes.pods().filter(|pod| pod.votes()).map(|pod| wanted.name.pod(pod));
    let is_other = |name: &String| voters.iter().all(|voter| voter.name != *name);
    let others = pods.iter().map(kube::ResourceExt::name_any).chain(wanted).filter(is_other).collect();
    let (mut others, mut of_learners) =
        tokio::try_join!(asked(others), asked(learners.iter().map(kube::ResourceExt::name_any).collect()))?;
    tokio::join!(leave_out(&mut others), leave_out(&mut of_learners));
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
        is_paused: spec.paused,
        has_record: status.recovery.is_some(),
        cluster: cluster_id.or(status.cluster_id),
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
        let retired = recovery::retired_on(&claim).map(|retired| retired.to_string());
        let is_terminating = claim.metadata.deletion_timestamp.is_some();
        Some((pod, Volume { cluster, name: claim.spec?.volume_name, retired, is_terminating }))
    });
    Ok(with_data.collect())
}

async fn voter(
    api: &Api<Pod>,
    name: String,
    pod: Option<&Pod>,
    volume: Option<&Volume>,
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
    let Volume { name: volume, is_terminating, .. } = volume.cloned().unwrap_or_default();
    Ok(Voter { name, said, votes: true, node, volume, is_terminating, is_set_aside: false })
}

/// The backup with the highest revision: the newest may have been taken of a member that was behind.
async fn backup(
    reader: &ClusterReader<'_>,
    cluster: Option<&str>,
    newest: Option<BackupSummary>,
) -> Option<BackupSummary> {
    let api: Api<RaftBackup> = Api::namespaced(reader.client.clone(), reader.namespace);
    match api.list(&ListParams::default()).await {
        // The status may name a RaftBackup that was deleted since.
        Ok(backups) => fullest(&backups.items, reader.name, cluster),
        // Without the right to list them, the newest is known from the cluster's status.
        Err(_) => newest,
    }
}

fn fullest(backups: &[RaftBackup], name: &str, cluster: Option<&str>) -> Option<BackupSummary> {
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
    complete
        .max_by(|one, other| (one.revision, &one.last_success).cmp(&(other.revision, &other.last_success)))
}

impl Voter {
    /// Its status, if it is a member with its data.
    fn member(&self) -> Option<&StatusJson> {
        self.said.as_deref().ok().filter(|said| said.phase == "member")
    }

    /// Whether a recovery can read its data now.
    fn has_data(&self) -> bool {
        self.member().is_some() || self.is_set_aside
    }

    /// Whether it may still run although it does not respond.
    fn may_run(&self) -> bool {
        self.said.is_err() && self.node.is_some() && !self.is_set_aside
    }

    /// Whether it may come back with what it had: its PVC had data and may only be unreachable or unmounted, or it halted on intact data.
    fn may_return(&self) -> bool {
        match &self.said {
            _ if self.is_set_aside => false,
            Err(_) => self.volume.is_some(),
            Ok(said) if said.phase == "faulted" => said.fault_kind != "damaged",
            Ok(said) => said.phase != "member" && self.volume.is_some(),
        }
    }

    /// Asks a sidecar that runs no cluster, or one that never served, whether its volume has this cluster's data in a retired directory.
    async fn find_set_aside(&mut self, api: &Api<Pod>, cluster: Option<&str>) {
        let (Ok(said), Some(cluster)) = (&self.said, cluster) else { return };
        if said.phase != "faulted" && !said.formed && said.cluster_id != cluster {
            // A sidecar without this command has never retired anything.
            let listed =
                ask::run(api, &self.name, &["retired", "list"], LIST_WITHIN).await.unwrap_or_default();
            self.is_set_aside = listed.lines().any(|dir| dir.ends_with(&format!("-{cluster}")));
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
    use outrigger_kube::FakeApi;
    use serde_json::json;

    use super::*;

    pub(super) fn answers(name: &str, last: (u64, u64), revision: i64) -> Voter {
        let said = StatusJson {
            phase: "member".to_owned(),
            last_term: last.0,
            last_index: last.1,
            revision,
            ..StatusJson::default()
        };
        Voter { said: Ok(Box::new(said)), ..silent(name, true) }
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
            is_paused: false,
            is_recovering: false,
            has_record: false,
            cluster: Some("c1".to_owned()),
        }
    }

    pub(super) fn silent(name: &str, volume: bool) -> Voter {
        let volume = volume.then(|| "pv".to_owned());
        let said = Err("it has no pod".to_owned());
        Voter {
            name: name.to_owned(),
            said,
            votes: true,
            node: None,
            volume,
            is_terminating: false,
            is_set_aside: false,
        }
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
        let named = |found: Option<BackupSummary>| found.and_then(|found| found.name);
        assert_eq!(named(fullest(&backups, "orders", Some("c1"))).as_deref(), Some("nightly"));
        assert_eq!(named(fullest(&backups, "carts", None)), None);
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

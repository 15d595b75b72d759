//! What the router reads of a RaftCluster: whether it has a leader Service, and what that follows.
//!
//! It follows the status, not the spec, so the Service of a paused cluster keeps following its leader and ignores edits.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use outrigger_proto::v1::WatchLeaderRequest;
use outrigger_proto::v1::watch_leader_request::Source;
use outrigger_resources::cluster::founding::Founding;
use outrigger_resources::cluster::ids::{ClusterId, ClusterName};
use outrigger_resources::cluster::leader_service::labels::SourceId;
use outrigger_resources::cluster::register;
use outrigger_resources::crd::leader_service::LeaderServiceStatus;
use outrigger_resources::crd::{FoundingStatus, RaftCluster};
use serde::Deserialize;
use serde_json::Value;

use crate::controller::leader::owners::Owners;
use crate::controller::objects::watched::lean_metadata;

/// A RaftCluster's namespace and name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    pub(super) namespace: String,
    pub(super) name: ClusterName,
}

impl Key {
    pub(super) fn of(cluster: &ObjectMeta) -> Self {
        let (namespace, name) = (cluster.namespace.clone(), cluster.name.clone());
        Self { namespace: namespace.unwrap_or_default(), name: ClusterName(name.unwrap_or_default()) }
    }
}

/// A cluster with a leader Service. Versions of different targets cannot be compared, so each target gets its own task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Target {
    pub(super) cluster: Key,
    pub(super) uid: String,
    cluster_id: ClusterId,
    key: Option<String>,
    election: Option<String>,
    /// A former leader's pod holds its clients, and passes them on to the next one.
    pub(super) is_gated: bool,
}

impl Target {
    /// `None` if the cluster has no leader Service, or is not bootstrapped.
    pub(crate) fn of(cluster: &RaftCluster) -> Option<Self> {
        let status = cluster.status.as_ref()?;
        Self::new(&cluster.metadata, &status.founding, status.leader_service.clone()?)
    }

    fn new(metadata: &ObjectMeta, founding: &FoundingStatus, service: LeaderServiceStatus) -> Option<Self> {
        let Ok(Founding::Latched(cluster_id)) = register::from_status(founding) else { return None };
        let uid = metadata.uid.clone().unwrap_or_default();
        Some(Self {
            cluster: Key::of(metadata),
            uid,
            cluster_id,
            key: service.key,
            election: service.election,
            is_gated: service.gated,
        })
    }

    pub(super) fn request(&self) -> WatchLeaderRequest {
        let key = self.key.clone().map(|key| Source::Key(key.into()));
        let source = key.or_else(|| self.election.clone().map(|name| Source::Election(name.into())));
        WatchLeaderRequest { cluster_id: self.cluster_id.get(), source }
    }

    /// The hash in the stamps. Replicas of different releases must compute the same one.
    pub(super) fn source(&self) -> SourceId {
        let source = match (&self.key, &self.election) {
            (Some(key), _) => format!("key {key}"),
            (None, Some(election)) => format!("election {election}"),
            (None, None) => "raft".to_owned(),
        };
        let text = format!("{} {source}", self.cluster_id);
        let digest = ring::digest::digest(&ring::digest::SHA256, text.as_bytes());
        SourceId(digest.as_ref().first_chunk().copied().map_or(0, u64::from_be_bytes))
    }
}

/// A RaftCluster without its spec. It parses whatever the spec holds, so one unreadable cluster does not hide the others.
#[derive(Clone, Debug, Deserialize, kube::Resource)]
#[resource(inherit = RaftCluster)]
pub(super) struct WatchedCluster {
    #[serde(deserialize_with = "lean_metadata")]
    pub(super) metadata: ObjectMeta,
    status: Option<WatchedStatus>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct WatchedStatus {
    founding: Value,
    leader_service: Value,
    operator: Option<String>,
}

impl WatchedCluster {
    /// As [`Target::of`], and `None` if another release of the operator manages the cluster.
    pub(super) fn target(&self, owners: &Owners) -> Option<Target> {
        let status = self.status.as_ref().filter(|status| owners.is_ours(status.operator.as_deref()))?;
        let founding = FoundingStatus::deserialize(&status.founding).ok()?;
        Target::new(&self.metadata, &founding, LeaderServiceStatus::deserialize(&status.leader_service).ok()?)
    }
}

//! Keeps the client CA for as long as the data, and warns when data gets another CA.
//!
//! Clients hold copies of the CA certificate that the operator cannot update.

use k8s_openapi::api::core::v1::Secret;
use kube::{Api, Client, ResourceExt as _};
use outrigger_resources::certificates::{Files, provided};
use outrigger_resources::cluster::build::{self, CLIENT_CA_FILE, INSTANCE_LABEL};
use outrigger_resources::cluster::ids::ClusterName;
use outrigger_resources::crd::RaftCluster;
use outrigger_resources::crd::events::EventReason;
use outrigger_tls::{BACKDATED_SECONDS, Validity};

use super::apply::ASKED_ANNOTATION;
use super::certificates::files;
use super::events::Note;

/// How far the operator's clock may be behind the API server's.
const CLOCK_SKEW_SECONDS: i64 = 2;

/// What one reconcile did to the client CA.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum CaChange {
    /// It was kept, or rotated with an overlap.
    #[default]
    Kept,
    /// No earlier one was found.
    Created,
    /// It has replaced another without an overlap.
    Replaced,
}

impl CaChange {
    /// Compares the CAs in `bundle` with what the Secrets of the issuer and of the members had before.
    pub(super) fn of(bundle: &str, issuer: &Files, members: &Files) -> Self {
        let before =
            members.get(CLIENT_CA_FILE).cloned().unwrap_or_else(|| issuer.values().cloned().collect());
        if before.is_empty() {
            Self::Created
        } else if provided::overlap(bundle, &before) {
            Self::Kept
        } else {
            Self::Replaced
        }
    }

    /// The Event for it. `adopts_volumes`: the data is older than the RaftCluster.
    pub(crate) fn warning(self, cluster: &ClusterName, adopts_volumes: bool) -> Option<Note> {
        match self {
            Self::Replaced => Some(warning(cluster, "the client CA was replaced")),
            Self::Created if adopts_volumes => {
                Some(warning(cluster, "the existing volumes got a new client CA"))
            }
            Self::Created | Self::Kept => None,
        }
    }
}

/// The Event for a cluster that was restored without its CA. Like any Event, it is dropped on an error.
pub(crate) async fn warning_after_restore(client: &Client, cluster: &RaftCluster) -> Option<Note> {
    cluster.spec.tls.as_ref()?;
    let name = ClusterName(cluster.name_any());
    let api: Api<Secret> = Api::namespaced(client.clone(), &cluster.namespace()?);
    let issuer = files(&api.get(&build::client_issuer_name(&name)).await.ok()?);
    let created = Validity::of_pem(issuer.get("ca.crt")?).ok()?.from + BACKDATED_SECONDS;
    let is_new = created + CLOCK_SKEW_SECONDS >= cluster.creation_timestamp()?.0.as_second();
    is_new.then(|| warning(&name, "the restored data got a new client CA"))
}

/// Lets a Secret outlive its RaftCluster: neither the garbage collector nor Argo CD deletes it.
pub(super) fn retain(secret: &mut Secret) {
    secret.metadata.owner_references = None;
    secret.labels_mut().remove(INSTANCE_LABEL);
    // `is_ours` accepts this annotation in place of the full set of labels.
    secret.annotations_mut().insert(ASKED_ANNOTATION.to_owned(), "retained".to_owned());
}

fn warning(cluster: &ClusterName, cause: &str) -> Note {
    let message = format!(
        "{cause}, so clients with certificates of an earlier one cannot connect: give them the new files, or restore \
         Secret {} from a backup",
        build::client_issuer_name(cluster)
    );
    Note::warning(EventReason::ClientCAReplaced, message)
}

//! Asks the cluster that a restore replaces whether the store has its users and roles.

use outrigger_proto::etcdserverpb::auth_client::AuthClient;
use outrigger_proto::etcdserverpb::{AuthStatusRequest, AuthStatusResponse};
use outrigger_text::error_chain;

use super::latest::State;
use crate::error::RestoreError;
use crate::members::candidates;
use crate::options::RunningCluster;

/// Why the cluster may have other users or roles than the newest `stored` state; `None` if it has the same.
pub(super) async fn unstored(cluster: RunningCluster<'_>, stored: &State) -> Option<String> {
    match status(cluster).await {
        Ok(status) if is_stored(&status, stored) => None,
        Ok(_) => Some("the running cluster has users or roles that are not in the store yet".to_owned()),
        Err(error) => Some(format!(
            "the running cluster may have users or roles that are not in the store, and cannot be asked ({})",
            error_chain(&error)
        )),
    }
}

/// Every change raises the auth revision, except enabling auth. Two cluster IDs may reach one revision by different changes.
fn is_stored(status: &AuthStatusResponse, stored: &State) -> bool {
    let is_same_cluster = status.header.as_ref().is_some_and(|it| Some(it.cluster_id) == stored.cluster);
    (status.auth_revision, status.enabled) == (stored.auth.revision(), stored.auth.is_enabled())
        && (is_same_cluster || stored.auth.is_unused())
}

/// A quorum confirms the response.
async fn status(cluster: RunningCluster<'_>) -> Result<AuthStatusResponse, RestoreError> {
    let RunningCluster { endpoints, members, connect_retry } = cluster;
    let mut problems = Vec::new();
    for member in candidates(endpoints, members, connect_retry).await? {
        let ask = async {
            let asked = endpoints.member_channel(&member.address, None).await?;
            asked.read(AuthClient::new(asked.client.clone()).auth_status(AuthStatusRequest {})).await
        };
        match ask.await {
            Ok(response) => return Ok(response.into_inner()),
            Err(error) => problems.push(error_chain(&error)),
        }
    }
    Err(RestoreError::Incomplete(problems.join("; ")))
}

//! Asks the seeds for their status, and a member to admit this one.

use std::time::Duration;

use outrigger_core::level::Level;
use outrigger_core::roster::Route;
use outrigger_core::types::{ClusterId, MemberId};
use outrigger_proto::v1::admin_client::AdminClient;
use outrigger_proto::v1::{JoinRequest, Phase, StatusRequest};
use outrigger_shell::joining::JOIN_TIMEOUT;
use outrigger_text::error_chain;
use outrigger_tls::Expected;
use tonic::Status;

use crate::net::discovery::{Discovery, DiscoveryError};
use crate::runtime::transport::dial::Dialer;

/// Time limit of a status request: a seed answers within milliseconds or is down.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

/// What a seed says of itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Seed {
    pub(super) address: String,
    pub(super) name: String,
    pub(super) member: MemberId,
    pub(super) phase: Phase,
    pub(super) cluster: ClusterId,
}

/// The seeds that answer, in the order of their addresses, and all addresses that were asked.
///
/// # Errors
/// When DNS gives no address.
pub(super) async fn ask(
    discovery: &Discovery,
    dialer: &Dialer,
) -> Result<(Vec<Seed>, Vec<String>), DiscoveryError> {
    let asked = discovery.seeds().await?;
    let answers = asked.iter().cloned().map(|address| status(dialer, address));
    Ok((futures::future::join_all(answers).await.into_iter().flatten().collect(), asked))
}

async fn status(dialer: &Dialer, address: String) -> Option<Seed> {
    let question = async {
        let (channel, _) =
            dialer.dial(&address, Expected::AnyMember).await.map_err(|error| error_chain(&error))?;
        let answer = AdminClient::new(channel).status(StatusRequest {}).await;
        answer.map(tonic::Response::into_inner).map_err(|status| status.message().to_string())
    };
    let answer = match tokio::time::timeout(STATUS_TIMEOUT, question).await {
        Ok(Ok(answer)) => answer,
        Ok(Err(error)) => {
            tracing::debug!(address, error, "a seed does not respond");
            return None;
        }
        Err(_) => return None,
    };
    let phase = answer.phase();
    let (member, cluster) = (MemberId(answer.member_id), ClusterId(answer.cluster_id));
    Some(Seed { name: answer.name, address, member, phase, cluster })
}

/// Asks a member to admit this one, and returns the routes of all members.
///
/// # Errors
/// The member's refusal, or why it cannot be reached.
pub(super) async fn join(
    dialer: &Dialer,
    seed: &Seed,
    own: &Route,
    abandoned: &[ClusterId],
) -> Result<Vec<Route>, Status> {
    let request = JoinRequest {
        cluster_id: seed.cluster.0,
        member_id: own.id.0,
        name: own.name.clone(),
        address: own.address.clone(),
        version: own.version.clone(),
        client_url: own.client_url.clone(),
        level: own.level.0,
        abandoned: abandoned.iter().map(|cluster| cluster.0).collect(),
    };
    let question = async {
        let dialled = dialer.dial(&seed.address, Expected::Member(&seed.name)).await;
        let (channel, _) = dialled.map_err(|error| Status::unavailable(error_chain(&error)))?;
        AdminClient::new(channel).join(request).await
    };
    let answer = tokio::time::timeout(JOIN_TIMEOUT, question)
        .await
        .map_err(|_| Status::deadline_exceeded("no response to the join request"))??
        .into_inner();
    if answer.cluster_id != seed.cluster.0 {
        return Err(Status::failed_precondition("the response is from another cluster"));
    }
    Ok(answer
        .members
        .into_iter()
        .map(|member| Route {
            id: MemberId(member.id),
            name: member.name,
            address: member.address,
            // The lowest version: any address in the log replaces this one.
            address_version: 0,
            version: member.version,
            client_url: member.client_url,
            level: Level::from_wire(member.level),
        })
        .collect())
}

//! The other voters, as *relays* that renew the lease while this pod's sidecar restarts. See [`outrigger_settings::renewal`].

use std::net::SocketAddr;
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use outrigger_proto::etcdserverpb::{Member, MemberListResponse};
use outrigger_settings::HTTP_PORT;
use outrigger_settings::renewal::{Claim, PATH, PROOF_HEADER};
use tokio::net::lookup_host;
use tokio::time::timeout;
use url::Url;

use super::{check, now};

#[derive(Debug, Default)]
pub(super) struct Relays(Vec<SocketAddr>);

impl Relays {
    /// Those that respond in time. There are none unless they are a quorum, because no lease could be renewed otherwise.
    pub(super) async fn find(list: &MemberListResponse, lease: i64, within: Duration) -> Self {
        let own = list.header.as_ref().map(|header| header.member_id);
        let voters = Vec::from_iter(list.members.iter().filter(|member| !member.is_learner));
        let others = voters.iter().filter(|member| Some(member.id) != own);
        let reached = join_all(others.map(|member| timeout(within, reach(member, lease)))).await;
        let addresses = Vec::from_iter(reached.into_iter().flatten().flatten());
        Self(if addresses.len() > voters.len() / 2 { addresses } else { Vec::new() })
    }

    pub(super) const fn exist(&self) -> bool {
        !self.0.is_empty()
    }

    /// Whether one of them has renewed the lease in time.
    pub(super) async fn renew(&self, lease: i64, within: Duration) -> bool {
        let attempts = FuturesUnordered::from_iter(self.0.iter().map(|address| ask(*address, lease)));
        timeout(within, attempts.any(async |claim| claim == Some(Claim::Renewed))).await.unwrap_or(false)
    }
}

async fn reach(member: &Member, lease: i64) -> Option<SocketAddr> {
    let url = Url::parse(member.peer_ur_ls.first()?).ok()?;
    let address = lookup_host(format!("{}:{HTTP_PORT}", url.host_str()?)).await.ok()?.next()?;
    ask(address, lease).await.map(|_| address)
}

/// What the member has proved.
async fn ask(address: SocketAddr, lease: i64) -> Option<Claim> {
    let nonce = u64::try_from(now().as_nanos()).ok()?;
    let url = format!("http://{address}{PATH}/{nonce}/{}", Claim::Request.proof(lease, nonce));
    let response = check::get(&Url::parse(&url).ok()?, &[]).await.ok()?;
    let proof = response.headers().get(PROOF_HEADER)?.as_bytes();
    [Claim::Renewed, Claim::Reached].into_iter().find(|claim| claim.is_proved(lease, nonce, proof))
}

//! Carries one step out by calling a member. Steps that change pods, volumes or the register are the caller's.

use crate::admin_client::{AdminClients, AdminError, Callee};
use crate::cluster::founding::Permit;
use crate::cluster::ids::{ClusterName, PodId};
use crate::cluster::plan::Step;
use crate::cluster::{facts, report};
use outrigger_proto::v1;
use outrigger_proto::v1::direct_singleton_request::Directive;

/// Whether a step was carried out, or is left to the caller.
#[derive(Debug)]
pub enum Work {
    /// The step was a call to a member, and is done.
    Called,
    /// The step is not a call: the caller carries it out.
    Ours(Step),
}

/// Carries out a step if it is a call to a member.
///
/// # Errors
/// The member refused, failed or did not answer; the next pass decides anew.
pub async fn call(
    step: Step,
    name: &ClusterName,
    at: impl Fn(PodId) -> String,
    clients: &AdminClients,
) -> Result<Work, AdminError> {
    let at = |pod: PodId| Callee { pod: name.pod(pod), address: at(pod) };
    match step {
        // A new cluster begins at revision 1, as etcd does. A restore begins at the clock's revision, even without a file.
        Step::Found { pod, permit, roster, seeds, revision_bump: 0, .. } if permit.staged.is_none() => {
            clients.found(&at(pod), found_request(&permit, &roster, seeds)).await?;
        }
        Step::Found { pod, permit, roster, seeds, revision_bump, exclude } => {
            let request = v1::RestoreRequest {
                founding: Some(found_request(&permit, &roster, seeds)),
                sha256: permit.staged.map(|staged| staged.0.to_vec().into()).unwrap_or_default(),
                revision_bump,
                exclude_leased_keys: exclude.leased_keys,
                exclude_prefixes: exclude.prefixes.into_iter().map(Into::into).collect(),
            };
            clients.restore(&at(pod), request).await?;
        }
        Step::Unstage { pod, member } => clients.unstage(&at(pod), member.get()).await?,
        Step::Scrub { pod } => clients.scrub(&at(pod)).await?,
        Step::Requeue { pod, token } => {
            clients.direct_singleton(&at(pod), Directive::RequeueToken(token)).await?
        }
        Step::Form { pod, cluster } => {
            clients.form(&at(pod), v1::FormRequest { cluster_id: cluster.get() }).await?;
        }
        Step::Abandon { pod, cluster } => {
            clients.abandon(&at(pod), v1::AbandonRequest { cluster_id: cluster.get() }).await?;
        }
        Step::Admit { pod, cluster, expected, roster } => {
            let request = v1::AdmitRequest {
                cluster_id: cluster.get(),
                expected_configuration_index: expected.0,
                roster: report::roster_to_wire(&roster),
            };
            clients.admit(&at(pod), request).await?;
        }
        Step::Transfer { pod, cluster, to } => {
            let request = v1::TransferRequest { cluster_id: cluster.get(), to: 0, to_name: name.pod(to) };
            clients.transfer(&at(pod), request).await?;
        }
        step @ (Step::SetPods { .. }
        | Step::WriteFounding { .. }
        | Step::Stage { .. }
        | Step::Recover(_)
        | Step::ReplaceVolume { .. }
        | Step::RestartPod { .. }) => return Ok(Work::Ours(step)),
    }
    Ok(Work::Called)
}

fn found_request(permit: &Permit, roster: &facts::Roster, seeds: Vec<facts::Peer>) -> v1::FoundRequest {
    let member = |peer: facts::Peer| v1::Member {
        id: peer.id.get(),
        name: peer.name,
        address: peer.address,
        voter: true,
        ..v1::Member::default()
    };
    v1::FoundRequest {
        cluster_id: permit.cluster.get(),
        member_id: permit.founder_member.get(),
        roster: report::roster_to_wire(roster),
        seeds: seeds.into_iter().map(member).collect(),
    }
}

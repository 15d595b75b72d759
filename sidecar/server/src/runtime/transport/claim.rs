//! Checks that a peer's call is meant for this member, and that its sender is who it claims to be.

use outrigger_core::level::Level;
use outrigger_core::types::{ClusterId, MemberId};
use outrigger_proto::v1::{CompareRequest, FetchValueRequest, Hello, SnapshotTarget};
use outrigger_shell::admission::{self, Called, Refused, TooOld};
use tonic::Status;

use super::Local;
use crate::net::tls::Caller;

/// The cluster, sender and target that a call names.
#[derive(Clone, Copy, Debug)]
pub struct Claim<'a> {
    cluster: u64,
    from: u64,
    to: u64,
    /// The sender's name, if the call contains it.
    name: Option<&'a str>,
}

impl<'a> Claim<'a> {
    /// The claim of a stream.
    #[must_use]
    pub fn of_hello(hello: &'a Hello) -> Self {
        Self { cluster: hello.cluster_id, from: hello.from, to: hello.to, name: Some(&hello.name) }
    }

    /// The claim of a comparison of replicas.
    #[must_use]
    pub fn of_comparison(request: &'a CompareRequest) -> Self {
        Self { cluster: request.cluster_id, from: request.from, to: request.to, name: Some(&request.name) }
    }

    /// The claim of a request for a value.
    #[must_use]
    pub fn of_fetch(request: &'a FetchValueRequest) -> Self {
        Self { cluster: request.cluster_id, from: request.from, to: request.to, name: Some(&request.name) }
    }

    /// The claim of a snapshot, which does not repeat the sender's name.
    #[must_use]
    pub fn of_target(target: &SnapshotTarget) -> Self {
        Self { cluster: target.cluster_id, from: target.from, to: target.to, name: None }
    }
}

/// Returns the sender, if the call is meant for this member and the certificate fits the sender; counts refusals.
///
/// # Errors
/// `FAILED_PRECONDITION` for another cluster or another target, `PERMISSION_DENIED` for a removed sender or another
/// member's certificate, `UNAVAILABLE` for a sender that is being removed, `INVALID_ARGUMENT` for an impossible sender.
pub fn verify(local: &Local, caller: &Caller, claim: &Claim<'_>) -> Result<MemberId, Status> {
    let refused = |(reason, status): (&'static str, Status)| {
        local.metrics.peer_refused(reason);
        status
    };
    let from = judge(local, claim).map_err(refused)?;
    vouch(local, caller, from, claim.name).map_err(|status| refused(("wrong_certificate", *status)))?;
    Ok(from)
}

/// Checks that the sender of a hello understands [`Level::OLDEST`]; counts refusals.
pub(super) fn check_level(local: &Local, hello: &Hello) -> Result<(), TooOld> {
    admission::check_level(&hello.name, &hello.version, Level::from_wire(hello.level))
        .inspect_err(|_| local.metrics.peer_refused("too_old"))
}

/// Checks that the certificate names the member that the sender claims to be, and the one that is known by its id.
///
/// For an id that is unknown here only the claimed name is checked, if the call contains one.
pub(super) fn vouch(
    local: &Local,
    caller: &Caller,
    from: MemberId,
    claimed: Option<&str>,
) -> Result<(), Box<Status>> {
    let status = local.node.status();
    let known = status.members.iter().find(|member| member.route.id == from);
    let known = known.map(|member| member.route.name.as_str()).filter(|name| !name.is_empty());
    claimed.into_iter().chain(known).try_for_each(|name| caller.vouch_for(name))
}

/// The sender, or the refusal with its `reason` in the metrics.
fn judge(local: &Local, claim: &Claim<'_>) -> Result<MemberId, (&'static str, Status)> {
    let said = admission::Claim {
        cluster: ClusterId(claim.cluster),
        from: MemberId(claim.from),
        to: MemberId(claim.to),
    };
    let status = local.node.status();
    let called = Called {
        cluster: local.cluster,
        member: local.own.id,
        tombstones: &status.tombstones,
        removal_settled: status.removal_settled,
    };
    admission::judge(&called, &said).map_err(|refused| refusal(local, &said, refused))
}

fn refusal(local: &Local, claim: &admission::Claim, refused: Refused) -> (&'static str, Status) {
    let admission::Claim { cluster, from, to } = *claim;
    match refused {
        Refused::WrongCluster => {
            let text = format!(
                "cluster id mismatch: this member belongs to cluster {:016x}, the caller to {:016x}; two clusters \
                 share a DNS name or an address",
                local.cluster.0, cluster.0
            );
            ("wrong_cluster", Status::failed_precondition(text))
        }
        Refused::WrongTarget => {
            let text = format!(
                "member id mismatch: this is member {:016x} ({}), the caller wants {:016x}; its address map is older \
                 than this disk",
                local.own.id.0, local.own.name, to.0
            );
            ("wrong_target", Status::failed_precondition(text))
        }
        Refused::ImpossibleSender => {
            let text = format!("member {:016x} cannot be the sender", from.0);
            ("impossible_sender", Status::invalid_argument(text))
        }
        Refused::Removed => ("removed_sender", Status::permission_denied(removed_text(local.cluster, from))),
        Refused::BeingRemoved => {
            let text = format!("member {:016x} is being removed: ask the leader again", from.0);
            ("removed_sender", Status::unavailable(text))
        }
    }
}

/// The text that a removed member is sent, which it compares word for word: a proxy could send the same status code.
#[must_use]
pub fn removed_text(cluster: ClusterId, member: MemberId) -> String {
    format!(
        "member {:016x} was removed from cluster {:016x}: its data must be moved aside and a new id taken",
        member.0, cluster.0
    )
}

/// The node is gone: the caller should dial again later.
pub(super) fn stopped<T, E>(outcome: Result<T, E>) -> Result<T, Status> {
    outcome.map_err(|_| Status::unavailable("this member stops"))
}

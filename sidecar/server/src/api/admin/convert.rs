//! Conversions between `outrigger.v1` and core's types.

use bytes::Bytes;
use outrigger_core::admin::{AdminRequest, MemberSelector};
use outrigger_core::level::Level;
use outrigger_core::roster::{RosterEntry, RosterRole, Route};
use outrigger_core::types::{ClusterId, Index, MemberId};
use outrigger_proto::restore::prefix_problem;
use outrigger_proto::v1;
use outrigger_storage::identity::{Sha256, Staged};
use tonic::{Code, Status};

use crate::api::refusals::unreadable_code;
use crate::etcd_file::Exclusions;
use crate::handle::lifecycle_commands::{Beginning, Founding, FoundingRefusal, LifecycleRefusal};

/// # Errors
/// `InvalidArgument` for 0.
pub(super) fn cluster(id: u64) -> Result<ClusterId, Status> {
    if id == 0 {
        return Err(Status::invalid_argument("cluster_id is 0: send the id that Status reports"));
    }
    Ok(ClusterId(id))
}

/// 0 means that any configuration will do.
pub(super) fn expected(index: u64) -> Option<Index> {
    (index != 0).then_some(Index(index))
}

/// # Errors
/// `InvalidArgument` for an empty or duplicate name.
pub(super) fn roster(entries: Vec<v1::RosterEntry>) -> Result<Vec<RosterEntry>, Status> {
    let roster: Vec<RosterEntry> = entries
        .into_iter()
        .map(|entry| RosterEntry { name: entry.name, role: RosterRole::from_flag(entry.learner) })
        .collect();
    let mut names: Vec<&str> = roster.iter().map(|entry| entry.name.as_str()).collect();
    names.sort_unstable();
    if names.first().is_some_and(|name| name.is_empty()) {
        return Err(Status::invalid_argument("the roster has an entry without a name"));
    }
    let twice = names.iter().zip(names.iter().skip(1)).find(|(one, next)| one == next);
    match twice {
        Some((name, _)) => Err(Status::invalid_argument(format!("the roster names {name} twice"))),
        None => Ok(roster),
    }
}

pub(super) fn route(member: v1::Member) -> Route {
    Route {
        id: MemberId(member.id),
        name: member.name,
        address: member.address,
        address_version: 0,
        version: member.version,
        client_url: member.client_url,
        level: Level::from_wire(member.level),
    }
}

pub(super) fn staged(staged: Staged) -> v1::Staged {
    let Staged { sha256, source, bytes, keys, revision } = staged;
    v1::Staged { sha256: Bytes::copy_from_slice(&sha256.0), source, bytes, keys, revision }
}

/// # Errors
/// `InvalidArgument` for a digest of another length.
pub(super) fn sha256(digest: &[u8]) -> Result<Sha256, Status> {
    digest.try_into().map(Sha256).map_err(|_| Status::invalid_argument("sha256 must be 32 bytes long"))
}

/// # Errors
/// `InvalidArgument` without a founding's fields, for a digest of another length, a negative bump, or an invalid prefix.
pub(super) fn beginning(request: v1::RestoreRequest) -> Result<(v1::FoundRequest, Beginning), Status> {
    let v1::RestoreRequest { founding, sha256: digest, revision_bump, exclude_leased_keys, exclude_prefixes } =
        request;
    let founding = founding.ok_or_else(|| Status::invalid_argument("founding is missing"))?;
    let sha256 = (!digest.is_empty()).then(|| sha256(&digest)).transpose()?;
    if let Some(problem) = prefix_problem(&exclude_prefixes) {
        return Err(Status::invalid_argument(format!("exclude_prefixes: {problem}")));
    }
    if revision_bump < 0 {
        return Err(Status::invalid_argument(
            "revision_bump is negative: clients would see old revisions again",
        ));
    }
    let revision_bump = Some(revision_bump).filter(|bump| *bump != 0);
    let exclude = Exclusions { leased_keys: exclude_leased_keys, prefixes: exclude_prefixes };
    Ok((founding, Beginning { sha256, revision_bump, exclude }))
}

/// # Errors
/// `InvalidArgument` for a cluster or a roster that cannot be.
pub(super) fn founding(request: v1::FoundRequest) -> Result<Founding, Status> {
    let v1::FoundRequest { cluster_id, member_id, roster: entries, seeds } = request;
    Ok(Founding {
        cluster: cluster(cluster_id)?,
        member: MemberId(member_id),
        roster: roster(entries)?,
        seeds: seeds.into_iter().map(route).collect(),
    })
}

pub(super) fn member(route: Route) -> v1::Member {
    v1::Member {
        id: route.id.0,
        name: route.name,
        address: route.address,
        version: route.version,
        client_url: route.client_url,
        level: route.level.0,
        last_contact_ms: -1,
        ..v1::Member::default()
    }
}

/// The member that a request names by id or by name; `None` if it has neither.
///
/// # Errors
/// `InvalidArgument` when both are given.
pub(super) fn selector(id: u64, name: String) -> Result<Option<MemberSelector>, Status> {
    match (id, name.is_empty()) {
        (0, true) => Ok(None),
        (0, false) => Ok(Some(MemberSelector::Name(name))),
        (id, true) => Ok(Some(MemberSelector::Id(MemberId(id)))),
        (id, false) => Err(Status::invalid_argument(format!(
            "member {id:016x} and name {name} are both given: send one of them"
        ))),
    }
}

/// # Errors
/// `InvalidArgument` for a joiner without an id, a name or an address.
pub(super) fn join(request: v1::JoinRequest) -> Result<AdminRequest, Status> {
    let v1::JoinRequest { cluster_id, member_id, name, address, version, abandoned, client_url, level } =
        request;
    for (field, empty) in
        [("member_id", member_id == 0), ("name", name.is_empty()), ("address", address.is_empty())]
    {
        if empty {
            return Err(Status::invalid_argument(format!(
                "{field} is empty: a joining member must send id, name and address"
            )));
        }
    }
    Ok(AdminRequest::Join {
        cluster: ClusterId(cluster_id),
        // The address version counts the changes that a member announces after it has joined.
        route: Route {
            id: MemberId(member_id),
            name,
            address,
            address_version: 0,
            version,
            client_url,
            level: Level::from_wire(level),
        },
        abandoned: abandoned.into_iter().map(ClusterId).collect(),
    })
}

/// The gRPC status of a lifecycle's refusal; its code tells the caller what to do.
pub(super) fn lifecycle_status(refusal: &LifecycleRefusal) -> Status {
    let code = match refusal {
        LifecycleRefusal::Founding(
            FoundingRefusal::WrongMember { .. }
            | FoundingRefusal::Abandoned { .. }
            | FoundingRefusal::HasStaged { .. }
            | FoundingRefusal::OtherFile { .. },
        )
        | LifecycleRefusal::AlreadyFounded { .. }
        | LifecycleRefusal::Formed { .. } => Code::FailedPrecondition,
        LifecycleRefusal::Founding(FoundingRefusal::Invalid { .. })
        | LifecycleRefusal::FileTooLong { .. } => Code::InvalidArgument,
        LifecycleRefusal::Snapshot(problem) => {
            return Status::invalid_argument(outrigger_text::error_chain(problem.as_ref()));
        }
        LifecycleRefusal::Unreadable(error) => unreadable_code(error),
        LifecycleRefusal::NoNode { .. } | LifecycleRefusal::Busy => Code::Unavailable,
        LifecycleRefusal::ManySnapshots | LifecycleRefusal::Staging => Code::ResourceExhausted,
        LifecycleRefusal::Disk(cause) => {
            return Status::internal(format!("{refusal}: {cause}"));
        }
    };
    Status::new(code, refusal.to_string())
}

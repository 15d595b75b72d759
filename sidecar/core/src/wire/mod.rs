//! The encodings of core: what an entry carries, what a conf change's context carries, and what members say to each
//! other. Field numbers are a disk and wire format: never reused.
//!
//! An entry's data begins with one byte: [`COMMAND`] (a fixed id, then the state machine's bytes), [`MEMBERSHIP`]
//! (a [`MembershipCommand`]) or [`EXPIRY`] (an [`ExpiryCommand`]). A peer message has an envelope: `envelope`.

use bytes::Bytes;
use prost::Message as _;

use crate::lease::Grant;
use crate::level::Level;
use crate::roster::{RosterEntry, RosterRole, Route};
use crate::types::{MemberId, ProposalId, Term};

mod envelope;
mod leases;
mod refusals;
mod requests;

pub(crate) use envelope::{Envelope, FromPeer, decode_peer, encode_core, encode_raft};
pub(crate) use leases::{
    ExpiryCommand, GrantWire, LeaseRequestWire, LeaseRequestsWire, LeaseState, LifetimeWire, LifetimesWire,
    QueuedKeepalivesWire,
};
pub(crate) use refusals::{refusal_from_wire, refusal_to_wire};
pub(crate) use requests::{admin_from_wire, admin_result_from_wire, admin_result_to_wire, admin_to_wire};

const COMMAND: u8 = 1;
const MEMBERSHIP: u8 = 2;
const EXPIRY: u8 = 3;
/// The length of a command's header: [`COMMAND`], then member, boot, nonce and sequence in eight little-endian bytes each.
pub(crate) const COMMAND_HEADER: usize = 33;

/// What an entry of kind `Normal` carries.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Payload {
    /// A leader's first entry, or a conf change that raft-rs refused.
    Empty,
    Command {
        id: ProposalId,
        command: Bytes,
    },
    Membership(MembershipCommand),
    Expiry(ExpiryCommand),
}

pub(crate) fn encode_command(id: ProposalId, command: &[u8]) -> Vec<u8> {
    let mut data = Vec::with_capacity(COMMAND_HEADER + command.len());
    data.push(COMMAND);
    for part in [id.member.0, id.boot, id.nonce, id.sequence] {
        data.extend_from_slice(&part.to_le_bytes());
    }
    data.extend_from_slice(command);
    data
}

pub(crate) fn encode_membership(command: &MembershipCommand) -> Vec<u8> {
    let mut data = Vec::with_capacity(1 + command.encoded_len());
    data.push(MEMBERSHIP);
    data.extend_from_slice(&command.encode_to_vec());
    data
}

/// Encodes the end of leases whose time is over, by the leader of this term.
pub(crate) fn encode_expiry(term: Term, grants: &[Grant]) -> Vec<u8> {
    let grants = grants.iter().map(|grant| GrantWire { id: grant.id.0, at: grant.at.0 }).collect();
    let command = ExpiryCommand { term: term.0, grants };
    let mut data = Vec::with_capacity(1 + command.encoded_len());
    data.push(EXPIRY);
    data.extend_from_slice(&command.encode_to_vec());
    data
}

/// Decodes an entry's data; `None` if it is not what core writes.
pub(crate) fn decode_payload(data: &Bytes) -> Option<Payload> {
    let Some(first) = data.first() else { return Some(Payload::Empty) };
    match *first {
        COMMAND => {
            let number = |at: usize| {
                data.get(at..at + 8).and_then(|part| part.try_into().ok()).map(u64::from_le_bytes)
            };
            let id = ProposalId {
                member: MemberId(number(1)?),
                boot: number(9)?,
                nonce: number(17)?,
                sequence: number(25)?,
            };
            Some(Payload::Command { id, command: data.slice(COMMAND_HEADER..) })
        }
        MEMBERSHIP => MembershipCommand::decode(data.get(1..)?).ok().map(Payload::Membership),
        EXPIRY => ExpiryCommand::decode(data.get(1..)?).ok().map(Payload::Expiry),
        _ => None,
    }
}

/// The command in an entry's data, if it has one.
pub(crate) fn command_in(data: &[u8]) -> Option<&[u8]> {
    data.get(COMMAND_HEADER..).filter(|_| data.first() == Some(&COMMAND))
}

/// A member's name and address.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct RouteWire {
    #[prost(fixed64, tag = "1")]
    pub(crate) id: u64,
    #[prost(string, tag = "2")]
    pub(crate) name: String,
    #[prost(string, tag = "3")]
    pub(crate) address: String,
    #[prost(uint64, tag = "4")]
    pub(crate) address_version: u64,
    #[prost(string, tag = "5")]
    pub(crate) version: String,
    #[prost(string, tag = "6")]
    pub(crate) client_url: String,
    #[prost(uint32, tag = "7")]
    pub(crate) level: u32,
}

impl From<&Route> for RouteWire {
    fn from(route: &Route) -> Self {
        let Route { id, name, address, address_version, version, client_url, level } = route.clone();
        Self { id: id.0, name, address, address_version, version, client_url, level: level.0 }
    }
}

impl From<RouteWire> for Route {
    fn from(wire: RouteWire) -> Self {
        let RouteWire { id, name, address, address_version, version, client_url, level } = wire;
        let (id, level) = (MemberId(id), Level::from_wire(level));
        Self { id, name, address, address_version, version, client_url, level }
    }
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct RosterWire {
    #[prost(string, tag = "1")]
    pub(crate) name: String,
    #[prost(bool, tag = "2")]
    pub(crate) learner: bool,
}

impl From<&RosterEntry> for RosterWire {
    fn from(entry: &RosterEntry) -> Self {
        Self { name: entry.name.clone(), learner: entry.role.is_learner() }
    }
}

impl From<RosterWire> for RosterEntry {
    fn from(wire: RosterWire) -> Self {
        Self { name: wire.name, role: RosterRole::from_flag(wire.learner) }
    }
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct AdmitWire {
    #[prost(message, repeated, tag = "1")]
    pub(crate) roster: Vec<RosterWire>,
    /// The expected configuration index; without it, nothing is compared.
    #[prost(uint64, optional, tag = "2")]
    pub(crate) expected: Option<u64>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct MetadataWire {
    #[prost(string, tag = "1")]
    pub(crate) key: String,
    #[prost(bytes = "bytes", optional, tag = "2")]
    pub(crate) value: Option<Bytes>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct FormWire {
    /// The feature level at which the cluster begins.
    #[prost(uint32, tag = "1")]
    pub(crate) level: u32,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct RaiseWire {
    /// The cluster's feature level from this entry on.
    #[prost(uint32, tag = "1")]
    pub(crate) level: u32,
}

/// It needs feature level 4.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct ArbiterWire {
    #[prost(fixed64, tag = "1")]
    pub(crate) id: u64,
    #[prost(bool, tag = "2")]
    pub(crate) is_arbiter: bool,
}

#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub(crate) enum MembershipOp {
    #[prost(message, tag = "2")]
    Admit(AdmitWire),
    #[prost(message, tag = "3")]
    Form(FormWire),
    #[prost(message, tag = "4")]
    Announce(RouteWire),
    #[prost(message, tag = "5")]
    Metadata(MetadataWire),
    /// The context of the conf change that lets a learner in.
    #[prost(message, tag = "6")]
    Learner(RouteWire),
    #[prost(message, tag = "9")]
    Raise(RaiseWire),
    #[prost(message, tag = "10")]
    Arbiter(ArbiterWire),
}

/// What a membership entry carries, and the context of a conf change.
///
/// `origin` and `request` name the caller. The order in the log cannot: raft-rs turns a second conf change in flight into an
/// empty entry, and returns `Ok`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct MembershipCommand {
    #[prost(fixed64, tag = "1")]
    pub(crate) origin: u64,
    #[prost(fixed64, tag = "7")]
    pub(crate) request: u64,
    #[prost(oneof = "MembershipOp", tags = "2, 3, 4, 5, 6, 9, 10")]
    pub(crate) op: Option<MembershipOp>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct ForwardWire {
    /// The term in which the sender follows the receiver; a leader of another term refuses the forward.
    #[prost(uint64, tag = "1")]
    pub(crate) term: u64,
    /// The data of the entries, one for each proposal.
    #[prost(bytes = "bytes", repeated, tag = "2")]
    pub(crate) entries: Vec<Bytes>,
    /// The forward's number, counted from 1 within the sender's boot: a repeat is dropped, and a refusal names this number.
    #[prost(uint64, tag = "3")]
    pub(crate) attempt: u64,
    /// The sender understands [`PeerOp::Persisted`].
    #[prost(bool, tag = "4")]
    pub(crate) wants_persisted: bool,
}

/// A leader's statement that it did *not* propose these proposals.
///
/// This failure is definite, so it counts only for the attempt that it names: the same sequences may have been forwarded again
/// since, or belong to another boot.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct ForwardRefusedWire {
    #[prost(uint64, repeated, tag = "1")]
    pub(crate) sequences: Vec<u64>,
    #[prost(message, required, tag = "2")]
    pub(crate) refusal: RefusalWire,
    /// The term under which they were forwarded.
    #[prost(uint64, tag = "3")]
    pub(crate) term: u64,
    /// The nonce of the boot that forwarded them, from the proposals' own ids.
    #[prost(fixed64, tag = "4")]
    pub(crate) nonce: u64,
    /// The number of the forward.
    #[prost(uint64, tag = "5")]
    pub(crate) attempt: u64,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct ReadWire {
    #[prost(uint64, tag = "1")]
    pub(crate) batch: u64,
    /// The sender's term; 0 from a release that does not understand [`PeerOp::Persisted`].
    #[prost(uint64, tag = "2")]
    pub(crate) term: u64,
}

/// An index in the log of this term's leader.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct PositionWire {
    #[prost(uint64, tag = "1")]
    pub(crate) term: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) index: u64,
}

/// The response to [`PeerOp::Withdraw`].
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct WithdrawnWire {
    #[prost(message, required, tag = "1")]
    pub(crate) through: PositionWire,
    /// The follower's persisted index.
    #[prost(uint64, tag = "2")]
    pub(crate) persisted: u64,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct ReadResultWire {
    #[prost(uint64, tag = "1")]
    pub(crate) batch: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) index: u64,
    #[prost(message, optional, tag = "3")]
    pub(crate) refusal: Option<RefusalWire>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct AdminWire {
    #[prost(fixed64, tag = "1")]
    pub(crate) request: u64,
    #[prost(uint32, tag = "2")]
    pub(crate) kind: u32,
    #[prost(fixed64, tag = "3")]
    pub(crate) cluster: u64,
    #[prost(uint64, optional, tag = "4")]
    pub(crate) expected: Option<u64>,
    #[prost(message, repeated, tag = "5")]
    pub(crate) roster: Vec<RosterWire>,
    #[prost(message, optional, tag = "6")]
    pub(crate) route: Option<RouteWire>,
    #[prost(fixed64, repeated, tag = "7")]
    pub(crate) abandoned: Vec<u64>,
    #[prost(fixed64, optional, tag = "8")]
    pub(crate) id: Option<u64>,
    #[prost(string, optional, tag = "9")]
    pub(crate) name: Option<String>,
    #[prost(message, optional, tag = "10")]
    pub(crate) metadata: Option<MetadataWire>,
    #[prost(uint32, tag = "11")]
    pub(crate) deadline_ticks: u32,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct AdminResultWire {
    #[prost(fixed64, tag = "1")]
    pub(crate) request: u64,
    #[prost(message, optional, tag = "2")]
    pub(crate) refusal: Option<RefusalWire>,
    #[prost(uint32, tag = "3")]
    pub(crate) kind: u32,
    #[prost(uint64, tag = "4")]
    pub(crate) number: u64,
    #[prost(message, repeated, tag = "5")]
    pub(crate) members: Vec<RouteWire>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct ReportWire {
    #[prost(uint64, tag = "1")]
    pub(crate) durable_configuration_index: u64,
    #[prost(bool, tag = "2")]
    pub(crate) disk_full: bool,
    #[prost(bool, tag = "3")]
    pub(crate) draining: bool,
    #[prost(bool, tag = "4")]
    pub(crate) slow: bool,
    #[prost(uint32, tag = "5")]
    pub(crate) memory_percent: u32,
    #[prost(enumeration = "crate::status::ReplicaHealth", tag = "6")]
    pub(crate) replica_health: i32,
    #[prost(uint32, optional, tag = "7")]
    pub(crate) replica_version: Option<u32>,
    #[prost(bool, tag = "8")]
    pub(crate) arbiter: bool,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct RemovedWire {
    #[prost(fixed64, tag = "1")]
    pub(crate) id: u64,
}

/// Asks for a snapshot that includes an entry. Only sent to members that serve repairs.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct StateWantedWire {
    #[prost(uint64, tag = "1")]
    pub(crate) index: u64,
}

/// Tells a boot that the leader has heard from a newer boot of the same member.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct NewerBootWire {
    /// The newer boot's count.
    #[prost(uint64, tag = "1")]
    pub(crate) count: u64,
}

#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub(crate) enum PeerOp {
    #[prost(message, tag = "1")]
    Forward(ForwardWire),
    #[prost(message, tag = "2")]
    ForwardRefused(ForwardRefusedWire),
    #[prost(message, tag = "3")]
    Read(ReadWire),
    #[prost(message, tag = "4")]
    ReadResult(ReadResultWire),
    #[prost(message, tag = "5")]
    Admin(AdminWire),
    #[prost(message, tag = "6")]
    AdminResult(AdminResultWire),
    #[prost(message, tag = "7")]
    Report(ReportWire),
    #[prost(message, tag = "8")]
    Removed(RemovedWire),
    #[prost(message, tag = "9")]
    Announce(RouteWire),
    #[prost(message, tag = "10")]
    NewerBoot(NewerBootWire),
    #[prost(message, tag = "11")]
    Leases(LeaseRequestsWire),
    #[prost(message, tag = "12")]
    Lifetimes(LifetimesWire),
    #[prost(message, tag = "13")]
    StateWanted(StateWantedWire),
    /// The leader has persisted its log up to here, and is a quorum together with the receiver.
    #[prost(message, tag = "14")]
    Persisted(PositionWire),
    /// The receiver must no longer commit with announcements up to here.
    #[prost(message, tag = "15")]
    Withdraw(PositionWire),
    #[prost(message, tag = "16")]
    Withdrawn(WithdrawnWire),
    #[prost(message, tag = "17")]
    QueuedKeepalives(QueuedKeepalivesWire),
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct PeerMessage {
    #[prost(oneof = "PeerOp", tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17")]
    pub(crate) op: Option<PeerOp>,
}

/// A refusal on the wire: a code, up to three numbers and a text, as [`refusal_to_wire`] lays them out.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct RefusalWire {
    #[prost(uint32, tag = "1")]
    pub(crate) code: u32,
    #[prost(fixed64, repeated, tag = "2")]
    pub(crate) numbers: Vec<u64>,
    #[prost(string, tag = "3")]
    pub(crate) text: String,
}

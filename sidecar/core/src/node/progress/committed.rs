//! The meaning of a committed entry, for the applier or for the membership.

use bytes::Bytes;
use prost::Message as _;
use raft::eraftpb::{ConfChange, ConfChangeTransition, ConfChangeType, ConfChangeV2};
use raft_proto::ConfChangeI as _;

use crate::error::Fatal;
use crate::lease::Grant;
use crate::log::{Entry, EntryKind};
use crate::roster::Route;
use crate::types::{ProposalId, Term};
use crate::wire::{self, MembershipCommand, MembershipOp, Payload};

/// Why a conf change of an unknown kind is refused.
///
/// raft-proto's getters would panic on the kind, and the panic would not name the entry.
const UNKNOWN_KIND: &str = "a conf change of a kind that is not known here";

/// A decoded committed entry.
#[derive(Debug)]
pub(crate) enum Change {
    /// An empty entry: a leader's first one, or a conf change that raft-rs refused.
    Empty,
    /// A command for the state machine.
    Command { id: ProposalId, command: Bytes },
    /// The end of leases whose time is over.
    Expiry(Vec<Grant>),
    /// A change of the membership without a conf change.
    Membership(MembershipCommand),
    /// A conf change, with its context.
    Configuration { change: ConfChangeV2, command: MembershipCommand },
}

pub(crate) fn decode(entry: &Entry) -> Result<Change, Fatal> {
    let index = entry.index;
    let bad = |reason| Fatal::UndecodableEntry { index, reason };
    let change = match entry.kind {
        EntryKind::Normal => {
            let payload = wire::decode_payload(&entry.data).ok_or_else(|| bad("not a payload of ours"))?;
            return Ok(match payload {
                Payload::Empty => Change::Empty,
                Payload::Command { id, command } => Change::Command { id, command },
                Payload::Membership(command) => Change::Membership(command),
                // The term proves that the leader who counted the time put the entry here, and nobody since.
                Payload::Expiry(expiry) if Term(expiry.term) == entry.term => {
                    Change::Expiry(expiry.grants.iter().map(Grant::from).collect())
                }
                Payload::Expiry(_) => Change::Expiry(Vec::new()),
            });
        }
        EntryKind::ConfChange => {
            let change = ConfChange::decode(&*entry.data).map_err(|_| bad("not a conf change"))?;
            if !ConfChangeType::is_valid(change.change_type) {
                return Err(bad(UNKNOWN_KIND));
            }
            change.into_v2()
        }
        EntryKind::ConfChangeV2 => {
            ConfChangeV2::decode(&*entry.data).map_err(|_| bad("not a conf change"))?
        }
    };
    let are_known = change.changes.iter().all(|change| ConfChangeType::is_valid(change.change_type));
    if !are_known || !ConfChangeTransition::is_valid(change.transition) {
        return Err(bad(UNKNOWN_KIND));
    }
    let command =
        MembershipCommand::decode(&*entry.context).map_err(|_| bad("a conf change without its context"))?;
    Ok(Change::Configuration { change, command })
}

/// The learner that a conf change lets in; it is in the change's context.
pub(crate) fn learner_of(command: MembershipCommand) -> Option<Route> {
    match command.op {
        Some(MembershipOp::Learner(route)) => Some(route.into()),
        Some(
            MembershipOp::Admit(_)
            | MembershipOp::Form(_)
            | MembershipOp::Raise(_)
            | MembershipOp::Announce(_)
            | MembershipOp::Arbiter(_)
            | MembershipOp::Metadata(_),
        )
        | None => None,
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use raft::eraftpb::ConfChangeSingle;

    use super::*;
    use crate::types::Index;

    fn entry(kind: EntryKind, data: Vec<u8>) -> Entry {
        Entry { index: Index(7), term: Term(1), kind, data: Bytes::from(data), context: Bytes::new() }
    }

    #[test]
    fn a_change_of_an_unknown_kind_does_not_decode() {
        let first = |change_type| {
            let change = ConfChange { change_type, node_id: 3, ..ConfChange::default() };
            decode(&entry(EntryKind::ConfChange, change.encode_to_vec()))
        };
        let second = |change_type, transition| {
            let changes = vec![ConfChangeSingle { change_type, node_id: 3 }];
            let change = ConfChangeV2 { transition, changes, ..ConfChangeV2::default() };
            decode(&entry(EntryKind::ConfChangeV2, change.encode_to_vec()))
        };
        assert!(first(2).is_ok() && second(2, 2).is_ok());
        for refused in [first(3), second(3, 0), second(0, 3), second(-1, 0)] {
            let Err(Fatal::UndecodableEntry { index: Index(7), reason }) = refused else {
                panic!("{refused:?}")
            };
            assert_eq!(reason, UNKNOWN_KIND);
        }
    }

    #[test]
    fn the_end_of_leases_counts_only_in_the_term_of_the_leader_who_counted_their_time() {
        let grant = Grant { id: crate::types::LeaseId(-7), at: Index(5) };
        for (of, grants) in [(1, vec![grant]), (2, vec![])] {
            let data = wire::encode_expiry(Term(of), &[grant]);
            let Ok(Change::Expiry(ended)) = decode(&entry(EntryKind::Normal, data)) else {
                panic!("no expiry")
            };
            assert_eq!(ended, grants, "written in term {of}, found in term 1");
        }
    }
}

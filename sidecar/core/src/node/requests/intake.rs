//! Decides which commands are accepted while space or memory is short or the applier is behind.
//!
//! This is decided twice. The member that gets a proposal knows its own disk; the leader decides on forwarded proposals, and
//! knows the disks of all voters.
//!
//! A minority of full disks does not stop the cluster, because it can lose those members. The leader refuses commands that grow
//! the state when no quorum of disks has room: otherwise the members with full disks would end one by one, and reads and deletes
//! would fail, too. A follower whose reserve is used up falls behind instead of ending. It still forwards what frees space, and
//! catches up when it has room again or the leader's snapshot fits.

use bytes::Bytes;
use prost::Message as _;

use crate::admin::AdminRequest;
use crate::error::Refusal;
use crate::mvcc;
use crate::types::MemberId;
use crate::wire::{self, Payload};

/// The reasons to refuse new entries.
#[derive(Clone, Copy, Debug)]
pub(in crate::node) struct Intake {
    /// Too many bytes wait for the applier.
    pub(in crate::node) is_behind: bool,
    /// The leader's log has room for terms and votes only.
    pub(in crate::node) is_log_full: bool,
    /// There is no room to grow the state, here or on a quorum of the disks.
    pub(in crate::node) is_short: bool,
    /// A member that has no memory for a larger state.
    pub(in crate::node) low_on_memory: Option<MemberId>,
}

/// Entries that are refused for the same reason.
type Refused = (Refusal, Vec<Bytes>);

impl Intake {
    /// The reason to refuse the command now, if there is one.
    pub(in crate::node) fn refuses(self, command: &[u8]) -> Option<Refusal> {
        // The applier may be behind because it waits for this very decision.
        if self.is_behind && mvcc::DeclareLoss::of(command).is_none() {
            Some(Refusal::TooManyRequests)
        } else if self.is_log_full {
            Some(Refusal::NoSpace)
        } else {
            self.refuses_growth().filter(|_| grows(command))
        }
    }

    fn refuses_growth(self) -> Option<Refusal> {
        if self.is_short { Some(Refusal::NoSpace) } else { self.low_on_memory.map(Refusal::NoMemory) }
    }

    /// Like [`Intake::refuses`], for a membership or metadata request: only setting metadata grows the state.
    pub(in crate::node) fn refuses_request(self, request: &AdminRequest) -> Option<Refusal> {
        self.refuses_growth().filter(|_| matches!(request, AdminRequest::SetMetadata { value: Some(_), .. }))
    }

    /// Divides encoded entries into the accepted ones and the refused ones, by reason.
    pub(in crate::node) fn divide(self, entries: Vec<Bytes>) -> (Vec<Bytes>, [Refused; 2]) {
        let (mut admitted, mut behind, mut short) =
            (Vec::with_capacity(entries.len()), Vec::new(), Vec::new());
        if !self.is_behind && self.refuses_growth().is_none() {
            admitted = entries;
        } else {
            for data in entries {
                let refusal = match wire::decode_payload(&data) {
                    Some(Payload::Command { command, .. }) => self.refuses(&command),
                    Some(Payload::Membership(_) | Payload::Expiry(_) | Payload::Empty) | None => None,
                };
                match refusal {
                    None => admitted.push(data),
                    Some(Refusal::NoSpace | Refusal::NoMemory(_)) => short.push(data),
                    Some(_) => behind.push(data),
                }
            }
        }
        (
            admitted,
            [(Refusal::TooManyRequests, behind), (self.refuses_growth().unwrap_or(Refusal::NoSpace), short)],
        )
    }
}

/// Whether a command of the built-in key space may grow it; a command that does not decode may.
fn grows(command: &[u8]) -> bool {
    mvcc::Command::decode(command).map_or(true, |command| command.grows())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mvcc::{Command, Compact, KvOp, Put};
    use crate::types::ProposalId;

    const OPEN: Intake =
        Intake { is_behind: false, is_log_full: false, is_short: false, low_on_memory: None };

    fn command(op: KvOp) -> Bytes {
        Command::new(op).encode_to_bytes()
    }

    fn put() -> Bytes {
        command(KvOp::Put(Put { key: Bytes::from_static(b"k"), ..Put::default() }))
    }

    fn compact() -> Bytes {
        command(KvOp::Compact(Compact { revision: 1 }))
    }

    #[test]
    fn without_space_only_what_grows_is_refused_and_with_a_full_log_everything() {
        let short = Intake { is_short: true, ..OPEN };
        let full = Intake { is_log_full: true, is_short: true, ..OPEN };
        let behind = Intake { is_behind: true, ..full };
        for (intake, put_is, compact_is) in [
            (OPEN, None, None),
            (short, Some(Refusal::NoSpace), None),
            (full, Some(Refusal::NoSpace), Some(Refusal::NoSpace)),
            (behind, Some(Refusal::TooManyRequests), Some(Refusal::TooManyRequests)),
        ] {
            assert_eq!(
                (intake.refuses(&put()), intake.refuses(&compact())),
                (put_is, compact_is),
                "{intake:?}"
            );
        }
    }

    #[test]
    fn forwarded_entries_are_refused_one_by_one() {
        let id = |sequence| ProposalId { member: MemberId(2), boot: 1, nonce: 1, sequence };
        let entries: Vec<Bytes> = [put(), compact(), put()]
            .iter()
            .zip(1..)
            .map(|(command, sequence)| wire::encode_command(id(sequence), command).into())
            .collect();
        let (admitted, [behind, short]) = Intake { is_short: true, ..OPEN }.divide(entries.clone());
        assert_eq!(admitted, entries[1..2]);
        assert_eq!((behind.1.len(), short.1), (0, vec![entries[0].clone(), entries[2].clone()]));
        assert_eq!(OPEN.divide(entries.clone()).0, entries);
    }
}

//! Asks the other members for a value. A request starts no repair on them, so members cannot wait for each other.

use std::collections::BTreeMap;
use std::fmt::Debug;

use bytes::Bytes;
use outrigger_core::mvcc::View;
use outrigger_core::types::{Index, MemberId};
use outrigger_core::values::{NoCopy, ValueId};
use outrigger_mutants::mutant;
use outrigger_storage::snapshot_store::{Peers, StoreError};

use super::board::{Board, Waiting};

/// How often a reader asks again while members are unreachable or behind.
const RETRIES: u32 = 20;

/// What one member says about a value and about its applier.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Response {
    /// Its copy.
    pub copy: Result<Bytes, NoCopy>,
    /// Its applied index.
    pub applied: Index,
    /// The revision of its keyspace, or that of the value if it cannot tell yet whether its log has it.
    pub revision: i64,
    /// Set if its applier waits for a value.
    pub waiting: Option<Waiting>,
}

impl Response {
    /// This member's response, from its published view and its commit index. [`crate::wal_values::WalValues`] completes it. May block.
    #[must_use]
    pub fn of(view: &View, applied: Index, commit: Index, board: &Board, id: Option<&ValueId>) -> Self {
        // A member without a state may be waiting for the very snapshot that needs the value.
        // Once that has arrived, it may hold the last copy, even before it is installed.
        let copy =
            id.filter(|_| applied.max(commit) > Index(0)).map_or(Err(NoCopy::Lost), |id| view.copy_of(id));
        Self { copy, applied, revision: view.revision().0, waiting: board.findings().waiting }
    }
}

/// The outcome of asking one member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// It responded.
    Responded(Response),
    /// It is unreachable.
    Silent,
}

/// The other members, as the threads that read values reach them. All methods may block.
pub trait Network: Send + Sync + Debug {
    /// The other members of the newest configuration, in the order in which to ask them.
    fn peers(&self) -> Vec<MemberId>;

    /// Sends one request. Without a value, it only asks about the member's applier.
    fn ask(&self, peer: MemberId, id: Option<&ValueId>) -> Reply;

    /// This member's newest view.
    fn view(&self) -> Option<View>;

    /// Waits a moment before a reader asks again, or returns false if it must give up.
    fn pause(&self) -> bool;

    /// Logs the outcome of a fetch.
    fn report(&self, _id: &ValueId, _cause: &dyn std::fmt::Display, _outcome: Result<(), NoCopy>) {}
}

/// The replies of one round of requests.
#[derive(Debug, Default)]
pub(super) struct Poll(pub(super) BTreeMap<MemberId, Reply>);

impl Poll {
    /// Asks the members in turn, until one has applied the value and supplies it.
    pub(super) fn of(network: &dyn Network, id: Option<&ValueId>) -> Self {
        let mut poll = Self::default();
        for peer in network.peers() {
            let mut reply = network.ask(peer, id);
            if let Reply::Responded(Response { copy: Ok(bytes), .. }) = &reply
                && !id.is_some_and(|id| id.matches(bytes) || mutant!(RepairUnchecked))
            {
                reply = Reply::Silent;
            }
            let is_applied = matches!(&reply, Reply::Responded(Response { copy: Ok(_), revision, .. })
                if id.is_some_and(|id| id.revision <= *revision));
            poll.0.insert(peer, reply);
            if is_applied {
                break;
            }
        }
        poll
    }

    pub(super) fn responses(&self) -> impl Iterator<Item = (MemberId, &Response)> {
        self.0.iter().filter_map(|(peer, reply)| match reply {
            Reply::Responded(response) => Some((*peer, response)),
            Reply::Silent => None,
        })
    }

    pub(super) fn silent(&self) -> Vec<MemberId> {
        self.0.iter().filter(|(_, reply)| **reply == Reply::Silent).map(|(peer, _)| *peer).collect()
    }

    pub(super) fn ignore_silent(&mut self) {
        self.0.retain(|_, reply| *reply != Reply::Silent);
    }

    /// The value. It is [`NoCopy::Lost`] only if every member has said that its copy is damaged.
    pub(super) fn value(&self) -> Result<Bytes, NoCopy> {
        let says = |reason| self.responses().any(|(_, response)| response.copy == Err(reason));
        let copies = self.responses().filter_map(|(_, it)| Some((it.revision, it.copy.as_ref().ok()?)));
        // A copy from an unapplied entry is the last resort, because its revision is not verified.
        if let Some((_, bytes)) = copies.max_by_key(|(revision, _)| *revision) {
            Ok(bytes.clone())
        } else if says(NoCopy::NotNow) || !(self.silent().is_empty() || mutant!(SilentMemberLacksValue)) {
            Err(NoCopy::NotNow)
        } else if says(NoCopy::Compacted) {
            Err(NoCopy::Compacted)
        } else {
            Err(NoCopy::Lost)
        }
    }
}

/// Fetches values for readers.
#[derive(Debug)]
pub struct Fetcher<N>(pub N);

impl<N: Network> Fetcher<N> {
    fn attempt(&self, id: &ValueId) -> Result<Bytes, NoCopy> {
        let view = self.0.view();
        // A snapshot transfer reads the old place of a value that this member may have moved since.
        let own = match view.as_ref().map_or(Err(NoCopy::NotNow), |view| view.copy_of(id)) {
            Ok(bytes) => return Ok(bytes),
            Err(own) => own,
        };
        if view.is_some_and(|view| view.is_lost(id)) {
            return Err(NoCopy::Lost);
        }
        Poll::of(&self.0, Some(id)).value().map_err(|theirs| match (own, theirs) {
            (NoCopy::Compacted, _) | (_, NoCopy::Lost) => own,
            // If they have compacted it, this member is behind.
            (_, NoCopy::NotNow | NoCopy::Compacted) => NoCopy::NotNow,
        })
    }
}

impl<N: Network> Peers for Fetcher<N> {
    fn has_copy(&self, member: MemberId, id: &ValueId) -> Option<bool> {
        let Reply::Responded(Response { copy, revision, .. }) = self.0.ask(member, Some(id)) else {
            return None;
        };
        (copy != Err(NoCopy::NotNow) || revision < id.revision).then_some(copy.is_ok())
    }

    fn fetch(&self, id: &ValueId, cause: &StoreError) -> Result<Bytes, NoCopy> {
        let mut fetched = self.attempt(id);
        // On a hung disk every read gets here, and waiting would hold up the requests that need no disk.
        let mut retries = if cause.is_timeout() { 0 } else { RETRIES };
        while fetched == Err(NoCopy::NotNow) && retries > 0 && self.0.pause() {
            (fetched, retries) = (self.attempt(id), retries - 1);
        }
        let source = std::error::Error::source(cause).map(|source| format!(": {source}")).unwrap_or_default();
        self.0.report(id, &format_args!("{cause}{source}"), fetched.clone().map(drop));
        fetched
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_member_may_have_a_copy_once_its_snapshot_has_arrived() {
        let id = ValueId { key: "k".into(), revision: 5, len: 1, crc: 0 };
        let copy = |commit| {
            Response::of(&View::default(), Index(0), Index(commit), &Board::default(), Some(&id)).copy
        };
        assert_eq!([copy(0), copy(9)], [Err(NoCopy::Lost), Err(NoCopy::NotNow)]);
    }
}

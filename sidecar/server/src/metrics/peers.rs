//! Send failures by peer: their number, and the last error with its time.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use outrigger_core::types::MemberId;

/// The failures to send to one peer since this process started.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PeerFailures {
    /// Their number.
    pub count: u64,
    /// The last error's text and its age; `None` if there was none, or the peer has been reached since.
    pub last: Option<(String, Duration)>,
}

#[derive(Debug, Default)]
struct Failures {
    count: u64,
    last: Option<(String, Instant)>,
}

/// One entry per peer id that ever failed, never removed: ids are few, since each belongs to one data directory.
#[derive(Debug, Default)]
pub(super) struct Peers(Mutex<BTreeMap<MemberId, Failures>>);

impl Peers {
    pub(super) fn failed(&self, peer: MemberId, error: String) {
        let mut peers = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let known = peers.entry(peer).or_default();
        known.count += 1;
        known.last = Some((error, Instant::now()));
    }

    pub(super) fn reached(&self, peer: MemberId) {
        let mut peers = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = peers.get_mut(&peer) {
            known.last = None;
        }
    }

    pub(super) fn of(&self, peer: MemberId) -> PeerFailures {
        let peers = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        peers.get(&peer).map_or_else(PeerFailures::default, |known| PeerFailures {
            count: known.count,
            last: known.last.as_ref().map(|(text, at)| (text.clone(), at.elapsed())),
        })
    }
}

//! Watches from within: what was written to a few keys, through the node's own watches.
//!
//! They take none of the places that clients' streams of watches have; each call that has one is counted by itself.

use std::future::poll_fn;

use outrigger_core::error::Refusal;
use outrigger_core::mvcc::KeyRange;
use outrigger_core::types::Revision;
use outrigger_core::watch::{Create, Events, Response};

use crate::handle::inbox::NodeHandle;
use crate::handle::watch::Responses;

/// A stream of the node's watches; dropping it ends it.
#[derive(Debug)]
pub(super) struct Watching(Responses);

impl Watching {
    /// Watches for puts or deletions, or both, of the keys after a revision.
    ///
    /// # Errors
    /// `Stopped` when the node has ended.
    pub(super) async fn open(
        node: &NodeHandle,
        after: Revision,
        watched: impl IntoIterator<Item = Create>,
    ) -> Result<Self, Refusal> {
        let (requests, responses) = node.watch().await?;
        for create in watched {
            requests.create(Create { start: Revision(after.0 + 1), ..create }).await;
        }
        Ok(Self(responses))
    }

    /// The next events; `None` if they are compacted, so that the caller has to read the keys again.
    ///
    /// # Errors
    /// `Stopped` when the node has ended, `TooManyRequests` when the member has too many watchers.
    pub(super) async fn next(&mut self) -> Result<Option<Events>, Refusal> {
        loop {
            match poll_fn(|cx| self.0.poll_next(cx)).await {
                Some(Response::Events(events)) => return Ok(Some(events)),
                Some(Response::Compacted { .. }) => return Ok(None),
                Some(Response::Refused { .. }) => return Err(Refusal::TooManyRequests),
                Some(Response::Created { .. } | Response::Canceled { .. } | Response::Progress { .. }) => {}
                None => return Err(Refusal::Stopped),
            }
        }
    }
}

/// Deletions in a range.
pub(super) fn deletions(range: KeyRange) -> Create {
    Create { range, without_puts: true, ..Create::default() }
}

/// Puts in a range.
pub(super) fn puts(range: KeyRange) -> Create {
    Create { range, without_deletes: true, ..Create::default() }
}

/// All writes in a range.
pub(super) fn writes(range: KeyRange) -> Create {
    Create { range, ..Create::default() }
}

//! An automatic compaction cancels a watcher only if a key in its range changed in the compacted revisions.

use std::collections::BTreeMap;

use outrigger_core::watch::Response;

use super::Invariant;
use super::written::Written;
use crate::observation::{Observation, Watched};

#[derive(Debug, Default)]
pub(super) struct WatchedQuiet {
    written: Written,
    /// Watchers that need an earlier revision may be canceled.
    summarized_since: i64,
    /// By watcher, the first revision that its current stream has not reported.
    next: BTreeMap<u64, i64>,
}

impl Invariant for WatchedQuiet {
    fn name(&self) -> &'static str {
        "a quiet watcher survives automatic compaction"
    }

    fn observe(&mut self, seen: &Observation) -> Result<(), String> {
        self.written.note(seen);
        let Observation::Watched(seen) = seen else { return Ok(()) };
        match seen {
            Watched::Unsummarized { revision } => self.summarized_since = revision.0,
            // The entries that the replay skipped may have compacted anything.
            Watched::Written { revision, events } if events.is_empty() => {
                self.summarized_since = revision.0;
            }
            Watched::Heard { about, response, .. } => {
                return about.iter().try_for_each(|watcher| self.hears(*watcher, response));
            }
            Watched::Written { .. } | Watched::Asked { .. } | Watched::Queued { .. } => {}
        }
        Ok(())
    }
}

impl WatchedQuiet {
    fn hears(&mut self, watcher: u64, response: &Response) -> Result<(), String> {
        let next = self.next.entry(watcher).or_default();
        match response {
            Response::Created { revision, .. } => *next = self.written.start(watcher, revision.0),
            Response::Events(events) => *next = (*next).max(events.revision.0 + 1),
            Response::Progress { revision, .. } => *next = (*next).max(revision.0 + 1),
            Response::Compacted { compacted, .. } => {
                let dropped = *next..compacted.0;
                if !dropped.is_empty()
                    && dropped.start >= self.summarized_since
                    && self.written.is_quiet(watcher, dropped.clone())
                {
                    return Err(format!("watcher {watcher} was canceled without a write in {dropped:?}"));
                }
            }
            Response::Refused { .. } | Response::Canceled { .. } => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use outrigger_core::types::Revision;

    use super::super::traces::*;
    use super::*;

    #[test]
    fn a_watcher_is_canceled_although_only_other_keys_changed() {
        let (all, trace) = watched();
        let compacted = heard(1, Response::Compacted { id: 7, compacted: Revision(5) });
        let by_client = Observation::Watched(Watched::Unsummarized { revision: Revision(5) });
        let after = |events| [trace.clone(), vec![heard_events(1, events)]].concat();
        breaks_nothing(&[after(&all[..1]), vec![compacted.clone()]].concat());
        breaks_nothing(&[after(&all[..3]), vec![by_client, compacted.clone()]].concat());
        let rule = "a quiet watcher survives automatic compaction";
        breaks_only(rule, &[after(&all[..3]), vec![compacted]].concat());
    }
}

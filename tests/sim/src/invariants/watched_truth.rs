//! An event is a committed write.

use outrigger_core::mvcc::Event;
use outrigger_core::watch::Response;

use super::Invariant;
use super::written::Written;
use crate::observation::{EventPairs, Observation, Watched};

#[derive(Debug, Default)]
pub(super) struct WatchedTruth(Written);

impl Invariant for WatchedTruth {
    fn name(&self) -> &'static str {
        "an event is a committed write"
    }

    fn observe(&mut self, seen: &Observation) -> Result<(), String> {
        self.0.note(seen);
        let Observation::Watched(Watched::Heard { response: Response::Events(heard), pairs, .. }) = seen
        else {
            return Ok(());
        };
        let first = heard.events.first().map(Event::revision);
        for (event, EventPairs { kv, prev_kv }) in heard.events.iter().zip(pairs) {
            // The pair before is gone where the revision before is compacted, which only the oldest one in the log can meet.
            let may_lack = Some(event.revision()) == first;
            let is_same = |one: &Event| {
                let is_same_before = one.prev_kv().as_ref() == Ok(prev_kv) || (may_lack && prev_kv.is_none());
                one.kind() == event.kind() && one.kv().as_ref() == Ok(kv) && is_same_before
            };
            if self.0.of(event.revision().0).is_some_and(|written| !written.iter().any(is_same)) {
                return Err(format!("nobody wrote {kv:?} over {prev_kv:?}"));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::traces::*;

    #[test]
    fn what_was_not_written_so() {
        let (all, trace) = watched();
        breaks_nothing(&[trace.clone(), vec![heard_events(1, &all[..3])]].concat());
        let other = events(&[("1", &["a"]), ("9", &["a", "b"])]);
        breaks_only("an event is a committed write", &[trace, vec![heard_events(1, &other)]].concat());
    }
}

//! Who is told that it has everything up to a revision has it.

use std::collections::BTreeMap;

use outrigger_core::watch::Response;

use super::Invariant;
use super::written::Written;
use crate::observation::{Observation, Watched};

#[derive(Debug, Default)]
pub(super) struct WatchedProgress {
    written: Written,
    /// By watcher, the first revision that it was told nothing about.
    next: BTreeMap<u64, i64>,
}

impl Invariant for WatchedProgress {
    fn name(&self) -> &'static str {
        "progress is told behind the events"
    }

    fn observe(&mut self, seen: &Observation) -> Result<(), String> {
        self.written.note(seen);
        let Observation::Watched(Watched::Heard { about, response, .. }) = seen else { return Ok(()) };
        for watcher in about {
            match response {
                Response::Created { revision, .. } => {
                    let start = self.written.start(*watcher, revision.0);
                    self.next.entry(*watcher).or_insert(start);
                }
                Response::Events(heard) => {
                    let last = heard.events.last().map_or(0, |event| event.revision().0);
                    let header = heard.revision.0;
                    if let Some(missing) = self.written.wanted(*watcher, last + 1..header + 1).next() {
                        let missing = missing.revision();
                        return Err(format!(
                            "watcher {watcher} got header revision {header} before event {missing}"
                        ));
                    }
                    let next = self.next.entry(*watcher).or_default();
                    *next = (*next).max(last + 1);
                }
                Response::Progress { revision, .. } => {
                    let next = self.next.entry(*watcher).or_default();
                    if let Some(missing) = self.written.wanted(*watcher, *next..revision.0 + 1).next() {
                        let missing = missing.revision();
                        return Err(format!("watcher {watcher} has all up to {revision}, but not {missing}"));
                    }
                    if revision.0 >= self.written.end() {
                        return Err(format!(
                            "watcher {watcher} has all up to {revision}, which is not committed"
                        ));
                    }
                    *next = (*next).max(revision.0 + 1);
                }
                Response::Canceled { revision, .. } => {
                    let next = self.next.get(watcher).copied().unwrap_or_default();
                    if let Some(missing) = self.written.wanted(*watcher, next..revision.0 + 1).next() {
                        let missing = missing.revision();
                        return Err(format!(
                            "watcher {watcher} was canceled at {revision} without event {missing}"
                        ));
                    }
                }
                Response::Refused { .. } | Response::Compacted { .. } => {}
            }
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
    fn a_header_beyond_what_was_given() {
        let (all, trace) = watched();
        let events = |header| {
            let mut seen = heard_events(1, &all[..3]);
            if let Observation::Watched(Watched::Heard { response: Response::Events(events), .. }) = &mut seen
            {
                events.revision = Revision(header);
            }
            seen
        };
        let canceled = |header| heard(1, Response::Canceled { id: 7, revision: Revision(header) });
        breaks_nothing(&[trace.clone(), vec![events(4), canceled(4)]].concat());
        for wrong in [vec![events(5)], vec![events(4), canceled(5)]] {
            breaks_only("progress is told behind the events", &[trace.clone(), wrong].concat());
        }
    }

    #[test]
    fn progress_beyond_what_was_given_or_committed() {
        let (all, trace) = watched();
        let rule = "progress is told behind the events";
        let told =
            |revision| [trace.clone(), vec![heard_events(1, &all[..3]), heard_progress(revision)]].concat();
        breaks_nothing(&told(4));
        breaks_only(rule, &told(5));
        let all_told = [trace.clone(), vec![heard_events(1, &[&all[..3], &all[4..]].concat())]].concat();
        breaks_only(rule, &[all_told, vec![heard_progress(6)]].concat());
    }
}

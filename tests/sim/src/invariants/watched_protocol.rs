//! A stream answers as it was asked: watchers are created in order and before their events; none reports what is before its start,
//! or anything after its end; only a compaction of what it lacks ends one unasked.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use outrigger_core::watch::{Response, StreamId};

use super::Invariant;
use crate::observation::{Observation, Watched};

#[derive(Debug, Default)]
pub(super) struct WatchedProtocol(BTreeMap<StreamId, Stream>);

#[derive(Debug, Default)]
struct Stream {
    /// The ids and start revisions that were asked for and not answered.
    asked: VecDeque<(i64, i64)>,
    /// By id, the first revision that a watcher may report, and the first one that it was told nothing about.
    watchers: BTreeMap<i64, (i64, i64)>,
    /// Ended by a compaction; their ids are taken until they are canceled.
    compacted: BTreeSet<i64>,
}

impl Stream {
    fn hears(&mut self, response: &Response) -> Result<(), String> {
        match response {
            Response::Created { id, revision } => {
                let (wanted, start) = self.asked.pop_front().ok_or("nobody asked for a watcher")?;
                if (wanted != 0 && wanted != *id) || self.compacted.contains(id) {
                    return Err(format!("{wanted} was to be created next, not {id}"));
                }
                let start = if start == 0 { revision.0 + 1 } else { start };
                let former = self.watchers.insert(*id, (start, start));
                former.map_or(Ok(()), |_| Err(format!("{id} was created twice")))
            }
            Response::Refused { refusal, .. } => Err(format!("a good request is refused: {refusal:?}")),
            Response::Canceled { id, .. } => {
                let was_there = self.watchers.remove(id).is_some() || self.compacted.remove(id);
                if was_there { Ok(()) } else { Err(format!("{id} was canceled and is not there")) }
            }
            Response::Compacted { id, compacted } => {
                let (_, next) =
                    self.watchers.remove(id).ok_or(format!("{id} was compacted and is not there"))?;
                self.compacted.insert(*id);
                if next < compacted.0 {
                    return Ok(());
                }
                Err(format!("{id} had all below {next}, but a compaction at {compacted} ended it"))
            }
            Response::Progress { id: None, revision } => {
                self.watchers.values_mut().for_each(|(_, next)| *next = (*next).max(revision.0 + 1));
                Ok(())
            }
            // A watcher that has had no event yet may be told of the revision before its start.
            Response::Progress { id: Some(id), revision } => self.reports(*id, revision.0 + 1, revision.0),
            Response::Events(events) => {
                let first = events.events.first().map_or(0, |event| event.revision().0);
                let last = events.events.last().map_or(0, |event| event.revision().0);
                if last > events.revision.0 {
                    return Err(format!("a response of revision {} has an event of {last}", events.revision));
                }
                self.reports(events.id, first, last)
            }
        }
    }

    fn reports(&mut self, id: i64, first: i64, last: i64) -> Result<(), String> {
        let (start, next) = self.watchers.get_mut(&id).ok_or(format!("{id} is not there, and reports"))?;
        *next = (*next).max(last + 1);
        if first < *start { Err(format!("{id} begins at {start}, and reports {first}")) } else { Ok(()) }
    }
}

impl Invariant for WatchedProtocol {
    fn name(&self) -> &'static str {
        "a stream answers as it was asked"
    }

    fn observe(&mut self, seen: &Observation) -> Result<(), String> {
        if let Observation::Watched(Watched::Asked { stream, request, .. }) = seen {
            self.0.entry(*stream).or_default().asked.push_back((request.id, request.start.0));
        } else if let Observation::Watched(Watched::Heard { stream, response, .. }) = seen {
            return self.0.entry(*stream).or_default().hears(response);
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
    fn answers_that_do_not_fit_what_was_asked() {
        let (all, trace) = watched();
        let created = |id| heard(1, Response::Created { id, revision: Revision(5) });
        let canceled = heard(1, Response::Canceled { id: 7, revision: Revision(1) });
        let compacted = |at| heard(1, Response::Compacted { id: 7, compacted: Revision(at) });
        let told = heard_events(1, &all[..1]);
        breaks_nothing(&[trace.clone(), vec![told.clone(), compacted(5), canceled.clone()]].concat());
        for wrong in [
            vec![created(7)],
            vec![asked(1, 8, 2), created(9)],
            vec![canceled.clone(), canceled.clone()],
            vec![canceled, told.clone()],
            vec![told, compacted(3)],
        ] {
            breaks_only("a stream answers as it was asked", &[trace.clone(), wrong].concat());
        }
        let late = vec![asked(2, 7, 3), heard(2, Response::Created { id: 7, revision: Revision(5) })];
        breaks_only(
            "a stream answers as it was asked",
            &[trace, late, vec![heard_events(2, &all[..1])]].concat(),
        );
    }
}

//! Judges the record of all watchers against what was written.

use std::collections::BTreeMap;
use std::io::BufRead;

use anyhow::{Context, Result};
use outrigger_tests::history::Revision;
use thiserror::Error;

use super::record::{Complete, Line, Opened};
use super::session::{Broken, Rule, Session, shown};
use super::truth::Truth;

/// A watcher that saw a wrong history.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error("watcher `{watcher}`, call {call} (from revision {start}): the history is not {rule}: {seen}")]
pub struct Violation {
    /// The watcher.
    pub watcher: String,
    /// Which of its calls of `Watch`.
    pub call: u32,
    /// The revision that the call began at; 0 for what came next.
    pub start: i64,
    /// The rule that does not hold.
    pub rule: Rule,
    /// What was seen, with revisions.
    pub seen: String,
}

/// What all watchers have seen.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Seen {
    /// The number of watchers.
    pub watchers: usize,
    /// The number of events.
    pub events: usize,
    /// The calls that a compaction ended.
    pub compacted: usize,
    /// All calls of `Watch`.
    pub calls: Vec<Call>,
}

/// A call of `Watch` that is over.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Call {
    /// The only member that it can have gone through, or empty.
    pub member: String,
    /// The newest revision when it began, if the watcher was told.
    pub created_at: Option<Revision>,
    /// The watcher was given everything up to this revision.
    pub position: Option<Revision>,
}

/// Reads a record, and checks all that it says.
///
/// # Errors
/// The first [`Violation`], or a record that cannot be read.
pub fn judge(record: impl BufRead, truth: &Truth) -> Result<Seen> {
    let mut judge = Judge { truth, open: BTreeMap::new(), seen: Seen::default(), complete: None };
    for (number, line) in record.lines().enumerate() {
        let line = line.context("reading the record of the watchers")?;
        let line = serde_json::from_str(&line).with_context(|| format!("line {}: {line}", number + 1))?;
        judge.take(line)?;
    }
    Ok(judge.finish()?)
}

struct Judge<'truth> {
    truth: &'truth Truth,
    /// The last call of each watcher.
    open: BTreeMap<String, Session>,
    seen: Seen,
    complete: Option<Revision>,
}

impl Judge<'_> {
    fn take(&mut self, line: Line) -> Result<(), Violation> {
        match line {
            Line::Opened(request) => {
                let watcher = request.watcher.clone();
                let last = self.open.insert(watcher, Session::new(request));
                self.seen.calls.extend(last.map(call));
                Ok(())
            }
            Line::Saw(saw) => {
                self.seen.events += saw.events.len();
                self.seen.compacted += usize::from(saw.compacted != 0);
                let unknown = || Session::new(Opened { watcher: saw.watcher.clone(), ..Opened::default() });
                let session = self.open.entry(saw.watcher.clone()).or_insert_with(unknown);
                session.see(&saw, self.truth).map_err(|broken| violation(session, broken))
            }
            Line::Closed(_) => Ok(()),
            Line::Complete(Complete { upto }) => {
                self.complete = Some(Revision(upto));
                Ok(())
            }
        }
    }

    fn finish(mut self) -> Result<Seen, Violation> {
        for session in self.open.values() {
            let is_complete = self.complete.is_some_and(|upto| session.position >= Some(upto));
            if !is_complete {
                let (upto, position) = (shown(self.complete), shown(session.position));
                let seen = format!("it was given everything up to {position}, and should have up to {upto}");
                return Err(violation(session, Broken { rule: Rule::Complete, seen }));
            }
        }
        self.seen.watchers = self.open.len();
        self.seen.calls.extend(self.open.into_values().map(call));
        Ok(self.seen)
    }
}

fn violation(session: &Session, broken: Broken) -> Violation {
    let Opened { watcher, session: call, start, .. } = session.request.clone();
    Violation { watcher, call, start, rule: broken.rule, seen: broken.seen }
}

fn call(session: Session) -> Call {
    let Session { request, created_at, position, .. } = session;
    Call { member: request.member, created_at, position }
}

#[cfg(test)]
mod tests;

//! The rules for what a watcher sees from one call of `Watch`, whatever happens to the members meanwhile.

use std::fmt;

use outrigger_tests::history::Revision;

use super::record::{Event, Kind, Opened, Saw};
use super::truth::Truth;

/// What a watcher may rely on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rule {
    /// The response that says that the watch is created comes first, and once.
    CreatedFirst,
    /// An event never comes behind a later one.
    Ordered,
    /// No event comes twice.
    Unique,
    /// The events of a revision come together.
    Atomic,
    /// No event is missing between two others.
    Reliable,
    /// No event is missing behind the revision that the watch begins at, and none comes from before it.
    Resumable,
    /// Who was told of progress up to a revision has everything up to it, and gets no more of that.
    Bookmarkable,
    /// Only what was asked for comes.
    Filtered,
    /// An event says what was written.
    True,
    /// An event carries the pair before it, if that was asked for.
    PrevKv,
    /// Only a watcher that lacks events from before a compaction is ended by it.
    CompactedInTime,
    /// Nothing else ends a watch.
    Lasting,
    /// At the end, a watcher gets everything.
    Complete,
}

impl fmt::Display for Rule {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::CreatedFirst => "created first",
            Self::Ordered => "ordered",
            Self::Unique => "unique",
            Self::Atomic => "atomic",
            Self::Reliable => "reliable",
            Self::Resumable => "resumable",
            Self::Bookmarkable => "bookmarkable",
            Self::Filtered => "filtered",
            Self::True => "true",
            Self::PrevKv => "prev_kv",
            Self::CompactedInTime => "compacted in time",
            Self::Lasting => "lasting",
            Self::Complete => "complete",
        })
    }
}

/// A rule that does not hold, and where.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Broken {
    /// The rule.
    pub rule: Rule,
    /// What was seen instead, with revisions.
    pub seen: String,
}

fn demand(holds: bool, rule: Rule, seen: impl FnOnce() -> String) -> Result<(), Broken> {
    if holds { Ok(()) } else { Err(Broken { rule, seen: seen() }) }
}

/// How far one call of `Watch` is.
#[derive(Clone, Debug)]
pub struct Session {
    /// The call.
    pub request: Opened,
    /// The newest revision when the watch was created, if the watcher was told.
    pub created_at: Option<Revision>,
    /// The watcher was given everything up to this revision; unknown until a watch of what comes next has seen something.
    pub position: Option<Revision>,
    /// The last event that it was given.
    last: Option<Revision>,
    /// The newest progress that it was told.
    progress: Revision,
    has_ended: bool,
}

impl Session {
    /// A call that has seen nothing yet.
    #[must_use]
    pub fn new(request: Opened) -> Self {
        let position = (request.start > 0).then(|| Revision(request.start - 1));
        Self { request, created_at: None, position, last: None, progress: Revision(0), has_ended: false }
    }

    /// Takes the next response in.
    ///
    /// # Errors
    /// The rule that it breaks.
    pub fn see(&mut self, saw: &Saw, truth: &Truth) -> Result<(), Broken> {
        demand(!self.has_ended, Rule::Lasting, || "a response after the watch had ended".to_owned())?;
        if !saw.ended.is_empty() {
            self.has_ended = true;
            return self.end(saw, truth);
        }
        let revision = Revision(saw.revision);
        if saw.created {
            return self.create(revision, saw.events.is_empty());
        }
        let is_created = self.created_at.is_some() || !self.request.created;
        demand(is_created, Rule::CreatedFirst, || {
            format!("a response at revision {revision} before the watch was created")
        })?;
        if saw.events.is_empty() { self.advance(revision, truth) } else { self.take(&saw.events, truth) }
    }

    fn create(&mut self, revision: Revision, is_empty: bool) -> Result<(), Broken> {
        let is_first = self.created_at.is_none() && self.last.is_none() && self.progress == Revision(0);
        demand(is_first && is_empty && self.request.created, Rule::CreatedFirst, || {
            format!("the watch was created at revision {revision}, after or with other responses")
        })?;
        self.created_at = Some(revision);
        self.position = self.position.or(Some(revision));
        Ok(())
    }

    /// Progress: everything up to the revision was sent.
    fn advance(&mut self, revision: Revision, truth: &Truth) -> Result<(), Broken> {
        demand(self.last.is_none_or(|last| last <= revision), Rule::Bookmarkable, || {
            format!("progress up to revision {revision} after an event of revision {}", shown(self.last))
        })?;
        if let Some(missing) = self.missing(Revision(revision.0 + 1), truth) {
            let seen = format!("progress up to revision {revision} without {missing}");
            return Err(Broken { rule: Rule::Bookmarkable, seen });
        }
        self.progress = self.progress.max(revision);
        self.position = self.position.max(Some(revision));
        Ok(())
    }

    fn take(&mut self, events: &[Event], truth: &Truth) -> Result<(), Broken> {
        let is_same_revision = |one: &Event, next: &Event| one.pair.mod_revision == next.pair.mod_revision;
        for (one, next) in events.iter().zip(events.iter().skip(1)) {
            demand(one.pair.mod_revision <= next.pair.mod_revision, Rule::Ordered, || {
                format!("{next} right after {one}")
            })?;
        }
        for events in events.chunk_by(is_same_revision) {
            let Some(first) = events.first() else { continue };
            let revision = Revision(first.pair.mod_revision);
            self.check_place(first, revision, truth)?;
            self.check_revision(events, revision, truth)?;
            self.last = Some(revision);
            self.position = self.position.max(self.last);
        }
        Ok(())
    }

    /// Whether the event's revision may come now.
    fn check_place(&self, event: &Event, revision: Revision, truth: &Truth) -> Result<(), Broken> {
        if let Some(last) = self.last {
            demand(revision >= last, Rule::Ordered, || format!("{event} after one of revision {last}"))?;
            // Everything of that revision was given, for `check_revision` demands it.
            demand(revision > last, Rule::Unique, || format!("{event} again"))?;
        }
        demand(revision > self.progress, Rule::Bookmarkable, || {
            format!("{event} after progress up to revision {}", self.progress)
        })?;
        // A client that lost its connection before the first event asks for the revision of its creation again.
        let first = if self.request.start > 0 {
            Revision(self.request.start)
        } else {
            self.created_at.unwrap_or_default()
        };
        demand(revision >= first, Rule::Resumable, || {
            format!("{event}, though the watch begins at {first}")
        })?;
        let Some(missing) = self.missing(revision, truth) else { return Ok(()) };
        let rule = if self.last.is_none() { Rule::Resumable } else { Rule::Reliable };
        Err(Broken { rule, seen: format!("{event} without {missing}") })
    }

    /// Whether the events are all that the watcher wants of their revision, as they were written.
    fn check_revision(&self, events: &[Event], revision: Revision, truth: &Truth) -> Result<(), Broken> {
        let written = truth.at(revision);
        for event in events {
            let same = written.iter().find(|one| one.kind == event.kind && one.pair.key == event.pair.key);
            let told = same.filter(|one| one.pair == event.pair);
            let Some(told) = told else {
                let instead = same.map_or_else(|| "nothing".to_owned(), |one| format!("{:?}", one.pair));
                let seen = format!("{event}, {:?}, where {instead} was written", event.pair);
                return Err(Broken { rule: Rule::True, seen });
            };
            demand(self.wants(event), Rule::Filtered, || format!("{event}, which was not asked for"))?;
            // The pair before an event is gone if the store was compacted at the event's own revision.
            let may_lack = !self.request.prev_kv || truth.compactions.contains(&revision);
            let is_right = match &event.before {
                Some(_) => self.request.prev_kv && event.before == told.before,
                None => may_lack || told.before.is_none(),
            };
            demand(is_right, Rule::PrevKv, || {
                format!("{event} with {:?} before it, where {:?} was", event.before, told.before)
            })?;
        }
        let keys = |event: &Event| event.pair.key.clone();
        let wanted: Vec<String> = written.iter().filter(|event| self.wants(event)).map(keys).collect();
        let given: Vec<String> = events.iter().map(keys).collect();
        demand(wanted.iter().all(|key| given.contains(key)), Rule::Atomic, || {
            format!("{given:?} of revision {revision}, which changed {wanted:?}")
        })?;
        demand(given.len() == wanted.len(), Rule::Unique, || format!("{given:?} in revision {revision}"))?;
        demand(given == wanted, Rule::Ordered, || {
            format!("{given:?} where {wanted:?} was the order in {revision}")
        })
    }

    /// The first event before `before` that the watcher wants and was not given.
    fn missing<'truth>(&self, before: Revision, truth: &'truth Truth) -> Option<&'truth Event> {
        truth.between(self.position?, before).find(|event| self.wants(event))
    }

    fn wants(&self, event: &Event) -> bool {
        let Opened { key: first, end, no_puts, no_deletes, .. } = &self.request;
        let key = &event.pair.key;
        let is_in_range = match end.as_str() {
            "" => key == first,
            "\0" => key >= first,
            end => key >= first && key.as_str() < end,
        };
        let is_left_out = match event.kind {
            Kind::Put => *no_puts,
            Kind::Delete => *no_deletes,
        };
        is_in_range && !is_left_out
    }

    fn end(&self, saw: &Saw, truth: &Truth) -> Result<(), Broken> {
        let compacted = Revision(saw.compacted);
        if compacted == Revision(0) {
            let is_asked_for = self.request.needs_leader && saw.ended.contains("no leader");
            return demand(is_asked_for, Rule::Lasting, || format!("the watch ended: {}", saw.ended));
        }
        demand(truth.compactions.contains(&compacted), Rule::CompactedInTime, || {
            format!("the watch was ended by a compaction at revision {compacted}, which there never was")
        })?;
        let lacks_some = self.position.is_none_or(|position| position.0 + 1 < compacted.0);
        demand(lacks_some, Rule::CompactedInTime, || {
            let position = shown(self.position);
            format!(
                "the watch was ended by the compaction at revision {compacted}, with everything up to {position}"
            )
        })
    }
}

/// A revision that may be unknown, as text.
pub(super) fn shown(revision: Option<Revision>) -> String {
    revision.map_or_else(|| "nothing".to_owned(), |revision| revision.to_string())
}

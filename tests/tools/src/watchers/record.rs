//! What `tests/etcd/watchers` writes: one JSON object a line, for each thing that a watcher did or saw.

use std::fmt;

use serde::Deserialize;

/// A line.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Line {
    /// A watcher has called `Watch`.
    Opened(Opened),
    /// A watcher was given a response.
    Saw(Saw),
    /// A watcher has ended its call.
    Closed(Closed),
    /// All watchers have seen everything that they need to see.
    Complete(Complete),
}

/// A call of `Watch`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct Opened {
    /// The watcher's name; it has one call at a time.
    pub watcher: String,
    /// The number of the call, counted from 1.
    pub session: u32,
    /// The only member that the watcher's client knows, or empty.
    pub member: String,
    /// The first key.
    pub key: String,
    /// The first key behind the range; empty for one key, `\0` for all keys.
    pub end: String,
    /// The first revision; 0 for what comes next.
    pub start: i64,
    /// Whether events are to carry the pair before them.
    pub prev_kv: bool,
    /// Whether puts are left out.
    pub no_puts: bool,
    /// Whether deletions are left out.
    pub no_deletes: bool,
    /// Whether the client is to pass on the response that says that the watch is created.
    pub created: bool,
    /// Whether the watch is to end when the member has no leader.
    pub needs_leader: bool,
}

/// A response.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Saw {
    /// The watcher.
    pub watcher: String,
    /// The header's revision.
    pub revision: i64,
    /// Whether it says that the watch is created.
    pub created: bool,
    /// The events; none for progress.
    pub events: Vec<Event>,
    /// The compacted revision, if the watch ended for it; else 0.
    pub compacted: i64,
    /// Why the watch has ended, if it has.
    pub ended: String,
}

/// The end of a call by its watcher.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Closed {
    /// The watcher.
    pub watcher: String,
}

/// The end of the record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
pub struct Complete {
    /// Every watcher has everything up to this revision.
    pub upto: i64,
}

/// What happened to a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// It has a new value.
    Put,
    /// It is gone.
    Delete,
}

/// A pair, with its value as [`outrigger_tests::journal::shortened`].
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Pair {
    /// The key.
    pub key: String,
    /// The value.
    pub value: String,
    /// Revision that created it.
    pub create_revision: i64,
    /// Revision of its last change.
    pub mod_revision: i64,
    /// Changes since its creation.
    pub version: i64,
    /// Its lease, or 0.
    pub lease: i64,
}

/// An event.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Event {
    /// What happened.
    pub kind: Kind,
    /// The pair after it; for a deletion, its key and revision only.
    pub pair: Pair,
    /// The pair before it.
    pub before: Option<Pair>,
}

impl fmt::Display for Event {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Pair { key, value, mod_revision, .. } = &self.pair;
        match self.kind {
            Kind::Put => write!(formatter, "the put of {key} = {value} at revision {mod_revision}"),
            Kind::Delete => write!(formatter, "the deletion of {key} at revision {mod_revision}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_is_read_as_the_go_program_writes_it() {
        let line = r#"{"saw":{"watcher":"a key","revision":9,"events":[
            ["put",["k","v.0",3,8,2,0],["k","u.0",3,7,1,0]],["delete",["k",".0",0,9,0,0],null]]}}"#;
        let Line::Saw(saw) = serde_json::from_str(line).unwrap() else { panic!("{line}") };
        assert_eq!((saw.watcher.as_str(), saw.revision, saw.created, saw.compacted), ("a key", 9, false, 0));
        let [put, delete] = &saw.events[..] else { panic!("{saw:?}") };
        assert_eq!((put.kind, put.pair.version), (Kind::Put, 2));
        assert_eq!(put.before.as_ref().map(|before| before.mod_revision), Some(7));
        assert_eq!((delete.kind, delete.pair.mod_revision, &delete.before), (Kind::Delete, 9, &None));
    }
}

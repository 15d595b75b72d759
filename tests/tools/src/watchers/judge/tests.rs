//! Each rule is seen to fail on a history that breaks it.

use std::collections::{BTreeMap, BTreeSet};

use outrigger_tests::journal::Change;

use super::*;
use crate::watchers::record::{Closed, Event, Saw};

fn put(key: &str, value: &str) -> Change {
    Change::Put { key: key.to_owned(), value: value.to_owned() }
}

/// Revision 3 writes two keys, 5 deletes one; the store was compacted at 4.
fn truth() -> Truth {
    let changes = BTreeMap::from([
        (Revision(2), vec![put("a", "1")]),
        (Revision(3), vec![put("b", "1"), put("a", "2")]),
        (Revision(4), vec![put("a", "3")]),
        (Revision(5), vec![Change::delete("a")]),
        (Revision(6), vec![put("b", "2")]),
        (Revision(7), vec![put("c", "1")]),
    ]);
    Truth::replayed(&changes, BTreeSet::from([Revision(4)]))
}

/// A watch of the keys `a` and `b` from revision 2 on.
fn request() -> Opened {
    let text = |text: &str| text.to_owned();
    let (watcher, key, end) = (text("w"), text("a"), text("c"));
    Opened { watcher, session: 1, key, end, start: 2, prev_kv: true, ..Opened::default() }
}

/// The events of some revisions as a watcher of `a` and `b` gets them.
fn events(revisions: &[i64]) -> Vec<Event> {
    let of = |revision: &i64| truth().at(Revision(*revision)).to_vec();
    revisions.iter().flat_map(of).filter(|event| event.pair.key != "c").collect()
}

fn saw(revision: i64, events: Vec<Event>) -> Line {
    Line::Saw(Saw { watcher: "w".to_owned(), revision, events, ..Saw::default() })
}

fn given(revisions: &[i64]) -> Line {
    saw(revisions.last().copied().unwrap_or_default(), events(revisions))
}

fn created(revision: i64) -> Line {
    Line::Saw(Saw { watcher: "w".to_owned(), revision, created: true, ..Saw::default() })
}

fn ended(compacted: i64, reason: &str) -> Line {
    Line::Saw(Saw { watcher: "w".to_owned(), compacted, ended: reason.to_owned(), ..Saw::default() })
}

/// Judges one call with these responses, after which the watchers are complete up to `upto`.
fn verdict(request: Opened, seen: Vec<Line>, upto: i64) -> Result<Seen, Rule> {
    let truth = truth();
    let mut judge = Judge { truth: &truth, open: BTreeMap::new(), seen: Seen::default(), complete: None };
    let closed = Line::Closed(Closed { watcher: "w".to_owned() });
    let lines = [Line::Opened(request)].into_iter().chain(seen);
    lines
        .chain([closed, Line::Complete(Complete { upto })])
        .try_for_each(|line| judge.take(line))
        .and_then(|()| judge.finish())
        .map_err(|violation| violation.rule)
}

#[test]
fn right_histories_are_accepted() {
    let from = |start| Opened { start, ..request() };
    let lacking = |mut events: Vec<Event>| {
        events.iter_mut().for_each(|event| event.before = None);
        events
    };
    for (name, request, seen, upto) in [
        ("one by one", request(), vec![given(&[2]), given(&[3]), given(&[4]), given(&[5]), given(&[6])], 6),
        ("at once, then progress", request(), vec![given(&[2, 3, 4, 5, 6]), saw(7, vec![])], 7),
        ("progress before an event", request(), vec![given(&[2, 3, 4]), saw(4, vec![]), given(&[5, 6])], 6),
        ("created", Opened { created: true, ..from(5) }, vec![created(7), given(&[5, 6])], 6),
        ("from now on", Opened { created: true, ..from(0) }, vec![created(3), given(&[4, 5, 6])], 6),
        ("created again", Opened { created: true, ..from(0) }, vec![created(3), given(&[3, 4, 5, 6])], 6),
        ("no pair before", Opened { prev_kv: false, ..from(5) }, vec![saw(6, lacking(events(&[5, 6])))], 6),
        ("compacted before", from(4), vec![saw(6, [lacking(events(&[4])), events(&[5, 6])].concat())], 6),
        ("without puts", Opened { no_puts: true, ..request() }, vec![given(&[5]), saw(7, vec![])], 7),
    ] {
        let judged = verdict(request, seen, upto);
        assert!(judged.is_ok(), "{name}: {judged:?}");
    }
}

#[test]
fn a_broken_rule_is_found_and_named() {
    let from = |start| Opened { start, ..request() };
    let wanting_created = || Opened { created: true, ..request() };
    let changed = |revision, change: fn(&mut Event)| {
        let mut events = events(&[revision]);
        events.iter_mut().for_each(change);
        saw(revision, events)
    };
    let forwards = events(&[2, 3]);
    let backwards = forwards.iter().rev().cloned().collect();
    let in_disorder = events(&[3]).into_iter().rev().collect();
    let twice = [events(&[2]), events(&[2])].concat();
    for (name, request, seen, rule) in [
        ("events first", wanting_created(), vec![given(&[2]), created(3)], Rule::CreatedFirst),
        ("created twice", wanting_created(), vec![created(3), created(3)], Rule::CreatedFirst),
        ("backwards", request(), vec![saw(3, backwards)], Rule::Ordered),
        ("backwards in a revision", request(), vec![given(&[2]), saw(3, in_disorder)], Rule::Ordered),
        ("an old one late", request(), vec![given(&[2, 3, 4]), given(&[3])], Rule::Ordered),
        ("repeated", request(), vec![given(&[2]), given(&[2])], Rule::Unique),
        ("repeated at once", request(), vec![saw(2, twice)], Rule::Unique),
        ("half a revision", request(), vec![given(&[2]), saw(3, events(&[3])[..1].to_vec())], Rule::Atomic),
        ("a gap", request(), vec![given(&[2, 3]), given(&[5])], Rule::Reliable),
        ("a gap in a response", request(), vec![given(&[2, 3, 5])], Rule::Reliable),
        ("a gap at the start", from(3), vec![given(&[4])], Rule::Resumable),
        ("before the start", from(5), vec![given(&[4])], Rule::Resumable),
        (
            "before it was created",
            Opened { created: true, ..from(0) },
            vec![created(4), given(&[3])],
            Rule::Resumable,
        ),
        ("from now on with a gap", from(0), vec![given(&[3]), given(&[5])], Rule::Reliable),
        ("early progress", request(), vec![given(&[2]), saw(3, vec![])], Rule::Bookmarkable),
        ("an event after progress", from(0), vec![saw(4, vec![]), given(&[4])], Rule::Bookmarkable),
        ("progress backwards", request(), vec![given(&[2, 3]), saw(2, vec![])], Rule::Bookmarkable),
        ("a foreign key", from(7), vec![saw(7, truth().at(Revision(7)).to_vec())], Rule::Filtered),
        ("a filtered one", Opened { no_puts: true, ..from(4) }, vec![given(&[4])], Rule::Filtered),
        ("never written", from(6), vec![changed(6, |event| event.pair.value.push('x'))], Rule::True),
        ("another version", from(6), vec![changed(6, |event| event.pair.version += 1)], Rule::True),
        ("no pair before", from(6), vec![changed(6, |event| event.before = None)], Rule::PrevKv),
        ("a pair that nobody wants", Opened { prev_kv: false, ..from(6) }, vec![given(&[6])], Rule::PrevKv),
        ("compacted for no reason", from(4), vec![ended(4, "compacted")], Rule::CompactedInTime),
        ("never compacted", from(2), vec![ended(5, "compacted")], Rule::CompactedInTime),
        ("ended", request(), vec![ended(0, "etcdserver: no leader")], Rule::Lasting),
        ("goes on", from(2), vec![ended(4, "compacted"), given(&[4])], Rule::Lasting),
        ("not to the end", request(), vec![given(&[2, 3, 4, 5])], Rule::Complete),
    ] {
        assert_eq!(verdict(request, seen, 6), Err(rule), "{name}");
    }
}

#[test]
fn a_watch_may_end_for_a_compaction_and_for_the_lack_of_a_leader() {
    let needing = Opened { needs_leader: true, ..request() };
    for (request, end) in [(request(), ended(4, "compacted")), (needing, ended(0, "etcdserver: no leader"))] {
        let again = Line::Opened(Opened { start: 5, session: 2, ..request.clone() });
        let seen = verdict(request, vec![end, again, given(&[5, 6])], 6).unwrap();
        assert_eq!((seen.watchers, seen.calls.len(), seen.events), (1, 2, 2));
    }
}

#[test]
fn a_violation_names_the_watcher_the_call_the_rule_and_the_revisions() {
    let record = r#"{"opened":{"watcher":"all","session":3,"member":"","key":"a","end":"c","start":2,"prev_kv":false,"no_puts":false,"no_deletes":false,"created":false,"needs_leader":false}}
{"saw":{"watcher":"all","revision":5}}"#;
    let told = judge(record.as_bytes(), &truth()).unwrap_err().to_string();
    assert_eq!(
        told,
        "watcher `all`, call 3 (from revision 2): the history is not bookmarkable: \
         progress up to revision 5 without the put of a = 1 at revision 2"
    );
}

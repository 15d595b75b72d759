//! The hub against tables of etcd's rules, and against a replay of everything that was written.

mod auto_compaction;
mod headers;
mod model;

use bytes::Bytes;

use super::*;
use crate::mvcc::{Command, Compact, DeleteRange, KeySpace, KvOp, Put, Txn, TxnOp, TxnOperation};
use crate::state_machine::StateMachine;

const STREAM: StreamId = StreamId(1);
const OTHER: StreamId = StreamId(2);

/// A key space, and a hub that is told of each command at once.
struct World {
    store: KeySpace,
    hub: Hub,
}

fn world(limits: Limits) -> World {
    let mut world = World { store: KeySpace::default(), hub: Hub::new(limits) };
    world.hub.open(STREAM);
    world.hub.open(OTHER);
    world
}

fn range(key: &str, end: &str) -> KeyRange {
    KeyRange { key: Bytes::copy_from_slice(key.as_bytes()), end: Bytes::copy_from_slice(end.as_bytes()) }
}

fn watch(key: &str, end: &str, start: i64) -> Create {
    Create { range: range(key, end), start: Revision(start), ..Create::default() }
}

fn put(key: &str, value: &str) -> KvOp {
    let (key, value) = (key.to_owned().into(), value.to_owned().into());
    KvOp::Put(Put { key, value, ..Put::default() })
}

fn puts(keys: &[&str], value: &str) -> KvOp {
    let put = |key: &&str| Put {
        key: (*key).to_owned().into(),
        value: value.to_owned().into(),
        ..Default::default()
    };
    let success = keys.iter().map(|key| TxnOperation { op: Some(TxnOp::Put(put(key))) }).collect();
    KvOp::Txn(Txn { success, ..Txn::default() })
}

fn delete(key: &str, end: &str) -> KvOp {
    KvOp::DeleteRange(DeleteRange { range: range(key, end), prev_kv: false })
}

fn compact(revision: i64) -> KvOp {
    KvOp::Compact(Compact { revision })
}

impl World {
    /// Applies a command, and gives what it wrote.
    fn apply(&mut self, op: KvOp) -> Changes {
        let after = self.store.view().revision();
        self.store.keep_events(true);
        self.store.apply_command(&Command::new(op)).result.unwrap();
        Changes { after, upto: self.store.view().revision(), events: self.store.take_events() }
    }

    fn run(&mut self, op: KvOp) {
        let changes = self.apply(op);
        self.hub.distribute(changes);
    }

    fn auto_compact(&mut self, revision: i64) {
        let command = self.store.view().auto_compaction(revision, crate::mvcc::MAX_SUMMARY_BYTES);
        self.apply(command.op.unwrap());
    }

    fn create(&mut self, stream: StreamId, request: Create) {
        self.hub.create(stream, request, self.store.view().revision());
    }

    fn catch_up(&mut self) {
        for _ in 0..1000 {
            if !self.hub.is_behind() {
                return;
            }
            self.hub.catch_up(&self.store.view());
        }
        panic!("the watchers stay behind");
    }

    /// All that waits for the stream, as text.
    fn read(&mut self, stream: StreamId) -> Vec<String> {
        std::iter::from_fn(|| self.hub.take(stream)).map(|response| text(&response)).collect()
    }
}

fn text(response: &Response) -> String {
    match response {
        Response::Created { id, revision } => format!("{id} created at {revision}"),
        Response::Refused { refusal, .. } => format!("refused: {refusal:?}"),
        Response::Canceled { id, .. } => format!("{id} canceled"),
        Response::Compacted { id, compacted } => format!("{id} compacted at {compacted}"),
        Response::Progress { id: Some(id), revision } => format!("{id} has all up to {revision}"),
        Response::Progress { id: None, revision } => format!("all have all up to {revision}"),
        Response::Events(Events { id, events, prev_kv, .. }) => {
            let text = |event: &Event| {
                let string = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
                let before =
                    event.prev_kv().unwrap().filter(|_| *prev_kv).map(|kv| format!("<{}", string(&kv.value)));
                let kind = if event.kind() == EventKind::Put { "=" } else { " gone" };
                let (key, value) = (string(event.key()), string(&event.kv().unwrap().value));
                format!(" {}:{key}{kind}{value}{}", event.revision(), before.unwrap_or_default())
            };
            format!("{id}:{}", events.iter().map(text).collect::<String>())
        }
    }
}

#[test]
fn watcher_without_a_start_reports_what_comes_after_its_creation() {
    let mut world = world(Limits::default());
    world.run(put("a", "1"));
    // Another stream's watcher makes the hub follow.
    world.create(OTHER, watch("b", "", 0));
    let own = world.apply(put("a", "2"));
    world.create(STREAM, watch("a", "", 0));
    world.hub.distribute(own);
    world.run(put("a", "3"));
    assert_eq!(world.read(STREAM), ["0 created at 3", "0: 4:a=3"], "its own write is not reported back");
}

#[test]
fn watcher_from_a_past_revision_reads_the_log_and_then_follows() {
    let mut world = world(Limits::default());
    for value in ["1", "2", "3"] {
        world.run(put("a", value));
        world.run(put("b", value));
    }
    world.create(STREAM, Create { prev_kv: true, ..watch("a", "", 4) });
    world.run(put("a", "4"));
    world.catch_up();
    world.run(delete("a", ""));
    assert_eq!(world.read(STREAM), ["0 created at 7", "0: 4:a=2<1 6:a=3<2 8:a=4<3", "0: 9:a gone<4"]);
}

#[test]
fn watcher_of_a_future_revision_waits_for_it() {
    let mut world = world(Limits::default());
    world.create(STREAM, watch("a", "", 4));
    for value in ["1", "2", "3"] {
        world.run(put("a", value));
    }
    assert_eq!(world.read(STREAM), ["0 created at 1", "0: 4:a=3"]);
}

#[test]
fn events_of_a_revision_come_in_one_response() {
    let mut world = world(Limits::default());
    world.create(STREAM, watch("a", "c", 0));
    world.create(STREAM, Create { without_puts: true, ..watch("\0", "\0", 0) });
    world.create(STREAM, Create { without_deletes: true, prev_kv: true, ..watch("b", "", 0) });
    world.run(puts(&["c", "b", "a"], "1"));
    world.run(puts(&["b"], "2"));
    world.run(delete("a", "\0"));
    let expected = [
        "0: 2:b=1 2:a=1",
        "2: 2:b=1",
        "2: 3:b=2<1",
        "0: 3:b=2",
        "0: 4:a gone 4:b gone",
        "1: 4:a gone 4:b gone 4:c gone",
    ];
    assert_eq!(world.read(STREAM)[3..], expected);
    world.run(delete("a", "\0"));
    assert_eq!(world.read(STREAM), [""; 0], "a delete without keys is no event");
}

#[test]
fn ids_are_chosen_and_refused_as_etcd_does() {
    let mut world = world(Limits::default());
    for id in [0, 1, 0, 5, 5, -1, 0] {
        world.create(STREAM, Create { id, ..watch("a", "", 0) });
    }
    world.hub.cancel(STREAM, 2);
    world.hub.cancel(STREAM, 2);
    world.create(STREAM, watch("a", "", 0));
    world.create(STREAM, Create { id: 2, ..watch("a", "", 0) });
    let created = |id: i64| format!("{id} created at 1");
    let expected = [
        created(0),
        created(1),
        created(2),
        created(5),
        "refused: DuplicateId".to_owned(),
        created(-1),
        created(3),
        "2 canceled".to_owned(),
        created(4),
        created(2),
    ];
    assert_eq!(world.read(STREAM), expected);
}

#[test]
fn what_cannot_be_watched_is_refused() {
    let limits = Limits { watchers_a_stream: 2, watchers: 3, ranges_bytes: 10, ..Limits::default() };
    let mut world = world(limits);
    for (stream, request, expected) in [
        (STREAM, watch("a", "", -1), "refused: Compacted"),
        (STREAM, watch("b", "b", 0), "refused: EmptyRange"),
        (STREAM, watch("b", "a", 0), "refused: EmptyRange"),
        (STREAM, watch("12345678901", "", 0), "refused: TooManyWatchers"),
        (STREAM, watch("b", "\0", 0), "0 created at 1"),
        (STREAM, watch("b", "", 0), "1 created at 1"),
        (STREAM, watch("b", "", 0), "refused: TooManyWatchers"),
        (OTHER, watch("b", "", 0), "0 created at 1"),
        (OTHER, watch("b", "", 0), "refused: TooManyWatchers"),
    ] {
        world.create(stream, request);
        assert_eq!(world.read(stream), [expected]);
    }
    world.hub.close(STREAM);
    world.create(OTHER, watch("b", "", 0));
    assert_eq!(world.read(OTHER), ["1 created at 1"]);
}

#[test]
fn compaction_ends_the_watchers_that_it_passes_and_no_others() {
    let mut world = world(Limits::default());
    for value in ["1", "2", "3", "4"] {
        world.run(put("a", value));
    }
    world.create(STREAM, watch("a", "", 0));
    world.create(STREAM, watch("a", "", 3));
    world.create(STREAM, watch("a", "", 4));
    world.run(compact(4));
    world.catch_up();
    world.run(put("a", "5"));
    world.create(STREAM, Create { id: 1, ..watch("a", "", 0) });
    world.hub.cancel(STREAM, 1);
    world.create(STREAM, Create { id: 1, ..watch("a", "", 0) });
    let expected = [
        "1 compacted at 4",
        "2: 4:a=3 5:a=4",
        "0: 6:a=5",
        "2: 6:a=5",
        "refused: DuplicateId",
        "1 canceled",
        "1 created at 6",
    ];
    assert_eq!(world.read(STREAM)[3..], expected);
    let counts = world.hub.counts();
    assert_eq!((counts.watchers, counts.behind, counts.sent_events, counts.compacted), (3, 0, 4, 1));
}

#[test]
fn a_compaction_right_behind_a_write_takes_no_event_from_who_follows() {
    let mut world = world(Limits::default());
    world.create(STREAM, Create { prev_kv: true, ..watch("a", "", 0) });
    world.store.keep_events(true);
    for op in [put("a", "1"), put("a", "2"), delete("a", ""), compact(4)] {
        world.store.apply_command(&Command::new(op)).result.unwrap();
    }
    let events = world.store.take_events();
    world.hub.distribute(Changes { after: Revision(1), upto: Revision(4), events });
    assert_eq!(world.read(STREAM)[1..], ["0: 2:a=1", "0: 3:a=2<1", "0: 4:a gone<2"]);
}

#[test]
fn what_was_not_kept_is_read_from_the_log() {
    let mut world = world(Limits::default());
    world.create(STREAM, watch("a", "", 0));
    world.create(STREAM, watch("a", "", 4));
    world.run(put("a", "1"));
    let lost = world.apply(put("a", "2"));
    world.hub.distribute(Changes::unknown(lost.upto));
    assert_eq!(world.read(STREAM)[2..], ["0: 2:a=1"]);
    world.run(put("a", "3"));
    world.catch_up();
    world.hub.distribute(lost);
    world.run(put("a", "4"));
    let rest = ["1: 4:a=3", "0: 3:a=2 4:a=3", "0: 5:a=4", "1: 5:a=4"];
    assert_eq!(world.read(STREAM), rest);
}

#[test]
fn client_that_does_not_read_holds_little_and_misses_nothing() {
    let limits = Limits { queue_bytes: 2000, ..Limits::default() };
    let mut world = world(limits);
    world.create(STREAM, watch("a", "", 0));
    world.create(OTHER, watch("a", "", 0));
    let expected: Vec<String> = (2..102).map(|revision| format!(" {revision}:a={revision}")).collect();
    let mut read = String::new();
    for revision in 2..102 {
        world.run(put("a", &revision.to_string()));
        world.catch_up();
        assert!(world.hub.queued_bytes <= 2000, "{} bytes", world.hub.queued_bytes);
        read.extend(
            world.read(OTHER).into_iter().filter_map(|one| one.strip_prefix("0:").map(str::to_owned)),
        );
    }
    assert_eq!(read, expected.concat());
    read.clear();
    for _ in 0..100 {
        let more = world.read(STREAM);
        read.extend(more.into_iter().filter_map(|one| one.strip_prefix("0:").map(str::to_owned)));
        world.catch_up();
    }
    assert_eq!(read, expected.concat());
}

#[test]
fn the_largest_queues_give_way_when_all_are_full() {
    let limits = Limits { queues_bytes: 8000, ..Limits::default() };
    let mut world = world(limits);
    world.create(STREAM, watch("a", "", 0));
    world.create(OTHER, watch("b", "", 0));
    for _ in 0..4 {
        world.run(put("b", "1"));
    }
    for _ in 0..200 {
        world.run(put("a", "1"));
        assert!(world.hub.queued_bytes <= 8000, "{} bytes", world.hub.queued_bytes);
    }
    assert!(!world.hub.is_behind(), "a full queue is no work");
    assert_eq!(world.read(OTHER).len(), 5, "the small queue keeps its events");
    let first = world.read(STREAM).len();
    assert!((5..100).contains(&first), "{first} responses");
    world.catch_up();
    assert_eq!(world.read(STREAM).len(), 1, "the rest in one response");
}

#[test]
fn a_revision_larger_than_the_bounds_comes_whole() {
    let limits = Limits { queue_bytes: 100, queues_bytes: 100, ..Limits::default() };
    let mut world = world(limits);
    world.create(STREAM, watch("\0", "\0", 0));
    let keys: Vec<String> = (0..100).map(|key| key.to_string()).collect();
    world.run(puts(&keys.iter().map(String::as_str).collect::<Vec<_>>(), "x"));
    world.run(delete("\0", "\0"));
    world.create(OTHER, watch("\0", "\0", 2));
    world.catch_up();
    let count = |text: &str| text.matches(':').count() - 1;
    assert_eq!(world.read(STREAM)[1..].iter().map(|text| count(text)).collect::<Vec<_>>(), [100]);
    world.catch_up();
    assert_eq!(world.read(STREAM).iter().map(|text| count(text)).collect::<Vec<_>>(), [100]);
    assert_eq!(world.read(OTHER)[1..].iter().map(|text| count(text)).collect::<Vec<_>>(), [200]);
}

#[test]
fn progress_is_told_behind_the_events_and_once_everybody_has_them() {
    let mut world = world(Limits::default());
    world.hub.request_progress(STREAM);
    world.create(STREAM, watch("a", "", 0));
    assert_eq!(world.read(STREAM), ["0 created at 1"], "without a watcher there is no answer");
    world.hub.request_progress(STREAM);
    assert_eq!(world.read(STREAM), ["all have all up to 1"]);
    world.run(put("a", "1"));
    world.create(STREAM, watch("a", "", 2));
    world.hub.request_progress(STREAM);
    world.hub.request_progress(STREAM);
    assert_eq!(world.read(STREAM), ["0: 2:a=1", "1 created at 2"]);
    world.catch_up();
    assert_eq!(world.read(STREAM), ["1: 2:a=1", "all have all up to 2"]);
    world.create(STREAM, watch("a", "", 4));
    world.hub.request_progress(STREAM);
    world.run(put("b", "1"));
    assert_eq!(world.read(STREAM), ["2 created at 2"], "one watcher begins later");
    world.run(put("b", "1"));
    assert_eq!(world.read(STREAM), ["all have all up to 4"]);
}

#[test]
fn progress_that_was_withdrawn_with_events_is_told_after_them() {
    let limits = Limits { queues_bytes: 1500, ..Limits::default() };
    let mut world = world(limits);
    world.create(STREAM, watch("a", "", 0));
    for _ in 0..4 {
        world.run(put("a", "1"));
    }
    world.hub.request_progress(STREAM);
    world.create(OTHER, watch("b", "", 0));
    for _ in 0..6 {
        world.run(put("b", "1"));
    }
    let mut read = world.read(STREAM);
    world.catch_up();
    read.extend(world.read(STREAM));
    let progress = read.iter().position(|text| text.starts_with("all have")).unwrap();
    let last_event = read.iter().rposition(|text| text.contains("5:a=1")).unwrap();
    assert!(last_event < progress, "{read:?}");
}

#[test]
fn progress_of_a_watcher_is_told_unless_it_had_events() {
    let mut world = world(Limits::default());
    let asks = |key| Create { progress_notify: true, ..watch(key, "", 0) };
    world.create(STREAM, asks("a"));
    world.create(STREAM, asks("b"));
    world.create(STREAM, watch("b", "", 0));
    world.create(STREAM, Create { progress_notify: true, ..watch("b", "", 9) });
    world.run(put("a", "1"));
    world.hub.notify_progress(STREAM);
    world.hub.notify_progress(STREAM);
    let told = world.read(STREAM);
    assert_eq!(told[5..], ["1 has all up to 2", "0 has all up to 2", "1 has all up to 2"]);
}

#[test]
fn nothing_is_left_of_a_stream_that_ended() {
    let mut world = world(Limits::default());
    for start in [0, 2, 9] {
        world.create(STREAM, watch("a", "", start));
        world.create(STREAM, watch("a", "c", start));
    }
    world.run(put("a", "1"));
    world.hub.request_progress(STREAM);
    world.hub.close(STREAM);
    assert!(!world.hub.is_watched() && !world.hub.is_behind());
    assert_eq!(world.hub.counts(), Counts { streams: 1, progress_requests: 1, ..Counts::default() });
    assert_eq!(world.read(STREAM), [""; 0]);
}

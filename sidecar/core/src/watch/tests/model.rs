//! Random writes, faults and requests; each watcher's client checks what it gets against the list of all events.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;
use crate::mvcc::events_since;
use crate::mvcc::{Span, View};

#[derive(Clone, Debug)]
enum Step {
    /// A command is applied. Its changes are kept, or they are lost on their way to the hub.
    Write {
        op: KvOp,
        is_kept: bool,
    },
    /// An automatic compaction, so many revisions back.
    AutoCompact {
        back: i64,
        summary_bytes: usize,
    },
    /// The oldest changes that wait reach the hub.
    HandOver,
    CatchUp,
    Create {
        stream: u64,
        request: Create,
    },
    Cancel {
        stream: u64,
        id: i64,
    },
    RequestProgress {
        stream: u64,
    },
    NotifyProgress {
        stream: u64,
    },
    /// A client reads so many responses.
    Read {
        stream: u64,
        count: usize,
    },
}

fn key() -> impl Strategy<Value = &'static str> {
    prop::sample::select(vec!["a", "aa", "b", "c"])
}

fn op() -> impl Strategy<Value = KvOp> {
    prop_oneof![
        6 => (key(), "[xyz]{0,20}").prop_map(|(key, value)| put(key, &value)),
        2 => prop::sample::subsequence(vec!["a", "aa", "b", "c"], 1..=4).prop_map(|keys| puts(&keys, "txn")),
        2 => (key(), prop::sample::select(vec!["", "b", "\0"])).prop_map(|(key, end)| delete(key, end)),
    ]
}

fn request() -> impl Strategy<Value = Create> {
    let range = (key(), prop::sample::select(vec!["", "", "\0", "b", "d"])).prop_map(|(a, b)| range(a, b));
    let flags = prop::array::uniform4(prop::bool::weighted(0.2));
    (range, prop::option::of(1_i64..40), 0_i64..4, flags).prop_map(|(range, start, id, flags)| Create {
        range,
        start: Revision(start.unwrap_or_default()),
        id,
        without_puts: flags[0],
        without_deletes: flags[1],
        progress_notify: flags[2],
        prev_kv: !flags[3],
        fragment: false,
    })
}

fn step() -> impl Strategy<Value = Step> {
    let stream = || 0_u64..3;
    prop_oneof![
        20 => (op(), prop::bool::weighted(0.9)).prop_map(|(op, is_kept)| Step::Write { op, is_kept }),
        1 => (1_i64..40).prop_map(|at| Step::Write { op: compact(at), is_kept: true }),
        3 => (0_i64..8, 0_usize..300).prop_map(|(back, summary_bytes)| Step::AutoCompact { back, summary_bytes }),
        20 => Just(Step::HandOver),
        10 => Just(Step::CatchUp),
        8 => (stream(), request()).prop_map(|(stream, request)| Step::Create { stream, request }),
        2 => (stream(), 0_i64..4).prop_map(|(stream, id)| Step::Cancel { stream, id }),
        3 => stream().prop_map(|stream| Step::RequestProgress { stream }),
        2 => stream().prop_map(|stream| Step::NotifyProgress { stream }),
        10 => (stream(), 1_usize..6).prop_map(|(stream, count)| Step::Read { stream, count }),
    ]
}

/// What a client knows of its watcher.
#[derive(Clone, Debug)]
struct Watching {
    request: Create,
    /// It has everything below this revision.
    next: i64,
}

#[derive(Debug, Default)]
struct Client {
    /// Requests to create, without an answer yet.
    asked: Vec<Create>,
    watching: BTreeMap<i64, Watching>,
    /// Watchers that a compaction has ended.
    compacted: Vec<i64>,
}

impl Watching {
    /// Every event of the watcher from `next` up to `upto`.
    fn expected(&self, truth: &[Event], upto: i64) -> Vec<Event> {
        let is_wanted = |event: &&Event| {
            let is_left_out = match event.kind() {
                EventKind::Put => self.request.without_puts,
                EventKind::Delete => self.request.without_deletes,
            };
            let is_due = (self.next..=upto).contains(&event.revision().0);
            is_due && !is_left_out && Span::of(&self.request.range).contains(event.key())
        };
        truth.iter().filter(is_wanted).cloned().collect()
    }
}

impl Client {
    fn hears(&mut self, response: Response, truth: &[Event]) {
        match response {
            Response::Created { id, revision } => {
                let request = self.asked.remove(0);
                assert!(request.id == 0 || request.id == id);
                let next = if request.start.0 == 0 { revision.0 + 1 } else { request.start.0 };
                let former = self.watching.insert(id, Watching { request, next });
                assert!(former.is_none() && !self.compacted.contains(&id), "{id} was taken");
            }
            Response::Refused { refusal, .. } => {
                let request = self.asked.remove(0);
                let is_taken =
                    self.watching.contains_key(&request.id) || self.compacted.contains(&request.id);
                let expected = match refusal {
                    Refusal::DuplicateId => is_taken,
                    Refusal::EmptyRange => request.range.key >= request.range.end,
                    Refusal::Compacted | Refusal::TooManyWatchers => false,
                };
                assert!(expected, "{request:?} was refused: {refusal:?}");
            }
            Response::Canceled { id, revision } => {
                if let Some(watching) = self.watching.get(&id) {
                    assert_eq!(watching.expected(truth, revision.0), [], "the header is ahead");
                }
                let was_compacted = self.compacted.iter().position(|one| *one == id);
                was_compacted.map(|at| self.compacted.remove(at));
                assert!(self.watching.remove(&id).is_some() || was_compacted.is_some(), "{id} is unknown");
            }
            Response::Compacted { id, compacted } => {
                let watching = self.watching.remove(&id).expect("known until now");
                assert!(watching.next < compacted.0, "{watching:?} had all that {compacted} took");
                self.compacted.push(id);
            }
            Response::Progress { id, revision } => {
                for (_, watching) in
                    self.watching.iter_mut().filter(|(known, _)| id.is_none_or(|id| id == **known))
                {
                    assert_eq!(
                        watching.expected(truth, revision.0),
                        [],
                        "{watching:?} has all up to {revision}"
                    );
                    watching.next = watching.next.max(revision.0 + 1);
                }
            }
            Response::Events(Events { id, revision, events, .. }) => {
                let watching = self.watching.get_mut(&id).expect("created, and not ended");
                let last = events.last().expect("never empty").revision().0;
                assert!(last <= revision.0);
                assert_eq!(
                    watching.expected(truth, revision.0),
                    watching.expected(truth, last),
                    "the header is ahead"
                );
                let expected = watching.expected(truth, last);
                assert!(same(&events, &expected), "{watching:?} got {events:?}, not {expected:?}");
                watching.next = last + 1;
            }
        }
    }
}

/// Whether the events are the expected ones; the pair before may be compacted.
fn same(events: &[Event], expected: &[Event]) -> bool {
    let is_same = |(one, other): (&Event, &Event)| {
        one.kv().unwrap() == other.kv().unwrap()
            && one.kind() == other.kind()
            && (one.prev_kv().unwrap().is_none() || one.prev_kv().unwrap() == other.prev_kv().unwrap())
    };
    events.len() == expected.len() && events.iter().zip(expected).all(is_same)
}

#[derive(Debug, Default)]
struct Run {
    store: KeySpace,
    hub: Hub,
    /// Changes on their way to the hub.
    handed_over: std::collections::VecDeque<Changes>,
    truth: Vec<Event>,
    clients: BTreeMap<u64, Client>,
}

impl Run {
    fn view(&self) -> View {
        self.store.view()
    }

    fn write(&mut self, op: KvOp, is_kept: bool) {
        let after = self.view().revision();
        self.store.keep_events(true);
        let is_refused = self.store.apply_command(&Command::new(op)).result.is_err();
        let (events, upto) = (self.store.take_events(), self.view().revision());
        if is_refused {
            assert_eq!((events, upto), (vec![], after));
            return;
        }
        let logged =
            events_since(&self.view(), Revision(after.0 + 1), &range("\0", "\0")).collect::<Vec<_>>();
        assert_eq!(events, logged, "what is kept is what the log has");
        self.truth.extend(events.iter().cloned());
        if self.hub.is_watched() {
            let kept = Changes { after, upto, events };
            self.handed_over.push_back(if is_kept { kept } else { Changes::unknown(upto) });
        }
    }

    fn take(&mut self, step: Step) {
        match step {
            Step::Write { op, is_kept } => self.write(op, is_kept),
            Step::AutoCompact { back, summary_bytes } => {
                let command = self.view().auto_compaction(self.view().revision().0 - back, summary_bytes);
                self.write(command.op.unwrap(), true);
            }
            Step::HandOver => {
                self.handed_over.pop_front().into_iter().for_each(|one| self.hub.distribute(one))
            }
            Step::CatchUp if self.hub.is_behind() => drop(self.hub.catch_up(&self.view())),
            Step::CatchUp => {}
            Step::Create { stream, request } => {
                self.clients.entry(stream).or_default().asked.push(request.clone());
                self.hub.create(StreamId(stream), request, self.view().revision());
            }
            Step::Cancel { stream, id } => self.hub.cancel(StreamId(stream), id),
            Step::RequestProgress { stream } => self.hub.request_progress(StreamId(stream)),
            Step::NotifyProgress { stream } => self.hub.notify_progress(StreamId(stream)),
            Step::Read { stream, count } => {
                for _ in 0..count {
                    let Some(response) = self.hub.take(StreamId(stream)) else { return };
                    self.clients.entry(stream).or_default().hears(response, &self.truth);
                }
            }
        }
    }

    /// Reads until nothing is left to read.
    fn settle(&mut self) {
        for _ in 0..10_000 {
            let is_quiet = self.handed_over.is_empty() && !self.hub.is_behind();
            let ready = self.hub.take_ready();
            if is_quiet && ready.is_empty() && self.hub.streams.values().all(|stream| stream.behind == 0) {
                return;
            }
            self.take(Step::HandOver);
            self.take(Step::CatchUp);
            for stream in 0..3 {
                self.take(Step::Read { stream, count: usize::MAX });
            }
        }
        panic!("the clients never have everything");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1000))]
    #[test]
    fn every_client_gets_every_event_once_in_order_and_whole_revisions(
        steps in prop::collection::vec(step(), 0..150),
        queue_bytes in prop::sample::select(vec![1_usize, 800, 1 << 20]),
        queues_bytes in prop::sample::select(vec![1_usize, 1500, 1 << 20]),
        slice_rows in prop::sample::select(vec![1_usize, 5, 1000]),
    ) {
        let limits = Limits { queue_bytes, queues_bytes, slice_rows, ..Limits::default() };
        let mut run = Run { hub: Hub::new(limits), ..Run::default() };
        (0..3).for_each(|stream| run.hub.open(StreamId(stream)));
        for step in steps {
            run.take(step);
            prop_assert!(run.hub.queued_bytes <= queues_bytes, "{} bytes wait", run.hub.queued_bytes);
        }
        run.settle();
        let newest = run.view().revision().0;
        for client in run.clients.values() {
            prop_assert!(client.asked.is_empty(), "{client:?} waits for an answer");
            for watching in client.watching.values() {
                prop_assert_eq!(watching.expected(&run.truth, newest), vec![], "{:?} misses events", watching);
            }
        }
        for stream in 0..3 {
            run.hub.request_progress(StreamId(stream));
            run.hub.close(StreamId(stream));
        }
        prop_assert!(!run.hub.is_watched() && run.hub.queued_bytes == 0);
    }
}

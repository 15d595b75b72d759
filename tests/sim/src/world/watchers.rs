//! Clients that watch: they create and cancel watchers, ask for progress, read fast, slowly or for a while not at all, lose their
//! connection, and go on at another member behind what they were told last.
//!
//! Their draws are their own, so they change nothing about what else happens in a run.

use std::collections::VecDeque;
use std::rc::Rc;

use bytes::Bytes;
use outrigger_core::mvcc::KeyRange;
use outrigger_core::types::{ClusterId, Revision};
use outrigger_core::watch::{Create, Response, StreamId};

use super::event::{At, Happening, Input};
use super::repair::LOST_KEY;
use super::streams::CLIENTS;
use super::watches::{Connection, Request, Sent};
use super::{MS, SECOND, Time, World};
use crate::observation::{Observation, Watched};
use crate::random::Random;

const PURPOSE: u64 = 4;
/// Few: each costs time in every run.
const CLIENTS_THAT_WATCH: usize = 2;
const MOST_WATCHERS: usize = 3;
/// A connection on which nothing gets through ends after this time, at both ends.
const KEEPALIVE: Time = 10 * SECOND;
/// How long requests take to a member.
const LATENCY: Time = MS;
/// Ids that a client chooses begin here, above those that members choose.
const OWN_IDS: u64 = 1_000;
/// Who reads is told of its progress within this time, once the cluster has settled.
const TOLD_WITHIN: Time = 10 * SECOND;

#[derive(Debug)]
pub(super) struct Watchers {
    all: Vec<Client>,
    random: Random,
    last_stream: u64,
    last_watcher: u64,
    /// The newest revision that any client was told.
    newest: i64,
    /// Everybody reads, and begins nothing new.
    is_calm: bool,
    /// Since when every request for progress must be answered.
    strict_since: Option<Time>,
    /// Summaries of compacted history are too small to be exact in this run.
    pub(super) has_small_summaries: bool,
}

#[derive(Debug, Default)]
struct Client {
    stream: Option<Stream>,
    wanted: Vec<Wanted>,
    /// The longest pause between two acts, and how many responses it takes in one.
    pause: Time,
    reads: usize,
    stuck_until: Time,
    /// It resumes after the header of its last events, like Node's etcd3. Others resume after the last event, like the Go client.
    resumes_from_header: bool,
    /// Up to this revision everything was reported to it, on its present stream.
    told: Revision,
}

/// A watcher that a client wants, on one stream after the other.
#[derive(Clone, Debug)]
struct Wanted {
    number: u64,
    request: Create,
    /// Its id on the present stream, once it is created.
    id: Option<i64>,
    is_canceled: bool,
}

#[derive(Debug)]
struct Stream {
    id: StreamId,
    at: At,
    cluster: ClusterId,
    connection: Rc<Connection>,
    /// The watchers that were asked for and not answered, by number.
    asked: VecDeque<u64>,
    silent_since: Option<Time>,
    asked_progress: Option<Time>,
}

impl Watchers {
    pub(super) fn new(seed: u64) -> Self {
        let mut random = Random::new(seed, PURPOSE);
        let client = |random: &mut Random| {
            let paces = [(300 * MS, 100), (SECOND, 100), (2 * SECOND, 4)];
            let (pause, reads) = random.pick(&paces).copied().unwrap_or((SECOND, 100));
            Client { pause, reads, resumes_from_header: random.chance(500), ..Client::default() }
        };
        let all = (0..CLIENTS_THAT_WATCH).map(|_| client(&mut random)).collect();
        let (last_stream, last_watcher, newest) = (0, 0, 0);
        let has_small_summaries = random.chance(300);
        Self {
            all,
            random,
            last_stream,
            last_watcher,
            newest,
            is_calm: false,
            strict_since: None,
            has_small_summaries,
        }
    }

    /// Whether the run is near its end, when clients wait for everything and start nothing new.
    pub(super) fn is_calm(&self) -> bool {
        self.is_calm
    }

    /// From now on everybody reads fast.
    pub(super) fn calm(&mut self) {
        self.is_calm = true;
        for client in &mut self.all {
            (client.pause, client.reads, client.stuck_until) = (50 * MS, 1_000, 0);
        }
    }

    /// From now on every request for progress must be answered in time.
    pub(super) fn expect_progress(&mut self, now: Time) {
        self.strict_since = Some(now);
    }

    /// A watcher of some keys, from the past, the present or the future on.
    fn draw(&mut self) -> Wanted {
        self.last_watcher += 1;
        let random = &mut self.random;
        let ranges = [("\0", "\0"), ("\0", "\0"), ("k0", ""), ("k", "l"), ("p", "q"), ("o2", "o5")];
        let (key, end) = random.pick(&ranges).copied().unwrap_or_default();
        let start = match random.below(8) {
            0..=3 => 0,
            4..=6 => (self.newest - random.within(0, 40) as i64).max(1),
            _ if self.is_calm => 0,
            _ => self.newest + random.within(1, 6) as i64,
        };
        let request = Create {
            range: KeyRange {
                key: Bytes::from_static(key.as_bytes()),
                end: Bytes::from_static(end.as_bytes()),
            },
            start: Revision(start),
            id: if random.chance(500) { (OWN_IDS + self.last_watcher) as i64 } else { 0 },
            without_puts: random.chance(100),
            without_deletes: random.chance(100),
            prev_kv: random.chance(500),
            progress_notify: random.chance(500),
            ..Create::default()
        };
        Wanted { number: self.last_watcher, request, id: None, is_canceled: false }
    }
}

impl Client {
    /// Takes note of a response, and returns the watchers that it is about.
    fn hears(&mut self, response: &Response) -> Vec<u64> {
        let Some(stream) = &mut self.stream else { return Vec::new() };
        let by_id = |id: i64| move |wanted: &&mut Wanted| wanted.id == Some(id);
        match response {
            Response::Created { id, revision } => {
                let asked = stream.asked.pop_front();
                let created = self.wanted.iter_mut().find(|wanted| Some(wanted.number) == asked);
                if let Some(created) = created {
                    created.id = Some(*id);
                    if created.request.start == Revision(0) {
                        created.request.start = Revision(revision.0 + 1);
                    }
                }
                asked.into_iter().collect()
            }
            Response::Refused { .. } => stream.asked.pop_front().into_iter().collect(),
            Response::Canceled { id, .. } | Response::Compacted { id, .. } => {
                // Without a watcher, a request for progress is dropped, as in etcd.
                stream.asked_progress = None;
                let ended = self.wanted.iter().position(|wanted| wanted.id == Some(*id));
                ended.map(|at| self.wanted.remove(at).number).into_iter().collect()
            }
            Response::Events(events) => {
                let watcher = self.wanted.iter_mut().find(by_id(events.id));
                let last = events.events.last().map(|event| event.revision().0);
                let after = last.filter(|_| !self.resumes_from_header).unwrap_or(events.revision.0);
                watcher.into_iter().map(|wanted| wanted.goes_on_after(after)).collect()
            }
            Response::Progress { id, revision } => {
                let is_meant =
                    |wanted: &&mut Wanted| wanted.id.is_some() && id.is_none_or(|id| wanted.id == Some(id));
                if id.is_none() {
                    (stream.asked_progress, self.told) = (None, *revision);
                }
                self.wanted
                    .iter_mut()
                    .filter(is_meant)
                    .map(|wanted| wanted.goes_on_after(revision.0))
                    .collect()
            }
        }
    }
}

impl Wanted {
    /// On the next stream it begins behind this revision.
    fn goes_on_after(&mut self, revision: i64) -> u64 {
        self.request.start = self.request.start.max(Revision(revision + 1));
        self.number
    }
}

impl World {
    pub(super) fn start_watchers(&mut self) {
        for client in 0..self.watchers.all.len() {
            let delay = self.watchers.random.within(SECOND, 5 * SECOND);
            self.after(delay, Happening::Watcher(client));
        }
    }

    pub(super) fn watcher_acts(&mut self, number: usize) {
        let Some(client) = self.watchers.all.get_mut(number) else { return };
        let mut client = std::mem::take(client);
        if client.stuck_until <= self.now {
            match client.stream.is_some() {
                true => self.reads_stream(&mut client),
                false => self.opens_stream(&mut client),
            }
        }
        let delay = self.watchers.random.within(20 * MS, client.pause);
        if let Some(place) = self.watchers.all.get_mut(number) {
            *place = client;
        }
        self.after(delay, Happening::Watcher(number));
    }

    /// Tries any member; one that is not formed serves nobody.
    fn opens_stream(&mut self, client: &mut Client) {
        let pod = if self.watchers.is_calm {
            self.watchers.random.pick(&self.operator.pods()).copied().unwrap_or(0)
        } else {
            self.watchers.random.below(self.pods.len()) as u8
        };
        let running = self.process(pod).and_then(|process| Some((process.at, process.running()?)));
        let Some((at, running)) = running.filter(|(_, running)| running.node().glance().formed) else {
            return;
        };
        let cluster = running.cluster;
        if !self.passes(CLIENTS, pod) || !self.passes(pod, CLIENTS) {
            return;
        }
        client.wanted.retain(|wanted| !wanted.is_canceled);
        if client.wanted.iter().any(|wanted| wanted.id.is_some()) {
            self.coverage.note("watch resumed at another connection");
        }
        if client.wanted.is_empty() {
            let count = 1 + self.watchers.random.below(MOST_WATCHERS);
            client.wanted = (0..count).map(|_| self.watchers.draw()).collect();
        }
        self.watchers.last_stream += 1;
        let (id, connection) = (StreamId(self.watchers.last_stream), Rc::<Connection>::default());
        let mut requests = vec![Request::Open(id, Rc::clone(&connection))];
        let asked = VecDeque::new();
        let mut stream =
            Stream { id, at, cluster, connection, asked, silent_since: None, asked_progress: None };
        for wanted in &mut client.wanted {
            requests.push(self.asks(&mut stream, wanted));
        }
        client.stream = Some(stream);
        client.told = Revision(0);
        self.sends(at, requests);
    }

    fn asks(&mut self, stream: &mut Stream, wanted: &mut Wanted) -> Request {
        wanted.id = None;
        stream.asked.push_back(wanted.number);
        let (watcher, request) = (wanted.number, wanted.request.clone());
        self.observe(
            stream.cluster,
            &Observation::Watched(Watched::Asked { stream: stream.id, watcher, request: request.clone() }),
        );
        Request::Create(stream.id, request)
    }

    fn sends(&mut self, at: At, requests: Vec<Request>) {
        self.after(LATENCY, Happening::Process(at, Input::Watch(requests)));
    }

    fn reads_stream(&mut self, client: &mut Client) {
        let Some(mut stream) = client.stream.take() else { return };
        let pod = stream.at.pod;
        if !self.passes(CLIENTS, pod) || !self.passes(pod, CLIENTS) {
            let since = *stream.silent_since.get_or_insert(self.now);
            if self.now - since < KEEPALIVE {
                client.stream = Some(stream);
            } else {
                self.after(
                    KEEPALIVE,
                    Happening::Process(stream.at, Input::Watch(vec![Request::Ended(stream.id)])),
                );
            }
            return;
        }
        stream.silent_since = None;
        let (id, at, cluster) = (stream.id, stream.at, stream.cluster);
        let connection = Rc::clone(&stream.connection);
        // The member's end, this one, and the client's.
        let is_over = Rc::strong_count(&connection) < 3;
        client.stream = Some(stream);
        for _ in 0..client.reads {
            let Some(Sent { response, pairs, published }) = connection.take() else { break };
            let pairs = match pairs {
                Ok(pairs) => pairs,
                Err(error) => {
                    self.coverage.note("watch ended at an unreadable value");
                    // Any other value can be read later or elsewhere, unless it is compacted.
                    client.wanted.retain(|_| error.id.key != LOST_KEY);
                    client.stream = None;
                    return self.sends(at, vec![Request::Ended(id)]);
                }
            };
            let about = client.hears(&response);
            self.told_of_watch(client, &response);
            self.observe(
                cluster,
                &Observation::Watched(Watched::Heard { stream: id, about, response, pairs, published }),
            );
        }
        if is_over {
            client.stream = None;
            return;
        }
        let mut requests = Vec::new();
        if connection.has_room_again() {
            requests.push(Request::HasRoom(id));
        }
        self.goes_on(client, &mut requests);
        if !requests.is_empty() {
            self.sends(at, requests);
        }
    }

    /// Notes what matters beyond the client itself.
    fn told_of_watch(&mut self, client: &Client, response: &Response) {
        let revision = match response {
            Response::Created { revision, .. }
            | Response::Refused { revision, .. }
            | Response::Canceled { revision, .. }
            | Response::Progress { revision, .. } => *revision,
            Response::Compacted { compacted, .. } => {
                self.coverage.note("watcher cut off by a compaction");
                *compacted
            }
            Response::Events(events) => events.revision,
        };
        self.watchers.newest = self.watchers.newest.max(revision.0);
        let at = client.stream.as_ref().map(|stream| stream.at);
        self.tell(at, || format!("a watching client is told {}", shown(response)), revision.0 as u64);
    }

    /// What the client does besides reading.
    fn goes_on(&mut self, client: &mut Client, requests: &mut Vec<Request>) {
        let Some(mut stream) = client.stream.take() else { return };
        let random = &mut self.watchers.random;
        let is_calm = self.watchers.is_calm;
        if !is_calm && random.chance(10) {
            client.stuck_until = self.now + random.within(SECOND, 40 * SECOND);
        } else if !is_calm && random.chance(20) {
            requests.push(Request::Ended(stream.id));
            return;
        } else if !is_calm
            && random.chance(40)
            && let Some(wanted) =
                client.wanted.iter_mut().find(|wanted| wanted.id.is_some() && !wanted.is_canceled)
        {
            wanted.is_canceled = true;
            requests.extend(wanted.id.map(|id| Request::Cancel(stream.id, id)));
        }
        if client.wanted.iter().all(|wanted| wanted.is_canceled)
            || (!is_calm && client.wanted.len() < MOST_WATCHERS && self.watchers.random.chance(40))
        {
            let mut wanted = self.watchers.draw();
            requests.push(self.asks(&mut stream, &mut wanted));
            client.wanted.push(wanted);
        }
        if is_calm || self.watchers.random.chance(200) {
            stream.asked_progress.get_or_insert(self.now);
            requests.push(Request::AskProgress(stream.id));
        }
        if !is_calm && self.watchers.random.chance(100) {
            requests.push(Request::NotifyProgress(stream.id));
        }
        self.check_patience(&stream);
        client.stream = Some(stream);
    }

    fn check_patience(&mut self, stream: &Stream) {
        let Some(since) = self.watchers.strict_since else { return };
        let waits = stream.asked_progress.map_or(0, |asked| self.now - asked.max(since));
        if waits > TOLD_WITHIN {
            let what = format!("a client of orders-{} waits for {} s", stream.at.pod, waits / SECOND);
            self.broken("who reads is told of its progress", what);
        }
    }

    /// Whether every client was told that it has everything up to this revision.
    pub(super) fn has_told_all(&self, revision: Revision) -> bool {
        self.watchers.all.iter().all(|client| client.stream.is_some() && client.told >= revision)
    }
}

/// A response without its events' content.
fn shown(response: &Response) -> String {
    let Response::Events(events) = response else { return format!("{response:?}") };
    let revisions: Vec<i64> = events.events.iter().map(|event| event.revision().0).collect();
    format!("{{ id: {}, revision: {}, events of {revisions:?} }}", events.id, events.revision)
}

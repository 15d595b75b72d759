//! `v3electionpb.Election/Observe`: who leads, and everything that it proclaims, for as long as the caller listens.

use std::collections::VecDeque;
use std::sync::Arc;

use futures::{Stream, stream};
use outrigger_core::lock::{Queue, point};
use outrigger_core::mvcc::KeyValue;
use outrigger_core::types::Revision;
use outrigger_core::watch::{Event, EventKind};
use outrigger_proto::v3electionpb::LeaderResponse;
use tonic::Status;

use super::watching::{Watching, puts, writes};
use super::{Calls, Failure, answer_header};
use crate::api::etcd::access::ReadPermit;
use crate::api::etcd::translate;
use crate::handle::inbox::NodeHandle;

/// A caller that wants to know who leads.
pub(super) struct Observer {
    calls: Calls,
    node: Arc<NodeHandle>,
    queue: Queue,
    state: State,
    /// A response that the caller has not taken.
    found: Option<LeaderResponse>,
    /// The leader's later writes. Each value is read when the caller takes it.
    proclaimed: VecDeque<Event>,
}

enum State {
    /// The leader is to be looked up: at first behind a ReadIndex, later in a state that has the end of the last one.
    Unknown {
        is_first: bool,
    },
    /// Nobody leads; whoever writes a key next does.
    Leaderless(Watching),
    Led(Watching),
}

impl Observer {
    pub(super) fn new(calls: Calls, node: Arc<NodeHandle>, queue: Queue) -> Self {
        Self {
            calls,
            node,
            queue,
            state: State::Unknown { is_first: true },
            found: None,
            proclaimed: VecDeque::new(),
        }
    }

    /// The leader's key now and after each change. It ends with the first error, or when the permit is revoked.
    pub(super) fn changes(
        self,
        permit: ReadPermit,
    ) -> impl Stream<Item = Result<LeaderResponse, Status>> + Send {
        stream::unfold(Some((self, permit)), async |state| {
            let (mut observer, permit) = state?;
            match observer.next_permitted(&permit).await {
                Ok(change) => Some((Ok(change), Some((observer, permit)))),
                Err(failure) => Some((Err(failure.into()), None)),
            }
        })
    }

    async fn next_permitted(&mut self, permit: &ReadPermit) -> Result<LeaderResponse, Failure> {
        let change = tokio::select! {
            change = self.next() => change?,
            denied = permit.revoked() => return Err(denied.into()),
        };
        permit.check()?;
        Ok(change)
    }

    async fn next(&mut self) -> Result<LeaderResponse, Failure> {
        loop {
            if let Some(found) = self.found.take() {
                return Ok(found);
            }
            if let Some(event) = self.proclaimed.pop_front() {
                let revision = event.revision();
                let leader = self.calls.written(event).await?;
                self.tell(leader, revision);
                continue;
            }
            let (events, has_leader) = match &mut self.state {
                State::Unknown { is_first } => {
                    let is_first = *is_first;
                    self.state = self.look_up(is_first).await?;
                    continue;
                }
                State::Leaderless(watching) => (watching.next().await?, false),
                State::Led(watching) => (watching.next().await?, true),
            };
            match events {
                None => self.state = State::Unknown { is_first: false },
                Some(events) if has_leader => self.follow(&events.events),
                Some(events) => self.elect(&events.events).await?,
            }
        }
    }

    async fn look_up(&mut self, is_first: bool) -> Result<State, Failure> {
        let view = self.calls.context.view(&self.node, !is_first).await?.kv.clone();
        let (revision, first) = (view.revision(), self.queue.first());
        let Some(leader) = self.calls.first(view, first).await? else {
            let next = puts(self.queue.keys());
            return Ok(State::Leaderless(Watching::open(&self.node, revision, [next]).await?));
        };
        self.lead(leader, revision).await
    }

    /// Tells of a leader, and watches its key after the revision.
    async fn lead(&mut self, leader: KeyValue, revision: Revision) -> Result<State, Failure> {
        let key = writes(point(leader.key.clone()));
        self.tell(leader, revision);
        Ok(State::Led(Watching::open(&self.node, revision, [key]).await?))
    }

    /// The first key that is written while there was none leads.
    async fn elect(&mut self, events: &[Event]) -> Result<(), Failure> {
        if let Some(event) = events.first() {
            let leader = self.calls.written(event.clone()).await?;
            self.state = self.lead(leader, event.revision()).await?;
        }
        Ok(())
    }

    /// Tells what the leader proclaims, until it has gone.
    ///
    /// Each response has its own event's revision: that of the batch would be ahead of the responses that follow.
    fn follow(&mut self, events: &[Event]) {
        for event in events {
            match event.kind() {
                EventKind::Put => self.proclaimed.push_back(event.clone()),
                EventKind::Delete => {
                    self.state = State::Unknown { is_first: false };
                    return;
                }
            }
        }
    }

    fn tell(&mut self, leader: KeyValue, revision: Revision) {
        let header = answer_header(&self.node, revision.0);
        self.found = Some(LeaderResponse { header, kv: Some(translate::key_value(leader)) });
    }
}

#[cfg(test)]
mod tests {
    use outrigger_core::mvcc::{KvOp, Put};

    use super::*;
    use crate::api::etcd::context::ClientContext;
    use crate::api::etcd::limits::PortLimits;
    use crate::api::testing;
    use crate::metrics::Metrics;

    #[tokio::test]
    async fn an_observer_that_catches_up_gets_no_header_ahead_of_its_value() {
        let (member, mut watched) = testing::watched();
        for value in ["a", "b", "c"] {
            watched.run(KvOp::Put(Put { key: "n/1".into(), value: value.into(), ..Put::default() }));
        }
        let node = member.node().unwrap();
        let (identity, metrics) = (testing::identity(), Arc::new(Metrics::new()));
        let lifecycle = testing::no_lifecycle();
        let context =
            ClientContext { member, identity, metrics, lifecycle, ..crate::api::testing::client_context() };
        let calls = Calls { limits: PortLimits::without_port(&context), context, stop: Default::default() };
        let mut observer = Observer::new(calls, node, Queue::of(b"n"));
        let leader = KeyValue { key: "n/1".into(), mod_revision: 2, ..KeyValue::default() };
        observer.state = observer.lead(leader, Revision(2)).await.unwrap();
        for revision in 2..=4 {
            let LeaderResponse { header, kv } = observer.next().await.unwrap();
            assert_eq!((header.unwrap().revision, kv.unwrap().mod_revision), (revision, revision));
        }
    }
}

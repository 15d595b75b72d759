//! What must hold in every run: each invariant has its own file and is checked during the run.
//!
//! An invariant gets all observations, and the first violation ends the run. Linearizability is judged at the end, by
//! [`crate::linearizability`].

mod abandoned_for_ever;
mod bounds;
mod committed_immutable;
mod durable_comes_back;
mod durable_quorum;
mod election_safety;
mod equal_states;
mod hard_state;
mod incarnations;
mod leader_completeness;
mod learners_never_vote;
mod leases_live;
mod locks_held;
mod log_matching;
mod monotonic;
mod one_change;
mod one_cluster;
mod permitted;
mod removed_ids;
mod served_after_forming;
mod shadow;
mod watched_all;
mod watched_order;
mod watched_progress;
mod watched_protocol;
mod watched_published;
mod watched_queues;
mod watched_quiet;
mod watched_truth;
mod written;

use crate::observation::Observation;

/// A rule that a run has to keep.
pub trait Invariant: Send {
    /// Its name, as reports have it.
    fn name(&self) -> &'static str;

    /// Checks an observation.
    ///
    /// # Errors
    /// How it breaks the rule.
    fn observe(&mut self, seen: &Observation) -> Result<(), String>;
}

/// All invariants, for a new run.
#[must_use]
pub fn all() -> Vec<Box<dyn Invariant>> {
    vec![
        Box::<election_safety::ElectionSafety>::default(),
        Box::<leader_completeness::LeaderCompleteness>::default(),
        Box::<durable_quorum::DurableQuorum>::default(),
        Box::<committed_immutable::CommittedImmutable>::default(),
        Box::<log_matching::LogMatching>::default(),
        Box::<hard_state::TermAndVote>::default(),
        Box::<monotonic::Monotonic>::default(),
        Box::<bounds::Bounds>::default(),
        Box::<equal_states::EqualStates>::default(),
        Box::<one_cluster::OneCluster>::default(),
        Box::<one_change::OneChange>::default(),
        Box::<removed_ids::RemovedIds>::default(),
        Box::<learners_never_vote::LearnersNeverVote>::default(),
        Box::<incarnations::Incarnations>::default(),
        Box::<durable_comes_back::DurableComesBack>::default(),
        Box::<served_after_forming::ServedAfterForming>::default(),
        Box::<abandoned_for_ever::AbandonedForEver>::default(),
        Box::<watched_truth::WatchedTruth>::default(),
        Box::<watched_published::WatchedPublished>::default(),
        Box::<watched_order::WatchedOrder>::default(),
        Box::<watched_all::WatchedAll>::default(),
        Box::<watched_progress::WatchedProgress>::default(),
        Box::<watched_protocol::WatchedProtocol>::default(),
        Box::<watched_queues::WatchedQueues>::default(),
        Box::<watched_quiet::WatchedQuiet>::default(),
        Box::<leases_live::LeasesLive>::default(),
        Box::<locks_held::LocksHeld>::default(),
        Box::<permitted::Permitted>::default(),
    ]
}

#[cfg(test)]
pub(crate) mod traces {
    //! Hand-written traces, each of which has to break one rule and no other.

    use std::sync::Arc;

    use bytes::Bytes;
    use outrigger_core::log::HardState;
    use outrigger_core::mvcc::{Command, Event, KeyRange, KeySpace, KvOp, Put, Txn, TxnOp, TxnOperation};
    use outrigger_core::state_machine::StateMachine as _;
    use outrigger_core::types::{Index, MemberId, Revision, Term};
    use outrigger_core::watch::{Create, Events, Response, StreamId};

    use super::*;
    use crate::observation::{Line, LogChange, Watched};

    pub(crate) fn line(index: u64, term: u64) -> Line {
        Line { index: Index(index), term: Term(term), digest: index * 100 + term, is_change: false }
    }

    pub(crate) fn entries(lines: &[Line]) -> LogChange {
        LogChange { entries: lines.to_vec(), ..LogChange::default() }
    }

    pub(crate) fn state(term: u64, vote: u64, commit: u64) -> LogChange {
        let hard_state = HardState { term: Term(term), vote: MemberId(vote), commit: Index(commit) };
        LogChange { hard_state: Some(hard_state), ..LogChange::default() }
    }

    pub(crate) fn persisted(member: u64, change: LogChange) -> Observation {
        Observation::Persisted { member: MemberId(member), change }
    }

    pub(crate) fn handed(member: u64, index: u64, term: u64, digest: u64) -> Observation {
        Observation::Handed { member: MemberId(member), index: Index(index), term: Term(term), digest }
    }

    /// The events of revisions 2, 3 and so on, each of which puts its value to some keys.
    pub(crate) fn events(revisions: &[(&str, &[&str])]) -> Vec<Event> {
        let mut space = KeySpace::default();
        space.keep_events(true);
        for (value, keys) in revisions {
            let put = |key: &&str| Put {
                key: Bytes::copy_from_slice(key.as_bytes()),
                value: Bytes::copy_from_slice(value.as_bytes()),
                ..Put::default()
            };
            let success = keys.iter().map(|key| TxnOperation { op: Some(TxnOp::Put(put(key))) }).collect();
            space.apply_command(&Command::new(KvOp::Txn(Txn { success, ..Txn::default() })));
        }
        space.take_events()
    }

    /// The revisions 2 to 5 are committed: they write a, a and b, c, and a; and a client asks for watcher 1 of a and b from 2 on.
    pub(crate) fn watched() -> (Vec<Event>, Vec<Observation>) {
        let all = events(&[("1", &["a"]), ("2", &["a", "b"]), ("3", &["c"]), ("4", &["a"])]);
        let revisions = all.chunk_by(|one, next| one.revision() == next.revision());
        let mut trace =
            vec![Observation::Watched(Watched::Written { revision: Revision(1), events: Arc::new([]) })];
        trace.extend(revisions.map(|events| {
            Observation::Watched(Watched::Written { revision: events[0].revision(), events: events.into() })
        }));
        trace.extend([asked(1, 7, 2), heard(1, Response::Created { id: 7, revision: Revision(5) })]);
        (all, trace)
    }

    pub(crate) fn asked(stream: u64, id: i64, start: i64) -> Observation {
        let range = KeyRange { key: Bytes::from_static(b"a"), end: Bytes::from_static(b"c") };
        let request = Create { range, start: Revision(start), id, ..Create::default() };
        Observation::Watched(Watched::Asked { stream: StreamId(stream), watcher: 1, request })
    }

    pub(crate) fn heard(stream: u64, response: Response) -> Observation {
        Observation::Watched(Watched::Heard {
            stream: StreamId(stream),
            about: vec![1],
            pairs: crate::observation::EventPairs::of(&response).unwrap(),
            response,
            published: Revision(5),
        })
    }

    pub(crate) fn heard_events(stream: u64, events: &[Event]) -> Observation {
        let (events, revision): (Arc<[Event]>, _) = (events.into(), events.last().unwrap().revision());
        let (prev_kv, fragment, size_bytes) = (true, false, 1);
        heard(stream, Response::Events(Events { id: 7, revision, events, prev_kv, fragment, size_bytes }))
    }

    pub(crate) fn heard_progress(revision: i64) -> Observation {
        heard(1, Response::Progress { id: None, revision: Revision(revision) })
    }

    /// The trace breaks this rule, with its last observation, and no other.
    #[track_caller]
    pub(crate) fn breaks_only(name: &str, trace: &[Observation]) {
        for mut invariant in all() {
            let first = trace.iter().position(|seen| invariant.observe(seen).is_err());
            let expected = (invariant.name() == name).then_some(trace.len() - 1);
            assert_eq!(first, expected, "{}", invariant.name());
        }
    }

    /// The trace breaks nothing.
    #[track_caller]
    pub(crate) fn breaks_nothing(trace: &[Observation]) {
        for mut invariant in all() {
            for seen in trace {
                assert_eq!(invariant.observe(seen), Ok(()), "{}", invariant.name());
            }
        }
    }
}

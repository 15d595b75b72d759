//! Connects a node to its surroundings: it takes inputs, and returns work in the order in which it must begin.
//!
//! The sidecar's driver calls this from a task, the simulator from its queue of events.

use std::time::Duration;

use bytes::Bytes;
use outrigger_core::admin::AdminRequest;
use outrigger_core::applier::ApplyTask;
use outrigger_core::effects::{CampaignDelay, Effects, Fetch, MessageClass, Outgoing, SendSnapshot};
use outrigger_core::error::Fatal;
use outrigger_core::event::Event;
use outrigger_core::lease::LeaseRequest;
use outrigger_core::log::Batch;
use outrigger_core::node::Node;
use outrigger_core::status::Shortage;
use outrigger_core::types::{Index, InstallEpoch, MemberId};

use crate::callers::{Answer, Callers, Waiting};

/// The shortest step between two voters' campaigns after a leader's process died.
const CAMPAIGN_STEP: Duration = Duration::from_millis(10);

/// How long a voter waits before it campaigns after a leader's process died.
///
/// The wait grows with the voter's rank, so that the voters before it have time to persist their vote.
#[must_use]
pub fn campaign_wait(delay: CampaignDelay, fsync_p99: Duration) -> Duration {
    CAMPAIGN_STEP.max(fsync_p99.saturating_mul(3)).saturating_mul(delay.rank)
}

/// An input to a node.
#[derive(Debug)]
pub enum Input<C: Callers> {
    /// A command to replicate.
    Propose {
        /// The command, as the state machine encodes it.
        command: Bytes,
        /// The caller that waits for the result.
        caller: C::Proposal,
    },
    /// A linearizable read.
    Read {
        /// The caller that waits for the view.
        caller: C::Read,
    },
    /// A question about a lease.
    Lease {
        /// The question.
        request: LeaseRequest,
        /// The caller that waits for the lease's time.
        caller: C::Lease,
    },
    /// A change of membership or metadata.
    Admin {
        /// The request.
        request: AdminRequest,
        /// The caller that waits for the answer.
        caller: C::Admin,
    },
    /// Anything else that happens to the node.
    Event(Event),
}

/// One piece of work; see [`Effects`] for the event that answers it.
#[derive(Debug)]
pub enum Work<C: Callers> {
    /// Tells the applier that a snapshot install will follow.
    ///
    /// This comes before the install's batch is appended. Once the log has that batch's mark, the file of an earlier
    /// install may be purged, and the applier must know why the file is missing.
    AnnounceInstall(InstallEpoch),
    /// A batch to append to the log.
    Append(Batch),
    /// A message to a peer; report a failure with [`NodeLoop::not_sent`].
    Send(Outgoing),
    /// A task for the applier.
    Apply(ApplyTask),
    /// Entries to be read from the log.
    Fetch(Fetch),
    /// A snapshot to be streamed.
    SendSnapshot(SendSnapshot),
    /// The log may release all entries below this index.
    ReleaseLogBelow(Index),
    /// A campaign that is due after a delay.
    CampaignAfter(CampaignDelay),
    /// An answer to a caller.
    Answer(Answer<C>),
}

/// The result of one flush.
#[derive(Debug)]
pub struct Flushed<C: Callers> {
    /// The work, to be begun in this order.
    pub work: Vec<Work<C>>,
    /// This member was removed: the node ends once the work is begun.
    pub is_removed: bool,
    /// There is more: flush again before waiting.
    pub has_more: bool,
}

/// A node with its callers.
#[derive(Debug)]
pub struct NodeLoop<C: Callers> {
    node: Node,
    waiting: Waiting<C>,
    /// Peers that were reported to the node as unreachable since the last flush.
    unreachable: Vec<MemberId>,
    /// The last shortage of space that was reported to the node.
    shortage: Shortage,
}

impl<C: Callers> NodeLoop<C> {
    /// Creates the loop for a node that has no requests yet.
    #[must_use]
    pub fn new(node: Node, waiting: Waiting<C>) -> Self {
        Self { node, waiting, unreachable: Vec::new(), shortage: Shortage::default() }
    }

    /// The node, for reading its state.
    #[must_use]
    pub const fn node(&self) -> &Node {
        &self.node
    }

    /// Passes an input to the node; its effects come with the next [`NodeLoop::flush`].
    pub fn on(&mut self, input: Input<C>) {
        let event = match input {
            Input::Propose { command, caller } => self.waiting.propose(command, caller),
            Input::Read { caller } => self.waiting.read(caller),
            Input::Lease { request, caller } => self.waiting.lease(request, caller),
            Input::Admin { request, caller } => self.waiting.admin(request, caller),
            Input::Event(event) => event,
        };
        self.node.handle(event);
    }

    /// Reports that a message could not be handed to the peer's stream.
    ///
    /// A lost heartbeat is ignored: the end of the stream was already reported.
    pub fn not_sent(&mut self, to: MemberId, class: MessageClass) {
        if let MessageClass::Proposals(attempt) = class {
            self.node.handle(Event::ProposalsNotSent { attempt });
        }
        if class != MessageClass::Heartbeat && !self.unreachable.contains(&to) {
            self.unreachable.push(to);
            self.node.handle(Event::Unreachable { peer: to });
        }
    }

    /// Reports the current shortage of space to the node, if it changed.
    pub fn measured(&mut self, shortage: Shortage) {
        if shortage != self.shortage {
            self.shortage = shortage;
            self.node.handle(Event::Shortage(shortage));
        }
    }

    /// Returns the work to do now.
    ///
    /// # Errors
    /// [`Fatal`]: continuing could lose data.
    pub fn flush(&mut self) -> Result<Flushed<C>, Fatal> {
        self.unreachable.clear();
        let effects = self.node.flush()?;
        let (is_removed, has_more) = (effects.removed, effects.more);
        Ok(Flushed { work: self.in_order(effects), is_removed, has_more })
    }

    /// All callers that still wait, with the answer that the node has stopped.
    pub fn give_up(&mut self) -> Vec<Answer<C>> {
        self.waiting.give_up()
    }

    /// Puts the log's batch first, because it takes longest, and answers last.
    fn in_order(&mut self, effects: Effects) -> Vec<Work<C>> {
        let Effects {
            persist,
            messages,
            apply,
            replies,
            fetch,
            send_snapshots,
            release_log_below,
            campaign_after,
            removed: _,
            more: _,
        } = effects;
        let mut work = Vec::with_capacity(messages.len() + apply.len() + replies.len() + 4);
        work.extend(apply.iter().filter_map(ApplyTask::begins).max().map(Work::AnnounceInstall));
        work.extend(persist.map(Work::Append));
        work.extend(messages.into_iter().map(Work::Send));
        work.extend(apply.into_iter().map(Work::Apply));
        work.extend(fetch.into_iter().map(Work::Fetch));
        work.extend(send_snapshots.into_iter().map(Work::SendSnapshot));
        work.extend(release_log_below.map(Work::ReleaseLogBelow));
        work.extend(campaign_after.map(Work::CampaignAfter));
        work.extend(replies.into_iter().filter_map(|reply| self.waiting.answered(reply)).map(Work::Answer));
        work
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Arc;

    use outrigger_core::level::Level;
    use outrigger_core::node::{Buffers, NodeConfig};
    use outrigger_core::roster::{RosterEntry, Route};
    use outrigger_core::snapshot::SavedState;
    use outrigger_core::types::ClusterId;
    use outrigger_storage::fs::{FileSystem, RealFs};
    use outrigger_storage::{WalOptions, Writer};

    use super::*;
    use crate::callers::Deadlines;
    use crate::callers::tests::{BEFORE_FIRST, Numbered};
    use crate::founding::{self, Ground};
    use crate::recovery::{Recovered, recover};

    const CLUSTER: ClusterId = ClusterId(7);

    /// A cluster of one, whose applier does nothing until it is told to.
    struct Alone {
        node_loop: NodeLoop<Numbered>,
        writer: Writer,
        to_apply: Vec<ApplyTask>,
        _dir: tempfile::TempDir,
    }

    impl Alone {
        fn new() -> Self {
            let dir = tempfile::tempdir().unwrap();
            let fs: Arc<dyn FileSystem> = Arc::new(RealFs);
            let own = Route { id: BEFORE_FIRST.member, name: "orders-0".to_string(), ..Route::default() };
            let recovered = member(&fs, dir.path(), &own);
            let waiting = Waiting::new(BEFORE_FIRST, Deadlines::new(50));
            let node_loop = NodeLoop::new(recovered.node, waiting);
            let mut alone = Self { node_loop, writer: recovered.writer, to_apply: Vec::new(), _dir: dir };
            while alone.node_loop.node().status().leader.is_none() {
                alone.node_loop.on(Input::Event(Event::Tick));
                alone.run();
                alone.apply();
            }
            alone.node_loop.on(Input::Admin { request: AdminRequest::Form { cluster: CLUSTER }, caller: 3 });
            alone.run();
            alone.apply();
            alone
        }

        /// Does all work but the applier's; returns the kinds of work of the first flush, and all answers.
        fn run(&mut self) -> (Vec<&'static str>, Vec<Answer<Numbered>>) {
            let (mut kinds, mut answers) = (Vec::new(), Vec::new());
            for round in 0.. {
                let flushed = self.node_loop.flush().unwrap();
                let is_done = flushed.work.is_empty() && !flushed.has_more;
                for work in flushed.work {
                    if round == 0 {
                        kinds.push(kind(&work));
                    }
                    match work {
                        Work::Append(batch) => {
                            let batch = self.writer.append(&[batch]).unwrap().durable;
                            self.node_loop.on(Input::Event(Event::Persisted { batch }));
                        }
                        Work::Apply(task) => self.to_apply.push(task),
                        Work::Answer(answer) => answers.push(answer),
                        Work::AnnounceInstall(_)
                        | Work::Send(_)
                        | Work::Fetch(_)
                        | Work::SendSnapshot(_)
                        | Work::ReleaseLogBelow(_)
                        | Work::CampaignAfter(_) => {}
                    }
                }
                if is_done {
                    return (kinds, answers);
                }
            }
            unreachable!("the loop has no end of its own")
        }

        /// Reports everything as applied.
        fn apply(&mut self) {
            for task in std::mem::take(&mut self.to_apply) {
                if let ApplyTask::Entries { epoch, items } = task {
                    let index = items.last().unwrap().index;
                    let applied = outrigger_core::applier::Applied {
                        epoch,
                        index,
                        results: Vec::new(),
                        leases: Vec::new(),
                    };
                    self.node_loop.on(Input::Event(Event::Applied(applied)));
                }
            }
            self.run();
        }

        fn propose(&mut self, how_many: u64) {
            for _ in 0..how_many {
                self.node_loop.on(Input::Propose { command: Bytes::from_static(b"x"), caller: 1 });
            }
        }
    }

    fn member(fs: &Arc<dyn FileSystem>, dir: &Path, own: &Route) -> Recovered {
        let (cluster, member) = (CLUSTER, own.id);
        let ground = Ground { fs, dir, cluster, member, segment_size_bytes: 1 << 20 };
        let roster = [RosterEntry::voter(own.name.clone())];
        founding::found(ground, own, &roster, &[], &SavedState::default()).unwrap();
        let config = NodeConfig {
            cluster,
            own: own.clone(),
            nonce: BEFORE_FIRST.nonce,
            boot: BEFORE_FIRST.boot,
            election_ticks: 10,
            max_pending: 1 << 20,
            max_command_bytes: 1 << 20,
            max_forwarded_bytes: 1 << 20,
            snapshot_every_bytes: 1 << 30,
            understands: Level::UNDERSTOOD,
            tick: std::time::Duration::from_millis(100),
            raise_level_after_ticks: 100,
            trailing_bytes: 1 << 20,
            max_pinned_bytes: 256 << 20,
            is_arbiter: false,
            buffers: Buffers::FULL,
        };
        let options = WalOptions { segment_size_bytes: 1 << 20, ..WalOptions::new(cluster, member) };
        recover(Arc::clone(fs), dir, options, config, Default::default()).unwrap()
    }

    const fn kind(work: &Work<Numbered>) -> &'static str {
        match work {
            Work::AnnounceInstall(_) => "announce",
            Work::Append(_) => "append",
            Work::Send(_) => "send",
            Work::Apply(_) => "apply",
            Work::Fetch(_) => "fetch",
            Work::SendSnapshot(_) => "send a snapshot",
            Work::ReleaseLogBelow(_) => "release",
            Work::CampaignAfter(_) => "campaign",
            Work::Answer(_) => "answer",
        }
    }

    #[test]
    fn the_log_gets_its_batch_first_and_callers_their_answers_last() {
        let mut alone = Alone::new();
        alone.propose(2);
        alone.node_loop.on(Input::Read { caller: 2 });
        let (kinds, answers) = alone.run();
        assert_eq!((kinds.as_slice(), answers.len()), (["append", "answer"].as_slice(), 1), "{answers:?}");
        alone.apply();
        alone.propose(1);
        alone.node_loop.on(Input::Event(Event::Tick));
        assert_eq!(alone.run().0, ["append"]);
    }

    #[test]
    fn the_node_is_told_of_a_shortage_when_it_changes() {
        let mut alone = Alone::new();
        let full = Shortage { disk: true, ..Shortage::default() };
        for shortage in [full, full, Shortage::default()] {
            alone.node_loop.measured(shortage);
            alone.run();
            assert_eq!(alone.node_loop.node().status().shortage, shortage);
        }
    }
}

//! The driver: the task that hands inputs to the node and carries out its effects, but decides nothing.
//!
//! In one turn it takes all queued inputs, hands them to the node, flushes until there is no more, and carries out the
//! effects. Inputs that arrive during a turn are the next turn's batch, so batches grow with the load.

mod later;
mod publish;

use std::sync::Arc;
use std::time::Duration;

use outrigger_core::error::Fatal;
use outrigger_core::event::Event;
use outrigger_core::status::{Glance, NodeStatus};
use outrigger_shell::node_loop::{NodeLoop, Work};
use tokio::sync::{mpsc, watch};
use tokio::time::{Interval, MissedTickBehavior};
use tokio_util::sync::CancellationToken;

use crate::handle::inbox::{Input, Replies, deliver};
use crate::runtime::apply_task::ApplyHandle;
use crate::runtime::log_thread::{LogHandle, OldEntries};
use crate::runtime::space::Space;
use crate::runtime::transport::Transport;

/// Inputs taken in one turn: more would delay the reports of persisted entries, fewer would cost more flushes.
const BURST: usize = 1024;

/// Why the driver ended.
#[derive(Debug)]
pub enum Exit {
    /// The driver was told to stop.
    Stopped,
    /// This member was removed from the cluster.
    Removed,
    /// Going on could lose data.
    Fatal(Fatal),
}

/// The node, and everything that the driver connects it to.
#[derive(Debug)]
pub struct Driver {
    /// The node with its callers; nobody else touches it.
    pub node: NodeLoop<Replies>,
    /// Requests of callers, and messages of peers.
    pub inputs: mpsc::Receiver<Input>,
    /// Answers of the log, the applier, readers and timers; unbounded, because each answers one of the bounded open requests.
    pub events: mpsc::UnboundedReceiver<Event>,
    /// The sender of `events`, for everything that the driver starts.
    pub answers: mpsc::UnboundedSender<Event>,
    /// The log's thread.
    pub log: LogHandle,
    /// Reads entries that are no longer in memory.
    pub old_entries: Arc<dyn OldEntries>,
    /// The applier's thread.
    pub applier: ApplyHandle,
    /// The peers.
    pub transport: Transport,
    /// Where the status is published.
    pub status: watch::Sender<Arc<NodeStatus>>,
    /// The length of a tick.
    pub heartbeat_interval: Duration,
    /// Ends the driver.
    pub stop: CancellationToken,
    /// What the log's thread and the applier have no room for.
    pub space: Arc<Space>,
    /// A summary of the status that was published last.
    pub last_glance: Option<Glance>,
}

/// What one turn took in: it decides whether to wait for more, and whether to publish the status.
#[derive(Debug, Default)]
struct Turn {
    proposals: usize,
    others: usize,
    ticked: bool,
}

impl Driver {
    /// Runs until it is stopped, removed, or cannot go on.
    pub async fn run(mut self) -> Exit {
        let mut ticks = tokio::time::interval(self.heartbeat_interval);
        // After a pause (a frozen machine) one tick follows, not all that were missed. A burst of ticks would expire
        // leases and start elections, although no message could arrive during the pause. A late tick does not
        // delay the following ones, or load would stretch every TTL.
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        if let Err(fatal) = self.flush() {
            return Exit::Fatal(fatal);
        }
        self.publish(true);
        loop {
            let mut turn = Turn::default();
            if !self.wait(&mut ticks, &mut turn).await {
                return Exit::Stopped;
            }
            self.drain(&mut turn);
            if self.is_gathering(&turn) {
                // The log is busy anyway, so other tasks that are ready may add to this batch first. Yielding costs
                // microseconds; one more flush costs every member an append.
                tokio::task::yield_now().await;
                self.drain(&mut turn);
            }
            self.node.measured(self.space.shortage());
            if self.space.take_snapshot_due() {
                self.node.on(Input::Event(Event::SnapshotDue));
            }
            match self.flush() {
                Ok(true) => return Exit::Removed,
                Ok(false) => {}
                Err(fatal) => return Exit::Fatal(fatal),
            }
            if turn.ticked || turn.others > 0 {
                self.publish(turn.ticked);
            }
        }
    }

    /// Waits for the first input, and returns `false` if the driver must stop.
    ///
    /// The tick comes first: under a flood of requests the log always has something to report, and the clock would stop.
    async fn wait(&mut self, ticks: &mut Interval, turn: &mut Turn) -> bool {
        tokio::select! {
            biased;
            () = self.stop.cancelled() => return false,
            _ = ticks.tick() => {
                turn.ticked = true;
                if self.node.node().is_applying() && self.applier.has_worked() {
                    self.node.on(Input::Event(Event::ApplierBusy));
                }
                self.node.on(Input::Event(Event::Tick));
                let round_trip = self.transport.round_trip(&self.node.node().conf_state().voters);
                self.node.on(Input::Event(Event::RoundTrip(round_trip)));
            }
            Some(event) = self.events.recv() => self.take(Input::Event(event), turn),
            Some(input) = self.inputs.recv() => self.take(input, turn),
            else => return false,
        }
        true
    }

    fn drain(&mut self, turn: &mut Turn) {
        while let Ok(event) = self.events.try_recv() {
            self.take(Input::Event(event), turn);
        }
        for _ in 0..BURST {
            match self.inputs.try_recv() {
                Ok(input) => self.take(input, turn),
                Err(_) => break,
            }
        }
    }

    fn take(&mut self, input: Input, turn: &mut Turn) {
        match &input {
            Input::Propose { .. } => turn.proposals += 1,
            Input::Event(event) => {
                if let Event::Persisted { batch } = event {
                    self.log.note_persisted(*batch);
                }
                turn.others += 1;
            }
            Input::Read { .. } | Input::Lease { .. } | Input::Admin { .. } => {}
        }
        self.node.on(input);
    }

    fn is_gathering(&self, turn: &Turn) -> bool {
        turn.proposals > 0 && turn.others == 0 && !turn.ticked && self.log.is_writing()
    }

    /// Flushes until there is no more, and returns whether this member was removed.
    fn flush(&mut self) -> Result<bool, Fatal> {
        loop {
            let flushed = self.node.flush()?;
            flushed.work.into_iter().for_each(|work| self.begin(work));
            if flushed.is_removed {
                return Ok(true);
            }
            if !flushed.has_more {
                return Ok(false);
            }
        }
    }

    fn begin(&mut self, work: Work<Replies>) {
        match work {
            Work::AnnounceInstall(epoch) => self.applier.announce(epoch),
            Work::Append(batch) => self.log.append(batch),
            Work::Send(message) => {
                let (to, class) = (message.to, message.class);
                if !self.transport.send(message) {
                    self.node.not_sent(to, class);
                }
            }
            Work::Apply(task) => self.applier.submit(task),
            Work::Fetch(fetch) => self.fetch(fetch),
            Work::SendSnapshot(snapshot) => self.transport.send_snapshot(snapshot),
            Work::ReleaseLogBelow(index) => self.log.release_below(index),
            Work::CampaignAfter(delay) => self.campaign_after(delay),
            Work::Answer(answer) => deliver(answer),
        }
    }
}

#[cfg(test)]
mod tests;

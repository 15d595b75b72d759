//! How processes end, and what their disks are like afterwards.

use outrigger_core::error::Refusal;
use outrigger_core::types::{ClusterId, MemberId};
use outrigger_shell::callers::Answer;
use outrigger_shell::recovery;
use outrigger_storage::identity::DataDir;
use outrigger_storage::identity::{Fault, FaultKind};

use super::event::{At, Happening, Input};
use super::observe::change_of;
use super::process::{AdminCaller, Life, NodeInput, Process, Running};
use super::values::catch_failure;
use super::{MS, SECOND, World};
use crate::observation::Observation;

/// What a process was doing when it ended.
pub(super) mod boundary {
    pub(in crate::world) const IDLE: &str = "ended while idle";
    pub(in crate::world) const APPEND: &str = "ended in an append";
    pub(in crate::world) const RELEASE: &str = "ended in a release";
    pub(in crate::world) const PURGE: &str = "ended in a purge";
    pub(in crate::world) const PREPARING: &str = "ended in preparing a segment";
    pub(in crate::world) const READING: &str = "ended in reading its log";
    pub(in crate::world) const INSTALL: &str = "ended in an install";
    pub(in crate::world) const SNAPSHOT: &str = "ended in a snapshot's write";
    pub(in crate::world) const RECEIPT: &str = "ended in a snapshot's receipt";
    pub(in crate::world) const OPENING: &str = "ended in opening the directory";
    pub(in crate::world) const RECOVERY: &str = "ended in recovery";
    pub(in crate::world) const FOUNDING: &str = "ended in founding";
    pub(in crate::world) const JOINING: &str = "ended in joining";
    pub(in crate::world) const ASIDE: &str = "ended in moving aside";
    pub(in crate::world) const READING_VALUE: &str = "ended in reading a value";
    pub(in crate::world) const WRITING_VALUES: &str = "ended in writing values";
    pub(in crate::world) const SYNCING_VALUES: &str = "ended in syncing values";
    pub(in crate::world) const DELETING_VALUES: &str = "ended in deleting value files";
    pub(in crate::world) const DAMAGED_VALUE: &str = "ended at a damaged value";
}

/// What becomes of a process after an event.
#[derive(Debug)]
pub(super) enum Ending {
    /// The process goes on.
    GoesOn,
    /// The process crashed while it did this, because its disk failed or its fuse burnt.
    Crash(&'static str),
    /// The process stops in good order.
    Stopped,
    /// The cluster has removed the member.
    Removed,
    /// The leader's log contradicts what is committed here.
    Diverged(String),
}

impl World {
    /// Puts a process back into its pod, or carries its end out.
    pub(super) fn put_back(&mut self, mut process: Box<Process>, ending: Ending) {
        let ending = if process.disk.is_burnt() && !matches!(ending, Ending::Crash(_)) {
            // The process took the error for something else, but the power is gone.
            Ending::Crash(boundary::IDLE)
        } else {
            ending
        };
        let pod = process.at.pod;
        if !matches!(ending, Ending::GoesOn) {
            self.feel_fuse(pod, process.disk.is_burnt());
        }
        match ending {
            Ending::GoesOn => {
                if let Some(pod) = self.pod_mut(pod) {
                    pod.process = Some(process);
                }
            }
            Ending::Crash(boundary) => {
                let is_damaged = [boundary::DAMAGED_VALUE, boundary::READING_VALUE].contains(&boundary)
                    && self.had_value_damage(pod);
                if !is_damaged && !process.disk.counts().has_failed_since(&process.counted) {
                    self.broken("a process ends for a reason", format!("orders-{pod}: {boundary}"));
                }
                self.coverage.note(boundary);
                self.tell(Some(process.at), || format!("crashes: {boundary}"), 5);
                self.gone(process);
                self.crash_disk(pod);
                self.start_pod_after(pod, 200 * MS, 2 * SECOND);
            }
            Ending::Stopped => {
                self.gone(process);
                self.crash_disk(pod);
                self.start_pod_after(pod, 200 * MS, 2 * SECOND);
            }
            Ending::Diverged(fault) => {
                if !self.has_rotten(pod) {
                    self.broken("no two histories are committed", format!("orders-{pod}: {fault}"));
                }
                self.coverage.note("diverged");
                self.close_node(&mut process);
                let fault = Fault { kind: FaultKind::Diverged, text: fault };
                let is_written = process.dir.set_fault(fault.clone()).is_ok();
                if let Some(there) = self.pod_mut(pod) {
                    there.volume.has_diverged = is_written;
                }
                process.life = Life::Faulted { fault };
                self.put_back(process, Ending::GoesOn);
            }
            Ending::Removed => self.move_aside(process),
        }
    }

    fn move_aside(&mut self, mut process: Box<Process>) {
        self.close_node(&mut process);
        self.tell(Some(process.at), || "was removed".to_owned(), 6);
        let (old, disk) = (process.member(), self.disk_number(process.at.pod));
        let fresh = MemberId(process.random.id());
        self.observe(ClusterId(0), &Observation::GivesUp { member: old, disk });
        self.may_interrupt_move(process.at.pod, fresh);
        if process.dir.move_aside(fresh).is_err() {
            self.put_back(process, Ending::Crash(boundary::ASIDE));
            return;
        }
        let abandoned = process.dir.identity().abandoned.clone();
        self.coverage.note("removed and moved aside");
        self.observe(ClusterId(0), &Observation::Closed { member: old });
        self.observe(ClusterId(0), &Observation::Opened { member: fresh, disk, abandoned });
        let ending = self.live(&mut process);
        self.put_back(process, ending);
    }

    pub(super) fn disk_number(&self, pod: u8) -> u64 {
        self.pod(pod).map_or(0, |pod| pod.volume.number)
    }

    /// Ends the node of a process that goes on; queued batches are still written.
    pub(super) fn close_node(&mut self, process: &mut Process) {
        let at = process.at;
        let life = std::mem::replace(&mut process.life, Life::Opening);
        let Life::Member(mut running) = life else { return };
        self.forget_callers(&mut running);
        self.streams_break(at);
        let batches: Vec<_> = running.log.under_way.drain(..).chain(running.log.queue.drain(..)).collect();
        let (member, cluster) = (running.own.id, running.cluster);
        if !batches.is_empty() {
            let changes: Vec<_> = batches.iter().map(change_of).collect();
            match running.writer.append(&batches) {
                Ok(_) => {
                    for change in changes {
                        self.observe(cluster, &Observation::Persisted { member, change });
                    }
                }
                Err(_) => self.observe(cluster, &Observation::Interrupted { member, changes }),
            }
        }
    }

    /// Abandons a cluster that was never formed, which is certain only once the node is closed.
    pub(super) fn abandon(&mut self, process: &mut Process, cluster: ClusterId) -> Ending {
        let is_ours = process.dir.identity().cluster == Some(cluster);
        if let Life::Member(running) = &process.life
            && is_ours
            && running.node().glance().formed
        {
            self.tell(Some(process.at), || "is formed and abandons nothing".to_owned(), 7);
            return Ending::GoesOn;
        }
        let options = process.options(cluster);
        let (old, disk) = (process.member(), self.disk_number(process.at.pod));
        if is_ours {
            self.close_node(process);
            match recovery::is_forming(process.disk.shared(), &super::pods::data_dir(), options) {
                Ok(true) => {
                    self.tell(Some(process.at), || "is forming and abandons nothing".to_owned(), 8);
                    // As in the sidecar, the member goes on with a new boot number.
                    if process.dir.count_boot().is_err() {
                        return Ending::Crash(boundary::OPENING);
                    }
                    process.nonce = process.random.id();
                    return self.live(process);
                }
                Ok(false) => {}
                Err(_) => return Ending::Crash(boundary::RECOVERY),
            }
        }
        let fresh = MemberId(process.random.id());
        if is_ours {
            self.observe(ClusterId(0), &Observation::GivesUp { member: old, disk });
        }
        if process.dir.abandon(cluster, fresh).is_err() {
            return Ending::Crash(boundary::ASIDE);
        }
        // From the disk, because a restart before the identity's next write is rare.
        let stored = process.disk.undisturbed(|disk| DataDir::load(disk, &super::pods::data_dir()));
        let abandoned = stored.ok().flatten().unwrap_or_else(|| process.dir.identity().clone()).abandoned;
        self.observe(ClusterId(0), &Observation::Abandoned { disk, cluster });
        self.coverage.note("abandoned");
        self.tell(Some(process.at), || format!("abandons {cluster}"), cluster.0);
        if !is_ours {
            // As in the sidecar, this cancels a pending request to join, and a new round begins.
            if let Life::Empty { joining } = &mut process.life
                && joining.take().is_some()
            {
                self.after(0, Happening::Process(process.at, Input::Round));
            }
            return Ending::GoesOn;
        }
        self.observe(ClusterId(0), &Observation::Closed { member: old });
        self.observe(ClusterId(0), &Observation::Opened { member: fresh, disk, abandoned });
        self.live(process)
    }

    /// Kills a pod's process, whatever it is doing.
    pub(super) fn end_process(&mut self, pod: u8, power: bool) {
        self.nemesis.next_loss(pod, power);
        let Some(process) = self.pod_mut(pod).and_then(|pod| pod.process.take()) else { return };
        self.tell(Some(process.at), || format!("is ended{}", if power { " by a power cut" } else { "" }), 9);
        let doing = self.cut_off(process);
        self.coverage.note(doing);
        self.crash_disk(pod);
    }

    /// Ends a process and leaves a part of what it was writing on the disk; returns what it was doing.
    fn cut_off(&mut self, mut process: Box<Process>) -> &'static str {
        let mut doing = boundary::IDLE;
        if let Life::Member(running) = &mut process.life {
            let Running { log, writer, snapshot, snapshots, values, .. } = &mut **running;
            if !log.under_way.is_empty() {
                doing = boundary::APPEND;
                let changes = if process.is_torn { 1 } else { process.random.below(4) as u64 };
                process.disk.with_faults(|faults| faults.stop_at = Some(changes));
                // No process is left to learn whether the write succeeded.
                drop(writer.append(&log.under_way));
            } else if let Some((header, view)) = snapshot {
                doing = boundary::SNAPSHOT;
                let changes = process.random.below(12) as u64 + values.random.within(0, 4);
                process.disk.with_faults(|faults| faults.stop_at = Some(changes));
                drop(catch_failure(|| snapshots.write_view(header, view, |_| Ok(()))));
            } else if let Some(stream) = running.incoming.take() {
                doing = boundary::RECEIPT;
                let changes = process.random.below(8) as u64;
                process.disk.with_faults(|faults| faults.stop_at = Some(changes));
                drop(super::snapshots::receive(&running.snapshots, &stream));
                self.nobody_takes(&stream);
            }
        }
        self.gone(process);
        doing
    }

    /// Removes a process: its callers do not learn the outcome of their calls, and its streams break.
    fn gone(&mut self, mut process: Box<Process>) {
        let at = process.at;
        let member = process.member();
        if let Life::Member(running) = &mut process.life {
            self.forget_callers(running);
            if running.watching.has_changes() {
                self.coverage.note("ended between publishing and the watches");
            }
            let (log, cluster) = (&running.log, running.cluster);
            let changes: Vec<_> = log.under_way.iter().chain(&log.queue).map(change_of).collect();
            self.observe(cluster, &Observation::Interrupted { member, changes });
        }
        for held in process.held {
            self.never_seen(held);
        }
        self.observe(ClusterId(0), &Observation::Closed { member });
        self.streams_break(at);
    }

    /// Drops an input for a process that has ended; a sender that waits for an answer is told that none will come.
    pub(super) fn never_seen(&mut self, input: Input) {
        if let Input::SnapshotArrives(stream) = input {
            self.nobody_takes(&stream);
        } else if let Input::Call(asked) = input {
            self.call_lost(asked.client, asked.number);
        }
    }

    fn forget_callers(&mut self, running: &mut Running) {
        if let Some(stream) = running.incoming.take() {
            self.nobody_takes(&stream);
        }
        let unread = std::mem::take(&mut running.inbox).into_iter().filter_map(|input| match input {
            NodeInput::Propose { caller, .. } => Some(Answer::Proposal(caller, Err(Refusal::Stopped))),
            NodeInput::Read { caller } => Some(Answer::Read(caller, Err(Refusal::Stopped))),
            NodeInput::Lease { caller, .. } => Some(Answer::Lease(caller, Err(Refusal::Stopped))),
            NodeInput::Admin { caller, .. } => Some(Answer::Admin(caller, Err(Refusal::Stopped))),
            NodeInput::Event(_) => None,
        });
        for answer in running.node_loop.give_up().into_iter().chain(unread) {
            match answer {
                Answer::Proposal((client, call), _)
                | Answer::Read((client, call), _)
                | Answer::Lease((client, call), _) => {
                    self.call_lost(client, call);
                }
                Answer::Admin(AdminCaller::Joiner { at, cluster }, outcome) => {
                    self.after(MS, Happening::Process(at, Input::JoinAnswered { cluster, outcome }));
                }
                Answer::Admin(AdminCaller::Operator | AdminCaller::Person, _) => {}
            }
        }
    }

    /// Tells a process to stop; it hands the leadership over first, within its grace period.
    pub(super) fn stop_softly(&mut self, pod: u8) {
        let Some(mut process) = self.pod_mut(pod).and_then(|pod| pod.process.take()) else { return };
        process.is_stopping = true;
        let at: At = process.at;
        self.after(2 * SECOND, Happening::Process(at, Input::GraceEnds));
        let ending = self.transfer(&mut process, None, AdminCaller::Operator);
        self.put_back(process, ending);
    }
}

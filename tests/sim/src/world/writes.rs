//! The log's thread and the applier's, as events: queued batches are written together, and are durable a while later.
//!
//! The disk is written when the write is reported. If the process ends before that, only a part is written, as far as the disk's
//! fuse allows.

use std::ops::Range;
use std::time::Duration;

use outrigger_core::applier::ApplyTask;
use outrigger_core::event::Event;
use outrigger_core::lease::Countdown;
use outrigger_core::log::Batch;
use outrigger_core::memory_pressure::Pressure;
use outrigger_core::status::Shortage;
use outrigger_core::types::{FetchId, Index};
use outrigger_shell::snapshots::SnapshotError;
use outrigger_shell::{apply_loop, publishing, snapshots};
use outrigger_storage::snapshot_store::StoreError;
use outrigger_storage::{Preparation, ReadError, WriteError};

use super::end::{Ending, boundary};
use super::event::{At, Happening, Input};
use super::observe::change_of;
use super::process::{Life, Process, Running};
use super::repair::proposal;
use super::watches::Readers;
use super::{MS, SECOND, World};
use crate::observation::Observation;

/// Applied entries are reported within this time, and now and then later, as on a busy runtime.
const APPLIED_AFTER: u64 = 100;
const APPLIED_LATE_AFTER: u64 = 20 * MS;
/// Steps of preparing segments that the log takes in a row, at the most.
const PREPARING_STEPS: usize = 4;

impl World {
    pub(super) fn append(&mut self, process: &mut Process, batch: Batch) {
        let Life::Member(running) = &mut process.life else { return };
        let glance = running.node().glance();
        let leads = (glance.role == outrigger_core::status::Role::Leader).then_some(glance.term);
        let (_, _, _, commit, _) = running.node().indexes();
        let cluster = running.cluster;
        let seen = Observation::Issued { member: running.own.id, change: change_of(&batch), leads, commit };
        running.log.queue.push(batch);
        self.observe(cluster, &seen);
        self.begin_append(process);
    }

    pub(super) fn begin_append(&mut self, process: &mut Process) {
        let at = process.at;
        let Life::Member(running) = &mut process.life else { return };
        let log = &mut running.log;
        if log.is_writing || (log.queue.is_empty() && log.release.is_none()) {
            return;
        }
        log.is_writing = true;
        log.under_way = std::mem::take(&mut log.queue);
        let hung = self.pod(at.pod).map_or(0, |pod| pod.hung_disk).saturating_sub(self.now);
        if hung > 0 {
            self.feel("hung disk", at.pod);
        }
        let delay = hung + self.sync_time(at.pod);
        self.after(delay, Happening::Process(at, Input::LogDone));
        if self.pod(at.pod).is_some_and(|pod| pod.to_tear > 0) {
            self.after(delay / 2, Happening::Tear(at));
        }
    }

    /// The power fails between a write of the log and its sync.
    pub(super) fn tear(&mut self, at: At) {
        let writes =
            |process: &Process| process.running().is_some_and(|running| !running.log.under_way.is_empty());
        if !self.is_live(at) || !self.process(at.pod).is_some_and(writes) {
            return;
        }
        self.feel("torn writes", at.pod);
        if let Some(there) = self.pod_mut(at.pod) {
            there.to_tear = there.to_tear.saturating_sub(1);
        }
        if let Some(process) = self.pod_mut(at.pod).and_then(|pod| pod.process.as_mut()) {
            process.is_torn = true;
        }
        self.end_process(at.pod, true);
        self.start_pod_after(at.pod, 100 * MS, SECOND);
    }

    pub(super) fn log_done(&mut self, process: &mut Process) -> Ending {
        let Life::Member(running) = &mut process.life else { return Ending::GoesOn };
        let Running { log, writer, snapshots, reserve, own, cluster, .. } = &mut **running;
        let batches = std::mem::take(&mut log.under_way);
        let mut events = Vec::new();
        if !batches.is_empty() {
            match writer.append(&batches) {
                Ok(appended) => events.push(Event::Persisted { batch: appended.durable }),
                Err(error) => return self.write_failed(process, batches, &error),
            }
        }
        let (member, cluster) = (own.id, *cluster);
        let mark = batches.iter().filter_map(|batch| batch.mark).next_back();
        let purged = mark.map_or(Ok(0), |mark| snapshots.store().purge(&mark));
        let (now, is_release) = (Duration::from_micros(self.now), log.release.is_some());
        let released = log.release.take().map_or(Ok(()), |below| writer.release(below).map(drop));
        if purged.is_err() || released.is_err() {
            // The batches are durable, but nobody was told: they count as interrupted.
            log.under_way = batches;
            return Ending::Crash(if released.is_err() { boundary::RELEASE } else { boundary::PURGE });
        }
        log.is_writing = false;
        if mark.is_some() {
            reserve.was_used();
        }
        if is_release {
            reserve.may_have_room(now);
        }
        for batch in &batches {
            let change = change_of(batch);
            self.observe(cluster, &Observation::Persisted { member, change });
        }
        self.begin_append(process);
        if let Err(ending) = self.keep_reserve(process) {
            return ending;
        }
        let delay = self.chance.within(50, MS);
        self.after(delay, Happening::Process(process.at, Input::LogIdle));
        self.node_events(process, events)
    }

    /// Takes a few steps towards the next segment, so that no append waits for its zeros.
    ///
    /// The log's thread does so while it has nothing to write, until the segment is ready.
    pub(super) fn log_idle(&mut self, process: &mut Process) -> Ending {
        let Life::Member(running) = &mut process.life else { return Ending::GoesOn };
        if running.log.is_writing {
            return Ending::GoesOn;
        }
        if let Err(ending) = self.keep_reserve(process) {
            return ending;
        }
        let steps = 1 + self.chance.below(PREPARING_STEPS);
        let Life::Member(running) = &mut process.life else { return Ending::GoesOn };
        let mut is_done = running.reserve.wakes_at().is_some();
        for _ in 0..steps {
            if is_done {
                break;
            }
            match running.writer.prepare_spare() {
                Ok(Preparation::More) => {}
                Ok(Preparation::Done) | Err(WriteError::NoSpace(_)) => is_done = true,
                Err(_) => return Ending::Crash(boundary::PREPARING),
            }
        }
        if !is_done {
            let delay = self.chance.within(50, MS);
            self.after(delay, Happening::Process(process.at, Input::LogIdle));
        }
        Ending::GoesOn
    }

    fn write_failed(&mut self, process: &mut Process, batches: Vec<Batch>, error: &WriteError) -> Ending {
        self.tell(Some(process.at), || format!("cannot write its log: {error}"), 4);
        if let Life::Member(running) = &mut process.life {
            running.log.under_way = batches;
        }
        match error {
            WriteError::Io(_) | WriteError::NoSpace(_) | WriteError::Poisoned => {}
            WriteError::TooLarge { .. }
            | WriteError::BatchOrder { .. }
            | WriteError::Contradiction { .. } => {
                self.broken("the log takes what the node writes", outrigger_text::error_chain(error));
            }
        }
        Ending::Crash(boundary::APPEND)
    }

    /// Keeps the disk's reserve complete; the node is told of what is missing in its next turn.
    fn keep_reserve(&mut self, process: &mut Process) -> Result<(), Ending> {
        let at = process.at;
        let Life::Member(running) = &mut process.life else { return Ok(()) };
        let Running { writer, snapshots, reserve, view, .. } = &mut **running;
        let now = Duration::from_micros(self.now);
        let file_bytes = snapshots.store().values().options().file_bytes;
        let needed = outrigger_shell::reserve::needed_bytes(view, file_bytes);
        let Ok(found) = reserve.keep(now, (writer, snapshots.store()), needed) else {
            return Err(Ending::Crash(boundary::APPEND));
        };
        let wakes_at = reserve.wakes_at();
        if wakes_at != running.asks_disk_at {
            running.asks_disk_at = wakes_at;
            if let Some(wakes_at) = wakes_at {
                self.at(wakes_at.as_micros() as u64, Happening::Process(at, Input::AskDisk));
            }
        }
        running.shortage = Shortage {
            disk: found.is_full,
            log: found.is_log_full,
            log_allowance_bytes: found.log_allowance_bytes,
            ..running.shortage
        };
        running.is_snapshot_due |= found.is_snapshot_due;
        // The checks at the end of the run would miss a skipped retry if the member has restarted since.
        if let Some(due) = wakes_at.filter(|due| *due <= now) {
            self.broken(
                "a member retries its reserve on a full disk",
                format!("orders-{} skipped the retry that was due at {due:?}", at.pod),
            );
        }
        Ok(())
    }

    pub(super) fn ask_disk(&mut self, process: &mut Process) -> Ending {
        self.keep_reserve(process).err().unwrap_or(Ending::GoesOn)
    }

    pub(super) fn apply_done(&mut self, process: &mut Process) -> Ending {
        let at = process.at;
        let Life::Member(running) = &mut process.life else { return Ending::GoesOn };
        running.is_applying = false;
        let mut events = Vec::new();
        if let Some(install) = running.install.take() {
            match self.finish_install(at, running, install) {
                Ok(applied) => events.extend(applied),
                Err(ending) => return ending,
            }
        }
        let decision = self.continue_poll(at, running, &mut events);
        while !running.is_applying
            && let Some(task) = running.apply.pop_front()
        {
            if task.is_superseded(running.newest_install) {
                continue;
            }
            match task {
                ApplyTask::Entries { epoch, items } => {
                    for items in self.batches(items) {
                        // Published before it is reported: a caller that is answered finds its write in the view.
                        let Running { applier, view, view_index, watching, shortage, .. } = &mut **running;
                        let bytes_before = view.memory_bytes();
                        let mut readers = Readers { view, view_index, watching };
                        let applied = publishing::apply(applier, (epoch, items), &mut readers);
                        if shortage.memory > Pressure::NONE {
                            apply_loop::sweep_to(applier, bytes_before);
                        }
                        events.push(Event::Applied(applied));
                        self.see_applied(running);
                    }
                    self.unblock(at, running);
                }
                ApplyTask::Install { epoch, header } => {
                    if let Err(ending) = self.begin_install(at, running, epoch, header) {
                        return ending;
                    }
                }
                ApplyTask::ReadLeases { term, tick, extension } => {
                    let index = running.applier.applied();
                    let countdown = Countdown::start(running.applier.view().leases(), tick, extension);
                    let read = Box::new(Event::LeasesRead { term, index, countdown });
                    let delay = self.chance.within(0, 100 * MS);
                    self.after(delay, Happening::Process(at, Input::LeasesRead(read)));
                }
                ApplyTask::TakeSnapshot => {
                    let delay = self.chance.within(0, 20 * MS);
                    self.after(delay, Happening::Process(at, Input::TakeSnapshot));
                }
            }
        }
        // An install may have dropped the state.
        if running.view_index == running.applier.applied() {
            while running.applier.tidy() {}
            // The published view would keep the files of swept rows.
            running.view = running.applier.view();
            running.repairs.network().publish(&running.view, running.view_index);
        }
        if running.applied.is_empty() && !events.is_empty() {
            let longest = if self.chance.chance(50) { APPLIED_LATE_AFTER } else { APPLIED_AFTER };
            let delay = self.chance.within(0, longest);
            self.after(delay, Happening::Process(at, Input::ApplyTold));
        }
        running.applied.extend(events);
        self.wake_watches(process);
        self.node_inputs(process, decision.map(proposal))
    }

    /// Reports applied entries to the node, which may have given the applier more in the meantime.
    pub(super) fn apply_told(&mut self, process: &mut Process) -> Ending {
        let Life::Member(running) = &mut process.life else { return Ending::GoesOn };
        let events = std::mem::take(&mut running.applied);
        self.node_events(process, events)
    }

    /// Begins to write a snapshot of the present view, while applying goes on.
    pub(super) fn take_snapshot(&mut self, process: &mut Process) -> Ending {
        let at = process.at;
        let Life::Member(running) = &mut process.life else { return Ending::GoesOn };
        if running.install.is_some() {
            running.apply.push_back(ApplyTask::TakeSnapshot);
        } else if running.snapshot.is_none() {
            running.snapshots.store().values().seal();
            running.snapshot = Some((running.applier.header(), running.applier.view()));
            let delay = self.sync_time(at.pod) * 3 + self.chance.within(0, 50 * MS);
            self.after(delay, Happening::Process(at, Input::SnapshotWritten));
            self.keep_values_within(at, running, delay);
        }
        Ending::GoesOn
    }

    pub(super) fn snapshot_written(&mut self, process: &mut Process) -> Ending {
        let at = process.at;
        let Life::Member(running) = &mut process.life else { return Ending::GoesOn };
        let Some((header, view)) = running.snapshot.take() else { return Ending::GoesOn };
        let Running { snapshots, values, .. } = &mut **running;
        let written = snapshots.write_view(&header, &view, |file| {
            self.coverage.add("value moved", file.is_none().into());
            // The value thread runs beside the snapshot's.
            if values.random.chance(100) {
                values.reclaim(snapshots.store().values(), &mut self.coverage)?;
            }
            Ok(())
        });
        // The WAL has no mark of this snapshot yet, so a crash needs the files of the previous one.
        drop(view);
        self.keep_values_within(at, running, MS);
        match written {
            Ok(size_bytes) => {
                self.coverage.note("snapshot taken");
                self.tell(Some(at), || format!("took a snapshot at {}", header.index), header.index.0);
                // The applier reports in order: entries applied before the snapshot come first.
                let mut events = std::mem::take(&mut running.applied);
                events.push(Event::SnapshotTaken { header, size_bytes });
                self.node_events(process, events)
            }
            Err(error)
                if error.is_no_space()
                    || matches!(error, SnapshotError::Store(StoreError::Unreadable(_))) =>
            {
                running.reserve.was_used();
                self.after(snapshots::RETRY.as_micros() as u64, Happening::Process(at, Input::TakeSnapshot));
                Ending::GoesOn
            }
            Err(_) => Ending::Crash(boundary::SNAPSHOT),
        }
    }

    pub(super) fn fetched(
        &mut self,
        process: &mut Process,
        fetch: FetchId,
        range: Range<Index>,
        max_bytes: usize,
    ) -> Ending {
        let Life::Member(running) = &mut process.life else { return Ending::GoesOn };
        self.coverage.note("old entries fetched");
        match running.reader.read(range.clone(), max_bytes) {
            Ok(entries) => self.node_event(process, Event::Fetched { fetch, entries }),
            // As the sidecar's `disk`: the log moved on meanwhile.
            Err(ReadError::Compacted { .. } | ReadError::Unavailable { .. }) => {
                self.node_event(process, Event::Fetched { fetch, entries: Vec::new() })
            }
            Err(ReadError::Io(_)) => Ending::Crash(boundary::READING),
            Err(error) => {
                let text = outrigger_text::error_chain(&error);
                if self.has_rotten(process.at.pod) {
                    return Ending::Crash(boundary::READING);
                }
                self.broken("the log can be read back", format!("{}..{}: {text}", range.start, range.end));
                Ending::Stopped
            }
        }
    }
}

//! A process's turn: the node handles its inputs, and the work that it asks for begins, as in the sidecar's driver.

use std::time::Duration;

use outrigger_core::applier::ApplyTask;
use outrigger_core::effects::Fetch;
use outrigger_core::error::Fatal;
use outrigger_core::event::Event;
use outrigger_core::status::Shortage;
use outrigger_shell::callers::Answer;
use outrigger_shell::node_loop::{self, Work};

use super::end::Ending;
use super::event::{At, Happening, Input};
use super::process::{AdminCaller, Life, NodeInput, Process, Running, WorldCallers};
use super::{MS, SECOND, Time, World};
use crate::observation::Observation;
use crate::schedule::WHOLE;

/// What 99 of 100 syncs take at most, where no disk is slow.
const FSYNC_P99: Duration = Duration::from_millis(3);
/// More flushes than this in one turn are an endless loop.
const MOST_FLUSHES: u32 = 100_000;
/// A turn begins within this time after its first input, and now and then later, as on a busy runtime.
const TURN_AFTER: u64 = 300;
const TURN_LATE_AFTER: u64 = 10 * MS;

impl World {
    pub(super) fn take_input(&mut self, process: &mut Process, input: Input) -> Ending {
        if !matches!(input, Input::Tick | Input::Message { .. } | Input::LogDone | Input::LogIdle) {
            self.connect_repairs(process);
        }
        self.unless_values_fail(process.at, |world| world.dispatch(process, input))
    }

    fn dispatch(&mut self, process: &mut Process, input: Input) -> Ending {
        match input {
            Input::Turn => self.turn(process),
            Input::Tick => {
                let tick = self.tick_of(process.at.pod);
                self.after(tick, Happening::Process(process.at, Input::Tick));
                // Half of the seeds have one batch of reads in flight, the others several.
                let round_trip =
                    Duration::from_micros(2 * (self.links.distance + self.schedule.seed % 2 * MS));
                self.node_events(process, vec![Event::Tick, Event::RoundTrip(round_trip)])
            }
            Input::Call(asked) => self.take_call(process, asked),
            Input::Message { from, bytes } => self.node_event(process, Event::Peer { from, bytes }),
            Input::Dial { peer } => self.dial(process, peer),
            Input::StreamBroke { peer, other } => self.stream_broke(process, peer, other),
            Input::Met { route, boot } => self.node_event(process, Event::Handshake { route: *route, boot }),
            Input::LogDone => self.log_done(process),
            Input::LogIdle => self.log_idle(process),
            Input::ApplyDone => self.apply_done(process),
            Input::RetryApply => self.retry_apply(process),
            Input::ApplyTold => self.apply_told(process),
            Input::SnapshotWritten => self.snapshot_written(process),
            Input::TakeSnapshot => self.take_snapshot(process),
            Input::KeepValues { is_periodic } => self.keep_values(process, is_periodic),
            Input::Fetched { id, from, to, max_bytes } => self.fetched(process, id, from..to, max_bytes),
            Input::SnapshotArrives(stream) => self.snapshot_arrives(process, stream),
            Input::SnapshotStored => self.snapshot_stored(process),
            Input::SnapshotSent { to, delivery } => {
                self.node_event(process, Event::SnapshotSent { to, delivery })
            }
            Input::CampaignDue { term } => self.node_event(process, Event::CampaignDue { term }),
            Input::Round => self.round(process),
            Input::JoinAnswered { cluster, outcome } => self.join_answered(process, cluster, outcome),
            Input::AskDisk => self.ask_disk(process),
            Input::Resumes => self.resume(process),
            Input::Search => self.search(process),
            Input::GraceEnds => Ending::Stopped,
            Input::Watch(requests) => self.take_watch_requests(process, requests),
            Input::WatchTurn => self.watch_turn(process),
            Input::LeasesRead(read) => self.node_event(process, *read),
        }
    }

    pub(super) fn node_event(&mut self, process: &mut Process, event: Event) -> Ending {
        self.node_events(process, vec![event])
    }

    pub(super) fn node_events(&mut self, process: &mut Process, events: Vec<Event>) -> Ending {
        self.node_inputs(process, events.into_iter().map(NodeInput::Event))
    }

    /// Queues inputs for the node's next turn, which handles all that have come until then.
    pub(super) fn node_inputs(
        &mut self,
        process: &mut Process,
        inputs: impl IntoIterator<Item = NodeInput>,
    ) -> Ending {
        let Life::Member(running) = &mut process.life else { return Ending::GoesOn };
        running.inbox.extend(inputs);
        if !running.is_turn_due && !running.inbox.is_empty() {
            running.is_turn_due = true;
            let longest = if self.chance.chance(20) { TURN_LATE_AFTER } else { TURN_AFTER };
            let delay = self.chance.within(0, longest);
            self.after(delay, Happening::Process(process.at, Input::Turn));
        }
        Ending::GoesOn
    }

    /// Gives the node all waiting inputs, in the driver's order, and begins the work that it asks for until there is no more.
    pub(super) fn turn(&mut self, process: &mut Process) -> Ending {
        let at = process.at;
        let Life::Member(running) = &mut process.life else { return Ending::GoesOn };
        running.is_turn_due = false;
        let mut inputs = std::mem::take(&mut running.inbox);
        // The driver takes first the input that woke it, then the answers of its own threads, then callers and peers.
        if let Some((_, others)) = inputs.split_first_mut() {
            others.sort_by_key(is_from_outside);
        }
        for input in inputs {
            if let NodeInput::Read { caller } = &input {
                running.told.reads.entry(*caller).or_insert(self.committed(running.cluster).0);
            }
            if let NodeInput::Propose { command, caller } = &input {
                self.see_write(at, running, *caller, command);
            }
            running.node_loop.on(input);
        }
        self.measure_memory(at.pod, running);
        let quota = self.pod(at.pod).is_some_and(|pod| pod.without_quota_until > self.now);
        running.node_loop.measured(Shortage { quota, ..running.shortage });
        if std::mem::take(&mut running.is_snapshot_due) {
            running.node_loop.on(NodeInput::Event(Event::SnapshotDue));
        }
        if quota {
            self.feel("used-up quota", at.pod);
        }
        for flushes in 0.. {
            if flushes > MOST_FLUSHES {
                self.broken(
                    "a turn ends",
                    format!("orders-{} has more to do after {flushes} flushes", at.pod),
                );
                return Ending::Stopped;
            }
            let Life::Member(running) = &mut process.life else { return Ending::GoesOn };
            let flushed = match running.node_loop.flush() {
                Ok(flushed) => flushed,
                Err(fatal @ Fatal::Diverged { .. }) => {
                    self.tell(Some(at), || format!("{fatal}"), 2);
                    return Ending::Diverged(fatal.to_string());
                }
                Err(fatal @ Fatal::LevelTooHigh { .. }) => return self.outdated(at, &fatal),
                Err(fatal) => {
                    let is_data = fatal.is_of_committed_data();
                    let rule =
                        if is_data { super::forged_messages::SOUND_ENTRIES } else { "consensus goes on" };
                    self.broken(rule, format!("orders-{}: {fatal}", at.pod));
                    return Ending::Stopped;
                }
            };
            for work in flushed.work {
                self.begin_work(process, work);
            }
            if flushed.is_removed {
                return Ending::Removed;
            }
            if !flushed.has_more {
                break;
            }
        }
        let Life::Member(running) = &mut process.life else { return Ending::GoesOn };
        let (_, _, _, commit, last) = running.node().indexes();
        running.repairs.network().set_log(commit, last);
        self.look(at, running);
        if running.node().glance().routes != running.routes_version {
            self.set_routes(process);
        }
        Ending::GoesOn
    }

    fn begin_work(&mut self, process: &mut Process, work: Work<WorldCallers>) {
        let at = process.at;
        match work {
            Work::AnnounceInstall(epoch) => {
                if let Life::Member(running) = &mut process.life {
                    running.newest_install = running.newest_install.max(epoch);
                }
            }
            Work::Append(batch) => self.append(process, batch),
            Work::Send(message) => {
                let (to, class) = (message.to, message.class);
                if !self.send(process, message)
                    && let Life::Member(running) = &mut process.life
                {
                    running.node_loop.not_sent(to, class);
                }
            }
            Work::Apply(task) => self.hand_to_applier(process, task),
            Work::Fetch(Fetch { id, range, max_bytes }) => {
                let delay = self.chance.within(100, 5 * MS);
                let (from, to) = (range.start, range.end);
                self.after(delay, Happening::Process(at, Input::Fetched { id, from, to, max_bytes }));
            }
            Work::SendSnapshot(snapshot) => self.send_snapshot(process, snapshot),
            Work::ReleaseLogBelow(index) => {
                if let Life::Member(running) = &mut process.life {
                    running.log.release = running.log.release.max(Some(index));
                    self.begin_append(process);
                }
            }
            Work::CampaignAfter(delay) => {
                self.coverage.note("fail-over without a timeout");
                let wait = node_loop::campaign_wait(delay, FSYNC_P99).as_micros() as u64;
                self.after(wait, Happening::Process(at, Input::CampaignDue { term: delay.term }));
            }
            Work::Answer(answer) => self.answer_caller(process, answer),
        }
    }

    pub(super) fn hand_to_applier(&mut self, process: &mut Process, task: ApplyTask) {
        let at = process.at;
        let Life::Member(running) = &mut process.life else { return };
        self.see_handed(running, &task);
        running.apply.push_back(task);
        if !running.is_applying {
            let slow = self.pod(at.pod).map_or(0, |pod| pod.slow_applier).saturating_sub(self.now);
            if slow > 0 {
                self.feel("slow applier", at.pod);
            }
            let delay = slow + self.chance.within(20, 2 * MS);
            self.keep_applier_busy(at, running, delay);
        }
    }

    /// The applier's thread takes no task for this long.
    pub(super) fn keep_applier_busy(&mut self, at: At, running: &mut Running, time: Time) {
        running.is_applying = true;
        self.after(time, Happening::Process(at, Input::ApplyDone));
    }

    fn answer_caller(&mut self, process: &mut Process, answer: Answer<WorldCallers>) {
        let Life::Member(running) = &mut process.life else { return };
        if let Answer::Read(caller, outcome) = &answer
            && let Some(committed) = running.told.reads.remove(caller)
            && let Ok(index) = outcome
            && *index < committed
        {
            self.broken(
                "a read sees what any member had committed",
                format!("orders-{} reads at {index}, before {committed}", process.at.pod),
            );
        }
        let Some(answer) = self.probes.take_own(process.at.pod, answer) else { return };
        let Some(answer) = self.take_keepalive(process.at.pod, answer) else { return };
        let Some(answer) = self.database.take_own(process.at.pod, answer, self.now) else { return };
        match answer {
            Answer::Proposal(call, outcome) => {
                self.see_write_answered(process.at, call, outcome.as_ref().err());
                if outcome.is_ok() {
                    self.see_restored(running);
                    self.observe(running.cluster, &served(running));
                }
                self.proposal_answered(process.at.pod, call, outcome);
            }
            Answer::Read(call, outcome) => {
                if let Ok(index) = outcome {
                    let has = running.view_index;
                    if has < index {
                        self.broken(
                            "a read sees what it was promised",
                            format!("the view is at {has}, not {index}"),
                        );
                    }
                    self.see_restored(running);
                    self.observe(running.cluster, &served(running));
                }

                self.read_answered(process.at.pod, call, running, outcome.map(drop));
            }
            Answer::Lease(call, outcome) => {
                self.lease_answered((process.at.pod, running.cluster), call, outcome);
            }
            Answer::Admin(AdminCaller::Joiner { at, cluster }, outcome) => {
                let delay = self.latency();
                if self.passes(process.at.pod, at.pod) {
                    self.after(delay, Happening::Process(at, Input::JoinAnswered { cluster, outcome }));
                }
            }
            Answer::Admin(AdminCaller::Operator | AdminCaller::Person, outcome @ Err(_)) => {
                self.tell(Some(process.at), || format!("refuses: {outcome:?}"), 3);
            }
            Answer::Admin(AdminCaller::Person, Ok(_)) => self.feel("transfer", WHOLE),
            Answer::Admin(AdminCaller::Operator, Ok(_)) => {}
        }
    }

    /// Asks DNS where the other members are, if this one has had no leader for long.
    fn search(&mut self, process: &mut Process) -> Ending {
        self.after(SECOND, Happening::Process(process.at, Input::Search));
        let Life::Member(running) = &process.life else { return Ending::GoesOn };
        if running.node().leaderless_ticks() < 2 * u64::from(super::ELECTION_TICKS) {
            return Ending::GoesOn;
        }
        let (cluster, own) = (running.cluster, running.own.id);
        let events = self
            .seeds(process.at)
            .into_iter()
            .filter(|seed| seed.cluster == Some(cluster) && seed.route.id != own)
            .map(|seed| {
                let route = outrigger_core::roster::Route { address_version: u64::MAX, ..seed.route };
                Event::RouteFound(route)
            })
            .collect();
        self.node_events(process, events)
    }
}

fn served(running: &Running) -> Observation {
    let (cluster, member) = (running.cluster, running.own.id);
    Observation::Served { cluster, member, formed: running.node().glance().formed }
}

/// Whether the driver takes this input from its bounded queue, after its own threads' answers and timers.
fn is_from_outside(input: &NodeInput) -> bool {
    let NodeInput::Event(event) = input else { return true };
    match event {
        Event::Tick
        | Event::Persisted { .. }
        | Event::Applied(_)
        | Event::ApplierBusy
        | Event::RoundTrip(_)
        | Event::ApplierWaits(_)
        | Event::Fetched { .. }
        | Event::LeasesRead { .. }
        | Event::SnapshotTaken { .. }
        | Event::CampaignDue { .. } => false,
        Event::Peer { .. }
        | Event::Propose { .. }
        | Event::Read { .. }
        | Event::Lease { .. }
        | Event::Admin { .. }
        | Event::SnapshotReceived { .. }
        | Event::SnapshotSent { .. }
        | Event::Unreachable { .. }
        | Event::ProposalsNotSent { .. }
        | Event::LeaderGone { .. }
        | Event::Handshake { .. }
        | Event::RouteFound(_)
        | Event::OwnAddress(_)
        | Event::Drain
        | Event::Replica(_)
        | Event::Damage(_)
        | Event::Shortage(_)
        | Event::ToldRemoved { .. }
        | Event::SnapshotDue => true,
    }
}

//! A member's repairs (ADR 14 and 15): the threads that scrub and heal, and the applier's requests to its peers.

mod checks;
mod damage;
mod network;
mod poll;
mod scenario;
mod unapplied;

use std::sync::Arc;
use std::time::Duration;

use outrigger_core::event::Event;
use outrigger_core::mvcc::{Command, DeclareLoss};
use outrigger_shell::repair::{Fetcher, Healer, Network as _, Next, Unblocker};
use outrigger_shell::scrub::{Load, Scrubber};
use outrigger_shell::snapshots::Snapshots;
use outrigger_storage::LogReader;
use outrigger_text::error_chain;

use super::end::Ending;
use super::event::{At, Happening, Input};
use super::process::{Life, NodeInput, Process, Running};
use super::{Time, World, apps};
use crate::random::Random;
pub(super) use damage::ValueDamage;
use network::Endpoint;
use poll::Poll;
pub(super) use scenario::{LOST_KEY, Step, needs_lost_key};
pub(super) use unapplied::UnappliedStep;

const PURPOSE: u64 = 0x4e9a;
/// The client number of proposals whose results nobody reads.
const CALLER: usize = apps::CALLER - 3;
/// How much faster the scrub's clock runs. At the last speed, its daily pass comes every 24 seconds.
const SCRUB_SPEEDS: [u64; 3] = [1, 60, 3_600];
/// The most steps of the scrub in one round, and the time between them.
const SCRUB_STEPS: u32 = 8;
const SCRUB_STEP: Duration = Duration::from_millis(10);

/// The state of one process's repairs.
#[derive(Debug)]
pub(super) struct Repairs {
    fetcher: Arc<Fetcher<Endpoint>>,
    unblocker: Unblocker,
    healer: Healer,
    pub(super) scrubber: Scrubber,
    scrub_speed: u64,
    started: Time,
    /// The healer's thread waits for its requests until then.
    heals_at: Time,
    /// The requests that the applier's thread waits for.
    poll: Option<Poll>,
}

impl Repairs {
    pub(super) fn new(
        world: &World,
        at: At,
        unblocker: Unblocker,
        wal: &LogReader,
        snapshots: &Snapshots,
    ) -> Self {
        let mut random = Random::new(world.schedule.seed, PURPOSE ^ u64::from(at.incarnation) << 16);
        let scrub_speed = random.pick(&SCRUB_SPEEDS).copied().unwrap_or(1);
        let fetcher = Arc::new(Fetcher(Endpoint::new(wal.clone(), random)));
        snapshots.store().repair_values_from(Arc::<Fetcher<_>>::downgrade(&fetcher));
        Self {
            fetcher,
            unblocker,
            healer: Healer::default(),
            scrubber: Scrubber::new(wal.clone(), snapshots.clone()),
            scrub_speed,
            started: world.now,
            heals_at: 0,
            poll: None,
        }
    }

    pub(super) fn network(&self) -> &Endpoint {
        &self.fetcher.0
    }
}

impl World {
    /// One round of the scrub's thread, and one of the healer's.
    pub(super) fn scrub_and_heal(&mut self, process: &mut Process) -> Ending {
        let Life::Member(running) = &mut process.life else { return Ending::GoesOn };
        self.may_confirm(running);
        let Running { repairs, view, view_index, snapshots, is_snapshot_due, .. } = &mut **running;
        let Repairs { scrubber, healer, fetcher, heals_at, .. } = repairs;
        let uptime = Duration::from_micros((self.now - repairs.started) * repairs.scrub_speed);
        let mut events = scrubber.poll(uptime, *view_index);
        for now in (0..SCRUB_STEPS).map(|step| uptime + step * SCRUB_STEP) {
            if scrubber.due_at() <= now {
                scrubber.step(now, || fetcher.0.view());
                scrubber.pause(now, Load::Idle);
                events.extend(scrubber.poll(now, *view_index));
            }
        }
        for finding in scrubber.take_findings() {
            self.coverage.note("scrub found a damaged file");
            let is_rotten = self.nemesis.rotten.contains_key(&self.disk_number(process.at.pod));
            if !is_rotten && !process.disk.counts().has_failed_since(&process.counted) {
                self.broken("the scrub reports only damage", error_chain(&finding));
            }
        }
        let mut inputs: Vec<_> = events.into_iter().map(NodeInput::Event).collect();
        let (values, network) = (snapshots.store().values(), &fetcher.0);
        self.coverage.merge(&network.take_coverage());
        if *heals_at <= self.now
            && healer.is_due(Duration::from_micros(self.now), values, view.lost_count(), &network.board)
            && let Some(view) = network.view()
        {
            let before = values.stats().repairs;
            let (healed, time) =
                network.timed(|| Healer::pass(&view, values, network, &network.board, || true));
            *heals_at = self.now + time;
            self.coverage.add("value repaired in the background", values.stats().repairs - before);
            self.tell(Some(process.at), || format!("{healed:?}, {:?}", values.stats()), 14);
            *is_snapshot_due |= healed.is_snapshot_due;
            inputs.extend(healed.declarations.into_iter().map(proposal));
        }
        self.node_inputs(process, inputs)
    }

    /// Follows each batch. A blocked applier starts to ask its peers, unless it has just asked.
    pub(super) fn unblock(&mut self, at: At, running: &mut Running) {
        let Running { repairs, applier, apply_loop, .. } = running;
        let now = || Duration::from_micros(self.now);
        if !apply_loop.is_step_due(applier, now) {
            return;
        }
        let network = &repairs.fetcher.0;
        if let Some(blocked) = applier.blocked() {
            repairs.poll = Some(Poll::new(network, blocked.value.clone()));
            self.keep_applier_busy(at, running, 0);
        } else {
            apply_loop.stepped(repairs.unblocker.step(applier, network, &network.board).as_ref(), now);
        }
    }

    /// Asks the next peer, or takes the unblocker's step after the last one. Returns the decision to propose.
    pub(super) fn continue_poll(
        &mut self,
        at: At,
        running: &mut Running,
        events: &mut Vec<Event>,
    ) -> Option<DeclareLoss> {
        let Running { repairs, applier, apply_loop, .. } = running;
        let network = &repairs.fetcher.0;
        if let Some(time) = repairs.poll.as_mut()?.ask_next(network) {
            self.keep_applier_busy(at, running, time);
            return None;
        }
        let before = network.board.findings().waiting;
        let next = repairs.unblocker.step(applier, &repairs.poll.take()?.replay(network), &network.board);
        apply_loop.stepped(next.as_ref(), || Duration::from_micros(self.now));
        let findings = network.board.findings().clone();
        self.wake_for_retry(at, running);
        let Next::Wait(wait, decision) = next? else {
            self.coverage.note("value fetched for the applier");
            return None;
        };
        if findings.waiting != before || decision.is_some() {
            self.tell(Some(at), || format!("waits: {findings:?}, proposes {decision:?}"), wait.index.0);
            self.may_disturb_wait(findings.waiting, decision.as_ref());
        }
        events.push(Event::ApplierWaits(wait));
        decision
    }

    pub(super) fn wake_for_retry(&mut self, at: At, running: &Running) {
        if let Some(retry_at) = running.apply_loop.retry_at() {
            self.at(retry_at.as_micros() as Time, Happening::Process(at, Input::RetryApply));
        }
    }

    pub(super) fn retry_apply(&mut self, process: &mut Process) -> Ending {
        if let Life::Member(running) = &mut process.life
            && let Some(task) = running.apply_loop.take_retry(|| Duration::from_micros(self.now))
        {
            self.hand_to_applier(process, task);
        }
        Ending::GoesOn
    }
}

pub(super) fn proposal(command: impl Into<Command>) -> NodeInput {
    NodeInput::Propose { command: command.into().encode_to_bytes(), caller: (CALLER, 0) }
}

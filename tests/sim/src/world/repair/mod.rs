//! A member's repairs (ADR 14 and 15): the threads that scrub and heal, and the applier's requests to its peers.

mod checks;
mod damage;
mod network;
mod scenario;

use std::sync::Arc;
use std::time::Duration;

use outrigger_core::applier::ApplyTask;
use outrigger_core::event::Event;
use outrigger_core::mvcc::{Command, DeclareLoss};
use outrigger_core::types::InstallEpoch;
use outrigger_shell::repair::{Fetcher, Healer, Next, RETRY_INTERVAL, Unblocker};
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
pub(super) use scenario::{LOST_KEY, Step, needs_lost_key};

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
    /// When the entries that wait in the applier are tried again.
    retry_at: Option<Time>,
    /// The epoch of those entries.
    pub(super) epoch: InstallEpoch,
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
        let fetcher = Arc::new(Fetcher(Endpoint::new(random)));
        snapshots.store().repair_values_from(Arc::<Fetcher<_>>::downgrade(&fetcher));
        Self {
            fetcher,
            unblocker,
            healer: Healer::default(),
            scrubber: Scrubber::new(wal.clone(), snapshots.clone()),
            scrub_speed,
            started: world.now,
            retry_at: None,
            epoch: InstallEpoch::default(),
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
        let Repairs { scrubber, healer, fetcher, .. } = repairs;
        let uptime = Duration::from_micros((self.now - repairs.started) * repairs.scrub_speed);
        let mut events = scrubber.poll(uptime, *view_index);
        for now in (0..SCRUB_STEPS).map(|step| uptime + step * SCRUB_STEP) {
            if scrubber.due_at() <= now {
                scrubber.step(now, || Some(view.clone()));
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
        if healer.is_due(Duration::from_micros(self.now), values, view.lost_count(), &network.board) {
            let before = values.stats().repairs;
            let healed = Healer::pass(view, values, network, &network.board, || true);
            self.coverage.add("value repaired in the background", values.stats().repairs - before);
            self.tell(Some(process.at), || format!("{healed:?}, {:?}", values.stats()), 14);
            *is_snapshot_due |= healed.is_snapshot_due;
            inputs.extend(healed.declarations.into_iter().map(proposal));
        }
        self.node_inputs(process, inputs)
    }

    /// Asks the peers once, if the applier is blocked and has not just asked. Returns the decision to propose.
    pub(super) fn unblock(
        &mut self,
        at: At,
        running: &mut Running,
        events: &mut Vec<Event>,
    ) -> Option<DeclareLoss> {
        let Running { repairs, applier, .. } = running;
        if applier.blocked().is_some() && repairs.retry_at > Some(self.now) {
            return None;
        }
        repairs.retry_at = None;
        let network = &repairs.fetcher.0;
        let before = network.board.findings().waiting;
        let Next::Wait(wait, decision) = repairs.unblocker.step(applier, network, &network.board)? else {
            self.coverage.note("value fetched for the applier");
            self.retry_apply_after(at, repairs, 0);
            return None;
        };
        let findings = network.board.findings().clone();
        if findings.waiting != before || decision.is_some() {
            self.tell(Some(at), || format!("waits: {findings:?}, proposes {decision:?}"), wait.index.0);
            self.may_disturb_wait(findings.waiting, decision.as_ref());
        }
        events.push(Event::ApplierWaits(wait));
        self.retry_apply_after(at, repairs, RETRY_INTERVAL.as_micros() as u64);
        decision
    }

    pub(super) fn retry_apply_after(&mut self, at: At, repairs: &mut Repairs, delay: Time) {
        repairs.retry_at = Some(self.now + delay);
        self.after(delay, Happening::Process(at, Input::RetryApply));
    }

    pub(super) fn retry_apply(&mut self, process: &mut Process) -> Ending {
        if let Life::Member(running) = &mut process.life
            && running.repairs.retry_at.take_if(|at| *at <= self.now).is_some()
        {
            let task = ApplyTask::Entries { epoch: running.repairs.epoch, items: Vec::new() };
            self.hand_to_applier(process, task);
        }
        Ending::GoesOn
    }
}

pub(super) fn proposal(command: impl Into<Command>) -> NodeInput {
    NodeInput::Propose { command: command.into().encode_to_bytes(), caller: (CALLER, 0) }
}

//! Repairs all values of the damaged files in the background, and finds those that no member has.

use std::time::Duration;

use outrigger_core::mvcc::{DeclareLoss, KeyVersion, StoredValue, View};
use outrigger_core::values::{NoCopy, ValueId};
use outrigger_mutants::mutant;
use outrigger_storage::snapshot_store::ValueLog;

use super::board::Board;
use super::fetch::{Network, Poll};

/// While damage remains, the time between two passes doubles between these bounds.
const MIN_INTERVAL: Duration = Duration::from_secs(1);
const MAX_INTERVAL: Duration = Duration::from_secs(60);
/// About the most that one declaration takes. Every member accepts a command of this size beside its longest key.
const DECLARATION_BYTES: usize = 32 << 10;
/// What a version's encoding adds to its key, at most.
const VERSION_BYTES: usize = 24;
/// The unrepaired values that are listed for the administrator.
const MAX_LISTED: usize = 1000;

/// The outcome of a pass.
#[derive(Debug, Default)]
pub struct Healed {
    /// Only a snapshot makes repairs durable, and frees a damaged file.
    pub is_snapshot_due: bool,
    /// The commands to propose.
    pub declarations: Vec<DeclareLoss>,
}

/// Schedules and runs the passes. Each `now` is the time since any fixed moment.
#[derive(Debug, Default)]
pub struct Healer {
    next_pass: Duration,
    interval: Duration,
    damage_events: u64,
}

impl Healer {
    /// Whether to call [`Healer::pass`].
    pub fn is_due(&mut self, now: Duration, values: &ValueLog, lost_keys: usize, board: &Board) -> bool {
        let (stats, mut findings) = (values.stats(), board.findings());
        findings.healer_rounds += 1;
        let has_work = stats.damaged_files > 0 || lost_keys > 0;
        if !has_work {
            findings.unrepaired.clear();
            findings.beyond_repair = None;
            findings.are_values_confirmed = false;
        }
        if !has_work || stats.damage_events > self.damage_events || findings.are_values_confirmed {
            *self = Self { damage_events: stats.damage_events, ..Self::default() };
        }
        let is_due =
            has_work && now >= self.next_pass && !values.are_reads_hung() && !values.is_being_replaced();
        if is_due {
            self.interval = (2 * self.interval).clamp(MIN_INTERVAL, MAX_INTERVAL);
            self.next_pass = now + self.interval;
        }
        is_due
    }

    /// Verifies the lost values and those in damaged files, and fetches the ones that cannot be read, while `go_on` holds. Blocks.
    pub fn pass(
        view: &View,
        values: &ValueLog,
        network: &dyn Network,
        board: &Board,
        go_on: impl Fn() -> bool,
    ) -> Healed {
        let is_confirmed = std::mem::take(&mut board.findings().are_values_confirmed);
        let damage_events = values.stats().damage_events;
        let mut found: Vec<ValueId> =
            view.lost_values(&[]).take_while(|_| go_on()).filter(|id| view.copy_of(id).is_ok()).collect();
        let (mut lost, mut unrepaired, mut has_repaired, mut has_failed) =
            (Vec::new(), Vec::new(), false, false);
        for value in view.stored_values().filter(|value| value.is_suspect()).take_while(|_| go_on()) {
            let Err(own) = value.read_local() else { continue };
            let id = value.id();
            let outcome = repair(value, view, values, network, is_confirmed);
            (has_repaired, has_failed) = (has_repaired || outcome.is_ok(), has_failed || outcome.is_err());
            match outcome {
                Ok(()) => found.extend(view.is_lost(&id).then_some(id)),
                Err(_) if view.is_lost(&id) || view.live_value(&id).is_none() => {}
                Err(reason) => {
                    unrepaired.extend((unrepaired.len() < MAX_LISTED).then(|| id.clone()));
                    lost.extend((reason == NoCopy::Lost && own == NoCopy::Lost).then_some(id));
                }
            }
        }
        let is_beyond_repair = has_failed && !has_repaired && unrepaired.is_empty() && go_on();
        board.findings().beyond_repair = is_beyond_repair.then_some(damage_events);
        board.findings().unrepaired = unrepaired;
        let lost = batches(lost).map(|lost| DeclareLoss { lost, ..DeclareLoss::default() });
        let found = batches(found).map(|found| DeclareLoss { found, ..DeclareLoss::default() });
        let can_free_files = !has_failed && values.stats().damaged_files > 0;
        Healed {
            is_snapshot_due: (has_repaired || can_free_files) && !mutant!(RepairNotPersisted),
            declarations: lost.chain(found).collect(),
        }
    }
}

fn repair(
    value: StoredValue<'_>,
    view: &View,
    values: &ValueLog,
    network: &dyn Network,
    is_confirmed: bool,
) -> Result<(), NoCopy> {
    let id = value.id();
    let mut poll = Poll::of(network, Some(&id));
    if is_confirmed {
        poll.ignore_silent();
    }
    // This member may still have it in its cache, or its failed read may have been transient.
    let fetched = poll.value().or_else(|error| view.copy_of(&id).map_err(|_| error));
    network.report(
        &id,
        &format_args!("value file {} is damaged at byte {}", value.file, value.extent.offset),
        fetched.clone().map(drop),
    );
    if values.is_sync_due() {
        values.sync();
    }
    let reason = match fetched {
        Ok(bytes) => {
            return values.repair(value.file, value.reference(), &bytes).then_some(()).ok_or(NoCopy::NotNow);
        }
        Err(NoCopy::Compacted) => return Err(NoCopy::Compacted),
        Err(reason) => reason,
    };
    values.rebuild_if_possible(value);
    Err(reason)
}

fn batches(ids: Vec<ValueId>) -> impl Iterator<Item = Vec<KeyVersion>> {
    let mut ids = ids.into_iter();
    std::iter::from_fn(move || {
        let (mut batch, mut bytes) = (Vec::new(), 0);
        while bytes < DECLARATION_BYTES
            && let Some(id) = ids.next()
        {
            bytes += id.key.len() + VERSION_BYTES;
            batch.push(id.into());
        }
        (!batch.is_empty()).then_some(batch)
    })
}

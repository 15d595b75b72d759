//! A member's value files: their settings, the thread that deletes unused ones, and the end of a process whose value file fails.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use outrigger_shell::value_garbage::{Copies, Garbage, ValueSpace};
use outrigger_storage::snapshot_store::{StoreError, ValueLog, ValueOptions};
use outrigger_text::error_chain;

use super::end::{Ending, boundary};
use super::event::{At, Happening, Input};
use super::process::{Life, Process, Running};
use super::{MS, SECOND, Time, World};
use crate::coverage::Coverage;
use crate::disk::SimDisk;
use crate::random::Random;

const PURPOSE: u64 = 0x7a1e;
/// How many value files hold what is written between two snapshots. With many, their garbage triggers snapshots before the WAL does.
const FILES_PER_SNAPSHOT: [u64; 4] = [1, 2, 4, 16];
/// Files are padded to whole pages.
const MIN_FILE_BYTES: u64 = 4 << 10;
const CACHE_BYTES: [u64; 3] = [256, 4 << 10, 32 << 10];
/// Half of the clients' values have 16 bytes, and those of a restored cluster have 2.
const MAX_INLINE_BYTES: [usize; 4] = [0, 0, 16, 256];

/// What [`ValueOptions::fail`] unwinds with, where the sidecar would exit.
#[derive(Debug)]
pub(crate) struct ValueFailure {
    boundary: &'static str,
    pub(crate) text: String,
}

fn fail(error: &StoreError) -> ! {
    let boundary = if let StoreError::Io(failure) = error {
        match failure.operation {
            "read" => boundary::READING_VALUE,
            "sync" => boundary::SYNCING_VALUES,
            _ => boundary::WRITING_VALUES,
        }
    } else {
        boundary::DAMAGED_VALUE
    };
    resume_unwind(Box::new(ValueFailure { boundary, text: error_chain(error) }))
}

/// Runs code that may use value files. Any other panic passes through.
pub(super) fn catch_failure<T>(run: impl FnOnce() -> T) -> Result<T, ValueFailure> {
    catch_unwind(AssertUnwindSafe(run)).map_err(|payload| match payload.downcast() {
        Ok(failure) => *failure,
        Err(other) => resume_unwind(other),
    })
}

/// The state of a process's value thread.
#[derive(Debug)]
pub(super) struct Keeper {
    pub(super) pod: u8,
    pub(super) disk: SimDisk,
    pub(super) options: ValueOptions,
    pub(super) random: Random,
    garbage: Garbage,
    copies: Copies,
}

impl Keeper {
    /// Each process has its own settings, because members need not agree on them.
    pub(super) fn new(world: &World, process: &Process, snapshot_every_bytes: u64) -> Self {
        let At { pod, incarnation } = process.at;
        let mut random = Random::new(world.schedule.seed, PURPOSE ^ u64::from(incarnation) << 16);
        let files = random.pick(&FILES_PER_SNAPSHOT).copied().unwrap_or(1);
        let options = ValueOptions {
            file_bytes: (snapshot_every_bytes / files).max(MIN_FILE_BYTES),
            cache_bytes: random.pick(&CACHE_BYTES).copied().unwrap_or_default(),
            max_inline_bytes: random.pick(&MAX_INLINE_BYTES).copied().unwrap_or_default(),
            // With the small quota, snapshots are unpacked as they arrive, and little garbage may stay.
            quota_bytes: if (world.schedule.seed ^ u64::from(incarnation)).is_multiple_of(2) {
                u64::MAX
            } else {
                0
            },
            read_timeout: None,
            fail,
        };
        Self {
            pod,
            disk: process.disk.clone(),
            options,
            garbage: Garbage::new(options),
            copies: Copies::default(),
            random,
        }
    }

    /// Reads values for a check. That neither triggers a fault nor changes the disk.
    pub(super) fn inspect<T>(&self, read: impl FnOnce() -> T) -> T {
        self.disk.read_only(read)
    }

    /// Sometimes syncs, then deletes unused files and those that slow readers keep.
    pub(super) fn reclaim(&mut self, values: &ValueLog, coverage: &mut Coverage) -> Result<(), StoreError> {
        if self.random.chance(50) {
            values.sync();
        }
        coverage.add("value file deleted", values.reclaim()? as u64);
        let limit_bytes = if self.random.chance(50) { 0 } else { 2 * self.options.file_bytes };
        coverage.add("value file revoked", values.revoke_beyond(limit_bytes)? as u64);
        Ok(())
    }
}

impl World {
    /// Runs a step of a process, which ends if one of its value files fails.
    pub(super) fn unless_values_fail(&mut self, at: At, step: impl FnOnce(&mut Self) -> Ending) -> Ending {
        catch_failure(|| step(self)).unwrap_or_else(|failure| {
            self.tell(Some(at), || failure.text.clone(), 13);
            if failure.boundary == boundary::DAMAGED_VALUE && !self.had_value_damage(at.pod) {
                self.broken("a stored value can be read", format!("orders-{}: {}", at.pod, failure.text));
            }
            Ending::Crash(failure.boundary)
        })
    }

    /// Schedules the next periodic round.
    pub(super) fn keep_values_later(&mut self, at: At, running: &mut Running) {
        let delay = running.values.random.within(100 * MS, 2 * SECOND);
        self.after(delay, Happening::Process(at, Input::KeepValues { is_periodic: true }));
    }

    /// Schedules one more round, for a moment that the periodic ones seldom hit.
    pub(super) fn keep_values_within(&mut self, at: At, running: &mut Running, within: Time) {
        let delay = running.values.random.within(0, within);
        self.after(delay, Happening::Process(at, Input::KeepValues { is_periodic: false }));
    }

    /// One round of the value thread.
    pub(super) fn keep_values(&mut self, process: &mut Process, is_periodic: bool) -> Ending {
        let at = process.at;
        let Life::Member(running) = &mut process.life else { return Ending::GoesOn };
        if is_periodic {
            self.keep_values_later(at, running);
        }
        let Running { values: keeper, snapshots, view, shortage, is_snapshot_due, .. } = &mut **running;
        let values = snapshots.store().values();
        if keeper.reclaim(values, &mut self.coverage).is_err() {
            return Ending::Crash(boundary::DELETING_VALUES);
        }
        let (disk_bytes, live_bytes) = (values.stats().file_bytes, view.stored_bytes());
        if keeper.garbage.is_snapshot_due(ValueSpace { disk_bytes, live_bytes, is_disk_full: shortage.disk })
        {
            *is_snapshot_due = true;
            self.coverage.note("snapshot requested for garbage");
        }
        if keeper.copies.is_snapshot_due(values.unlisted_bytes(), keeper.options.file_bytes) {
            *is_snapshot_due = true;
        }
        if is_periodic {
            return self.scrub_and_heal(process);
        }
        Ending::GoesOn
    }
}

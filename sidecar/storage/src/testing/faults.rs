//! Calls that fail or hang, and their counters.

use std::io;
use std::path::Path;
use std::sync::{MutexGuard, PoisonError};
use std::time::Duration;

use super::content::eio;
use super::inodes::Number;
use super::{SimFs, State};

/// How the name of a value file starts.
pub const VALUE_FILE_PREFIX: &str = "values-";
/// A thread that waits for this long panics, so that a test fails instead of hanging.
const WAIT_TIMEOUT: Duration = Duration::from_secs(30);

/// The faults that are switched on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Faults {
    /// The number of changes that still succeed. All later ones fail until the process has ended.
    pub stop_at: Option<u64>,
    /// The most bytes that all files may take together.
    pub capacity: Option<usize>,
    /// Every allocation fails with this error.
    pub allocate: Option<io::ErrorKind>,
    /// Every sync of a file fails with this error.
    pub sync_data: Option<io::ErrorKind>,
    /// The next sync of a file or a directory fails.
    pub failing_sync: bool,
    /// The next read of any file but a value file fails, in this process or a later one.
    pub failing_read: bool,
    /// The next such call to a value file fails, in this process or a later one.
    pub failing_value_call: Option<ValueCall>,
    /// Reads of files that were opened under a name with this prefix block, and non-blocking ones fail.
    pub hung_reads: Option<&'static str>,
    /// Reads of value files fail as hung ones do after their timeout, for a caller without threads.
    pub value_reads_time_out: bool,
    /// `sync_all` blocks.
    pub hung_syncs: bool,
}

/// A call to a value file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "a variant says what its name says")]
pub enum ValueCall {
    Create,
    Write,
    Sync,
    Read,
    /// A member survives a failed deletion, so all later changes fail too.
    Delete,
}

impl ValueCall {
    /// All of them.
    pub const ALL: [Self; 5] = [Self::Create, Self::Write, Self::Sync, Self::Read, Self::Delete];
}

/// The number of calls, and of faults that took effect.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[allow(missing_docs, reason = "a counter is named after its call or fault")]
pub struct Counts {
    pub writes: u64,
    pub sync_data: u64,
    pub sync_all: u64,
    pub sync_dir: u64,
    /// Changes that [`Faults::stop_at`] refused.
    pub burnt: u64,
    pub failed_syncs: u64,
    pub failed_reads: u64,
    pub failed_value_calls: u64,
    /// Blocking reads that hit a range of [`SimFs::fail_reads`].
    pub unreadable: u64,
    /// Reads that [`Faults::value_reads_time_out`] failed.
    pub timed_out: u64,
    /// Calls that exceeded the capacity.
    pub full: u64,
    /// Those of them that wrote to a value file.
    pub full_for_values: u64,
}

impl Counts {
    /// Whether a counted fault has failed a call since `before`. Damage to a file does not count.
    pub fn has_failed_since(&self, before: &Self) -> bool {
        let sum = |of: &Self| of.burnt + of.failed_syncs + of.failed_reads + of.failed_value_calls + of.full;
        sum(self) > sum(before)
    }
}

impl SimFs {
    /// Changes the faults, and releases the calls that no longer hang.
    pub fn with_faults(&self, change: impl FnOnce(&mut Faults)) {
        change(&mut self.state().faults);
        self.changed.notify_all();
    }

    /// Replaces the faults, and resets [`SimFs::changes`].
    pub fn set_faults(&self, new: Faults) {
        self.state().changes = 0;
        self.with_faults(|faults| *faults = new);
    }

    /// Inspects the disk with its [`Faults`] suspended, so that they still hit a process later.
    pub fn undisturbed<T>(&self, inspect: impl FnOnce(&Self) -> T) -> T {
        let faults = std::mem::take(&mut self.state().faults);
        let result = inspect(self);
        self.state().faults = faults;
        result
    }

    /// As [`SimFs::undisturbed`], for code that may try to change the disk. Changes fail, and are not counted.
    pub fn read_only<T>(&self, inspect: impl FnOnce() -> T) -> T {
        self.state().is_read_only = true;
        let result = self.undisturbed(|_| inspect());
        self.state().is_read_only = false;
        result
    }

    /// Whether [`Faults::stop_at`] has failed a change of the current process.
    pub fn is_burnt(&self) -> bool {
        self.state().is_burnt
    }

    /// Whether a read of this file would block. A single-threaded caller must postpone the read while it does.
    pub fn is_hung(&self, path: &Path) -> bool {
        self.state().is_hung(path)
    }

    /// Waits until this many threads are blocked in hung calls.
    pub fn wait_until_blocked(&self, count: usize) {
        drop(self.wait_while(self.state(), "too few threads blocked", |state| state.blocked_threads < count));
    }

    /// Locks the disk for a call as soon as the call does not hang.
    pub(super) fn block_while(&self, hangs: impl Fn(&State) -> bool) -> MutexGuard<'_, State> {
        let mut state = self.state();
        if hangs(&state) {
            state.blocked_threads += 1;
            self.changed.notify_all();
            state = self.wait_while(state, "a hung call was not released", hangs);
            state.blocked_threads -= 1;
        }
        state
    }

    fn wait_while<'a>(
        &self,
        state: MutexGuard<'a, State>,
        failure: &str,
        condition: impl Fn(&State) -> bool,
    ) -> MutexGuard<'a, State> {
        let waited = self.changed.wait_timeout_while(state, WAIT_TIMEOUT, |state| condition(state));
        let (state, wait) = waited.unwrap_or_else(PoisonError::into_inner);
        assert!(!wait.timed_out(), "{failure} within {WAIT_TIMEOUT:?}");
        state
    }
}

impl State {
    pub(super) fn is_hung(&self, path: &Path) -> bool {
        self.faults.hung_reads.is_some_and(|prefix| has_prefix(path, prefix))
    }

    pub(super) fn check_change(&mut self) -> io::Result<()> {
        if self.is_read_only {
            return Err(io::ErrorKind::ReadOnlyFilesystem.into());
        }
        if self.faults.stop_at == Some(0) {
            self.counts.burnt += 1;
            self.is_burnt = true;
            return Err(io::Error::other("the power is gone"));
        }
        self.faults.stop_at = self.faults.stop_at.map(|left| left - 1);
        self.changes += 1;
        Ok(())
    }

    pub(super) fn check_sync(&mut self) -> io::Result<()> {
        fail_if(std::mem::take(&mut self.faults.failing_sync), &mut self.counts.failed_syncs)
    }

    pub(super) fn check_read(&mut self, path: &Path) -> io::Result<()> {
        if self.faults.value_reads_time_out && is_value_file(path) {
            self.counts.timed_out += 1;
            return Err(io::ErrorKind::TimedOut.into());
        }
        self.check_value_call(path, ValueCall::Read)?;
        let fails = self.faults.failing_read && !is_value_file(path);
        self.faults.failing_read &= !fails;
        fail_if(fails, &mut self.counts.failed_reads)
    }

    pub(super) fn check_value_call(&mut self, path: &Path, call: ValueCall) -> io::Result<()> {
        let failing = self.faults.failing_value_call.take_if(|next| *next == call && is_value_file(path));
        fail_if(failing.is_some(), &mut self.counts.failed_value_calls)
    }

    /// Fails unless the file can grow to `len` bytes.
    pub(super) fn check_room(&mut self, at: Number, len: usize) -> io::Result<()> {
        let growth = self.inodes.file(at).map_or(0, |file| len.saturating_sub(file.now.len()));
        if growth > 0 && self.faults.capacity.is_some_and(|most| self.inodes.used_bytes() + growth > most) {
            self.counts.full += 1;
            return Err(io::ErrorKind::StorageFull.into());
        }
        Ok(())
    }
}

fn fail_if(fails: bool, counter: &mut u64) -> io::Result<()> {
    *counter += u64::from(fails);
    if fails { Err(eio()) } else { Ok(()) }
}

pub(super) fn is_value_file(path: &Path) -> bool {
    has_prefix(path, VALUE_FILE_PREFIX)
}

fn has_prefix(path: &Path, prefix: &str) -> bool {
    path.file_name().and_then(|name| name.to_str()).is_some_and(|name| name.starts_with(prefix))
}

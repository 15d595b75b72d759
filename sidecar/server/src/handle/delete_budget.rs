//! Shares the memory that is left for tombstones among concurrent range deletes.

use std::sync::{Mutex, MutexGuard, PoisonError};

use outrigger_core::memory_pressure::MIN_DELETABLE_KEYS;

/// How many more keys may be deleted.
#[derive(Debug, Default)]
pub struct DeleteBudget(Mutex<Keys>);

#[derive(Debug, Default)]
struct Keys {
    /// `None` if every key can be deleted.
    deletable: Option<u64>,
    in_flight: u64,
}

/// The keys of a delete that has not been applied yet.
#[derive(Debug)]
pub struct Reservation<'a> {
    budget: &'a DeleteBudget,
    keys: u64,
}

impl DeleteBudget {
    fn keys(&self) -> MutexGuard<'_, Keys> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records the memory meter's result.
    pub fn measured(&self, deletable: Option<u64>) {
        self.keys().deletable = deletable;
    }

    /// Whether a delete must count its keys and reserve them.
    #[must_use]
    pub fn is_limited(&self) -> bool {
        self.keys().deletable.is_some()
    }

    /// Reserves memory for a delete of this many keys.
    ///
    /// # Errors
    /// The number of keys that would fit.
    pub fn reserve(&self, keys: u64) -> Result<Reservation<'_>, u64> {
        let mut state = self.keys();
        let most =
            state.deletable.unwrap_or(u64::MAX).saturating_sub(state.in_flight).max(MIN_DELETABLE_KEYS);
        if keys > most {
            return Err(most);
        }
        state.in_flight += keys;
        Ok(Reservation { budget: self, keys })
    }
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        let mut state = self.budget.keys();
        state.in_flight -= self.keys;
        // The tombstones count until the next measurement includes them.
        state.deletable = state.deletable.map(|keys| keys.saturating_sub(self.keys));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn concurrent_deletes_share_the_budget_and_small_ones_always_fit() {
        let budget = DeleteBudget::default();
        budget.measured(Some(50_000));
        let first = budget.reserve(30_000).unwrap();
        budget.measured(Some(50_000));
        assert_eq!(budget.reserve(30_000).unwrap_err(), 20_000);
        drop(first);
        assert_eq!(budget.reserve(30_000).unwrap_err(), 20_000);
        drop(budget.reserve(20_000).unwrap());
        assert_eq!(budget.reserve(MIN_DELETABLE_KEYS + 1).unwrap_err(), MIN_DELETABLE_KEYS);
        budget.measured(Some(50_000));
        assert!(budget.reserve(50_000).is_ok());
    }
}

//! The slots of streams, and how connections share them.
//!
//! A stream may last for ever, so one client could take all slots. Therefore a connection may have at most as many streams as slots
//! are free, as buffers are shared in switches (Choudhury and Hahne, Dynamic queue length thresholds, 1998): it gets half of the
//! slots while it is alone, and ten that want many get an eleventh each. An eighth of the slots is kept for connections with few
//! streams, because nobody gives a slot back for somebody else.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// One slot in this many is kept for connections with fewer than [`FEW`] streams.
const RESERVE_DIVISOR: usize = 8;
const FEW: usize = 4;

/// The slots of all connections.
#[derive(Debug)]
pub(super) struct Slots {
    limit: usize,
    taken: Mutex<Taken>,
}

#[derive(Debug, Default)]
struct Taken {
    all: usize,
    /// The number of each connection's streams; those without any are not listed.
    by_connection: HashMap<u64, usize>,
}

/// The slot of one stream, which is free again when this is dropped.
#[derive(Debug)]
pub(super) struct Slot {
    slots: Arc<Slots>,
    connection: u64,
}

impl Slots {
    pub(super) fn new(limit: usize) -> Arc<Self> {
        Arc::new(Self { limit, taken: Mutex::default() })
    }

    /// Takes a slot for another stream of the connection, if it may have one.
    pub(super) fn take(self: &Arc<Self>, connection: u64) -> Option<Slot> {
        let mut taken = self.taken();
        let free = self.limit - taken.all;
        let own = taken.by_connection.get(&connection).copied().unwrap_or_default();
        let share = free.saturating_sub(self.limit / RESERVE_DIVISOR).max(FEW);
        if free == 0 || own >= share {
            return None;
        }
        taken.all += 1;
        taken.by_connection.insert(connection, own + 1);
        Some(Slot { slots: Arc::clone(self), connection })
    }

    fn taken(&self) -> MutexGuard<'_, Taken> {
        // A panic leaves no change half done, so a poisoned lock can be used.
        self.taken.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut taken = self.slots.taken();
        taken.all -= 1;
        let left = taken.by_connection.remove(&self.connection).unwrap_or(1) - 1;
        if left > 0 {
            taken.by_connection.insert(self.connection, left);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn take(slots: &Arc<Slots>, connection: u64) -> Vec<Slot> {
        std::iter::from_fn(|| slots.take(connection)).collect()
    }

    #[test]
    fn whoever_takes_all_it_can_leaves_slots_to_others() {
        let slots = Slots::new(800);
        let first = take(&slots, 1);
        assert_eq!(first.len(), 350, "half of what is not kept");
        let others: Vec<Vec<Slot>> = (2..12).map(|connection| take(&slots, connection)).collect();
        assert!(others.is_sorted_by_key(|slots| std::cmp::Reverse(slots.len())));
        let late: Vec<Vec<Slot>> = (100..120).map(|connection| take(&slots, connection)).collect();
        assert!(late.iter().all(|slots| slots.len() == FEW));
    }

    #[test]
    fn no_more_slots_are_given_than_there_are_and_all_come_back() {
        let slots = Slots::new(800);
        let taken: Vec<Slot> = (0..1000).flat_map(|connection| take(&slots, connection)).collect();
        assert_eq!(taken.len(), 800);
        assert!(slots.take(5000).is_none());
        drop(taken);
        assert_eq!(take(&slots, 1).len(), 350);
    }
}

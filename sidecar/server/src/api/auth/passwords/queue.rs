//! The bounded queue for the hashing threads. Each source has its own lane, and the lanes take turns.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Passwords that wait in all lanes; more are rejected. The second half is only for the first password of a lane.
const QUEUE: usize = 2048;
/// Passwords that wait in one lane. Many clients can share an address, behind a proxy or NAT.
const LANE: usize = 256;
/// Passwords that wait in [`Source::Guessers`].
pub(super) const GUESSES: usize = 32;

/// Whose lane a password waits in.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Source {
    Address(Option<IpAddr>),
    /// All addresses that have recently sent many wrong passwords.
    Guessers,
    /// New passwords, which only an administrator can set.
    Administrators,
}

pub(super) struct Queue {
    pub(super) threads: Arc<Semaphore>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    lanes: HashMap<Source, Lane>,
    waiting: usize,
}

#[derive(Default)]
struct Lane {
    /// Held by the one password of the lane that waits for a thread. Both waits are first come, first served.
    front: Arc<tokio::sync::Mutex<()>>,
    waiting: usize,
}

/// A place in a lane, which is free again when this is dropped.
pub(super) struct Place {
    queue: Arc<Queue>,
    pub(super) source: Source,
    front: Arc<tokio::sync::Mutex<()>>,
}

impl Queue {
    pub(super) fn new(threads: usize) -> Arc<Self> {
        Arc::new(Self { threads: Arc::new(Semaphore::new(threads)), state: Mutex::default() })
    }

    /// `None` if the lane or the queue is full.
    pub(super) fn join(self: &Arc<Self>, source: Source) -> Option<Place> {
        let State { lanes, waiting } = &mut *self.state();
        let has_room = match lanes.get(&source) {
            None => *waiting < QUEUE,
            Some(lane) => {
                *waiting < QUEUE / 2 && lane.waiting < if source == Source::Guessers { GUESSES } else { LANE }
            }
        };
        if !has_room {
            return None;
        }
        let lane = lanes.entry(source).or_default();
        lane.waiting += 1;
        *waiting += 1;
        Some(Place { queue: Arc::clone(self), source, front: Arc::clone(&lane.front) })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Place {
    /// Waits for a thread; `None` if `is_due` says no at the front of the lane.
    pub(super) async fn thread(self, is_due: impl FnOnce() -> bool) -> Option<OwnedSemaphorePermit> {
        let _front = self.front.lock().await;
        if !is_due() {
            return None;
        }
        Arc::clone(&self.queue.threads).acquire_owned().await.ok()
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let State { lanes, waiting } = &mut *self.queue.state();
        *waiting -= 1;
        match lanes.get_mut(&self.source) {
            Some(lane) if lane.waiting > 1 => lane.waiting -= 1,
            _ => drop(lanes.remove(&self.source)),
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;

    use super::*;

    fn address(number: u32) -> Source {
        Source::Address(Some(number.to_be_bytes().into()))
    }

    #[tokio::test]
    async fn addresses_take_turns() {
        let (queue, order) = (Queue::new(0), Mutex::new(Vec::new()));
        let served = join_all([1, 1, 1, 2, 2, 3].map(async |number| {
            let _thread = queue.join(address(number)).unwrap().thread(|| true).await;
            order.lock().unwrap().push(number);
            tokio::task::yield_now().await;
        }));
        futures::future::join(served, async { queue.threads.add_permits(1) }).await;
        assert_eq!(*order.lock().unwrap(), [1, 2, 3, 1, 2, 1]);
    }

    #[test]
    fn a_few_addresses_cannot_fill_the_queue() {
        let queue = Queue::new(1);
        let fill = |number| std::iter::from_fn(|| queue.join(address(number))).collect::<Vec<_>>();
        let places: Vec<Vec<Place>> = (0..5000).map(fill).collect();
        assert_eq!(places.iter().map(Vec::len).take(6).collect::<Vec<_>>(), [LANE, LANE, LANE, LANE, 1, 1]);
        assert_eq!(places.into_iter().flatten().count(), QUEUE);
        assert!(queue.state().lanes.is_empty());
    }
}

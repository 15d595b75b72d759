//! Large values on their way to clients, in bounded memory.
//!
//! A client may stop reading in the middle of a value. Values are therefore held whole only up to a limit, each once for all its readers.
//! Beyond the limit, a response reads its value from the file part by part, and holds none of it while it waits.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};

use bytes::Bytes;
use outrigger_core::mvcc::{Pair, ValueReader};
use outrigger_core::values::{Access, Unreadable};

/// The stored values that responses hold whole.
#[derive(Debug)]
pub(in crate::api::etcd) struct HeldValues {
    limit_bytes: usize,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    bytes: usize,
    /// By [`ValueReader::id`].
    values: HashMap<usize, Weak<Held>>,
}

/// A value that counts toward the limit. The first response that needs it reads it.
#[derive(Debug)]
pub(in crate::api::etcd) struct Held {
    reader: ValueReader,
    bytes: OnceLock<Bytes>,
    owner: Arc<HeldValues>,
}

impl Drop for Held {
    fn drop(&mut self) {
        let (mut state, id) = (self.owner.state(), self.reader.id());
        state.bytes -= self.reader.remaining();
        // Another response may have replaced the entry already.
        if state.values.get(&id).is_some_and(|held| held.strong_count() == 0) {
            state.values.remove(&id);
        }
    }
}

/// Keeps a value counted for as long as a slice of it exists.
struct Loaded(Arc<Held>);

impl AsRef<[u8]> for Loaded {
    fn as_ref(&self) -> &[u8] {
        self.0.bytes.get().map_or(&[], |bytes| bytes)
    }
}

impl HeldValues {
    pub(in crate::api::etcd) fn new(limit_bytes: usize) -> Arc<Self> {
        Arc::new(Self { limit_bytes, state: Mutex::default() })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The pair's value, not read yet.
    pub(in crate::api::etcd) fn open(self: &Arc<Self>, pair: &Pair<'_>) -> Unsent {
        let Some(reader) = pair.reader() else { return Unsent::Bytes(pair.shared_value()) };
        let (mut state, id) = (self.state(), reader.id());
        if let Some(held) = state.values.get(&id).and_then(Weak::upgrade) {
            return Unsent::Whole(held);
        }
        if state.bytes + reader.remaining() > self.limit_bytes {
            return Unsent::Parts(reader);
        }
        state.bytes += reader.remaining();
        let held = Arc::new(Held { reader, bytes: OnceLock::new(), owner: Arc::clone(self) });
        state.values.insert(id, Arc::downgrade(&held));
        Unsent::Whole(held)
    }
}

/// Bytes of a response that were not sent yet.
#[derive(Debug)]
pub(in crate::api::etcd) enum Unsent {
    Bytes(Bytes),
    /// A stored value that will be read at once.
    Whole(Arc<Held>),
    /// A stored value that is read as it is sent.
    Parts(ValueReader),
}

impl Unsent {
    pub(in crate::api::etcd) fn remaining(&self) -> usize {
        match self {
            Self::Bytes(bytes) => bytes.len(),
            Self::Whole(held) => held.reader.remaining(),
            Self::Parts(reader) => reader.remaining(),
        }
    }

    /// The next `max_bytes` at most; `None` if `access` does not allow the read.
    pub(in crate::api::etcd) fn take(
        &mut self,
        max_bytes: usize,
        access: Access,
    ) -> Result<Option<Bytes>, Unreadable> {
        match self {
            Self::Bytes(bytes) => Ok(Some(bytes.split_to(max_bytes.min(bytes.len())))),
            Self::Parts(reader) => reader.next_part(max_bytes, access),
            Self::Whole(held) => {
                // Not `get_or_init`: the consensus thread would wait for another thread's read.
                if held.bytes.get().is_none() {
                    let Some(bytes) = held.reader.whole(access)? else { return Ok(None) };
                    drop(held.bytes.set(bytes));
                }
                *self = Self::Bytes(Bytes::from_owner(Loaded(Arc::clone(held))));
                self.take(max_bytes, access)
            }
        }
    }

    /// All that is left if that takes no further memory, and otherwise a part of `part_bytes`. May block.
    pub(in crate::api::etcd) fn take_chunk(&mut self, part_bytes: usize) -> Result<Bytes, Unreadable> {
        let max_bytes = if matches!(self, Self::Parts(_)) { part_bytes } else { usize::MAX };
        self.take(max_bytes, Access::Blocking).map(Option::unwrap_or_default)
    }
}

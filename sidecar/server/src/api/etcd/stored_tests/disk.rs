//! A value file that counts what is read from it, and on which thread.

use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use outrigger_core::level::Level;
use outrigger_core::mvcc::{KeySpace, View};
use outrigger_core::state_machine::StateMachine as _;
use outrigger_core::values::{
    Access, CacheSlot, Extent, NoCopy, Place, Progress, ValueFile, ValueRef, ValueSource, ValueStore, Values,
};

#[derive(Debug, Default)]
pub(super) struct Disk {
    contents: Mutex<Vec<u8>>,
    /// Every read would block.
    pub(super) is_cold: AtomicBool,
    pub(super) reads: AtomicUsize,
    pub(super) read_bytes: AtomicUsize,
    /// Reads that would have filled the cache.
    pub(super) cached_reads: AtomicUsize,
    pub(super) blocking_reads: AtomicUsize,
    /// Blocking reads outside tokio's blocking pool: on the test's runtime or on the watch thread.
    pub(super) misplaced_reads: AtomicUsize,
    /// The bytes that were read and are still in memory.
    pub(super) held_bytes: Arc<AtomicUsize>,
}

struct Counted(Vec<u8>, Arc<AtomicUsize>);

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.1.fetch_sub(self.0.len(), SeqCst);
    }
}

impl Disk {
    /// An empty keyspace that stores its values here.
    pub(super) fn keyspace(self: &Arc<Self>) -> KeySpace {
        let file = Arc::new(ValueFile { id: 1, source: self.clone() });
        let values = Values { store: Some(Arc::new(Store(self.clone(), file))), ..Values::default() };
        let empty = View::default();
        let mut chunks = KeySpace::snapshot_chunks(&empty).map(Ok);
        KeySpace::restore_with(&mut chunks, Level::OLDEST, values).unwrap()
    }

    fn get(&self, offset: u32, len: u32, access: Access) -> Option<Bytes> {
        if access == Access::Blocking {
            self.blocking_reads.fetch_add(1, SeqCst);
            let is_in_pool = std::thread::current().name().is_some_and(|name| name.starts_with("tokio-"));
            self.misplaced_reads.fetch_add((!is_in_pool).into(), SeqCst);
        } else if self.is_cold.load(SeqCst) {
            return None;
        }
        let bytes = self.contents.lock().unwrap()[offset as usize..][..len as usize].to_vec();
        self.reads.fetch_add(1, SeqCst);
        self.read_bytes.fetch_add(bytes.len(), SeqCst);
        self.held_bytes.fetch_add(bytes.len(), SeqCst);
        Some(Bytes::from_owner(Counted(bytes, self.held_bytes.clone())))
    }
}

impl ValueSource for Disk {
    fn read(&self, value: ValueRef<'_>, _: &mut CacheSlot) -> Result<Bytes, NoCopy> {
        self.cached_reads.fetch_add(1, SeqCst);
        self.read_once(value)
    }

    fn read_local(&self, extent: Extent) -> Result<Bytes, NoCopy> {
        Ok(self.get(extent.offset, extent.len, Access::Blocking).unwrap())
    }

    fn try_read(&self, extent: Extent, _: &mut CacheSlot) -> Option<Bytes> {
        self.get(extent.offset, extent.len, Access::NonBlocking)
    }

    fn read_part(
        &self,
        value: ValueRef<'_>,
        progress: &mut Progress,
        len: u32,
        access: Access,
    ) -> Result<Option<Bytes>, NoCopy> {
        Ok(self.get(value.extent.offset + progress.bytes, len, access).inspect(|_| progress.bytes += len))
    }
}

#[derive(Debug)]
struct Store(Arc<Disk>, Arc<ValueFile>);

impl ValueStore for Store {
    fn max_inline_bytes(&self) -> usize {
        64
    }

    fn append(&self, value: &[u8]) -> Option<Place> {
        let mut contents = self.0.contents.lock().unwrap();
        contents.extend_from_slice(value);
        Some(Place::new(self.1.clone(), (contents.len() - value.len()) as u32))
    }
}

//! Measures the memory of a member that has a limit; `outrigger_core::memory_pressure` decides what follows.

use std::io;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use outrigger_core::memory_pressure::{Limit, Pressure, Usage};
use outrigger_core::mvcc::{KeyRange, Range};
use outrigger_settings::memory::keyspace_for_limit;

use crate::handle::publication::{Publication, Summary};
use crate::memory::{Budget, Cgroup, UsageFile};
use crate::runtime::space::Space;

/// The time between measurements of a large keyspace. A fast writer adds a few MiB in it.
const INTERVAL: Duration = Duration::from_millis(25);
/// The time between looks at a keyspace that is small or not written to.
const IDLE_INTERVAL: Duration = Duration::from_millis(100);
/// How often the length of the keys is summed while the keyspace changes but keeps its size.
const KEYS_INTERVAL: Duration = Duration::from_secs(60);
/// The process with its Raft log cache, without data, clients and the value cache.
const PROCESS_BYTES: u64 = 24 << 20;

/// A member's [`Space`]. With a memory limit, a thread keeps its memory pressure current until it is dropped.
///
/// # Errors
/// When the system cannot start a thread.
pub fn measured_space(
    quota_bytes: u64,
    memory: &Budget,
    published: &Arc<Publication>,
) -> io::Result<Arc<Space>> {
    let space = Space::new(quota_bytes);
    let Some(bytes) = memory.limit_bytes else { return Ok(Arc::new(space)) };
    let idle_bytes = PROCESS_BYTES + memory.value_cache_bytes as u64;
    let limit = Limit { bytes, idle_bytes, promised_bytes: keyspace_for_limit(bytes) };
    let space = Arc::new(space.with_memory_limit(limit));
    let file = UsageFile::for_limit(bytes, Cgroup::own().as_ref());
    if let Err(error) = file.read() {
        tracing::warn!(%error, "memory use cannot be measured, so the keyspace may outgrow the memory limit");
        return Ok(space);
    }
    let meter = Meter { limit, file, keys: None, overestimate_bytes: 0 };
    let (weak, published) = (Arc::downgrade(&space), Arc::downgrade(published));
    std::thread::Builder::new().name("memory".to_string()).spawn(move || meter.run(&weak, &published))?;
    Ok(space)
}

struct Meter {
    limit: Limit,
    file: UsageFile,
    keys: Option<KeyLengths>,
    overestimate_bytes: u64,
}

/// The total length of the live keys, and when it was summed.
#[derive(Clone, Copy)]
struct KeyLengths {
    bytes: u64,
    of: Summary,
    at: Instant,
}

impl Meter {
    fn run(mut self, space: &Weak<Space>, published: &Weak<Publication>) {
        let (mut interval, mut last) = (INTERVAL, Summary::default());
        loop {
            std::thread::sleep(interval);
            let (Some(space), Some(published)) = (space.upgrade(), published.upgrade()) else { return };
            let Some(summary) = published.summary() else { continue };
            let is_large = self.limit.is_large(summary.memory_bytes);
            interval = if is_large && summary != last { INTERVAL } else { IDLE_INTERVAL };
            last = summary;
            // A read fails while the process has no free file descriptor. The last pressure then stays.
            let usage = if is_large { self.measure(&published, summary) } else { Ok(Usage::default()) };
            if let Ok(usage) = usage {
                self.overestimate_bytes = usage.overestimate();
                published.deletes().measured(self.limit.deletable_keys(usage));
                self.report(usage, &space);
            }
        }
    }

    fn measure(&mut self, published: &Publication, summary: Summary) -> io::Result<Usage> {
        let key_bytes = self.key_bytes(published, summary);
        let application_bytes = published.app_log().borrow().total_bytes();
        Ok(Usage {
            measured_bytes: self.file.read()?,
            keyspace_bytes: summary.memory_bytes,
            application_bytes,
            keys: summary.keys as u64,
            key_bytes,
            overestimate_bytes: self.overestimate_bytes,
            leased_keys: summary.leased_keys as u64,
        })
    }

    /// Summing visits every key, so the result is reused until the keyspace has changed by 2 % of the limit.
    fn key_bytes(&mut self, published: &Publication, now: Summary) -> u64 {
        let is_stale = self.keys.is_none_or(|keys| {
            keys.of.memory_bytes.abs_diff(now.memory_bytes) > self.limit.bytes / 50
                || now.keys < keys.of.keys / 16 * 15
                || (keys.of.revision != now.revision && keys.at.elapsed() > KEYS_INTERVAL)
        });
        // Far below the promised size the sum decides nothing.
        if is_stale
            && now.memory_bytes > self.limit.promised_bytes / 2
            && let Some(view) = published.try_view()
        {
            let all = KeyRange { key: Bytes::from_static(&[0]), end: Bytes::from_static(&[0]) };
            if let Ok(keys) = view.kv.lookup(Range { range: all, keys_only: true, ..Range::default() }) {
                let mut bytes = 0;
                keys.select().unwrap_or_default().each_len(|len| bytes += len as u64);
                self.keys = Some(KeyLengths { bytes, of: now, at: Instant::now() });
            }
        }
        self.keys.map_or(0, |keys| keys.bytes)
    }

    fn report(&self, usage: Usage, space: &Space) {
        let last = space.shortage().memory;
        let pressure = self.limit.pressure(usage, last);
        space.memory_measured(pressure);
        if pressure.is_full() && !last.is_full() {
            tracing::warn!(
                used_mib = usage.measured_bytes >> 20,
                keyspace_mib = usage.keyspace_bytes >> 20,
                limit_mib = self.limit.bytes >> 20,
                "memory is low, so writes that grow the keyspace are refused; raise the memory limit, or delete keys in batches and compact"
            );
        } else if last.is_full() && !pressure.is_full() {
            tracing::info!("there is enough memory for writes again");
        }
        if pressure > Pressure::NONE {
            return_freed_memory();
        }
    }
}

/// mimalloc returns freed pages after a second, but only from within a later call, which a member that refuses writes may not make.
/// The exit of a thread is such a call (`_mi_theap_collect_abandon`), and needs no `unsafe`, unlike `mi_collect`.
fn return_freed_memory() {
    // The next measurement tries again.
    drop(std::thread::Builder::new().spawn(|| drop(std::hint::black_box(Box::new(0_u8)))));
}

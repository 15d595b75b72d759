//! Keeps the pages of the tables that are not in use in an unnamed file. The kernel caches it while there is memory to spare.

use std::collections::HashMap;
use std::fs::File;
use std::io::{self, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use outrigger_files::{Extent, Swap, use_swap};
use parking_lot::Mutex;

struct FileSwap {
    file: File,
    slots: Mutex<Slots>,
}

/// A slot's size is a power of two.
#[derive(Default)]
struct Slots {
    end: u64,
    /// The offsets of the unused ones, by their size.
    free: HashMap<usize, Vec<u64>>,
}

/// Gives the process a swap on this directory's volume, unless it has one.
pub fn swap_within(directory: &Path) {
    use_swap(|| {
        Some(Box::new(FileSwap { file: tempfile::tempfile_in(directory).ok()?, slots: Mutex::default() }))
    });
}

impl Swap for FileSwap {
    fn write(&self, bytes: &[u8]) -> Option<Extent> {
        let (size, mut slots) = (bytes.len().next_power_of_two(), self.slots.lock());
        let offset = slots.free.get_mut(&size).and_then(Vec::pop).unwrap_or(slots.end);
        slots.end = slots.end.max(offset + size as u64);
        drop(slots);
        let extent = Extent { offset, length: bytes.len() };
        self.file.write_all_at(bytes, offset).inspect_err(|_| self.free(extent)).ok().map(|()| extent)
    }

    fn read(&self, Extent { offset, length }: Extent) -> Vec<u8> {
        let mut bytes = vec![0; length];
        if let Err(error) = self.file.read_exact_at(&mut bytes, offset) {
            drop(writeln!(io::stderr(), "a temporary file cannot be read ({error}): check the node's disk"));
            std::process::abort();
        }
        bytes
    }

    fn free(&self, Extent { offset, length }: Extent) {
        self.slots.lock().free.entry(length.next_power_of_two()).or_default().push(offset);
    }
}

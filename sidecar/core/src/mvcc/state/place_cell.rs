//! The changeable place of a row's value, in 16 bytes.
//!
//! Every row has one, so each byte counts. A `std::sync::Mutex<Option<Place>>` would take 24: its lock takes 5 bytes, and alignment pads
//! that to 8. Here the lock takes one byte, and the place is stored without alignment.

use std::sync::Arc;

use parking_lot::Mutex;

use crate::values::{CacheSlot, Place, ValueFile};

/// Rust allows no reference to a field of this struct, so the fields are moved out and back.
#[derive(Default)]
#[repr(C, packed)]
struct Packed {
    file: Option<Arc<ValueFile>>,
    offset: u32,
    /// Three bytes number 16 million slots. A higher slot would only miss the cache, which checks what a slot holds.
    slot: [u8; 3],
}

impl Packed {
    fn of(place: Option<Place>) -> Self {
        place.map_or_else(Self::default, |Place { file, offset, slot }| {
            let [slot @ .., _] = slot.0.to_le_bytes();
            Self { file: Some(file), offset, slot }
        })
    }

    fn unpack(self) -> Option<Place> {
        let Self { file, offset, slot: [low, middle, high] } = self;
        Some(Place { file: file?, offset, slot: CacheSlot(u32::from_le_bytes([low, middle, high, 0])) })
    }
}

/// See the module. It holds `None` for a value that is in memory.
pub(super) struct PlaceCell(Mutex<Packed>);

const _: () = assert!(size_of::<PlaceCell>() <= 16);

impl PlaceCell {
    pub(super) fn new(place: Option<Place>) -> Self {
        Self(Mutex::new(Packed::of(place)))
    }

    /// Calls `with` on the place, while no other thread can read or change it.
    pub(super) fn with<T>(&self, with: impl FnOnce(&mut Option<Place>) -> T) -> T {
        let mut packed = self.0.lock();
        let mut place = std::mem::take(&mut *packed).unpack();
        let result = with(&mut place);
        *packed = Packed::of(place);
        result
    }
}

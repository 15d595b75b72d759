//! The storage crate's simulated disk, with power cuts drawn from the seed.

use outrigger_storage::testing::Fate;
pub use outrigger_storage::testing::{Counts, Damage, SECTOR, SimFs as SimDisk, VALUE_FILE_PREFIX};

use crate::random::Random;

/// Cuts the power, which may keep all, none or a part of what is not synced.
pub fn lose_power(disk: &SimDisk, random: &mut Random) {
    let per_mille = match random.below(4) {
        0 => 0,
        1 => 1_000,
        _ => 500,
    };
    let names = match random.below(4) {
        0 => 0,
        1 => disk.unsynced_names(),
        _ => random.below(disk.unsynced_names() + 1),
    };
    // A disk that emulates 512-byte sectors on 4 KiB blocks reads a block before it writes a part of it. A power cut in
    // between may leave the whole block empty, durable sectors included.
    let is_emulated = random.chance(300);
    disk.cut_power(names, || match () {
        () if random.chance(per_mille) => Fate::Written,
        () if is_emulated && random.chance(500) => Fate::BlockEmptied,
        () => Fate::Lost,
    });
}

//! Which value files are rewritten before a snapshot, so that they can be deleted after it.

use super::ValueOptions;

/// Small files are merged once there are more than this. Each restart leaves up to two.
const MAX_SMALL_FILES: usize = 16;
/// About the most values that one snapshot moves, which bounds the memory to list them.
const MAX_MOVED_VALUES: u64 = 1 << 19;

/// A value file, and what a snapshot needs of it.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Usage {
    pub(super) id: u64,
    pub(super) len: u64,
    /// Values are still appended to it.
    pub(super) is_open: bool,
    /// A read of it has failed.
    pub(super) is_damaged: bool,
    pub(super) live_values: u64,
    pub(super) live_bytes: u64,
}

/// The files to empty, cheapest first.
///
/// These are the files with more than their share of the allowed garbage.
/// Damaged files are emptied too, which finds and repairs their other damage.
pub(super) fn choose(mut files: Vec<Usage>, options: &ValueOptions) -> Vec<u64> {
    let file_bytes = options.file_bytes;
    // With fewer bytes, the rounding of the allowed garbage would decide.
    let live_bytes = files.iter().map(|file| file.live_bytes).sum::<u64>().next_multiple_of(16).max(16);
    let allowed_bytes = u128::from(options.allowed_garbage_bytes(live_bytes));
    let is_sparse = |file: &Usage| {
        u128::from(file.len.saturating_sub(file.live_bytes)) * u128::from(live_bytes)
            > u128::from(file.live_bytes) * allowed_bytes
    };
    let is_small = |file: &Usage| !file.is_open && file.live_bytes > 0 && file.len < file_bytes / 8;
    let merges = files.iter().filter(|file| is_small(file)).count() > MAX_SMALL_FILES;
    files.retain(|file| {
        // An open file also has values that are newer than the snapshot.
        let is_worthwhile = !file.is_open || file.len.saturating_sub(file.live_bytes) > file_bytes / 4;
        file.is_damaged || (is_worthwhile && is_sparse(file)) || (merges && is_small(file))
    });
    files.sort_by_key(|file| file.live_bytes);
    let mut bytes = 0;
    files.retain(|file| {
        let has_room = file.is_damaged || bytes < options.max_moved_bytes();
        bytes += file.live_bytes;
        has_room
    });
    let mut values = 0;
    let fits = |file: &&Usage| {
        let has_room = values < MAX_MOVED_VALUES;
        values += file.live_values;
        has_room
    };
    files.iter().take_while(fits).map(|file| file.id).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn choose(files: Vec<Usage>, file_bytes: u64) -> Vec<u64> {
        super::choose(files, &ValueOptions { file_bytes, ..ValueOptions::default() })
    }

    #[test]
    fn files_with_any_spread_of_garbage_end_near_the_quota_in_bounded_steps() {
        let options = ValueOptions { file_bytes: 1000, quota_bytes: 128_000, ..ValueOptions::default() };
        for live_bytes in [300, 670, 800, 900, 945] {
            let mut files: Vec<_> =
                (0..128_000 / live_bytes).map(|id| closed(id, 1000, live_bytes)).collect();
            while let victims @ [_, ..] = &super::choose(files.clone(), &options)[..] {
                assert!(victims.len() as u64 * live_bytes < 5000, "{victims:?}");
                victims.iter().for_each(|id| files[*id as usize].len = live_bytes);
            }
            let bytes: u64 = files.iter().map(|file| file.len).sum();
            assert!(bytes <= 136_000, "{bytes} bytes with {live_bytes} in each file");
            assert!(bytes + options.allowed_reader_bytes(bytes) <= 144_000);
        }
    }

    fn closed(id: u64, len: u64, live_bytes: u64) -> Usage {
        Usage { id, len, live_values: 1, live_bytes, ..Usage::default() }
    }

    #[test]
    fn files_below_two_thirds_are_emptied_cheapest_first() {
        let files = vec![closed(1, 900, 599), closed(2, 900, 600), closed(3, 900, 0), closed(4, 900, 10)];
        assert_eq!(choose(files, 900), [3, 4, 1]);
    }

    #[test]
    fn an_open_file_is_emptied_only_for_a_quarter_of_a_file() {
        let open = |len| vec![Usage { is_open: true, ..closed(1, len, 10) }];
        assert_eq!((choose(open(260), 1000), choose(open(261), 1000)), (vec![], vec![1]));
    }

    #[test]
    fn many_small_files_are_merged() {
        let small = |count| (0..count).map(|id| closed(id, 100, 100)).collect();
        assert_eq!((choose(small(16), 1000).len(), choose(small(17), 1000).len()), (0, 17));
    }

    #[test]
    fn one_snapshot_moves_a_bounded_number_of_values() {
        let files = (0..9).map(|id| Usage { live_values: MAX_MOVED_VALUES / 2, ..closed(id, 900, id) });
        assert_eq!(choose(files.collect(), 900), [0, 1]);
    }
}

//! Which value files are rewritten before a snapshot, so that they can be deleted after it.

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
/// These are the files that are less than two thirds live, so the files take at most 1.5 × their live bytes, and freeing a byte rewrites at most two.
/// Damaged files are emptied too, which finds and repairs their other damage.
pub(super) fn choose(mut files: Vec<Usage>, file_bytes: u64) -> Vec<u64> {
    let is_small = |file: &Usage| !file.is_open && file.live_bytes > 0 && file.len < file_bytes / 8;
    let merges = files.iter().filter(|file| is_small(file)).count() > MAX_SMALL_FILES;
    files.retain(|file| {
        // An open file also has values that are newer than the snapshot.
        let is_worthwhile = !file.is_open || file.len.saturating_sub(file.live_bytes) > file_bytes / 4;
        file.is_damaged || (is_worthwhile && file.live_bytes * 3 < file.len * 2) || (merges && is_small(file))
    });
    files.sort_by_key(|file| file.live_bytes);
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

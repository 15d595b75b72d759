//! Which backups of a schedule may go.

use crate::Stored;
use crate::name;

/// How many are kept: the newest ones, and all that are young enough.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Keep {
    /// So many of the newest; the newest one always stays.
    pub last: usize,
    /// All that are younger than so many days.
    pub days: u32,
    /// All that were taken at or after this time, in seconds since 1970. With it, a burst of files cannot push out older ones.
    pub since: Option<i64>,
}

const DAY_SECONDS: i64 = 86_400;

/// The keys to delete among `files`, the oldest first.
///
/// Only files directly in `folder` count, and only those that [`name::file`] named. Their age is what the store says: `written` was written a
/// moment ago, so no other clock is needed. What the store calls later than that was written under a wrong clock, this time or then: it stays, and does not count.
#[must_use]
pub fn surplus<'a>(files: &'a [Stored], folder: &str, written: &str, keep: Keep) -> Vec<&'a str> {
    surplus_across(files, &[folder.to_owned()], written, keep)
}

/// As [`surplus`], with the files of all `folders` counted together.
#[must_use]
pub fn surplus_across<'a>(
    files: &'a [Stored],
    folders: &[String],
    written: &str,
    keep: Keep,
) -> Vec<&'a str> {
    let is_ours = |key: &str| {
        let parent = key.rsplit_once('/').map(|(parent, _)| parent);
        folders.iter().any(|folder| Some(folder.as_str()) == parent) && name::taken(key).is_some()
    };
    let Some(now) = files.iter().find(|file| file.key == written).map(|file| file.modified) else {
        return Vec::new();
    };
    let mut ours: Vec<&Stored> =
        files.iter().filter(|file| is_ours(&file.key) && file.modified <= now).collect();
    ours.sort_unstable_by_key(|file| (file.key == written, file.modified, &file.key));
    let oldest = now.saturating_sub(i64::from(keep.days).saturating_mul(DAY_SECONDS));
    ours.truncate(ours.len().saturating_sub(keep.last.max(1)));
    ours.retain(|file| keep.days == 0 || file.modified < oldest);
    ours.retain(|file| keep.since.is_none() || name::taken(&file.key) < keep.since);
    ours.into_iter().map(|file| file.key.as_str()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const FOLDER: &str = "p/shop/orders/01/scheduled";

    fn file(day: i64, key: &str) -> Stored {
        Stored { key: format!("{FOLDER}/{key}"), bytes: 1, modified: day * DAY_SECONDS }
    }

    fn ours(day: i64) -> Stored {
        file(day, &name::file(day * DAY_SECONDS, "x", "y").unwrap())
    }

    #[test]
    fn the_newest_and_the_young_ones_stay() {
        let table = [
            // Keep the last, keep days; the days of the files; those that go.
            ((2, 0), vec![1, 2, 3, 4], vec![1, 2]),
            ((0, 0), vec![1, 2, 3], vec![1, 2]),
            ((1, 0), vec![3, 1, 2], vec![1, 2]),
            ((9, 0), vec![1, 2], vec![]),
            ((0, 2), vec![1, 2, 3, 4], vec![1]),
            ((3, 1), vec![1, 2, 3, 4], vec![1]),
            ((1, 3), vec![1, 2, 3, 9], vec![1, 2, 3]),
            ((1, u32::MAX), vec![1, 2, 3], vec![]),
            ((1, 0), vec![], vec![]),
        ];
        for ((last, days), files, expected) in table {
            let files: Vec<Stored> = files.into_iter().map(ours).collect();
            let expected: Vec<String> = expected.into_iter().map(|day| ours(day).key).collect();
            let written = files.iter().max_by_key(|file| file.modified).map_or("", |file| &file.key);
            assert_eq!(
                surplus(&files, FOLDER, written, Keep { last, days, since: None }),
                expected,
                "{last} {days}"
            );
        }
    }

    #[test]
    fn the_file_that_was_just_written_stays_whatever_the_clocks_say() {
        // The clock was ahead on the days 8 and 9, or is behind now: nobody can tell.
        let files: Vec<Stored> = [1, 2, 3, 8, 9].into_iter().map(ours).collect();
        for (last, days, expected) in [(1, 0, vec![1, 2]), (2, 0, vec![1]), (1, 1, vec![1])] {
            let expected: Vec<String> = expected.into_iter().map(|day| ours(day).key).collect();
            assert_eq!(
                surplus(&files, FOLDER, &ours(3).key, Keep { last, days, since: None }),
                expected,
                "{last} {days}"
            );
        }
        assert!(surplus(&files, FOLDER, "not listed", Keep { last: 1, ..Keep::default() }).is_empty());
    }

    #[test]
    fn what_is_not_of_this_schedule_stays_and_does_not_count() {
        let requested = Stored { key: ours(1).key.replace("scheduled", "requested"), ..ours(1) };
        let other = Stored { key: ours(1).key.replace("/01/", "/02/"), ..ours(1) };
        let deeper = Stored { key: ours(1).key.replace("scheduled/", "scheduled/old/"), ..ours(1) };
        let neighbour = Stored { key: ours(1).key.replace("scheduled/", "scheduled-2/"), ..ours(1) };
        let files =
            [file(1, "notes.txt"), file(9, "copy.db"), requested, other, deeper, neighbour, ours(2), ours(3)];
        assert_eq!(surplus(&files, FOLDER, &ours(3).key, Keep { last: 1, ..Keep::default() }), [ours(2).key]);
    }

    #[test]
    fn two_of_one_second_are_told_apart_by_their_names() {
        let files = [file(1, "20260101T000000Z-x-b.db"), file(1, "20260101T000000Z-x-a.db")];
        let [b, a] = &files;
        assert_eq!(surplus(&files, FOLDER, &b.key, Keep { last: 1, ..Keep::default() }), [a.key.as_str()]);
        assert_eq!(surplus(&files, FOLDER, &a.key, Keep { last: 1, ..Keep::default() }), [b.key.as_str()]);
    }

    #[test]
    fn a_burst_of_files_does_not_push_out_those_of_the_last_days() {
        let mut files: Vec<Stored> = [1, 2, 3].into_iter().map(ours).collect();
        files.extend((0..5).map(|n| file(4, &name::file(4 * DAY_SECONDS + n, "x", "y").unwrap())));
        let keep = Keep { last: 3, days: 0, since: Some(2 * DAY_SECONDS) };
        assert_eq!(surplus(&files, FOLDER, &files[7].key, keep), [ours(1).key]);
    }
}

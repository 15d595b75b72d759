//! Which files no promised point needs.
//!
//! Log indexes order the files. A file counts as old only if both its name and the store say so.
//!
//! A take-over may be a mistake, and a replaced cluster may return from its volumes. So the files of another cluster ID never leave by a count alone, but only once
//! that ID has stored nothing for the whole retention period.

use crate::archive::{Base, Point};
use crate::history::{Backup, History};
use crate::record::relative;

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
/// The retention period for the backups of replaced histories, if [`Keep::days`] names none.
const REPLACED_DAYS: u32 = 7;

/// The histories that a writer may delete from.
#[derive(Clone, Copy, Debug)]
pub struct Retention<'a> {
    /// The writer's.
    pub own: &'a History,
    /// Those that it has replaced, oldest first.
    pub replaced: &'a [&'a History],
    /// The key of the backup that it has just stored, if it has.
    pub written: Option<&'a str>,
    /// The Unix time by the writer's clock.
    pub now: i64,
}

impl Retention<'_> {
    /// The time `days` ago, by the writer's clock or the store's, whichever is earlier.
    fn days_ago(&self, days: u32) -> i64 {
        let files = self.own.backups.iter().map(|backup| &backup.file);
        let files = files.filter(|file| self.written.is_none_or(|written| file.key == written));
        let stored = files.map(|file| file.modified).max().unwrap_or(0);
        self.now.min(stored).saturating_sub(i64::from(days) * DAY_SECONDS)
    }

    /// The replaced histories that have stored nothing since this Unix time.
    fn silent_since(&self, since: i64) -> impl Iterator<Item = &History> {
        self.replaced.iter().copied().filter(move |history| history.last_stored() < since)
    }

    /// The scheduled backups to delete, oldest first.
    #[must_use]
    pub fn backups(&self, keep: Keep) -> Vec<&Backup> {
        let is_written = |backup: &Backup| Some(backup.file.key.as_str()) == self.written;
        let period_start = self.days_ago(if keep.days == 0 { REPLACED_DAYS } else { keep.days });
        let replaced = self.silent_since(period_start.min(keep.since.unwrap_or(i64::MAX)));
        let mut surplus = Vec::new();
        for history in replaced.chain([self.own]) {
            let scheduled =
                history.backups.iter().filter(|it| relative(&it.file.key).starts_with("scheduled/"));
            let mut scheduled: Vec<&Backup> = scheduled.collect();
            scheduled.sort_by_cached_key(|it| {
                (history.is_valid(it), it.position, is_written(it), it.taken(), &it.file.key)
            });
            surplus.extend(scheduled);
        }
        surplus.truncate(surplus.len().saturating_sub(keep.last.max(1)));
        let oldest = self.days_ago(keep.days);
        surplus.retain(|backup| {
            !is_written(backup)
                && (keep.days == 0 || backup.file.modified.max(backup.named) < oldest)
                && keep.since.is_none_or(|since| backup.named < since)
        });
        surplus
    }

    /// The files that no point of the last `days` needs.
    #[must_use]
    pub fn archive(&self, days: u32) -> Expired {
        let mut expired = Expired::default();
        let Some(needed) = self.oldest_needed(self.days_ago(days)) else { return expired };
        for chain in &self.own.chains {
            let is_discarded = self.own.has_discarded(chain) && chain.end().chain < needed.chain;
            let is_old =
                |point: Point| is_discarded || (point.chain <= needed.chain && point.index < needed.index);
            let is_repeated = |point: Point| point.chain == needed.chain && point < needed;
            let bases = chain.bases.iter().filter(|base| is_old(base.point) || is_repeated(base.point));
            expired.bases.extend(bases.map(|base| base.file.key.clone()));
            // If the archiver has died, the last segment shows where the log ends, and lets further bases be stored.
            let last = chain.segments.iter().max().filter(|last| last.end.chain == needed.chain);
            let segments =
                chain.segments.iter().filter(|segment| is_old(segment.end) && Some(*segment) != last);
            expired.segments.extend(segments.map(|segment| segment.key(&chain.cluster)));
        }
        // The writer's own archive covers the whole window.
        for chain in self.silent_since(self.days_ago(days)).flat_map(|history| &history.chains) {
            expired.bases.extend(chain.bases.iter().map(|base| base.file.key.clone()));
            expired.segments.extend(chain.segments.iter().map(|segment| segment.key(&chain.cluster)));
        }
        expired
    }

    /// The base that a recovery window from `since` starts with. All earlier ones must be old too.
    fn oldest_needed(&self, since: i64) -> Option<Point> {
        let is_old = |base: &&Base| base.file.modified.max(base.point.millis / 1000) <= since;
        self.own.bases().take_while(is_old).last().map(|base| base.point)
    }
}

/// The keys to delete from archives.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Expired {
    /// These go first, so that no base is left without its segments.
    pub bases: Vec<String>,
    /// The others.
    pub segments: Vec<String>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::tests::Files;

    /// Each backup is given by its day and its index. The last one has just been written.
    fn deleted_days(backups: &[(i64, Option<u64>)], keep: Keep) -> Vec<i64> {
        let mut files = Files::default();
        let keys: Vec<String> =
            backups.iter().map(|(day, index)| files.backup(1, day * DAY_SECONDS, *index, None)).collect();
        for (from, to) in [("scheduled", "requested"), ("scheduled/", "scheduled/old/"), (".db", ".txt")] {
            files.add(keys[0].replace(from, to), 0);
        }
        let (catalog, now) = (files.catalog(), backups[backups.len() - 1].0 * DAY_SECONDS);
        let written = keys.last().map(String::as_str);
        let retention = Retention { own: &catalog.histories[0], replaced: &[], written, now };
        retention.backups(keep).iter().map(|backup| backup.named / DAY_SECONDS).collect()
    }

    #[test]
    fn the_newest_and_the_young_scheduled_backups_stay() {
        for (last, days, files, expected) in [
            (2, 0, vec![1, 2, 3, 4], vec![1, 2]),
            (0, 0, vec![1, 2, 3], vec![1, 2]),
            (9, 0, vec![1, 2], vec![]),
            (0, 2, vec![1, 2, 3, 4], vec![1]),
            (3, 1, vec![1, 2, 3, 4], vec![1]),
            (1, 3, vec![1, 2, 3, 9], vec![1, 2, 3]),
            (1, u32::MAX, vec![1, 2, 3], vec![]),
        ] {
            let files: Vec<_> = files.into_iter().map(|day| (day, None)).collect();
            assert_eq!(deleted_days(&files, Keep { last, days, since: None }), expected, "{last} {days}");
        }
    }

    #[test]
    fn indexes_order_the_backups_and_the_one_just_written_stays() {
        let keep = Keep { last: 2, ..Keep::default() };
        assert_eq!(deleted_days(&[(7, None), (9, Some(1)), (1, Some(2)), (2, Some(3))], keep), [7, 9]);
        assert_eq!(deleted_days(&[(1, Some(5)), (2, Some(6)), (3, Some(7)), (4, Some(4))], keep), [1]);
        assert_eq!(deleted_days(&[(8, Some(5)), (9, Some(5)), (1, Some(5))], keep), [8]);
    }

    #[test]
    fn a_burst_of_files_does_not_push_out_those_of_the_last_days() {
        let files: Vec<_> = (1..9).map(|day| (day, None)).collect();
        assert_eq!(deleted_days(&files, Keep { last: 3, days: 0, since: Some(2 * DAY_SECONDS) }), [1]);
    }

    #[test]
    fn a_replaced_clusters_backups_leave_only_once_it_was_silent_for_the_whole_period() {
        for (silent_days, days, since_days, expected) in [
            (1, 0, None, 0),
            (6, 0, None, 0),
            (8, 0, None, 2),
            (8, 0, Some(9), 0),
            (3, 2, None, 2),
            (1, 2, None, 0),
        ] {
            let (mut files, now) = (Files::default(), 100 * DAY_SECONDS);
            files.backup(1, DAY_SECONDS, Some(1), None);
            files.backup(1, now - silent_days * DAY_SECONDS, Some(2), None);
            let (written, catalog) = (files.backup(2, now, Some(1), None), files.catalog());
            let [replaced, own] = &catalog.histories[..] else { panic!("two histories") };
            let retention = Retention { own, replaced: &[replaced], written: Some(&written), now };
            let keep = Keep { last: 1, days, since: since_days.map(|days: i64| now - days * DAY_SECONDS) };
            assert_eq!(retention.backups(keep).len(), expected, "{silent_days} {keep:?}");
        }
    }

    #[test]
    fn the_base_that_the_window_starts_from_stays() {
        let mut files = Files::default();
        [10, 20, 30].into_iter().for_each(|index| files.base(1, 1, index));
        let mut own = files.catalog().histories.remove(0);
        let needed = |own: &History, since| {
            Retention { own, replaced: &[], written: None, now: 0 }
                .oldest_needed(since)
                .map(|point| point.index)
        };
        assert_eq!([9, 10, 29, 1000].map(|since| needed(&own, since)), [None, Some(10), Some(20), Some(30)]);
        let last = &mut own.chains[0].bases[2];
        (last.point.millis, last.file.modified) = (0, 0);
        assert_eq!(
            needed(&own, 15),
            Some(10),
            "a base that was written under a wrong clock replaces nothing"
        );
    }
}

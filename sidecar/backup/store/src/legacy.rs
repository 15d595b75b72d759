//! Reads the folders of releases before 0.3.0, which stored no [records](crate::record).
//!
//! What a record would say is inferred from times, revisions and the marks in names. That happens in memory, because a store can be read-only.
//! A history's first record ends the inference.

use crate::archive::{Chain, Point};
use crate::history::{Backup, History};
use crate::record::{Record, relative};

/// A backup without a quorum is behind the archive although it is later. Beyond this, the volumes may have been rolled back instead.
const MAX_STALE_MILLIS: i64 = 3_600_000;

/// Whether no writer of the history has stored a record.
pub(crate) const fn is_unrecorded(history: &History) -> bool {
    history.records.is_empty()
}

/// The record of what a rollback of all volumes has discarded, for a history that has none.
pub(crate) fn infer_record(history: &History) -> Option<Record> {
    if !is_unrecorded(history) {
        return None;
    }
    let ends: Vec<Point> = history.chains.iter().map(Chain::end).collect();
    let is_discarded = |end: &&Point| {
        ends.iter()
            .any(|later| later.chain > end.chain && later.millis > end.millis && later.index < end.index)
    };
    let last_discarded = ends.iter().rposition(|end| is_discarded(&end))?;
    // A chain's number is the time of its start.
    let rolled_back_at = ends.get(last_discarded + 1)?.chain.cast_signed() / 1000;
    let backups = history.backups.iter().filter(|backup| backup.taken() < rolled_back_at);
    Some(Record {
        discarded_chains: ends.iter().filter(is_discarded).map(|end| (end.chain, end.index)).collect(),
        discarded_backups: backups.map(|backup| relative(&backup.file.key).to_owned()).collect(),
        ..Record::default()
    })
}

/// Whether a history without records is the successor of `old`.
pub(crate) fn replaces(new: &History, old: &History) -> bool {
    is_unrecorded(new) && !old.is_after(new.id()) && seems_to_follow(new, old)
}

/// Whether a history may have come from data that was taken at this Unix time: without an ancestry, any newer one may.
pub(crate) fn may_descend_from(history: &History, taken: Option<i64>) -> bool {
    let last = history.extent.millis.as_ref().map(|millis| millis.end() / 1000);
    history.ancestry().is_none() && last > taken
}

/// The newest backup and the archive's end, if a history has no records, and its times and indexes disagree on which of them is newer.
pub(crate) fn unordered(history: &History) -> Option<(&Backup, Point)> {
    let (backup, end) = history.newest_backup().zip(history.newest_chain().map(Chain::end))?;
    (is_unrecorded(history) && are_unordered(backup.point()?, end)).then_some((backup, end))
}

/// Whether the one with the lower index is clearly the later one. A chain's number is the time of its start.
const fn are_unordered(backup: Point, archive: Point) -> bool {
    (archive.index < backup.index && archive.chain.cast_signed() > backup.millis + 1000)
        || (backup.index < archive.index && backup.millis > archive.millis + MAX_STALE_MILLIS)
}

/// Whether times, revisions and marks all say that `new` is the successor.
fn seems_to_follow(new: &History, old: &History) -> bool {
    let times = |it: &History| it.extent.millis.clone().or(it.started_millis().map(|at| at..=at));
    let Some((own, theirs)) = times(new).zip(times(old)).filter(|(own, theirs)| own.end() > theirs.end())
    else {
        return false;
    };
    let is_copy = |it: &History| it.marks().next().is_some() && !it.is_confirmed();
    if is_copy(new) != is_copy(old) {
        return is_copy(old);
    }
    let revisions = new.extent.revisions.as_ref().zip(old.extent.revisions.as_ref());
    // The names of backups have whole seconds.
    theirs.end() / 1000 <= own.start() / 1000
        && revisions.is_none_or(|(own, theirs)| own.start() > theirs.end())
        && continues_site_of(new, old)
}

/// Whether `new` has run at the site of `old`, or a person has confirmed that it takes over.
fn continues_site_of(new: &History, old: &History) -> bool {
    if old.sites().next().is_none() {
        return new.sites().next().is_none() || new.marks().any(|mark| mark.is_none());
    }
    // At another site, a backup is confirmed only after a take-over.
    new.sites().any(|site| old.sites().any(|theirs| theirs == site))
        || new.marks().flatten().any(|mark| mark.is_confirmed)
}

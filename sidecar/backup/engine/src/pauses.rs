//! Finds the archiver's pauses for `backup list`, which cannot afford to read every segment.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use futures::future::LocalBoxFuture;
use outrigger_backup::archive::{Chain, Unseen};

use super::files::Files;
use super::replay::sightings;

/// How many segments of a chain are read.
const MAX_READS: usize = 20;

/// The pauses in the segments that follow the longest intervals without an upload. Segments that cannot be read are passed over.
pub fn longest_pauses<'a>(files: &'a Files, chain: &'a Chain) -> LocalBoxFuture<'a, BTreeSet<Unseen>> {
    Box::pin(async move {
        let pairs = chain.segments.iter().zip(chain.segments.iter().skip(1));
        let intervals = pairs.map(|(before, it)| (Unseen { from: before.end.millis, to: it.end.millis }, it));
        let mut intervals = Vec::from_iter(intervals.filter(|(interval, _)| interval.is_long()));
        intervals.sort_by_key(|(interval, _)| Reverse(interval.to - interval.from));
        let mut pauses = BTreeSet::new();
        for (_, segment) in intervals.into_iter().take(MAX_READS) {
            let seen = sightings(files, chain, segment).await.unwrap_or_default();
            let mut unseen = seen.iter().map(|it| Unseen { from: it.in_sync_millis, to: it.seen_millis });
            pauses.extend(unseen.find(|unseen| unseen.is_long()));
        }
        pauses
    })
}

//! Decides what a difference in etcd's state says about its clients. It reads no clock and does no I/O.
//!
//! A client can change three things through etcd's API. Keys have a revision and events. Users and roles have an auth revision. Leases have
//! neither: a keepalive changes only the leader's memory. So a lease is judged by when it will end, which only a client or an election moves.

use std::collections::{BTreeMap, BTreeSet};

use outrigger_proto::migration::Leases;
use outrigger_proto::mvccpb::Event;

/// The clients are paused while the command waits for a lease to end. About a longer wait, a person decides.
pub(super) const MAX_AWAITED_SECONDS: i64 = 60;
/// As many as fit into the cluster's metadata value of 64 KiB.
const MAX_RECORDED_LEASES: usize = 2000;
/// etcd rounds the time that is left down to whole seconds.
const SECOND_MILLIS: i64 = 1000;

/// A lease that is alive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Lifetime {
    pub(super) granted_seconds: i64,
    pub(super) left_seconds: i64,
}

impl Lifetime {
    /// A new leader adds an election timeout to the TTL, and an overdue lease has less than nothing left. Neither is counted.
    pub(super) fn seconds_to_end(self) -> i64 {
        self.left_seconds.min(self.granted_seconds).max(0)
    }
}

/// All of etcd's leases, read between two times.
#[derive(Clone, Debug, Default)]
pub(super) struct Observed {
    pub(super) term: u64,
    pub(super) from_millis: i64,
    pub(super) until_millis: i64,
    pub(super) leases: BTreeMap<i64, Lifetime>,
}

/// What a client has done to a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LeaseChange {
    Granted,
    Renewed,
    /// It ended although it still had time, so it did not expire.
    Revoked {
        early_seconds: i64,
    },
}

/// What an event after the copy's revision means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KeyChange {
    Written,
    Deleted,
    /// etcd has compacted the deleted version, so its lease is unknown.
    DeletedOrExpired,
    /// The lease's own classification says whether a client ended it.
    EndedWithLease(i64),
}

impl Observed {
    /// What a later observation is compared with. The leases that end last are kept, because only they can show a revocation later.
    pub(super) fn baseline(&self) -> Leases {
        let mut left = Vec::from_iter(self.leases.iter().map(|(id, lease)| (*id, lease.left_seconds)));
        left.sort_unstable_by_key(|(_, seconds)| std::cmp::Reverse(*seconds));
        Leases {
            term: self.term,
            from_millis: self.from_millis,
            until_millis: self.until_millis,
            is_partial: left.len() > MAX_RECORDED_LEASES,
            seconds_left: left.into_iter().take(MAX_RECORDED_LEASES).collect(),
        }
    }

    /// The leases that clients have certainly changed since the baseline. After an election, renewals cannot be told from the new leader's.
    pub(super) fn changes_since(&self, before: &Leases) -> Vec<(i64, LeaseChange)> {
        let alive = self.leases.iter().filter_map(|(id, lease)| {
            // For an omitted lease, the baseline only shows that it had at most its whole TTL.
            let had_seconds = match before.seconds_left.get(id) {
                Some(seconds) => seconds + 1,
                None if before.is_partial => lease.granted_seconds + 1,
                None => return Some((*id, LeaseChange::Granted)),
            };
            let latest_end = before.until_millis.saturating_add(had_seconds.saturating_mul(SECOND_MILLIS));
            let earliest_end =
                self.from_millis.saturating_add(lease.left_seconds.saturating_mul(SECOND_MILLIS));
            // etcd revokes expired leases at a limited rate, so one with no time left may be long overdue.
            let is_renewed = self.term == before.term && lease.left_seconds > 0 && earliest_end > latest_end;
            is_renewed.then_some((*id, LeaseChange::Renewed))
        });
        let ended = before.seconds_left.iter().filter(|(id, _)| !self.leases.contains_key(id));
        let revoked = ended.filter_map(|(id, seconds)| {
            let early_millis =
                before.from_millis.saturating_add(seconds.saturating_mul(SECOND_MILLIS)) - self.until_millis;
            (early_millis > 0)
                .then_some((*id, LeaseChange::Revoked { early_seconds: early_millis / SECOND_MILLIS }))
        });
        alive.chain(revoked).collect()
    }
}

/// Whether a leased key may be a lock, given the prefixes of which a person has said otherwise.
pub(super) fn may_be_held(key: &[u8], unheld: &[String]) -> bool {
    !unheld.iter().any(|prefix| key.starts_with(prefix.as_bytes()))
}

/// `leases` were listed after the event. The watch must have asked for previous versions.
pub(super) fn key_change(event: &Event, leases: &BTreeSet<i64>) -> KeyChange {
    match &event.prev_kv {
        _ if event.kv.as_ref().is_some_and(|kv| kv.version > 0) => KeyChange::Written,
        None => KeyChange::DeletedOrExpired,
        Some(before) if before.lease == 0 || leases.contains(&before.lease) => KeyChange::Deleted,
        Some(before) => KeyChange::EndedWithLease(before.lease),
    }
}

#[cfg(test)]
mod tests {
    use outrigger_proto::mvccpb::KeyValue;

    use super::*;

    /// A lease 7 with a TTL of 60 s, read within 100 ms.
    fn observed(term: u64, from_millis: i64, left_seconds: Option<i64>) -> Observed {
        let leases = left_seconds.map(|left_seconds| (7, Lifetime { granted_seconds: 60, left_seconds }));
        Observed { term, from_millis, until_millis: from_millis + 100, leases: leases.into_iter().collect() }
    }

    #[test]
    fn a_lease_is_judged_by_the_time_that_was_left() {
        let revoked = |early_seconds| Some(LeaseChange::Revoked { early_seconds });
        for (case, before, term, at_millis, now, expected) in [
            ("left alone", Some(50), 1, 10_000, Some(40), None),
            ("rounded the other way", Some(50), 1, 10_000, Some(41), None),
            ("renewed", Some(50), 1, 10_000, Some(42), Some(LeaseChange::Renewed)),
            ("renewed long after its end", Some(50), 1, 900_000, Some(45), Some(LeaseChange::Renewed)),
            ("renewed by a new leader", Some(50), 2, 10_000, Some(60), None),
            ("overdue", Some(50), 1, 90_000, Some(0), None),
            ("granted", None, 1, 10_000, Some(59), Some(LeaseChange::Granted)),
            ("granted after an election", None, 2, 10_000, Some(59), Some(LeaseChange::Granted)),
            ("revoked", Some(50), 1, 10_000, None, revoked(39)),
            ("revoked after an election", Some(50), 2, 49_000, None, revoked(0)),
            ("expired", Some(50), 1, 50_000, None, None),
        ] {
            let changes = observed(term, at_millis, now).changes_since(&observed(1, 0, before).baseline());
            assert_eq!(changes, Vec::from_iter(expected.map(|change| (7, change))), "{case}");
        }
    }

    #[test]
    fn many_leases_fit_the_metadata_and_an_omitted_one_is_still_found_renewed() {
        let mut before = observed(1, 0, Some(50));
        let long = Lifetime { granted_seconds: 9_000_000, left_seconds: 8_000_000 };
        before.leases.extend((0..5000).map(|number| (i64::MIN + number, long)));
        let baseline = before.baseline();
        assert!(baseline.is_partial && serde_json::to_vec(&baseline).unwrap().len() < 63 << 10);
        let of_seven =
            |left| observed(1, 10_000, Some(left)).changes_since(&baseline).into_iter().find(|it| it.0 == 7);
        assert_eq!([of_seven(40), of_seven(59)], [None, Some((7, LeaseChange::Renewed))]);
    }

    #[test]
    fn a_deletion_is_a_clients_unless_its_lease_has_ended() {
        for (version, lease, expected) in [
            (1, None, KeyChange::Written),
            (2, Some(8), KeyChange::Written),
            (0, None, KeyChange::DeletedOrExpired),
            (0, Some(0), KeyChange::Deleted),
            (0, Some(7), KeyChange::Deleted),
            (0, Some(8), KeyChange::EndedWithLease(8)),
        ] {
            let kv = Some(KeyValue { version, ..KeyValue::default() });
            let prev_kv = lease.map(|lease| KeyValue { lease, ..KeyValue::default() });
            assert_eq!(key_change(&Event { kv, prev_kv, ..Event::default() }, &[7].into()), expected);
        }
    }
}

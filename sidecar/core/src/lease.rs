//! Leases: the replicated table of leases and their keys, and the countdown, which only the leader runs and which is not
//! replicated.
//!
//! Only applied commands change the table, so it is equal on every member; it has TTLs in seconds, as clients gave them. Ticks
//! from outside drive the countdown; a lease whose time is over there still ends through the log.

mod countdown;

use std::cmp::Ordering;
use std::sync::Arc;

use crate::tree::Tree;
use crate::types::{Index, LeaseId};

pub use countdown::Countdown;

/// The longest TTL that is granted, in seconds; etcd's.
pub const MAX_TTL_SECONDS: i64 = 9_000_000_000;

/// A lease as it was granted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lease {
    /// Its id, never 0.
    pub id: LeaseId,
    /// How long it lives without a keepalive, in seconds.
    pub ttl_seconds: i64,
    /// The entry that granted it.
    pub granted_at: Index,
}

impl Lease {
    /// Which grant of its id this is.
    #[must_use]
    pub const fn grant(&self) -> Grant {
        Grant { id: self.id, at: self.granted_at }
    }
}

/// One grant of a lease: an id that was revoked and granted again names another lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Grant {
    /// The lease's id.
    pub id: LeaseId,
    /// The entry that granted it.
    pub at: Index,
}

/// A change of the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaseChange {
    /// A lease was granted.
    Granted(Lease),
    /// A client revoked a lease.
    Revoked(Grant),
    /// The time of a lease was over.
    Expired(Grant),
}

/// What a client wants of the leader, who alone knows the time that is left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaseRequest {
    /// The lease.
    pub id: LeaseId,
    /// Whether it gets its full time again.
    pub renews: bool,
}

/// The time that a lease has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lifetime {
    /// Its TTL, in seconds.
    pub ttl_seconds: i64,
    /// What is left of it, in whole seconds.
    pub left_seconds: i64,
}

impl Ord for Lease {
    fn cmp(&self, other: &Self) -> Ordering {
        self.id.cmp(&other.id)
    }
}

impl PartialOrd for Lease {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// A key that is attached to a lease; ordered by lease, then key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Attachment {
    lease: LeaseId,
    key: Arc<[u8]>,
}

/// The replicated table of leases. Cloning is O(1).
#[derive(Clone, Debug, Default)]
pub struct Leases {
    granted: Tree<Lease>,
    attached: Tree<Attachment>,
    /// The sum of the attached keys' lengths.
    attached_bytes: u64,
}

/// What a lease costs a leader, in bytes: its place in the table and in the countdown.
pub(crate) const LEASE_BYTES: u64 = 256;
/// What an attached key costs besides its bytes.
pub(crate) const ATTACHMENT_BYTES: u64 = 80;

impl Leases {
    /// The lease, if it exists.
    #[must_use]
    pub fn get(&self, id: LeaseId) -> Option<Lease> {
        self.granted.get(|lease| lease.id.cmp(&id)).copied()
    }

    /// All leases in the order of their ids.
    pub fn iter(&self) -> impl Iterator<Item = Lease> + Send + '_ {
        self.granted.iter().copied()
    }

    /// How many leases exist.
    #[must_use]
    pub fn len(&self) -> usize {
        self.granted.len()
    }

    /// Whether no lease exists.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// How many keys have a lease.
    #[must_use]
    pub fn attached_keys(&self) -> usize {
        self.attached.len()
    }

    /// What the table costs, in bytes.
    #[must_use]
    pub fn size_bytes(&self) -> u64 {
        let (leases, attached) = (self.granted.len() as u64, self.attached.len() as u64);
        leases * LEASE_BYTES + attached * ATTACHMENT_BYTES + self.attached_bytes
    }

    /// The keys that are attached to the lease, in order.
    pub fn keys(&self, id: LeaseId) -> impl Iterator<Item = &[u8]> + Send + '_ {
        self.attached
            .iter_from(move |attachment| attachment.lease < id)
            .take_while(move |attachment| attachment.lease == id)
            .map(|attachment| attachment.key.as_ref())
    }

    /// The lease's first key that is not below `from`.
    pub(crate) fn first_key_from(&self, id: LeaseId, from: &[u8]) -> Option<&[u8]> {
        let first = self.attached.iter_from(|other| (other.lease, &other.key[..]) < (id, from)).next()?;
        (first.lease == id).then_some(&first.key[..])
    }

    /// Adds a lease; false if its id is in use.
    pub(crate) fn grant(&mut self, lease: Lease) -> bool {
        self.get(lease.id).is_none() && self.granted.insert(lease).is_none()
    }

    /// Drops a lease, whose keys the caller deletes, and gives it back.
    pub(crate) fn revoke(&mut self, id: LeaseId) -> Option<Lease> {
        self.granted.remove(|lease| lease.id.cmp(&id))
    }

    /// Moves a key from one lease to another; id 0 stands for no lease.
    pub(crate) fn reattach(&mut self, key: &[u8], from: LeaseId, to: LeaseId) {
        if from == to {
            return;
        }
        if from != LeaseId(0) {
            let before =
                self.attached.remove(|at| at.lease.cmp(&from).then_with(|| at.key.as_ref().cmp(key)));
            self.attached_bytes -= before.map_or(0, |attachment| attachment.key.len() as u64);
        }
        if to != LeaseId(0) {
            self.attached_bytes += key.len() as u64;
            self.attached.insert(Attachment { lease: to, key: key.into() });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lease(id: i64, ttl_seconds: i64) -> Lease {
        Lease { id: LeaseId(id), ttl_seconds, granted_at: Index(5) }
    }

    fn keys(leases: &Leases, id: i64) -> Vec<&[u8]> {
        leases.keys(LeaseId(id)).collect()
    }

    #[test]
    fn key_hangs_on_one_lease_at_a_time() {
        let mut leases = Leases::default();
        assert!(leases.grant(lease(1, 10)) && leases.grant(lease(2, 10)));
        leases.reattach(b"b", LeaseId(0), LeaseId(1));
        leases.reattach(b"a", LeaseId(0), LeaseId(1));
        leases.reattach(b"a", LeaseId(1), LeaseId(1));
        assert_eq!(keys(&leases, 1), [b"a", b"b"]);
        leases.reattach(b"a", LeaseId(1), LeaseId(2));
        assert_eq!((keys(&leases, 1), keys(&leases, 2)), (vec![&b"b"[..]], vec![&b"a"[..]]));
        leases.reattach(b"a", LeaseId(2), LeaseId(0));
        assert!(keys(&leases, 2).is_empty());
        assert_eq!(leases.size_bytes(), 2 * LEASE_BYTES + ATTACHMENT_BYTES + 1);
    }

    #[test]
    fn grant_of_a_standing_lease_changes_nothing() {
        let mut leases = Leases::default();
        assert!(leases.grant(lease(7, 10)));
        assert!(!leases.grant(lease(7, 20)));
        assert_eq!(leases.get(LeaseId(7)), Some(lease(7, 10)));
        assert_eq!(leases.revoke(LeaseId(7)), Some(lease(7, 10)));
        assert!(leases.revoke(LeaseId(7)).is_none() && leases.is_empty());
    }
}

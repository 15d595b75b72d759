//! The founding register: the one place that says which cluster exists, changed by compare-and-set only.
//!
//! `None → Permitted(A) → Latched(A)`, or `Permitted(A) → Abandoning(A) → Permitted(B)`. After `Latched` nothing is permitted again;
//! only a [recovery](crate::recovery) replaces the cluster.
//! A cluster that begins with a snapshot file goes `None → Staging → Permitted(A)`, where the permit names the file; from then on no permit
//! without a file follows.
//! This module defines the states and the lawful changes; its callers store the register.

use std::fmt;

use crate::ids::{ClusterId, MemberId, PerPool, Sha256};

/// What the register says.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Founding {
    /// Nothing was permitted yet.
    #[default]
    None,
    /// The spec asks for a cluster that begins with a snapshot file, and no disk is permitted to found yet.
    ///
    /// This is written before the first disk is given the file: an operator that knows no restores cannot read this state, so it founds no
    /// empty cluster meanwhile.
    Staging,
    /// One disk may found one cluster.
    Permitted(Permit),
    /// The founder's disk is gone and the cluster was never formed: every disk forgets it.
    Abandoning(Permit),
    /// The cluster exists.
    Latched(ClusterId),
}

/// The permission to found one cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Permit {
    /// The cluster, minted for this permit.
    pub cluster: ClusterId,
    /// The pod that founds.
    pub founder: String,
    /// The member id on that pod's disk when the permit was written.
    pub founder_member: MemberId,
    /// The numbers of initial voters.
    pub size: PerPool<u8>,
    /// The snapshot file that the cluster begins with; without one it begins empty.
    pub staged: Option<Sha256>,
}

impl Founding {
    /// Whether the cluster exists.
    #[must_use]
    pub fn is_latched(&self) -> bool {
        matches!(self, Self::Latched(_))
    }

    /// The cluster that the register names.
    #[must_use]
    pub fn cluster(&self) -> Option<ClusterId> {
        match self {
            Self::None | Self::Staging => None,
            Self::Permitted(permit) | Self::Abandoning(permit) => Some(permit.cluster),
            Self::Latched(cluster) => Some(*cluster),
        }
    }

    /// Whether the register may change from this state to `next`.
    ///
    /// Adopting a formed cluster goes from `None` or `Staging` straight to `Latched`; every other change is one step, and `Latched` is final.
    /// Once a file was permitted, only a file is permitted.
    #[must_use]
    pub fn may_become(&self, next: &Self) -> bool {
        match (self, next) {
            (Self::None, Self::Permitted(next)) => next.staged.is_none(),
            (Self::None, Self::Staging | Self::Latched(_))
            | (Self::Staging, Self::Permitted(_) | Self::Latched(_)) => true,
            (Self::Abandoning(now), Self::Staging) => now.staged.is_none(),
            (Self::Permitted(now), Self::Abandoning(next)) => now == next,
            (Self::Permitted(now), Self::Latched(next)) => now.cluster == *next,
            (Self::Abandoning(now), Self::Permitted(next)) => {
                now.cluster != next.cluster && now.staged.is_some() == next.staged.is_some()
            }
            (Self::None | Self::Staging, Self::None | Self::Abandoning(_))
            | (Self::Staging, Self::Staging)
            | (Self::Permitted(_), Self::None | Self::Staging | Self::Permitted(_))
            | (Self::Abandoning(_), Self::None | Self::Abandoning(_) | Self::Latched(_))
            | (
                Self::Latched(_),
                Self::None | Self::Staging | Self::Permitted(_) | Self::Abandoning(_) | Self::Latched(_),
            ) => false,
        }
    }
}

impl fmt::Display for Founding {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::None => out.write_str("nothing permitted"),
            Self::Staging => out.write_str("waiting for a snapshot to restore"),
            Self::Permitted(permit) => {
                let Permit { cluster, founder, founder_member, size: _, staged } = permit;
                write!(out, "cluster {cluster} permitted to {founder} (member {founder_member})")?;
                staged.map_or(Ok(()), |staged| write!(out, " with snapshot {staged}"))
            }
            Self::Abandoning(permit) => write!(out, "cluster {} being abandoned", permit.cluster),
            Self::Latched(cluster) => write!(out, "cluster {cluster} committed"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn permit(cluster: u64) -> Permit {
        Permit {
            cluster: ClusterId::from_wire(cluster).unwrap(),
            founder: "orders-0".to_owned(),
            founder_member: MemberId::from_wire(7).unwrap(),
            size: PerPool::voters(3, 0),
            staged: None,
        }
    }

    fn restored(cluster: u64) -> Permit {
        Permit { staged: Some(Sha256([7; 32])), ..permit(cluster) }
    }

    fn all(cluster: u64) -> [Founding; 4] {
        [
            Founding::None,
            Founding::Permitted(permit(cluster)),
            Founding::Abandoning(permit(cluster)),
            Founding::Latched(ClusterId::from_wire(cluster).unwrap()),
        ]
    }

    #[test]
    fn nothing_follows_latched() {
        let [_, _, _, latched] = all(9);
        for next in all(9).into_iter().chain(all(10)).chain([Founding::Staging]) {
            assert!(!latched.may_become(&next), "{next}");
        }
    }

    #[test]
    fn once_a_snapshot_was_permitted_no_empty_cluster_is() {
        let (begun, given_up) = (Founding::Permitted(restored(9)), Founding::Abandoning(restored(9)));
        assert!(Founding::Staging.may_become(&begun) && begun.may_become(&given_up));
        assert!(given_up.may_become(&Founding::Permitted(restored(10))));
        for empty in [Founding::None, Founding::Staging, Founding::Permitted(permit(10))] {
            assert!(!begun.may_become(&empty) && !given_up.may_become(&empty), "{empty}");
        }
        assert!(!Founding::None.may_become(&begun), "an older operator could found meanwhile");
    }

    #[test]
    fn a_second_permit_needs_the_first_to_be_abandoned_and_another_id() {
        let [_, permitted, abandoning, latched] = all(9);
        let [_, other, _, other_latched] = all(10);
        assert!(!permitted.may_become(&other));
        assert!(abandoning.may_become(&other));
        assert!(!abandoning.may_become(&permitted));
        assert!(!abandoning.may_become(&latched));
        assert!(!permitted.may_become(&other_latched));
    }
}

//! Converts the founding register to and from its form in the status.

use super::founding::{Founding, Permit};
use super::ids::{ClusterId, NotASha256, NotAnId, PerPool, Pool};
use crate::crd::{FoundingState, FoundingStatus};

/// Why a status does not hold a register.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RegisterError {
    /// A field that the state needs is absent.
    #[error(
        "status.founding.state is {state:?}, but status.founding.{field} is missing; restore the field, or remove status.founding as a whole to have it read again from the members"
    )]
    Missing {
        /// The state in the status.
        state: FoundingState,
        /// The field that is absent.
        field: &'static str,
    },
    /// A field does not hold an id.
    #[error("status.founding.{field} is wrong")]
    NotAnId {
        /// The field.
        field: &'static str,
        /// What is wrong with it.
        #[source]
        source: NotAnId,
    },
    /// A field does not hold a file's digest.
    #[error("status.founding.stagedSha256 is wrong")]
    NotASha256(#[source] NotASha256),
    /// A field of `status.recovery` is malformed.
    #[error("status.recovery.{field} is invalid; restore its previous value")]
    Recovery {
        /// The field.
        field: &'static str,
    },
    /// The size is not one that a cluster can have.
    #[error(
        "status.founding.size is {found}; 1, 3, 5, 7 or 9 is expected, of which at most one is in status.founding.arbiters"
    )]
    Size {
        /// The size in the status.
        found: i32,
    },
}

/// Converts the founding register to its form in `status.founding`.
#[must_use]
pub fn to_status(founding: &Founding) -> FoundingStatus {
    let permitted = |state, permit: &Permit| FoundingStatus {
        state,
        cluster_id: Some(permit.cluster.to_string()),
        founder: Some(permit.founder.clone()),
        founder_member_id: Some(permit.founder_member.to_string()),
        size: Some(i32::from(permit.size.voter_count())),
        arbiters: unless_zero(permit.size[Pool::Arbiter]),
        staged_sha256: permit.staged.map(|staged| staged.to_string()),
    };
    // A permit with a file has states of its own: an older operator, which would pass over the digest, cannot read them.
    let begins_with_a_file = |permit: &Permit| permit.staged.is_some();
    match founding {
        Founding::None => FoundingStatus::default(),
        Founding::Staging => FoundingStatus { state: FoundingState::Staging, ..FoundingStatus::default() },
        Founding::Permitted(permit) if begins_with_a_file(permit) => {
            permitted(FoundingState::Restoring, permit)
        }
        Founding::Permitted(permit) => permitted(FoundingState::Permitted, permit),
        Founding::Abandoning(permit) if begins_with_a_file(permit) => {
            permitted(FoundingState::AbandoningRestore, permit)
        }
        Founding::Abandoning(permit) => permitted(FoundingState::Abandoning, permit),
        Founding::Latched(cluster) => FoundingStatus {
            state: FoundingState::Latched,
            cluster_id: Some(cluster.to_string()),
            ..FoundingStatus::default()
        },
    }
}

/// Reads the register from the status.
///
/// # Errors
/// A field that the state needs is missing or malformed. Such a register is never read as an empty one, which would permit a second
/// cluster.
pub fn from_status(status: &FoundingStatus) -> Result<Founding, RegisterError> {
    let FoundingStatus { state, cluster_id, founder, founder_member_id, size, arbiters, staged_sha256 } =
        status;
    let state = *state;
    let missing = |field| RegisterError::Missing { state, field };
    let cluster = || -> Result<ClusterId, RegisterError> {
        let text = cluster_id.as_deref().ok_or_else(|| missing("clusterID"))?;
        text.parse().map_err(|source| RegisterError::NotAnId { field: "clusterID", source })
    };
    let permit = || -> Result<Permit, RegisterError> {
        let member = founder_member_id.as_deref().ok_or_else(|| missing("founderMemberID"))?;
        let found = size.ok_or_else(|| missing("size"))?;
        Ok(Permit {
            cluster: cluster()?,
            founder: founder.clone().ok_or_else(|| missing("founder"))?,
            founder_member: member
                .parse()
                .map_err(|source| RegisterError::NotAnId { field: "founderMemberID", source })?,
            size: match (u8::try_from(found), arbiters.unwrap_or(0)) {
                (Ok(size @ (1 | 3 | 5 | 7 | 9)), 0) => PerPool::voters(size, 0),
                (Ok(size @ (3 | 5 | 7 | 9)), 1) => PerPool::voters(size - 1, 1),
                _ => return Err(RegisterError::Size { found }),
            },
            staged: None,
        })
    };
    let restoring = || -> Result<Permit, RegisterError> {
        let staged = staged_sha256.as_deref().ok_or_else(|| missing("stagedSha256"))?;
        Ok(Permit { staged: Some(staged.parse().map_err(RegisterError::NotASha256)?), ..permit()? })
    };
    match state {
        FoundingState::None => Ok(Founding::None),
        FoundingState::Staging => Ok(Founding::Staging),
        FoundingState::Permitted => Ok(Founding::Permitted(permit()?)),
        FoundingState::Restoring => Ok(Founding::Permitted(restoring()?)),
        FoundingState::Abandoning => Ok(Founding::Abandoning(permit()?)),
        FoundingState::AbandoningRestore => Ok(Founding::Abandoning(restoring()?)),
        FoundingState::Latched => Ok(Founding::Latched(cluster()?)),
    }
}

/// A count for an optional field of the status.
pub(super) fn unless_zero(count: u8) -> Option<i32> {
    (count > 0).then_some(count.into())
}

#[cfg(test)]
mod tests {
    use super::super::ids::{MemberId, Sha256};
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
        Permit { staged: Some(Sha256([0xa7; 32])), ..permit(cluster) }
    }

    fn all(cluster: u64) -> [Founding; 7] {
        [
            Founding::None,
            Founding::Staging,
            Founding::Permitted(permit(cluster)),
            Founding::Abandoning(permit(cluster)),
            Founding::Permitted(restored(cluster)),
            Founding::Abandoning(restored(cluster)),
            Founding::Latched(ClusterId::from_wire(cluster).unwrap()),
        ]
    }

    #[test]
    fn every_state_survives_the_status() {
        for founding in all(9) {
            assert_eq!(from_status(&to_status(&founding)), Ok(founding));
        }
    }

    #[test]
    fn a_register_with_a_field_missing_is_not_taken_for_an_empty_one() {
        for founding in &all(9)[2..] {
            let mut status = to_status(founding);
            status.cluster_id = None;
            assert!(from_status(&status).is_err(), "{founding}");
        }
        let mut status = to_status(&Founding::Permitted(restored(9)));
        status.staged_sha256 = None;
        assert!(
            from_status(&status).is_err(),
            "an empty cluster would be founded in place of the snapshot's"
        );
        let mut status = to_status(&Founding::Permitted(permit(9)));
        status.size = Some(4);
        assert_eq!(from_status(&status), Err(RegisterError::Size { found: 4 }));
    }
    #[test]
    fn an_operator_that_knows_no_restores_reads_no_state_of_one() {
        let known = ["None", "Permitted", "Abandoning", "Latched"];
        for founding in all(9) {
            let status = to_status(&founding);
            let state = serde_json::to_value(status.state).unwrap();
            let of_a_restore = founding == Founding::Staging || status.staged_sha256.is_some();
            assert_eq!(!known.contains(&state.as_str().unwrap()), of_a_restore, "{founding}");
        }
    }
}

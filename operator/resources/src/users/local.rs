//! Detects that the pods' own application is locked out.
//!
//! An application without a local user may have credentials of its own. So only the loss of a local user counts, and the data records that
//! there was one, because a recreated RaftCluster has neither the old spec nor the old status.

use super::plan::{Observed, local_role, role, user_of};
use crate::crd::conditions::{APPLICATION_LOCKED_OUT, Reason, Verdict};
use crate::crd::{AuthSpec, RaftClusterStatus};

/// An empty role that exists while the application relies on `spec.auth.localUser`.
pub const MARKER_ROLE: &str = "outrigger-has-local-user";

/// Whether the application relies on a local user, given whether authentication is enabled and etcd's roles.
#[must_use]
pub fn is_relied_on(auth: Option<&AuthSpec>, is_enabled: bool, roles: &[String]) -> bool {
    // Data from an earlier operator has no marker.
    let is_local = |role: &str| user_of(role).is_some_and(|user| role == local_role(user));
    match auth {
        Some(auth) => auth.enabled && auth.local_user.is_some(),
        None => is_enabled && roles.iter().any(|role| role == MARKER_ROLE || is_local(role)),
    }
}

/// What requests without credentials on loopback can do while authentication is enabled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LocalAccess {
    /// What the spec and the RaftUsers say.
    AsDeclared,
    /// Nothing, because `spec.auth` is gone.
    NoSpec,
    /// Nothing, because the local user is missing or has lost its permissions.
    NoPermissions,
}

impl LocalAccess {
    /// The access of the local user `name`. `has_raft_user`: if it has no permissions, somebody has declared that.
    #[must_use]
    pub fn of(name: &str, observed: &Observed, has_raft_user: bool) -> Self {
        let has_grants = observed.role.as_ref().is_some_and(|grants| has_raft_user || !grants.is_empty());
        let has_access = observed.user.iter().flatten().any(|granted| has_grants || *granted != role(name));
        if has_access { Self::AsDeclared } else { Self::NoPermissions }
    }

    /// The access that a status reports.
    #[must_use]
    pub fn recorded(status: &RaftClusterStatus) -> Self {
        let found = status.conditions.iter().find(|found| found.type_ == APPLICATION_LOCKED_OUT);
        let is_found = |access: &Self| {
            access.lockout().map(|verdict| verdict.reason.as_str())
                == found.map(|found| found.reason.as_str())
        };
        [Self::NoSpec, Self::NoPermissions].into_iter().find(is_found).unwrap_or(Self::AsDeclared)
    }

    /// The condition `ApplicationLockedOut`.
    #[must_use]
    pub fn lockout(self) -> Option<Verdict> {
        match self {
            Self::AsDeclared => None,
            Self::NoSpec => {
                let message = "the pods' application has no user: the data has authentication enabled and had a local user, but \
                               spec.auth is missing; set spec.auth.localUser again, or set spec.auth.enabled to false";
                Some(Verdict::yes(Reason::AuthNotInSpec, message))
            }
            Self::NoPermissions => {
                let message = "the pods' application can access no key: create or fix the RaftUser that is named like \
                               spec.auth.localUser, or remove that field";
                Some(Verdict::yes(Reason::LocalUserHasNoAccess, message))
            }
        }
    }
}

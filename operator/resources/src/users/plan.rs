//! Plans the Auth requests that bring one etcd user to its desired state.
//!
//! etcd has no labels, so the role `outrigger:NAME` marks the user `NAME` as managed. That role is created before the user, only if the
//! name is free, and is deleted after the user. An interrupted plan therefore never orphans a user or adopts one that etcdctl created.
//! Likewise, a [label](labels) is added before the access that it records, and removed after it.

mod requests;

use std::collections::BTreeSet;

use self::requests::Requests;
use super::labels::{self, Labels};
use super::passwords::{Password, raft_user_of};
use super::permissions::{Grants, KeyRange};
use crate::crd::user::Access;

/// The name of etcd's administrator, and of its role.
pub const ROOT: &str = "root";
const ROLE_PREFIX: &str = "outrigger:";
const LOCAL_ROLE_PREFIX: &str = "outrigger-local:";

/// The role with a user's declared permissions.
#[must_use]
pub fn role(user: &str) -> String {
    format!("{ROLE_PREFIX}{user}")
}

/// The role that gives a local user without a RaftUser every key.
#[must_use]
pub fn local_role(user: &str) -> String {
    format!("{LOCAL_ROLE_PREFIX}{user}")
}

/// The user that a role was created for; `None` if the operator does not manage the role.
#[must_use]
pub fn user_of(role: &str) -> Option<&str> {
    role.strip_prefix(ROLE_PREFIX)
        .or_else(|| role.strip_prefix(LOCAL_ROLE_PREFIX))
        .or_else(|| labels::user_of(role))
}

/// The desired state of a user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Goal {
    /// A RaftUser declares it, with generated credentials.
    Declared {
        /// The password to create it with. It never changes, because another password has another user name.
        password: Option<Password>,
        /// Its permissions.
        grants: Grants,
        /// Whether it has the role `root`.
        is_administrator: bool,
    },
    /// A RaftUser declares it, with `spec.passwordSecret`.
    Provided(Provided),
    /// Its RaftUser's `spec.passwordSecret` cannot be used. If it exists, it keeps its password and gets these permissions.
    Kept {
        /// Its permissions.
        grants: Grants,
        /// Whether it has the role `root`.
        is_administrator: bool,
    },
    /// It is `spec.auth.localUser` and has no RaftUser. It gets every key, unless it had a RaftUser: then it gets none.
    Local,
    /// It was `spec.auth.localUser`, and pods that are not yet updated may still use it.
    FormerLocal,
    /// Nothing declares it.
    Absent,
}

/// A user whose name and password a person has chosen.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Provided {
    /// The name of its RaftUser.
    pub owner: String,
    /// Its password.
    pub password: Password,
    /// Its permissions.
    pub grants: Grants,
    /// Whether it has the role `root`.
    pub is_administrator: bool,
    /// Whether it may take over a user that the operator did not create.
    pub adopts: bool,
    /// Decides whether `root` can be recreated, which etcd refuses while auth is enabled.
    pub auth: AuthMode,
}

/// Whether auth is enabled, and what disabling it would do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuthMode {
    /// It is disabled.
    Disabled,
    /// Disabling it would open the cluster.
    Enabled,
    /// Disabling it would make every member reject all clients.
    Required,
}

/// How a user's password compares with a provided one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PasswordCheck {
    /// They are the same.
    Matches,
    /// They differ.
    Differs,
    /// The user was created without a password, and etcd never gives it one.
    Impossible,
}

/// Why a user cannot be brought to its goal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Conflict {
    /// The operator did not create it.
    Unmanaged,
    /// It belongs to another RaftUser, or to `spec.auth.localUser`.
    OtherOwner,
    /// It is a `root` that must be recreated to get a password, and that would open the cluster.
    RootWithoutPassword,
}

/// What etcd has under one user name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Observed {
    /// The roles granted to the user, if it exists.
    pub user: Option<BTreeSet<String>>,
    /// The permissions of [`role`], if it exists.
    pub role: Option<Grants>,
    /// The permissions of [`local_role`], if it exists.
    pub local_role: Option<Grants>,
    /// The permissions of [`labels::role`], if it exists.
    pub labels_role: Option<Grants>,
    /// The result of checking the password of a [`Goal::Provided`].
    pub password: Option<PasswordCheck>,
}

impl Observed {
    /// The user's labels.
    #[must_use]
    pub fn labels(&self) -> Labels<'_> {
        Labels::read(self.labels_role.as_ref())
    }

    /// Why a RaftUser cannot have this user.
    #[must_use]
    pub fn conflict(&self, name: &str, goal: &Goal) -> Option<Conflict> {
        let (label, is_taken) = (self.labels().owner, self.is_taken(name));
        let owner = label.or((self.role.is_some() && !is_taken).then(|| raft_user_of(name)));
        let is_other = |claimant: &str| owner.is_some_and(|owner| owner != claimant);
        match goal {
            Goal::Declared { .. } if is_other(raft_user_of(name)) => Some(Conflict::OtherOwner),
            Goal::Declared { .. } => is_taken.then_some(Conflict::Unmanaged),
            Goal::Provided(goal) if is_other(&goal.owner) => Some(Conflict::OtherOwner),
            Goal::Provided(goal) if name == ROOT => {
                let is_stuck =
                    self.password == Some(PasswordCheck::Impossible) && goal.auth == AuthMode::Enabled;
                is_stuck.then_some(Conflict::RootWithoutPassword)
            }
            Goal::Provided(goal) => {
                (is_taken && label.is_none() && !goal.adopts).then_some(Conflict::Unmanaged)
            }
            Goal::Kept { .. } | Goal::Local | Goal::FormerLocal | Goal::Absent => None,
        }
    }

    /// Whether the name belongs to a user that the operator does not manage.
    #[must_use]
    pub fn is_taken(&self, name: &str) -> bool {
        let is_managed = |roles: &BTreeSet<String>| {
            self.role.is_some() && (roles.is_empty() || roles.contains(&role(name)))
        };
        name == ROOT || self.user.as_ref().is_some_and(|roles| !is_managed(roles))
    }
}

/// A request to etcd's Auth service.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the variants and fields are named after etcd's requests")]
pub enum Change {
    UserAdd { user: String, password: Option<Password> },
    UserDelete { user: String },
    UserGrantRole { user: String, role: String },
    UserRevokeRole { user: String, role: String },
    UserChangePassword { user: String, password: Option<Password> },
    RoleAdd { role: String },
    RoleDelete { role: String },
    RoleGrantPermission { role: String, range: KeyRange, access: Access },
    RoleRevokePermission { role: String, range: KeyRange },
    AuthEnable,
    AuthDisable,
}

impl Change {
    /// Whether it only takes access away.
    #[must_use]
    pub const fn is_revocation(&self) -> bool {
        matches!(
            self,
            Self::UserDelete { .. }
                | Self::UserRevokeRole { .. }
                | Self::UserChangePassword { password: None, .. }
                | Self::RoleDelete { .. }
                | Self::RoleRevokePermission { .. }
        )
    }
}

/// The requests that enable auth, given the roles of `root` if it exists. A new `root` has no password.
#[must_use]
pub fn enable(root_roles: Option<&BTreeSet<String>>) -> Vec<Change> {
    let mut changes = Vec::new();
    if root_roles.is_none() {
        changes.push(Change::UserAdd { user: ROOT.to_owned(), password: None });
    }
    if root_roles.is_none_or(|roles| !roles.contains(ROOT)) {
        changes.push(Change::UserGrantRole { user: ROOT.to_owned(), role: ROOT.to_owned() });
    }
    changes.push(Change::AuthEnable);
    changes
}

/// The requests that bring the user `name` to its goal, in order. Only [`Goal::Provided`] takes over a [taken](Observed::is_taken) user.
#[must_use]
pub fn plan(name: &str, goal: &Goal, observed: &Observed) -> Vec<Change> {
    let mut plan = Requests::new(name, observed);
    let (conflict, owner) = (observed.conflict(name, goal), observed.labels().owner);
    match goal {
        _ if conflict.is_some_and(|conflict| conflict != Conflict::Unmanaged) => {}
        Goal::Provided(goal) if conflict.is_none() => plan.provided(goal),
        Goal::Kept { grants, is_administrator } => {
            if observed.user.is_some() && !observed.is_taken(name) {
                plan.present(None, grants, false);
                plan.set_labels(Labels { owner, is_administrator: *is_administrator });
            }
        }
        Goal::Provided(_) => plan.delete_roles(),
        _ if observed.is_taken(name) => {
            // `root` cannot be deleted.
            if name == ROOT {
                plan.replace_provided_password(None);
            }
            plan.delete_roles();
        }
        Goal::Declared { password, grants, is_administrator } => {
            plan.replace_provided_password(password.as_ref());
            plan.present(password.as_ref(), grants, false);
            plan.set_labels(Labels { owner: None, is_administrator: *is_administrator });
        }
        Goal::Local => {
            let had_raft_user = observed.role.is_some() && observed.local_role.is_none();
            plan.replace_provided_password(None);
            plan.present(None, &Grants::new(), !had_raft_user);
            plan.set_labels(Labels::default());
        }
        Goal::FormerLocal if observed.local_role.is_some() && owner.is_none() => {}
        Goal::FormerLocal | Goal::Absent => {
            plan.delete_user();
            plan.delete_roles();
        }
    }
    plan.finish()
}

#[cfg(test)]
mod tests;

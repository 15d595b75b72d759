//! Matches a cluster's RaftUsers with the etcd users that the operator has created.

use std::collections::{BTreeMap, BTreeSet};

use kube::ResourceExt as _;

use super::passwords::raft_user_of;
use super::plan::{Goal, user_of};
use crate::crd::user::RaftUser;

/// A unit of work that is independent of the others.
#[derive(Clone, Debug, PartialEq)]
pub enum Task {
    /// Reconcile an etcd user that has no RaftUser.
    Undeclared {
        /// Its name.
        name: String,
        /// Its desired state.
        goal: Goal,
    },
    /// Reconcile a RaftUser.
    Declared {
        /// The RaftUser.
        user: Box<RaftUser>,
        /// The etcd users that were created for it.
        existing: BTreeSet<String>,
    },
    /// Check that the pods' application is not locked out.
    CheckLocalUser {
        /// Whether a RaftUser declares the local user.
        has_raft_user: bool,
    },
}

/// What `spec.auth.localUser` means for the etcd users.
#[derive(Clone, Copy, Debug, Default)]
pub struct LocalUser<'a> {
    /// Its value.
    pub name: Option<&'a str>,
    /// Whether some pods may still run with an earlier value.
    pub is_rolling_out: bool,
}

/// The tasks for a cluster whose etcd has `roles`. Deletions come first, then the RaftUsers that have changed.
#[must_use]
pub fn tasks(users: Vec<RaftUser>, roles: &[String], local: LocalUser<'_>) -> Vec<Task> {
    tasks_with_owners(users, roles, &BTreeMap::new(), local)
}

/// As [`tasks`]. `owners` has the RaftUser of each etcd user whose labels name one.
#[must_use]
pub fn tasks_with_owners(
    mut users: Vec<RaftUser>,
    roles: &[String],
    owners: &BTreeMap<String, String>,
    local: LocalUser<'_>,
) -> Vec<Task> {
    let mut existing: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
    for name in roles.iter().filter_map(|role| user_of(role)).chain(local.name) {
        let owner = owners.get(name).map_or(raft_user_of(name), String::as_str);
        existing.entry(owner).or_default().insert(name.to_owned());
    }
    users.sort_by_key(RaftUser::is_ready);
    let declared = users.into_iter().map(|user| {
        let existing = existing.remove(user.name_any().as_str()).unwrap_or_default();
        Task::Declared { user: Box::new(user), existing }
    });
    let declared: Vec<Task> = declared.collect();
    let undeclared = existing.into_values().flatten().map(|name| {
        let goal = if local.name == Some(name.as_str()) {
            Goal::Local
        } else if local.is_rolling_out {
            Goal::FormerLocal
        } else {
            Goal::Absent
        };
        Task::Undeclared { name, goal }
    });
    undeclared.chain(declared).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn users_without_a_raft_user_are_deleted_except_the_local_one() {
        let billing = RaftUser::new("billing", serde_json::from_value(json!({"cluster": "orders"})).unwrap());
        let roles = ["outrigger:billing_0123abcd", "outrigger:gone_0123abcd", "readers"].map(str::to_owned);
        let undeclared = |name: &str, goal| Task::Undeclared { name: name.to_owned(), goal };
        let declared = |existing: &[&str]| Task::Declared {
            user: Box::new(billing.clone()),
            existing: existing.iter().map(ToString::to_string).collect(),
        };
        let (gone, password) = ("gone_0123abcd", "billing_0123abcd");
        for (name, is_rolling_out, expected) in [
            (None, false, vec![undeclared(gone, Goal::Absent), declared(&[password])]),
            (Some("billing"), false, vec![undeclared(gone, Goal::Absent), declared(&["billing", password])]),
            (
                Some("app"),
                true,
                vec![
                    undeclared("app", Goal::Local),
                    undeclared(gone, Goal::FormerLocal),
                    declared(&[password]),
                ],
            ),
        ] {
            assert_eq!(tasks(vec![billing.clone()], &roles, LocalUser { name, is_rolling_out }), expected);
        }
    }
}

//! The steps that a plan is made of. Each adds only the requests that change something.

use std::collections::BTreeSet;

use super::{AuthMode, Change, Observed, PasswordCheck, Provided, ROOT, local_role, role};
use crate::crd::user::Access;
use crate::users::labels::{self, Labels};
use crate::users::passwords::Password;
use crate::users::permissions::{Grants, KeyRange};

/// The requests for one user.
pub(super) struct Requests<'a> {
    name: &'a str,
    observed: &'a Observed,
    /// The user's roles after the requests so far, if it exists then.
    user: Option<BTreeSet<String>>,
    /// Likewise, the permissions of the role with its labels.
    labels: Option<Grants>,
    changes: Vec<Change>,
}

impl<'a> Requests<'a> {
    pub(super) fn new(name: &'a str, observed: &'a Observed) -> Self {
        Self {
            name,
            observed,
            user: observed.user.clone(),
            labels: observed.labels_role.clone(),
            changes: Vec::new(),
        }
    }

    pub(super) fn finish(self) -> Vec<Change> {
        self.changes
    }

    pub(super) fn provided(&mut self, goal: &Provided) {
        let Self { name, observed, .. } = *self;
        let owner = Some(goal.owner.as_str());
        self.write_labels(Labels { owner, ..observed.labels() });
        let is_recreated = observed.password == Some(PasswordCheck::Impossible);
        let interrupts_auth = is_recreated && name == ROOT && goal.auth == AuthMode::Required;
        self.changes.extend(interrupts_auth.then_some(Change::AuthDisable));
        if is_recreated {
            self.delete_user();
        }
        if name == ROOT {
            self.add_user(Some(&goal.password));
            self.grant(ROOT);
        } else {
            self.present(Some(&goal.password), &goal.grants, false);
            self.set_labels(Labels { owner, is_administrator: goal.is_administrator });
            // The new password must not come with the former roles of an adopted user.
            let is_declared =
                |granted: &String| *granted == role(name) || (goal.is_administrator && granted == ROOT);
            for granted in self.user.clone().into_iter().flatten().filter(|granted| !is_declared(granted)) {
                self.revoke(&granted);
            }
        }
        self.changes.extend(interrupts_auth.then_some(Change::AuthEnable));
        if observed.password == Some(PasswordCheck::Differs) {
            self.change_password(Some(&goal.password));
        }
    }

    pub(super) fn present(&mut self, password: Option<&Password>, grants: &Grants, has_local_role: bool) {
        let Self { name, observed, .. } = *self;
        // First, because the other role alone means that the user had a RaftUser.
        if has_local_role {
            let all_keys = Grants::from([(KeyRange::all(), Access::ReadWrite)]);
            self.set_role(&local_role(name), observed.local_role.as_ref(), &all_keys);
        }
        self.set_role(&role(name), observed.role.as_ref(), grants);
        self.add_user(password);
        self.grant(&role(name));
        if has_local_role {
            self.grant(&local_role(name));
        } else if observed.local_role.is_some() {
            // Last, so that the application never loses access to the keys that its new RaftUser permits.
            self.delete_role(local_role(name));
        }
    }

    /// Writes the labels, and grants or revokes the role `root` as they say.
    pub(super) fn set_labels(&mut self, wanted: Labels<'_>) {
        if self.observed.labels().is_administrator && !wanted.is_administrator {
            self.revoke(ROOT);
        }
        self.write_labels(wanted);
        if wanted.is_administrator {
            self.grant(ROOT);
        }
    }

    /// Revokes the password from a `spec.passwordSecret`, if the user has one.
    pub(super) fn replace_provided_password(&mut self, password: Option<&Password>) {
        if self.user.is_some() && self.observed.labels().owner.is_some() {
            self.change_password(password);
        }
    }

    pub(super) fn delete_user(&mut self) {
        if self.user.take().is_some() {
            self.changes.push(Change::UserDelete { user: self.name.to_owned() });
        }
    }

    pub(super) fn delete_roles(&mut self) {
        if self.observed.role.is_some() {
            self.delete_role(role(self.name));
        }
        if self.observed.local_role.is_some() {
            self.delete_role(local_role(self.name));
        }
        self.write_labels(Labels::default());
    }

    fn write_labels(&mut self, wanted: Labels<'_>) {
        let (role, present, wanted) = (labels::role(self.name), self.labels.take(), wanted.grants());
        if !wanted.is_empty() {
            self.set_role(&role, present.as_ref(), &wanted);
            self.labels = Some(wanted);
        } else if present.is_some() {
            self.delete_role(role);
        }
    }

    fn add_user(&mut self, password: Option<&Password>) {
        if self.user.is_none() {
            self.user = Some(BTreeSet::new());
            self.changes.push(Change::UserAdd { user: self.name.to_owned(), password: password.cloned() });
        }
    }

    fn change_password(&mut self, password: Option<&Password>) {
        self.changes
            .push(Change::UserChangePassword { user: self.name.to_owned(), password: password.cloned() });
    }

    fn grant(&mut self, role: &str) {
        if self.user.as_mut().is_some_and(|roles| roles.insert(role.to_owned())) {
            self.changes.push(Change::UserGrantRole { user: self.name.to_owned(), role: role.to_owned() });
        }
    }

    fn revoke(&mut self, role: &str) {
        if self.user.as_mut().is_some_and(|roles| roles.remove(role)) {
            self.changes.push(Change::UserRevokeRole { user: self.name.to_owned(), role: role.to_owned() });
        }
    }

    /// Grants before it revokes, so that keys in both the old and the new ranges stay accessible.
    fn set_role(&mut self, role: &str, present: Option<&Grants>, wanted: &Grants) {
        if present.is_none() {
            self.changes.push(Change::RoleAdd { role: role.to_owned() });
        }
        for (range, access) in wanted {
            if present.and_then(|present| present.get(range)) != Some(access) {
                let (role, range, access) = (role.to_owned(), range.clone(), *access);
                self.changes.push(Change::RoleGrantPermission { role, range, access });
            }
        }
        for range in present.into_iter().flat_map(Grants::keys).filter(|range| !wanted.contains_key(range)) {
            self.changes.push(Change::RoleRevokePermission { role: role.to_owned(), range: range.clone() });
        }
    }

    fn delete_role(&mut self, role: String) {
        if let Some(roles) = &mut self.user {
            roles.remove(&role);
        }
        self.changes.push(Change::RoleDelete { role });
    }
}

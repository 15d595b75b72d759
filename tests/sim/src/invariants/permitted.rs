//! A command applies only if its sender has the permissions at that point of the log, and is not refused for them otherwise.
//!
//! The model keeps plain lists and tests single keys. It shares no code with the checks that it judges.

use std::collections::{BTreeMap, BTreeSet};

use outrigger_core::auth::{AuthOp, AuthRecord, AuthRefusal, Permission, Principal, ROOT, RolePermission};
use outrigger_core::mvcc::{Command, KvOp, KvRefusal, Put, Txn, TxnOp};
use outrigger_core::types::LeaseId;

use super::Invariant;
use crate::observation::{Authorized, Observation};

/// The kinds of permission that allow an access.
const READ: [i32; 2] = [0, 2];
const WRITE: [i32; 2] = [1, 2];

/// An access, a key and a range end.
type Need<'a> = ([i32; 2], &'a [u8], &'a [u8]);

#[derive(Debug, Default)]
pub(super) struct Permitted {
    is_enabled: bool,
    /// One less than the auth revision.
    changes: u64,
    users: BTreeMap<String, User>,
    roles: BTreeMap<String, Vec<Permission>>,
}

#[derive(Debug, Default)]
struct User {
    password_revision: u64,
    roles: BTreeSet<String>,
}

impl Invariant for Permitted {
    fn name(&self) -> &'static str {
        "a command applies only with permission"
    }

    fn observe(&mut self, seen: &Observation) -> Result<(), String> {
        let Observation::Authorized(seen) = seen else { return Ok(()) };
        let (command, leased, refusal) = match seen {
            Authorized::Recovered(records) => {
                *self = Self::of(records);
                return Ok(());
            }
            Authorized::Applied { command, leased, refusal } => (command, leased, refusal.as_ref()),
        };
        let denials = [AuthRefusal::UserEmpty, AuthRefusal::OldRevision, AuthRefusal::PermissionDenied];
        match (self.allows(command, leased), refusal) {
            (false, None) => return Err(format!("{command:?} was applied, with {self:?}")),
            (true, Some(KvRefusal::Auth(why))) if denials.contains(why) => {
                return Err(format!("{command:?} was refused ({why}), with {self:?}"));
            }
            (_, _) => {}
        }
        if let (Some(KvOp::Auth(change)), None) = (&command.op, refusal) {
            change.op.iter().for_each(|op| self.change(op));
        }
        Ok(())
    }
}

impl Permitted {
    fn of(records: &[AuthRecord]) -> Self {
        let (mut model, mut name) = (Self::default(), "");
        for record in records {
            match record {
                AuthRecord::State(state) => {
                    (model.is_enabled, model.changes) = (state.is_enabled, state.revision - 1)
                }
                AuthRecord::Role(role) => name = role,
                AuthRecord::Permission(held) => {
                    model.roles.entry(name.into()).or_default().push(held.clone())
                }
                AuthRecord::User(user) => {
                    name = &user.credentials.name;
                    model.user(name).password_revision = user.password_revision;
                }
                AuthRecord::UserRole(role) => model.user(name).roles.extend([role.clone()]),
            }
        }
        model
    }

    fn user(&mut self, name: &str) -> &mut User {
        self.users.entry(name.into()).or_default()
    }

    /// Follows a change that succeeded.
    fn change(&mut self, op: &AuthOp) {
        let mut raises_revision = true;
        match op {
            AuthOp::SetEnabled(is_enabled) => {
                raises_revision = self.is_enabled && !is_enabled;
                self.is_enabled = *is_enabled;
            }
            AuthOp::AddUser(user) | AuthOp::ChangePassword(user) => {
                let revision = self.changes + 2;
                self.user(&user.name).password_revision = revision;
            }
            AuthOp::DeleteUser(name) => drop(self.users.remove(name)),
            AuthOp::GrantRole(grant) => {
                raises_revision = self.user(&grant.user).roles.insert(grant.role.clone())
            }
            AuthOp::RevokeRole(grant) => self.user(&grant.user).roles.retain(|role| *role != grant.role),
            AuthOp::AddRole(_) => {}
            AuthOp::DeleteRole(name) => {
                self.roles.remove(name);
                self.users.values_mut().for_each(|user| user.roles.retain(|role| role != name));
            }
            AuthOp::GrantPermission(grant) => self.without(grant).extend(grant.permission.clone()),
            AuthOp::RevokePermission(grant) => {
                self.without(grant);
            }
            AuthOp::AddToken(_) => raises_revision = false,
        }
        self.changes += u64::from(raises_revision);
    }

    fn without(&mut self, grant: &RolePermission) -> &mut Vec<Permission> {
        let held = self.roles.entry(grant.role.clone()).or_default();
        held.retain(|one| {
            grant.permission.as_ref().is_none_or(|it| (&it.key, &it.end) != (&one.key, &one.end))
        });
        held
    }

    fn allows(&self, command: &Command, leased: &[(LeaseId, Vec<u8>)]) -> bool {
        let who = command.principal.as_ref();
        let Some(op) =
            command.op.as_ref().filter(|_| self.is_enabled && !who.is_some_and(|who| who.is_internal))
        else {
            return true;
        };
        let is_admin =
            who.and_then(|who| self.users.get(&who.name)).is_some_and(|user| user.roles.contains(ROOT));
        let mut needs = Needs { leased, all: Vec::new() };
        match op {
            KvOp::AutoCompact(_)
            | KvOp::AppCommand(_)
            | KvOp::AppBatch(_)
            | KvOp::RememberKeys(_)
            | KvOp::Amend(_)
            | KvOp::SetAppLimit(_)
            | KvOp::SaveApp(_)
            | KvOp::SkipApp(_)
            | KvOp::DeclareLoss(_)
            | KvOp::SetAppVersion(_) => {
                return true;
            }
            KvOp::Compact(_) | KvOp::SetAlarm(_) | KvOp::Auth(_) => return is_admin,
            KvOp::LeaseGrant(_) => {}
            KvOp::LeaseRevoke(_) if is_admin => {}
            KvOp::LeaseRevoke(revoke) => needs.lease(revoke.id),
            KvOp::Put(put) => needs.put(put),
            KvOp::DeleteRange(delete) => needs.write(&delete.range.key, &delete.range.end, delete.prev_kv),
            KvOp::Txn(txn) => needs.txn(txn),
        }
        who.is_some_and(|who| needs.all.iter().all(|need| self.has(who, *need)))
    }

    fn has(&self, who: &Principal, (kinds, start, end): Need<'_>) -> bool {
        let Some(user) = self.users.get(&who.name) else { return false };
        if who.revision < user.password_revision || (who.is_pinned && who.revision <= self.changes) {
            return false;
        }
        let held = || {
            let all = user.roles.iter().filter_map(|role| self.roles.get(role)).flatten();
            all.filter(|one| kinds.contains(&one.kind))
        };
        // The first key without a permission is the range's first, or the first after some permission.
        let after = held()
            .map(|one| if one.end.is_empty() { [&one.key[..], &[0]].concat() } else { one.end.to_vec() });
        let mut keys = after.chain([start.to_vec()]).filter(|key| holds(start, end, key));
        user.roles.contains(ROOT) || keys.all(|key| held().any(|one| holds(&one.key, &one.end, &key)))
    }
}

fn holds(start: &[u8], end: &[u8], key: &[u8]) -> bool {
    key == start || (key > start && (end == [0] || key < end))
}

/// Collects what a command needs.
struct Needs<'a> {
    leased: &'a [(LeaseId, Vec<u8>)],
    all: Vec<Need<'a>>,
}

impl<'a> Needs<'a> {
    fn write(&mut self, key: &'a [u8], end: &'a [u8], prev_kv: bool) {
        self.all.push((WRITE, key, end));
        self.all.extend(prev_kv.then_some((READ, key, end)));
    }

    fn lease(&mut self, id: i64) {
        for (_, key) in self.leased.iter().filter(|(lease, _)| lease.0 == id) {
            self.write(key, &[], false);
        }
    }

    fn put(&mut self, put: &'a Put) {
        self.write(&put.key, &[], put.prev_kv);
        self.lease(put.lease);
    }

    fn txn(&mut self, txn: &'a Txn) {
        self.all.extend(txn.compare.iter().map(|it| (READ, &it.range.key[..], &it.range.end[..])));
        for op in txn.success.iter().chain(&txn.failure).filter_map(|operation| operation.op.as_ref()) {
            match op {
                TxnOp::Range(read) => self.all.push((READ, &read.range.key[..], &read.range.end[..])),
                TxnOp::Put(put) => self.put(put),
                TxnOp::DeleteRange(delete) => {
                    self.write(&delete.range.key, &delete.range.end, delete.prev_kv)
                }
                TxnOp::Txn(nested) => self.txn(nested),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use outrigger_core::auth::{Credentials, UserRole};

    use super::super::traces::*;
    use super::*;

    const NAME: &str = "a command applies only with permission";

    fn seen(op: KvOp, who: Option<Principal>, refusal: Option<AuthRefusal>) -> Observation {
        let (command, refusal) = (Box::new(Command::by(op, who)), refusal.map(KvRefusal::Auth));
        Observation::Authorized(Authorized::Applied { command, leased: Vec::new(), refusal })
    }

    #[test]
    fn a_write_after_a_revocation_and_a_refusal_before_it() {
        let permission = Some(Permission { kind: 1, key: "a".into(), end: "c".into() });
        let grant = RolePermission { role: "app".into(), permission };
        let change = |op: AuthOp| seen(op.into(), Some(Principal::internal()), None);
        let granted = [
            change(AuthOp::AddUser(Credentials { name: "alice".into(), ..Credentials::default() })),
            change(AuthOp::GrantRole(UserRole { user: "alice".into(), role: "app".into() })),
            change(AuthOp::GrantPermission(grant.clone())),
            change(AuthOp::SetEnabled(true)),
        ];
        let trace = |rest: &[Observation]| [&granted[..], rest].concat();
        let put = || KvOp::Put(Put { key: "b".into(), ..Put::default() });
        let applied = || seen(put(), Some(Principal::user("alice", 4)), None);
        let denied = || seen(put(), Some(Principal::user("alice", 4)), Some(AuthRefusal::PermissionDenied));
        let revoked = || change(AuthOp::RevokePermission(grant.clone()));
        breaks_nothing(&trace(&[applied(), revoked(), denied()]));
        breaks_only(NAME, &trace(&[revoked(), applied()]));
        breaks_only(NAME, &trace(&[denied()]));
        breaks_only(NAME, &trace(&[seen(put(), None, None)]));
    }
}

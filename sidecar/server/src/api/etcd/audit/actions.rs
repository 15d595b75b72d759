//! Which parts of a command are audited, and what their lines say. Values and password hashes are never read here.

use bytes::Bytes;
use outrigger_core::auth::{AuthOp, PermissionKind, RolePermission, UserRole};
use outrigger_core::mvcc::{AlarmKind, KeyRange, KvOp, OpAnswer, Put, Txn, TxnOp};
use outrigger_proto::status_json::hex;
use serde::Serialize;
use serde_json::{Value, json};

use crate::audit::{Class, Text};

/// The `request` of one line.
#[derive(Debug, Serialize)]
#[serde(tag = "op", rename_all = "lowercase")]
pub(super) enum Action {
    Put {
        key: Text,
        #[serde(skip_serializing_if = "Option::is_none")]
        lease: Option<String>,
    },
    Delete {
        key: Text,
        #[serde(skip_serializing_if = "Option::is_none")]
        range_end: Option<Text>,
        #[serde(skip_serializing_if = "Option::is_none")]
        deleted: Option<i64>,
    },
    Revoke {
        lease: String,
    },
    #[serde(untagged)]
    Admin(Value),
}

impl Action {
    pub(super) const fn class(&self) -> Class {
        match self {
            Self::Admin(_) => Class::Admin,
            Self::Delete { range_end: Some(_), .. } => Class::Delete,
            Self::Put { .. } | Self::Delete { .. } | Self::Revoke { .. } => Class::Write,
        }
    }
}

/// The place of an operation in a transaction.
#[derive(Clone, Copy, Debug)]
struct Step {
    is_success: bool,
    index: usize,
}

/// The audited actions of a request, each with its path through nested transactions.
///
/// Each gets its own line, so that a long transaction cannot hide one behind a limit on the size of a line.
#[derive(Debug, Default)]
pub(in crate::api::etcd) struct Actions(Vec<(Vec<Step>, Action)>);

impl Actions {
    pub(super) fn admin(details: Value) -> Self {
        Self(vec![(Vec::new(), Action::Admin(details))])
    }

    pub(super) fn of(op: &KvOp, prefixes: &[Bytes]) -> Self {
        let mut actions = Self::default();
        let action = match op {
            KvOp::Put(request) => put(request, prefixes),
            KvOp::DeleteRange(request) => delete(&request.range, prefixes),
            KvOp::Txn(txn) => {
                actions.add_txn(txn, prefixes, &mut Vec::new());
                None
            }
            // Which keys it deletes is known only to the applier.
            KvOp::LeaseRevoke(revoke) => {
                (!prefixes.is_empty()).then(|| Action::Revoke { lease: lease(revoke.id) })
            }
            KvOp::Compact(compact) => Some(Action::Admin(json!({ "revision": compact.revision }))),
            KvOp::SetAlarm(alarm) => Some(Action::Admin(json!({
                "action": if alarm.is_raised { "activate" } else { "deactivate" },
                "alarm": if alarm.kind == AlarmKind::Corrupt as i32 { "CORRUPT" } else { "NOSPACE" },
                "member_id": hex(alarm.member),
            }))),
            KvOp::Auth(command) => command.op.as_ref().and_then(auth).map(Action::Admin),
            KvOp::LeaseGrant(_)
            | KvOp::AppCommand(_)
            | KvOp::AppBatch(_)
            | KvOp::RememberKeys(_)
            | KvOp::Amend(_)
            | KvOp::SetAppLimit(_)
            | KvOp::SaveApp(_)
            | KvOp::AutoCompact(_)
            | KvOp::SkipApp(_)
            | KvOp::DeclareLoss(_)
            | KvOp::SetAppVersion(_) => None,
        };
        actions.0.extend(action.map(|action| (Vec::new(), action)));
        actions
    }

    fn add_txn(&mut self, txn: &Txn, prefixes: &[Bytes], path: &mut Vec<Step>) {
        for (is_success, branch) in [(true, &txn.success), (false, &txn.failure)] {
            for (index, operation) in branch.iter().enumerate() {
                path.push(Step { is_success, index });
                let action = match &operation.op {
                    Some(TxnOp::Put(request)) => put(request, prefixes),
                    Some(TxnOp::DeleteRange(request)) => delete(&request.range, prefixes),
                    Some(TxnOp::Txn(nested)) => {
                        self.add_txn(nested, prefixes, path);
                        None
                    }
                    Some(TxnOp::Range(_)) | None => None,
                };
                self.0.extend(action.map(|action| (path.clone(), action)));
                path.pop();
            }
        }
    }

    /// Removes the actions in branches that did not run, and notes how many keys each delete removed.
    pub(super) fn keep_applied(&mut self, answer: &OpAnswer) {
        self.0.retain_mut(|(path, action)| {
            let found = path.iter().try_fold(answer, |answer, step| {
                let OpAnswer::Txn { succeeded, answers } = answer else { return None };
                answers.get(step.index).filter(|_| *succeeded == step.is_success).map(|(_, answer)| answer)
            });
            if let (Action::Delete { deleted, .. }, Some(OpAnswer::DeleteRange { deleted: count, .. })) =
                (action, found)
            {
                *deleted = Some(*count);
            }
            found.is_some()
        });
    }

    pub(in crate::api::etcd) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Action> {
        self.0.iter().map(|(_, action)| action)
    }
}

fn is_chosen(key: &[u8], prefixes: &[Bytes]) -> bool {
    prefixes.iter().any(|prefix| key.starts_with(prefix))
}

/// As etcdctl prints it. A JSON number would lose digits in most readers.
fn lease(id: i64) -> String {
    format!("{}{}", if id < 0 { "-" } else { "" }, hex(id.unsigned_abs()))
}

fn put(put: &Put, prefixes: &[Bytes]) -> Option<Action> {
    is_chosen(&put.key, prefixes)
        .then(|| Action::Put { key: Text::new(&put.key), lease: (put.lease != 0).then(|| lease(put.lease)) })
}

fn delete(KeyRange { key, end }: &KeyRange, prefixes: &[Bytes]) -> Option<Action> {
    let range_end = (!end.is_empty()).then(|| Text::new(end));
    (range_end.is_some() || is_chosen(key, prefixes)).then(|| Action::Delete {
        key: Text::new(key),
        range_end,
        deleted: None,
    })
}

fn auth(op: &AuthOp) -> Option<Value> {
    Some(match op {
        AuthOp::SetEnabled(_) => json!({}),
        AuthOp::AddUser(user) | AuthOp::ChangePassword(user) => json!({ "user": Text::new(&user.name) }),
        AuthOp::DeleteUser(user) => json!({ "user": Text::new(user) }),
        AuthOp::GrantRole(UserRole { user, role }) | AuthOp::RevokeRole(UserRole { user, role }) => {
            json!({ "user": Text::new(user), "role": Text::new(role) })
        }
        AuthOp::AddRole(role) | AuthOp::DeleteRole(role) => json!({ "role": Text::new(role) }),
        AuthOp::GrantPermission(RolePermission { role, permission })
        | AuthOp::RevokePermission(RolePermission { role, permission }) => {
            let permission = permission.clone().unwrap_or_default();
            let kinds = [
                (PermissionKind::Read, "Read"),
                (PermissionKind::Write, "Write"),
                (PermissionKind::ReadWrite, "ReadWrite"),
            ];
            let access =
                kinds.into_iter().find_map(|(kind, name)| (kind as i32 == permission.kind).then_some(name));
            json!({
                "role": Text::new(role),
                "access": access.filter(|_| matches!(op, AuthOp::GrantPermission(_))),
                "key": Text::new(permission.key),
                "range_end": Text::new(permission.end),
            })
        }
        AuthOp::AddToken(_) => return None,
    })
}

//! Which permissions a command needs. The rules are those of etcd's `etcdserver/apply/auth.go`.

use crate::auth::{Access, Auth, AuthCommand, AuthOp, AuthRefusal, End, Principal};
use crate::lease::Leases;
use crate::mvcc::commands::command::{DeleteRange, KeyRange, KvOp, Put, Txn, TxnOp};
use crate::mvcc::state::view::View;
use crate::types::LeaseId;

type Outcome = Result<(), AuthRefusal>;

impl View {
    /// Checks that `who` may send this operation. Applying makes the same check.
    ///
    /// # Errors
    /// The first check that fails.
    pub fn authorize(&self, who: Option<&Principal>, op: &KvOp) -> Outcome {
        self.rights(who).op(op)
    }

    /// Like [`View::authorize`], for a transaction that is answered from this view.
    ///
    /// # Errors
    /// The first check that fails.
    pub fn authorize_txn(&self, who: Option<&Principal>, txn: &Txn) -> Outcome {
        self.rights(who).txn(txn)
    }

    /// Checks that `who` has `access` to every key of the lease. A lease that does not exist has no keys.
    ///
    /// # Errors
    /// As [`Auth::check_range`].
    pub fn authorize_lease(&self, who: Option<&Principal>, access: Access, lease: LeaseId) -> Outcome {
        self.rights(who).lease(access, lease)
    }

    fn rights<'a>(&'a self, who: Option<&'a Principal>) -> Rights<'a> {
        Rights { auth: &self.auth, leases: Some(&self.leases), who }
    }
}

impl Auth {
    /// Like [`View::authorize`], but without the keys of leases. It needs no view, and keeps most refused writes out of the WAL.
    ///
    /// # Errors
    /// The first check that fails.
    pub fn authorize(&self, who: Option<&Principal>, op: &KvOp) -> Outcome {
        Rights { auth: self, leases: None, who }.op(op)
    }
}

/// Walks a request, and checks each permission that it needs.
struct Rights<'a> {
    auth: &'a Auth,
    leases: Option<&'a Leases>,
    who: Option<&'a Principal>,
}

impl Rights<'_> {
    fn op(&self, op: &KvOp) -> Outcome {
        if !self.auth.is_enabled() {
            return Ok(());
        }
        match op {
            KvOp::Put(put) => self.put(put),
            KvOp::DeleteRange(delete) => self.delete(delete),
            KvOp::Txn(txn) => self.txn(txn),
            KvOp::LeaseGrant(_) => self.auth.check_user(self.who),
            KvOp::LeaseRevoke(revoke) => {
                self.auth.check_user(self.who)?;
                self.lease(Access::Write, LeaseId(revoke.id))
            }
            // The client port cannot send these. A token is proposed once its password is verified.
            KvOp::Auth(AuthCommand { op: Some(AuthOp::AddToken(_)) })
            | KvOp::AutoCompact(_)
            | KvOp::AppCommand(_)
            | KvOp::AppBatch(_)
            | KvOp::RememberKeys(_)
            | KvOp::Amend(_)
            | KvOp::SetAppLimit(_)
            | KvOp::SkipApp(_)
            | KvOp::DeclareLoss(_)
            | KvOp::SetAppVersion(_)
            | KvOp::SaveApp(_) => Ok(()),
            KvOp::Compact(_) | KvOp::SetAlarm(_) | KvOp::Auth(_) => self.auth.check_admin(self.who),
        }
    }

    /// Both branches are checked, whichever of them would run.
    fn txn(&self, txn: &Txn) -> Outcome {
        txn.compare.iter().try_for_each(|compare| self.range(Access::Read, &compare.range))?;
        txn.success.iter().chain(&txn.failure).try_for_each(|operation| match &operation.op {
            Some(TxnOp::Range(read)) => self.range(Access::Read, &read.range),
            Some(TxnOp::Put(put)) => self.put(put),
            Some(TxnOp::DeleteRange(delete)) => self.delete(delete),
            Some(TxnOp::Txn(nested)) => self.txn(nested),
            None => Ok(()),
        })
    }

    fn put(&self, put: &Put) -> Outcome {
        self.auth.check_range(self.who, Access::Write, &put.key, &[])?;
        if put.lease != 0 {
            // Otherwise the new key could prevent the lease's owner from revoking it.
            self.lease(Access::Write, LeaseId(put.lease))?;
        }
        if put.prev_kv { self.auth.check_range(self.who, Access::Read, &put.key, &[]) } else { Ok(()) }
    }

    fn delete(&self, delete: &DeleteRange) -> Outcome {
        self.range(Access::Write, &delete.range)?;
        if delete.prev_kv { self.range(Access::Read, &delete.range) } else { Ok(()) }
    }

    fn range(&self, access: Access, range: &KeyRange) -> Outcome {
        self.auth.check_range(self.who, access, &range.key, &range.end)
    }

    /// Checks one key for each permitted range, so the time does not grow with the number of keys under a prefix.
    fn lease(&self, access: Access, id: LeaseId) -> Outcome {
        let Some(leases) = self.leases.filter(|_| self.auth.check_admin(self.who).is_err()) else {
            return Ok(());
        };
        let mut from: &[u8] = &[];
        while let Some(key) = leases.first_key_from(id, from) {
            let End::Before(end) = self.auth.check_from(self.who, access, key)? else { break };
            from = end;
        }
        Ok(())
    }
}

//! Users who write while an administrator changes their permissions, and enables and disables auth.
//!
//! As on the client port, a member proposes only what its own state allows. So a command is refused at apply only if a change overtook it.
//! The other clients act as `root`, whom these changes leave alone.

use bytes::Bytes;
use outrigger_core::applier::{ApplyItem, ApplyKind, Output};
use outrigger_core::auth::{
    Auth, AuthOp, AuthRefusal, Credentials, Permission, Principal, ROOT, RolePermission, UserRole,
};
use outrigger_core::mvcc::{
    Command, DeleteRange, KeyRange, KvOp, KvRefusal, LeaseGrant, LeaseRevoke, Put, Txn, TxnOp, TxnOperation,
    View,
};
use outrigger_core::types::ClusterId;

use super::calls::LEASES;
use super::end::Ending;
use super::event::Happening;
use super::process::{NodeInput, Process};
use super::{MS, SECOND, World, apps};
use crate::observation::{Authorized, Observation};
use crate::random::Random;

const PURPOSE: u64 = 0xa071;
/// The users' client number. Nobody waits for their responses: the replay of the log is checked instead.
const CALLER: usize = apps::CALLER - 2;
/// Users, roles and keys are few, so that changes and writes conflict.
const NAMES: usize = 3;
const KEYS: usize = 5;

#[derive(Debug)]
pub(super) struct Users(Random);

/// What the other clients send with their commands to a member with this state.
pub(super) fn root(auth: &Auth) -> Option<Principal> {
    auth.is_enabled().then(|| Principal::user(ROOT, auth.revision()))
}

impl Users {
    pub(super) fn new(seed: u64) -> Self {
        Self(Random::new(seed, PURPOSE))
    }

    fn command(&mut self, auth: &Auth) -> Command {
        let user = Principal {
            is_pinned: self.0.chance(200),
            ..Principal::user(self.name("user"), auth.revision())
        };
        let user = auth.is_enabled().then_some(user);
        if self.0.chance(650) {
            return Command::by(self.write(), user);
        }
        let change = match auth.user(ROOT) {
            None => AuthOp::AddUser(Credentials { name: ROOT.into(), ..Credentials::default() }),
            Some(root) if !root.has_role(ROOT) => {
                AuthOp::GrantRole(UserRole { user: ROOT.into(), role: ROOT.into() })
            }
            Some(_) => self.change(auth),
        };
        Command::by(change.into(), if self.0.chance(100) { user } else { root(auth) })
    }

    fn change(&mut self, auth: &Auth) -> AuthOp {
        let (user, role) = (self.name("user"), self.name("role"));
        let credentials = Credentials { name: user.clone(), ..Credentials::default() };
        let granted =
            UserRole { user: user.clone(), role: if self.0.chance(50) { ROOT.into() } else { role.clone() } };
        match self.0.below(32) {
            0 => AuthOp::SetEnabled(false),
            1..=4 => AuthOp::SetEnabled(true),
            5..=7 => AuthOp::AddUser(credentials),
            8 => AuthOp::DeleteUser(user),
            9 => AuthOp::ChangePassword(credentials),
            10..=12 => AuthOp::AddRole(role),
            13 => AuthOp::DeleteRole(role),
            14..=18 => AuthOp::GrantRole(granted),
            19..=21 => AuthOp::RevokeRole(granted),
            22..=27 => {
                let KeyRange { key, end } = self.range();
                let permission = Some(Permission { kind: self.0.below(3) as i32, key, end });
                AuthOp::GrantPermission(RolePermission { role, permission })
            }
            _ => {
                let held: Vec<&Permission> =
                    auth.role(&role).into_iter().flat_map(|role| role.permissions()).collect();
                let permission = self.0.pick(&held).copied().cloned();
                AuthOp::RevokePermission(RolePermission { role, permission })
            }
        }
    }

    fn write(&mut self) -> KvOp {
        let lease = self.0.within(1, LEASES + 1) as i64;
        let put = Put { key: self.range().key, prev_kv: self.0.chance(200), ..Put::default() };
        let delete = DeleteRange { range: self.range(), prev_kv: self.0.chance(200) };
        let only = |op| vec![TxnOperation { op: Some(op) }];
        match self.0.below(12) {
            0 => KvOp::LeaseGrant(LeaseGrant { id: lease, ttl_seconds: 5 }),
            1 => KvOp::LeaseRevoke(LeaseRevoke { id: lease }),
            2 | 3 => KvOp::Put(Put { lease, ..put }),
            4 | 5 => KvOp::DeleteRange(delete),
            6 => {
                let nested = Txn { success: only(TxnOp::Put(put)), ..Txn::default() };
                let (success, failure) = (only(TxnOp::Txn(nested)), only(TxnOp::DeleteRange(delete)));
                KvOp::Txn(Txn { success, failure, ..Txn::default() })
            }
            _ => KvOp::Put(put),
        }
    }

    fn name(&mut self, kind: &str) -> String {
        format!("{kind}-{}", self.0.below(NAMES))
    }

    /// One key, or a range of keys that no other client uses.
    fn range(&mut self) -> KeyRange {
        let (first, count) = (self.0.below(KEYS), self.0.below(KEYS));
        let key = |number: usize| Bytes::from(format!("u{number}"));
        KeyRange { key: key(first), end: if count == 0 { Bytes::new() } else { key(first + count) } }
    }
}

impl World {
    pub(super) fn start_users(&mut self) {
        if self.schedule.auth {
            self.after(SECOND, Happening::Users);
        }
    }

    /// Sends a burst of commands to random members, until the faults end.
    pub(super) fn users_act(&mut self) {
        if self.now >= u64::from(self.schedule.seconds) * SECOND {
            return;
        }
        for _ in 0..self.users.0.within(1, 9) {
            let pod = self.users.0.below(self.pods.len()) as u8;
            self.with_process(pod, Self::propose_as_user);
        }
        let pause = self.users.0.within(10 * MS, 2 * SECOND);
        self.after(pause, Happening::Users);
    }

    fn propose_as_user(&mut self, process: &mut Process) -> Ending {
        let Some(running) = process.running() else { return Ending::GoesOn };
        let command = self.users.command(running.view.auth());
        let is_allowed = |op| running.view.authorize(command.principal.as_ref(), op).is_ok();
        if !command.op.as_ref().is_some_and(is_allowed) || command.needs() > running.own.level {
            return Ending::GoesOn;
        }
        let input = NodeInput::Propose { command: command.encode_to_bytes(), caller: (CALLER, self.now) };
        self.node_inputs(process, [input])
    }

    /// Tells the invariants the result of a committed command; `before` is the state that it was applied to.
    pub(super) fn see_authorized(
        &mut self,
        cluster: ClusterId,
        item: &ApplyItem,
        before: &View,
        output: &Output,
    ) {
        let (ApplyKind::Command { command, .. }, Output::Kv(answer)) = (&item.kind, output) else { return };
        let Some(command) = Command::from_bytes(command) else { return };
        let refusal = answer.result.as_ref().err().cloned();
        if refusal == Some(KvRefusal::Auth(AuthRefusal::PermissionDenied)) {
            self.coverage.note("command overtaken by a revocation");
        } else if refusal == Some(KvRefusal::Auth(AuthRefusal::UserEmpty)) {
            self.coverage.note("anonymous command overtaken by enabling auth");
        }
        let leases = before.leases();
        let leased =
            leases.iter().flat_map(|lease| leases.keys(lease.id).map(move |key| (lease.id, key.to_vec())));
        let seen = Authorized::Applied { command: Box::new(command), leased: leased.collect(), refusal };
        self.observe(cluster, &Observation::Authorized(seen));
    }
}

//! Permission checks: every read and write of a client passes through here.
//!
//! A read is checked on the view that answers it. A write is checked before it is proposed, and again when it is applied. This
//! member may lag behind the one that issued a token or granted a permission, so it catches up once before it denies a request.

use std::sync::Arc;

use outrigger_core::auth::{Access, Auth, AuthRefusal, Principal};
use outrigger_core::mvcc::{self, Answer, Command, KeyRange, KvOp, KvRefusal, View};

use super::audit::Actions;
use super::caller::Caller;
use super::context::ClientContext;
use super::errors::ClientError;
use crate::api::NO_STATE;
use crate::api::auth::Denial;
use crate::handle::inbox::NodeHandle;
use crate::handle::publication::Published;

/// The result of a permission check.
pub(super) type Allowed = Result<(), AuthRefusal>;

/// A denial that is not recorded yet.
#[derive(Debug)]
pub(super) struct Denied {
    denial: Denial,
    who: Option<Principal>,
}

/// This member's newest users and roles.
///
/// # Errors
/// `NotServing` before it has the cluster's state.
pub(super) fn newest(node: &NodeHandle) -> Result<Arc<Auth>, ClientError> {
    node.auth().ok_or_else(|| ClientError::NotServing(NO_STATE.to_owned()))
}

/// Whether `who` may read the range.
pub(super) fn may_read(auth: &Auth, who: Option<&Principal>, range: &KeyRange) -> Allowed {
    auth.check_range(who, Access::Read, &range.key, &range.end)
}

impl ClientContext {
    /// Identifies the caller and applies a rule; returns the user.
    pub(super) fn check(
        &self,
        caller: &Caller,
        auth: &Auth,
        rule: impl FnOnce(Option<&Principal>) -> Allowed,
    ) -> Result<Option<Principal>, Denied> {
        let who = caller.identify(&self.auth, auth).map_err(|denial| Denied { denial, who: None })?;
        match rule(who.as_ref()) {
            Ok(()) => Ok(who),
            Err(refusal) => Err(Denied { denial: refusal.into(), who }),
        }
    }

    /// Counts and logs a denial on its way to the client.
    pub(super) fn deny(&self, caller: &Caller, denial: impl Into<Denial>, user: Option<&str>) -> ClientError {
        let denial = denial.into();
        self.audit_denial(caller, denial, user, Actions::default());
        self.deny_unaudited(caller, denial, user)
    }

    /// As [`ClientContext::deny`], after a failed check of a request with these actions.
    fn deny_checked(&self, caller: &Caller, denied: &Denied, actions: Actions) -> ClientError {
        let user = denied.who.as_ref().map(|who| who.name.as_str());
        self.audit_denial(caller, denied.denial, user, actions);
        self.deny_unaudited(caller, denied.denial, user)
    }

    fn deny_unaudited(&self, caller: &Caller, denial: Denial, user: Option<&str>) -> ClientError {
        self.auth.denials.record(denial, user, caller.address());
        ClientError::Denied(denial)
    }

    /// As [`ClientContext::check`], for a final decision.
    pub(super) fn enforce(
        &self,
        caller: &Caller,
        auth: &Auth,
        rule: impl FnOnce(Option<&Principal>) -> Allowed,
    ) -> Result<Option<Principal>, ClientError> {
        self.check(caller, auth, rule)
            .map_err(|denied| self.deny_checked(caller, &denied, Actions::default()))
    }

    /// Verifies a new JWT, and waits for the changes that were acknowledged so far. Without a leader, the local state decides.
    pub(super) async fn catch_up(&self, node: &NodeHandle, caller: &Caller) {
        // Boxed, so that the futures of allowed requests stay small.
        Box::pin(async {
            if let Some(token) = caller.token() {
                self.auth.verify_signature(token).await;
            }
            if node.status().leader.is_some() {
                drop(node.read_barrier().await);
            }
        })
        .await;
    }

    /// Identifies the caller of a new stream now, because its token may expire before its first request. Each request is still checked.
    pub(super) async fn stream_caller(&self, node: &NodeHandle, caller: Caller) -> Caller {
        let caller = caller.of_stream();
        let identify = || node.auth().is_some_and(|auth| caller.identify(&self.auth, &auth).is_ok());
        if caller.token().is_some() && !identify() {
            self.catch_up(node, &caller).await;
            identify();
        }
        caller
    }

    /// Applies a rule to the newest users and roles; returns the user.
    pub(super) async fn authorize(
        &self,
        node: &NodeHandle,
        caller: &Caller,
        rule: impl Fn(&Auth, Option<&Principal>) -> Allowed,
    ) -> Result<Option<Principal>, ClientError> {
        self.authorize_actions(node, caller, rule, Actions::default).await
    }

    /// As [`ClientContext::authorize`]; the audit log shows the `actions` of a denied request.
    async fn authorize_actions(
        &self,
        node: &NodeHandle,
        caller: &Caller,
        rule: impl Fn(&Auth, Option<&Principal>) -> Allowed,
        actions: impl FnOnce() -> Actions,
    ) -> Result<Option<Principal>, ClientError> {
        let auth = newest(node)?;
        if let Ok(who) = self.check(caller, &auth, |who| rule(&auth, who)) {
            return Ok(who);
        }
        self.catch_up(node, caller).await;
        let auth = newest(node)?;
        self.check(caller, &auth, |who| rule(&auth, who))
            .map_err(|denied| self.deny_checked(caller, &denied, actions()))
    }

    /// As [`ClientContext::view`], if the rule allows the caller to read that view.
    pub(super) async fn authorized_view(
        &self,
        node: &NodeHandle,
        caller: &Caller,
        serializable: bool,
        rule: impl Fn(&View, Option<&Principal>) -> Allowed,
    ) -> Result<Arc<Published>, ClientError> {
        let published = self.view(node, serializable).await?;
        if self.check(caller, published.kv.auth(), |who| rule(&published.kv, who)).is_ok() {
            return Ok(published);
        }
        drop(published);
        self.catch_up(node, caller).await;
        let published = self.view(node, true).await?;
        self.enforce(caller, published.kv.auth(), |who| rule(&published.kv, who))?;
        Ok(published)
    }

    /// Validates an operation, proposes it as the caller, and returns its answer, which may be a refusal.
    ///
    /// # Errors
    /// What is wrong with the operation, that the caller may not make it, or why the node does not take it.
    pub(super) async fn propose(
        &self,
        node: &NodeHandle,
        caller: &Caller,
        op: KvOp,
    ) -> Result<Answer, ClientError> {
        let command = Command::new(op);
        mvcc::validate(&command)?;
        self.propose_valid(node, caller, command).await
    }

    /// As [`ClientContext::propose`], for a command that is validated.
    pub(super) async fn propose_valid(
        &self,
        node: &NodeHandle,
        caller: &Caller,
        mut command: Command,
    ) -> Result<Answer, ClientError> {
        let mut is_first = true;
        loop {
            let rule = |auth: &Auth, who: Option<&Principal>| {
                command.op.as_ref().map_or(Ok(()), |op| auth.authorize(who, op))
            };
            let who = self.authorize_actions(node, caller, rule, || self.audited_actions(&command)).await?;
            command.principal = who;
            let user = command.principal.as_ref().map(|who| who.name.clone());
            // While auth is disabled, an entry names no user. If AuthEnable overtakes it, it is proposed again with one.
            let may_repeat = is_first && user.is_none() && caller.has_credentials(&self.auth);
            let copy = may_repeat.then(|| Box::new(command.clone()));
            let actions = self.audited_actions(&command);
            let is_audited = !actions.is_empty();
            let answer = if is_audited {
                self.submit_audited(node, caller, command, actions).await?
            } else {
                self.submit(node, command).await?
            };
            let Err(KvRefusal::Auth(refusal)) = &answer.result else { return Ok(answer) };
            match (*refusal, copy) {
                (AuthRefusal::UserEmpty, Some(copy)) => (command, is_first) = (*copy, false),
                (refusal, _) if !Denial::is_about_caller(refusal) => return Ok(answer),
                (refusal, _) if is_audited => {
                    return Err(self.deny_unaudited(caller, refusal.into(), user.as_deref()));
                }
                (refusal, _) => return Err(self.deny(caller, refusal, user.as_deref())),
            }
        }
    }
}

/// The permission of a long call to read a range. The call outlives its token, but not its permission or its user.
#[derive(Clone, Debug)]
pub(super) struct ReadPermit {
    context: ClientContext,
    node: Arc<NodeHandle>,
    caller: Caller,
    range: KeyRange,
}

impl ReadPermit {
    pub(super) async fn new(
        context: &ClientContext,
        node: &Arc<NodeHandle>,
        caller: &Caller,
        range: KeyRange,
    ) -> Result<Self, ClientError> {
        let who = context.authorize(node, caller, |auth, who| may_read(auth, who, &range)).await?;
        Ok(Self {
            context: context.clone(),
            node: Arc::clone(node),
            caller: caller.lasting(who.as_ref()),
            range,
        })
    }

    pub(super) const fn caller(&self) -> &Caller {
        &self.caller
    }

    /// Call this after reading: the newest permissions are at least as new as anything that was read.
    pub(super) fn check(&self) -> Result<(), ClientError> {
        let auth = newest(&self.node)?;
        self.context.enforce(&self.caller, &auth, |who| may_read(&auth, who, &self.range)).map(drop)
    }

    /// Resolves when the permission is lost.
    pub(super) async fn revoked(&self) -> ClientError {
        let mut changes = self.node.auth_changes();
        loop {
            changes.mark_unchanged();
            if let Err(denied) = self.check() {
                return denied;
            }
            if changes.changed().await.is_err() {
                return std::future::pending().await;
            }
        }
    }
}

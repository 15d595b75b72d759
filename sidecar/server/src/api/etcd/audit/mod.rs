//! Audits the etcd API. Every proposal and every denial of a client passes through `access`, which calls this.

mod actions;

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures::future::BoxFuture;
use outrigger_core::auth::Principal;
use outrigger_core::mvcc::{Answer, Command, KvRefusal};
use serde_json::{Value, json};
use tokio::runtime::Handle;
use tonic::{Code, Status};

pub(super) use self::actions::Actions;
use super::caller::Caller;
use super::context::ClientContext;
use super::errors::ClientError;
use crate::api::audit::outcome_of_code;
use crate::api::auth::Denial;
use crate::audit::{Actor, AuditLog, Event, Outcome};
use crate::handle::inbox::NodeHandle;

/// Writes a request's lines when it is dropped, so that none is missing however the request ends.
struct Pending {
    log: AuditLog,
    method: &'static str,
    actor: Actor,
    actions: Actions,
    outcome: Option<Outcome>,
}

impl Pending {
    fn finish(mut self, outcome: Outcome) {
        self.outcome = Some(outcome);
    }

    fn answered(mut self, answer: &Result<Answer, ClientError>) {
        let text = |error: ClientError| Status::from(error).message().to_owned();
        let outcome = match answer {
            Ok(Answer { revision, result: Ok(answer) }) => {
                self.actions.keep_applied(answer);
                Outcome::Applied(*revision)
            }
            Ok(Answer { result: Err(KvRefusal::Auth(refusal)), .. }) if Denial::is_about_caller(*refusal) => {
                Outcome::Denied(Denial::from(*refusal).reason())
            }
            // Its own text quotes a key.
            Ok(Answer { result: Err(KvRefusal::Unreadable(_)), .. }) => {
                Outcome::Failed("a value is unreadable".to_owned())
            }
            Ok(Answer { result: Err(refusal), .. }) => Outcome::Failed(text(refusal.clone().into())),
            Err(error @ ClientError::Refused(refusal)) if Outcome::is_unknown_after(refusal) => {
                Outcome::Unknown(text(error.clone()))
            }
            Err(error) => Outcome::Failed(text(error.clone())),
        };
        self.finish(outcome);
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        let outcome = self.outcome.take().unwrap_or_else(Outcome::abandoned);
        let event = Event { name: self.method, actor: &self.actor, outcome: &outcome };
        self.actions.iter().for_each(|action| self.log.record(action.class(), event, action));
    }
}

impl ClientContext {
    /// What the audit log says about a command; empty if it is off.
    pub(super) fn audited_actions(&self, command: &Command) -> Actions {
        let op = command.op.as_ref().filter(|_| self.audit.is_on());
        op.map(|op| Actions::of(op, self.audit.write_prefixes())).unwrap_or_default()
    }

    /// Records a denial, with the request's actions if it has any.
    pub(super) fn audit_denial(&self, caller: &Caller, denial: Denial, user: Option<&str>, actions: Actions) {
        if self.audit.is_on() {
            let actions = if actions.is_empty() { Actions::admin(json!({})) } else { actions };
            self.pending(caller, user, actions).finish(Outcome::Denied(denial.reason()));
        }
    }

    /// Runs and records an administrative call that proposes no command.
    pub(super) async fn audited<T>(
        &self,
        caller: &Caller,
        who: Option<&Principal>,
        details: Value,
        call: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, Status> {
        let pending = self.pending(caller, who.map(|who| who.name.as_str()), Actions::admin(details));
        let result = call.await;
        pending.finish(outcome_of_code(result.as_ref().map_or_else(Status::code, |_| Code::Ok)));
        result
    }

    /// As [`ClientContext::submit`]. A proposal cannot be withdrawn, so its outcome is awaited even if the client hangs up.
    pub(super) fn submit_audited(
        &self,
        node: &NodeHandle,
        caller: &Caller,
        command: Command,
        actions: Actions,
    ) -> Proposal {
        let pending = self.pending(caller, command.principal.as_ref().map(|who| who.name.as_str()), actions);
        let (context, node) = (self.clone(), node.clone());
        Proposal(Some(Box::pin(async move {
            let answer = context.submit(&node, command).await;
            pending.answered(&answer);
            answer
        })))
    }

    fn pending(&self, caller: &Caller, user: Option<&str>, actions: Actions) -> Pending {
        Pending {
            log: self.audit.clone(),
            method: caller.method(),
            actor: caller.actor(user),
            actions,
            outcome: None,
        }
    }
}

/// A future that continues as a task if it is dropped. The node limits the number of proposals and their time, and so that of these tasks.
pub(super) struct Proposal(Option<BoxFuture<'static, Result<Answer, ClientError>>>);

impl Future for Proposal {
    type Output = Result<Answer, ClientError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let Some(future) = &mut self.0 else { return Poll::Pending };
        let answer = ready!(future.as_mut().poll(cx));
        self.0 = None;
        Poll::Ready(answer)
    }
}

impl Drop for Proposal {
    fn drop(&mut self) {
        if let Some(future) = self.0.take()
            && let Ok(runtime) = Handle::try_current()
        {
            runtime.spawn(future);
        }
    }
}

//! Audits the admin API, over gRPC and HTTP. The etcd API has its own hooks (`etcd::audit`).
//!
//! The layer comes before the permission checks. It writes a line for each request that is denied, or that its handler describes.

mod state;

use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};

use futures::future::{BoxFuture, Either};
use serde_json::{Value, json};
use tonic::codegen::http::{Extensions, Method, Request, Response, StatusCode};
use tonic::{Code, Status};
use tower::{Layer, Service};

pub use self::state::record_changes;
use crate::audit::{Actor, AuditLog, Class, Event, Outcome, Text, Via};
use crate::net::listener::{Accepted, Requests};
use crate::net::tls::Caller;

/// Audits the requests of one port or socket.
#[derive(Clone, Debug)]
pub(crate) struct AuditLayer {
    pub(crate) log: AuditLog,
    pub(crate) via: Via,
}

impl<S> Layer<S> for AuditLayer {
    type Service = Audited<S>;

    fn layer(&self, inner: S) -> Audited<S> {
        Audited { layer: self.clone(), inner }
    }
}

/// A service behind an [`AuditLayer`].
#[derive(Clone, Debug)]
pub(crate) struct Audited<S> {
    layer: AuditLayer,
    inner: S,
}

/// A request's future line. It is among the request's extensions while the audit log is on.
#[derive(Debug)]
pub(super) struct Draft {
    pub(super) actor: Actor,
    pub(super) path: String,
    details: Mutex<Option<Value>>,
}

impl Draft {
    pub(super) fn of(extensions: &Extensions) -> Option<&Self> {
        extensions.get::<Arc<Self>>().map(AsRef::as_ref)
    }
}

/// Gives a request a line with these details, which must not include values. A later call replaces them.
pub(super) fn describe(extensions: &Extensions, details: impl FnOnce() -> Value) {
    if let Some(draft) = Draft::of(extensions) {
        *draft.details.lock().unwrap_or_else(PoisonError::into_inner) = Some(details());
    }
}

/// Writes the line when it is dropped, so that a request whose caller hangs up has one too.
struct Pending {
    log: AuditLog,
    method: Method,
    draft: Arc<Draft>,
    outcome: Outcome,
}

impl Pending {
    fn finish(mut self, outcome: Outcome) {
        self.outcome = outcome;
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        let Draft { actor, path, details } = &*self.draft;
        let details = details.lock().unwrap_or_else(PoisonError::into_inner).take();
        if details.is_none() && !matches!(self.outcome, Outcome::Denied(_)) {
            return;
        }
        // The HTTP routes have the names of the gRPC methods that do the same.
        let name = match path.split('/').collect::<Vec<_>>().as_slice() {
            ["", "cluster", "peer", _] if self.method == Method::DELETE => "Remove",
            ["", "cluster", "metadata", "keys", _] => "SetMetadata",
            ["", _, method] => *method,
            _ => path,
        };
        let event = Event { name: &Text::new(name).to_string(), actor, outcome: &self.outcome };
        self.log.record(Class::Admin, event, &details.unwrap_or_else(|| json!({})));
    }
}

impl<S, B, R> Service<Request<B>> for Audited<S>
where
    S: Service<Request<B>, Response = Response<R>>,
    S::Future: Send + 'static,
{
    type Response = Response<R>;
    type Error = S::Error;
    type Future = Either<S::Future, BoxFuture<'static, Result<Response<R>, S::Error>>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<B>) -> Self::Future {
        let AuditLayer { log, via } = &self.layer;
        if !log.is_on() {
            return Either::Left(self.inner.call(request));
        }
        let (actor, path) = (actor(*via, request.extensions()), request.uri().path().to_owned());
        let draft = Arc::new(Draft { actor, path, details: Mutex::default() });
        request.extensions_mut().insert(Arc::clone(&draft));
        let pending = Pending {
            log: log.clone(),
            method: request.method().clone(),
            draft,
            outcome: Outcome::abandoned(),
        };
        let response = self.inner.call(request);
        Either::Right(Box::pin(async move {
            response.await.inspect(|response| pending.finish(outcome(response)))
        }))
    }
}

fn actor(via: Via, extensions: &Extensions) -> Actor {
    if let Some(Accepted { info: Caller::Named(identity), from, .. }) = extensions.get::<Accepted<Caller>>() {
        return Actor { via, user: Some(Text::new(identity.to_string())), source: Some(*from) };
    }
    let source = extensions.get::<Accepted<Requests>>().map(|accepted| accepted.from);
    Actor { via, user: None, source }
}

/// Only the code of an error is used, because its message may quote the request or the application.
fn outcome<R>(response: &Response<R>) -> Outcome {
    if let Some(code) = response.headers().get(Status::GRPC_STATUS) {
        return outcome_of_code(Code::from_bytes(code.as_bytes()));
    }
    match response.status() {
        StatusCode::OK => Outcome::Ok,
        StatusCode::UNAUTHORIZED => Outcome::Denied("invalid_token"),
        StatusCode::FORBIDDEN => Outcome::Denied("permission_denied"),
        code @ (StatusCode::ACCEPTED | StatusCode::SERVICE_UNAVAILABLE | StatusCode::GATEWAY_TIMEOUT) => {
            Outcome::Unknown(code.to_string())
        }
        code => Outcome::Failed(code.to_string()),
    }
}

/// The outcome of a gRPC call that ended with this code.
pub(super) fn outcome_of_code(code: Code) -> Outcome {
    if code == Code::Ok {
        Outcome::Ok
    } else if matches!(code, Code::PermissionDenied | Code::Unauthenticated) {
        Outcome::Denied("permission_denied")
    } else if matches!(code, Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled | Code::Unknown) {
        Outcome::Unknown(format!("{code:?}"))
    } else {
        Outcome::Failed(format!("{code:?}"))
    }
}

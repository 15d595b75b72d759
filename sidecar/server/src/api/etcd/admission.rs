//! The layer that decides whether a call may start, and keeps its [`Reservation`] until the response.
//!
//! Memory is reserved first, because a refusal also stays in memory until the client reads it.

mod codes;
mod credentials;

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use outrigger_core::error::Refusal;
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::{HeaderMap, Request, Response};
use tower::Service;

use super::adapter::{self, Outgoing, Pending};
use super::connection::ConnectionInfo;
use super::context::{ClientContext, requires_leader};
use super::dispatch::Dispatch;
use super::errors::ClientError;
use super::limits::{PortLimits, Reservation, unread};
use super::methods::{self, METHODS};
use codes::Codes;

/// The services of the port behind their checks; cheap to clone, because every connection has its own.
#[derive(Clone, Debug)]
pub(super) struct Admission {
    services: Dispatch,
    context: ClientContext,
    limits: Arc<PortLimits>,
    codes: Arc<Codes>,
    stop: CancellationToken,
}

impl Admission {
    pub(super) fn new(context: ClientContext, limits: Arc<PortLimits>) -> Self {
        let codes = Arc::new(Codes::new(Arc::clone(&context.metrics)));
        Self {
            services: Dispatch::new(&context, &limits),
            context,
            limits,
            codes,
            stop: CancellationToken::new(),
        }
    }

    pub(super) fn limits(&self) -> Arc<PortLimits> {
        Arc::clone(&self.limits)
    }

    /// The same services, for a server whose endless calls end with `stop`.
    pub(super) fn until(&self, stop: CancellationToken) -> Self {
        Self { services: self.services.until(stop.clone()), stop, ..self.clone() }
    }

    /// Checks the method, the leader, the credentials and the stream limits, and then calls the service.
    fn start(
        &mut self,
        slot: usize,
        request: Request<Body>,
        reservation: &mut Reservation,
    ) -> Result<Pending, Status> {
        let Some(method) = METHODS.get(slot) else {
            return Err(methods::not_served(request.uri().path(), "etcd 3.7.3 has no such method"));
        };
        if let Some(refusal) = self.leaderless(request.headers()) {
            return Err(refusal.into());
        }
        let second_check = credentials::admit(&self.context, method, &request)?;
        reservation
            .open_stream(&self.limits, method, &self.stop)
            .map_err(|refusal| self.context.refused(refusal))?;
        let response = self.services.call(method.service, self.limits.limit_body(request, method.form));
        let Some(second_check) = second_check else { return Ok(response) };
        // The service does nothing until its future is polled.
        Ok(Box::pin(async move {
            match second_check.await {
                Ok(()) => response.await,
                Err(denied) => Outgoing::from(denied),
            }
        }))
    }

    /// The refusal of a call that requires a leader, if none was known for an election timeout.
    ///
    /// The next leader mostly follows within milliseconds, and etcd's clients give up a watch that is refused for this.
    fn leaderless(&self, headers: &HeaderMap) -> Option<ClientError> {
        let node = if requires_leader(headers) { self.context.member.node() } else { None };
        let patience = u64::from(self.context.identity.election_ticks);
        let is_leaderless = node.is_some_and(|node| {
            let status = node.status();
            status.leader.is_none() && status.leaderless_ticks >= patience
        });
        is_leaderless.then(|| self.context.refused(Refusal::NoLeader))
    }
}

impl Service<Request<Body>> for Admission {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Reserved;

    fn poll_ready(&mut self, _cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: Request<Body>) -> Reserved {
        let (slot, codes) = (methods::slot(request.uri().path()), Arc::clone(&self.codes));
        let mut info = request.extensions_mut().get_mut::<ConnectionInfo>();
        if self.context.audit.is_on()
            && let Some(info) = &mut info
        {
            info.method = methods::label(slot);
        }
        match info.map_or_else(|| Ok(Reservation::default()), Reservation::begin) {
            Ok(mut reservation) => {
                let started = self.start(slot, request, &mut reservation);
                let response = started.unwrap_or_else(|status| refused(status.into_http()));
                Reserved { response, reservation, slot, codes }
            }
            Err(connection) => {
                let status = Status::from(self.context.refused(Refusal::TooManyRequests));
                let response = refused(unread::count(status.into_http(), &connection));
                Reserved { response, reservation: Reservation::default(), slot, codes }
            }
        }
    }
}

fn refused(response: Response<Body>) -> Pending {
    Box::pin(std::future::ready(Outgoing::Response(response)))
}

/// A call in progress with its reservation.
pub(super) struct Reserved {
    response: Pending,
    reservation: Reservation,
    slot: usize,
    codes: Arc<Codes>,
}

impl Future for Reserved {
    type Output = Result<Response<Body>, Infallible>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.get_mut();
        let outgoing = ready!(this.response.as_mut().poll(cx));
        let reservation = std::mem::take(&mut this.reservation);
        let count = |response| this.codes.count(this.slot, response);
        Poll::Ready(Ok(match outgoing {
            Outgoing::Response(response) => reservation.into_response(count(response)),
            Outgoing::Small(messages) => count(adapter::small_response(reservation.into_messages(messages))),
            Outgoing::Large(large) => count(adapter::response(large.body(reservation.connection().cloned()))),
        }))
    }
}

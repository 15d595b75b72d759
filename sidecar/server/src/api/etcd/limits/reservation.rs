//! What one call holds: memory, which grows with its request, and a slot if it is a stream.
//!
//! The response takes the reservation over, and counts as unread until it is written. A cancelled call releases everything.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use http_body::Body as _;
use outrigger_core::error::Refusal;
use prost::Message;
use tokio_util::sync::CancellationToken;
use tonic::Request;
use tonic::body::Body;
use tonic::codegen::http::Response;

use super::{PortLimits, Stream, unread};
use crate::api::etcd::connection::ConnectionInfo;
use crate::api::etcd::context::ClientContext;
use crate::api::etcd::errors::ClientError;
use crate::api::etcd::methods::Method;
use crate::net::listener::{Call, Requests};

/// A request up to this size is covered by what its call reserves.
const SMALL_REQUEST_BYTES: usize = 4 << 10;

/// See the module. The default holds nothing.
#[derive(Default)]
pub(in crate::api::etcd) struct Reservation {
    /// `None` on the admin socket, where memory is not counted.
    call: Option<Arc<Call>>,
    stream: Option<Box<Stream>>,
}

impl Reservation {
    /// Reserves the fixed memory of a call, and links it to the request for [`CallMemory`].
    ///
    /// # Errors
    /// If there is no room: the connection, on which the refusal counts as unread.
    pub(in crate::api::etcd) fn begin(info: &mut ConnectionInfo) -> Result<Self, Requests> {
        let Some(connection) = &info.requests else { return Ok(Self::default()) };
        let call = Arc::new(connection.begin().ok_or_else(|| connection.clone())?);
        info.call = Arc::downgrade(&call);
        Ok(Self { call: Some(call), stream: None })
    }

    /// Takes a stream slot if the method needs one. The stream ends with `stop`.
    ///
    /// # Errors
    /// `TooManyRequests` if the connection can have no further slot.
    pub(in crate::api::etcd) fn open_stream(
        &mut self,
        limits: &PortLimits,
        method: &Method,
        stop: &CancellationToken,
    ) -> Result<(), Refusal> {
        if let Some(streams) = limits.streams(method) {
            self.stream = Some(Box::new(streams.open(self.connection(), stop)?));
        }
        Ok(())
    }

    pub(in crate::api::etcd) fn connection(&self) -> Option<&Requests> {
        self.call.as_deref().map(Call::connection)
    }

    /// Passes the reservation to the encoded messages of a small response.
    pub(in crate::api::etcd) fn into_messages(self, messages: Vec<u8>) -> Bytes {
        match self.connection() {
            Some(connection) => unread::counted(messages, connection),
            None => messages.into(),
        }
    }

    /// Passes the reservation to a response.
    pub(in crate::api::etcd) fn into_response(mut self, response: Response<Body>) -> Response<Body> {
        if let Some(stream) = self.stream.take()
            && !response.body().is_end_stream()
        {
            return stream.answer(response, self.call);
        }
        match self.connection() {
            Some(connection) => unread::count(response, connection),
            None => response,
        }
    }
}

/// Lets a service add to its call's [`Reservation`].
pub(in crate::api::etcd) struct CallMemory(Weak<Call>);

impl CallMemory {
    pub(in crate::api::etcd) fn of<T>(request: &Request<T>) -> Self {
        Self(
            request
                .extensions()
                .get::<ConnectionInfo>()
                .map_or_else(Weak::new, |info| Weak::clone(&info.call)),
        )
    }
}

impl ClientContext {
    /// The request's length in bytes.
    ///
    /// # Errors
    /// `TooLarge` beyond the limit.
    fn check_size(&self, request: &impl Message) -> Result<usize, ClientError> {
        let bytes = request.encoded_len();
        if bytes > self.max_request_bytes {
            self.metrics.refused("too_large");
            return Err(ClientError::TooLarge);
        }
        Ok(bytes)
    }

    /// Checks the request's size, and adds it to the call's reservation.
    ///
    /// # Errors
    /// `TooLarge` beyond the limit; `TooManyRequests` when there is no room for it.
    pub(in crate::api::etcd) fn take<T: Message>(&self, request: Request<T>) -> Result<T, ClientError> {
        self.reserve(&CallMemory::of(&request), self.check_size(request.get_ref())?)?;
        Ok(request.into_inner())
    }

    /// Adds memory to a call's reservation. The fixed part covers a small amount.
    ///
    /// # Errors
    /// `TooManyRequests` when there is no room for it.
    pub(in crate::api::etcd) fn reserve(&self, memory: &CallMemory, bytes: usize) -> Result<(), ClientError> {
        if bytes > SMALL_REQUEST_BYTES && memory.0.upgrade().is_some_and(|call| !call.grow(bytes)) {
            return Err(self.refused(Refusal::TooManyRequests));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::{TcpListener, TcpStream};

    use super::*;
    use crate::api::etcd::connection::Origin;
    use crate::api::testing;
    use crate::net::listener::{Acceptor, Limits};

    #[tokio::test]
    async fn a_large_request_counts_until_its_response_and_the_response_until_it_is_written() {
        const LIMIT: usize = 1 << 20;
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let _client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let port = Acceptor::new(listener, Limits { call_bytes: LIMIT, ..Limits::default() });
        let connection = port.accept().await.0.requests();
        let context = ClientContext { max_request_bytes: LIMIT, ..testing::client_context() };
        let mut info = ConnectionInfo::new(connection.clone(), Origin::default());
        let reservation = Reservation::begin(&mut info).unwrap();
        let take_half = || {
            let mut request = Request::new(vec![7_u8; LIMIT / 2]);
            request.extensions_mut().insert(info.clone());
            context.take(request).map(drop)
        };
        assert_eq!(take_half(), Ok(()));
        assert_eq!(take_half(), Err(Refusal::TooManyRequests.into()));

        let response = reservation.into_messages(Vec::new());
        assert!(connection.hold(LIMIT / 2).is_some() && connection.hold(LIMIT).is_none());
        drop(response);
        assert!(connection.hold(LIMIT).is_some());
    }
}

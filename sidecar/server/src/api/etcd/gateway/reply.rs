//! Short responses that the gateway writes itself, in etcd's formats.

use bytes::Bytes;
use http_body_util::Full;
use outrigger_proto::refusals;
use tonic::body::Body;
use tonic::codegen::http::header::{CONTENT_TYPE, LOCATION, WWW_AUTHENTICATE, X_CONTENT_TYPE_OPTIONS};
use tonic::codegen::http::{HeaderName, HeaderValue, Response, StatusCode};
use tonic::{Code, Status};

use crate::api::etcd::limits::unread;
use crate::net::listener::Requests;

pub(super) const JSON: &str = "application/json";

/// A complete response.
#[derive(Debug)]
pub(super) struct Reply {
    status: StatusCode,
    headers: Vec<(HeaderName, HeaderValue)>,
    body: String,
}

impl Reply {
    pub(super) const fn empty(status: StatusCode) -> Self {
        Self { status, headers: Vec::new(), body: String::new() }
    }

    pub(super) fn new(status: StatusCode, content_type: &str, body: String) -> Self {
        Self { body, ..Self::empty(status) }.with(CONTENT_TYPE, content_type)
    }

    pub(super) fn text(status: StatusCode, text: impl Into<String>) -> Self {
        Self::new(status, "text/plain; charset=utf-8", text.into()).with(X_CONTENT_TYPE_OPTIONS, "nosniff")
    }

    pub(super) fn redirect(location: &str) -> Self {
        Self::empty(StatusCode::TEMPORARY_REDIRECT).with(LOCATION, location)
    }

    /// The error of a stream that has sent no message.
    pub(super) fn stream_error(status: &Status) -> Self {
        Self::new(http_status(status.code()), JSON, error_line(status))
    }

    /// Adds a header, unless a header cannot hold the value.
    pub(super) fn with(mut self, name: HeaderName, value: &str) -> Self {
        self.headers.extend(HeaderValue::from_str(value).ok().map(|value| (name, value)));
        self
    }

    /// The response, which counts as unread on its connection until it is written.
    pub(super) fn send(self, connection: Option<&Requests>) -> Response<Body> {
        let mut body = Bytes::from(self.body);
        if let Some(connection) = connection {
            body = unread::counted(body, connection);
        }
        let mut response = Response::new(Body::new(Full::new(body)));
        *response.status_mut() = self.status;
        response.headers_mut().extend(self.headers);
        response
    }
}

/// The error of a unary call.
impl From<Status> for Reply {
    fn from(status: Status) -> Self {
        let reply = Self::new(http_status(status.code()), JSON, error(&status));
        if status.code() == Code::Unauthenticated {
            reply.with(WWW_AUTHENTICATE, status.message())
        } else if let Some(remedy) = refusals::remedy(&status) {
            reply.with(HeaderName::from_static(refusals::REMEDY), remedy)
        } else {
            reply
        }
    }
}

/// The last line of a stream that fails.
pub(super) fn error_line(status: &Status) -> String {
    format!("{{\"error\":{}}}\n", error(status))
}

fn error(status: &Status) -> String {
    serde_json::json!({ "code": i32::from(status.code()), "message": status.message() }).to_string()
}

/// The mapping of `google/rpc/code.proto`.
fn http_status(code: Code) -> StatusCode {
    match code {
        Code::Ok => StatusCode::OK,
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => StatusCode::BAD_REQUEST,
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::AlreadyExists | Code::Aborted => StatusCode::CONFLICT,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Cancelled => StatusCode::from_u16(499).unwrap_or(StatusCode::BAD_REQUEST),
        Code::Unknown | Code::Internal | Code::DataLoss => StatusCode::INTERNAL_SERVER_ERROR,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
    }
}

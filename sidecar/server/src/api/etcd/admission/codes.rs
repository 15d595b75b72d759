//! Counts responses by method and status code.

use std::sync::Arc;

use prometheus_client::metrics::counter::Counter;
use tonic::body::Body;
use tonic::codegen::http::Response;
use tonic::{Code, Status};

use crate::api::etcd::errors::ClientError;
use crate::api::etcd::methods::{self, METHODS};
use crate::metrics::Metrics;

#[derive(Debug)]
pub(super) struct Codes {
    metrics: Arc<Metrics>,
    /// The counters of successful calls, by the method's slot; the last one is for unknown methods.
    ///
    /// They are looked up once, so that counting such a call costs one atomic addition.
    ok: Vec<Counter>,
}

impl Codes {
    pub(super) fn new(metrics: Arc<Metrics>) -> Self {
        let ok = (0..=METHODS.len()).map(|slot| metrics.grpc_counter(methods::label(slot), "Ok")).collect();
        Self { metrics, ok }
    }

    /// Counts the response by its code.
    ///
    /// tonic puts the `grpc-status` of an error into the headers and that of a success into the trailers.
    pub(super) fn count(&self, slot: usize, response: Response<Body>) -> Response<Body> {
        let Some(ok) = self.ok.get(slot) else { return response };
        let Some(code) = response.headers().get(Status::GRPC_STATUS) else {
            ok.inc();
            return response;
        };
        let code = Code::from_bytes(code.as_bytes());
        self.metrics.grpc_counter(methods::label(slot), &format!("{code:?}")).inc();
        if code == Code::OutOfRange && is_decode_limit(&response) {
            return Status::from(ClientError::TooLarge).into_http();
        }
        response
    }
}

/// Whether tonic rejected the message for its length.
///
/// tonic uses OutOfRange for that; in the etcd protocol, OutOfRange is about revisions.
fn is_decode_limit(response: &Response<Body>) -> bool {
    let text = response.headers().get(Status::GRPC_MESSAGE);
    text.and_then(|text| text.to_str().ok())
        .is_some_and(|text| text.contains("message%20length%20too%20large"))
}

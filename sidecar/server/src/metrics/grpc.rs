//! The `grpc_server_*` series of the client port, with the labels and values of etcd's gRPC middleware.

use std::sync::OnceLock;
use std::time::Duration;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;
use tonic::Code;

/// Go's names of the status codes, by number.
const CODES: [&str; 17] = [
    "OK",
    "Canceled",
    "Unknown",
    "InvalidArgument",
    "DeadlineExceeded",
    "NotFound",
    "AlreadyExists",
    "PermissionDenied",
    "ResourceExhausted",
    "FailedPrecondition",
    "Aborted",
    "OutOfRange",
    "Unimplemented",
    "Internal",
    "Unavailable",
    "DataLoss",
    "Unauthenticated",
];

/// `OK`, and the codes that etcd's alerts count as failures. All codes for all methods would add 100 kB to a scrape.
const CODES_FROM_ZERO: [Code; 8] = [
    Code::Ok,
    Code::Unknown,
    Code::DeadlineExceeded,
    Code::ResourceExhausted,
    Code::FailedPrecondition,
    Code::Internal,
    Code::Unavailable,
    Code::DataLoss,
];

type Labels<const N: usize> = [(&'static str, &'static str); N];

/// The families of all methods; clones share their values.
#[derive(Clone, Debug)]
pub struct GrpcMetrics {
    calls_started: Family<Labels<3>, Counter>,
    calls_handled: Family<Labels<4>, Counter>,
    handling_seconds: Family<Labels<3>, Histogram, fn() -> Histogram>,
}

/// The series of one method. Each is looked up once, when it is first used.
#[derive(Debug)]
pub struct MethodMetrics {
    families: GrpcMetrics,
    labels: Labels<3>,
    begun: OnceLock<Counter>,
    by_code: [OnceLock<Counter>; CODES.len()],
    durations: OnceLock<Histogram>,
}

impl Default for GrpcMetrics {
    fn default() -> Self {
        Self {
            calls_started: <_>::default(),
            calls_handled: <_>::default(),
            handling_seconds: Family::new_with_constructor(handling_buckets),
        }
    }
}

/// Prometheus's default buckets, as in etcd.
fn handling_buckets() -> Histogram {
    Histogram::new([0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0])
}

impl GrpcMetrics {
    /// The series of the method at `path` (`/package.Service/Name`), whose `grpc_type` is `kind`.
    #[must_use]
    pub fn method(&self, path: &'static str, kind: &'static str) -> MethodMetrics {
        let (service, method) = path.trim_start_matches('/').split_once('/').unwrap_or_default();
        MethodMetrics {
            families: self.clone(),
            labels: [("grpc_method", method), ("grpc_service", service), ("grpc_type", kind)],
            begun: <_>::default(),
            by_code: <_>::default(),
            durations: <_>::default(),
        }
    }

    pub(super) fn register(&self, to: &mut Registry) {
        to.register(
            "grpc_server_started",
            "Calls started on the client port, including JSON requests",
            self.calls_started.clone(),
        );
        to.register(
            "grpc_server_handled",
            "Calls completed on the client port, by status code; a stream counts when it ends",
            self.calls_handled.clone(),
        );
        to.register(
            "grpc_server_handling_seconds",
            "Duration of unary calls, except Lock and Campaign",
            self.handling_seconds.clone(),
        );
    }
}

impl MethodMetrics {
    /// Exports the counters with the value 0, because `rate()` does not see the increase to a series' first sample.
    pub fn export(&self) -> &Counter {
        self.begun.get_or_init(|| {
            for code in CODES_FROM_ZERO {
                self.handled_with(code);
            }
            self.families.calls_started.get_or_create_owned(&self.labels)
        })
    }

    /// A call has started.
    pub fn started(&self) {
        self.export().inc();
    }

    /// A call has ended with this code.
    pub fn handled(&self, code: Code) {
        self.handled_with(code).map(Counter::inc);
    }

    fn handled_with(&self, code: Code) -> Option<&Counter> {
        let (counter, name) = self.by_code.get(code as usize).zip(CODES.get(code as usize))?;
        let [method, service, kind] = self.labels;
        let labels = [("grpc_code", *name), method, service, kind];
        Some(counter.get_or_init(|| self.families.calls_handled.get_or_create_owned(&labels)))
    }

    /// A call took this long.
    pub fn took(&self, duration: Duration) {
        let histogram = || self.families.handling_seconds.get_or_create_owned(&self.labels);
        self.durations.get_or_init(histogram).observe(duration.as_secs_f64());
    }
}

//! The client port: etcd v3 over gRPC and HTTP. `port` shows the way of a request.
//!
//! `methods` lists every method. `admission` decides whether a call may start, within the `limits`, and `dispatch` passes it to its service.

mod access;
mod adapter;
mod admission;
mod alarm;
mod answer;
mod audit;
mod auth;
mod caller;
mod cluster;
mod connection;
mod context;
mod dispatch;
mod errors;
#[cfg(feature = "fuzzing")]
pub mod fuzz;
mod gateway;
mod hash_kv;
mod kv;
mod lease;
pub(super) mod limits;
mod locks;
mod maintenance;
pub(super) mod methods;
mod observe;
mod port;
mod settings;
mod singleton_files;
mod snapshot;
mod standard;
mod translate;
mod watch;

use std::convert::Infallible;

use tonic::body::Body;
use tonic::codegen::http::{Request, Response};
use tower::util::BoxCloneService;

pub use auth::operator_auth;
pub use context::ClientContext;
pub(super) use locks::Holder;
pub use maintenance::PROTOCOL_VERSION;
pub(super) use port::parse_timeout;
pub use port::{ClientServer, serve_clients};
pub use settings::{Capacity, GatewaySettings};

/// Every gRPC service of the port behind its layers; always ready.
type Grpc = BoxCloneService<Request<Body>, Response<Body>, Infallible>;

#[cfg(test)]
mod auth_tests;
#[cfg(test)]
mod burst_tests;
#[cfg(test)]
mod protocol_tests;
#[cfg(test)]
mod range_stream_tests;
#[cfg(test)]
mod start_tests;
#[cfg(test)]
mod stored_tests;
#[cfg(test)]
mod tests;

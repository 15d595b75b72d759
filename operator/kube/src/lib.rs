//! The Kubernetes client that the operator and the kubectl plugin share. It has its own crate so that neither depends on the other.

mod deadline;
#[cfg(feature = "fixture")]
mod fake_api;

pub use self::deadline::with_deadline;
#[cfg(feature = "fixture")]
pub use self::fake_api::FakeApi;

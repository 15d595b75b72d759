//! Reads and writes Kubernetes objects: server-side apply, status, Events and Secrets.

pub(crate) mod apply;
pub(crate) mod certificates;
pub(crate) mod client_ca;
pub(crate) mod client_tls;
pub(crate) mod diff;
pub(crate) mod errors;
pub(crate) mod events;
pub(crate) mod fail_point;
pub(crate) mod status;
pub(crate) mod watched;

//! Starts the controllers, and serves probes and metrics.

pub(crate) mod http;
pub(crate) mod metrics;
mod readers;
pub(crate) mod run;
pub(crate) mod scopes;

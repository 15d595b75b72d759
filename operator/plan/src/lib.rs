//! Decides the next step of a cluster: facts in, at most one step out.
//!
//! The crate is pure: no client, no file, no clock, no randomness, and no type of Kubernetes. The operator on Kubernetes, the local runner
//! and the simulator gather [`facts::Facts`] in their own ways, call [`decide::plan`], and carry out the one step.

mod application;
pub mod decide;
mod exclusions;
pub mod facts;
pub mod founding;
pub mod ids;
pub mod keep;
pub mod outage;
mod pools;
pub mod readiness;
pub mod recovery;
mod replicas;
pub mod rollout;
pub mod routing;
pub mod singleton;
pub mod standing;
pub mod trackers;
mod volumes;

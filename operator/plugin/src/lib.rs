//! `kubectl outrigger`: shows a cluster's state on one screen, makes backups, and finds the way back from a lost quorum, with the rights of the
//! person who runs it.
//!
//! `cluster_reader` gathers the RaftCluster, its pods and the leader's own status; `view` makes one plain value of them, and `render` the
//! text; both are pure. `ask` runs the sidecar's own commands in a pod, as `kubectl exec` does. Only `adopt`, `backup`, `migrate` and `recover` need the
//! operator; the other commands work while it is down.

mod adopt;
mod app;
mod args;
mod ask;
mod backup;
mod check;
mod cluster_reader;
mod complete;
mod convert;
mod errors;
mod export;
mod kubeconfig;
mod migrate;
mod operator;
mod program;
mod question;
mod quorum;
mod recover;
mod recover_refusal;
mod render;
mod report;
mod rollout;
mod routers;
mod run;
mod scrub;
mod shared_args;
mod upload;
mod view;

pub use self::args::Args;
pub use self::errors::PluginError;
pub use self::recover_refusal::Refusal;
pub use self::run::execute;

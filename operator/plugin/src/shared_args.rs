//! The arguments that several commands have.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;

/// Which cluster of Kubernetes, and where in it; named as kubectl names them.
#[derive(Args, Clone, Debug, Default)]
pub(super) struct Place {
    /// The namespace [default: the context's].
    #[arg(short, long, global = true, value_name = "NAMESPACE")]
    pub(super) namespace: Option<String>,
    /// The kubeconfig's context [default: the current one].
    #[arg(long, global = true, value_name = "NAME")]
    pub(super) context: Option<String>,
    /// The kubeconfig [default: $KUBECONFIG, or ~/.kube/config].
    #[arg(long, global = true, value_name = "FILE")]
    pub(super) kubeconfig: Option<PathBuf>,
}

/// Reads a name, alone or with its kind before it as kubectl prints it.
pub(super) fn name(text: &str) -> Result<String, String> {
    match text.split_once('/') {
        None => Ok(text.to_owned()),
        Some(("rcl" | "raftcluster" | "raftclusters" | "raftcluster.outrigger.dev", name)) => {
            Ok(name.to_owned())
        }
        Some((kind, _)) => Err(format!("{kind} is not a RaftCluster: give its name alone, or rcl/NAME")),
    }
}

/// Reads a duration as kubectl does, where 0 needs no unit.
pub(super) fn duration(text: &str) -> Result<Duration, String> {
    if text == "0" {
        return Ok(Duration::ZERO);
    }
    outrigger_settings::parse::duration(text).map_err(|it| format!("{}: {}", it.problem, it.fix))
}

//! The variables by which a sidecar recognizes a pod that the operator has built.
//!
//! There `spec.access` decides who reaches the client port. The pod templates of all releases have these variables, and a new
//! one would restart every pod.

use crate::flags::{PEER_TLS_DIR, PEER_TLS_NAME};

/// The variable with the pod's name.
pub const NAME_VARIABLE: &str = "POD_NAME";
/// Where the members' certificates are mounted.
pub const PEER_TLS_PATH: &str = "/etc/outrigger/peer-tls";

/// Whether the process has the operator's variables; `environment` looks up one.
///
/// Kubernetes' own variables do not count, because nothing protects a member in a pod that a user has written.
#[must_use]
pub fn is_built_by_operator(environment: impl Fn(&str) -> Option<String>) -> bool {
    environment(PEER_TLS_DIR.variable).is_some_and(|directory| directory == PEER_TLS_PATH)
        && environment(NAME_VARIABLE).is_some_and(|pod| environment(PEER_TLS_NAME.variable) == Some(pod))
}

//! What `kubectl outrigger migrate` passes to `outrigger migrate` in the pod.

use serde::{Deserialize, Serialize};

/// The question between the checks and the copy.
pub const PROMPT: &str = "Stop everything that writes to etcd or holds a lease in it, then type yes:";
/// The error for another answer.
pub const NOT_CONFIRMED: &str = "nothing was copied: stop the writers, then type yes or pass --yes";

/// One line of JSON on standard input, because the API server logs the arguments of an exec.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Input {
    /// The contents of `--cacert`.
    pub cacert: Option<Vec<u8>>,
    /// The contents of `--cert`.
    pub cert: Option<Vec<u8>>,
    /// The contents of `--key`.
    pub key: Option<Vec<u8>>,
    /// `--insecure-skip-tls-verify`.
    pub insecure_skip_tls_verify: Option<String>,
    /// `--user`.
    pub user: Option<String>,
    /// `--password`.
    pub password: Option<String>,
    /// What the operator does to the cluster.
    pub managed: Managed,
}

impl std::fmt::Debug for Input {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Input").field("managed", &self.managed).finish_non_exhaustive()
    }
}

/// What the operator expects of the snapshot, and changes after the bootstrap.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Managed {
    /// The name under which it looks for the staged file.
    pub source: String,
    /// `spec.auth.enabled`.
    pub auth_enabled: Option<bool>,
    /// The users that RaftUsers take over.
    pub users: Vec<String>,
}

//! The texts by which a command recognizes a member's refusal.

use tonic::Status;

/// The start of every answer from a faulted member; the fault follows.
pub const FAULTED: &str = "etcdserver: this member is faulted and serves nobody: ";

/// The answer under `--require-auth` while authentication is disabled.
pub const AUTH_REQUIRED: &str =
    "etcdserver: this member runs with --require-auth and serves no clients until authentication is enabled";

/// The answer to a client on another host while nothing authenticates it.
pub const OTHER_HOST: &str = "this member serves other hosts only with credentials: connect to a loopback address, enable \
    authentication, use client certificates (--trusted-ca-file), or start the member with --allow-unauthenticated=clients";

/// What a plaintext client is told.
pub const TLS_REQUIRED: &str = "this port requires TLS: connect with https://";

/// Metadata key of an etcd error: its cause and remedy. etcd's clients recognize an error by its exact message, so that cannot say more.
pub const REMEDY: &str = "outrigger-remedy";

/// The cause and remedy that a member has added to an etcd error.
#[must_use]
pub fn remedy(status: &Status) -> Option<&str> {
    status.metadata().get(REMEDY)?.to_str().ok()
}

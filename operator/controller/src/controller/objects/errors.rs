//! What can go wrong in a pass, and what it means.

use std::net::SocketAddr;
use std::time::Duration;

use kube::core::Status;
use outrigger_resources::admin_client::AdminError;
use outrigger_resources::certificates::UnusableError;
use outrigger_resources::cluster::register::RegisterError;

/// Why a pass ended early. The next one looks again.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PassError {
    /// The API server refused or did not answer.
    #[error("{what}")]
    Api {
        /// What was being done to which object.
        what: String,
        /// The API server's words.
        #[source]
        source: Box<kube::Error>,
    },
    /// A member refused or did not answer.
    #[error(transparent)]
    Admin(#[from] AdminError),
    /// The register in the status cannot be read: nothing is decided on it.
    #[error(transparent)]
    Register(#[from] RegisterError),
    /// Certificates cannot be made.
    #[error(transparent)]
    Issue(#[from] outrigger_tls::IssueError),
    /// The operator's own certificate cannot be used.
    #[error("the operator's own certificate cannot be used")]
    Certificate(#[from] UnusableError),
    /// The pass took too long: a call hangs.
    #[error(
        "the reconcile did not finish within {0:?}: the API server or a member accepts requests and does not respond"
    )]
    Hangs(Duration),
    /// The resource has a form that this operator does not know.
    #[error("the RaftCluster cannot be read")]
    Unreadable(#[source] serde_json::Error),
    /// An object of ours cannot be written as JSON.
    #[error("an object cannot be encoded")]
    Encode(#[from] serde_json::Error),
}

impl PassError {
    /// The API server's reason for rejecting an object; other errors are returned unchanged.
    pub(crate) fn refusal(self) -> Result<String, Self> {
        match (&self, self.answer()) {
            (Self::Api { what, .. }, Some(status)) if is_refusal(status) => {
                Ok(format!("{what}: {}", status.message))
            }
            _ => Err(self),
        }
    }

    /// Whether the namespace is being deleted: its objects disappear one after the other, and none may be created again.
    #[must_use]
    pub(crate) fn is_namespace_going(&self) -> bool {
        self.answer().is_some_and(is_of_a_going_namespace)
    }

    /// Whether somebody else changed the object meanwhile: no fault, the next pass decides anew.
    #[must_use]
    pub(crate) fn is_conflict(&self) -> bool {
        self.answer().is_some_and(Status::is_conflict)
    }

    /// The API server's answer, if the error is one.
    fn answer(&self) -> Option<&Status> {
        if let Self::Api { source, .. } = self
            && let kube::Error::Api(status) = &**source
        {
            return Some(status);
        }
        None
    }
}

/// Whether the API server rejects the object itself, so that an immediate retry would not help.
///
/// In a server-side apply, an unknown field has code 500, and so has a webhook that does not answer.
pub(crate) fn is_refusal(status: &Status) -> bool {
    (matches!(status.code, 400 | 403 | 422) && !is_of_a_going_namespace(status))
        || (status.code == 500
            && [
                "failed to create typed patch object",
                "failed to convert new object",
                "failed calling webhook",
            ]
            .iter()
            .any(|said| status.message.contains(said)))
}

fn is_of_a_going_namespace(status: &Status) -> bool {
    let causes = status.details.iter().flat_map(|details| &details.causes);
    status.code == 403 && causes.into_iter().any(|cause| cause.reason == "NamespaceTerminating")
}

/// Adds to an error what was being done.
pub(crate) trait Doing<T> {
    /// Adds `what` to the error.
    fn doing(self, what: impl FnOnce() -> String) -> Result<T, PassError>;
}

impl<T> Doing<T> for Result<T, kube::Error> {
    fn doing(self, what: impl FnOnce() -> String) -> Result<T, PassError> {
        self.map_err(|source| PassError::Api { what: what(), source: Box::new(source) })
    }
}

/// Why the operator cannot run.
#[derive(Debug, thiserror::Error)]
pub enum ControllerError {
    /// There is no way to reach an API server.
    #[error("no API server can be reached: run in a pod with a service account, or set KUBECONFIG")]
    Config(#[source] Box<kube::Error>),
    /// The first request to the API server failed or timed out.
    #[error(
        "a request to the API server failed at startup: check its health, and the network policies on the way to it"
    )]
    Unavailable(#[source] Box<kube::Error>),
    /// The system refuses signal handlers.
    #[error("cannot install signal handlers")]
    Signals(#[source] std::io::Error),
    /// The HTTP port is taken.
    #[error("cannot listen on {address} for probes and metrics: name another with --http-listen")]
    Listen {
        /// Where.
        address: SocketAddr,
        /// Why.
        #[source]
        source: std::io::Error,
    },
    /// The Lease cannot be made or read.
    #[error(
        "the leader election Lease cannot be used: check the RBAC permissions on leases.coordination.k8s.io in the operator's namespace, or run with --leader-election=false"
    )]
    Lease(#[source] Box<kube::Error>),
    /// A resource may not be read.
    #[error(
        "{resource} may not be read in {place}: does it exist? `helm upgrade` grants the operator its RBAC permissions in each of watchNamespaces"
    )]
    NoRights {
        /// The resource's plural.
        resource: String,
        /// Where.
        place: String,
        /// The API server's words.
        #[source]
        source: Box<kube::Error>,
    },
    /// A resource is not known to the API server.
    #[error(
        "the API server does not serve {resource}.outrigger.dev: apply crds/{resource}.outrigger.dev.yaml first"
    )]
    NoDefinition {
        /// The resource's plural.
        resource: String,
        /// The API server's words.
        #[source]
        source: Box<kube::Error>,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_the_api_server_has_against_an_object_is_told_apart_from_what_passes() {
        let status = |json: &str| -> Status { serde_json::from_str(json).unwrap() };
        let typo = r#"{"code": 500, "message": "failed to create typed patch object (a; apps/v1): field not declared"}"#;
        let quota = r#"{"code": 403, "message": "exceeded quota: small", "reason": "Forbidden"}"#;
        let going = r#"{"code": 403, "message": "forbidden: unable to create new content", "reason": "Forbidden",
            "details": {"causes": [{"reason": "NamespaceTerminating", "message": "it is being terminated", "field": "metadata.namespace"}]}}"#;
        let quantity = r#"{"code": 500, "message": "failed to convert new object (shop/a; apps/v1) to smd typed: quantities must match"}"#;
        let webhook = r#"{"code": 500, "message": "Internal error occurred: failed calling webhook \"a.b\": no endpoints"}"#;
        let broken = r#"{"code": 500, "message": "etcdserver: request timed out"}"#;
        for (json, refusal, passing) in [
            (typo, true, false),
            (webhook, true, false),
            (quantity, true, false),
            (quota, true, false),
            (going, false, true),
            (broken, false, false),
        ] {
            let status = status(json);
            let error = PassError::Api {
                what: "applying".into(),
                source: Box::new(kube::Error::Api(Box::new(status.clone()))),
            };
            assert_eq!((is_refusal(&status), error.is_namespace_going()), (refusal, passing), "{json}");
        }
    }
}

//! Who may call what on the peer port, decided before a request's body is read.
//!
//! Without certificates, only connections to a loopback address are served, unless `--allow-unauthenticated` lists `peers`.
//!
//! With certificates, only members may call the `Peer` service, `ConfirmSkip` and `RememberedKeys`. Everybody of the cluster may read the status; members and the operator may ask to join or raise the application's version. A member's
//! own certificate (used by a person in its pod, or by its `preStop` hook) may also drain or scrub that member, list and confirm its lost values, transfer its leadership and save a
//! snapshot or its replica's state. A Job of a backup may save a snapshot, one of a restore may stage one. Whoever may save a snapshot may also read
//! the application's commands and archive the log. Every other call is reserved for the operator.

use std::sync::Arc;
use std::task::{Context, Poll};

use futures::future::{Either, Ready, ready};
use outrigger_tls::{Identity, Who};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::codegen::http::{Request, Response};
use tower::Layer;

use super::caller::Caller;
use super::refusals::RefusalLog;
use crate::metrics::Metrics;
use crate::net::listener::{Accepted, Requests};

const ONLY_LOOPBACK: &str = "this peer port has no certificates, so it serves only connections to a loopback address: start the \
    member with --peer-tls-dir (see `outrigger certs`), or with --allow-unauthenticated=peers";

/// Whom a port serves.
#[derive(Clone, Debug)]
enum Callers {
    Anyone,
    Loopback(Arc<RefusalLog>),
    Certified(Guard),
}

/// Checks the callers' certificates, on a port that demands them.
#[derive(Clone, Debug)]
struct Guard {
    own: Identity,
    metrics: Arc<Metrics>,
}

/// Puts the gate before the services of a port.
#[derive(Clone, Debug)]
pub struct GateLayer {
    callers: Callers,
}

impl GateLayer {
    /// Allows every call, on a plain port.
    #[must_use]
    pub fn open() -> Self {
        Self { callers: Callers::Anyone }
    }

    /// Allows every call on a connection to a loopback address, and no other.
    #[must_use]
    pub fn loopback() -> Self {
        Self { callers: Callers::Loopback(Arc::new(RefusalLog::new("a call to the peer port was refused"))) }
    }

    /// Allows only the calls that the caller's certificate may make; `own` is this member.
    #[must_use]
    pub fn guarded(own: Identity, metrics: Arc<Metrics>) -> Self {
        Self { callers: Callers::Certified(Guard { own, metrics }) }
    }
}

impl<S> Layer<S> for GateLayer {
    type Service = Gate<S>;

    fn layer(&self, inner: S) -> Gate<S> {
        Gate { callers: self.callers.clone(), inner }
    }
}

/// The gate before a service.
#[derive(Clone, Debug)]
pub struct Gate<S> {
    callers: Callers,
    inner: S,
}

/// Who may make a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Allowed {
    /// Whoever has a certificate of the cluster.
    Anyone,
    /// Members alone.
    Members,
    /// Members and the operator.
    MembersOrOperator,
    /// This member's own certificate, and the operator's.
    Own,
    /// The same, and a Job that makes a backup.
    OwnOrBackup,
    /// The operator, and a Job that restores.
    Restore,
    /// The operator alone.
    Operator,
}

fn allowed(path: &str) -> Allowed {
    let Some((service, method)) = path.trim_start_matches('/').split_once('/') else {
        return Allowed::Operator;
    };
    match (service, method) {
        ("outrigger.v1.Peer", _) => Allowed::Members,
        ("outrigger.v1.Admin", "Status") => Allowed::Anyone,
        ("outrigger.v1.Admin", "Join" | "ApplicationVersion") => Allowed::MembersOrOperator,
        ("outrigger.v1.Admin", "Drain" | "Transfer" | "SaveApplication" | "Scrub" | "LostValues") => {
            Allowed::Own
        }
        ("outrigger.v1.Admin", "Snapshot" | "ShowCommand" | "ReadLog" | "Base" | "ReportArchive") => {
            Allowed::OwnOrBackup
        }
        ("outrigger.v1.Admin", "ConfirmSkip" | "RememberedKeys") => Allowed::Members,
        ("outrigger.v1.Admin", "Stage") | ("etcdserverpb.Auth", "AuthStatus") => Allowed::Restore,
        _ => Allowed::Operator,
    }
}

impl Allowed {
    fn admits(self, caller: &Identity, own: &Identity) -> bool {
        match &caller.who {
            Who::Operator => self != Self::Members,
            Who::Member(_) => match self {
                Self::Anyone | Self::Members | Self::MembersOrOperator => true,
                Self::Own | Self::OwnOrBackup => caller == own,
                Self::Restore | Self::Operator => false,
            },
            Who::BackupJob => matches!(self, Self::Anyone | Self::OwnOrBackup),
            Who::RestoreJob => matches!(self, Self::Anyone | Self::Restore),
        }
    }

    fn in_words(self) -> &'static str {
        match self {
            Self::Anyone => "anyone of the cluster",
            Self::Members => "a member",
            Self::MembersOrOperator => "a member or the operator",
            Self::Own => "this member itself or the operator",
            Self::OwnOrBackup => "this member itself, a backup's Job or the operator",
            Self::Restore => "a restore's Job or the operator",
            Self::Operator => "the operator",
        }
    }
}

impl Guard {
    fn check(&self, path: &str, caller: Option<&Caller>) -> Result<(), Status> {
        let seen = match caller {
            Some(Caller::Named(seen)) if seen.cluster == self.own.cluster => seen,
            Some(Caller::Named(_) | Caller::Unknown) | None => {
                self.metrics.peer_refused("no_certificate");
                return Err(Status::unauthenticated("this port requires a certificate of its cluster"));
            }
        };
        let allowed = allowed(path);
        if allowed.admits(seen, &self.own) {
            return Ok(());
        }
        let expected = allowed.in_words();
        self.metrics.peer_refused("wrong_certificate");
        tracing::warn!(%seen, expected, path, "refused a request that its certificate does not authorize");
        Err(Status::permission_denied(format!("{path} is for {expected}; the certificate is {seen}'s")))
    }
}

impl<S> Service<Request<Body>> for Gate<S>
where
    S: Service<Request<Body>, Response = Response<Body>>,
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = Either<S::Future, Ready<Result<Response<Body>, S::Error>>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let plaintext = request.extensions().get::<Accepted<Requests>>();
        let verdict = match (&self.callers, plaintext) {
            (Callers::Certified(guard), _) => {
                guard.check(request.uri().path(), Accepted::info_in(request.extensions()))
            }
            (Callers::Anyone, _) | (Callers::Loopback(_), Some(Accepted { to_loopback: true, .. })) => {
                // Without certificates every caller counts as a peer, so that no new connection replaces this one.
                if let Some(accepted) = plaintext {
                    accepted.info.note();
                }
                Ok(())
            }
            (Callers::Loopback(log), _) => {
                if let Some(accepted) = plaintext {
                    log.refused(accepted.from, &ONLY_LOOPBACK);
                }
                Err(Status::permission_denied(ONLY_LOOPBACK))
            }
        };
        match verdict {
            Ok(()) => Either::Left(self.inner.call(request)),
            Err(status) => Either::Right(ready(Ok(status.into_http()))),
        }
    }
}

#[cfg(test)]
mod tests {
    use outrigger_tls::Cluster;

    use super::*;

    #[test]
    fn each_call_is_for_those_who_need_it_and_an_unknown_one_for_the_operator() {
        let cluster = Cluster { namespace: "shop".into(), name: "orders".into() };
        let own = Identity::member(cluster.clone(), "orders-0");
        let other = Identity::member(cluster.clone(), "orders-1");
        let operator = Identity::operator(cluster.clone());
        let backup = Identity { cluster: cluster.clone(), who: Who::BackupJob };
        let restore = Identity { cluster, who: Who::RestoreJob };
        let foreign = Identity::operator(Cluster { namespace: "shop".into(), name: "carts".into() });
        let guard = Guard { own: own.clone(), metrics: Arc::default() };
        let table = [
            // Path; own certificate, another member's, the operator's, a backup's Job's, a restore's Job's.
            ("/outrigger.v1.Peer/Exchange", [true, true, false, false, false]),
            ("/outrigger.v1.Peer/SendSnapshot", [true, true, false, false, false]),
            ("/outrigger.v1.Admin/Status", [true, true, true, true, true]),
            ("/outrigger.v1.Admin/Join", [true, true, true, false, false]),
            ("/outrigger.v1.Admin/ApplicationVersion", [true, true, true, false, false]),
            ("/outrigger.v1.Admin/Drain", [true, false, true, false, false]),
            ("/outrigger.v1.Admin/Transfer", [true, false, true, false, false]),
            ("/outrigger.v1.Admin/Snapshot", [true, false, true, true, false]),
            ("/outrigger.v1.Admin/ShowCommand", [true, false, true, true, false]),
            ("/outrigger.v1.Admin/LostValues", [true, false, true, false, false]),
            ("/outrigger.v1.Admin/Scrub", [true, false, true, false, false]),
            ("/outrigger.v1.Admin/SaveApplication", [true, false, true, false, false]),
            ("/outrigger.v1.Admin/RememberedKeys", [true, true, false, false, false]),
            ("/outrigger.v1.Admin/ConfirmSkip", [true, true, false, false, false]),
            ("/outrigger.v1.Admin/SkipCommand", [false, false, true, false, false]),
            ("/outrigger.v1.Admin/Stage", [false, false, true, false, true]),
            ("/etcdserverpb.Auth/AuthStatus", [false, false, true, false, true]),
            ("/etcdserverpb.Auth/UserList", [false, false, true, false, false]),
            ("/outrigger.v1.Admin/Restore", [false, false, true, false, false]),
            ("/outrigger.v1.Admin/Found", [false, false, true, false, false]),
            ("/outrigger.v1.Admin/Form", [false, false, true, false, false]),
            ("/outrigger.v1.Admin/Abandon", [false, false, true, false, false]),
            ("/outrigger.v1.Admin/Admit", [false, false, true, false, false]),
            ("/outrigger.v1.Admin/Remove", [false, false, true, false, false]),
            ("/outrigger.v1.Admin/SetMetadata", [false, false, true, false, false]),
            ("/outrigger.v1.Admin/Later", [false, false, true, false, false]),
            ("/", [false, false, true, false, false]),
        ];
        for (path, expected) in table {
            let named =
                |identity: &Identity| guard.check(path, Some(&Caller::Named(identity.clone()))).is_ok();
            assert_eq!([&own, &other, &operator, &backup, &restore].map(named), expected, "{path}");
            assert!(!named(&foreign), "{path}");
            for nobody in [None, Some(&Caller::Unknown)] {
                let refused = guard.check(path, nobody).unwrap_err();
                assert_eq!(refused.code(), tonic::Code::Unauthenticated, "{path}");
            }
        }
    }
}

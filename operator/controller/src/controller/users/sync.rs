//! Reconciles one user: its Secret, its etcd users and its status.

use std::collections::BTreeSet;

use kube::ResourceExt as _;
use outrigger_resources::crd::ClientCertificates;
use outrigger_resources::crd::conditions::{Reason, Verdict};
use outrigger_resources::crd::user::{Authentication, RaftUser};
use outrigger_resources::users::local::LocalAccess;
use outrigger_resources::users::permissions::{Grants, grants};
use outrigger_resources::users::plan::ROOT;
use outrigger_resources::users::tasks::Task;

use super::steps::{NotReady, UserSync, converge};
use super::{AuthRequest, failed, generated, provided, status};
use crate::controller::objects::errors::PassError;

/// How a task ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// Nothing more can be done until an input changes.
    Done,
    /// It waits for something that is not watched.
    Retry,
    /// The RaftUser of `spec.auth.localUser` is invalid, so enabling auth would lock the pods' application out.
    InvalidLocalUser,
    /// The access of the pods' application was checked.
    Checked(LocalAccess),
}

/// Runs a task. `is_enabled` is whether the cluster has auth enabled.
pub(super) async fn run(
    request: &AuthRequest<'_>,
    task: &Task,
    is_enabled: bool,
) -> Result<Outcome, PassError> {
    let (user, existing) = match task {
        Task::Declared { user, existing } => (&**user, existing),
        Task::Undeclared { name, goal } => {
            if let Some(api) = request.api() {
                converge(request, api, name, goal).await?;
            }
            return Ok(Outcome::Done);
        }
        Task::CheckLocalUser { has_raft_user } => return check_local_user(request, *has_raft_user).await,
    };
    let (verdict, outcome) = match reconcile_user(request, user, existing, is_enabled).await {
        Ok(()) if is_enabled => {
            (Verdict::yes(Reason::Synced, "the user and its Secret match the spec"), Ok(Outcome::Done))
        }
        Ok(()) => {
            let message = "the user and its Secret match the spec; permissions are not enforced until the cluster's \
                           spec.auth takes effect";
            (Verdict::yes(Reason::Synced, message), Ok(Outcome::Done))
        }
        Err(NotReady::Invalid(verdict))
            if request.local_user().name == Some(user.name_any().as_str())
                && validate(request, user).is_err() =>
        {
            (verdict, Ok(Outcome::InvalidLocalUser))
        }
        Err(NotReady::Invalid(verdict)) => (verdict, Ok(Outcome::Done)),
        Err(NotReady::Secret(verdict)) => (verdict, Ok(Outcome::Retry)),
        Err(NotReady::Waiting(_)) if user.is_ready() => return Ok(Outcome::Done),
        Err(NotReady::Waiting(verdict)) => (verdict, Ok(Outcome::Done)),
        Err(NotReady::Failed(error)) if user.is_ready() => return Err(error),
        Err(NotReady::Failed(error)) => (failed(&error), Err(error)),
    };
    status::write(request.client, user, verdict).await?;
    outcome
}

/// An invalid RaftUser changes nothing, so a typo does not lock its clients out.
fn validate(request: &AuthRequest<'_>, user: &RaftUser) -> Result<Grants, Verdict> {
    if user.name_any() == ROOT && user.spec.password_secret.is_none() {
        let message = "the user root needs spec.passwordSecret: set it, or give this RaftUser another name and spec.administrator";
        return Err(Verdict::no(Reason::InvalidUser, message));
    }
    let tls = request.cluster.spec.tls.as_ref();
    let accepts_certificates = tls.is_some_and(|tls| tls.client_certificates != ClientCertificates::None);
    if user.spec.authentication == Authentication::Certificate && !accepts_certificates {
        let message = format!(
            "RaftCluster {} does not accept client certificates: set its spec.tls with clientCertificates Optional or \
             Required, or use authentication: Password",
            user.spec.cluster
        );
        return Err(Verdict::no(Reason::CertificatesNotAccepted, message));
    }
    grants(&user.spec.permissions).map_err(|error| Verdict::no(Reason::InvalidUser, error.to_string()))
}

async fn check_local_user(request: &AuthRequest<'_>, has_raft_user: bool) -> Result<Outcome, PassError> {
    let local = request.local_user();
    let (Some(api), Some(name)) = (request.api(), local.name) else { return Ok(Outcome::Done) };
    Ok(match name {
        // It is created when auth is enabled.
        ROOT => Outcome::Checked(LocalAccess::AsDeclared),
        // No pod uses a local user that was set during the pause.
        _ if local.is_rolling_out && !request.writes => Outcome::Done,
        _ => Outcome::Checked(LocalAccess::of(name, &api.observe(name).await?, has_raft_user)),
    })
}

async fn reconcile_user(
    request: &AuthRequest<'_>,
    user: &RaftUser,
    existing: &BTreeSet<String>,
    is_enabled: bool,
) -> Result<(), NotReady> {
    let grants = validate(request, user).map_err(NotReady::Invalid)?;
    let sync =
        UserSync { request, user, existing, grants, is_administrator: user.spec.administrator == Some(true) };
    match (&user.spec.password_secret, user.spec.authentication) {
        (Some(source), _) => provided::reconcile(&sync, source, is_enabled).await,
        (None, Authentication::Password) => generated::password(&sync).await,
        (None, Authentication::Certificate) => generated::certificate(&sync).await,
    }
}

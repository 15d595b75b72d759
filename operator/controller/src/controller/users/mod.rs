//! Reconciles a cluster's RaftUsers, and enables or disables auth.
//!
//! It runs in every reconcile of the cluster. A cluster without changes costs one `AuthStatus` request; everything else happens in a
//! [`Round`].

#[cfg(test)]
mod fake_auth;
mod generated;
mod index;
mod provided;
mod round;
mod status;
mod steps;
mod sync;
#[cfg(test)]
mod tests;

use kube::Client;
use outrigger_resources::admin_client::auth::{AuthApi, AuthStatus};
use outrigger_resources::admin_client::{AdminClients, AdminError, Callee};
use outrigger_resources::certificates::Lifetimes;
use outrigger_resources::certificates::client::ClientIssuer;
use outrigger_resources::cluster::build::{Settings, client_endpoint};
use outrigger_resources::cluster::security::{
    AuthGoal, AuthState, Pending, PodAuth, is_auth_enabled, unchecked_recovery,
};
use outrigger_resources::cluster::validate::Wanted;
use outrigger_resources::crd::conditions::{Reason, Verdict, WaitReason};
use outrigger_resources::crd::events::EventReason;
use outrigger_resources::crd::{RaftCluster, RaftClusterStatus};
use outrigger_resources::users::local::LocalAccess;
use outrigger_resources::users::passwords::Password;
use outrigger_resources::users::plan::{self, Change, ROOT};
use outrigger_resources::users::secret::Server;
use outrigger_resources::users::tasks::LocalUser;
use outrigger_text::error_chain;

pub(crate) use self::index::{UserIndex, watch_users};
use self::round::Round;
use crate::controller::objects::events::{Note, Teller};

/// What is remembered about one cluster's users. Losing it only causes another round.
#[derive(Debug, Default)]
pub(crate) struct UsersMemory(Option<Round>);

impl UsersMemory {
    /// The access of the pods' application. Until the current round has checked it, the previous status stands.
    pub(crate) fn local_access(&self, previous: &RaftClusterStatus) -> LocalAccess {
        self.0
            .as_ref()
            .and_then(|round| round.local_access)
            .unwrap_or_else(|| LocalAccess::recorded(previous))
    }
}

/// The input of [`reconcile`].
pub(crate) struct AuthRequest<'a> {
    pub(crate) client: &'a Client,
    pub(crate) index: &'a UserIndex,
    pub(crate) teller: &'a Teller,
    pub(crate) settings: &'a Settings,
    pub(crate) lifetimes: Lifetimes,
    pub(crate) cluster: &'a RaftCluster,
    pub(crate) wanted: &'a Wanted,
    pub(crate) goal: AuthGoal,
    pub(crate) pods: PodAuth,
    /// False while the cluster is paused or its spec is invalid. Deleted RaftUsers are revoked even then.
    pub(crate) writes: bool,
    /// `None` before the bootstrap, during hibernation, and without a leader.
    pub(crate) leader: Option<(&'a AdminClients, Callee)>,
    /// `None` without `spec.tls`, and while its CA cannot be stored.
    pub(crate) issuer: Option<&'a ClientIssuer>,
    /// The `ca.crt` of users' Secrets.
    pub(crate) server_ca: Option<&'a str>,
}

impl AuthRequest<'_> {
    /// The leader's Auth service, if the cluster has one.
    fn api(&self) -> Option<AuthApi<'_>> {
        let (clients, at) = self.leader.as_ref()?;
        Some(AuthApi { clients, at })
    }

    /// The Auth service if it may be changed, or why not.
    fn writable(&self) -> Result<AuthApi<'_>, Verdict> {
        let name = &self.wanted.name;
        match self.api() {
            _ if !self.writes => Err(Verdict::no(
                Reason::Wait(WaitReason::Paused),
                format!("RaftCluster {name} is paused or has an invalid spec"),
            )),
            Some(api) => Ok(api),
            None => Err(Verdict::no(Reason::WaitingForLeader, format!("RaftCluster {name} has no leader"))),
        }
    }

    fn server(&self) -> Server {
        Server {
            endpoint: client_endpoint(self.wanted, self.settings),
            ca: self.server_ca.map(str::to_owned),
        }
    }

    fn local_user(&self) -> LocalUser<'_> {
        let auth = self.cluster.spec.auth.as_ref();
        LocalUser {
            name: auth.and_then(|auth| auth.local_user.as_deref()),
            is_rolling_out: !self.pods.former_local_users.is_empty(),
        }
    }
}

/// Reconciles the users, then the goal. Errors are reported in the result and retried by a later call.
pub(crate) async fn reconcile(request: AuthRequest<'_>, memory: &mut UsersMemory) -> AuthState {
    let mut status = None;
    if let Some(api) = request.api() {
        match api.status().await {
            Ok(found) => status = Some(found),
            Err(error) => return state(None, Some(failed(&error))),
        }
    }
    // A cluster below the feature level cannot have auth.
    let enabled = request.leader.as_ref().map(|_| status.is_some_and(|AuthStatus { enabled, .. }| enabled));
    let was_enabled = request.cluster.status.as_ref().is_some_and(is_auth_enabled);
    // The cluster is open until this is undone, so it does not wait for a round.
    if request.goal == AuthGoal::Enable && enabled == Some(false) && was_enabled {
        let state = switch(&request, true, reenabled(&request)).await;
        if state.enabled == Some(true) {
            // Restored data may have none of the users.
            memory.0 = None;
            let status = status.map(|status| AuthStatus { enabled: true, ..status });
            Round::advance(&mut memory.0, &request, status).await;
        }
        return state;
    }
    let unsynced = Round::advance(&mut memory.0, &request, status).await;
    match (request.goal, enabled) {
        (AuthGoal::Enable, Some(false)) if unsynced.is_none() => {
            switch(&request, true, Note::normal(EventReason::AuthEnabled, "authentication was enabled")).await
        }
        (AuthGoal::Enable, Some(false)) => state(enabled, unsynced),
        (AuthGoal::Disable, Some(true)) => {
            switch(&request, false, Note::normal(EventReason::AuthDisabled, "authentication was disabled"))
                .await
        }
        (AuthGoal::Enable | AuthGoal::Disable | AuthGoal::Leave, _) => state(enabled, None),
    }
}

/// The Event for auth that was found disabled, with the cause.
fn reenabled(request: &AuthRequest<'_>) -> Note {
    let recovery = request.cluster.status.as_ref().and_then(unchecked_recovery);
    let cause = match recovery.map(|recovery| &recovery.backup) {
        Some(Some(backup)) => format!("the data restored from backup {backup} had authentication disabled"),
        Some(None) => "the recovered data had authentication disabled".to_owned(),
        // These members do not let a client disable it.
        None if request.pods.is_required => {
            "members rejected all requests because authentication was disabled".to_owned()
        }
        None => "a client disabled authentication".to_owned(),
    };
    let message =
        format!("{cause}, and the operator enabled it again; to disable it, set spec.auth.enabled to false");
    Note::warning(EventReason::AuthReenabled, message)
}

/// Enables or disables auth, and sends `event` if that succeeds.
async fn switch(request: &AuthRequest<'_>, enable: bool, event: Note) -> AuthState {
    let api = match request.writable() {
        Ok(api) => api,
        Err(verdict) => return state(Some(!enable), Some(verdict)),
    };
    if let Err(error) = set_enabled(api, enable).await {
        // The change may have been applied. The last known state stays in the status, so the next call takes the same path.
        return state(None, Some(failed(&error)));
    }
    let Wanted { namespace, name, .. } = request.wanted;
    tracing::info!(namespace, %name, enabled = enable, "changed authentication");
    request.teller.tell(request.cluster, vec![event]).await;
    state(Some(enable), None)
}

async fn set_enabled(api: AuthApi<'_>, enable: bool) -> Result<(), AdminError> {
    if enable && api.user(ROOT).await?.is_none() {
        // Nobody learns this password. A user that is created without one could not get one from a RaftUser.
        let password = Some(Password::from_random(rand::random()));
        api.apply(Change::UserAdd { user: ROOT.to_owned(), password }).await?;
    }
    let changes =
        if enable { plan::enable(api.user(ROOT).await?.as_ref()) } else { vec![Change::AuthDisable] };
    for change in changes {
        api.apply(change).await?;
    }
    Ok(())
}

fn failed(error: &dyn std::error::Error) -> Verdict {
    Verdict::no(Reason::SyncFailed, error_chain(error))
}

fn state(enabled: Option<bool>, pending: Option<Verdict>) -> AuthState {
    AuthState { enabled, pending: pending.map(|Verdict { reason, message, .. }| Pending { reason, message }) }
}

//! The steps that bring the etcd users of a RaftUser to their goals, for every kind of credentials.

use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::Secret;
use kube::{Api, ResourceExt as _};
use outrigger_resources::admin_client::auth::AuthApi;
use outrigger_resources::crd::conditions::{Reason, Verdict};
use outrigger_resources::crd::user::RaftUser;
use outrigger_resources::users::passwords::Password;
use outrigger_resources::users::permissions::Grants;
use outrigger_resources::users::plan::{Conflict, Goal, Observed, ROOT, plan};

use super::AuthRequest;
use crate::controller::objects::errors::{Doing as _, PassError};

/// Why a RaftUser is not ready.
pub(super) enum NotReady {
    /// The RaftUser or its cluster's spec must be changed.
    Invalid(Verdict),
    /// Its Secret cannot be used or written.
    Secret(Verdict),
    /// The cluster cannot be changed now. A user that was ready stays ready.
    Waiting(Verdict),
    /// A request failed.
    Failed(PassError),
}

impl From<PassError> for NotReady {
    fn from(error: PassError) -> Self {
        Self::Failed(error)
    }
}

/// A valid RaftUser, and the steps that all kinds of credentials share.
pub(super) struct UserSync<'a> {
    pub(super) request: &'a AuthRequest<'a>,
    pub(super) user: &'a RaftUser,
    /// Its etcd users at the start of the round.
    pub(super) existing: &'a BTreeSet<String>,
    pub(super) grants: Grants,
    pub(super) is_administrator: bool,
}

impl UserSync<'_> {
    pub(super) fn secrets(&self) -> Api<Secret> {
        Api::namespaced(self.request.client.clone(), &self.request.wanted.namespace)
    }

    pub(super) async fn read_secret(&self, name: &str) -> Result<Option<Secret>, PassError> {
        self.secrets().get_opt(name).await.doing(|| format!("reading Secret {name}"))
    }

    /// The RaftUser's name, if pods need a local user of that name.
    pub(super) fn local_name(&self) -> Option<String> {
        let name = self.user.name_any();
        let is_former = self.request.pods.former_local_users.contains(&name) && self.existing.contains(&name);
        (name != ROOT && (is_former || self.request.local_user().name == Some(&name))).then_some(name)
    }

    /// Brings one etcd user to its goal, or returns the conflict that prevents it.
    pub(super) async fn converge(&self, name: &str, goal: &Goal) -> Result<Option<Conflict>, NotReady> {
        let api = self.request.writable().map_err(NotReady::Waiting)?;
        Ok(converge(self.request, api, name, goal).await?)
    }

    /// Creates or updates an etcd user that is named after the RaftUser. Returns the condition for a conflict.
    pub(super) async fn declare(
        &self,
        name: &str,
        password: Option<&Password>,
    ) -> Result<Option<Verdict>, NotReady> {
        let (password, grants) = (password.cloned(), self.grants.clone());
        let goal = Goal::Declared { password, grants, is_administrator: self.is_administrator };
        Ok(self.converge(name, &goal).await?.map(|conflict| describe(conflict, name)))
    }

    /// Revokes the RaftUser's etcd users that are not `valid`. `declared` are those that this task may have created.
    pub(super) async fn prune(
        &self,
        declared: &BTreeSet<String>,
        valid: &BTreeSet<String>,
    ) -> Result<(), NotReady> {
        let local = self.local_name();
        for name in self.existing.union(declared) {
            if !valid.contains(name) && local.as_ref() != Some(name) {
                let is_local = self.request.local_user().name == Some(name);
                self.converge(name, if is_local { &Goal::Local } else { &Goal::Absent }).await?;
            }
        }
        Ok(())
    }
}

/// Reads what a plan for `goal` depends on.
pub(super) async fn observe(api: AuthApi<'_>, name: &str, goal: &Goal) -> Result<Observed, PassError> {
    let mut observed = api.observe(name).await?;
    if let Goal::Provided(provided) = goal
        && observed.user.is_some()
        && observed.conflict(name, goal).is_none()
    {
        observed.password = Some(api.check_password(name, &provided.password).await?);
    }
    Ok(observed)
}

/// Brings one etcd user to its goal. While nothing may be changed, it only takes access away.
pub(super) async fn converge(
    request: &AuthRequest<'_>,
    api: AuthApi<'_>,
    name: &str,
    goal: &Goal,
) -> Result<Option<Conflict>, PassError> {
    let observed = observe(api, name, goal).await?;
    let mut changes = plan(name, goal, &observed);
    changes.retain(|change| request.writes || change.is_revocation());
    if !changes.is_empty() {
        // A provided name may come from a Secret, so its RaftUser is logged instead.
        let user = if let Goal::Provided(goal) = goal {
            &goal.owner
        } else {
            observed.labels().owner.unwrap_or(name)
        };
        tracing::info!(member = api.at.pod, user, requests = changes.len(), "updating an etcd user");
    }
    for change in changes {
        api.apply(change).await?;
    }
    Ok(observed.conflict(name, goal))
}

/// The condition `Ready` for a conflict over the etcd user `name`.
pub(super) fn describe(conflict: Conflict, name: &str) -> Verdict {
    match conflict {
        Conflict::Unmanaged => {
            let message = format!(
                "the etcd user {name} was not created by the operator and is left unchanged: delete it with etcdctl, choose \
                 another name, or take it over with spec.passwordSecret and spec.adoptExisting"
            );
            Verdict::no(Reason::UserExists, message)
        }
        Conflict::OtherOwner => {
            let message = format!(
                "the etcd user {name} belongs to another RaftUser or to spec.auth.localUser, and is left unchanged: choose \
                 another name, or delete the other RaftUser"
            );
            Verdict::no(Reason::UsernameConflict, message)
        }
        Conflict::RootWithoutPassword => {
            let message = "root was created without a password, and recreating it now would open the cluster: choose \
                           another spec.username, or hibernate the cluster once while spec.auth is enabled";
            Verdict::no(Reason::RootHasNoPassword, message)
        }
    }
}

//! Reconciles a RaftUser with `spec.passwordSecret`. That Secret is only read.

use std::collections::BTreeSet;

use kube::ResourceExt as _;
use outrigger_resources::crd::user::PasswordSecret;
use outrigger_resources::users::plan::{AuthMode, Goal, Provided, plan};
use outrigger_resources::users::provided::{self, Login};

use super::steps::{NotReady, UserSync, describe, observe};
use crate::controller::objects::errors::PassError;

pub(super) async fn reconcile(
    sync: &UserSync<'_>,
    source: &PasswordSecret,
    is_enabled: bool,
) -> Result<(), NotReady> {
    let UserSync { request, user, is_administrator, .. } = *sync;
    let secret = sync.read_secret(&source.name).await?;
    let Login { username, password } = match provided::read(user, source, secret.as_ref()) {
        Ok(login) => login,
        Err(verdict) => return keep(sync).await.and(Err(NotReady::Secret(verdict))),
    };
    let goal = Goal::Provided(Provided {
        owner: user.name_any(),
        password,
        grants: sync.grants.clone(),
        is_administrator,
        adopts: user.spec.adopt_existing == Some(true),
        auth: match (is_enabled, request.pods.is_required) {
            (false, _) => AuthMode::Disabled,
            (true, false) => AuthMode::Enabled,
            (true, true) => AuthMode::Required,
        },
    });
    // A changed Secret does not change the RaftUser's generation, so the user would stay ready during a pause.
    if let (Some(api), Err(paused)) = (request.api(), request.writable())
        && user.is_ready()
        && !plan(&username, &goal, &observe(api, &username, &goal).await?).is_empty()
    {
        return Err(NotReady::Invalid(paused));
    }
    if let Some(conflict) = sync.converge(&username, &goal).await? {
        keep(sync).await?;
        let name = user.spec.username.clone().unwrap_or_else(|| format!("for Secret {}", source.name));
        return Err(NotReady::Invalid(describe(conflict, &name)));
    }
    let mut conflict = None;
    if let Some(local) = sync.local_name().filter(|local| *local != username) {
        conflict = sync.declare(&local, None).await?;
    }
    sync.prune(&BTreeSet::new(), &BTreeSet::from([username])).await?;
    conflict.map_or(Ok(()), |conflict| Err(NotReady::Invalid(conflict)))
}

/// Applies changed permissions to the credentials that work now.
async fn keep(sync: &UserSync<'_>) -> Result<(), NotReady> {
    let Ok(api) = sync.request.writable() else { return Ok(()) };
    let goal = Goal::Kept { grants: sync.grants.clone(), is_administrator: sync.is_administrator };
    for name in sync.existing {
        sync.converge(name, &goal).await?;
    }
    // The pods' application needs no password.
    if let Some(local) = sync.local_name()
        && api.user(&local).await.map_err(PassError::from)?.is_none()
    {
        sync.declare(&local, None).await?;
    }
    Ok(())
}

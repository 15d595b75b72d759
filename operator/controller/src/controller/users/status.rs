//! Writes the status of a RaftUser.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::api::PostParams;
use kube::{Api, Client, ResourceExt as _};
use outrigger_resources::crd::conditions::{self, Verdict};
use outrigger_resources::crd::user::RaftUser;
use outrigger_resources::users::secret;

use crate::controller::objects::apply::MANAGER;
use crate::controller::objects::errors::{Doing as _, PassError};

/// Sets the condition `Ready`, and writes the status if it has changed.
pub(super) async fn write(client: &Client, user: &RaftUser, ready: Verdict) -> Result<(), PassError> {
    let mut status = user.status.clone().unwrap_or_default();
    let generation = user.metadata.generation;
    status.observed_generation = generation;
    if ready.holds {
        let provided = user.spec.password_secret.as_ref();
        status.secret_name = Some(provided.map_or_else(|| secret::name(user), |source| source.name.clone()));
    }
    conditions::upsert(&mut status.conditions, conditions::READY, ready, generation, &Time(Timestamp::now()));
    if user.status.as_ref() == Some(&status) {
        return Ok(());
    }
    let (namespace, name) = (user.namespace().unwrap_or_default(), user.name_any());
    let api: Api<RaftUser> = Api::namespaced(client.clone(), &namespace);
    let how = PostParams { field_manager: Some(MANAGER.to_owned()), ..PostParams::default() };
    match api.replace_status(&name, &how, &RaftUser { status: Some(status), ..user.clone() }).await {
        // It was deleted or changed meanwhile, which the watch reports.
        Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => Ok(()),
        written => written.map(drop).doing(|| format!("writing the status of RaftUser {namespace}/{name}")),
    }
}

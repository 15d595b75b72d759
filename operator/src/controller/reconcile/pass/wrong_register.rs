//! A pass over a cluster whose founding register cannot be read: it is said, and nothing is decided.
//!
//! The members go on. So their certificates are renewed, their backups are made, and volumes stay if the spec says so.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::Resource as _;

use super::security::Security;
use super::{Memory, Tools, Turn, write_and_tell};
use crate::cluster::status::Context;
use crate::cluster::validate;
use crate::controller::backup::backup_schedule;
use crate::controller::objects::errors::PassError;
use crate::controller::objects::status;
use crate::controller::observed::observe;
use crate::controller::reconcile::execute::Executor;
use crate::crd::RaftCluster;
use crate::crd::conditions::{self, Verdict};

/// Writes into the status what is wrong with the register.
pub(super) async fn report(
    tools: &Tools,
    live: RaftCluster,
    memory: &mut Memory,
    (wrong, now): (&str, &Time),
) -> Result<(), PassError> {
    let (wanted, _) = validate::read(&live);
    let turn = Turn {
        leader_service: super::LeaderService::of(&live),
        tools,
        step_event: None,
        memory,
        now,
        wanted: &wanted,
        errors: &[],
        is_stopped: true,
        security: Security::default(),
    };
    let protected = turn.protect(&live).await;
    let previous = live.status.clone().unwrap_or_default();
    let context = Context { previous: &previous, generation: live.metadata.generation, now };
    let mut refused = previous.clone();
    status::note_wrong(&mut refused, Verdict::yes("RegisterInvalid", wrong), context);
    backup_schedule::follow(&tools.client, (&live, &wanted), &mut refused, context).await;
    conditions::keep_times(&mut refused.conditions, &previous.conditions);
    let written = write_and_tell(tools, live, refused).await?.status.unwrap_or_default();
    (memory.phase, memory.conditions) = (written.phase, written.conditions);
    // An error here must not keep the status from being written.
    protected
}

impl Turn<'_> {
    async fn protect(mut self, live: &RaftCluster) -> Result<(), PassError> {
        let wanted = self.wanted;
        let observed = observe::observe(&self.tools.client, &wanted.namespace, &wanted.name).await?;
        let owner = live.controller_owner_ref(&()).unwrap_or_default();
        let executor =
            Executor { client: &self.tools.client, namespace: &wanted.namespace, observed: &observed };
        executor.own_claims(wanted, &owner, false).await?;
        self.certificates(live, &observed).await.map(drop)
    }
}

//! Gathers the facts of a recovery, and carries out the steps that only a recovery takes.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::{Client, ResourceExt as _};
use outrigger_proto::v1::StagePreviousRequest;
use outrigger_resources::admin_client::{AdminClients, AdminError, Callee};
use outrigger_resources::backup::missing_choice;
use outrigger_resources::cluster::ids::ClusterName;
use outrigger_resources::cluster::plan::RecoveryStep;
use outrigger_resources::cluster::recovery::{self, Record, Recovery, Stage, Verification};
use outrigger_resources::cluster::register;
use outrigger_resources::crd::RaftCluster;
use outrigger_resources::crd::restore::OnRestore;

use super::execute::Executor;
use super::tools::Tools;
use crate::controller::backup::verification;
use crate::controller::objects::apply::Obstacle;
use crate::controller::objects::errors::PassError;
use crate::controller::objects::{events, status};
use crate::controller::observed::observe::Objects;

/// The request and the record, with what the PVCs and the verification Job add to them.
pub(crate) async fn observe(
    client: &Client,
    live: &RaftCluster,
    objects: &Objects,
    now: &Time,
) -> Result<Recovery, PassError> {
    let mut found = read(live, now)?;
    found.retired = objects.voter_claims().filter_map(recovery::retired_on).collect();
    let backup = found.request.as_ref().and_then(|request| request.backup.as_deref());
    if let Some(backup) = backup.filter(|_| !found.is_active() && found.verification == Verification::Idle) {
        found.verification = verification::state(client, live, backup).await?;
    }
    Ok(found)
}

/// The request and the record. A request that lacks a required choice of keys counts as one whose verification has failed.
fn read(live: &RaftCluster, now: &Time) -> Result<Recovery, PassError> {
    let mut found = recovery::read(live, now)?;
    if found.request.as_ref().is_some_and(|request| !request.cancel && request.exclude.is_none())
        && let Some(problem) = missing_choice(&live.spec, &OnRestore::default())
    {
        found.verification = Verification::Failed(problem);
    }
    Ok(found)
}

impl Executor<'_> {
    /// Carries out a step; returns what prevented it.
    pub(crate) async fn take_recovery_step(
        &self,
        step: RecoveryStep,
        live: RaftCluster,
        tools: &Tools,
        clients: Option<&AdminClients>,
    ) -> Result<Vec<Obstacle>, PassError> {
        let refusal = match step {
            RecoveryStep::Record(record) => store(tools, live, *record).await.map(|()| None)?,
            RecoveryStep::Verify { backup, refusal } => {
                match verification::start(self.client, &tools.settings, &live, &backup).await? {
                    Some(problem) => {
                        let message = format!(
                            "the backup {backup} cannot be verified, so no pod was stopped: {problem}"
                        );
                        store(tools, live, Record { message, ..*refusal }).await.map(|()| None)?
                    }
                    None => None,
                }
            }
            RecoveryStep::ForceDelete { pod } => self.force_delete(pod).await.map(|()| None)?,
            RecoveryStep::StagePrevious { pod, member, source } => {
                let Some((clients, address)) = clients.zip(self.observed.address(pod)) else {
                    return Ok(Vec::new());
                };
                let at = Callee { pod: ClusterName(live.name_any()).pod(pod), address };
                match clients
                    .stage_previous(&at, StagePreviousRequest { member_id: member.get(), source })
                    .await
                {
                    // For example, the volume is too small. Only a person can change that.
                    Err(AdminError::Refused { text, .. } | AdminError::Failed { text, .. }) => {
                        Some(format!("{} cannot export its data: {text}", at.pod))
                    }
                    staged => staged.map(|()| None)?,
                }
            }
        };
        Ok(refusal.into_iter().map(Obstacle::Refused).collect())
    }
}

/// Writes the record.
async fn store(tools: &Tools, live: RaftCluster, mut record: Record) -> Result<(), PassError> {
    let (client, mut next) = (&tools.client, live.status.clone().unwrap_or_default());
    let is_request = i64::from(record.attempt) == i64::from(recovery::next_attempt(&live));
    let starts = is_request && record.stage == Stage::Stopping;
    let verified = record.backup.clone().filter(|_| is_request);
    let mut notes = Vec::new();
    if let Some(backup) = verified.as_ref().filter(|_| starts)
        && let Some(result) = verification::result(client, &live, backup).await?
    {
        notes.push(events::recovery_verified(&result));
        record.message = result;
    }
    if let Some(founding) = record.register() {
        next.founding = register::to_status(&founding);
        next.cluster_id.clone_from(&next.founding.cluster_id);
    }
    next.recovery = Some(recovery::to_status(&live, record, Time(Timestamp::now())));
    status::write(client, live.clone(), next).await?;
    tools.teller.tell(&live, notes).await;
    if let Some(backup) = verified {
        verification::driver(client, &live, &backup).delete().await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use outrigger_resources::crd::recovery::RECOVER_ANNOTATION;
    use serde_json::json;

    use super::*;

    #[test]
    fn a_request_for_an_application_with_volumes_needs_a_choice_of_keys_unless_it_cancels() {
        let claim = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
        for (field, value, is_refused) in [
            ("backup", json!("nightly"), true),
            ("onRestore", json!({"keepAllKeys": true}), false),
            ("cancel", json!(true), false),
        ] {
            let request = json!({"uid": "u", "clusterID": "00000000000000c1", "attempt": 1, field: value});
            let live = json!({
                "metadata": {"uid": "u", "annotations": {RECOVER_ANNOTATION: request.to_string()}},
                "spec": {"volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": claim}]},
            });
            let found = read(&serde_json::from_value(live).unwrap(), &Time(Timestamp::UNIX_EPOCH)).unwrap();
            assert!(found.request.is_some(), "{request}");
            assert_eq!(matches!(found.verification, Verification::Failed(_)), is_refused, "{request}");
        }
    }
}

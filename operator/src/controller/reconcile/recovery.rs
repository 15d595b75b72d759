//! Carries out the steps that only a recovery takes.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use outrigger_proto::v1::StagePreviousRequest;

use super::execute::Executor;
use crate::admin_client::{AdminClients, AdminError, Callee};
use crate::cluster::ids::ClusterName;
use crate::cluster::plan::RecoveryStep;
use crate::cluster::{recovery, register};
use crate::controller::objects::apply::Obstacle;
use crate::controller::objects::errors::PassError;
use crate::controller::objects::status;
use crate::crd::RaftCluster;

impl Executor<'_> {
    /// Carries out a step; returns what prevented it.
    pub(crate) async fn recover(
        &self,
        step: RecoveryStep,
        live: RaftCluster,
        name: &ClusterName,
        clients: Option<&AdminClients>,
    ) -> Result<Vec<Obstacle>, PassError> {
        match step {
            RecoveryStep::Record(record) => {
                let mut next = live.status.clone().unwrap_or_default();
                if let Some(founding) = record.register() {
                    next.founding = register::to_status(&founding);
                    next.cluster_id.clone_from(&next.founding.cluster_id);
                }
                next.recovery = Some(recovery::to_status(*record, Time(Timestamp::now())));
                status::write(self.client, live, next).await?;
            }
            RecoveryStep::ForceDelete { pod } => self.force_delete(pod).await?,
            RecoveryStep::StagePrevious { pod, member, source } => {
                let Some((clients, address)) = clients.zip(self.observed.address(pod)) else {
                    return Ok(Vec::new());
                };
                let at = Callee { pod: name.pod(pod), address };
                match clients
                    .stage_previous(&at, StagePreviousRequest { member_id: member.get(), source })
                    .await
                {
                    // For example, the volume is too small. Only a person can change that.
                    Err(AdminError::Refused { text, .. } | AdminError::Failed { text, .. }) => {
                        return Ok(vec![Obstacle::Refused(format!(
                            "{} cannot export its data: {text}",
                            at.pod
                        ))]);
                    }
                    staged => staged?,
                }
            }
        }
        Ok(Vec::new())
    }
}

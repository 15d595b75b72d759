//! Applies and deletes the learners' objects.

use k8s_openapi::api::core::v1::Service;
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::ResourceExt as _;
use outrigger_resources::cluster::build::LearnerChildren;
use outrigger_resources::cluster::ids::Pool;

use super::{Applier, Reach};
use crate::controller::objects::errors::PassError;

impl Applier<'_> {
    /// Writes the objects that differ. `service_name` is `spec.serviceName`.
    pub(crate) async fn learners(
        &mut self,
        children: &LearnerChildren,
        service_name: Option<&str>,
        reach: Reach,
    ) -> Result<(), PassError> {
        let name = self.cluster.set(Pool::Learners);
        if let Some(service) = service_name
            && let Some(own) = self.users_service(service).await?
        {
            self.check_headless(&own, &children.stateful_set, "spec.serviceName, with spec.learners");
        }
        for service in &children.services {
            self.one::<Service>(service).await?;
        }
        let reach = self.policy(children.policy.as_ref(), &name, reach).await?;
        match &children.budget {
            Some(budget) => self.one::<PodDisruptionBudget>(budget).await?,
            None => self.gone::<PodDisruptionBudget>(&name).await?,
        }
        self.stateful_set(&children.stateful_set, reach).await
    }

    /// Deletes the objects, once there are no pods.
    pub(crate) async fn remove_learners(&mut self, children: &LearnerChildren) -> Result<(), PassError> {
        let name = self.cluster.set(Pool::Learners);
        self.remove_set(Pool::Learners).await?;
        for service in &children.services {
            self.gone::<Service>(&service.name_any()).await?;
        }
        self.gone::<PodDisruptionBudget>(&name).await?;
        self.gone::<NetworkPolicy>(&name).await
    }
}

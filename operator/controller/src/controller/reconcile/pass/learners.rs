//! What only the learners' pool needs when its objects are applied.

use k8s_openapi::api::core::v1::Service;
use kube::ResourceExt as _;
use outrigger_resources::cluster::build::{self, Blueprint};

use super::{PoolView, Request};
use crate::controller::objects::apply::{Applier, Obstacle, Reach};
use crate::controller::objects::errors::PassError;

/// Writes the learners' objects, or deletes them if no learner is wanted or running.
pub(super) async fn apply(
    applier: &mut Applier<'_>,
    request: &Request<'_>,
    PoolView { wanted, observed, .. }: PoolView<'_>,
    blueprint: Blueprint<'_>,
    reach: Reach,
) -> Result<(), PassError> {
    let (pods, is_new) = (blueprint.pods, observed.set.is_none());
    let mut children = build::learner_children(blueprint);
    let taken = drop_taken_services(&mut children.services, request);
    if wanted.replicas == 0 && pods == 0 && observed.pods.is_empty() {
        return applier.remove_learners(&children).await;
    }
    let blocker = blocker(reach).filter(|_| is_new && pods > 0);
    let reach = Reach { with_set: reach.with_set && blocker.is_none(), needs_policy: is_new, ..reach };
    applier.learners(&children, wanted.service_name.as_deref(), reach).await?;
    let blocked =
        blocker.map(|why| Obstacle::Refused(format!("spec.learners: no learner is started until {why}")));
    applier.add_obstacles(taken.into_iter().chain(blocked));
    Ok(())
}

/// Why the StatefulSet cannot be created: it would need the template or the NetworkPolicy that only the voters have kept.
fn blocker(reach: Reach) -> Option<&'static str> {
    if reach.keeps_template {
        Some("the pod template is valid")
    } else {
        reach.keeps_policy.then_some("all voters enforce the credentials that spec.tls and spec.auth ask for")
    }
}

/// Leaves out the Services whose names the spec gives to another one. Both would belong to this cluster, and overwrite each other.
fn drop_taken_services(
    services: &mut Vec<Service>,
    Request { wanted, previous, .. }: &Request<'_>,
) -> Vec<Obstacle> {
    let in_effect = previous.leader_service.as_ref().map(|service| &service.name);
    let taken = [
        ("spec.serviceName", wanted.service_name.as_ref()),
        ("spec.leaderService.name", wanted.leader_service.as_ref()),
        ("spec.leaderService.name", in_effect),
    ];
    let mut obstacles = Vec::new();
    services.retain(|service| {
        let name = service.name_any();
        let field = taken.iter().find(|(_, other)| *other == Some(&name)).map(|(field, _)| field);
        obstacles.extend(field.map(|field| {
            Obstacle::Refused(format!(
                "{field}: {name} is the name of a Service for spec.learners; choose another"
            ))
        }));
        field.is_none()
    });
    obstacles
}

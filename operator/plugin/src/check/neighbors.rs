//! Compares a RaftCluster with the other objects of its namespace, as the operator does when it applies the generated objects.

use k8s_openapi::api::core::v1::Service;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::ResourceExt as _;
use outrigger_resources::cluster::budget::Needed;
use outrigger_resources::cluster::build::{
    self, Blueprint, Budget, CLUSTER_LABEL, Children, Exposure, Settings,
};
use outrigger_resources::cluster::headless;
use outrigger_resources::cluster::ids::Pool;
use outrigger_resources::cluster::validate::Wanted;
use outrigger_resources::crd::{AccessScope, RaftClusterSpec};
use serde::Deserialize as _;
use serde_json::Value;

use super::input::Object;

/// What the operator would report as `NameConflict` or `HeadlessServiceInvalid`, or about the name of the leader Service.
pub(super) fn problems(spec: &RaftClusterSpec, wanted: &Wanted, others: &[&Object]) -> Vec<String> {
    // Names and labels do not depend on these values.
    let settings = Settings {
        sidecar_image: String::new(),
        cluster_domain: String::new(),
        operator_namespace: String::new(),
        user_ids: true,
        network_policies: true,
        default_access: AccessScope::Namespace,
    };
    let blueprint = Blueprint {
        wanted,
        spec,
        owner: &OwnerReference::default(),
        pods: wanted.replicas,
        arbiters: 0,
        claim_templates: None,
        needed: if wanted.replicas > 1 { Needed::AtLeast(wanted.replicas / 2 + 1) } else { Needed::None },
        ready_voters: None,
        kept_cluster: None,
        exposure: Exposure::default(),
        gate_rules: &[],
        files_owner: "",
        hostname: "",
        clears_scratch: false,
        server_ca: wanted.tls.as_ref().map(|_| ""),
        settings: &settings,
    };
    let children = build::children(blueprint);
    let foreign = |kind: &str, name: &str| {
        let is_generated = |object: &Object| {
            object.value.pointer("/metadata/labels").and_then(|labels| labels.get(CLUSTER_LABEL)?.as_str())
                == Some(&wanted.name.0)
        };
        others
            .iter()
            .find(|other| other.kind() == Some(kind) && other.name() == Some(name) && !is_generated(other))
    };
    let mut problems = Vec::new();
    let mut generated = generated(blueprint, &children);
    match spec
        .effective_leader_service()
        .as_ref()
        .map(|service| build::leader_service(wanted, blueprint.owner, service))
    {
        Some(Ok(service)) => generated.push(("Service", service.name_any())),
        Some(Err(problem)) => problems.push(problem),
        None => {}
    }
    for (kind, name) in generated {
        problems.extend(foreign(kind, &name).map(|other| {
            format!("{kind} {name} in {} has the name of an object that the operator generates: rename or remove it", other.source)
        }));
    }
    let name = children.headless.name_any();
    if children.allows_own_headless
        && let Some(own) = foreign("Service", &name)
    {
        problems.extend(
            headless_problems(own, blueprint, &children)
                .iter()
                .map(|problem| format!("spec.serviceName: Service {name} in {}: {problem}", own.source)),
        );
    }
    problems
}

/// What keeps the user's Service from giving each voter a DNS record.
fn headless_problems(own: &Object, blueprint: Blueprint<'_>, children: &Children) -> Vec<String> {
    let service = match Service::deserialize(&own.value) {
        Ok(service) => service,
        Err(error) => return vec![error.to_string()],
    };
    let labels = children.stateful_set.pointer("/spec/template/metadata/labels").and_then(Value::as_object);
    let labels = labels
        .into_iter()
        .flatten()
        .filter_map(|(key, value)| Some((key.clone(), value.as_str()?.to_owned())));
    let mut problems = headless::problems(&service, &labels.collect());
    if blueprint.spec.arbiter.is_some() {
        problems.extend(headless::arbiter_problem(
            &service,
            &build::arbiter_set(blueprint),
            &blueprint.wanted.name,
        ));
    }
    problems
}

/// The kind and name of each object that the operator must own, except the leader Service.
fn generated(blueprint: Blueprint<'_>, children: &Children) -> Vec<(&'static str, String)> {
    let name = &blueprint.wanted.name;
    let mut objects = vec![
        ("StatefulSet", build::stateful_set_name(name)),
        ("Service", children.client.name_any()),
        ("ConfigMap", children.config.name_any()),
        ("Secret", build::authority_name(name)),
        ("Secret", build::peer_tls_name(name)),
    ];
    objects.extend((!children.allows_own_headless).then(|| ("Service", children.headless.name_any())));
    objects.extend(children.policy.iter().map(|policy| ("NetworkPolicy", policy.name_any())));
    if let Budget::Wanted(budget) = &children.budget {
        objects.push(("PodDisruptionBudget", budget.name_any()));
    }
    if let Some(client_ca) = &children.client_ca {
        objects.push(("ConfigMap", client_ca.name_any()));
        objects.extend(
            [build::client_issuer_name(name), build::client_certs_name(name)].map(|name| ("Secret", name)),
        );
    }
    if blueprint.spec.backup.as_ref().is_some_and(|backup| backup.continuous.is_some()) {
        objects.extend(["Deployment", "Secret"].map(|kind| (kind, build::archiver::name(name))));
    }
    objects.extend(blueprint.spec.arbiter.as_ref().map(|_| ("StatefulSet", name.set(Pool::Arbiter))));
    if blueprint.wanted.sizes[Pool::Learners] > 0 {
        let learners =
            build::learner_children(Blueprint { pods: blueprint.wanted.sizes[Pool::Learners], ..blueprint });
        objects.push(("StatefulSet", name.set(Pool::Learners)));
        objects.extend(learners.services.iter().map(|service| ("Service", service.name_any())));
        objects.extend(learners.budget.iter().map(|budget| ("PodDisruptionBudget", budget.name_any())));
        objects.extend(learners.policy.iter().map(|policy| ("NetworkPolicy", policy.name_any())));
    }
    objects
}

#[cfg(test)]
mod tests {
    use outrigger_resources::cluster::validate::validate;
    use outrigger_resources::crd::RaftCluster;
    use serde_json::json;

    use super::*;

    #[test]
    fn the_archivers_names_are_taken_only_with_continuous_backup() {
        let to = json!({"persistentVolumeClaim": {"claimName": "files"}});
        let others = ["Deployment", "Secret"].map(|kind| Object {
            source: "app.yaml".into(),
            namespace: None,
            value: json!({"kind": kind, "metadata": {"name": "orders-archiver"}}),
        });
        for (continuous, conflicts) in [(Value::Null, 0), (json!({}), 2)] {
            let spec = json!({"backup": {"to": to, "continuous": continuous}});
            let cluster = RaftCluster::new("orders", serde_json::from_value(spec).unwrap());
            let found = problems(&cluster.spec, &validate(&cluster).unwrap(), &others.each_ref());
            assert_eq!(found.len(), conflicts, "{found:?}");
        }
    }
}

//! The two Services.

use k8s_openapi::api::core::v1::{Service, ServicePort, ServiceSpec};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

use super::{Blueprint, CLIENT_PORT, HTTP_PORT, PEER_PORT, client_name, headless_name, labels};

/// Names for all pods, ready or not: members must find each other before any of them can be ready.
pub(super) fn headless(blueprint: Blueprint<'_>) -> Service {
    let own =
        blueprint.spec.services.as_ref().and_then(|services| services.headless.clone()).unwrap_or_default();
    let mut metadata = blueprint.meta(headless_name(blueprint.wanted));
    own.metadata.unwrap_or_default().apply_to(&mut metadata);
    Service {
        metadata,
        spec: Some(ServiceSpec {
            cluster_ip: Some("None".to_owned()),
            ip_family_policy: both_families(),
            publish_not_ready_addresses: Some(true),
            selector: Some(labels::of_headless(blueprint.wanted)),
            ports: Some(vec![port("client", CLIENT_PORT), port("peer", PEER_PORT), port("http", HTTP_PORT)]),
            ..ServiceSpec::default()
        }),
        ..Service::default()
    }
}

/// All members that are ready, not only the leader: each of them takes reads and writes.
pub(super) fn client(blueprint: Blueprint<'_>) -> Service {
    let name = blueprint.name();
    let own =
        blueprint.spec.services.as_ref().and_then(|services| services.client.clone()).unwrap_or_default();
    let mut metadata = blueprint.meta(client_name(name));
    own.metadata.unwrap_or_default().apply_to(&mut metadata);
    Service {
        metadata,
        spec: Some(ServiceSpec {
            type_: Some(own.kind.name().to_owned()),
            ip_family_policy: both_families(),
            selector: Some(labels::serving(name, blueprint.ready_voters.is_some())),
            ports: Some(vec![port("client", CLIENT_PORT)]),
            ..ServiceSpec::default()
        }),
        ..Service::default()
    }
}

/// IPv4 and IPv6 addresses where the Kubernetes cluster has both, else those of its only family.
pub(super) fn both_families() -> Option<String> {
    Some("PreferDualStack".to_owned())
}

pub(super) fn port(name: &str, number: u16) -> ServicePort {
    ServicePort {
        name: Some(name.to_owned()),
        port: i32::from(number),
        target_port: Some(IntOrString::Int(i32::from(number))),
        protocol: Some("TCP".to_owned()),
        ..ServicePort::default()
    }
}

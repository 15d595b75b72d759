//! The Service of `spec.leaderService`.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{Service, ServicePort, ServiceSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;

use super::services::{both_families, port};
use super::{CLIENT_PORT, client_name, headless_name, meta};
use crate::cluster::validate::Wanted;
use crate::crd::leader_service::{LeaderServicePort, LeaderServiceSpec};

/// On the leader's pod only; the value is the cluster's name. It is the whole selector, because learners lack the voters' label.
pub const LEADER_LABEL: &str = "outrigger.dev/leader-of";

/// Renders the Service.
///
/// # Errors
/// Its name is that of another Service of the cluster, or its only port is closed.
pub fn leader_service(
    wanted: &Wanted,
    owner: &OwnerReference,
    spec: &LeaderServiceSpec,
) -> Result<Service, String> {
    let cluster = &wanted.name;
    let name = spec.service_name(&cluster.0);
    let taken = [
        client_name(cluster),
        headless_name(wanted),
        format!("{cluster}-read"),
        format!("{cluster}-learners"),
    ];
    if taken.contains(&name) {
        return Err(format!(
            "spec.leaderService.name: {name:?} is reserved for another Service of this cluster; choose another name"
        ));
    }
    if spec.ports.is_empty()
        && wanted.singleton.is_none()
        && wanted.has_application
        && wanted.access.is_none()
    {
        return Err(
            "spec.leaderService.ports: the default is the client port, which only the pod's own containers can reach: list your \
             application's ports, or set spec.access"
                .to_owned(),
        );
    }
    let mut metadata = meta(wanted, owner, name);
    if let Some(additional) = &spec.metadata {
        additional.apply_to(&mut metadata);
    }
    let ports = if spec.ports.is_empty() {
        vec![port("client", CLIENT_PORT)]
    } else {
        spec.ports.iter().map(service_port).collect()
    };
    let spec = ServiceSpec {
        type_: Some(spec.kind.unwrap_or_default().name().to_owned()),
        // The API server rejects the field for the type ClusterIP, even with its default value.
        external_traffic_policy: spec.is_local().then(|| "Local".to_owned()),
        ip_family_policy: both_families(),
        selector: Some(BTreeMap::from([(LEADER_LABEL.to_owned(), cluster.0.clone())])),
        ports: Some(ports),
        ..ServiceSpec::default()
    };
    Ok(Service { metadata, spec: Some(spec), ..Service::default() })
}

fn service_port(port: &LeaderServicePort) -> ServicePort {
    let LeaderServicePort { name, port, target_port, protocol, app_protocol, node_port } = port.clone();
    // Server-side apply identifies a port by its number and protocol.
    let protocol = protocol.or_else(|| Some("TCP".to_owned()));
    ServicePort { app_protocol, name, node_port, port, protocol, target_port }
}

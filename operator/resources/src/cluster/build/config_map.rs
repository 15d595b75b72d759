//! The ConfigMaps for clients: the cluster's address, in the variables that clients read by themselves, and the CA certificates to trust.
//!
//! The members' own settings are in the pod template, so that a change of them restarts the pods.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::ConfigMap;

use super::{
    Blueprint, CLIENT_PORT, client_ca_name, client_domain, client_endpoint, client_name, client_port,
};

/// For `envFrom`: the client Service's address, as `etcdctl` and `outrigger` take it.
pub(super) fn client(blueprint: Blueprint<'_>) -> ConfigMap {
    let Blueprint { wanted, settings, exposure, .. } = blueprint;
    // No scheme for plaintext: etcdctl 3.4 would copy it into the `:authority` of some calls, where it is malformed.
    let endpoint = if exposure.binds_loopback(wanted) {
        format!("127.0.0.1:{CLIENT_PORT}")
    } else if client_port::requires_tls(wanted) {
        client_endpoint(wanted, settings)
    } else {
        format!("{}:{CLIENT_PORT}", client_domain(wanted, settings))
    };
    let data = ["ETCDCTL_ENDPOINTS", "OUTRIGGER_ENDPOINT"].map(|key| (key.to_owned(), endpoint.clone()));
    ConfigMap {
        metadata: blueprint.meta(client_name(blueprint.name())),
        data: Some(BTreeMap::from(data)),
        ..ConfigMap::default()
    }
}

/// For a volume: the CA certificates that the server certificate is verified with.
pub(super) fn client_ca(blueprint: Blueprint<'_>) -> Option<ConfigMap> {
    Some(ConfigMap {
        data: Some(BTreeMap::from([("ca.crt".to_owned(), blueprint.server_ca?.to_owned())])),
        metadata: blueprint.meta(client_ca_name(blueprint.name())),
        ..ConfigMap::default()
    })
}

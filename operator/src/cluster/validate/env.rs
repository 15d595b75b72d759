//! Rejects variables in `spec.sidecar.env` for settings that the operator manages.
//!
//! The operator's flag would override such a variable, or the variable would change what the operator relies on.

use super::Invalid;
use crate::crd::SidecarEnvVar;

/// Settings that the operator manages, without `OUTRIGGER_`, and the remedy. A name that ends with `_` is a prefix.
const MANAGED: [(&[&str], &str); 9] = [
    (
        &[
            "CONFIG",
            "NAME",
            "DATA_DIR",
            "LISTEN_PEER",
            "LISTEN_HTTP",
            "PEER_TLS_",
            "LOG_FORMAT",
            "EXIT_WITH_STDIN",
            "RETIRED_CLUSTERS",
            "RESUMED_CLUSTER",
        ],
        "remove it",
    ),
    (&["CLUSTER_SIZE", "FOUND", "INITIAL_MEMBERS", "RESTORE_"], "use spec.replicas and spec.bootstrap"),
    (&["ADVERTISE_", "PEERS_DNS"], "use spec.serviceName"),
    (&["LISTEN_CLIENT", "LOCAL_USER", "REQUIRE_AUTH"], "use spec.access and spec.auth"),
    (
        &[
            "CERT_FILE",
            "KEY_FILE",
            "AUTO_TLS",
            "TRUSTED_CA_FILE",
            "CLIENT_CERT_",
            "CLIENT_PLAINTEXT",
            "WAIT_FOR_TLS_FILES",
        ],
        "use spec.tls",
    ),
    (&["HEARTBEAT_INTERVAL", "ELECTION_TIMEOUT", "QUOTA_BYTES", "AUTO_COMPACTION_"], "use spec.consensus"),
    (&["MAX_", "WATCH_PROGRESS_NOTIFY_INTERVAL"], "use spec.clients"),
    (&["LISTEN_APP", "APP_LIMIT_BYTES"], "use spec.application"),
    (&["LOG_LEVEL"], "use spec.sidecar.logLevel"),
];

/// An error for each variable that the operator manages.
pub(super) fn errors(variables: &[SidecarEnvVar]) -> impl Iterator<Item = Invalid> {
    variables.iter().enumerate().filter_map(|(index, variable)| {
        Some(Invalid::ManagedVariable {
            index,
            remedy: remedy(&variable.name)?,
            found: variable.name.clone(),
        })
    })
}

fn remedy(variable: &str) -> Option<&'static str> {
    if variable == "POD_NAME" {
        return Some("remove it; $(POD_NAME) is already defined");
    }
    let setting = variable.strip_prefix("OUTRIGGER_")?;
    let matches = |name: &&str| *name == setting || (name.ends_with('_') && setting.starts_with(*name));
    MANAGED.iter().find(|(names, _)| names.iter().any(matches)).map(|(_, remedy)| *remedy)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::cluster::validate::read;
    use crate::crd::RaftCluster;

    #[test]
    fn a_managed_variable_is_rejected_with_the_field_that_replaces_it() {
        let names =
            ["OUTRIGGER_CORS", "OUTRIGGER_QUOTA_BYTES", "TZ", "OUTRIGGER_RESTORE_FROM", "OUTRIGGER_NAMES"];
        let spec = json!({"sidecar": {"env": names.map(|name| json!({"name": name, "value": "1"}))}});
        let (_, errors) = read(&RaftCluster::new("orders", serde_json::from_value(spec).unwrap()));
        assert_eq!(
            errors.iter().map(ToString::to_string).collect::<Vec<_>>(),
            [
                "spec.sidecar.env[1].name: the operator manages OUTRIGGER_QUOTA_BYTES: use spec.consensus",
                "spec.sidecar.env[3].name: the operator manages OUTRIGGER_RESTORE_FROM: use spec.replicas and spec.bootstrap",
            ]
        );
    }
}

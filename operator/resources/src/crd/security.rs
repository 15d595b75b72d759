//! `spec.tls`, `spec.auth` and `spec.audit`: encryption, authentication and auditing on the client port.
#![allow(
    unreachable_pub,
    reason = "KubeSchema repeats each struct inside a function, where `pub` reaches nobody"
)]

use kube::KubeSchema;
use outrigger_settings::{MAX_AUDIT_PREFIX_BYTES, MAX_AUDIT_PREFIXES};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A CEL rule: the field can be the name of a Secret or ConfigMap.
pub(super) const OBJECT_NAME: &str = "self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')";

/// A schema counts characters, which take up to four bytes each.
const MAX_AUDIT_PREFIX_CHARS: usize = MAX_AUDIT_PREFIX_BYTES / 4;

/// TLS on the client port.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("!has(self.clientCA) || self.clientCertificates != 'None'")
        .message("spec.tls.clientCA has no effect with clientCertificates: None; remove it, or use Optional or Required")
        .field_path(".clientCA")
        .reason(Reason::FieldValueInvalid)
)]
pub struct TlsSpec {
    /// Required accepts plaintext only on the pod's loopback address. Permissive accepts it from everywhere.
    #[serde(default)]
    pub mode: TlsMode,
    /// A Secret with the server certificate: `tls.crt`, `tls.key` and optionally `ca.crt`, as cert-manager writes them.
    /// If absent, the operator issues and renews the certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    #[x_kube(validation = Rule::new(OBJECT_NAME)
        .message("must be the name of a Secret in the cluster's namespace")
        .reason(Reason::FieldValueInvalid))]
    pub secret_name: Option<String>,
    /// Additional DNS names and IP addresses for the certificate that the operator issues.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 100), inner(length(max = 253)))]
    #[x_kube(validation = Rule::new("self.all(name, name.matches('^([*][.])?[-_A-Za-z0-9.:]+$'))")
        .message("must be DNS names or IP addresses, such as etcd.example.com, *.example.com or 192.0.2.1")
        .reason(Reason::FieldValueInvalid))]
    pub extra_names: Vec<String>,
    /// Whether TLS clients present a certificate. With `spec.auth`, its common name is the user.
    #[serde(default)]
    pub client_certificates: ClientCertificates,
    /// CA certificates to verify client certificates with, in addition to the operator's own CA.
    #[serde(default, rename = "clientCA", skip_serializing_if = "Option::is_none")]
    pub client_ca: Option<ClientCaSource>,
}

/// Whether clients outside the pod must use TLS.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TlsMode {
    /// Plaintext is accepted only on the pod's loopback address.
    #[default]
    Required,
    /// Plaintext is accepted too, while clients move to TLS.
    Permissive,
}

/// Whether TLS clients present a certificate.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClientCertificates {
    /// None is requested.
    None,
    /// A certificate is verified if the client presents one.
    #[default]
    Optional,
    /// Clients without a valid certificate are rejected.
    Required,
}

/// Where CA certificates are stored.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("has(self.secretName) != has(self.configMapName)")
        .message("must have exactly one of secretName and configMapName")
        .reason(Reason::FieldValueInvalid)
)]
pub struct ClientCaSource {
    /// A Secret in the cluster's namespace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    #[x_kube(validation = Rule::new(OBJECT_NAME)
        .message("must be the name of a Secret in the cluster's namespace")
        .reason(Reason::FieldValueInvalid))]
    pub secret_name: Option<String>,
    /// A ConfigMap in the cluster's namespace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    #[x_kube(validation = Rule::new(OBJECT_NAME)
        .message("must be the name of a ConfigMap in the cluster's namespace")
        .reason(Reason::FieldValueInvalid))]
    pub config_map_name: Option<String>,
    /// The key that holds the certificates, in PEM.
    #[serde(default = "default_key")]
    pub key: String,
}

/// Authentication on the client port.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct AuthSpec {
    /// Set it to false to disable authentication. Only then can `spec.auth` be removed.
    #[serde(default = "default_enabled")]
    pub enabled: bool,
    /// The user of requests without credentials to the pod's loopback address. It can read and write all keys, unless a RaftUser
    /// has this name. If absent, the pod's own containers need credentials too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub local_user: Option<String>,
    /// If true, authentication does not need the TLS mode Required. Passwords and tokens can then be read on the network.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub allow_plaintext: Option<bool>,
}

/// The audit log.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct AuditSpec {
    /// Writes to keys with one of these prefixes are logged too, without their values. At most 64, of 1 to 256 characters each.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = MAX_AUDIT_PREFIXES), inner(length(min = 1, max = MAX_AUDIT_PREFIX_CHARS)))]
    #[x_kube(validation = Rule::new("self.all(prefix, !prefix.matches('[[:cntrl:]]'))")
        .message("must not contain control characters: shorten the prefix")
        .reason(Reason::FieldValueInvalid))]
    pub write_prefixes: Vec<String>,
}

fn default_key() -> String {
    "ca.crt".to_owned()
}

fn default_enabled() -> bool {
    true
}

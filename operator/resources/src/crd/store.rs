//! The stores that backups go to.
#![allow(
    unreachable_pub,
    reason = "KubeSchema repeats each struct inside a function, where `pub` reaches nobody"
)]

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

/// Where files are stored: exactly one of these.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("[has(self.s3), has(self.persistentVolumeClaim), has(self.azure), has(self.gcs)].exists_one(given, given)")
        .message("must have one of s3, azure, gcs and persistentVolumeClaim")
        .reason(Reason::FieldValueInvalid)
)]
pub struct BackupTarget {
    /// A bucket of S3 or an S3-compatible server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub s3: Option<S3Target>,
    /// A container of Azure Blob Storage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub azure: Option<AzureTarget>,
    /// A bucket of Google Cloud Storage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gcs: Option<GcsTarget>,
    /// A PVC in this namespace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub persistent_volume_claim: Option<ClaimTarget>,
}

/// A bucket.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("self.endpoint.startsWith('https://') || (self.allowPlaintext && self.endpoint.startsWith('http://'))")
        .message("must begin with https://; with allowPlaintext: true, http:// is accepted, and every key is sent unencrypted")
        .field_path(".endpoint")
        .reason(Reason::FieldValueInvalid)
)]
pub struct S3Target {
    /// The server, such as `https://s3.eu-central-1.amazonaws.com`.
    #[schemars(length(max = 512))]
    pub endpoint: String,
    /// The region that requests are signed for.
    #[serde(default = "default_region")]
    #[schemars(length(max = 64))]
    pub region: String,
    /// The bucket. It must exist.
    #[schemars(length(max = 63))]
    #[x_kube(validation = Rule::new("self.matches('^[a-z0-9][a-z0-9.-]+[a-z0-9]$')")
        .message("must be a bucket's name: 3 to 63 lower-case letters, digits, dots and hyphens")
        .reason(Reason::FieldValueInvalid))]
    pub bucket: String,
    /// The prefix of all object keys, such as `prod`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 256))]
    #[x_kube(validation = Rule::new("self.matches('^[A-Za-z0-9._=-]+(/[A-Za-z0-9._=-]+)*$') && !self.matches('(^|/)[.][.]?(/|$)')")
        .message("must be a relative path, such as prod/clusters, without . or .. segments")
        .reason(Reason::FieldValueInvalid))]
    pub prefix: Option<String>,
    /// Whether to use path-style instead of virtual-hosted-style URLs, as most servers other than Amazon's require.
    #[serde(default)]
    pub path_style: bool,
    /// The Secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and AWS_SESSION_TOKEN if there is one. Absent: the identity of
    /// serviceAccountName.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub credentials_secret: Option<String>,
    /// A ConfigMap whose `ca.crt` verifies the server's certificate, in addition to the default CAs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub ca_config_map: Option<String>,
    /// Whether to allow an endpoint without TLS.
    #[serde(default)]
    pub allow_plaintext: bool,
}

/// A volume.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct ClaimTarget {
    /// The PersistentVolumeClaim. The backup Jobs and the archiver mount it.
    #[schemars(length(max = 253))]
    pub claim_name: String,
    /// A directory on the volume.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 256))]
    #[x_kube(validation = Rule::new("self.matches('^[A-Za-z0-9._=-]+(/[A-Za-z0-9._=-]+)*$') && !self.matches('(^|/)[.][.]?(/|$)')")
        .message("must be a relative path, such as prod/clusters, without . or .. segments")
        .reason(Reason::FieldValueInvalid))]
    pub path: Option<String>,
}

/// A container of Azure Blob Storage.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("!has(self.endpoint) || self.endpoint.startsWith('https://') || (self.allowPlaintext && self.endpoint.startsWith('http://'))")
        .message("must begin with https://; with allowPlaintext: true, http:// is accepted, and every key is sent unencrypted")
        .field_path(".endpoint")
        .reason(Reason::FieldValueInvalid)
)]
pub struct AzureTarget {
    /// The storage account.
    #[schemars(length(max = 24))]
    #[schemars(regex(pattern = "^[a-z0-9]{3,}$"))]
    pub account: String,
    /// The container. It must exist.
    #[schemars(length(max = 63))]
    #[schemars(regex(pattern = "^[a-z0-9][a-z0-9-]+[a-z0-9]$"))]
    pub container: String,
    /// The prefix of all object keys, such as `prod`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 256))]
    #[x_kube(validation = Rule::new("self.matches('^[A-Za-z0-9._=-]+(/[A-Za-z0-9._=-]+)*$') && !self.matches('(^|/)[.][.]?(/|$)')")
        .message("must be a relative path, such as prod/clusters, without . or .. segments")
        .reason(Reason::FieldValueInvalid))]
    pub prefix: Option<String>,
    /// The account's URL. Defaults to `https://ACCOUNT.blob.core.windows.net`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512))]
    pub endpoint: Option<String>,
    /// The Secret with AZURE_STORAGE_ACCOUNT_KEY. Absent: the workload identity of serviceAccountName.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub credentials_secret: Option<String>,
    /// A ConfigMap whose `ca.crt` verifies the server's certificate, in addition to the default CAs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub ca_config_map: Option<String>,
    /// Whether to allow an endpoint without TLS.
    #[serde(default)]
    pub allow_plaintext: bool,
}

/// A bucket of Google Cloud Storage.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("!has(self.endpoint) || self.endpoint.startsWith('https://') || (self.allowPlaintext && self.endpoint.startsWith('http://'))")
        .message("must begin with https://; with allowPlaintext: true, http:// is accepted, and every key is sent unencrypted")
        .field_path(".endpoint")
        .reason(Reason::FieldValueInvalid)
)]
pub struct GcsTarget {
    /// The bucket. It must exist.
    #[schemars(length(max = 222))]
    #[schemars(regex(pattern = "^[a-z0-9][a-z0-9._-]+[a-z0-9]$"))]
    pub bucket: String,
    /// The prefix of all object keys, such as `prod`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 256))]
    #[x_kube(validation = Rule::new("self.matches('^[A-Za-z0-9._=-]+(/[A-Za-z0-9._=-]+)*$') && !self.matches('(^|/)[.][.]?(/|$)')")
        .message("must be a relative path, such as prod/clusters, without . or .. segments")
        .reason(Reason::FieldValueInvalid))]
    pub prefix: Option<String>,
    /// The server. Defaults to `https://storage.googleapis.com`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512))]
    pub endpoint: Option<String>,
    /// The Secret with a service account's JSON key in GOOGLE_SERVICE_ACCOUNT_KEY. Absent: the workload identity of serviceAccountName.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub credentials_secret: Option<String>,
    /// A ConfigMap whose `ca.crt` verifies the server's certificate, in addition to the default CAs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub ca_config_map: Option<String>,
    /// Whether to allow an endpoint without TLS.
    #[serde(default)]
    pub allow_plaintext: bool,
}

/// The settings that all kinds of store have in common.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StoreSettings<'a> {
    /// The server's URL, or the storage account.
    pub server: Option<&'a str>,
    /// The bucket, container or PVC.
    pub name: &'a str,
    /// The prefix or path.
    pub prefix: Option<&'a str>,
    /// The Secret with the credentials.
    pub credentials_secret: Option<&'a str>,
    /// The ConfigMap with the CA.
    pub ca_config_map: Option<&'a str>,
    /// Whether an endpoint without TLS is allowed.
    pub allow_plaintext: bool,
}

impl BackupTarget {
    /// The common settings of whichever store is set.
    #[must_use]
    pub fn settings(&self) -> StoreSettings<'_> {
        let s3 = self.s3.as_ref().map(|s3| StoreSettings {
            server: Some(&s3.endpoint),
            name: &s3.bucket,
            prefix: s3.prefix.as_deref(),
            credentials_secret: s3.credentials_secret.as_deref(),
            ca_config_map: s3.ca_config_map.as_deref(),
            allow_plaintext: s3.allow_plaintext,
        });
        let azure = self.azure.as_ref().map(|azure| StoreSettings {
            server: Some(&azure.account),
            name: &azure.container,
            prefix: azure.prefix.as_deref(),
            credentials_secret: azure.credentials_secret.as_deref(),
            ca_config_map: azure.ca_config_map.as_deref(),
            allow_plaintext: azure.allow_plaintext,
        });
        let gcs = self.gcs.as_ref().map(|gcs| StoreSettings {
            server: gcs.endpoint.as_deref().or(Some("gcs")),
            name: &gcs.bucket,
            prefix: gcs.prefix.as_deref(),
            credentials_secret: gcs.credentials_secret.as_deref(),
            ca_config_map: gcs.ca_config_map.as_deref(),
            allow_plaintext: gcs.allow_plaintext,
        });
        let claim = self.persistent_volume_claim.as_ref().map(|claim| StoreSettings {
            name: &claim.claim_name,
            prefix: claim.path.as_deref(),
            ..StoreSettings::default()
        });
        s3.or(azure).or(gcs).or(claim).unwrap_or_default()
    }
}

fn default_region() -> String {
    "us-east-1".to_owned()
}

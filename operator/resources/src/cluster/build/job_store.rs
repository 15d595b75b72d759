//! How a Job or the archiver reaches the backup store.

use serde_json::{Value, json};

use super::labels::ARCHIVE_CLAIM_LABEL;
use crate::crd::backup::BackupTarget;

pub(super) const CA_PATH: &str = "/etc/outrigger/store-ca";
pub(super) const CREDENTIALS_PATH: &str = "/etc/outrigger/store-credentials";
pub(super) const STORE_PATH: &str = "/var/lib/outrigger/store";

pub(super) fn arguments(store: &BackupTarget) -> Vec<String> {
    let (common, mut arguments) = (store.settings(), Vec::new());
    if store.persistent_volume_claim.is_some() {
        arguments.push(format!("--folder={STORE_PATH}"));
        arguments.extend(common.prefix.map(|path| format!("--folder-path={path}")));
        return arguments;
    }
    if let Some(s3) = &store.s3 {
        arguments.push(format!("--s3-endpoint={}", s3.endpoint));
        arguments.push(format!("--s3-region={}", s3.region));
        arguments.push(format!("--s3-bucket={}", s3.bucket));
        arguments.extend(s3.path_style.then(|| "--s3-path-style".to_owned()));
    }
    if let Some(azure) = &store.azure {
        arguments.push(format!("--azure-account={}", azure.account));
        arguments.push(format!("--azure-container={}", azure.container));
        arguments.extend(azure.endpoint.as_ref().map(|url| format!("--azure-endpoint={url}")));
    }
    if let Some(gcs) = &store.gcs {
        arguments.push(format!("--gcs-bucket={}", gcs.bucket));
        arguments.extend(gcs.endpoint.as_ref().map(|url| format!("--gcs-endpoint={url}")));
        arguments.extend(gcs.credentials_secret.is_none().then(|| "--gcs-workload-identity".to_owned()));
    }
    // Despite their names, these apply to every object store.
    arguments.extend(common.prefix.map(|prefix| format!("--s3-prefix={prefix}")));
    arguments.extend(common.ca_config_map.map(|_| format!("--s3-ca-file={CA_PATH}/ca.crt")));
    arguments.extend(common.allow_plaintext.then(|| "--s3-allow-plaintext".to_owned()));
    arguments
}

/// The same settings as environment variables.
pub(super) fn variables(store: &BackupTarget) -> Vec<(String, String)> {
    let variable = |argument: &String| {
        let (flag, value) = argument.split_once('=').unwrap_or((argument, "true"));
        (flag.replacen("--", "outrigger-", 1).replace('-', "_").to_uppercase(), value.to_owned())
    };
    arguments(store).iter().map(variable).collect()
}

/// The keys of the user's Secret: the operator never reads them.
pub(super) fn credentials(store: &BackupTarget) -> Vec<Value> {
    let Some(secret) = store.settings().credentials_secret else { return Vec::new() };
    let variable = |name: &&str| {
        let key = json!({"name": secret, "key": name, "optional": *name == "AWS_SESSION_TOKEN"});
        json!({"name": name, "valueFrom": {"secretKeyRef": key}})
    };
    credential_names(store).iter().map(variable).collect()
}

/// The same keys as a volume's source. Unlike variables, its files follow the Secret.
pub(super) fn credential_files(store: &BackupTarget) -> Option<Value> {
    let items: Vec<Value> =
        credential_names(store).iter().map(|name| json!({"key": name, "path": name})).collect();
    Some(
        json!({"secretName": store.settings().credentials_secret?, "items": items, "optional": true, "defaultMode": 0o440}),
    )
}

const fn credential_names(store: &BackupTarget) -> &'static [&'static str] {
    match (&store.azure, &store.gcs) {
        (Some(_), _) => &["AZURE_STORAGE_ACCOUNT_KEY"],
        (_, Some(_)) => &["GOOGLE_SERVICE_ACCOUNT_KEY"],
        (None, None) => &["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"],
    }
}

/// The label of an archiver that writes to this store, if it is a PVC. A label's value is shorter than a PVC's name may be.
pub(super) fn claim_label(store: &BackupTarget) -> Option<(String, String)> {
    let name: String = store.persistent_volume_claim.as_ref()?.claim_name.chars().take(63).collect();
    Some((ARCHIVE_CLAIM_LABEL.to_owned(), name.trim_end_matches(['-', '.']).to_owned()))
}

//! How a Job or the archiver reaches the backup store.

use outrigger_settings::job::{Command, Flag, Verb};
use serde_json::{Value, json};

use super::labels::ARCHIVE_CLAIM_LABEL;
use crate::crd::backup::BackupTarget;

pub(super) const CA_PATH: &str = "/etc/outrigger/store-ca";
pub(super) const CREDENTIALS_PATH: &str = "/etc/outrigger/store-credentials";
pub(super) const STORE_PATH: &str = "/var/lib/outrigger/store";

pub(super) fn add_flags(store: &BackupTarget, command: &mut Command) {
    let common = store.settings();
    if store.persistent_volume_claim.is_some() {
        command.flag(Flag::FOLDER, STORE_PATH);
        return command.flags(Flag::FOLDER_PATH, common.prefix);
    }
    if let Some(s3) = &store.s3 {
        command.flag(Flag::S3_ENDPOINT, &s3.endpoint);
        command.flag(Flag::S3_REGION, &s3.region);
        command.flag(Flag::S3_BUCKET, &s3.bucket);
        command.switch(Flag::S3_PATH_STYLE, s3.path_style);
    }
    if let Some(azure) = &store.azure {
        command.flag(Flag::AZURE_ACCOUNT, &azure.account);
        command.flag(Flag::AZURE_CONTAINER, &azure.container);
        command.flags(Flag::AZURE_ENDPOINT, &azure.endpoint);
    }
    if let Some(gcs) = &store.gcs {
        command.flag(Flag::GCS_BUCKET, &gcs.bucket);
        command.flags(Flag::GCS_ENDPOINT, &gcs.endpoint);
        command.switch(Flag::GCS_WORKLOAD_IDENTITY, gcs.credentials_secret.is_none());
    }
    // Despite their names, these apply to every object store.
    command.flags(Flag::S3_PREFIX, common.prefix);
    command.flags(Flag::S3_CA_FILE, common.ca_config_map.map(|_| format!("{CA_PATH}/ca.crt")));
    command.switch(Flag::S3_ALLOW_PLAINTEXT, common.allow_plaintext);
}

/// The same settings as environment variables.
pub(super) fn variables(store: &BackupTarget) -> Vec<(String, String)> {
    let variable = |argument: &String| {
        let (flag, value) = argument.split_once('=').unwrap_or((argument, "true"));
        (flag.replacen("--", "outrigger-", 1).replace('-', "_").to_uppercase(), value.to_owned())
    };
    let mut command = Command::new(Verb::Archive);
    add_flags(store, &mut command);
    command.arguments.iter().map(variable).collect()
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

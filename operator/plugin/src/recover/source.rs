//! Resolves `--from-backup`: a RaftBackup, a point of the archive, or the key of a file in the cluster's store.

use kube::Api;
use outrigger_resources::crd::RaftCluster;
use outrigger_resources::crd::archive::RestorePoint;
use outrigger_resources::crd::backup::{BackupPhase, BackupSummary, RaftBackup};
use outrigger_resources::crd::recovery::file_key;

use crate::cluster_reader::{ClusterReader, api_error};
use crate::errors::PluginError;
use crate::recover_refusal::Refusal;

/// The limit of `spec.bootstrap.restoreFrom.from.key`.
const MAX_KEY_BYTES: usize = 700;

/// The value in the form of `status.recovery.backup`. A name with an extension is a file at the top of the store, unless a RaftBackup has it.
pub(super) async fn normalized(reader: &ClusterReader<'_>, given: &str) -> Result<String, PluginError> {
    if let Some(point) = RestorePoint::parse(given) {
        return Ok(point.to_string());
    }
    let key = match file_key(given) {
        Some(key) => key,
        None if given.contains('.') && raft_backup(reader, given).await?.is_none() => given,
        None => return Ok(given.to_owned()),
    };
    Ok(if key.contains('/') { key.to_owned() } else { format!("/{key}") })
}

/// What is known about a normalized value without reading the file.
pub(super) async fn describe(
    reader: &ClusterReader<'_>,
    cluster: &RaftCluster,
    name: &str,
) -> Result<BackupSummary, PluginError> {
    let unusable = |problem: &str| {
        PluginError::from(Refusal::Backup { name: name.to_owned(), problem: problem.to_owned() })
    };
    let summary = BackupSummary { name: Some(name.to_owned()), ..BackupSummary::default() };
    if RestorePoint::parse(name).is_some() {
        let archive = cluster.status.as_ref().and_then(|status| status.backup.as_ref()?.archive.clone());
        let summary = BackupSummary { archive, ..summary };
        return cluster
            .spec
            .backup
            .as_ref()
            .map(|_| summary)
            .ok_or_else(|| unusable("the archive is read from spec.backup.to, so set that first"));
    }
    match file_key(name) {
        Some(key)
            if key.is_empty() || key.starts_with('/') || key.ends_with('/') || key.len() > MAX_KEY_BYTES =>
        {
            return Err(unusable(&format!("expected the key of one file, of at most {MAX_KEY_BYTES} bytes")));
        }
        Some(_) if cluster.spec.backup.is_none() => {
            return Err(unusable("a file is read from spec.backup.to, so set that first"));
        }
        Some(_) => return Ok(summary),
        None => {}
    }
    let found = raft_backup(reader, name).await?.ok_or_else(|| unusable("there is no such RaftBackup"))?;
    if found.spec.cluster != reader.name {
        return Err(unusable(&format!("it is a backup of the RaftCluster {}", found.spec.cluster)));
    }
    let status = found.status.filter(|status| status.phase == Some(BackupPhase::Complete));
    let status = status.ok_or_else(|| unusable("it is not complete"))?;
    Ok(BackupSummary { revision: status.revision, last_success: status.completed_at, ..summary })
}

async fn raft_backup(reader: &ClusterReader<'_>, name: &str) -> Result<Option<RaftBackup>, PluginError> {
    // Any other character could change the meaning of the request's URL.
    if name.is_empty() || !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-.".contains(&byte)) {
        return Ok(None);
    }
    let api: Api<RaftBackup> = Api::namespaced(reader.client.clone(), reader.namespace);
    api.get_opt(name).await.map_err(api_error(|| format!("reading RaftBackup {name}")))
}

#[cfg(test)]
mod tests {
    use outrigger_kube::FakeApi;
    use outrigger_resources::crd::recovery::RecoveryRequest;
    use serde_json::json;

    use super::*;

    #[tokio::test]
    async fn a_name_is_a_raft_backup_if_there_is_one_and_a_key_survives_the_request() {
        let api = FakeApi::default();
        let backup = json!({"apiVersion": "outrigger.dev/v1alpha1", "kind": "RaftBackup", "metadata": {}, "spec": {"cluster": "orders"}});
        api.put("/apis/outrigger.dev/v1alpha1/namespaces/shop/raftbackups/v1.2", backup);
        let reader = ClusterReader { client: &api.client(), namespace: "shop", name: "orders" };
        for (given, key) in [
            ("nightly", None),
            ("v1.2", None),
            ("etcd copy?.db", Some("etcd copy?.db")),
            ("/snapshot", Some("snapshot")),
            ("/prod/shop/a.db", Some("prod/shop/a.db")),
        ] {
            let source = normalized(&reader, given).await.unwrap();
            assert_eq!(file_key(&source), key, "{given}");
            let request = RecoveryRequest { file: key.map(str::to_owned), ..RecoveryRequest::default() };
            assert_eq!(request.source(), key.map(|_| source));
        }
        let without_store = RaftCluster::new("orders", serde_json::from_value(json!({})).unwrap());
        for (name, problem) in [("prod/a.db", "spec.backup.to"), ("prod/", "one file"), ("", "no such")] {
            let refusal = describe(&reader, &without_store, name).await.unwrap_err().to_string();
            assert!(refusal.contains(problem), "{refusal}");
        }
    }
}

//! `kubectl outrigger backup`: creates a RaftBackup, and waits for its end.

use std::io;
use std::time::Duration;

use k8s_openapi::jiff::Timestamp;
use kube::api::PostParams;
use kube::{Api, ResourceExt as _};
use outrigger_resources::backup::archive::BASE_LABEL;
use outrigger_resources::crd::backup::{BackupPhase, BackupQuorum, RaftBackup, RaftBackupSpec};
use outrigger_resources::output;

use super::args::Backup;
use super::cluster_reader::{ClusterReader, api_error};
use super::errors::PluginError;

/// How often a backup is looked at while it is made.
const BETWEEN_LOOKS: Duration = Duration::from_secs(1);

pub(super) async fn backup(reader: &ClusterReader<'_>, how: &Backup) -> Result<(), PluginError> {
    let cluster = reader.cluster().await?;
    if cluster.spec.backup.is_none() {
        return Err(PluginError::NoStore { name: how.name.clone() });
    }
    let name = how.backup.clone().unwrap_or_else(|| usual_name(&how.name, Timestamp::now()));
    let quorum = if how.stale { BackupQuorum::NotRequired } else { BackupQuorum::Required };
    let mut wanted = RaftBackup::new(&name, RaftBackupSpec { cluster: how.name.clone(), quorum });
    if how.base {
        let archive = cluster.status.and_then(|status| status.backup?.archive?.cluster_id);
        let id = archive.ok_or_else(|| PluginError::NoArchive { name: how.name.clone() })?;
        wanted.labels_mut().insert(BASE_LABEL.to_owned(), id);
    }
    let api: Api<RaftBackup> = Api::namespaced(reader.client.clone(), reader.namespace);
    let what = || format!("creating RaftBackup {}/{name}", reader.namespace);
    api.create(&PostParams::default(), &wanted).await.map_err(api_error(what))?;
    if !how.wait {
        let said = format!(
            "raftbackup.outrigger.dev/{name} created; `kubectl get rbk {name} -n {} -w` shows its progress",
            reader.namespace
        );
        output::line(&mut io::stdout(), &said).ok();
        return Ok(());
    }
    let ended = wait(&api, &name, reader.namespace).await?;
    let status = ended.status.unwrap_or_default();
    if status.phase == Some(BackupPhase::Failed) {
        return Err(PluginError::BackupFailed { name, said: status.message.unwrap_or_default() });
    }
    let number = |number: Option<i64>| number.map_or_else(|| "?".to_owned(), |number| number.to_string());
    let said = format!(
        "raftbackup.outrigger.dev/{name} complete: {} keys up to revision {}, {} bytes, stored as {}",
        number(status.keys),
        number(status.revision),
        number(status.bytes),
        status.key.unwrap_or_default()
    );
    output::line(&mut io::stdout(), &said).ok();
    if let Some(warning) = status.message {
        output::line(&mut io::stderr(), &warning).ok();
    }
    Ok(())
}

/// The name of a backup that is given none.
fn usual_name(cluster: &str, now: Timestamp) -> String {
    // At most 40 and 15 characters: what a RaftBackup's name may have.
    format!("{cluster}-{}", now.strftime("%y%m%d-%H%M%S"))
}

/// Waits for the backup's end. Ctrl-C ends the waiting, and not the backup.
async fn wait(api: &Api<RaftBackup>, name: &str, namespace: &str) -> Result<RaftBackup, PluginError> {
    let mut said = String::new();
    loop {
        let what = || format!("reading RaftBackup {namespace}/{name}");
        let found = api.get(name).await.map_err(api_error(what))?;
        let status = found.status.clone().unwrap_or_default();
        if status.phase.is_some_and(BackupPhase::is_final) {
            return Ok(found);
        }
        let waits = status.message.unwrap_or_default();
        if waits != said && !waits.is_empty() {
            output::line(&mut io::stderr(), &format!("{}: {waits}", found.name_any())).ok();
            said = waits;
        }
        tokio::time::sleep(BETWEEN_LOOKS).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_clusters_backups_have_names_that_are_taken() {
        let name = usual_name(&"a".repeat(40), Timestamp::from_second(1_800_000_000).unwrap());
        assert!(name.len() <= 55 && name.ends_with("-270115-080000"), "{name}");
    }
}

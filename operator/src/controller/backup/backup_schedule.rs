//! A cluster's part in its backups: it creates the one that is due by the schedule, and says in its status what the newest ones are.

use k8s_openapi::jiff::Timestamp;
use kube::api::{DeleteParams, ListParams, PostParams};
use kube::core::ObjectMeta;
use kube::{Api, Client, ResourceExt as _};
use outrigger_text::error_chain;

use crate::backup::{SCHEDULED_LABEL, review};
use crate::cluster::status::Context;
use crate::cluster::validate::Wanted;
use crate::controller::objects::apply::MANAGER;
use crate::controller::objects::errors::{Doing as _, PassError};
use crate::controller::objects::status::note;
use crate::crd::backup::{BackupSpec, RaftBackup, RaftBackupSpec};
use crate::crd::{RaftCluster, RaftClusterStatus, conditions};

/// Makes the backup that is due, and says in the new status what the newest ones are.
///
/// A schedule begins with the cluster, and goes on while the cluster is paused. Nothing else waits for backups, so an error is only logged.
pub(crate) async fn follow(
    client: &Client,
    (live, wanted): (&RaftCluster, &Wanted),
    status: &mut RaftClusterStatus,
    context: Context<'_>,
) {
    let Some(spec) = &live.spec.backup else {
        status.backup = None;
        conditions::remove(&mut status.conditions, conditions::BACKED_UP);
        return;
    };
    if status.cluster_id.is_none() {
        return;
    }
    let spec = BackupSpec { suspend: spec.suspend || wanted.hibernated, ..spec.clone() };
    if let Err(error) = try_to_follow(client, (wanted, &spec), status, context).await {
        let (namespace, name, error) = (&wanted.namespace, &wanted.name, error_chain(&error));
        tracing::warn!(namespace, %name, error, "cannot reconcile the backups of this RaftCluster");
    }
}

async fn try_to_follow(
    client: &Client,
    (wanted, spec): (&Wanted, &BackupSpec),
    status: &mut RaftClusterStatus,
    context: Context<'_>,
) -> Result<(), PassError> {
    let namespace = &wanted.namespace;
    let api: Api<RaftBackup> = Api::namespaced(client.clone(), namespace);
    let backups =
        api.list(&ListParams::default()).await.doing(|| format!("listing the RaftBackups of {namespace}"))?;
    let previous = status.backup.clone().unwrap_or_default();
    let cluster = status.cluster_id.as_deref();
    let mut review = review((&wanted.name, cluster, spec), &backups.items, &previous, Timestamp::now());
    // Said also if what follows is refused.
    note(status, conditions::BACKED_UP, review.verdict.clone(), context);
    if let Some(name) = &review.create {
        let backup = RaftBackup {
            metadata: ObjectMeta {
                name: Some(name.clone()),
                namespace: Some(namespace.clone()),
                labels: Some([(SCHEDULED_LABEL.to_owned(), wanted.name.0.clone())].into()),
                ..ObjectMeta::default()
            },
            spec: RaftBackupSpec { cluster: wanted.name.0.clone(), quorum: Default::default() },
            status: None,
        };
        let how = PostParams { field_manager: Some(MANAGER.to_owned()), ..PostParams::default() };
        review.summary.last_scheduled_uid = match api.create(&how, &backup).await {
            Ok(created) => {
                tracing::info!(namespace, backup = name, "a scheduled backup begins");
                created.uid()
            }
            // An operator that died before it wrote the status.
            Err(kube::Error::Api(status)) if status.is_already_exists() => {
                backups.iter().find(|found| found.name_any() == *name).and_then(|found| found.uid())
            }
            Err(error) => return Err(error).doing(|| format!("creating RaftBackup {namespace}/{name}")),
        };
    }
    // The new RaftBackup waits for this, so a failed deletion must not prevent it.
    status.backup = Some(review.summary);
    for name in &review.delete {
        match api.delete(name, &DeleteParams::default()).await {
            Ok(_) => {}
            Err(kube::Error::Api(status)) if status.is_not_found() => {}
            Err(error) => return Err(error).doing(|| format!("deleting RaftBackup {namespace}/{name}")),
        }
    }
    Ok(())
}

//! `recover --dry-run`: asks the operator to verify the source, and prints what it would restore.

use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use outrigger_resources::crd::recovery::DRY_RUN_ANNOTATION;
use outrigger_resources::crd::restore::RestoreUsers;
use tokio::time::{Instant, sleep};

use super::follow::{PATIENCE, POLL_INTERVAL};
use super::request::set_annotation;
use super::{Refusal, say};
use crate::cluster_reader::ClusterReader;
use crate::errors::PluginError;

/// `source` is `None` for a recovery from a member's volume.
pub(super) async fn run(
    reader: &ClusterReader<'_>,
    source: Option<String>,
    users: Option<RestoreUsers>,
) -> Result<(), PluginError> {
    if let Some(name) = source {
        say("Verifying the backup.");
        let result =
            verify(reader, &name, users).await?.map_err(|problem| Refusal::Backup { name, problem })?;
        say(&format!("Verified: {result}."));
    }
    say("This was a dry run: no pod was stopped.");
    Ok(())
}

async fn verify(
    reader: &ClusterReader<'_>,
    source: &str,
    users: Option<RestoreUsers>,
) -> Result<Result<String, String>, PluginError> {
    if reader.cluster().await?.spec.backup.is_none() {
        return Err(PluginError::NoStore { name: reader.name.to_owned() });
    }
    let users = users.map(|users| format!(",{}", users.word())).unwrap_or_default();
    let (request, started) = (format!("{}{users} {source}", Timestamp::now()), Instant::now());
    while !set_annotation(reader, &reader.cluster().await?, DRY_RUN_ANNOTATION, Some(request.clone())).await?
    {
    }
    loop {
        sleep(POLL_INTERVAL).await;
        let cluster = reader.cluster().await?;
        if cluster.annotations().get(DRY_RUN_ANNOTATION) != Some(&request) {
            return Ok(Err("another dry run has replaced this one".to_owned()));
        }
        let status = cluster.status.as_ref().and_then(|status| status.backup.as_ref()?.dry_run.clone());
        let result = match status.filter(|status| status.request == request).map(|it| (it.passed, it.message)) {
            Some((Some(true), message)) => Ok(message),
            Some((Some(false), message)) => Err(message),
            None if started.elapsed() > PATIENCE => {
                Err("the operator has not started the dry run: check that it runs, and that its CRDs are up to date".to_owned())
            }
            Some((None, _)) | None => continue,
        };
        if set_annotation(reader, &cluster, DRY_RUN_ANNOTATION, None).await? {
            return Ok(result);
        }
    }
}

//! `kubectl outrigger recover`: shows what may be lost, asks, and requests a recovery.
//!
//! The request is one annotation. The operator takes every step and stores the progress in `status.recovery`, so this command can be
//! interrupted and repeated at any time.

mod follow;

use std::collections::BTreeSet;
use std::io::{self, Write as _};

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::api::{Patch, PatchParams};
use kube::{Api, ResourceExt as _};
use serde_json::json;

use super::args::Recover;
use super::cluster_reader::{ClusterReader, api_error};
use super::errors::PluginError;
use super::quorum::{self, Proposal};
use super::recover_refusal::Refusal;
use crate::cluster::ids::ClusterName;
use crate::cluster::recovery;
use crate::crd::backup::{BackupPhase, BackupSummary, RaftBackup};
use crate::crd::recovery::{RECOVER_ANNOTATION, RecoveryRequest, RecoveryStage};
use crate::crd::{RaftCluster, conditions};
use crate::output;

const CONSEQUENCES: &str = "\
All pods stop and start again, including the application. The cluster gets a new ID and higher revisions, so watches must start over.
The Services and the application's volumes stay as they are. Each sidecar keeps its old data on its volume.";

pub(super) async fn recover(reader: &ClusterReader<'_>, how: &Recover) -> Result<(), PluginError> {
    let cluster = reader.cluster().await?;
    if how.cancel {
        return cancel(reader, &cluster).await;
    }
    if cluster.spec.paused {
        return Err(Refusal::Stopped("paused").into());
    }
    if let Some(attempt) = earlier_run(&cluster, how)? {
        say("Following the recovery that was requested earlier.");
        return follow::follow(reader, attempt, false).await;
    }
    let next = next_request(&cluster)?;
    let (backup, proposal) = propose(reader, &cluster, how).await?;
    say(&format!("{}\n{CONSEQUENCES}", proposal.losses.join("\n")));
    let lost: Vec<String> = proposal.lost.into_iter().collect();
    if !lost.is_empty() {
        say(&format!(
            "The recovery goes on without: {}. Those on a node that is not ready are force-deleted. Power such a node off first, or the \
             application may run twice.",
            lost.join(", ")
        ));
    }
    let terminating = terminating(&quorum::claims(reader).await?, &lost);
    if !terminating.is_empty() {
        if how.yes {
            return Err(Refusal::Terminating(terminating).into());
        }
        say(&format!(
            "These PVCs are terminating, so their data is DELETED when the pods stop: {}.",
            terminating.join(", ")
        ));
    }
    if !how.yes {
        confirm(reader.name).await?;
    }
    let request = RecoveryRequest { backup, lost, ..next };
    submit(reader, &request).await?;
    say("Requested. The recovery continues if you interrupt this command.");
    follow::follow(reader, request.attempt, false).await
}

/// The attempt that this command line has already requested, if it has.
fn earlier_run(cluster: &RaftCluster, how: &Recover) -> Result<Option<i32>, Refusal> {
    let covers = |backup: &Option<String>, lost: &[String]| {
        (how.from_backup.is_none() || how.from_backup == *backup)
            && how.lost.iter().all(|pod| lost.contains(pod))
    };
    if let Some(pending) = recovery::pending(cluster) {
        return if covers(&pending.backup, &pending.lost) {
            Ok(Some(pending.attempt))
        } else {
            Err(Refusal::Concurrent)
        };
    }
    let Some(stored) = recovery::stored(cluster).filter(|stored| covers(&stored.backup, &stored.lost)) else {
        return Ok(None);
    };
    // The annotation is removed when the outcome has been shown. Repeating an interrupted rollback must not discard the writes since.
    let is_unreported = stored.stage == RecoveryStage::Complete
        && cluster.annotations().contains_key(RECOVER_ANNOTATION)
        && (how.from_backup.is_some() || follow::holding(cluster, conditions::QUORUM_LOST).is_none());
    Ok((is_unreported || recovery::active(cluster).is_some()).then_some(stored.attempt))
}

/// The backup to start from, and what the person has to confirm.
async fn propose(
    reader: &ClusterReader<'_>,
    cluster: &RaftCluster,
    how: &Recover,
) -> Result<(Option<String>, Proposal), PluginError> {
    let mut lost: BTreeSet<String> = how.lost.iter().cloned().collect();
    let backup = match &how.from_backup {
        Some(name) => Some(backup(reader, name).await?),
        None => None,
    };
    let Some(active) = recovery::active(cluster) else {
        if cluster.spec.hibernated {
            return Err(Refusal::Stopped("hibernated").into());
        }
        let found = quorum::look(reader).await?;
        say(&quorum::members(&found));
        return Ok((how.from_backup.clone(), quorum::propose(&found, &lost, backup.as_ref())?));
    };
    // The pods run no members now, so only the operator knows what their volumes have.
    let voters = ClusterName(reader.name.to_owned());
    let is_pod = |pod: &&String| voters.ordinal_of(pod).or(voters.learners().ordinal_of(pod)).is_some();
    if let Some(unknown) = lost.iter().find(|pod| !is_pod(pod)) {
        return Err(Refusal::UnknownPod(unknown.clone()).into());
    }
    lost.extend(active.lost.iter().cloned());
    let mut losses = vec!["This restarts the recovery in progress with other options.".to_owned()];
    losses.extend(backup.as_ref().map(quorum::from_backup));
    losses.push("Acknowledged writes that the remaining source of data does not have are LOST.".to_owned());
    Ok((how.from_backup.clone().or_else(|| active.backup.clone()), Proposal { lost, losses }))
}

async fn backup(reader: &ClusterReader<'_>, name: &str) -> Result<BackupSummary, PluginError> {
    let api: Api<RaftBackup> = Api::namespaced(reader.client.clone(), reader.namespace);
    let found = api.get_opt(name).await.map_err(api_error(|| format!("reading RaftBackup {name}")))?;
    let unusable = |problem: String| PluginError::from(Refusal::Backup { name: name.to_owned(), problem });
    let found = found.ok_or_else(|| unusable("there is no such RaftBackup".to_owned()))?;
    if found.spec.cluster != reader.name {
        return Err(unusable(format!("it is a backup of the RaftCluster {}", found.spec.cluster)));
    }
    let status = found.status.filter(|status| status.phase == Some(BackupPhase::Complete));
    let status = status.ok_or_else(|| unusable("it is not complete".to_owned()))?;
    let (name, revision, last_success) = (Some(name.to_owned()), status.revision, status.completed_at);
    Ok(BackupSummary { name, revision, last_success, ..BackupSummary::default() })
}

/// The deleted PVCs of sidecars and applications, except those of pods that were given up.
fn terminating(claims: &[PersistentVolumeClaim], lost: &[String]) -> Vec<String> {
    let deleted = claims.iter().filter(|claim| claim.metadata.deletion_timestamp.is_some());
    let names = deleted.map(kube::ResourceExt::name_any);
    names.filter(|claim| !lost.iter().any(|pod| claim.ends_with(&format!("-{pod}")))).collect()
}

async fn confirm(name: &str) -> Result<(), Refusal> {
    let mut out = io::stdout();
    write!(out, "Type the name of the RaftCluster to continue: ").and_then(|()| out.flush()).ok();
    let answer = tokio::task::spawn_blocking(|| io::stdin().lines().next()).await;
    let is_confirmed = matches!(answer, Ok(Some(Ok(line))) if line.trim() == name);
    is_confirmed.then_some(()).ok_or(Refusal::NotConfirmed)
}

async fn cancel(reader: &ClusterReader<'_>, cluster: &RaftCluster) -> Result<(), PluginError> {
    if recovery::active(cluster).is_some() {
        let request = RecoveryRequest { cancel: true, ..next_request(cluster)? };
        submit(reader, &request).await?;
        return follow::follow(reader, request.attempt, true).await;
    }
    if recovery::pending(cluster).is_none() {
        return Err(Refusal::NothingToCancel.into());
    }
    if !annotate(reader, cluster, None).await? {
        // The operator may have just started it.
        return Box::pin(cancel(reader, &reader.cluster().await?)).await;
    }
    say("The request was withdrawn before the recovery started.");
    Ok(())
}

/// A request that is valid until the cluster or its recovery changes.
fn next_request(cluster: &RaftCluster) -> Result<RecoveryRequest, Refusal> {
    let cluster_id =
        cluster.status.as_ref().and_then(|status| status.cluster_id.clone()).ok_or(Refusal::NoCluster)?;
    let (uid, attempt) = (cluster.uid().unwrap_or_default(), recovery::next_attempt(cluster));
    Ok(RecoveryRequest { uid, cluster_id, attempt, ..RecoveryRequest::default() })
}

/// Writes the request. It is no error if a concurrent run has requested the same.
async fn submit(reader: &ClusterReader<'_>, request: &RecoveryRequest) -> Result<(), PluginError> {
    loop {
        let cluster = reader.cluster().await?;
        let next = next_request(&cluster)?;
        if (&next.uid, &next.cluster_id, next.attempt) != (&request.uid, &request.cluster_id, request.attempt)
        {
            let stored = recovery::stored(&cluster).filter(|stored| stored.cluster_id == request.cluster_id);
            return match stored {
                Some(stored) if request.cancel && stored.stage == RecoveryStage::Complete => {
                    Err(Refusal::NothingToCancel.into())
                }
                Some(stored)
                    if !request.cancel
                        && stored.attempt >= request.attempt
                        && stored.backup == request.backup =>
                {
                    Ok(())
                }
                Some(_) | None => Err(Refusal::Concurrent.into()),
            };
        }
        match recovery::pending(&cluster) {
            Some(pending) if pending == *request => return Ok(()),
            Some(_) if !request.cancel => return Err(Refusal::Concurrent.into()),
            Some(_) | None => {}
        }
        if annotate(reader, &cluster, Some(request)).await? {
            return Ok(());
        }
    }
}

/// Sets or removes the annotation. Returns false if the RaftCluster has changed since it was read.
async fn annotate(
    reader: &ClusterReader<'_>,
    cluster: &RaftCluster,
    request: Option<&RecoveryRequest>,
) -> Result<bool, PluginError> {
    let api: Api<RaftCluster> = Api::namespaced(reader.client.clone(), reader.namespace);
    let value = request.map(|request| json!(request).to_string());
    let patch = json!({"metadata": {"resourceVersion": cluster.resource_version(), "annotations": {RECOVER_ANNOTATION: value}}});
    // Flux removes fields that are owned by kubectl's field managers.
    let how = PatchParams { field_manager: Some("outrigger-recover".to_owned()), ..PatchParams::default() };
    match api.patch(reader.name, &how, &Patch::Merge(&patch)).await {
        Ok(_) => Ok(true),
        Err(kube::Error::Api(status)) if status.is_conflict() => Ok(false),
        Err(error) => {
            Err(api_error(|| format!("annotating RaftCluster {}/{}", reader.namespace, reader.name))(error))
        }
    }
}

fn say(text: &str) {
    // A closed pipe must not end the command.
    output::line(&mut io::stdout(), text).ok();
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    fn cluster(stage: &str, annotations: &Value) -> RaftCluster {
        let recovery = json!({
            "attempt": 4, "stage": stage, "lastTransitionTime": "2026-12-01T00:00:00Z", "clusterID": "a", "pods": 3,
            "backup": "nightly", "lost": ["orders-0"],
        });
        serde_json::from_value(json!({
            "apiVersion": "outrigger.dev/v1alpha1", "kind": "RaftCluster", "spec": {},
            "metadata": {"name": "orders", "annotations": annotations}, "status": {"recovery": recovery},
        }))
        .unwrap()
    }

    #[test]
    fn deleted_pvcs_of_pods_that_were_not_given_up_are_named() {
        let claim = |name: &str, deleted: Option<&str>| -> PersistentVolumeClaim {
            serde_json::from_value(json!({"metadata": {"name": name, "deletionTimestamp": deleted}})).unwrap()
        };
        let at = Some("2026-12-01T00:00:00Z");
        let claims = [claim("data-orders-0", at), claim("data-orders-1", at), claim("data-orders-2", None)];
        assert_eq!(terminating(&claims, &["orders-0".to_owned()]), ["data-orders-1"]);
    }

    #[test]
    fn a_repeated_command_follows_and_never_rolls_back_twice() {
        let how = |backup: &str, lost: &str| Recover {
            name: "orders".to_owned(),
            from_backup: Some(backup.to_owned()),
            lost: vec![lost.to_owned()],
            yes: true,
            cancel: false,
        };
        let (same, unreported) = (how("nightly", "orders-0"), json!({RECOVER_ANNOTATION: "{}"}));
        assert_eq!(earlier_run(&cluster("Checking", &json!({})), &same), Ok(Some(4)));
        assert_eq!(earlier_run(&cluster("Complete", &unreported), &same), Ok(Some(4)));
        assert_eq!(earlier_run(&cluster("Complete", &json!({})), &same), Ok(None));
        for other in [how("weekly", "orders-0"), how("nightly", "orders-1")] {
            assert_eq!(earlier_run(&cluster("Checking", &unreported), &other), Ok(None));
        }
    }
}

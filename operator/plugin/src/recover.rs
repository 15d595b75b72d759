//! `kubectl outrigger recover`: shows what may be lost, asks, and requests a recovery.
//!
//! The request is one annotation. The operator takes every step and stores the progress in `status.recovery`, so this command can be
//! interrupted and repeated at any time.

mod dry_run;
mod follow;
mod request;
mod source;

use std::collections::BTreeSet;
use std::io;

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt as _;
use outrigger_resources::backup::ExclusionArgs;
use outrigger_resources::cluster::ids::ClusterName;
use outrigger_resources::cluster::recovery;
use outrigger_resources::crd::archive::RestorePoint;
use outrigger_resources::crd::recovery::{RECOVER_ANNOTATION, RecoveryRequest, RecoveryStage, file_key};
use outrigger_resources::crd::restore::{OnRestore, RestoreUsers};
use outrigger_resources::crd::{RaftCluster, conditions};
use outrigger_resources::output;

use self::request::{annotate, next_request, submit};
use super::args::Recover;
use super::cluster_reader::ClusterReader;
use super::errors::PluginError;
use super::quorum::{self, Proposal};
use super::recover_refusal::Refusal;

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
    let mut how = how.clone();
    if let Some(given) = &how.from_backup {
        how.from_backup = Some(source::normalized(reader, given).await?);
    }
    let point = RestorePoint {
        time: how.to_time.map(|time| time.to_string()),
        revision: how.to_revision,
        before_command: how.before_command,
        allow_partial: how.allow_partial,
    };
    if how.to_end || !point.is_end() {
        how.from_backup = Some(point.to_string());
    }
    if !how.dry_run
        && let Some(attempt) = earlier_run(&cluster, &how)?
    {
        say("Following the recovery that was requested earlier.");
        return follow::follow(reader, attempt, false).await;
    }
    let choice = how.exclusions.checked_choice(&cluster.spec, recovery::standing_choice(&cluster));
    let (mut request, proposal) = propose(reader, &cluster, &how).await?;
    request.users = users(&cluster, &how, &request)?;
    say(&proposal.losses.join("\n"));
    if proposal.cancels {
        say("All pods stop and start again, including the application.");
        request.cancel = true;
    } else {
        let choice = choice.map_err(Refusal::Exclusions)?;
        say(&consequences(&choice, &proposal.lost));
        request.lost = proposal.lost.into_iter().collect();
        request.on_restore = Some(choice).filter(|_| how.exclusions != ExclusionArgs::default());
    }
    let terminating = terminating(&quorum::claims(reader).await?, &request.lost);
    if !terminating.is_empty() {
        if how.yes && !how.dry_run {
            return Err(Refusal::Terminating(terminating).into());
        }
        say(&format!(
            "These PVCs are terminating, so their data is DELETED when the pods stop: {}.",
            terminating.join(", ")
        ));
    }
    if how.dry_run {
        return dry_run::run(reader, request.source().filter(|_| !request.cancel), request.users).await;
    }
    if !how.yes {
        confirm(reader.name).await?;
    }
    submit(reader, &request).await?;
    say("Requested. The recovery continues if you interrupt this command.");
    follow::follow(reader, request.attempt, request.cancel).await
}

/// The choice of users. A recovery that is restarted with the same source keeps its own.
fn users(
    cluster: &RaftCluster,
    how: &Recover,
    request: &RecoveryRequest,
) -> Result<Option<RestoreUsers>, Refusal> {
    let source = request.source();
    if source.is_none() && how.users.is_some() {
        return Err(Refusal::UsersWithoutSource);
    }
    Ok(how.users.or_else(|| recovery::active(cluster).filter(|active| active.backup == source)?.users))
}

/// What the recovery does beside choosing the data.
fn consequences(choice: &OnRestore, lost: &BTreeSet<String>) -> String {
    let mut lines = vec![CONSEQUENCES.to_owned()];
    let excluded = Some(choice.exclusions()).filter(|excluded| !excluded.is_empty());
    lines.extend(excluded.map(|excluded| format!("The new cluster does not get: {excluded}.")));
    if !lost.is_empty() {
        lines.push(format!(
            "The recovery goes on without: {}. Those on a node that is not ready are force-deleted. Power such a node off first, or the \
             application may run twice.",
            Vec::from_iter(lost.iter().cloned()).join(", ")
        ));
    }
    lines.join("\n")
}

/// The attempt that this command line has already requested, if it has.
fn earlier_run(cluster: &RaftCluster, how: &Recover) -> Result<Option<i32>, Refusal> {
    let covers = |backup: Option<&String>,
                  lost: &[String],
                  choice: Option<&OnRestore>,
                  users: Option<RestoreUsers>| {
        (how.users.is_none() || how.users == users)
            && (how.from_backup.is_none() || how.from_backup.as_ref() == backup)
            && how.lost.iter().all(|pod| lost.contains(pod))
            && how.exclusions.choice(choice).exclusions()
                == choice.map(OnRestore::exclusions).unwrap_or_default()
    };
    if let Some(pending) = recovery::pending(cluster) {
        let choice = pending.on_restore.as_ref().or(recovery::standing_choice(cluster));
        let is_same = covers(pending.source().as_ref(), &pending.lost, choice, pending.users);
        return if is_same { Ok(Some(pending.attempt)) } else { Err(Refusal::Concurrent) };
    }
    let stored = recovery::stored(cluster);
    let Some(stored) = stored.filter(|stored| {
        covers(stored.backup.as_ref(), &stored.lost, stored.on_restore.as_ref(), stored.users)
    }) else {
        return Ok(None);
    };
    // A blocked recovery advises `--lost` for its bootstrap member, also if that pod was given up before it came back.
    let founder = stored.founding.as_ref().and_then(|founding| founding.founder.as_ref());
    let is_blocked =
        follow::holding(cluster, conditions::STALLED).is_some() && stored.stage == RecoveryStage::Founding;
    if is_blocked && founder.is_some_and(|founder| how.lost.contains(founder)) {
        return Ok(None);
    }
    // The annotation is removed when the outcome has been shown. Repeating an interrupted rollback must not discard the writes since.
    let is_unreported = stored.stage == RecoveryStage::Complete
        && cluster.annotations().contains_key(RECOVER_ANNOTATION)
        && (how.from_backup.is_some() || follow::holding(cluster, conditions::QUORUM_LOST).is_none());
    Ok((is_unreported || recovery::active(cluster).is_some()).then_some(stored.attempt))
}

/// The request with its source, and what the person has to confirm.
async fn propose(
    reader: &ClusterReader<'_>,
    cluster: &RaftCluster,
    how: &Recover,
) -> Result<(RecoveryRequest, Proposal), PluginError> {
    let mut lost: BTreeSet<String> = how.lost.iter().cloned().collect();
    let backup = match &how.from_backup {
        Some(name) => Some(source::describe(reader, cluster, name).await?),
        None => None,
    };
    let request = |source: Option<&String>, on_volumes: Option<&str>| {
        let file = source.and_then(|source| file_key(source)).map(str::to_owned);
        let backup = source.filter(|_| file.is_none()).cloned();
        next_request(cluster, on_volumes).map(|next| RecoveryRequest { backup, file, ..next })
    };
    let Some(active) = recovery::active(cluster) else {
        let found = quorum::look(reader).await?;
        say(&quorum::members(&found));
        let proposal = quorum::propose(&found, &lost, backup.as_ref())?;
        return Ok((request(how.from_backup.as_ref(), found.cluster.as_deref())?, proposal));
    };
    // The pods run no members now, so only the operator knows what their volumes have.
    let voters = ClusterName(reader.name.to_owned());
    let is_pod = |pod: &&String| voters.pod_id(pod).is_some();
    if let Some(unknown) = lost.iter().find(|pod| !is_pod(pod)) {
        return Err(Refusal::UnknownPod(unknown.clone()).into());
    }
    lost.extend(active.lost.iter().cloned());
    let mut losses = vec!["This restarts the recovery in progress with other options.".to_owned()];
    losses.extend(backup.as_ref().map(quorum::from_backup));
    losses.push("Acknowledged writes that the remaining source of data does not have are LOST.".to_owned());
    Ok((
        request(how.from_backup.as_ref().or(active.backup.as_ref()), None)?,
        Proposal { lost, losses, cancels: false },
    ))
}

/// The deleted PVCs of sidecars and applications, except those of pods that were given up.
fn terminating(claims: &[PersistentVolumeClaim], lost: &[String]) -> Vec<String> {
    let deleted = claims.iter().filter(|claim| claim.metadata.deletion_timestamp.is_some());
    let names = deleted.map(kube::ResourceExt::name_any);
    names.filter(|claim| !lost.iter().any(|pod| claim.ends_with(&format!("-{pod}")))).collect()
}

async fn confirm(name: &str) -> Result<(), Refusal> {
    super::question::is_confirmed(name).await.then_some(()).ok_or(Refusal::NotConfirmed)
}

async fn cancel(reader: &ClusterReader<'_>, cluster: &RaftCluster) -> Result<(), PluginError> {
    let submit_for = async |on_volumes: Option<&str>| {
        let request = RecoveryRequest { cancel: true, ..next_request(cluster, on_volumes)? };
        submit(reader, &request).await?;
        follow::follow(reader, request.attempt, true).await
    };
    if recovery::active(cluster).is_some() {
        return submit_for(None).await;
    }
    if recovery::pending(cluster).is_none() {
        let found = quorum::look(reader).await?;
        if !quorum::can_put_back(&found) {
            return Err(Refusal::NothingToCancel.into());
        }
        if cluster.spec.paused {
            return Err(Refusal::Stopped("paused").into());
        }
        return submit_for(found.cluster.as_deref()).await;
    }
    if !annotate(reader, cluster, None).await? {
        // The operator may have just started it.
        return Box::pin(cancel(reader, &reader.cluster().await?)).await;
    }
    say("The request was withdrawn before the recovery started.");
    Ok(())
}

fn say(text: &str) {
    // A closed pipe must not end the command.
    output::line(&mut io::stdout(), text).ok();
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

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
    fn the_prompt_names_the_excluded_keys() {
        let prompt = |choice: Value| consequences(&serde_json::from_value(choice).unwrap(), &BTreeSet::new());
        assert_eq!(prompt(json!({"keepAllKeys": true})), CONSEQUENCES);
        assert!(prompt(json!({"excludePrefixes": ["/locks"]})).contains("/locks"));
    }

    #[test]
    fn a_repeated_command_follows_and_never_rolls_back_twice() {
        let how = |backup: &str, lost: &str| Recover {
            name: "orders".to_owned(),
            from_backup: Some(backup.to_owned()),
            lost: vec![lost.to_owned()],
            ..Recover::default()
        };
        let (same, unreported) = (how("nightly", "orders-0"), json!({RECOVER_ANNOTATION: "{}"}));
        assert_eq!(earlier_run(&cluster("Checking", &json!({})), &same), Ok(Some(4)));
        assert_eq!(earlier_run(&cluster("Complete", &unreported), &same), Ok(Some(4)));
        assert_eq!(earlier_run(&cluster("Complete", &json!({})), &same), Ok(None));
        let exclusions = ExclusionArgs { exclude_leased_keys: true, ..ExclusionArgs::default() };
        let with_users = Recover { users: Some(RestoreUsers::Latest), ..same.clone() };
        for other in [
            with_users,
            how("weekly", "orders-0"),
            how("nightly", "orders-1"),
            Recover { exclusions, ..same },
        ] {
            assert_eq!(earlier_run(&cluster("Checking", &unreported), &other), Ok(None));
        }
    }
}

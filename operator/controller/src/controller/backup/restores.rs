//! Brings the snapshot that a new cluster begins with to the member that founds it, by a Job.
//!
//! What the file is like, and whether a cluster may begin with it, the plan decides: here it is only fetched.

use std::collections::BTreeMap;
use std::time::Duration;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::{Api, Client, ResourceExt as _};
use outrigger_resources::backup::{
    File, Source, Stored, home, missing_choice, own_folder, source, staged_for,
};
use outrigger_resources::cluster::build::Settings;
use outrigger_resources::cluster::build::job::addresses;
use outrigger_resources::cluster::facts::{Facts, Pod, Restore, Staging};
use outrigger_resources::cluster::founding::Founding;
use outrigger_resources::cluster::ids::{ClusterName, MemberId, PodId};
use outrigger_resources::cluster::recovery;
use outrigger_resources::cluster::validate::Wanted;
use outrigger_resources::crd::RaftCluster;
use outrigger_resources::crd::archive::RestorePoint;
use outrigger_resources::crd::backup::{BackupTarget, RaftBackup};
use outrigger_resources::crd::bootstrap::{BootstrapSpec, RestoreSource, SnapshotLocation, SnapshotStatus};
use outrigger_resources::crd::recovery::file_key;
use outrigger_resources::crd::restore::{OnRestore, RestoreUsers};
use outrigger_settings::job::{Command, Flag, Report, Variable, Verb};
use ring::digest;

use super::jobs::{Driver, JobState, Task};
use crate::controller::objects::errors::{Doing as _, PassError};

/// How long a failure or an empty listing stands before the store is asked again: it may be back, or have the file now.
const TRIED_AGAIN_AFTER: Duration = Duration::from_secs(300);
/// How long after the end of its Job a member surely says that it has the file.
const SEEN_AFTER: Duration = Duration::from_secs(10);

/// The state of a bootstrap, which decides what its Job's state means.
#[derive(Clone, Copy, Debug)]
struct Progress {
    founder: MemberId,
    /// Whether the founder reports the wanted file.
    has_file: bool,
    /// Whether the founder may already create the cluster.
    is_permitted: bool,
}

/// Which snapshot a cluster that does not exist yet begins with, and how far that is on its way to the founder. Changes nothing.
pub(crate) async fn wanted(
    client: &Client,
    (live, wanted): (&RaftCluster, &Wanted),
    founding: &Founding,
    pods: &BTreeMap<PodId, Pod>,
) -> Result<Option<Restore>, PassError> {
    let is_recovery = recovery::active(live).is_some();
    let Some(bootstrap) = bootstrap(live).filter(|_| is_recovery || !founding.is_latched()) else {
        return Ok(None);
    };
    let founder = if is_recovery {
        recovery::backup_founder(pods).map(|(_, report)| report)
    } else {
        // The first pod that answers founds.
        pods.values().find_map(Pod::report)
    };
    let found = find(client, &wanted.namespace, &bootstrap).await?;
    let mut restore = Restore {
        source: String::new(),
        sha256: None,
        revision_bump: bootstrap.restore_from.revision_bump.unwrap_or(0),
        exclude: live.spec.on_restore.as_ref().map(OnRestore::exclusions).unwrap_or_default(),
        staging: Staging::Idle,
    };
    let found = match found {
        Ok(found) => found,
        Err(problem) => return Ok(Some(refused(restore, problem))),
    };
    restore.source = staged_for(live, &found.name);
    restore.sha256 = found.stored.as_ref().and_then(|stored| stored.staged_sha256()?.parse().ok());
    if let Some(founder) = founder {
        restore.staging = match &found.stored {
            Some(_) => {
                let (driver, job) = find_job(client, live, wanted, &found, founder.member).await?;
                let progress = Progress {
                    founder: founder.member,
                    has_file: founder.staged.as_ref().is_some_and(|staged| restore.wants(staged)),
                    is_permitted: matches!(founding, Founding::Permitted(_)),
                };
                // Only a staged file shows that `startEmptyIfNone` has something to restore. A recovery has chosen before it started.
                let missing = missing_choice(&live.spec, &live.spec.on_restore.clone().unwrap_or_default());
                if let Some(problem) =
                    missing.filter(|_| progress.has_file && !progress.is_permitted && !is_recovery)
                {
                    return Ok(Some(refused(restore, problem)));
                }
                staging(job, &driver.name, progress)
            }
            None => Staging::ByHand,
        };
    }
    Ok(Some(restore))
}

/// A restore that no staged file satisfies, so that the plan reports the problem.
fn refused(restore: Restore, problem: String) -> Restore {
    Restore {
        source: "of spec.bootstrap.restoreFrom".to_owned(),
        staging: Staging::Failed(problem),
        ..restore
    }
}

/// What the next cluster starts from. A recovery ignores `spec.bootstrap`.
fn bootstrap(live: &RaftCluster) -> Option<BootstrapSpec> {
    let Some(recovery) = recovery::active(live) else { return live.spec.bootstrap.clone() };
    Some(recovery_source(live, recovery.backup.as_deref()?, recovery.users))
}

/// The source of a recovery from `backup`. The key of a file needs `spec.backup`; without it, the source names nothing.
fn recovery_source(live: &RaftCluster, backup: &str, users: Option<RestoreUsers>) -> BootstrapSpec {
    let key = file_key(backup);
    let point = RestorePoint::parse(backup);
    let is_in_store = key.is_some() || point.is_some();
    let from = live.spec.backup.as_ref().filter(|_| is_in_store).map(|store| {
        // The end is that of the replaced cluster. An earlier point may belong to one of its predecessors.
        let latest = point.as_ref().map(|point| match replaced(live).filter(|_| point.is_end()) {
            Some(cluster) => format!("{}/{cluster}", home(live, &store.to)),
            None => home(live, &store.to),
        });
        let BackupTarget { s3, azure, gcs, persistent_volume_claim } = store.to.clone();
        let RestorePoint { time, revision, before_command, allow_partial } = point.unwrap_or_default();
        SnapshotLocation {
            s3,
            azure,
            gcs,
            persistent_volume_claim,
            key: key.map(str::to_owned),
            latest,
            to_time: time,
            to_revision: revision,
            before_command,
            allow_partial,
            start_empty_if_none: None,
            service_account_name: store.service_account_name.clone(),
        }
    });
    let backup = (!is_in_store).then(|| backup.to_owned());
    BootstrapSpec {
        restore_from: RestoreSource {
            backup,
            from,
            upload: false,
            revision_bump: None,
            identity_secret: None,
            discard_cluster_ids: Vec::new(),
            users,
        },
    }
}

/// The cluster ID that a running or requested recovery replaces, or that one would replace.
fn replaced(live: &RaftCluster) -> Option<String> {
    recovery::active(live)
        .map(|active| active.cluster_id.clone())
        .or_else(|| Some(recovery::pending(live)?.cluster_id))
        .or_else(|| live.status.as_ref()?.cluster_id.clone())
}

/// Keeps a recovery out of the archives of drills, and of unrelated clusters that had this name.
///
/// The end is read from the folder of the cluster's own ID. That ID is outdated if a tool has restored older PVCs, which name it.
pub(super) fn add_lineage(live: &RaftCluster, stored: &Stored, command: &mut Command) {
    let Some(own) = replaced(live) else { return };
    command.variable(Variable::REPLACES, own_folder(live, stored).map(|home| format!("{home}/{own}")));
    if stored.point.is_end() {
        return command
            .variable(Variable::REQUIRE_CURRENT, matches!(stored.file, File::Latest(_)).then_some(true));
    }
    let mut ids = vec![own];
    ids.extend(recovery::stored(live).iter().flat_map(|stored| stored.retired_clusters.clone()));
    command.variable(Variable::CLUSTER_IDS, Some(ids.join(",")));
}

/// The file that a recovery from `backup` starts with, or why there is none.
pub(super) async fn find_backup(
    client: &Client,
    live: &RaftCluster,
    backup: &str,
    users: Option<RestoreUsers>,
) -> Result<Result<Stored, String>, PassError> {
    let found =
        find(client, &live.namespace().unwrap_or_default(), &recovery_source(live, backup, users)).await?;
    Ok(found.and_then(|found| found.stored.ok_or_else(|| "it has no file".to_owned())))
}

/// The snapshot that a spec names, or why there is none.
async fn find(
    client: &Client,
    namespace: &str,
    bootstrap: &BootstrapSpec,
) -> Result<Result<Source, String>, PassError> {
    let of = &bootstrap.restore_from;
    if of.backup.is_none() && of.from.is_none() && !of.upload {
        return Ok(Err("the RaftCluster names no backup store: set spec.backup.to".to_owned()));
    }
    let backup = match &of.backup {
        Some(name) => {
            let api: Api<RaftBackup> = Api::namespaced(client.clone(), namespace);
            api.get_opt(name).await.doing(|| format!("reading RaftBackup {namespace}/{name}"))?
        }
        None => None,
    };
    Ok(source(of, backup.as_ref()))
}

/// The Job that brings `source` to `founder`, and its state.
async fn find_job<'a>(
    client: &'a Client,
    live: &RaftCluster,
    wanted: &Wanted,
    source: &Source,
    founder: MemberId,
) -> Result<(Driver<'a>, JobState), PassError> {
    let driver = Driver::of_cluster(client, live, job_name(&wanted.name, source, founder));
    let job = driver.state().await?;
    Ok((driver, job))
}

/// There is another Job after an edit of the source, or on a new disk.
fn job_name(cluster: &ClusterName, source: &Source, founder: MemberId) -> String {
    let digest = digest::digest(&digest::SHA256, format!("{founder} {source:?}").as_bytes());
    let short = u32::from_be_bytes(digest.as_ref().first_chunk().copied().unwrap_or_default());
    format!("{cluster}-restore-{short:08x}")
}

/// Translates the state of the Job `name` for the plan. `Idle` makes the plan recreate the Job if the founder lacks the file.
fn staging(job: JobState, name: &str, progress: Progress) -> Staging {
    let Progress { founder, has_file, is_permitted } = progress;
    match job {
        JobState::Missing | JobState::Outdated | JobState::Lost { .. } => Staging::Idle,
        JobState::Foreign => {
            Staging::Failed(format!("the Job {name} has another owner: rename or delete it"))
        }
        JobState::Pending { why: Some(why) } => Staging::Failed(why),
        JobState::Pending { why: None } | JobState::Running => Staging::Running(founder),
        JobState::Ended { report, age, is_current } => match report {
            Report::Failed { error, .. } if age < TRIED_AGAIN_AFTER && is_current => Staging::Failed(error),
            Report::NoBackup { .. } if age < TRIED_AGAIN_AFTER || is_permitted => Staging::NoBackup,
            // The member was asked before the Job ended.
            Report::Saved(_) if !has_file && age < SEEN_AFTER => Staging::Running(founder),
            Report::Failed { .. } | Report::NoBackup { .. } | Report::Verified(_) | Report::Saved(_) => {
                Staging::Idle
            }
        },
    }
}

/// Describes the snapshot that `next` permits, if it permits one. The founder stops reporting it once the cluster is created.
///
/// If `next` completes a restore, returns the stored description with the number of excluded keys.
pub(crate) async fn permitted_snapshot(
    client: &Client,
    live: &RaftCluster,
    wanted: &Wanted,
    facts: &Facts,
    next: &Founding,
) -> Result<Option<SnapshotStatus>, PassError> {
    if let Founding::Latched(cluster) = next {
        let excluded = facts.members_of(*cluster).find_map(|(_, report)| report.excluded_keys);
        let excluded_keys = excluded.map(|keys| i64::try_from(keys).unwrap_or(i64::MAX));
        let stored = live.status.as_ref().and_then(|status| status.restoring.clone());
        return Ok(stored.map(|stored| SnapshotStatus { excluded_keys, ..stored }));
    }
    let (Founding::Permitted(permit), Some(bootstrap)) = (next, &live.spec.bootstrap) else {
        return Ok(None);
    };
    let founder = facts.reports().find(|(_, report)| report.member == permit.founder_member);
    let staged = founder.and_then(|(_, report)| report.staged.as_ref());
    let Some(staged) = staged.filter(|staged| Some(staged.sha256) == permit.staged) else { return Ok(None) };
    let Ok(found) = find(client, &wanted.namespace, bootstrap).await? else { return Ok(None) };
    let (_, job) = find_job(client, live, wanted, &found, permit.founder_member).await?;
    let keys = i64::try_from(staged.keys).unwrap_or(i64::MAX);
    let mut snapshot = SnapshotStatus {
        file: found.name,
        taken_at: None,
        keys,
        revision: staged.revision,
        excluded_keys: None,
        choice: None,
    };
    if let JobState::Ended { report: Report::Saved(saved), .. } = job
        && saved.sha256 == staged.sha256.to_string()
    {
        (snapshot.file, snapshot.choice) = (saved.key, saved.choice);
        snapshot.taken_at = saved.taken.and_then(|taken| taken.parse().ok()).map(Time);
    }
    Ok(Some(snapshot))
}

/// Creates the Job that brings the snapshot to a member, or deletes a former one first; returns why it is refused, if it is.
pub(crate) async fn stage(
    (client, settings): (&Client, &Settings),
    (live, wanted): (&RaftCluster, &Wanted),
    (pod, member): (PodId, MemberId),
) -> Result<Option<String>, PassError> {
    let Some(bootstrap) = bootstrap(live) else { return Ok(None) };
    let Ok(found) = find(client, &wanted.namespace, &bootstrap).await? else { return Ok(None) };
    let Some(stored) = &found.stored else { return Ok(None) };
    let (driver, job) = find_job(client, live, wanted, &found, member).await?;
    if job != JobState::Missing {
        // Its name is free in the next pass.
        return driver.delete().await.map(|()| None);
    }
    let mut command = stored.command(Verb::Stage);
    command.flag(Flag::MEMBER, addresses(wanted, settings, &[wanted.name.pod(pod)]));
    command.flag(Flag::MEMBER_ID, member);
    command.flag(Flag::SOURCE, staged_for(live, &found.name));
    command.flag(Flag::QUOTA_BYTES, wanted.quota_bytes);
    command.flags(Flag::SHA256, &stored.sha256);
    add_variables(live, stored, &mut command);
    driver.create(settings, live, wanted, Task::at_source(command, stored)).await
}

fn add_variables(live: &RaftCluster, stored: &Stored, command: &mut Command) {
    if recovery::active(live).is_some() {
        return add_lineage(live, stored, command);
    }
    let discarded =
        live.spec.bootstrap.as_ref().map(|bootstrap| bootstrap.restore_from.discard_cluster_ids.join(","));
    command.variable(Variable::ALLOW_NONE, stored.is_optional.then_some(true));
    command.variable(Variable::DISCARD_CLUSTER_IDS, discarded.filter(|ids| !ids.is_empty()));
    command.variable(Variable::OWN_FOLDER, own_folder(live, stored));
}

#[cfg(test)]
mod tests;

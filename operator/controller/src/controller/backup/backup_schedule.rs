//! A cluster's part in its backups: it creates the one that is due by the schedule, and says in its status what the newest ones are.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::api::{DeleteParams, ListParams, PostParams};
use kube::core::ObjectMeta;
use kube::{Api, ResourceExt as _};
use outrigger_resources::backup::{SCHEDULED_LABEL, archive, base_name, first_backup, review};
use outrigger_resources::cluster::status::Findings;
use outrigger_resources::cluster::validate::Wanted;
use outrigger_resources::crd::archive::ArchiveSummary;
use outrigger_resources::crd::backup::{BackupSpec, RaftBackup, RaftBackupSpec};
use outrigger_resources::crd::conditions::{BACKED_UP, Reason, Verdict};
use outrigger_resources::crd::{Phase, RaftClusterStatus};
use outrigger_text::error_chain;

use super::subject::Subject;
use super::{archiver, dry_run, verify_schedule};
use crate::controller::objects::apply::{MANAGER, Written};
use crate::controller::objects::errors::{Doing as _, PassError};

/// Makes the backup that is due, updates `status.backup`, and finds the condition `BackedUp`.
///
/// A schedule begins with the cluster, and goes on while the cluster is paused. Nothing else waits for backups, so an error is only logged.
pub(crate) async fn follow(
    subject: Subject<'_>,
    status: &mut RaftClusterStatus,
    findings: &mut Findings,
    now: &Time,
    written: &mut Written,
) {
    if let Err(error) = follow_all(subject, status, findings, now, written).await {
        let (namespace, name, error) = (&subject.wanted.namespace, &subject.wanted.name, error_chain(&error));
        tracing::warn!(namespace, %name, error, "cannot reconcile the backups of this RaftCluster");
    }
}

async fn follow_all(
    subject: Subject<'_>,
    status: &mut RaftClusterStatus,
    findings: &mut Findings,
    now: &Time,
    written: &mut Written,
) -> Result<(), PassError> {
    let spec = subject.live.spec.backup.as_ref();
    let is_continuous = spec.is_some_and(|spec| spec.continuous.is_some());
    // It stops after the members, so that it has their last commits.
    let archives = is_continuous && (status.phase != Some(Phase::Hibernated) || subject.report.is_some());
    let had_archiver =
        subject.report.is_some() || status.backup.as_ref().is_some_and(|summary| summary.archive.is_some());
    if had_archiver && !archives {
        archiver::delete(subject, written).await?;
        status.backup.get_or_insert_default().archive.take_if(|_| !is_continuous);
    }
    let Some(spec) = spec else {
        status.backup = None;
        findings.set(BACKED_UP, None);
        return Ok(());
    };
    let Some(cluster) = status.cluster_id.clone() else { return Ok(()) };
    let spec = BackupSpec { suspend: spec.suspend || subject.wanted.hibernated, ..spec.clone() };
    let scheduled = try_to_follow(subject, &spec, status, findings).await;
    let first = match &scheduled {
        Ok(backups) if !is_continuous && !spec.suspend => start_first(subject, status, backups, now).await,
        Ok(_) | Err(_) => Ok(()),
    };
    let summary = status.backup.get_or_insert_default();
    let dry_run = dry_run::follow(subject, &mut summary.dry_run).await;
    // The report ends with the members, which says nothing about the archiver.
    if subject.wanted.hibernated && subject.report.is_none() {
        findings.merge(BACKED_UP, summary.archive.as_ref().map(archive::hibernated_verdict));
    } else if archives {
        let previous = summary.archive.take().filter(|archive| archive.cluster_id.as_ref() == Some(&cluster));
        let previous = previous.unwrap_or(ArchiveSummary { cluster_id: Some(cluster), ..<_>::default() });
        let archive = summary.archive.insert(archive::summarize(&previous, subject.report, now.0));
        let verdict = follow_archive(subject, &spec, archive, scheduled.as_deref().ok(), written).await;
        let verdict =
            verdict.unwrap_or_else(|error| Verdict::no(Reason::ArchiverUnavailable, error_chain(&error)));
        findings.merge(BACKED_UP, Some(verdict));
    }
    let verified =
        verify_schedule::follow(subject, &spec, summary, now).await.map(|next| summary.verification = next);
    let failed = summary.verification.as_ref().filter(|last| last.passed == Some(false));
    findings.merge(
        BACKED_UP,
        failed.map(|last| {
            Verdict::no(
                Reason::VerificationFailed,
                format!(
                    "{}; no backup is deleted until a verification passes",
                    last.message.as_deref().unwrap_or_default()
                ),
            )
        }),
    );
    scheduled.and(first).and(dry_run).and(verified)
}

/// Backs up a cluster that was just restored. With continuous backup, the first base does that.
async fn start_first(
    subject: Subject<'_>,
    status: &RaftClusterStatus,
    backups: &[RaftBackup],
    now: &Time,
) -> Result<(), PassError> {
    let name = first_backup(&subject.wanted.name, status, now.0);
    match name.filter(|name| backups.iter().all(|backup| backup.name_any() != *name)) {
        Some(name) => create(subject, &scheduled(subject.wanted, &name)).await,
        None => Ok(()),
    }
}

async fn create(Subject { client, wanted, .. }: Subject<'_>, backup: &RaftBackup) -> Result<(), PassError> {
    let how = PostParams { field_manager: Some(MANAGER.to_owned()), ..PostParams::default() };
    let api: Api<RaftBackup> = Api::namespaced(client.clone(), &wanted.namespace);
    api.create(&how, backup)
        .await
        .map(drop)
        .doing(|| format!("creating RaftBackup {}/{}", wanted.namespace, backup.name_any()))
}

/// Runs the archiver, and starts the base backup that it asks for. `backups` is `None` if they could not be reconciled.
async fn follow_archive(
    subject: Subject<'_>,
    spec: &BackupSpec,
    summary: &ArchiveSummary,
    backups: Option<&[RaftBackup]>,
    written: &mut Written,
) -> Result<Verdict, PassError> {
    let (problem, now) = (archiver::apply(subject, spec, written).await?, Timestamp::now());
    let cluster = summary.cluster_id.clone().unwrap_or_default();
    let base = archive::newest_base(backups.unwrap_or_default(), &cluster);
    if backups.is_some() && subject.report.is_some_and(|report| archive::is_base_due(report, base, now)) {
        let mut backup = scheduled(subject.wanted, &base_name(&subject.wanted.name, now));
        backup.labels_mut().insert(archive::BASE_LABEL.to_owned(), cluster);
        create(subject, &backup).await?;
    }
    Ok(match (subject.report, problem) {
        (Some(report), None) => archive::verdict(summary, report, base),
        (_, problem) => Verdict::no(
            Reason::ArchiverUnavailable,
            format!("the archiver is unavailable: {}", problem.unwrap_or_default()),
        ),
    })
}

fn scheduled(wanted: &Wanted, name: &str) -> RaftBackup {
    let metadata = ObjectMeta {
        name: Some(name.to_owned()),
        namespace: Some(wanted.namespace.clone()),
        labels: Some([(SCHEDULED_LABEL.to_owned(), wanted.name.0.clone())].into()),
        ..ObjectMeta::default()
    };
    RaftBackup {
        metadata,
        spec: RaftBackupSpec { cluster: wanted.name.0.clone(), quorum: Default::default() },
        status: None,
    }
}

/// Follows `spec.backup.schedule`, and returns the namespace's RaftBackups.
async fn try_to_follow(
    Subject { client, wanted, .. }: Subject<'_>,
    spec: &BackupSpec,
    status: &mut RaftClusterStatus,
    findings: &mut Findings,
) -> Result<Vec<RaftBackup>, PassError> {
    let namespace = &wanted.namespace;
    let api: Api<RaftBackup> = Api::namespaced(client.clone(), namespace);
    let backups =
        api.list(&ListParams::default()).await.doing(|| format!("listing the RaftBackups of {namespace}"))?;
    let previous = status.backup.clone().unwrap_or_default();
    let cluster = status.cluster_id.as_deref();
    let mut review = review((&wanted.name, cluster, spec), &backups.items, &previous, Timestamp::now());
    // Said also if what follows is refused.
    findings.set(BACKED_UP, review.verdict.clone());
    if let Some(name) = &review.create {
        let backup = scheduled(wanted, name);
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
    Ok(backups.items)
}

//! Turns the wrapper's report about the files into `status.singleton.files` and conditions. Pure.

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use outrigger_settings::files::{OWNER_VARIABLE, Report, SCRATCH_VARIABLE, owner_mark};

use super::{latency, nodes};
use crate::cluster::build::{PROGRAM_VERSION_ANNOTATION, has_files};
use crate::cluster::status::{Findings, Severity};
use crate::crd::RaftCluster;
use crate::crd::conditions::{Reason, Verdict};
use crate::crd::singleton::SingletonStatus;
use crate::crd::singleton_files::{FilesStatus, UpgradeStatus};

/// A busy program changes the figures all the time, and each change of the status is a write to the API server.
const FIGURES_EVERY: SignedDuration = SignedDuration::from_secs(15);

/// The mark of this RaftCluster's files, which lasts for as long as its spec has `files`.
///
/// A change would restart the pods and make `waitForImport` wait. So the value comes from the StatefulSet `set`, even if that names none,
/// and from the status while the StatefulSet is recreated.
#[must_use]
pub fn owner(cluster: &RaftCluster, set: Option<&StatefulSet>) -> Option<String> {
    cluster.spec.singleton.as_ref()?.files.as_ref()?;
    let pod = set.and_then(|set| set.spec.as_ref()?.template.spec.as_ref());
    let wrapped = pod.into_iter().flat_map(|pod| &pod.containers).find(|container| has_files(container));
    let live = wrapped.map(|container| {
        let variable = container.env.iter().flatten().find(|variable| variable.name == OWNER_VARIABLE);
        variable.and_then(|variable| variable.value.clone()).unwrap_or_default()
    });
    let recorded = || cluster.status.as_ref()?.singleton.as_ref()?.files_owner.clone();
    let new = || Some(owner_mark(cluster.metadata.uid.as_ref()?, cluster.metadata.generation?));
    live.or_else(recorded).or_else(new)
}

/// Whether the pods name their scratch directories to the wrapper. That alone must restart no program, so it waits for a new `version`.
#[must_use]
pub fn clears_scratch(cluster: &RaftCluster, version: &str, set: Option<&StatefulSet>) -> Option<bool> {
    cluster.spec.singleton.as_ref()?.files.as_ref()?;
    let live = set.and_then(|set| {
        let template = &set.spec.as_ref()?.template;
        let wrapped = template.spec.as_ref()?.containers.iter().find(|container| has_files(container))?;
        let running = template.metadata.as_ref()?.annotations.as_ref()?.get(PROGRAM_VERSION_ANNOTATION)?;
        Some(running != version || wrapped.env.iter().flatten().any(|it| it.name == SCRATCH_VARIABLE))
    });
    let recorded = || {
        let status = cluster.status.as_ref()?.singleton.as_ref()?;
        status.files_owner.as_ref().map(|_| status.clears_scratch == Some(true))
    };
    live.or_else(recorded).or(Some(true))
}

/// `report` is from the pod of `status`, and `None` if that has not responded.
#[must_use]
pub fn observe(
    status: &SingletonStatus,
    previous: &SingletonStatus,
    report: Option<&[u8]>,
    now: Timestamp,
) -> Option<FilesStatus> {
    let report = report.and_then(|json| serde_json::from_slice::<Report>(json).ok());
    let Some(report) = report.filter(|report| Some(report.token) == status.token) else {
        let known = previous.files.clone()?;
        // The figures are about the stored files, but the problems were about one run.
        let is_same_run = status.pod.is_some() && status.token == previous.token;
        return Some(if is_same_run {
            known
        } else {
            FilesStatus { blocked: None, warnings: Vec::new(), advice: None, latency: None, ..known }
        });
    };
    let Report { bytes, count, revision, stored_at, blocked, warnings, advice, upgrades, metrics, .. } =
        report;
    let mut files = FilesStatus { blocked, warnings, advice, ..previous.files.clone().unwrap_or_default() };
    let shown_since = files.updated_at.as_ref().or(files.stored_at.as_ref());
    let is_due = shown_since.is_none_or(|since| now.duration_since(since.0).abs() >= FIGURES_EVERY);
    let shown = files.clone();
    // A run that has not read the files yet reports no revision and no upgrades.
    if revision > 0 && (is_due || files.stored_at.is_none()) {
        files.bytes = bytes.cast_signed();
        files.count = count.cast_signed();
        files.revision = revision;
        files.stored_at = Timestamp::from_second(stored_at).ok().map(Time);
    }
    let measured = metrics.and_then(|metrics| latency::of(&metrics.recent_waits));
    if files != shown || (is_due && latency::differs(shown.latency, measured)) {
        files.latency = measured;
        files.updated_at = Some(Time(now));
    }
    if !upgrades.is_empty() {
        files.upgrades = upgrades
            .into_iter()
            .map(|it| UpgradeStatus {
                version: it.version,
                revision: it.revision,
                unstored: it.is_unstored.then_some(true),
            })
            .collect();
    }
    Some(files)
}

/// Adds what a standby reports: a change in its directory that it has undone.
pub fn add_warnings(files: &mut FilesStatus, standby: &str, report: &[u8]) {
    for warning in serde_json::from_slice::<Report>(report).unwrap_or_default().warnings {
        let warning = format!("in the standby {standby}, {warning}");
        if !files.warnings.contains(&warning) {
            files.warnings.push(warning);
        }
    }
}

pub(super) fn find(findings: &mut Findings, status: &SingletonStatus) {
    let Some(files) = &status.files else { return };
    if let Some(blocked) = &files.blocked {
        let message = format!("in {}, {blocked}", status.pod.as_deref().unwrap_or("an unknown pod"));
        findings.raise(Severity::Crashing, Some(Verdict::no(Reason::FilesBlocked, &message)));
        findings.degrade(Some(Verdict::yes(Reason::FilesBlocked, message)));
        findings.degrade_phase();
    }
    nodes::find(findings, files);
    findings.degrade(
        (!files.warnings.is_empty()).then(|| Verdict::yes(Reason::FilesAtRisk, files.warnings.join("; "))),
    );
    let failed = status.trial.as_ref().filter(|trial| trial.failure.is_some());
    if let Some(upgrade) =
        failed.and_then(|trial| files.upgrades.iter().rfind(|it| it.version == trial.version))
    {
        let kept = "the previous version is kept";
        let revision = upgrade.revision;
        let text = if upgrade.unstored == Some(true) {
            format!("{kept}, with the files from before the handover")
        } else {
            format!(
                "{kept} (with the files that the new one may have migrated; revision {revision} has those from before the handover)"
            )
        };
        findings.reword(kept.to_owned(), text);
    }
}

/// One line for `kubectl outrigger status`.
#[must_use]
pub fn summary(files: &FilesStatus) -> String {
    let FilesStatus { bytes, count, revision, .. } = files;
    let figures = files.stored_at.as_ref().map_or("none are stored yet".to_owned(), |time| {
        let size = format!("{}.{} MiB", bytes >> 20, ((bytes % (1 << 20)) * 10) >> 20);
        format!(
            "{count} stored, {size}; the last change at {} has revision {revision}",
            time.0.strftime("%FT%TZ")
        )
    });
    let latency = files.latency.map(latency::in_words);
    let (unfit, limitations) = (nodes::unfit_in_words(files), nodes::limitations_in_words(files));
    let problems = files.blocked.iter().chain(&unfit).chain(&files.warnings);
    let notes = latency.iter().chain(problems).chain(&files.advice).chain(&limitations);
    notes.fold(figures, |line, note| format!("{line}; {note}"))
}

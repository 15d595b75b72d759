//! Turns what each pod's wrapper reports about its node into `limitations` and `unfit` of `status.singleton.files`. Pure.
//!
//! A wrapper that does not respond keeps what it last reported, so that one failed call cannot let a rolling update count on an unfit pod.

use std::collections::BTreeMap;

use outrigger_settings::files::Report;

use crate::cluster::facts::Facts;
use crate::cluster::status::Findings;
use crate::crd::conditions::{DEGRADED, ROLLOUT_STUCK, Reason, Verdict};
use crate::crd::singleton::SingletonStatus;
use crate::crd::singleton_files::{FilesStatus, PodsMessage};

/// The wrappers' reports as JSON, by the pods' names. It has `None` for a wrapper that has not responded.
pub type Reports = BTreeMap<String, Option<Vec<u8>>>;

/// Updates `status.files`, which has what was known before, and tells the plan which pods are unfit.
///
/// `reports` has every pod with a wrapper, whether or not that is a candidate.
pub fn observe(status: &mut SingletonStatus, reports: &Reports, facts: &mut Facts) {
    let known = status.files.clone().unwrap_or_default();
    let (mut limitations, mut unfit) = (Vec::new(), Vec::new());
    for (pod, json) in reports {
        let report = json.as_deref().and_then(|json| serde_json::from_slice::<Report>(json).ok());
        let (lacks, reasons) = if let Some(report) = report {
            (report.limitations, Vec::from_iter(report.unfit))
        } else {
            (messages_of(&known.limitations, pod), messages_of(&known.unfit, pod))
        };
        add(&mut limitations, pod, lacks);
        add(&mut unfit, pod, reasons);
    }
    let pods = Vec::from_iter(unfit.iter().flat_map(|found| found.pods.clone()));
    // A wrapper's key can outlast its fitness for a moment.
    status.standbys.retain(|standby| !pods.contains(standby));
    if let Some(singleton) = &mut facts.rollout.singleton {
        singleton.unfit = pods.iter().filter_map(|pod| facts.name.pod_id(pod)).collect();
    }
    if status.files.is_some() || !limitations.is_empty() || !unfit.is_empty() {
        status.files = Some(FilesStatus { limitations, unfit, ..known });
    }
}

/// Makes the cluster `Degraded` while a pod is unfit.
pub(super) fn find(findings: &mut Findings, files: &FilesStatus) {
    let Some(message) = unfit_in_words(files) else { return };
    // If a voter is out of sync too, the plan has set the condition already.
    findings.advise(DEGRADED, message.clone());
    findings.advise(ROLLOUT_STUCK, message.clone());
    findings.degrade(Some(Verdict::yes(Reason::PodUnfit, message)));
}

/// Names the unfit pods as the cause of another problem. The condition `Degraded` has their reasons.
pub(super) fn cause(status: &SingletonStatus) -> Option<String> {
    let unfit = status.files.iter().flat_map(|files| &files.unfit);
    let pods = Vec::from_iter(unfit.flat_map(|found| &found.pods).map(String::as_str));
    (!pods.is_empty()).then(|| format!("{} cannot serve the files", pods.join(", ")))
}

pub(super) fn unfit_in_words(files: &FilesStatus) -> Option<String> {
    in_words(&files.unfit, |pods, message| format!("{pods} cannot lead: {message}"))
}

pub(super) fn limitations_in_words(files: &FilesStatus) -> Option<String> {
    in_words(&files.limitations, |pods, message| format!("in {pods}, {message}"))
}

fn in_words(list: &[PodsMessage], sentence: fn(&str, &str) -> String) -> Option<String> {
    let sentences = Vec::from_iter(list.iter().map(|found| sentence(&found.pods.join(", "), &found.message)));
    (!sentences.is_empty()).then(|| sentences.join("; "))
}

fn messages_of(list: &[PodsMessage], pod: &str) -> Vec<String> {
    let own = list.iter().filter(|found| found.pods.iter().any(|name| name == pod));
    own.map(|found| found.message.clone()).collect()
}

/// The list stays sorted by message, so that its order does not depend on which wrappers have responded.
fn add(list: &mut Vec<PodsMessage>, pod: &str, messages: Vec<String>) {
    for message in messages {
        match list.iter_mut().find(|found| found.message == message) {
            Some(found) => found.pods.push(pod.to_owned()),
            None => list.push(PodsMessage { pods: vec![pod.to_owned()], message }),
        }
    }
    list.sort_by(|one, other| one.message.cmp(&other.message));
}

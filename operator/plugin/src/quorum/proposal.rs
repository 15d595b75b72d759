//! Decides whether `kubectl outrigger recover` may go on, and says what may be lost.
//!
//! Every `recover` command that the plugin advises comes from [`last_resort`], which asks the same decision.

use std::collections::BTreeSet;

use outrigger_resources::crd::archive::{ArchiveSummary, RestorePoint};
use outrigger_resources::crd::backup::BackupSummary;
use outrigger_resources::crd::recovery::file_key;

use super::{Found, Voter};
use crate::recover_refusal::Refusal;

/// What a person is asked to confirm.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Proposal {
    /// The pods that are given up.
    pub(crate) lost: BTreeSet<String>,
    /// What the new cluster starts from, and what it will lack.
    pub(crate) losses: Vec<String>,
    /// No new cluster is needed, because the data that an interrupted recovery has set aside completes a quorum.
    pub(crate) cancels: bool,
}

/// `lost` are the pods that the person has given up. Pods whose data is known to be gone are added.
pub(crate) fn propose(
    found: &Found,
    lost: &BTreeSet<String>,
    backup: Option<&BackupSummary>,
) -> Result<Proposal, Refusal> {
    accept(found, lost, backup).map_err(|refusal| {
        let has_remedy = matches!(
            refusal,
            Refusal::CanReturn { .. }
                | Refusal::MayBeNewer(_)
                | Refusal::NoData
                | Refusal::SurvivorsDeleted(_)
        );
        if has_remedy {
            Refusal::Instead { cause: Box::new(refusal), remedy: last_resort(found) }
        } else {
            refusal
        }
    })
}

/// Whether `recover --cancel` has something to do although `status.recovery` shows no recovery in progress.
pub(crate) fn can_put_back(found: &Found) -> bool {
    // The volumes of stopped pods cannot be checked, and the request is harmless if they have nothing set aside.
    let is_unknown = found.is_hibernated && !found.has_record && found.pods().all(|pod| pod.said.is_err());
    found.cluster.is_some() && found.missing() > 0 && (is_unknown || found.set_aside().next().is_some())
}

/// The command that replaces the cluster with the least loss, with every option that it needs.
pub(super) fn last_resort(found: &Found) -> String {
    let Found { namespace, name, .. } = found;
    let command = |backup: Option<&str>| {
        let lost: Vec<&str> = needs_consent(found, backup.is_some()).map(|pod| pod.name.as_str()).collect();
        let lost = if lost.is_empty() { String::new() } else { format!(" --lost {}", lost.join(",")) };
        let backup = backup.map(|backup| format!(" --from-backup {backup}")).unwrap_or_default();
        format!("kubectl outrigger recover {name} -n {namespace}{backup}{lost}")
    };
    let lost = needs_consent(found, false).map(|pod| pod.name.clone()).collect();
    // The revision of data that was set aside is not known.
    let newest = found.newest().map(|(_, said)| said.revision).filter(|_| found.set_aside().next().is_none());
    match (accept(found, &lost, None), found.named_backup()) {
        (Ok(_), Some((backup, revision))) if newest.is_some_and(|newest| revision > newest) => {
            format!("the backup {backup} is newer (revision {revision}), so run: {}", command(Some(backup)))
        }
        (Ok(_), _) => format!("run: {}", command(None)),
        (Err(Refusal::SurvivorsDeleted(_)), _) => format!(
            "set spec.backup.to, save the data with `kubectl outrigger backup {name} -n {namespace} --stale --wait --name last`, and run: {}",
            command(Some("last"))
        ),
        (Err(_), Some((backup, revision))) => {
            format!("start from the backup {backup} (revision {revision}): {}", command(Some(backup)))
        }
        (Err(_), None) => format!(
            "there is no RaftBackup, so start from a file in spec.backup.to, if it has one: {}",
            command(Some("FOLDER/FILE"))
        ),
    }
}

fn accept(
    found: &Found,
    lost: &BTreeSet<String>,
    backup: Option<&BackupSummary>,
) -> Result<Proposal, Refusal> {
    if found.is_paused || found.is_hibernated {
        return Err(Refusal::Stopped(if found.is_paused { "paused" } else { "hibernated" }));
    }
    if found.cluster.is_none() {
        return Err(Refusal::NoCluster);
    }
    let all = || found.pods().chain(&found.learners);
    for name in lost {
        let pod = all().find(|pod| pod.name == *name).ok_or_else(|| Refusal::UnknownPod(name.clone()))?;
        if pod.member().is_some() {
            return Err(Refusal::NotLost(name.clone()));
        }
    }
    let losses = match backup {
        Some(backup) => rolled_back(found, backup),
        None if found.missing() == 0 => return Err(Refusal::HasQuorum),
        None if found.missing_after_put_back() == 0 => {
            let why = "An interrupted recovery has set the data of a quorum aside. It is put back, and nothing is lost.";
            return Ok(Proposal { losses: vec![why.to_owned()], cancels: true, ..Proposal::default() });
        }
        None => {
            refuse_while_data_may_return(found, lost)?;
            from_survivor(found)?
        }
    };
    let unconfirmed = needs_consent(found, backup.is_some()).filter(|pod| !lost.contains(&pod.name));
    let unconfirmed: Vec<String> = unconfirmed.map(|pod| pod.name.clone()).collect();
    if !unconfirmed.is_empty() {
        return Err(Refusal::MayRun(unconfirmed));
    }
    let without_data = all().filter(|pod| !pod.has_data()).map(|pod| pod.name.clone());
    Ok(Proposal { lost: without_data.chain(lost.iter().cloned()).collect(), losses, cancels: false })
}

/// The pods that only a person may give up: those that may have to be force-deleted, and without a backup, those that may have newer data.
fn needs_consent(found: &Found, has_backup: bool) -> impl Iterator<Item = &Voter> {
    let voters = found.pods().filter(move |pod| pod.may_run() || (!has_backup && pod.may_return()));
    voters.chain(found.learners.iter().filter(|pod| pod.may_run()))
}

fn refuse_while_data_may_return(found: &Found, lost: &BTreeSet<String>) -> Result<(), Refusal> {
    let missing = found.missing_after_put_back();
    let undecided = found.pods().filter(|pod| pod.may_return() && !lost.contains(&pod.name));
    let pods: Vec<String> = undecided.map(|pod| pod.name.clone()).collect();
    let voters: Vec<String> =
        pods.iter().filter(|pod| found.majority.names.contains(*pod)).cloned().collect();
    if voters.len() >= missing {
        return Err(Refusal::CanReturn { missing, pods: voters });
    }
    if pods.is_empty() { Ok(()) } else { Err(Refusal::MayBeNewer(pods)) }
}

fn from_survivor(found: &Found) -> Result<Vec<String>, Refusal> {
    let survivors = || found.pods().filter(|pod| pod.has_data());
    let names = |pods: Vec<&Voter>| -> Vec<String> { pods.into_iter().map(|pod| pod.name.clone()).collect() };
    let deleted = names(survivors().filter(|pod| pod.is_terminating).collect());
    if !deleted.is_empty() {
        return Err(Refusal::SurvivorsDeleted(deleted));
    }
    let unknown_loss =
        "Acknowledged writes that did not reach this member are LOST. Their number is unknown.";
    if found.set_aside().next().is_some() {
        let pods = names(survivors().collect()).join(", ");
        let source = format!("The new cluster starts from the most up-to-date member among {pods}.");
        return Ok(vec![source, unknown_loss.to_owned()]);
    }
    let (pod, status) = found.newest().ok_or(Refusal::NoData)?;
    let revision = status.revision;
    let source = format!("The new cluster starts from the data of {} (revision {revision}).", pod.name);
    let mut losses = vec![source, unknown_loss.to_owned()];
    if let Some((name, newer)) = found.named_backup().filter(|(_, newer)| *newer > revision) {
        losses.push(format!("The backup {name} is NEWER (revision {newer}). Consider --from-backup {name}."));
    }
    let ahead = found.learners.iter().filter_map(|learner| Some((learner.member()?.revision, &learner.name)));
    if let Some((newer, name)) = ahead.filter(|(newer, _)| *newer > revision).max() {
        losses.push(format!(
            "The learner {name} is NEWER (revision {newer}), but a learner's data is not used. Consider exporting it instead."
        ));
    }
    Ok(losses)
}

fn rolled_back(found: &Found, backup: &BackupSummary) -> Vec<String> {
    let current = found.pods().filter_map(Voter::member).map(|status| status.revision).max();
    let current =
        current.map_or_else(String::new, |revision| format!(" The members are at revision {revision}."));
    vec![
        from_backup(backup),
        format!(
            "Every later write is LOST, including application commands and changes to users and roles, which revisions do not count.{current}"
        ),
    ]
}

/// The first line of a rollback's description.
pub(crate) fn from_backup(backup: &BackupSummary) -> String {
    let taken =
        backup.last_success.as_ref().map_or_else(String::new, |time| format!(", taken at {}", time.0));
    let name = backup.name.as_deref().unwrap_or_default();
    if let Some(RestorePoint { time, revision, before_command, allow_partial }) = RestorePoint::parse(name) {
        let point = time
            .or(revision.map(|revision| format!("revision {revision}")))
            .or(before_command
                .map(|number| format!("just before command {number} of the current cluster ID")))
            .unwrap_or_else(|| "its end".to_owned());
        let state = archive_state(backup.archive.as_ref());
        let or_less = if allow_partial { ", or as far as it reaches" } else { "" };
        return format!(
            "The new cluster starts from the archive up to {point}{or_less}. The replay is verified first.\n{state}"
        );
    }
    let source = match file_key(name) {
        Some(key) => format!("the file {key} in spec.backup.to"),
        None => format!("the backup {name} (revision {}{taken})", backup.revision.unwrap_or_default()),
    };
    format!("The new cluster starts from {source}. The whole file is verified first.")
}

fn archive_state(archive: Option<&ArchiveSummary>) -> String {
    let Some(ArchiveSummary { from, to: Some(to), revision: Some(revision), unarchived_since, .. }) = archive
    else {
        return "WARNING: the status shows no recovery window, so the store's newest state may be old."
            .to_owned();
    };
    let warning = unarchived_since
        .as_ref()
        .map(|since| format!(" WARNING: commits since {} may be missing from it.", since.0));
    format!(
        "The current cluster ID's archive starts at {} and was last seen at revision {revision}, {to}.{}",
        from.as_deref().unwrap_or("an unknown time"),
        warning.unwrap_or_default()
    )
}

#[cfg(test)]
mod tests {
    use super::super::tests::{answers, found, silent};
    use super::*;

    fn names(pods: &[u8]) -> Vec<String> {
        pods.iter().map(|pod| format!("orders-{pod}")).collect()
    }

    fn proposed(voters: Vec<Voter>, lost: &[u8]) -> Result<Proposal, Refusal> {
        accept(&found(voters, None), &names(lost).into_iter().collect(), None)
    }

    fn survivor() -> Voter {
        answers("orders-0", (2, 9), 5)
    }

    #[test]
    fn it_refuses_until_every_volume_that_may_return_is_given_up() {
        let five = || {
            let volumes = [(1, true), (2, true), (3, false), (4, false)];
            let others = volumes.map(|(pod, volume)| silent(&format!("orders-{pod}"), volume));
            [survivor()].into_iter().chain(others).collect::<Vec<_>>()
        };
        assert_eq!(proposed(five(), &[]), Err(Refusal::CanReturn { missing: 2, pods: names(&[1, 2]) }));
        assert_eq!(proposed(five(), &[1]), Err(Refusal::MayBeNewer(names(&[2]))));
        assert_eq!(proposed(five(), &[1, 2]).unwrap().lost, names(&[1, 2, 3, 4]).into_iter().collect());
        assert_eq!(proposed(five(), &[0]), Err(Refusal::NotLost("orders-0".to_owned())));
        assert_eq!(proposed(five(), &[7]), Err(Refusal::UnknownPod("orders-7".to_owned())));
    }

    #[test]
    fn an_empty_disk_whose_pvc_had_data_may_only_be_unmounted() {
        let empty = |name: &str, has_mark: bool| {
            let mut voter = Voter { said: answers(name, (0, 0), 0).said, ..silent(name, has_mark) };
            "empty".clone_into(&mut voter.said.as_mut().unwrap().phase);
            voter
        };
        let voters = |has_mark| vec![survivor(), empty("orders-1", has_mark), empty("orders-2", false)];
        assert_eq!(proposed(voters(true), &[]), Err(Refusal::CanReturn { missing: 1, pods: names(&[1]) }));
        assert!(proposed(voters(false), &[]).is_ok());
    }

    #[test]
    fn a_quorum_or_no_data_at_all_leaves_only_a_backup() {
        let healthy = vec![survivor(), answers("orders-1", (2, 9), 5), silent("orders-2", true)];
        assert_eq!(proposed(healthy.clone(), &[2]), Err(Refusal::HasQuorum));
        let gone = found(vec![silent("orders-0", false)], Some(3));
        let refusal = propose(&gone, &BTreeSet::new(), None).unwrap_err().to_string();
        assert!(refusal.ends_with("recover orders -n shop --from-backup nightly"), "{refusal}");
        let rollback = propose(&found(healthy, None), &BTreeSet::new(), gone.backup.as_ref()).unwrap();
        let text = rollback.losses.join("\n");
        assert!(text.contains("nightly (revision 3)") && text.contains("at revision 5"), "{text}");
        assert_eq!(rollback.lost, names(&[2]).into_iter().collect());
    }

    #[test]
    fn a_silent_pod_on_a_node_must_be_named_even_in_a_rollback() {
        let cut_off = Voter { node: Some("node-1".to_owned()), ..silent("orders-1", false) };
        let found = found(vec![survivor(), cut_off, answers("orders-2", (2, 9), 5)], Some(3));
        let rollback = |lost| propose(&found, &names(lost).into_iter().collect(), found.backup.as_ref());
        assert_eq!(rollback(&[]), Err(Refusal::MayRun(names(&[1]))));
        assert!(rollback(&[1]).is_ok());
    }

    #[test]
    fn data_that_was_set_aside_is_put_back_if_it_is_a_quorum_and_is_never_given_up() {
        let aside = |name| Voter { is_set_aside: true, ..silent(name, true) };
        let quorum = vec![survivor(), aside("orders-1"), silent("orders-2", true)];
        assert!(proposed(quorum.clone(), &[]).unwrap().cancels && can_put_back(&found(quorum, None)));
        let alone = vec![aside("orders-0"), silent("orders-1", false), silent("orders-2", false)];
        let proposal = proposed(alone, &[]).unwrap();
        assert_eq!((proposal.cancels, proposal.lost), (false, names(&[1, 2]).into_iter().collect()));
        assert!(!can_put_back(&found(vec![silent("orders-0", true)], None)));
    }

    #[test]
    fn newer_data_elsewhere_is_named() {
        let mut found =
            found(vec![survivor(), silent("orders-1", false), silent("orders-2", false)], Some(7));
        found.learners = vec![answers("orders-learners-0", (2, 12), 8), silent("orders-learners-1", true)];
        let proposal = propose(&found, &BTreeSet::new(), None).unwrap();
        let text = proposal.losses.join("\n");
        assert!(text.contains("nightly is NEWER") && text.contains("orders-learners-0 is NEWER"), "{text}");
        assert!(proposal.lost.contains("orders-learners-1"));
    }
}

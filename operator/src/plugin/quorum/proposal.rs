//! Decides whether `kubectl outrigger recover` may go on, and says what may be lost.

use std::collections::BTreeSet;

use super::{Found, Voter};
use crate::crd::backup::BackupSummary;
use crate::plugin::recover_refusal::Refusal;

/// What a person is asked to confirm.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::plugin) struct Proposal {
    /// The pods that are given up.
    pub(in crate::plugin) lost: BTreeSet<String>,
    /// What the new cluster starts from, and what it will lack.
    pub(in crate::plugin) losses: Vec<String>,
}

/// `lost` are the pods that the person has given up. Pods whose data is known to be gone are added.
pub(in crate::plugin) fn propose(
    found: &Found,
    lost: &BTreeSet<String>,
    backup: Option<&BackupSummary>,
) -> Result<Proposal, Refusal> {
    let all = || found.pods().chain(&found.learners);
    for name in lost {
        let pod = all().find(|pod| pod.name == *name).ok_or_else(|| Refusal::UnknownPod(name.clone()))?;
        if pod.member().is_some() {
            return Err(Refusal::NotLost(name.clone()));
        }
    }
    let losses = match backup {
        Some(backup) => rolled_back(found, backup),
        None => {
            refuse_while_data_may_return(found, lost)?;
            from_survivor(found)?
        }
    };
    // Only the person can allow a force deletion.
    let silent = all().filter(|pod| pod.said.is_err() && pod.node.is_some() && !lost.contains(&pod.name));
    let silent: Vec<String> = silent.map(|pod| pod.name.clone()).collect();
    if !silent.is_empty() {
        return Err(Refusal::MayRun(silent));
    }
    let lost = all().filter(|pod| pod.member().is_none()).map(|pod| pod.name.clone()).collect();
    Ok(Proposal { lost, losses })
}

fn refuse_while_data_may_return(found: &Found, lost: &BTreeSet<String>) -> Result<(), Refusal> {
    let missing = (found.majority.names.len() / 2 + 1).saturating_sub(found.majority.answering);
    if missing == 0 {
        return Err(Refusal::HasQuorum);
    }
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
    let backup = found.backup.as_ref().and_then(|backup| Some((backup.name.as_deref()?, backup.revision?)));
    let (pod, status) =
        found.newest().ok_or_else(|| Refusal::NoData(backup.map(|(name, _)| name.to_owned())))?;
    let revision = status.revision;
    let mut losses = vec![
        format!("The new cluster starts from the data of {} (revision {revision}).", pod.name),
        "Acknowledged writes that did not reach this member are LOST. Their number is unknown.".to_owned(),
    ];
    if let Some((name, newer)) = backup.filter(|(_, newer)| *newer > revision) {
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
        format!("Every later write is LOST, including changes to users and roles.{current}"),
    ]
}

/// The first line of a rollback's description.
pub(in crate::plugin) fn from_backup(backup: &BackupSummary) -> String {
    let taken =
        backup.last_success.as_ref().map_or_else(String::new, |time| format!(", taken at {}", time.0));
    let (name, revision) = (backup.name.as_deref().unwrap_or_default(), backup.revision.unwrap_or_default());
    format!("The new cluster starts from the backup {name} (revision {revision}{taken}).")
}

#[cfg(test)]
mod tests {
    use super::super::tests::{answers, found, silent};
    use super::*;

    fn names(pods: &[u8]) -> Vec<String> {
        pods.iter().map(|pod| format!("orders-{pod}")).collect()
    }

    fn proposed(voters: Vec<Voter>, lost: &[u8]) -> Result<Proposal, Refusal> {
        propose(&found(voters, None), &names(lost).into_iter().collect(), None)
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
        assert_eq!(propose(&gone, &BTreeSet::new(), None), Err(Refusal::NoData(Some("nightly".to_owned()))));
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

//! What a person is told about the voters that were found. What they do after the loss of a quorum cannot be taken back, so every word of it is
//! tested by tables.

use outrigger_text::table;

use super::proposal::{can_put_back, last_resort};
use super::{Found, Voter};

/// The voters, and what to do.
pub(crate) fn render(found: &Found) -> String {
    format!("{}\n{}\n", members(found), advice(found))
}

/// A table of the voters.
pub(crate) fn members(found: &Found) -> String {
    let header = ["VOTER", "STATE", "LAST ENTRY", "REVISION", "NODE", "VOLUME", "MESSAGE"];
    let rows: Vec<Vec<String>> = found.voters.iter().map(row).collect();
    table(&header, &rows)
}

fn row(voter: &Voter) -> Vec<String> {
    let dash = |text: &Option<String>| text.clone().unwrap_or_else(|| "-".to_owned());
    let (state, last, revision, message) = match &voter.said {
        Ok(said) => (
            if voter.votes { said.phase.clone() } else { "learner".to_owned() },
            format!("{}/{}", said.last_term, said.last_index),
            said.revision.to_string(),
            if said.fault.is_empty() { said.waiting_for.clone() } else { said.fault.clone() },
        ),
        Err(why) => ("silent".to_owned(), "-".to_owned(), "-".to_owned(), why.clone()),
    };
    let message = if voter.is_set_aside {
        "an interrupted recovery has set its data aside".to_owned()
    } else {
        message
    };
    vec![voter.name.clone(), state, last, revision, dash(&voter.node), dash(&voter.volume), message]
}

fn advice(found: &Found) -> String {
    let Found { namespace, name, .. } = found;
    let recover = format!("kubectl outrigger recover {name} -n {namespace}");
    let (voters, members) = (found.majority.names.len(), found.majority.answering);
    let quorum = voters / 2 + 1;
    if found.is_recovering {
        let next =
            resume(found).filter(|_| found.is_paused).unwrap_or_else(|| format!("Follow it with: {recover}"));
        return format!("A recovery is in progress, so the pods run no members. {next}");
    }
    if voters == 0 {
        return "There is no cluster yet, and nothing to lose.".to_owned();
    }
    if members >= quorum {
        return format!("{members} of {voters} voters respond, and {quorum} are a quorum: nothing is lost.");
    }
    let head = format!("{members} of {voters} voters respond with their data, and a quorum needs {quorum}.");
    if let Some(resume) = resume(found) {
        return format!("{head} Do not delete any PVC or volume.\n{resume}");
    }
    let missing = found.missing_after_put_back();
    let returns = |voter: &&Voter| voter.may_return() && found.majority.names.contains(&voter.name);
    let back: Vec<&str> = found.voters.iter().filter(returns).map(|voter| voter.name.as_str()).collect();
    if back.len() < missing {
        return format!("{head} The quorum is lost for good.\n{}", what_is_left(found, &back));
    }
    let mut lines = vec![head];
    if can_put_back(found) {
        let pods: Vec<&str> = found.set_aside().map(|pod| pod.name.as_str()).collect();
        lines.push(format!(
            "An interrupted recovery has set the data of {} aside. Put it back with: {recover} --cancel",
            pods.join(", ")
        ));
    }
    if missing > 0 {
        let which = if back.len() == missing { "" } else { "any " };
        lines.push(format!(
            "Bring back {which}{missing} of {}, with their volumes, and nothing is lost.\n\
             Do not delete any PVC or volume. See the messages above, and kubectl describe pod -n {namespace} NAME.\n\
             Only if those volumes are gone permanently, {}",
            back.join(", "),
            last_resort(found)
        ));
    }
    lines.join("\n")
}

/// How to undo the spec's field that keeps the operator from acting, or the members from running.
fn resume(found: &Found) -> Option<String> {
    let Found { namespace, name, .. } = found;
    let (field, _) =
        [("paused", found.is_paused), ("hibernated", found.is_hibernated)].into_iter().find(|(_, is)| *is)?;
    Some(format!(
        "spec.{field} is true. Undo that, and run this command again: \
         kubectl patch rcl {name} -n {namespace} --type merge -p '{{\"spec\":{{\"{field}\":false}}}}'"
    ))
}

/// Too few volumes are left for a quorum. `silent` are the voters that may still have theirs.
fn what_is_left(found: &Found, silent: &[&str]) -> String {
    let mut lines = Vec::from_iter(found.newest().map(|(voter, said)| {
        format!("{} has the newest data that can be read (revision {}).", voter.name, said.revision)
    }));
    lines.extend(
        found
            .set_aside()
            .map(|pod| format!("{} has data that an interrupted recovery has set aside.", pod.name)),
    );
    if lines.is_empty() {
        lines.push("No voter's data can be read.".to_owned());
    }
    if !silent.is_empty() {
        lines
            .push(format!("{} may have newer data: bring it back first, and look again.", silent.join(", ")));
    }
    lines.push(format!("To replace the cluster, {}", last_resort(found)));
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::super::tests::{answers, found, silent};
    use super::*;

    fn said(voters: Vec<Voter>, backup: Option<i64>) -> String {
        advice(&found(voters, backup))
    }

    #[test]
    fn stopped_members_are_started_first_and_a_recovery_is_followed() {
        let found =
            found(vec![silent("orders-0", true), silent("orders-1", false), silent("orders-2", false)], None);
        let stopped = advice(&Found { is_hibernated: true, ..found.clone() });
        assert!(stopped.contains(r#""hibernated":false"#) && !stopped.contains("recover"), "{stopped}");
        assert!(advice(&Found { is_recovering: true, ..found }).contains("in progress"));
    }

    #[test]
    fn while_enough_volumes_are_there_the_way_without_a_loss_comes_first() {
        let whole = said(
            vec![answers("orders-0", (2, 9), 5), answers("orders-1", (2, 9), 5), silent("orders-2", false)],
            None,
        );
        assert!(whole.contains("nothing is lost") && !whole.contains("recover"), "{whole}");
        let one = said(
            vec![answers("orders-0", (2, 9), 5), silent("orders-1", true), silent("orders-2", false)],
            None,
        );
        assert!(one.contains("Bring back 1 of orders-1") && one.ends_with("--lost orders-1"), "{one}");
        let any = said(
            vec![answers("orders-0", (2, 9), 5), silent("orders-1", true), silent("orders-2", true)],
            None,
        );
        assert!(any.contains("any 1 of orders-1, orders-2"), "{any}");
    }

    #[test]
    fn a_member_that_learns_is_no_voter_and_may_still_have_the_newest_data() {
        let mut learner = answers("orders-2", (2, 12), 8);
        learner.votes = false;
        let text = said(vec![silent("orders-0", false), answers("orders-1", (2, 9), 5), learner], None);
        assert!(text.contains("1 of 3 voters respond") && text.contains("orders-2 has the newest"), "{text}");
    }

    #[test]
    fn one_that_halted_on_whole_data_is_no_loss() {
        let halted = |name: &str, kind: &str| {
            let mut voter = answers(name, (2, 9), 5);
            if let Ok(said) = &mut voter.said {
                (said.phase, said.fault_kind) = ("faulted".to_owned(), kind.to_owned());
            }
            voter
        };
        let healable = vec![
            answers("orders-0", (2, 9), 5),
            halted("orders-1", "undecodable"),
            halted("orders-2", "undecodable"),
        ];
        assert!(said(healable, None).contains("nothing is lost"));
        let damaged = vec![
            answers("orders-0", (2, 9), 5),
            halted("orders-1", "damaged"),
            halted("orders-2", "damaged"),
        ];
        assert!(said(damaged, None).contains("lost for good"));
    }

    #[test]
    fn the_newest_log_is_that_of_the_highest_term_and_not_the_longest() {
        let voters = vec![
            answers("orders-0", (2, 90), 50),
            answers("orders-1", (3, 80), 45),
            silent("orders-2", false),
            silent("orders-3", false),
            silent("orders-4", false),
        ];
        let text = said(voters, None);
        assert!(text.contains("orders-1 has the newest"), "{text}");
    }

    #[test]
    fn a_newer_backup_is_preferred_and_an_older_one_is_not() {
        let voters =
            || vec![answers("orders-0", (2, 9), 5), silent("orders-1", false), silent("orders-2", false)];
        assert!(said(voters(), Some(7)).contains("nightly is newer (revision 7)"));
        assert!(said(voters(), Some(4)).ends_with("recover orders -n shop"));
        let lost = || vec![silent("orders-0", false), silent("orders-1", false), silent("orders-2", false)];
        assert!(said(lost(), Some(4)).contains("recover orders -n shop --from-backup nightly"));
        assert!(said(lost(), None).contains("there is no RaftBackup"));
    }

    #[test]
    fn a_silent_volume_that_may_have_more_comes_before_the_last_resort() {
        let voters = vec![
            answers("orders-0", (2, 9), 5),
            silent("orders-1", true),
            silent("orders-2", false),
            silent("orders-3", false),
            silent("orders-4", false),
        ];
        assert!(said(voters, None).contains("bring it back first"));
    }
}

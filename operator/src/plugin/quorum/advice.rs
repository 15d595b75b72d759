//! What a person is told about the voters that were found. What they do after the loss of a quorum cannot be taken back, so every word of it is
//! tested by tables.

use outrigger_text::table;

use super::{Found, Voter};

/// The voters, and what to do.
pub(in crate::plugin) fn render(found: &Found) -> String {
    format!("{}\n{}\n", members(found), advice(found))
}

/// A table of the voters.
pub(in crate::plugin) fn members(found: &Found) -> String {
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
    vec![voter.name.clone(), state, last, revision, dash(&voter.node), dash(&voter.volume), message]
}

fn advice(found: &Found) -> String {
    let Found { namespace, name, .. } = found;
    let recover = format!("kubectl outrigger recover {name} -n {namespace}");
    let wake = format!(
        "kubectl patch rcl {name} -n {namespace} --type merge -p '{{\"spec\":{{\"hibernated\":false}}}}'"
    );
    let (voters, members) = (found.majority.names.len(), found.majority.answering);
    let quorum = voters / 2 + 1;
    if found.is_recovering {
        return format!("A recovery is in progress, so the pods run no members. Follow it with: {recover}");
    }
    if voters == 0 {
        return "There is no cluster yet, and nothing to lose.".to_owned();
    }
    if members >= quorum {
        return format!("{members} of {voters} voters respond, and {quorum} are a quorum: nothing is lost.");
    }
    let missing = quorum - members;
    let returns = |voter: &&Voter| voter.may_return() && found.majority.names.contains(&voter.name);
    let back: Vec<&str> = found.voters.iter().filter(returns).map(|voter| voter.name.as_str()).collect();
    let head = format!("{members} of {voters} voters respond with their data, and a quorum needs {quorum}.");
    if back.len() >= missing {
        let which = if back.len() == missing { "" } else { "any " };
        let next = if found.is_hibernated {
            format!("spec.hibernated stops them: {wake}")
        } else {
            format!(
                "See the messages above, and kubectl describe pod -n {namespace} NAME.\n\
                 Only if those volumes are gone permanently: {recover} --lost {}",
                back.join(",")
            )
        };
        return format!(
            "{head} Bring back {which}{missing} of {}, with their volumes, and nothing is lost.\nDo not delete any PVC or volume. {next}",
            back.join(", ")
        );
    }
    if found.is_hibernated {
        return format!(
            "{head} Too few volumes are left. Start the members, so that their data can be compared: {wake}\nThen run: {recover}"
        );
    }
    format!("{head} The quorum is lost for good.\n{}", last_resort(found, &recover, &back))
}

/// Too few volumes are left for a quorum. `silent` are the voters that may still have theirs.
fn last_resort(found: &Found, recover: &str, silent: &[&str]) -> String {
    let newest = found.newest().map(|(voter, said)| (&voter.name, said.revision));
    let backup = found.backup.as_ref().and_then(|backup| Some((backup.name.as_deref()?, backup.revision?)));
    let mut lines = vec![match newest {
        Some((pod, revision)) => format!("{pod} has the newest data that is left (revision {revision})."),
        None => "No voter's data can be read.".to_owned(),
    }];
    if !silent.is_empty() {
        lines
            .push(format!("{} may have newer data: bring it back first, and look again.", silent.join(", ")));
    }
    lines.push(match (newest, backup) {
        (None, None) => "And there is no backup.".to_owned(),
        (Some(_), None) => format!("Run: {recover}"),
        (Some((_, newest)), Some((backup, revision))) if revision <= newest => {
            format!("The newest backup, {backup}, is older (revision {revision}). Run: {recover}")
        }
        (_, Some((backup, revision))) => {
            format!(
                "The backup {backup} is newer (revision {revision}). Run: {recover} --from-backup {backup}"
            )
        }
    });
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
        assert!(
            stopped.contains(r#""hibernated":false"#) && stopped.ends_with("recover orders -n shop"),
            "{stopped}"
        );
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
    fn a_newer_backup_is_preferred_and_an_older_one_is_named() {
        let voters =
            || vec![answers("orders-0", (2, 9), 5), silent("orders-1", false), silent("orders-2", false)];
        assert!(said(voters(), Some(7)).contains("nightly is newer (revision 7)"));
        assert!(said(voters(), Some(4)).contains("nightly, is older (revision 4)"));
        let lost = || vec![silent("orders-0", false), silent("orders-1", false), silent("orders-2", false)];
        assert!(said(lost(), Some(4)).contains("recover orders -n shop --from-backup nightly"));
        assert!(said(lost(), None).contains("there is no backup"));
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

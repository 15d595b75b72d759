//! A view as text, for people.

use outrigger_resources::cluster::singleton;
use outrigger_resources::crd::Phase;
use outrigger_resources::crd::archive::{ArchiveSummary, VerificationSummary};
use outrigger_resources::crd::singleton::SingletonStatus;
use outrigger_resources::output::{add_column, line_of, role};
use outrigger_text::{age, table};

use super::view::{BackupView, DataView, MemberView, View};

/// Everything on one screen.
pub(super) fn render(view: &View) -> String {
    let mut text = format!("RaftCluster {}/{}: {}\n", view.namespace, view.name, phase(view));
    line_of(&mut text, "Cluster", view.cluster_id.as_deref().unwrap_or("not bootstrapped yet"));
    line_of(&mut text, "Voters", &voters(view));
    if view.learners > 0 {
        line_of(&mut text, "Learners", &format!("{} of {} in sync", view.ready_learners, view.learners));
    }
    line_of(&mut text, "Leader", &leader(view));
    if let Some(status) = &view.singleton {
        add_singleton(&mut text, status, view);
    }
    if let Some(service) = &view.leader_service {
        let pod = service.pod.as_deref().unwrap_or("no pod");
        line_of(
            &mut text,
            "Service",
            &format!("{} follows {} and selects {pod}", service.name, service.source()),
        );
    }
    line_of(&mut text, "Can lose", &can_lose(view));
    line_of(&mut text, "Operation", &operation(view));
    if let Some(DataView { keys, leases, bytes }) = view.data {
        line_of(&mut text, "Data", &format!("keys {keys}, leases {leases}, {bytes} bytes"));
    }
    if let Some(backup) = &view.backup {
        let has_application = view.members.iter().any(|member| member.application.is_some());
        let uncounted =
            if has_application { "; later commands of the application are not in it" } else { "" };
        line_of(&mut text, "Backup", &(newest_backup(backup) + uncounted));
    }
    if let Some(ArchiveSummary { from: Some(from), to: Some(to), revision: Some(revision), .. }) =
        &view.archive
    {
        line_of(&mut text, "Archive", &format!("from {from} to {to} (revision {revision})"));
    }
    // The condition `BackedUp` reports a failed verification.
    if let Some(VerificationSummary {
        passed: Some(true), completed_at: Some(at), message: Some(what), ..
    }) = &view.verification
    {
        line_of(&mut text, "Verified", &format!("{}: {}", at.0, one_line(what)));
    }
    if let Some(higher) = &view.higher_level {
        line_of(&mut text, "Level", &higher.to_string());
    }
    if let Some(version) = &view.application_version {
        line_of(&mut text, "App", &version.to_string());
    }
    for stale in view.stale.iter().cloned().chain(stale(view)) {
        line_of(&mut text, "Stale", &stale);
    }
    if let Some(warning) = &view.routing_warning {
        line_of(&mut text, "Routing", warning);
    }
    if let Some(why) = &view.leader_unheard {
        line_of(
            &mut text,
            "Unheard",
            &format!("MATCH, LAG and CONTACT need the leader's status: {}", one_line(why)),
        );
    }
    text.push('\n');
    text.push_str(&members(view));
    text.push('\n');
    text.push_str(&trouble(view));
    text
}

fn add_singleton(text: &mut String, status: &SingletonStatus, view: &View) {
    let ready = || format!("the program runs in {}, and is ready", status.pod.as_deref().unwrap_or_default());
    line_of(text, "Singleton", &singleton::problem(status).unwrap_or_else(ready));
    line_of(text, "Standbys", &standbys(status, view));
    for sentence in singleton::inputs::in_words(status) {
        line_of(text, "Outdated", &sentence);
    }
    if let Some(files) = &status.files {
        line_of(text, "Files", &singleton::files::summary(files));
    }
}

fn standbys(status: &SingletonStatus, view: &View) -> String {
    match (status.standbys.is_empty(), view.phase) {
        (true, Some(Phase::Hibernated)) => "none".to_owned(),
        (true, _) => "none, so the program would not fail over".to_owned(),
        (false, _) => status.standbys.join(", "),
    }
}

fn newest_backup(backup: &BackupView) -> String {
    let BackupView { name, seconds_ago, revisions_since } = backup;
    let since = match revisions_since {
        Some(0) => ", and no key was written since".to_owned(),
        Some(1) => ", 1 revision ago".to_owned(),
        Some(revisions) => format!(", {revisions} revisions ago"),
        None => String::new(),
    };
    format!("{name}, complete {} ago{since}", age(*seconds_ago))
}

fn phase(view: &View) -> String {
    let mark = if view.stale.is_empty() { "" } else { " (status may be stale)" };
    view.phase.map_or_else(|| "no status yet".to_owned(), |phase| format!("{phase:?}{mark}"))
}

fn voters(view: &View) -> String {
    let wanted =
        if view.voters == view.replicas { String::new() } else { format!(" ({} wanted)", view.replicas) };
    format!("{}{wanted}, {} in sync, quorum {}", view.voters, view.in_step, view.quorum)
}

fn leader(view: &View) -> String {
    let Some(leader) = &view.leader else { return "none".to_owned() };
    let mut text = format!("{} ({}) in term {}", leader.name, leader.id, leader.term);
    if let Some(seconds) = leader.for_seconds {
        text.push_str(&format!(", for {}", age(seconds)));
    }
    if let Some(other) = &leader.status_says {
        text.push_str(&format!(", as it reports itself; the status still says {other}"));
    }
    text
}

/// How many more voters may be lost, for a person who is about to drain a node.
fn can_lose(view: &View) -> String {
    let is_available = view.available || view.phase == Some(Phase::ReadOnly);
    match (view.voters, is_available, view.can_lose) {
        (0, _, _) if view.cluster_id.is_none() => "nothing yet: there is no cluster to lose".to_owned(),
        _ if view.phase == Some(Phase::Hibernated) => "nothing: the cluster is hibernated".to_owned(),
        _ if !view.stale.is_empty() && view.leader_unheard.is_some() => "unknown".to_owned(),
        (0, _, _) => "no more: no member responds".to_owned(),
        (_, false, _) => "no more: writes are already blocked".to_owned(),
        (_, true, ..=0) if view.singleton.as_ref().is_some_and(|status| status.standbys.is_empty()) => {
            "no more: the program has no standby".to_owned()
        }
        (_, true, ..=0) => "no more: the next loss stops writes".to_owned(),
        (_, true, 1) => "1 more voter".to_owned(),
        (_, true, more) => format!("{more} more voters"),
    }
}

fn operation(view: &View) -> String {
    let Some(operation) = &view.operation else { return "none".to_owned() };
    let member = operation.member.as_ref().map(|member| format!(" {member}")).unwrap_or_default();
    let since = operation.for_seconds.map(|seconds| format!(" (for {})", age(seconds))).unwrap_or_default();
    format!("{:?}{member}: {}{since}", operation.kind, one_line(&operation.step))
}

/// A warning if there is no status, or if it belongs to an older spec.
fn stale(view: &View) -> Option<String> {
    let (wanted, seen) = (view.generation?, view.observed_generation);
    match seen {
        Some(seen) if seen >= wanted => None,
        Some(seen) => Some(format!(
            "the spec is at generation {wanted}, but observedGeneration is {seen}: is the operator running?"
        )),
        None => Some(
            "no operator has written a status: is it running, and does it watch this namespace?".to_owned(),
        ),
    }
}

fn members(view: &View) -> String {
    if view.members.is_empty() && view.phase == Some(Phase::Hibernated) {
        return "The members are stopped until spec.hibernated is false.\n".to_owned();
    }
    if view.members.is_empty() {
        return "There are no pods and no members yet.\n".to_owned();
    }
    let mut header =
        vec!["MEMBER", "ROLE", "HEALTH", "MATCH", "LAG", "CONTACT", "NODE", "POD", "RESTARTS", "MESSAGE"];
    let mut rows: Vec<_> = view.members.iter().map(|member| row(view, member)).collect();
    add_column(&mut header, &mut rows, "APP", view.members.iter().map(|member| member.application));
    add_column(
        &mut header,
        &mut rows,
        "SUPPORTS",
        view.members.iter().map(|member| member.supported_versions),
    );
    table(&header, &rows)
}

fn row(view: &View, member: &MemberView) -> Vec<String> {
    let dash = || "-".to_owned();
    let number = |number: Option<u64>| number.map_or_else(dash, |number| number.to_string());
    let leads = view.leader.as_ref().is_some_and(|leader| leader.name == member.name);
    let contact = match member.last_contact_ms {
        Some(ms) => format!("{ms}ms"),
        None if leads || view.leader_unheard.is_some() || member.match_index.is_none() => dash(),
        None => "never".to_owned(),
    };
    vec![
        member.name.clone(),
        role(member.role),
        format!("{:?}", member.health),
        number(member.match_index),
        member.lag_entries.map_or_else(|| format!("{:?}", member.lag), |lag| lag.to_string()),
        contact,
        member.node.clone().unwrap_or_else(dash),
        member.pod.clone().unwrap_or_else(|| "none".to_owned()),
        member.restarts.to_string(),
        one_line(member.message.as_deref().unwrap_or_default()),
    ]
}

fn trouble(view: &View) -> String {
    if view.trouble.is_empty() {
        let paused = view.phase == Some(Phase::Paused);
        let but = if paused { ", but spec.paused is true: nothing is changed" } else { "" };
        let when = if view.stale.is_empty() { "" } else { " when they were written" };
        return format!("Conditions: all healthy{when}{but}\n");
    }
    let rows: Vec<Vec<String>> = view
        .trouble
        .iter()
        .map(|found| {
            let since = found.for_seconds.map_or_else(|| "-".to_owned(), age);
            vec![
                found.kind.clone(),
                found.status.clone(),
                since,
                found.reason.clone(),
                one_line(&found.message),
            ]
        })
        .collect();
    table(&["CONDITION", "STATUS", "FOR", "REASON", "MESSAGE"], &rows)
}

/// Replaces line breaks, which messages from elsewhere may contain and which would break the table.
fn one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests;

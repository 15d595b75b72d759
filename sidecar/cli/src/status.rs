//! `status`: shows a member's state, and what it knows of the others.

use outrigger_proto::higher_level::HigherLevel;
use outrigger_proto::integrity::IntegrityJson;
use outrigger_proto::status_json::{ApplicationJson, LeaderJson, MemberJson, StatusJson};

use super::app_version;
use super::connect::Endpoints;
use super::error::CliError;
use crate::output::{Format, Output};

fn integrity_lines(integrity: &IntegrityJson) -> Vec<(&'static str, String)> {
    let IntegrityJson { damage_events, damage_episodes, value_repairs, file_repairs, .. } = *integrity;
    let last = integrity.last_scrub.map_or_else(
        || "none completed since the start".to_owned(),
        |scrub| format!("completed {} s ago, {} bytes", scrub.ended_ms_ago / 1000, scrub.bytes),
    );
    let mut lines = vec![("scrub", if integrity.scrub_pending { format!("running; {last}") } else { last })];
    if damage_events + value_repairs > 0 {
        let repairs = format!(
            "values {value_repairs}, WAL and snapshot files {file_repairs}, episodes of damage {damage_episodes}"
        );
        lines.push(("repairs", repairs));
    }
    lines.extend(integrity.problems().into_iter().map(|problem| ("damage", problem)));
    lines
}

pub(super) async fn show(endpoints: &Endpoints, output: &mut Output) -> Result<(), CliError> {
    let status = StatusJson::from(&endpoints.status().await?);
    match output.format() {
        Format::Json => output.json(&status)?,
        Format::Table => print(&status, output)?,
    }
    Ok(())
}

fn print(status: &StatusJson, output: &mut Output) -> Result<(), CliError> {
    let has_cluster = status.cluster_id.bytes().any(|digit| digit != b'0');
    let mut lines = vec![
        ("name", status.name.clone()),
        ("member", status.member_id.clone()),
        ("cluster", if has_cluster { status.cluster_id.clone() } else { "none yet".to_owned() }),
        ("phase", status.phase.clone()),
        ("version", status.version.clone()),
    ];
    let optional =
        [("waiting for", &status.waiting_for), ("fault kind", &status.fault_kind), ("fault", &status.fault)];
    lines.extend(
        optional.into_iter().filter(|(_, text)| !text.is_empty()).map(|(name, text)| (name, text.clone())),
    );
    if let Some(tls) = &status.client_tls {
        let state = if tls.serving { "on" } else { "refused" };
        let problem = if tls.problem.is_empty() { String::new() } else { format!(": {}", tls.problem) };
        lines.push(("client TLS", format!("{state}{problem}")));
    }
    // Only a running node has a configuration.
    if status.configuration.is_some() {
        lines.extend(of_node(status));
    }
    for (name, text) in lines {
        output.line(&format!("{name:<12} {text}"))?;
    }
    if !status.members.is_empty() {
        output.line("")?;
        members_table(&status.members, output)?;
    }
    Ok(())
}

fn of_node(status: &StatusJson) -> Vec<(&'static str, String)> {
    let StatusJson { commit_index, applied_index, first_index, last_index, snapshot_index, .. } = status;
    let configuration_index = status.configuration_index;
    let mut lines = vec![
        ("formed", if status.formed { "yes" } else { "no: clients are not served yet" }.to_owned()),
        (
            "level",
            HigherLevel::of(status).map_or_else(|| status.level.to_string(), |higher| higher.to_string()),
        ),
        ("role", status.role.clone()),
        (
            "leader",
            match &status.leader {
                None => format!("none for {} ms", status.leaderless_ms),
                Some(leader) => named(leader),
            },
        ),
        ("term", status.term.to_string()),
        (
            "index",
            format!(
                "commit {commit_index}, applied {applied_index}, log {first_index} to {last_index}, snapshot {snapshot_index}, \
                 configuration {configuration_index}"
            ),
        ),
        ("revision", status.revision.to_string()),
        (
            "data",
            format!(
                "keys {}, leases {}, watchers at this member {}",
                status.keys, status.leases, status.watchers
            ),
        ),
        ("size", format!("keys {} bytes, log {} bytes", status.db_size_bytes, status.wal_bytes)),
    ];
    if !status.migration_problem.is_empty() {
        lines.push((
            "migration",
            format!("{}: {}", status.migration_problem, outrigger_proto::migration::REMEDY),
        ));
    }
    if !status.writes_refused.is_empty() {
        lines.push(("writes", format!("refused: {}", status.writes_refused)));
    }
    if status.disk_full {
        lines.push((
            "disk",
            "full: free space or grow the volume; writes continue while a majority has space".to_owned(),
        ));
    }
    lines.extend(status.application.iter().flat_map(application_lines));
    lines.extend(status.integrity.iter().flat_map(integrity_lines));
    if status.draining {
        lines.push(("draining", "yes: never campaigns again in this run".to_owned()));
    }
    lines
}

fn application_lines(application: &ApplicationJson) -> Vec<(&'static str, String)> {
    let ApplicationJson { state, message, position, last_command, snapshot_command, lag_seconds, .. } =
        application;
    let lag = if *lag_seconds > 0 { format!(", {lag_seconds} s behind") } else { String::new() };
    let why = if message.is_empty() { String::new() } else { format!(": {message}") };
    let said = format!(
        "{state}{lag}{why}; it has answered {position} of {last_command} commands, saved are {snapshot_command}"
    );
    let mut lines = vec![("application", said)];
    lines.extend(application.divergence.iter().map(|found| ("diverged", found.message.clone())));
    if !application.changed_result.is_empty() {
        lines.push((
            "diverged",
            format!(
                "{}: check the application's data, then run `outrigger app clear-divergence`",
                application.changed_result
            ),
        ));
    }
    if application.version > 0 || application.next_version.is_some() {
        let next =
            application.next_version.as_ref().map(|next| format!("; next: {}", app_version::describe(next)));
        lines.push(("app version", format!("{}{}", application.version, next.unwrap_or_default())));
    }
    lines
}

/// The name and the id, or the id alone.
pub(super) fn named(leader: &LeaderJson) -> String {
    match &leader.name {
        Some(name) => format!("{name} ({})", leader.id),
        None => leader.id.clone(),
    }
}

/// Prints one member a line, with a dash for each value that only a leader knows.
pub(super) fn members_table(members: &[MemberJson], output: &mut Output) -> Result<(), CliError> {
    let known = |number: Option<u64>| number.map_or("-".to_owned(), |number| number.to_string());
    let rows: Vec<Vec<String>> = members
        .iter()
        .map(|member| {
            // A leader that never heard from a member knows its lag all the same.
            let contact = match (member.last_contact_ms, member.lag) {
                (Some(ms), _) => format!("{ms} ms"),
                (None, Some(_)) => "never".to_owned(),
                (None, None) => "-".to_owned(),
            };
            let error = member.last_send_error.as_ref();
            vec![
                member.name.clone(),
                member.id.clone(),
                member.role.clone(),
                member.address.clone(),
                known(member.match_index),
                known(member.lag),
                contact,
                error
                    .map_or("-".to_owned(), |error| format!("{} s ago: {}", error.ms_ago / 1000, error.text)),
            ]
        })
        .collect();
    let header = ["NAME", "ID", "ROLE", "ADDRESS", "MATCH", "LAG", "LAST CONTACT", "NOT REACHED"];
    Ok(output.table(&header, &rows)?)
}

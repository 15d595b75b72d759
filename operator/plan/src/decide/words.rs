//! How the texts for people name several pods, and shorten a fault.

use crate::ids::ClusterId;

pub(super) fn list(clusters: &[ClusterId]) -> String {
    clusters.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

pub(super) fn plural(pods: &[String]) -> String {
    format!("{} {}", pods.join(", "), if pods.len() == 1 { "is" } else { "are" })
}

pub(super) fn joining(pods: &[String], absent: &[String]) -> String {
    let groups = [
        (pods, "joining and catching up with the leader"),
        (absent, "not running or not reachable, and cannot join yet"),
    ];
    let groups = groups.into_iter().filter(|(pods, _)| !pods.is_empty());
    Vec::from_iter(groups.map(|(pods, state)| format!("{} {state}", plural(pods)))).join("; ")
}

pub(super) fn named(what: &str, pods: &[String]) -> String {
    if pods.is_empty() { String::new() } else { format!("; {what}: {}", pods.join(", ")) }
}

/// The beginning of a fault; the member's own row in the status has the whole text.
pub(super) fn brief(fault: &str) -> String {
    const ENOUGH: usize = 100;
    match fault.char_indices().nth(ENOUGH) {
        Some((end, _)) => format!("{}…", fault.get(..end).unwrap_or(fault).trim_end()),
        None => fault.to_owned(),
    }
}

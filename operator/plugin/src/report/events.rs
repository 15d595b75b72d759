//! The Events of a report's objects, as one table.

use k8s_openapi::api::core::v1::Event;
use k8s_openapi::jiff::Timestamp;
use kube::Api;
use kube::api::ListParams;

use super::objects::Objects;
use super::redact::Program;
use super::scrub::{REDACTED, Scrubber};
use crate::cluster_reader::ClusterReader;
use crate::errors::words;

/// The kubelet's Events that quote the command or the output of a probe or a hook.
const QUOTING_REASONS: [&str; 4] = ["Unhealthy", "ProbeWarning", "FailedPostStartHook", "FailedPreStopHook"];

/// Reads the Events of the objects, and of members' pods and PVCs that no longer exist.
pub(super) async fn read(reader: &ClusterReader<'_>, objects: &Objects) -> Result<Vec<Event>, String> {
    let api: Api<Event> = Api::namespaced(reader.client.clone(), reader.namespace);
    let mut events = api.list(&ListParams::default()).await.map_err(|error| words(&error))?.items;
    events.retain(|event| {
        let (kind, name) = subject(event);
        objects.contains(kind, name) || belongs_to(reader.name, kind, name)
    });
    Ok(events)
}

/// Lists the Events, oldest first.
pub(super) fn table(mut events: Vec<Event>, scrubber: &Scrubber) -> String {
    events.sort_by_key(last_seen);
    let row = |event: &Event| {
        let (kind, name) = subject(event);
        let count = event.series.as_ref().and_then(|series| series.count).or(event.count);
        vec![
            last_seen(event).map(|time| format!("{time:.0}")).unwrap_or_default(),
            count.unwrap_or(1).to_string(),
            event.type_.clone().unwrap_or_default(),
            event.reason.clone().unwrap_or_default(),
            format!("{kind}/{name}"),
            scrubber.text(&message(event)),
        ]
    };
    let rows: Vec<_> = events.iter().map(row).collect();
    outrigger_text::table(&["LAST SEEN", "COUNT", "TYPE", "REASON", "OBJECT", "MESSAGE"], &rows)
}

fn subject(event: &Event) -> (&str, &str) {
    let object = &event.involved_object;
    (object.kind.as_deref().unwrap_or_default(), object.name.as_deref().unwrap_or_default())
}

/// Whether this is the name of the RaftCluster, of a member's pod, or of a sidecar's PVC.
fn belongs_to(cluster: &str, kind: &str, name: &str) -> bool {
    let pod = match kind {
        "RaftCluster" => return name == cluster,
        "Pod" => Some(name),
        "PersistentVolumeClaim" => name.strip_prefix("outrigger-data-"),
        _ => None,
    };
    pod.and_then(|pod| pod.rsplit_once('-')).is_some_and(|(set, ordinal)| {
        matches!(set.strip_prefix(cluster), Some("" | "-arbiter" | "-learners"))
            && ordinal.parse::<u8>().is_ok()
    })
}

fn last_seen(event: &Event) -> Option<Timestamp> {
    let of_series = event.series.as_ref().and_then(|series| series.last_observed_time.as_ref());
    let precise = of_series.or(event.event_time.as_ref()).map(|time| time.0);
    precise.or(event.last_timestamp.as_ref().map(|time| time.0))
}

/// The message, without what it quotes from the application.
fn message(event: &Event) -> String {
    let message = event.message.as_deref().unwrap_or_default();
    // For example `spec.containers{app}`.
    let container =
        event.involved_object.field_path.as_deref().and_then(|path| path.split(['{', '}']).nth(1));
    let may_quote = event.reason.as_deref().is_some_and(|reason| QUOTING_REASONS.contains(&reason))
        && container.map(Program::of) != Some(Program::Outrigger);
    match message.split_once([':', '(']) {
        Some((start, _)) if may_quote => format!("{}: {REDACTED}", start.trim_end()),
        Some(_) | None => message.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn deleted_members_are_recognized_and_other_clusters_are_not() {
        for (kind, name, wanted) in [
            ("RaftCluster", "orders", true),
            ("Pod", "orders-4", true),
            ("Pod", "orders-learners-0", true),
            ("PersistentVolumeClaim", "outrigger-data-orders-4", true),
            ("RaftCluster", "orders-eu", false),
            ("Pod", "orders-eu-0", false),
            ("Pod", "orders-web", false),
            ("Secret", "orders-0", false),
        ] {
            assert_eq!(belongs_to("orders", kind, name), wanted, "{kind}/{name}");
        }
    }

    #[test]
    fn only_the_sidecar_keeps_the_output_of_its_probes() {
        for (container, reason, text, wanted) in [
            ("app", "Unhealthy", "Readiness probe failed: s3cr", "Readiness probe failed: <redacted>"),
            ("app", "FailedPostStartHook", "Exec hook ([s3cr]) failed", "Exec hook: <redacted>"),
            ("app", "Failed", "Error: ErrImagePull", "Error: ErrImagePull"),
            ("outrigger-sidecar", "Unhealthy", "Readiness probe failed: 503", "Readiness probe failed: 503"),
        ] {
            let object = json!({"fieldPath": format!("spec.containers{{{container}}}")});
            let event = json!({"metadata": {}, "involvedObject": object, "reason": reason, "message": text});
            assert_eq!(message(&serde_json::from_value(event).unwrap()), wanted);
        }
    }
}

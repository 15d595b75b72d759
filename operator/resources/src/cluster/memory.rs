//! The client limits that earlier operators derived from the spec's memory limit.
//!
//! The clusters that those operators created keep them, because a changed pod template restarts the pods. This formula must not change.

use outrigger_settings::flags::{MAX_CLIENT_CONNECTIONS, MAX_WATCH_STREAMS};
use outrigger_settings::memory::{ClientLimits, MIN_LIMIT_BYTES, data_bytes, needed_bytes};

use super::validate::Wanted;
use crate::crd::{RaftClusterSpec, quantity};

/// What nine members need more than three. It is always reserved, because scaling must not change the pod template.
const MORE_MEMBERS_BYTES: u64 = 6 * (48 << 20);

/// The variables that lower the client limits which `spec.clients` does not set.
///
/// They are not flags because an older sidecar, whose fixed limits need no extra memory, rejects unknown flags.
pub(super) fn pinned_client_limits(spec: &RaftClusterSpec, wanted: &Wanted) -> Vec<(&'static str, String)> {
    let resources = spec.sidecar.resources.as_ref();
    let limit =
        resources.and_then(|resources| quantity::bytes(resources.limits.as_ref()?.memory.as_deref()?));
    let lowest = data_bytes(wanted.quota_bytes, None).saturating_add(MIN_LIMIT_BYTES);
    let Some(limit) = limit.filter(|limit| *limit >= lowest) else { return Vec::new() };
    let clients = spec.clients.clone().unwrap_or_default();
    let given = |number: Option<i32>| u64::try_from(number?).ok();
    let [least, most] = [ClientLimits::COVERED, ClientLimits::DEFAULT].map(|other| ClientLimits {
        connections: given(clients.max_connections).unwrap_or(other.connections),
        watch_streams: given(clients.max_watch_streams).unwrap_or(other.watch_streams),
    });
    let spare = limit.saturating_sub(needed_bytes(wanted.quota_bytes, wanted.application_bytes));
    let room = spare.saturating_sub(MORE_MEMBERS_BYTES).saturating_sub(least.extra_bytes());
    let range = most.extra_bytes().saturating_sub(least.extra_bytes());
    // Each limit gets the same fraction of its range. One that the spec sets has no range.
    let lowered = |variable, least: u64, most: u64| {
        (room < range && least < most)
            .then(|| (variable, (least + (most - least) * room / range).to_string()))
    };
    let connections = lowered(MAX_CLIENT_CONNECTIONS.variable, least.connections, most.connections);
    let streams = lowered(MAX_WATCH_STREAMS.variable, least.watch_streams, most.watch_streams);
    connections.into_iter().chain(streams).collect()
}

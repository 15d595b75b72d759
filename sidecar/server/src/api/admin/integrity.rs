//! The part of `Admin.Status` about damage, repairs and the scrub.

use std::time::Duration;

use outrigger_proto::v1;

use crate::handle::inbox::NodeHandle;
use crate::handle::scrub::ScrubState;

pub(super) fn status(node: &NodeHandle) -> v1::IntegrityStatus {
    let ScrubState { request, report, is_stopped: _ } = node.scrub().state();
    let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    v1::IntegrityStatus {
        damaged_files: report.repairs.damaged_files,
        damage_events: report.repairs.damage_events,
        damage_episodes: report.episodes,
        value_repairs: report.repairs.values,
        file_repairs: report.repairs.files,
        lost_keys: node.summary().map_or(0, |summary| summary.lost_keys as u64),
        awaited_value_index: node.status().awaited_value.map(|index| index.0),
        last_scrub: report.last_pass.map(|pass| v1::CompletedScrub {
            ended_ms_ago: millis(node.scrub().now() - pass.ended),
            duration_ms: millis(pass.ended - pass.started),
            bytes: pass.bytes,
        }),
        failing_for_ms: report.failing_since.map(|since| millis(node.scrub().now() - since)),
        scrub_requested: request,
        scrub_served: report.served_request,
    }
}

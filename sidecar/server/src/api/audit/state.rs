//! Audits changes that need no request: promotions and replacements of members, and alarms for a lack of space.

use std::time::Duration;

use outrigger_core::status::NodeStatus;
use outrigger_proto::status_json::hex;
use serde_json::{Value, json};

use crate::api::alarms::{self, Alarm};
use crate::audit::{AuditLog, Text};
use crate::handle::process_state::ProcessHandle;

/// The status changes with every batch of writes, so it is sampled instead of watched.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);

/// Records the members and the shortages whenever they differ from the last sample. It runs for as long as the process does.
pub async fn record_changes(member: ProcessHandle, log: AuditLog) {
    let (mut last_members, mut last_shortages) = (Vec::new(), Vec::new());
    while log.is_on() {
        tokio::time::sleep(SAMPLE_INTERVAL).await;
        let Some(status) = member.node().map(|node| node.status()) else { continue };
        let (members, shortages) = (members(&status), alarms::shortages(&status));
        if members != last_members {
            log.record_own("Members", &json!({ "members": members }));
        }
        if shortages != last_shortages {
            let shown = |Alarm { member, cause }: &Alarm| json!({ "member_id": hex(member.0), "cause": cause.word() });
            log.record_own(
                "SpaceAlarms",
                &json!({ "alarms": shortages.iter().map(shown).collect::<Value>() }),
            );
        }
        (last_members, last_shortages) = (members, shortages);
    }
}

fn members(status: &NodeStatus) -> Vec<Value> {
    let members = status.members.iter();
    members.map(|member| json!({ "member_id": hex(member.route.id.0), "name": Text::new(&member.route.name), "voter": member.voter })).collect()
}

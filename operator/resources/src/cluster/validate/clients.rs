//! Turns `spec.clients` and `spec.audit` into the sidecar's flags.

use outrigger_settings::flags;

use super::{Invalid, duration};
use crate::crd::{ClientsSpec, RaftClusterSpec, quantity};

/// The flags of the fields that are set. An unreadable field is added to `wrong`.
pub(super) fn flags(spec: &RaftClusterSpec, wrong: &mut Vec<Invalid>) -> Vec<String> {
    let mut flags: Vec<String> = spec.clients.iter().flat_map(|clients| limits(clients, wrong)).collect();
    if let Some(audit) = &spec.audit {
        flags.push(flags::AUDIT_LOG.with("stdout"));
        flags.extend(audit.write_prefixes.iter().map(|prefix| flags::AUDIT_WRITE_PREFIX.with(prefix)));
    }
    flags
}

fn limits(clients: &ClientsSpec, wrong: &mut Vec<Invalid>) -> Vec<String> {
    let size = clients.max_request_size.as_ref().map(|text| {
        let invalid = || Invalid::Quantity { field: "spec.clients.maxRequestSize", found: text.clone() };
        quantity::bytes(text).map(|bytes| bytes.to_string()).ok_or_else(invalid)
    });
    let interval = clients.watch_progress_notify_interval.as_ref().map(|text| {
        let interval = duration("spec.clients.watchProgressNotifyInterval", text);
        interval.map(|interval| format!("{}ms", interval.as_millis()))
    });
    let number = |number: Option<i32>| number.map(|number| Ok(number.to_string()));
    let mut flags = Vec::new();
    for (flag, value) in [
        (flags::MAX_REQUEST_BYTES, size),
        (flags::MAX_TXN_OPS, number(clients.max_txn_ops)),
        (flags::WATCH_PROGRESS_NOTIFY_INTERVAL, interval),
        (flags::MAX_CLIENT_CONNECTIONS, number(clients.max_connections)),
        (flags::MAX_CONCURRENT_STREAMS, number(clients.max_concurrent_streams)),
        (flags::MAX_WATCH_STREAMS, number(clients.max_watch_streams)),
    ] {
        match value {
            Some(Ok(value)) => flags.push(flag.with(value)),
            Some(Err(invalid)) => wrong.push(invalid),
            None => {}
        }
    }
    flags
}

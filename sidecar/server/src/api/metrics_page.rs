//! The text of `/metrics`, which the client port and the HTTP port both serve.

use super::Identity;
use crate::handle::process_state::ProcessHandle;
use crate::metrics::{Facts, Metrics};

/// The content type of [`render`].
pub(super) const OPENMETRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
/// The content type of [`to_prometheus_text`].
pub(super) const PROMETHEUS_TEXT: &str = "text/plain; version=0.0.4; charset=utf-8";

/// The current metrics in the OpenMetrics format.
pub(super) fn render(metrics: &Metrics, member: &ProcessHandle, identity: &Identity) -> String {
    let node = member.node();
    let status = node.as_ref().map(|node| node.status());
    let published = node.as_ref().and_then(|node| node.summary());
    let app_log = node.as_ref().map(|node| node.app_log().borrow().clone());
    metrics.render(&Facts {
        name: &identity.name,
        version: &identity.version,
        active_ticks: u64::from(identity.election_ticks),
        standing: &member.standing(),
        quota_bytes: identity.quota_bytes,
        node: status.as_deref(),
        published,
        app_log: app_log.as_ref(),
    })
}

/// Converts OpenMetrics to Prometheus' older text format, which etcd serves.
///
/// The samples are the same. The older format has no type `info`, and its comments name a counter with its suffix.
pub(super) fn to_prometheus_text(openmetrics: &str) -> String {
    let mut text = String::with_capacity(openmetrics.len());
    let mut help = "";
    for line in openmetrics.lines() {
        let described = |prefix| line.strip_prefix(prefix).and_then(|rest: &str| rest.split_once(' '));
        if let Some((_, found)) = described("# HELP ") {
            help = found;
        } else if let Some((name, kind)) = described("# TYPE ") {
            let (suffix, kind) = match kind {
                _ if name == "process_cpu_seconds_total" => ("", "counter"),
                "counter" => ("_total", kind),
                "info" => ("_info", "gauge"),
                "unknown" => ("", "untyped"),
                _ => ("", kind),
            };
            text.push_str(&format!("# HELP {name}{suffix} {help}\n# TYPE {name}{suffix} {kind}\n"));
        } else if !line.starts_with('#') {
            text.extend([line, "\n"]);
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_older_format_names_a_counter_as_its_samples_do() {
        let openmetrics = "# HELP puts Puts so far.\n# TYPE puts counter\nputs_total{code=\"OK\"} 3\n\
                           # HELP size_bytes Size.\n# TYPE size_bytes gauge\n# UNIT size_bytes bytes\nsize_bytes 7\n# EOF\n";
        let expected = "# HELP puts_total Puts so far.\n# TYPE puts_total counter\nputs_total{code=\"OK\"} 3\n\
                        # HELP size_bytes Size.\n# TYPE size_bytes gauge\nsize_bytes 7\n";
        assert_eq!(to_prometheus_text(openmetrics), expected);
    }
}

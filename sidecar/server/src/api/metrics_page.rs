//! The text of `/metrics`, which the client port and the HTTP port both serve.

use std::path::Path;
use std::time::Duration;

use outrigger_settings::files::Report;
use outrigger_settings::singleton::{Directive, SOCKET};

use super::{Identity, wrapper};
use crate::handle::process_state::ProcessHandle;
use crate::metrics::{Facts, Metrics, render_wrapper};

/// The content type of [`render`].
pub(super) const OPENMETRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
/// The content type of [`to_prometheus_text`].
pub(super) const PROMETHEUS_TEXT: &str = "text/plain; version=0.0.4; charset=utf-8";
/// The longest that a frozen wrapper delays the member's own metrics.
const WRAPPER_TIMEOUT: Duration = Duration::from_millis(500);

/// The current metrics in the OpenMetrics format.
pub(super) async fn render(metrics: &Metrics, member: &ProcessHandle, identity: &Identity) -> String {
    let mut text = of_wrapper(Path::new(SOCKET)).await;
    // These come last, because they have the format's end mark.
    text.push_str(&of_member(metrics, member, identity));
    text
}

/// It is empty outside the pods of a singleton. Only those have the socket's directory.
async fn of_wrapper(socket: &Path) -> String {
    if !socket.parent().is_some_and(Path::is_dir) {
        return String::new();
    }
    let response = wrapper::exchange(socket, Directive::ReportFiles, WRAPPER_TIMEOUT).await;
    render_wrapper(response.ok().and_then(|json| serde_json::from_slice::<Report>(&json).ok()).as_ref())
}

fn of_member(metrics: &Metrics, member: &ProcessHandle, identity: &Identity) -> String {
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
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::UnixListener;

    use super::*;

    const DOWN: &str = "outrigger_singleton_wrapper_up 0\n";

    #[tokio::test]
    async fn a_scrape_asks_the_wrapper() {
        let folder = tempfile::tempdir().unwrap();
        let socket = folder.path().join("socket");
        let listener = UnixListener::bind(&socket).unwrap();
        let respond = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut request = Vec::new();
            stream.read_to_end(&mut request).await.unwrap();
            assert_eq!(serde_json::from_slice::<Directive>(&request).unwrap(), Directive::ReportFiles);
            stream.write_all(br#"{"metrics": {"cuts": 3}}"#).await.unwrap();
        };
        let (text, ()) = tokio::join!(of_wrapper(&socket), respond);
        assert!(text.contains("\noutrigger_singleton_files_cuts_total 3\n"), "{text}");
    }

    #[tokio::test(start_paused = true)]
    async fn an_absent_or_frozen_wrapper_is_down_and_another_pod_has_none() {
        let folder = tempfile::tempdir().unwrap();
        assert_eq!(of_wrapper(&folder.path().join("unmounted/socket")).await, "");
        let socket = folder.path().join("socket");
        assert!(of_wrapper(&socket).await.ends_with(DOWN));
        let _frozen = UnixListener::bind(&socket).unwrap();
        let began = tokio::time::Instant::now();
        assert!(of_wrapper(&socket).await.ends_with(DOWN));
        assert!(began.elapsed() < Duration::from_secs(1));
    }

    #[test]
    fn the_older_format_names_a_counter_as_its_samples_do() {
        let openmetrics = "# HELP puts Puts so far.\n# TYPE puts counter\nputs_total{code=\"OK\"} 3\n\
                           # HELP size_bytes Size.\n# TYPE size_bytes gauge\n# UNIT size_bytes bytes\nsize_bytes 7\n# EOF\n";
        let expected = "# HELP puts_total Puts so far.\n# TYPE puts_total counter\nputs_total{code=\"OK\"} 3\n\
                        # HELP size_bytes Size.\n# TYPE size_bytes gauge\nsize_bytes 7\n";
        assert_eq!(to_prometheus_text(openmetrics), expected);
    }
}

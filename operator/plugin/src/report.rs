//! `kubectl outrigger report`: collects what a bug report or a colleague needs into one zip file.
//!
//! It never requests a Secret, a ConfigMap or a key. A part that cannot be read is listed and does not fail the command.

mod archive;
mod events;
mod logs;
mod objects;
mod redact;
mod scrub;

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use futures::{StreamExt as _, stream};
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt as _;
use outrigger_resources::output;
use outrigger_text::{error_chain, printable};

use self::archive::Part;
use self::objects::{Objects, Origin};
use self::scrub::Scrubber;
use super::args::Report;
use super::ask;
use super::cluster_reader::ClusterReader;
use super::errors::PluginError;
use super::render::render;
use super::view::view;

/// How many commands run in pods at once.
const CONCURRENT_EXECS: usize = 4;
/// Longer than that of `kubectl outrigger status`, because an overloaded member is one that a report must cover.
const STATUS_DEADLINE: Duration = Duration::from_secs(20);

/// Writes the archive, and prints what it lacks.
pub(super) async fn report(reader: &ClusterReader<'_>, how: &Report) -> Result<(), PluginError> {
    let now = Timestamp::now();
    let name = format!("{}-report-{}", reader.name, now.strftime("%Y%m%dT%H%M%SZ"));
    let path = how.output.clone().unwrap_or_else(|| PathBuf::from(format!("{name}.zip")));
    let mut objects = Objects::read(reader, how.operator_namespace.as_deref()).await?;
    let members = objects.pods(Origin::Members);
    let (status, member_statuses, logs, events) = tokio::join!(
        status(reader),
        member_statuses(reader, &members),
        logs::read(reader, &objects, how),
        events::read(reader, &objects),
    );

    // Objects come first, because the values that are removed from them are then removed from all text.
    let mut scrubber = Scrubber::new().map_err(PluginError::Redaction)?;
    objects.redact(&mut scrubber);
    let mut parts = vec![status];
    parts.extend(member_statuses.into_iter().chain(logs));
    for part in &mut parts {
        if let Ok(text) = &mut part.content {
            *text = scrubber.text(text);
        }
    }
    parts.push(Part::new("events.txt", events.map(|events| events::table(events, &scrubber))));
    parts.extend(objects.into_parts());
    parts.sort_by(|left, right| left.path.cmp(&right.path));

    let omissions = omissions(&parts, how, &scrubber);
    let (namespace, version) = (reader.namespace, env!("CARGO_PKG_VERSION"));
    let title =
        format!("RaftCluster {namespace}/{} at {now:.0}, by kubectl outrigger {version}", reader.name);
    parts.insert(0, Part::new("README.txt", Ok(format!("{title}\n\n{omissions}"))));
    let written = archive::zip(&name, &parts, now).and_then(|zip| archive::create(&path, &zip));
    written.map_err(|source| PluginError::File { path: path.clone(), done: "written", source })?;
    let files = parts.iter().filter(|part| part.content.is_ok()).count();
    let summary = format!("Wrote {files} files to {}. Review them before you share it.", path.display());
    output::line(&mut io::stdout(), &format!("{omissions}\n{summary}")).ok();
    Ok(())
}

/// What `kubectl outrigger status` prints.
async fn status(reader: &ClusterReader<'_>) -> Part {
    let text = reader.look(true).await.map(|seen| render(&view(&seen, &Time(Timestamp::now()))));
    Part::new("status.txt", text.map_err(|error| error_chain(&error)))
}

/// Each member's own status, which does not depend on a leader or on the operator.
async fn member_statuses(reader: &ClusterReader<'_>, pods: &[Pod]) -> Vec<Part> {
    let api = &reader.pods();
    let statuses = stream::iter(pods).map(|pod| async move {
        let name = pod.name_any();
        let status =
            ask::status_within(api, &name, STATUS_DEADLINE).await.map_err(|error| error_chain(&error));
        let text = status
            .and_then(|status| serde_json::to_string_pretty(&status).map_err(|error| error.to_string()));
        Part::new(format!("members/{name}.json"), text)
    });
    statuses.buffer_unordered(CONCURRENT_EXECS).collect().await
}

/// Lists what the archive lacks, on purpose or because it could not be read.
fn omissions(parts: &[Part], how: &Report, scrubber: &Scrubber) -> String {
    let mut lines = vec![
        "Left out:".to_owned(),
        "  Secrets, ConfigMaps, and the cluster's keys and values".to_owned(),
        "  values of environment variables and annotations, and the application's commands and arguments"
            .to_owned(),
        "  the application's probe output and termination messages, and the keys that RaftUsers may access"
            .to_owned(),
        format!(
            "  all but the last {} lines of each log, and the operator's lines about other namespaces",
            how.tail
        ),
    ];
    lines.push(if how.application_logs {
        "The application's logs are included. Redaction cannot recognize every secret in them.".to_owned()
    } else {
        "  the application's logs (--application-logs adds them)".to_owned()
    });
    let mut failures =
        parts.iter().filter_map(|part| Some((&part.path, part.content.as_ref().err()?))).peekable();
    if failures.peek().is_some() {
        lines.push("\nCould not be collected:".to_owned());
    }
    lines.extend(failures.map(|(path, cause)| format!("  {path}: {}", printable(&scrubber.text(cause)))));
    lines.join("\n") + "\n"
}

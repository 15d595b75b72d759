//! `scrub`: makes a member verify its files, and reports what it found.

use outrigger_connect::follow::scrub::completion;
use outrigger_proto::integrity::{IntegrityJson, ScrubJson};
use outrigger_proto::v1;
use serde_json::json;

use super::connect::Endpoints;
use super::error::CliError;
use super::output::{Format, Output};

pub(super) async fn run(endpoints: &Endpoints, wait: bool, output: &mut Output) -> Result<(), CliError> {
    let before = endpoints.status().await?;
    let mut asked = endpoints.admin().await?;
    let response = asked.within.answer(asked.client.scrub(v1::ScrubRequest {})).await;
    let request = response.map_err(|status| asked.refused_read(&status))?.into_inner().request;
    if !wait {
        match output.format() {
            Format::Json => output.json(&json!({ "name": before.name, "started": true }))?,
            Format::Table => output
                .line(&format!("{}: scrub started; `outrigger status` shows the result", before.name))?,
        }
        return Ok(());
    }
    let after = completion(endpoints, &before, request).await?.into();
    print(&before, &after, output)?;
    let problems = after.problems();
    if problems.is_empty() { Ok(()) } else { Err(CliError::Unrepaired { name: before.name, problems }) }
}

fn print(before: &v1::StatusResponse, after: &IntegrityJson, output: &mut Output) -> Result<(), CliError> {
    let (name, before) = (&before.name, before.integrity.unwrap_or_default());
    let ScrubJson { bytes, duration_ms, ended_ms_ago: _ } = after.last_scrub.unwrap_or_default();
    let found = after.damage_events.saturating_sub(before.damage_events);
    let values = after.value_repairs.saturating_sub(before.value_repairs);
    let files = after.file_repairs.saturating_sub(before.file_repairs);
    let result = if found + values + files == 0 {
        "no new damage".to_owned()
    } else {
        format!("damaged files {found}, values repaired {values}, WAL and snapshot files replaced {files}")
    };
    match output.format() {
        Format::Json => output.json(&json!({
            "name": name,
            "bytes": bytes,
            "duration_ms": duration_ms,
            "damage_events": found,
            "value_repairs": values,
            "file_repairs": files,
            "damaged_files": after.damaged_files,
            "lost_keys": after.lost_keys,
        }))?,
        Format::Table => {
            output.line(&format!("{name}: verified {bytes} bytes in {duration_ms} ms; {result}"))?
        }
    }
    Ok(())
}

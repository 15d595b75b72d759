//! `lost`: the values that a member can neither read nor repair.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use outrigger_proto::v1::{LostValue, LostValuesRequest, LostValuesResponse};
use outrigger_text::{printable, table};
use serde_json::{Value, json};

use super::connect::Endpoints;
use super::error::CliError;
use super::output::{Format, Output};

pub(super) async fn run(endpoints: &Endpoints, confirm: bool, output: &mut Output) -> Result<(), CliError> {
    let mut asked = endpoints.admin().await?;
    let mut call = async |confirm, after_key| {
        let response =
            asked.within.answer(asked.client.lost_values(LostValuesRequest { confirm, after_key })).await;
        response.map(tonic::Response::into_inner).map_err(|status| asked.refused_read(&status))
    };
    let mut found = call(confirm, Bytes::new()).await?;
    while let Some(last) = found.lost.last() {
        let more = call(false, last.key.clone()).await?.lost;
        if more.is_empty() {
            break;
        }
        found.lost.extend(more);
    }
    print(&found, output)?;
    if !confirm || (found.waiting_index == 0 && found.unrepaired.is_empty()) {
        return Ok(());
    }
    Err(CliError::LossUndecided(if found.unreachable_members.is_empty() {
        "it needs a quorum, and a member that responds may still have a copy: check `outrigger status`, and run this again".to_owned()
    } else {
        let names = found.unreachable_members.join(", ");
        format!(
            "{names} may have applied entry {}: start each of these members, or replace its volume if its data is gone, and run this again",
            found.waiting_index
        )
    }))
}

fn print(found: &LostValuesResponse, output: &mut Output) -> Result<(), CliError> {
    let LostValuesResponse { lost, unrepaired, waiting_index, awaited, unreachable_members } = found;
    if output.format() == Format::Json {
        let waiting = (*waiting_index > 0).then(|| json!({ "index": waiting_index, "value": awaited.as_ref().map(to_json), "unreachableMembers": unreachable_members }));
        let list = |values: &[LostValue]| values.iter().map(to_json).collect::<Value>();
        return Ok(output
            .json(&json!({ "lost": list(lost), "unrepaired": list(unrepaired), "waiting": waiting }))?);
    }
    let row = |value: &LostValue, state: &str| {
        vec![key_text(value), value.revision.to_string(), value.length.to_string(), state.to_owned()]
    };
    let rows: Vec<_> = lost
        .iter()
        .map(|value| row(value, "lost"))
        .chain(unrepaired.iter().map(|value| row(value, "unrepaired")))
        .collect();
    let text = if rows.is_empty() {
        "no value is lost".to_owned()
    } else {
        table(&["KEY", "REVISION", "BYTES", "STATE"], &rows)
    };
    text.lines().try_for_each(|line| output.line(line))?;
    if *waiting_index > 0 {
        let value = awaited.as_ref().map_or_else(
            || "a damaged value".to_owned(),
            |value| format!("the value of {}", key_text(value)),
        );
        output.line(&format!("entry {waiting_index} and all later writes wait for {value}"))?;
    }
    if !unreachable_members.is_empty() {
        output.line(&format!("unreachable members that may have it: {}", unreachable_members.join(", ")))?;
    }
    Ok(())
}

pub(super) fn key_text(value: &LostValue) -> String {
    str::from_utf8(&value.key).map_or_else(|_| value.key.escape_ascii().to_string(), printable)
}

pub(super) fn to_json(value: &LostValue) -> Value {
    json!({ "key": key_text(value), "keyBase64": BASE64.encode(&value.key), "revision": value.revision, "bytes": value.length })
}

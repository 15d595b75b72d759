//! `lost`: the values that a member can neither read nor repair.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use outrigger_proto::v1::lost_values_response::Remedy;
use outrigger_proto::v1::{LostValue, LostValuesRequest, LostValuesResponse};
use outrigger_text::{printable, table};
use serde_json::{Value, json};

use super::connect::Endpoints;
use super::error::CliError;
use super::output::{Format, Output};

const CONFIRM: &str = "start the missing members, or run `outrigger lost confirm` if their data is gone";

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
    if !confirm {
        let advice = advice(&found).filter(|_| output.format() == Format::Table);
        return Ok(advice.iter().flat_map(|advice| advice.lines()).try_for_each(|line| output.line(line))?);
    }
    if found.waiting_index == 0 && found.unrepaired.is_empty() {
        return Ok(());
    }
    Err(if found.remedy() == Remedy::Restore {
        CliError::LossRefused(how_to_restore(&found))
    } else {
        CliError::LossUndecided(
            "it needs a quorum, and a member that responds may still have a copy: check `outrigger status`, and run this again".to_owned(),
        )
    })
}

fn advice(found: &LostValuesResponse) -> Option<String> {
    match found.remedy() {
        Remedy::Restore => Some(how_to_restore(found)),
        Remedy::Confirm => (!found.unreachable_members.is_empty()).then(|| CONFIRM.to_owned()),
        Remedy::Unspecified => {
            (found.waiting_index == 0 && !found.unrepaired.is_empty()).then(|| CONFIRM.to_owned())
        }
        Remedy::Wait => None,
    }
}

fn how_to_restore(found: &LostValuesResponse) -> String {
    let (index, value) = (found.waiting_index, awaited_text(found));
    let first = match found.unreachable_members.join(", ").as_str() {
        "" => "Keep the volumes".to_owned(),
        names => {
            format!("Start {names}, which may have a copy. If that data is gone, keep the other volumes")
        }
    };
    format!(
        "entry {index} compares {value} with < or >, and may have been acknowledged. Deciding it without the value could undo later writes.\n\
         {first}, and replace the cluster in one of these ways (docs/operating/troubleshooting.md#a-transaction-cannot-be-decided):\n\
         - from the archive or a backup: `kubectl outrigger recover NAME --to-end`, or `--from-backup BACKUP`\n\
         - from a stopped member's volume: restore the file of `kubectl outrigger export NAME MEMBER -o FILE --skip-damaged` \
         (`outrigger snapshot export DIR FILE --skip-damaged`), which shows the comparison and asks for its result"
    )
}

fn awaited_text(found: &LostValuesResponse) -> String {
    found
        .awaited
        .as_ref()
        .map_or_else(|| "a damaged value".to_owned(), |value| format!("the value of {}", key_text(value)))
}

fn print(found: &LostValuesResponse, output: &mut Output) -> Result<(), CliError> {
    let LostValuesResponse { lost, unrepaired, waiting_index, awaited, unreachable_members, .. } = found;
    if output.format() == Format::Json {
        let remedy = match found.remedy() {
            Remedy::Unspecified => None,
            Remedy::Wait => Some("wait"),
            Remedy::Confirm => Some("confirm"),
            Remedy::Restore => Some("restore"),
        };
        let waiting = (*waiting_index > 0).then(|| json!({ "index": waiting_index, "value": awaited.as_ref().map(to_json), "unreachableMembers": unreachable_members, "remedy": remedy }));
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
        let value = awaited_text(found);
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

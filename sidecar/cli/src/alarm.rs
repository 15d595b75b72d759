//! `alarm list`, `alarm disarm`.

use outrigger_proto::etcdserverpb as pb;
use outrigger_proto::status_json::hex;
use pb::alarm_request::AlarmAction;
use serde_json::{Value, json};

use super::args::AlarmVerb;
use super::connect::Endpoints;
use super::error::CliError;
use super::kv::header_json;
use crate::output::{Format, Output, note};

pub(super) async fn run(endpoints: &Endpoints, verb: AlarmVerb, output: &mut Output) -> Result<(), CliError> {
    let standing = ask(endpoints, &request(AlarmAction::Get, pb::AlarmMember::default())).await?;
    match verb {
        AlarmVerb::List => show(standing.header.as_ref(), &standing.alarms, output),
        AlarmVerb::Disarm => disarm(endpoints, standing, output).await,
    }
}

/// Clears what clients raised, and says what stands all the same.
async fn disarm(
    endpoints: &Endpoints,
    standing: pb::AlarmResponse,
    output: &mut Output,
) -> Result<(), CliError> {
    let mut cleared = Vec::new();
    for alarm in standing.alarms {
        cleared.extend(ask(endpoints, &request(AlarmAction::Deactivate, alarm)).await?.alarms);
    }
    let left = ask(endpoints, &request(AlarmAction::Get, pb::AlarmMember::default())).await?;
    show(left.header.as_ref(), &cleared, output)?;
    for alarm in &left.alarms {
        note(&format!(
            "{} stays active until there is space again: `outrigger status` of that member says what is full",
            in_words(alarm)
        ));
    }
    Ok(())
}

const fn request(action: AlarmAction, about: pb::AlarmMember) -> pb::AlarmRequest {
    pb::AlarmRequest { action: action as i32, member_id: about.member_id, alarm: about.alarm }
}

async fn ask(endpoints: &Endpoints, request: &pb::AlarmRequest) -> Result<pb::AlarmResponse, CliError> {
    let mut asked = endpoints.maintenance().await?;
    let answer = asked.within.answer(asked.client.alarm(*request)).await;
    Ok(answer.map_err(|status| asked.refused(&status))?.into_inner())
}

fn in_words(alarm: &pb::AlarmMember) -> String {
    format!("{} of member {}", alarm.alarm().as_str_name(), hex(alarm.member_id))
}

fn show(
    header: Option<&pb::ResponseHeader>,
    alarms: &[pb::AlarmMember],
    output: &mut Output,
) -> Result<(), CliError> {
    let shown = |alarm: &pb::AlarmMember| -> Value {
        json!({ "alarm": alarm.alarm().as_str_name(), "member_id": hex(alarm.member_id) })
    };
    match output.format() {
        Format::Json => output.json(&json!({
            "header": header_json(header),
            "alarms": alarms.iter().map(shown).collect::<Vec<_>>(),
        }))?,
        Format::Table => alarms.iter().try_for_each(|alarm| output.line(&in_words(alarm)))?,
    }
    Ok(())
}

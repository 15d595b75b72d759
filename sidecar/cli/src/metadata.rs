//! `metadata list`, `get`, `put`, `delete`.

use outrigger_proto::v1;
use serde_json::{Value, json};

use super::connect::Endpoints;
use super::error::CliError;
use super::kv;
use crate::output::{Format, Output};

pub(super) async fn list(endpoints: &Endpoints, output: &mut Output) -> Result<(), CliError> {
    let mut asked = endpoints.admin().await?;
    let answer = asked.within.answer(asked.client.list_metadata(v1::ListMetadataRequest {})).await;
    let keys = answer.map_err(|status| asked.refused_read(&status))?.into_inner().keys;
    match output.format() {
        Format::Json => output.json(&json!({ "keys": keys }))?,
        Format::Table => keys.iter().try_for_each(|key| output.line(key))?,
    }
    Ok(())
}

/// Prints the value. Metadata is always JSON: `-o table` prints it as stored, `-o json` indents it.
pub(super) async fn get(endpoints: &Endpoints, key: String, output: &mut Output) -> Result<(), CliError> {
    let mut asked = endpoints.admin().await?;
    let answer = asked.within.answer(asked.client.get_metadata(v1::GetMetadataRequest { key })).await;
    let value = answer.map_err(|status| asked.refused_read(&status))?.into_inner().value;
    match (output.format(), serde_json::from_slice::<Value>(&value)) {
        (Format::Json, Ok(value)) => output.json(&value)?,
        (Format::Table, _) | (Format::Json, Err(_)) => output.bytes([&value])?,
    }
    Ok(())
}

pub(super) async fn put(
    endpoints: &Endpoints,
    (key, value): (String, Option<String>),
    output: &mut Output,
) -> Result<(), CliError> {
    let value = kv::value_or_input(value)?;
    set(endpoints, v1::SetMetadataRequest { key, value: Some(value.into()) }, output).await
}

pub(super) async fn delete(endpoints: &Endpoints, key: String, output: &mut Output) -> Result<(), CliError> {
    set(endpoints, v1::SetMetadataRequest { key, value: None }, output).await
}

async fn set(
    endpoints: &Endpoints,
    request: v1::SetMetadataRequest,
    output: &mut Output,
) -> Result<(), CliError> {
    let mut asked = endpoints.admin().await?;
    let key = request.key.clone();
    asked.within.answer(asked.client.set_metadata(request)).await.map_err(|status| asked.refused(&status))?;
    match output.format() {
        Format::Json => output.json(&json!({ "key": key, "applied": true }))?,
        Format::Table => output.line("OK")?,
    }
    Ok(())
}

//! `app version` and `app raise-version`.

use std::time::Duration;

use outrigger_proto::status_json::NextVersionJson;
use outrigger_proto::v1;
use serde_json::json;

use super::connect::Endpoints;
use super::error::CliError;
use crate::output::{Format, Output};

/// The leader first waits a few seconds for replicas that have just started.
const TIMEOUT: Duration = Duration::from_secs(20);

pub(super) async fn run(
    endpoints: &Endpoints,
    request: v1::ApplicationVersionRequest,
    output: &mut Output,
) -> Result<(), CliError> {
    let mut asked = endpoints.with_timeout(TIMEOUT).admin().await?;
    let response = asked.within.answer(asked.client.application_version(request)).await;
    let refused = |status| {
        if request.raise_to.is_some() { asked.refused(&status) } else { asked.refused_read(&status) }
    };
    let v1::ApplicationVersionResponse { version, oldest_needed, next_version } =
        response.map_err(refused)?.into_inner();
    let next = next_version.map(NextVersionJson::from);
    if output.format() == Format::Json {
        return Ok(output
            .json(&json!({ "version": version, "oldest_needed": oldest_needed, "next_version": next }))?);
    }
    output.line(&format!("version:       {version}"))?;
    output.line(&format!("oldest needed: {oldest_needed}"))?;
    Ok(next.iter().try_for_each(|next| output.line(&format!("next version:  {}", describe(next))))?)
}

pub(super) fn describe(NextVersionJson { version, message, in_ms }: &NextVersionJson) -> String {
    let time = in_ms.map(|ms| format!(" in {} s", ms.div_ceil(1000))).unwrap_or_default();
    format!("{version}{time} ({message})")
}

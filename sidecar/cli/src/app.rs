//! Dispatches `outrigger app`, and implements `show`, `skip` and `save`.

use std::fs::OpenOptions;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::time::{Duration, Instant};

use bytes::Bytes;
use outrigger_connect::follow::skip::{self, Attempt};
use outrigger_proto::{Message as _, v1};
use outrigger_server::runtime::app_replay;
use outrigger_text::PathError;
use serde_json::{Map, Value, json};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::args::app::AppVerb;
use super::connect::Endpoints;
use super::error::CliError;
use super::{app_version, metadata};
use crate::output::{Format, Output, insert_bytes, note};

/// How much of a command the table shows.
const PREVIEW_BYTES: usize = 2048;
/// How many copies of a command are listed by number.
const LISTED_COPIES: usize = 10;

pub(super) async fn run(endpoints: &Endpoints, verb: AppVerb, output: &mut Output) -> Result<(), CliError> {
    match verb {
        AppVerb::Show { number, file } => show(endpoints, number.unwrap_or(0), file.as_deref(), output).await,
        AppVerb::Skip { number, keep_hold: true, .. } => {
            print_skip(number, skip::attempt(endpoints, number, true).await?, output)
        }
        AppVerb::Skip { number, wait, keep_hold: false } => {
            print_skip(number, skip::until_skipped(endpoints, number, wait, note).await?, output)
        }
        AppVerb::Save { wait } => save(endpoints, wait, output).await,
        AppVerb::Version => {
            app_version::run(endpoints, v1::ApplicationVersionRequest::default(), output).await
        }
        AppVerb::RaiseVersion { to, force } => {
            let request = v1::ApplicationVersionRequest { raise_to: Some(to), force, forwarded: false };
            app_version::run(endpoints, request, output).await
        }
        AppVerb::ClearDivergence => {
            metadata::delete(endpoints, app_replay::METADATA_KEY.to_owned(), output).await
        }
    }
}

async fn show(
    endpoints: &Endpoints,
    number: u64,
    file: Option<&Path>,
    output: &mut Output,
) -> Result<(), CliError> {
    let mut asked = endpoints.admin().await?;
    let response = asked.within.answer(asked.client.show_command(v1::ShowCommandRequest { number })).await;
    let shown = response.map_err(|status| asked.refused_read(&status))?.into_inner();
    let envelope = envelope(&shown.command);
    let data = envelope.as_ref().map_or(&shown.command, |envelope| &envelope.data);
    if let Some(path) = file {
        let created = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path);
        let written = created.and_then(|mut file| file.write_all(data));
        written.map_err(PathError::of(path, "written"))?;
    }
    if output.format() == Format::Json {
        let mut fields = Map::from_iter([
            ("number".to_owned(), json!(shown.number)),
            ("time_millis".to_owned(), json!(shown.time_millis)),
            ("skipped".to_owned(), json!(shown.skipped)),
            ("copies".to_owned(), json!(shown.copies)),
        ]);
        if let Some(envelope) = &envelope {
            insert_bytes(&mut fields, "session", &envelope.session);
            fields.insert("sequence".to_owned(), json!(envelope.sequence));
        }
        insert_bytes(&mut fields, "data", data);
        fields.extend(shown.raises_to.map(|version| ("raises_to".to_owned(), json!(version))));
        return Ok(output.json(&Value::Object(fields))?);
    }
    if let Some(version) = shown.raises_to {
        return Ok(output.line(&format!("command:  {} (the rise to version {version})", shown.number))?);
    }
    output.line(&format!("command:  {}{}", shown.number, if shown.skipped { " (skipped)" } else { "" }))?;
    let time = OffsetDateTime::from_unix_timestamp_nanos(i128::from(shown.time_millis) * 1_000_000).ok();
    if let Some(time) = time.filter(|_| shown.time_millis > 0).and_then(|time| time.format(&Rfc3339).ok()) {
        output.line(&format!("proposed: {time}"))?;
    }
    if let Some(envelope) = &envelope {
        output.line(&format!("session:  {}, sequence {}", preview(&envelope.session), envelope.sequence))?;
    }
    if !shown.copies.is_empty() {
        output.line(&format!("copies:   {}", listed(&shown.copies)))?;
    }
    output.line(&format!("size:     {} bytes", data.len()))?;
    Ok(output.line(&format!("data:     {}", preview(data)))?)
}

/// The client libraries' envelope, if the command is one. Other bytes may decode too, but do not encode to the same bytes again.
fn envelope(command: &Bytes) -> Option<v1::SessionCommand> {
    let envelope = v1::SessionCommand::decode(command.clone()).ok()?;
    let is_valid = (1..=256).contains(&envelope.session.len()) && envelope.sequence > 0;
    (is_valid && envelope.encode_to_vec() == *command).then_some(envelope)
}

/// The start of some bytes: as text if all are UTF-8, otherwise with escapes.
fn preview(bytes: &[u8]) -> String {
    let start = bytes.get(..PREVIEW_BYTES).unwrap_or(bytes);
    let text = match std::str::from_utf8(bytes) {
        Ok(_) => String::from_utf8_lossy(start).into_owned(),
        Err(_) => start.escape_ascii().to_string(),
    };
    if start.len() < bytes.len() { format!("{text}... (--file writes all of it)") } else { text }
}

fn listed(numbers: &[u64]) -> String {
    let first = numbers.iter().take(LISTED_COPIES).map(u64::to_string).collect::<Vec<_>>().join(", ");
    match numbers.len().saturating_sub(LISTED_COPIES) {
        0 => first,
        more => format!("{first} and {more} more"),
    }
}

fn print_skip(
    number: u64,
    Attempt { response, obstacle }: Attempt,
    output: &mut Output,
) -> Result<(), CliError> {
    let message = match (response.skipped, response.copies.as_slice()) {
        (true, []) => format!("command {number} is skipped"),
        (true, copies) => format!("command {number} is skipped, and so are its copies: {}", listed(copies)),
        (false, _) => obstacle,
    };
    match output.format() {
        Format::Json => output.json(
            &json!({ "number": number, "skipped": response.skipped, "copies": response.copies, "message": message }),
        )?,
        Format::Table => output.line(&message)?,
    }
    Ok(())
}

async fn save(endpoints: &Endpoints, wait: Duration, output: &mut Output) -> Result<(), CliError> {
    let mut asked = endpoints.with_timeout(wait).admin().await?;
    let started = Instant::now();
    let response = asked.within.answer(asked.client.save_application(v1::SaveApplicationRequest {})).await;
    let failed = |status| {
        if started.elapsed() >= wait { CliError::SaveTimedOut(wait) } else { asked.refused(&status).into() }
    };
    let v1::SaveApplicationResponse { number, bytes, stored } = response.map_err(failed)?.into_inner();
    match output.format() {
        Format::Json => output.json(&json!({ "number": number, "bytes": bytes, "stored": stored }))?,
        Format::Table if stored => output.line(&format!("saved {bytes} bytes at command {number}"))?,
        Format::Table => output.line(&format!(
            "save returned {bytes} bytes at command {number}; they were not stored, because no command is unsaved"
        ))?,
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_real_envelope_is_unwrapped() {
        let wrapped =
            v1::SessionCommand { session: "k".into(), sequence: 1, data: "add".into(), ..Default::default() };
        assert_eq!(envelope(&wrapped.encode_to_vec().into()), Some(wrapped.clone()));
        let with_unknown_field = [wrapped.encode_to_vec(), vec![0x78, 1]].concat();
        for other in [b"add 1".to_vec(), b"\x1a\x01x".to_vec(), with_unknown_field] {
            assert_eq!(envelope(&other.into()), None);
        }
    }

    #[test]
    fn a_preview_is_bounded_and_escapes_binary_data() {
        assert_eq!((preview("é".as_bytes()), preview(b"a\xff")), ("é".to_owned(), "a\\xff".to_owned()));
        assert_eq!(
            preview(&[b'x'; 5000]),
            format!("{}... (--file writes all of it)", "x".repeat(PREVIEW_BYTES))
        );
    }
}

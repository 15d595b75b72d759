//! Skips a command of the application, which every member must confirm.

use std::time::{Duration, Instant};

use outrigger_proto::v1;

use super::error::FollowError;
use crate::endpoints::Endpoints;
use crate::error::ConnectError;

/// An attempt to skip commits two entries, and waits for every member in between.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(20);
/// Each attempt renews the hold on the command, which the leader releases after 30 s.
const ATTEMPT_PAUSE: Duration = Duration::from_secs(1);

/// The outcome of one attempt.
#[derive(Debug)]
pub struct Attempt {
    /// The member's response, or the default if there was none.
    pub response: v1::SkipCommandResponse,
    /// If the command is not skipped yet: why not, for people.
    pub obstacle: String,
}

/// Attempts the skip until it succeeds, or until `wait` has passed.
pub async fn until_skipped(
    endpoints: &Endpoints,
    number: u64,
    wait: Duration,
    note: fn(&str),
) -> Result<Attempt, FollowError> {
    let (started, mut last_note) = (Instant::now(), String::new());
    // A wrong endpoint fails at once, and is not retried until the deadline.
    endpoints.admin().await?;
    loop {
        let last = attempt(endpoints, number, started.elapsed() < wait).await?;
        if last.response.skipped {
            return Ok(last);
        }
        if last.obstacle != last_note {
            note(&last.obstacle);
            last_note = last.obstacle;
        }
        tokio::time::sleep(ATTEMPT_PAUSE).await;
    }
}

/// Succeeds if the command is skipped, or if `keep_hold` is set and another attempt may skip it.
pub async fn attempt(endpoints: &Endpoints, number: u64, keep_hold: bool) -> Result<Attempt, FollowError> {
    match request_skip(endpoints, number, keep_hold).await {
        Ok(response) => {
            let obstacle = format!("waiting for {}", reasons(&response).join("; "));
            Ok(Attempt { response, obstacle })
        }
        Err(error) if keep_hold && error.is_connect(ConnectError::is_temporary) => Ok(Attempt {
            response: v1::SkipCommandResponse::default(),
            obstacle: format!("retrying: {error}"),
        }),
        Err(error) => Err(error),
    }
}

async fn request_skip(
    endpoints: &Endpoints,
    number: u64,
    keep_hold: bool,
) -> Result<v1::SkipCommandResponse, FollowError> {
    let mut asked = endpoints.with_timeout(ATTEMPT_TIMEOUT).admin().await?;
    let request = v1::SkipCommandRequest { number, keep_hold };
    let response = asked.within.answer(asked.client.skip_command(request)).await;
    let response = response.map_err(|status| asked.refused(&status))?.into_inner();
    let is_applied = response.unconfirmed.iter().any(|member| member.applied);
    if response.skipped || (keep_hold && !is_applied) {
        return Ok(response);
    }
    let remedy =
        if is_applied { "deploy a version that can apply it instead" } else { "every member must confirm" };
    Err(FollowError::NotSkipped { number, remedy, reasons: reasons(&response) })
}

fn reasons(response: &v1::SkipCommandResponse) -> Vec<String> {
    response.unconfirmed.iter().map(|member| format!("{}: {}", member.name, member.reason)).collect()
}

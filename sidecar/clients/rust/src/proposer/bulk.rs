//! Proposes commands in their order, with consecutive numbers of one session, or consecutive positions under one key.

use std::sync::Mutex;
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;

use super::{Deadline, Outcome, Proposer, Sent, Session, check_key, check_length, decode, start_over};
use crate::callback;
use crate::error::{BulkError, Error};
use crate::link::{Link, Route};
use crate::sessions::bulk_digest;
use crate::wire::{ProposeRequest, ProposeResponse, SessionCommand};

/// The most that a member takes from one request.
const REQUEST_COMMANDS: usize = 32;
const REQUEST_BYTES: usize = 64 << 10;
/// The most that a session adds to a command.
const FRAMING_BYTES: usize = 48;

/// One call's commands, and the results of those that are applied.
struct Bulk<'a> {
    commands: Vec<&'a [u8]>,
    key: Option<&'a [u8]>,
    digest: u64,
    results: Vec<Option<Bytes>>,
    deadline: Deadline,
}

impl Proposer {
    pub(crate) async fn propose_many(
        &self,
        key: Option<&[u8]>,
        commands: Vec<&[u8]>,
        timeout: Duration,
        link: Option<&Mutex<Link>>,
    ) -> Result<Vec<Bytes>, BulkError> {
        let digest = if key.is_some() { bulk_digest(&commands) } else { 0 };
        let mut bulk =
            Bulk { commands, key, digest, results: Vec::new(), deadline: Deadline::after(timeout) };
        let ended = self.apply_all(&mut bulk, link).await;
        let results =
            ended.and_then(|()| bulk.results.iter().cloned().collect::<Option<_>>().ok_or(Error::ResultLost));
        results.map_err(|cause| BulkError { results: bulk.results, cause })
    }

    async fn apply_all(&self, bulk: &mut Bulk<'_>, link: Option<&Mutex<Link>>) -> Result<(), Error> {
        callback::forbid_reentry(&self.member)?;
        check_key(bulk.key)?;
        let Some(largest) = bulk.commands.iter().map(|command| command.len()).max() else { return Ok(()) };
        check_length(largest + FRAMING_BYTES + bulk.key.map_or(0, <[u8]>::len))?;
        let _slot = self.slot(largest.max(REQUEST_BYTES), false, bulk.deadline.apply_by).await?;
        let mut is_first = true;
        loop {
            let (route, begun) = self.route(link, bulk.deadline.end).await?;
            let mut session = self.session(bulk.key, is_first);
            let needs_count = session.sequence == 1 && route == Route::Other;
            let Some(expired) = self.apply_in(&mut session, begun, bulk).await? else { return Ok(()) };
            session.idle = None;
            start_over(&expired, needs_count, std::mem::take(&mut is_first), bulk.deadline).await?;
        }
    }

    /// Applies the remaining commands, or returns the response with which the session has expired.
    async fn apply_in(
        &self,
        session: &mut Session<'_>,
        begun: u64,
        bulk: &mut Bulk<'_>,
    ) -> Result<Option<ProposeResponse>, Error> {
        // A failed attempt may have applied the numbers up to `in_doubt`, even if its retry took fewer.
        let (mut next, mut in_doubt) = (session.sequence, 0);
        loop {
            let mut commands = bulk.next_commands().zip(0..).map(|(data, offset)| {
                let plain =
                    SessionCommand { data: Bytes::copy_from_slice(data), begun, ..SessionCommand::default() };
                let name = session.name.clone();
                let command = if bulk.key.is_some() {
                    let bulk_position = bulk.results.len() as u64 + offset + 1;
                    SessionCommand {
                        digest: bulk.digest,
                        bulk_key: name,
                        bulk_position,
                        is_bulk: true,
                        ..plain
                    }
                } else {
                    SessionCommand { session: name, sequence: next + offset, ..plain }
                };
                command.encode_to_vec().into()
            });
            let Some(command) = commands.next() else { return Ok(None) };
            if next > in_doubt && bulk.deadline.timeout_ms() == 1 {
                return Err(Error::Timeout(
                    "the time was over before the remaining commands were proposed".to_owned(),
                ));
            }
            let request =
                ProposeRequest { command, following: commands.collect(), ..ProposeRequest::default() };
            session.sequence = next + request.following.len() as u64;
            let Sent { response, is_in_doubt } = self.send(request, bulk.deadline, next <= in_doubt).await?;
            if response.key_reused {
                return Err(Error::key_reused());
            }
            if is_in_doubt {
                in_doubt = session.sequence;
            }
            for each in std::iter::once(&response).chain(&response.following) {
                match decode(each, next <= in_doubt) {
                    Ok(result) if result.status() == Outcome::Expired => return Ok(Some(response)),
                    Ok(result) => {
                        bulk.results.push((result.status() == Outcome::Applied).then_some(result.data))
                    }
                    Err(Error::ResultLost) => bulk.results.push(None),
                    Err(error) => return Err(error),
                }
                next += 1;
            }
        }
    }
}

impl Bulk<'_> {
    fn next_commands(&self) -> impl Iterator<Item = &[u8]> {
        let rest = self.commands.get(self.results.len()..).unwrap_or_default();
        let totals = rest.iter().take(REQUEST_COMMANDS).scan(0, |total, command| {
            *total += command.len();
            Some(*total)
        });
        rest.iter().copied().take(totals.filter(|total| *total <= REQUEST_BYTES).count().max(1))
    }
}

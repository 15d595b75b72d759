//! The commands of a bulk call with an idempotency key (ADR 28).
//!
//! The log counts how many commands of the call it has, and accepts only the next one. A repeated call gets the results of the counted ones from the
//! member, without the log. Replicas know nothing of this: each command reaches them in a new session.

use bytes::Bytes;
use outrigger_core::app_log::{self, KeyUse, MAX_KEY_BYTES};
use outrigger_proto::{Message as _, v1};
use tonic::Status;

use super::keys::{ALWAYS_NEW, Keys, Prepared, first_use_is_pending};

/// What becomes of a request.
#[derive(Debug)]
pub(super) enum Decision {
    /// Its first commands are in the log already, or its key belongs to other commands.
    Respond(v1::ProposeResponse),
    /// Propose its commands through [`prepare`].
    Propose { fresh_below: u64 },
    /// The call's session count is too old. Proposed as they are, its commands expire, and the library starts over with a newer count.
    Expire,
}

/// Decides on a request of `offered` commands that starts with this one.
pub(super) fn decide(
    keys: &Keys,
    table: &app_log::Keys,
    first: &v1::SessionCommand,
    offered: usize,
) -> Result<Decision, Status> {
    let position = first.bulk_position;
    if position == 0 || !(1..=MAX_KEY_BYTES).contains(&first.bulk_key.len()) {
        return Err(Status::invalid_argument("a bulk key has 1 to 256 bytes, and positions start at 1"));
    }
    let answered = keys.position().ok_or_else(|| {
        Status::unavailable(
            "this pod's replica is not connected, or its library is too old for a bulk call with a key",
        )
    })?;
    let known = table.get(&first.bulk_key);
    if known.is_some_and(|key| key.count == 0 || key.digest != first.digest) {
        return Ok(Decision::Respond(v1::ProposeResponse { key_reused: true, ..Default::default() }));
    }
    if known.is_some_and(|key| key.is_skipped) {
        return Err(Status::invalid_argument(
            "an administrator skipped a command of the bulk call with this key: propose the remaining commands with a new key",
        ));
    }
    if position - 1 > known.map_or(0, |key| key.count) {
        return Err(Status::invalid_argument(format!(
            "the commands before number {position} of this bulk call are unknown: its key has expired, or a backup was restored during the call"
        )));
    }
    match known {
        None => Ok(keys
            .fresh_below(table, first.begun)
            .map_or(Decision::Expire, |fresh_below| Decision::Propose { fresh_below })),
        Some(key) if position > key.count => Ok(Decision::Propose { fresh_below: 0 }),
        // Until the replica has applied them, an administrator may still skip one. Another voter may be about to supply their results.
        Some(key) if answered < key.last || keys.gap.is_asking() => Err(first_use_is_pending()),
        Some(key) => {
            let response = |position| v1::ProposeResponse {
                number: key.last,
                result: keys.result(table, key.first, position).encode_to_vec().into(),
                ..Default::default()
            };
            let following = (position + 1..=key.count).take(offered - 1).map(response).collect();
            Ok(Decision::Respond(v1::ProposeResponse { following, ..response(position) }))
        }
    }
}

/// Makes a command one that every replica applies. A shared session would not do: if its first command were skipped, the others would expire.
pub(super) fn prepare(command: v1::SessionCommand, fresh_below: u64) -> Prepared {
    let key = KeyUse {
        name: command.bulk_key.clone(),
        digest: command.digest,
        position: command.bulk_position,
        fresh_below,
    };
    let session = Bytes::copy_from_slice(&rand::random::<u128>().to_le_bytes());
    let command = v1::SessionCommand { session, sequence: 1, begun: ALWAYS_NEW, digest: 0, ..command };
    Prepared { command: command.encode_to_vec().into(), key: Some(Box::new(key)), retry: None }
}

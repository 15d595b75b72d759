//! Decides how a command with an idempotency key is proposed, and completes the response to a retry (ADR 28).
//!
//! The replicas' session table also holds keys, but proposals without a key evict them. Its rules cannot change, because released libraries follow
//! them. So the member steers it through `begun`: with 0, a replica returns a cached result or lets the command expire, and with [`ALWAYS_NEW`] it
//! applies a command that the log has found to be new.
//!
//! The member also remembers the keys and results that its own replica has applied. Below feature level 4 that is all there is. From then on, each
//! save copies them into the replicated table.

use std::collections::{BTreeMap, HashMap, VecDeque};

use bytes::Bytes;
use outrigger_core::app_log::{self, KeyRecords, KeyResult, KeyResults, KeyUse, MAX_KEY_BYTES, UsedKey};
use outrigger_core::types::ClusterId;
use outrigger_proto::v1::session_result::Status;
use outrigger_proto::{Message as _, v1};

use super::key_gap::KeyGap;

/// The size of the session table.
const MAX_KEYS: usize = 16_384;
/// A `begun` that no session count reaches.
pub(super) const ALWAYS_NEW: u64 = 1 << 62;
/// `is_key: true` as the last field. Other commands need not be decoded.
const KEY_MARK: [u8; 2] = [6 << 3, 1];
/// The same for `is_bulk`.
const BULK_MARK: [u8; 2] = [9 << 3, 1];

/// The first use of a key.
#[derive(Clone, Copy, Debug)]
struct First {
    number: u64,
    digest: u64,
}

/// A command with a key that the replica has not answered yet.
#[derive(Debug)]
enum Sent {
    Single(v1::SessionCommand),
    Bulk { first: u64, position: u64 },
}

/// How far the replica is.
#[derive(Clone, Copy, Debug)]
struct Count {
    answered: u64,
    /// `None` until the replica has reported a session count. Its commands may be any bytes then.
    sessions_begun: Option<u64>,
}

/// The newest keys that this member's replica has applied.
#[derive(Debug, Default)]
pub(super) struct Keys {
    cluster: Option<ClusterId>,
    /// By command number.
    sent: VecDeque<(u64, Sent)>,
    /// `None` without a replica.
    count: Option<Count>,
    pub(super) gap: KeyGap,
    known: HashMap<Bytes, First>,
    /// By command number.
    order: BTreeMap<u64, Bytes>,
    results: KeyResults,
}

/// A proposal whose key has been applied.
#[derive(Debug)]
pub(super) struct Retry {
    number: u64,
    is_reused: bool,
}

/// What is proposed for a command.
#[derive(Debug)]
pub(super) struct Prepared {
    pub(super) command: Bytes,
    /// Set if the log must accept the key as new.
    pub(super) key: Option<Box<KeyUse>>,
    pub(super) retry: Option<Box<Retry>>,
}

impl Prepared {
    pub(super) const fn unchanged(command: Bytes) -> Self {
        Self { command, key: None, retry: None }
    }
}

/// A single command with a key. It has its digest, whether or not the client has sent one, so that every use of a key is compared.
pub(super) fn decode(command: &Bytes) -> Option<v1::SessionCommand> {
    let marked = command.ends_with(&KEY_MARK).then(|| command.clone())?;
    let mut command =
        v1::SessionCommand::decode(marked).ok().filter(|command| command.is_key && command.sequence == 1)?;
    if command.digest == 0 {
        command.digest = digest_of(&command.data);
    }
    Some(command)
}

/// `SessionCommand.digest`, as the libraries compute it.
fn digest_of(data: &[u8]) -> u64 {
    let hash = ring::digest::digest(&ring::digest::SHA256, data);
    hash.as_ref().first_chunk().map_or(0, |first| u64::from_le_bytes(*first)).max(1)
}

/// A proposal of a bulk call with a key. An application without a library may send any bytes, so every field must fit.
pub(super) fn decode_bulk(command: &Bytes) -> Option<v1::SessionCommand> {
    let has_no_session = |command: &v1::SessionCommand| command.session.is_empty() && command.sequence == 0;
    decode_marked_bulk(command)
        .filter(|command| has_no_session(command) && command.digest != 0 && !command.bulk_key.is_empty())
}

fn decode_marked_bulk(command: &Bytes) -> Option<v1::SessionCommand> {
    let marked = command.ends_with(&BULK_MARK).then(|| command.clone())?;
    v1::SessionCommand::decode(marked).ok().filter(|command| command.is_bulk)
}

/// The refusal of a proposal whose key is in the log, but has no result here yet. Libraries retry it.
pub(super) fn first_use_is_pending() -> tonic::Status {
    tonic::Status::unavailable("an earlier command with this idempotency key is not applied here yet: retry")
}

impl Keys {
    /// A replica has connected. Another cluster ID means a restore, which may have undone any command.
    pub(super) fn connected(&mut self, cluster: ClusterId) {
        self.sent.clear();
        if self.cluster != Some(cluster) {
            self.gap.reset();
            *self = Self { cluster: Some(cluster), gap: std::mem::take(&mut self.gap), ..Self::default() };
        }
    }

    pub(super) fn list(&self, cluster: ClusterId) -> v1::RememberedKeysResponse {
        if self.cluster != Some(cluster) {
            return v1::RememberedKeysResponse::default();
        }
        let keys = self.known.iter().map(|(key, &First { number, digest })| v1::RememberedKey {
            key: key.clone(),
            number,
            digest,
            result: self.results.get(number, 0).cloned(),
        });
        let bulk_results = self.results.iter().filter(|kept| kept.position > 0).map(|kept| {
            v1::RememberedBulkResult { first: kept.first, position: kept.position, result: kept.data.clone() }
        });
        v1::RememberedKeysResponse {
            keys: keys.collect(),
            bulk_results: bulk_results.collect(),
            complete_up_to: self.gap.complete_up_to(),
        }
    }

    pub(super) fn merge(&mut self, cluster: ClusterId, response: v1::RememberedKeysResponse) {
        if self.cluster == Some(cluster) {
            response.keys.into_iter().for_each(|key| self.insert(key));
            for v1::RememberedBulkResult { first, position, result } in response.bulk_results {
                self.results.insert(&KeyResult { first, position, data: result });
            }
            self.gap.cover(response.complete_up_to);
        }
    }

    /// Records that no voter has any further key up to this command.
    pub(super) fn exhausted(&mut self, cluster: ClusterId, number: u64) {
        if self.cluster == Some(cluster) {
            self.gap.cover(number);
        }
    }

    /// What this member can add to the replicated table when the state after this command is saved.
    pub(super) fn records(&self, saved: u64) -> KeyRecords {
        let key = |(&number, name): (&u64, &Bytes)| UsedKey {
            name: name.clone(),
            digest: self.known.get(name).map_or(0, |first| first.digest),
            first: number,
            last: number,
            ..UsedKey::default()
        };
        KeyRecords {
            keys: self.order.range(..=saved).map(key).collect(),
            results: self.results.iter().take_while(|result| result.first <= saved).cloned().collect(),
            is_complete: self.gap.complete_up_to() >= saved,
            uses: 0,
        }
    }

    pub(super) fn sent(&mut self, commands: &[v1::Command], table: &app_log::Keys) {
        for v1::Command { number, data, .. } in commands {
            let bulk = || {
                let command = decode_marked_bulk(data)?;
                let key =
                    table.get(&command.bulk_key).filter(|key| (key.first..=key.last).contains(number))?;
                Some(Sent::Bulk { first: key.first, position: command.bulk_position })
            };
            self.sent.extend(decode(data).map(Sent::Single).or_else(bulk).map(|sent| (*number, sent)));
        }
    }

    /// Whether this unanswered command repeats an applied key, so that the state machine does not run it.
    pub(super) fn is_repeat(&self, number: u64) -> bool {
        let Some((sent, Sent::Single(command))) = self.sent.front() else { return false };
        *sent == number && self.known.get(&command.session).is_some_and(|first| first.number < number)
    }

    /// `has_sessions` says that the replica has reported a session count.
    pub(super) fn answered(&mut self, answer: &v1::Answer, has_sessions: bool) {
        self.gap.answered(answer.number);
        if self.sent.front().is_none_or(|(number, _)| *number != answer.number) {
            return;
        }
        let Some((number, sent)) = self.sent.pop_front() else { return };
        // A result that was too large is truncated, and does not decode.
        let result = v1::SessionResult::decode(answer.result.clone()).unwrap_or_default();
        if !has_sessions || answer.key_reused || result.status() == Status::Expired {
            return;
        }
        let result = (result.status() == Status::Applied).then_some(result.data);
        match (sent, result) {
            (Sent::Single(command), result) => {
                self.insert(v1::RememberedKey {
                    key: command.session,
                    number,
                    digest: command.digest,
                    result,
                });
            }
            (Sent::Bulk { first, position }, Some(data)) => {
                self.results.insert(&KeyResult { first, position, data });
            }
            (Sent::Bulk { .. }, None) => {}
        }
    }

    /// Records the replica's session count after the command `answered`.
    pub(super) fn counted(&mut self, answered: u64, sessions_begun: Option<u64>) {
        self.count = Some(Count { answered, sessions_begun });
    }

    pub(super) const fn disconnected(&mut self) {
        self.count = None;
    }

    fn insert(&mut self, v1::RememberedKey { key, number, digest, result }: v1::RememberedKey) {
        if self.known.contains_key(&key) || self.order.contains_key(&number) {
            return;
        }
        // Copied, because a part of a message would keep all of it.
        let key = Bytes::copy_from_slice(&key);
        self.known.insert(key.clone(), First { number, digest });
        self.order.insert(number, key);
        if let Some(data) = result {
            self.results.insert(&KeyResult { first: number, position: 0, data });
        }
        if self.order.len() > MAX_KEYS
            && let Some((number, key)) = self.order.pop_first()
        {
            self.known.remove(&key);
            // Older keys have expired too.
            self.gap.cover(number);
        }
    }

    /// The last command that the replica has answered; `None` without a session count.
    pub(super) fn position(&self) -> Option<u64> {
        self.count.filter(|count| count.sessions_begun.is_some()).map(|count| count.answered)
    }

    /// The value of [`KeyUse::fresh_below`] for a call that started at this session count. `None` if its key may have expired since.
    ///
    /// Each key begins a session, so the sessions since the call started bound the keys since then.
    pub(super) fn fresh_below(&self, table: &app_log::Keys, begun: u64) -> Option<u64> {
        let Count { answered, sessions_begun } = self.count?;
        let slack = (MAX_KEYS as u64).saturating_sub(sessions_begun?.saturating_sub(begun));
        (slack > 0).then(|| table.fresh_below(answered, slack))
    }

    /// A result from this member's replica, or else from the replicated table.
    pub(super) fn result(&self, table: &app_log::Keys, first: u64, position: u64) -> v1::SessionResult {
        match self.results.get(first, position).or_else(|| table.results().get(first, position)) {
            Some(data) => v1::SessionResult { status: Status::Applied.into(), data: data.clone() },
            None => v1::SessionResult { status: Status::ResultGone.into(), data: Bytes::new() },
        }
    }

    /// What to propose for a single command with a key; `None` for the command as it is.
    pub(super) fn prepare(
        &self,
        command: v1::SessionCommand,
        table: &app_log::Keys,
    ) -> Result<Option<Prepared>, tonic::Status> {
        let used = table.get(&command.session);
        // Until the replica has applied the first use, an administrator may still skip it. Another voter may be about to supply its result.
        if used
            .zip(self.count)
            .is_some_and(|(used, count)| count.answered < used.first || self.gap.is_asking())
        {
            return Err(first_use_is_pending());
        }
        if let Some(First { number, digest }) = self.first_use(&command.session, used) {
            let is_bulk = used.is_some_and(|used| used.count > 0);
            let is_reused = is_bulk || (digest != 0 && digest != command.digest);
            // No replica has a session under a bulk call's key, so only an empty name makes it expire.
            let session = if is_bulk { Bytes::new() } else { command.session.clone() };
            let command = v1::SessionCommand { begun: 0, session, ..command }.encode_to_vec().into();
            return Ok(Some(Prepared {
                command,
                key: None,
                retry: Some(Box::new(Retry { number, is_reused })),
            }));
        }
        let may_be_evicted = command.begun > MAX_KEYS as u64;
        if may_be_evicted && self.gap.refuses_unknown_keys() && !table.is_complete() {
            return Err(tonic::Status::unavailable(
                "this member is fetching the idempotency keys from the other voters: retry, and check that they are up",
            ));
        }
        let is_recorded = (1..=MAX_KEY_BYTES).contains(&command.session.len());
        let Some(fresh_below) = self.fresh_below(table, command.begun).filter(|_| is_recorded) else {
            // The replicas decide, and need the digest if another first use overtakes this one.
            return Ok(self.position().map(|_| Prepared::unchanged(command.encode_to_vec().into())));
        };
        let key = KeyUse { name: command.session.clone(), digest: command.digest, position: 0, fresh_below };
        let command = v1::SessionCommand { begun: ALWAYS_NEW, ..command }.encode_to_vec().into();
        Ok(Some(Prepared { command, key: Some(Box::new(key)), retry: None }))
    }

    /// The table decides which use was first. A member of 0.5.0 may have recorded it without a digest, which the replica's feed then supplies.
    fn first_use(&self, name: &[u8], used: Option<&UsedKey>) -> Option<First> {
        let known = self.known.get(name).copied();
        let Some(used) = used else { return known };
        let same_use = known.filter(|known| used.digest == 0 && known.number == used.first);
        Some(same_use.unwrap_or(First { number: used.first, digest: used.digest }))
    }

    /// Adds to a retry's response what the session table has lost or never had.
    pub(super) fn complete(&self, retry: &Retry, table: &app_log::Keys, response: &mut v1::ProposeResponse) {
        let status = v1::SessionResult::decode(response.result.clone()).unwrap_or_default().status();
        if matches!(status, Status::Expired | Status::ResultGone) {
            response.result = self.result(table, retry.number, 0).encode_to_vec().into();
        }
        response.key_reused |= retry.is_reused;
    }
}

#[cfg(test)]
mod tests;

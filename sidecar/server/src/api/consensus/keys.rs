//! Remembers idempotency keys apart from the replicas' session table, from which proposals without a key evict them (ADR 22).
//!
//! The table's rules are replicated, and released libraries follow them, so they cannot change. Instead, a retry of a remembered key is proposed
//! with a `begun` of 0. If the table has evicted the key, every replica then lets the retry expire, and the result comes from here.

use std::collections::{HashMap, VecDeque};

use bytes::Bytes;
use outrigger_core::types::ClusterId;
use outrigger_proto::v1::session_result::Status;
use outrigger_proto::{Message as _, v1};

/// These three equal the limits of the session table.
const MAX_KEYS: usize = 16_384;
const MAX_RESULT_BYTES: usize = 16 << 10;
const MAX_RESULTS_BYTES: usize = 1 << 20;
/// `is_key: true` as the last field. Other commands need not be decoded.
const KEY_MARK: [u8; 2] = [6 << 3, 1];

/// The first use of a key.
#[derive(Debug)]
struct First {
    digest: u64,
    result: Option<Bytes>,
}

/// The newest keys that the replica has applied since this process started.
#[derive(Debug, Default)]
pub(super) struct Keys {
    cluster: Option<ClusterId>,
    /// The commands with a key that the replica has not answered yet, by number.
    sent: VecDeque<(u64, v1::SessionCommand)>,
    known: HashMap<Bytes, First>,
    /// Oldest first. The first `without_result` have lost their results.
    order: VecDeque<Bytes>,
    without_result: usize,
    results_bytes: usize,
}

/// A proposal whose key has been applied.
#[derive(Debug)]
pub(super) struct Retry {
    key: Bytes,
    is_reused: bool,
}

pub(super) fn decode(command: &Bytes) -> Option<v1::SessionCommand> {
    let marked = command.ends_with(&KEY_MARK).then(|| command.clone())?;
    v1::SessionCommand::decode(marked).ok().filter(|command| command.is_key && command.sequence == 1)
}

impl Keys {
    /// A replica has connected. Another cluster ID means a restore, which may have undone any command.
    pub(super) fn connected(&mut self, cluster: ClusterId) {
        self.sent.clear();
        if self.cluster != Some(cluster) {
            *self = Self { cluster: Some(cluster), ..Self::default() };
        }
    }

    pub(super) fn sent(&mut self, commands: &[v1::Command]) {
        self.sent
            .extend(commands.iter().filter_map(|command| Some((command.number, decode(&command.data)?))));
    }

    /// `has_sessions` says that the replica has reported a session count. Otherwise its commands may be any bytes.
    pub(super) fn answered(&mut self, answer: &v1::Answer, has_sessions: bool) {
        if self.sent.front().is_none_or(|(number, _)| *number != answer.number) {
            return;
        }
        let Some((_, command)) = self.sent.pop_front() else { return };
        // A result that was too large is truncated, and does not decode.
        let result = v1::SessionResult::decode(answer.result.clone()).unwrap_or_default();
        if !has_sessions
            || answer.key_reused
            || result.status() == Status::Expired
            || self.known.contains_key(&command.session)
        {
            return;
        }
        let is_kept = result.status() == Status::Applied && result.data.len() <= MAX_RESULT_BYTES;
        // Copied, because a part of a message would keep all of it.
        let (key, result) =
            (Bytes::copy_from_slice(&command.session), is_kept.then(|| Bytes::copy_from_slice(&result.data)));
        self.results_bytes += result.as_ref().map_or(0, Bytes::len);
        self.known.insert(key.clone(), First { digest: command.digest, result });
        self.order.push_back(key);
        self.evict();
    }

    fn evict(&mut self) {
        let excess = self.order.len().saturating_sub(MAX_KEYS);
        while (self.results_bytes > MAX_RESULTS_BYTES || self.without_result < excess)
            && let Some(oldest) = self.order.get(self.without_result).and_then(|key| self.known.get_mut(key))
        {
            self.results_bytes -= oldest.result.take().map_or(0, |result| result.len());
            self.without_result += 1;
        }
        self.without_result -= excess;
        for key in self.order.drain(..excess) {
            self.known.remove(&key);
        }
    }

    /// If the command's key has been applied, returns the bytes to propose in its place.
    pub(super) fn retry(&self, command: v1::SessionCommand) -> Option<(Bytes, Retry)> {
        let (key, first) = self.known.get_key_value(&command.session)?;
        let is_reused = first.digest != 0 && command.digest != 0 && first.digest != command.digest;
        let command = v1::SessionCommand { begun: 0, ..command };
        Some((command.encode_to_vec().into(), Retry { key: key.clone(), is_reused }))
    }

    /// Adds to a retry's response what the session table has lost.
    pub(super) fn complete(&self, retry: &Retry, response: &mut v1::ProposeResponse) {
        let status = v1::SessionResult::decode(response.result.clone()).unwrap_or_default().status();
        if matches!(status, Status::Expired | Status::ResultGone) {
            let data = self.known.get(&retry.key).and_then(|first| first.result.clone());
            let status = if data.is_some() { Status::Applied } else { Status::ResultGone };
            response.result = v1::SessionResult { status: status.into(), data: data.unwrap_or_default() }
                .encode_to_vec()
                .into();
            response.key_reused |= retry.is_reused;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn command(key: usize) -> v1::SessionCommand {
        v1::SessionCommand {
            session: key.to_string().into(),
            sequence: 1,
            begun: 7,
            is_key: true,
            ..Default::default()
        }
    }

    fn result(status: Status, length: usize) -> Bytes {
        v1::SessionResult { status: status.into(), data: vec![1; length].into() }.encode_to_vec().into()
    }

    fn apply(keys: &mut Keys, key: usize, result: Bytes, has_sessions: bool) {
        keys.sent(&[v1::Command { data: command(key).encode_to_vec().into(), ..Default::default() }]);
        keys.answered(&v1::Answer { result, ..Default::default() }, has_sessions);
    }

    fn retry(keys: &Keys, key: usize) -> Option<Bytes> {
        let (proposed, retry) = keys.retry(command(key))?;
        assert_eq!(decode(&proposed).unwrap().begun, 0);
        let mut response = v1::ProposeResponse { result: result(Status::Expired, 0), ..Default::default() };
        keys.complete(&retry, &mut response);
        Some(response.result)
    }

    #[test]
    fn the_newest_keys_outlast_their_results_and_a_restore_forgets_them() {
        let mut keys = Keys::default();
        keys.connected(ClusterId(1));
        (0..=MAX_KEYS).for_each(|key| apply(&mut keys, key, result(Status::Applied, 1024), true));
        keys.connected(ClusterId(1));
        let (gone, kept) = (Some(result(Status::ResultGone, 0)), Some(result(Status::Applied, 1024)));
        assert_eq!(
            [0, 1, MAX_KEYS - 1024, MAX_KEYS - 1023].map(|key| retry(&keys, key)),
            [None, gone.clone(), gone, kept]
        );
        keys.connected(ClusterId(2));
        assert_eq!(retry(&keys, MAX_KEYS), None);
    }

    #[test]
    fn only_what_a_library_has_applied_is_remembered() {
        let mut keys = Keys::default();
        apply(&mut keys, 0, result(Status::Expired, 0), true);
        apply(&mut keys, 1, result(Status::Applied, 1), false);
        apply(&mut keys, 2, result(Status::Applied, 100).slice(..50), true);
        assert_eq!([0, 1, 2].map(|key| retry(&keys, key)), [None, None, Some(result(Status::ResultGone, 0))]);
    }
}

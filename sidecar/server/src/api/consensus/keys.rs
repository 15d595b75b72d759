//! Remembers idempotency keys apart from the replicas' session table, from which proposals without a key evict them (ADR 22).
//!
//! The table's rules are replicated, and released libraries follow them, so they cannot change. Instead, a retry of a remembered key is proposed
//! with a `begun` of 0. If the table has evicted the key, every replica then lets the retry expire, and the result comes from here.

use std::collections::{BTreeMap, HashMap, VecDeque};

use bytes::Bytes;
use outrigger_core::types::ClusterId;
use outrigger_proto::v1::session_result::Status;
use outrigger_proto::{Message as _, v1};

use super::key_gap::KeyGap;

/// These three equal the limits of the session table.
const MAX_KEYS: usize = 16_384;
const MAX_RESULT_BYTES: usize = 16 << 10;
const MAX_RESULTS_BYTES: usize = 1 << 20;
/// `is_key: true` as the last field. Other commands need not be decoded.
const KEY_MARK: [u8; 2] = [6 << 3, 1];

/// The first use of a key.
#[derive(Debug)]
struct First {
    number: u64,
    digest: u64,
}

/// The newest keys that were applied.
#[derive(Debug, Default)]
pub(super) struct Keys {
    cluster: Option<ClusterId>,
    /// The commands with a key that the replica has not answered yet, by number.
    sent: VecDeque<(u64, v1::SessionCommand)>,
    pub(super) gap: KeyGap,
    known: HashMap<Bytes, First>,
    /// Both by command number.
    order: BTreeMap<u64, Bytes>,
    results: BTreeMap<u64, Bytes>,
    results_bytes: usize,
}

/// A proposal whose key has been applied.
#[derive(Debug)]
pub(super) struct Retry {
    number: u64,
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
            result: self.results.get(&number).cloned(),
        });
        v1::RememberedKeysResponse { keys: keys.collect(), complete_up_to: self.gap.complete_up_to() }
    }

    pub(super) fn merge(&mut self, cluster: ClusterId, response: v1::RememberedKeysResponse) {
        if self.cluster == Some(cluster) {
            response.keys.into_iter().for_each(|key| self.insert(key));
            self.gap.cover(response.complete_up_to);
        }
    }

    /// Records that no voter has any further key up to this command.
    pub(super) fn exhausted(&mut self, cluster: ClusterId, number: u64) {
        if self.cluster == Some(cluster) {
            self.gap.cover(number);
        }
    }

    pub(super) fn sent(&mut self, commands: &[v1::Command]) {
        self.sent
            .extend(commands.iter().filter_map(|command| Some((command.number, decode(&command.data)?))));
    }

    /// Whether this unanswered command repeats an applied key, so that the state machine does not run it.
    pub(super) fn is_repeat(&self, number: u64) -> bool {
        let sent = self.sent.front().filter(|(sent, _)| *sent == number);
        sent.and_then(|(_, command)| self.known.get(&command.session))
            .is_some_and(|first| first.number < number)
    }

    /// `has_sessions` says that the replica has reported a session count. Otherwise its commands may be any bytes.
    pub(super) fn answered(&mut self, answer: &v1::Answer, has_sessions: bool) {
        self.gap.answered(answer.number);
        if self.sent.front().is_none_or(|(number, _)| *number != answer.number) {
            return;
        }
        let Some((_, command)) = self.sent.pop_front() else { return };
        // A result that was too large is truncated, and does not decode.
        let result = v1::SessionResult::decode(answer.result.clone()).unwrap_or_default();
        if has_sessions && !answer.key_reused && result.status() != Status::Expired {
            let is_kept = result.status() == Status::Applied && result.data.len() <= MAX_RESULT_BYTES;
            let result = is_kept.then_some(result.data);
            self.insert(v1::RememberedKey {
                key: command.session,
                number: answer.number,
                digest: command.digest,
                result,
            });
        }
    }

    fn insert(&mut self, v1::RememberedKey { key, number, digest, result }: v1::RememberedKey) {
        if self.known.contains_key(&key) || self.order.contains_key(&number) {
            return;
        }
        // Copied, because a part of a message would keep all of it.
        let key = Bytes::copy_from_slice(&key);
        self.known.insert(key.clone(), First { number, digest });
        self.order.insert(number, key);
        self.results_bytes += result.as_ref().map_or(0, Bytes::len);
        self.results.extend(result.map(|result| (number, Bytes::copy_from_slice(&result))));
        if self.order.len() > MAX_KEYS
            && let Some((number, key)) = self.order.pop_first()
        {
            self.known.remove(&key);
            // Older keys have expired too.
            self.gap.cover(number);
            self.results_bytes -= self.results.remove(&number).map_or(0, |result| result.len());
        }
        while self.results_bytes > MAX_RESULTS_BYTES
            && let Some((_, result)) = self.results.pop_first()
        {
            self.results_bytes -= result.len();
        }
    }

    /// If the command's key has been applied, returns the bytes to propose in its place.
    pub(super) fn retry(&self, command: v1::SessionCommand) -> Result<Option<(Bytes, Retry)>, tonic::Status> {
        let Some(first) = self.known.get(&command.session) else {
            let may_be_evicted = command.begun > MAX_KEYS as u64;
            if may_be_evicted && self.gap.refuses_unknown_keys() {
                return Err(tonic::Status::unavailable(
                    "this member is fetching the idempotency keys from the other voters: retry, and check that they are up",
                ));
            }
            return Ok(None);
        };
        let is_reused = first.digest != 0 && command.digest != 0 && first.digest != command.digest;
        let command = v1::SessionCommand { begun: 0, ..command };
        Ok(Some((command.encode_to_vec().into(), Retry { number: first.number, is_reused })))
    }

    /// Adds to a retry's response what the session table has lost.
    pub(super) fn complete(&self, retry: &Retry, response: &mut v1::ProposeResponse) {
        let status = v1::SessionResult::decode(response.result.clone()).unwrap_or_default().status();
        if matches!(status, Status::Expired | Status::ResultGone) {
            let data = self.results.get(&retry.number).cloned();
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
            begun: 20_000,
            is_key: true,
            ..Default::default()
        }
    }

    fn result(status: Status, length: usize) -> Bytes {
        v1::SessionResult { status: status.into(), data: vec![1; length].into() }.encode_to_vec().into()
    }

    fn apply(keys: &mut Keys, key: usize, result: Bytes, has_sessions: bool) {
        keys.sent(&[v1::Command {
            number: key as u64,
            data: command(key).encode_to_vec().into(),
            ..Default::default()
        }]);
        keys.answered(&v1::Answer { number: key as u64, result, ..Default::default() }, has_sessions);
    }

    fn retry(keys: &Keys, key: usize) -> Option<Bytes> {
        let (proposed, retry) = keys.retry(command(key)).unwrap()?;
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
    fn after_a_gap_an_unknown_key_waits_for_the_keys_of_the_same_cluster() {
        let [mut peer, mut own] = [Keys::default(), Keys::default()];
        [&mut peer, &mut own].into_iter().for_each(|keys| keys.connected(ClusterId(1)));
        (1..=4).for_each(|key| apply(&mut peer, key, result(Status::Applied, 1), true));
        assert!(!peer.gap.need(4) && peer.list(ClusterId(2)).keys.is_empty());
        assert!(own.gap.need(5));
        // The peer's replica is behind.
        own.merge(ClusterId(1), peer.list(ClusterId(1)));
        own.retry(command(5)).unwrap_err();
        apply(&mut peer, 5, result(Status::Applied, 1), true);
        own.merge(ClusterId(2), peer.list(ClusterId(1)));
        own.exhausted(ClusterId(2), 5);
        own.retry(command(5)).unwrap_err();
        own.merge(ClusterId(1), peer.list(ClusterId(1)));
        assert_eq!(own.gap.next_round(), None);
        assert_eq!([5, 6].map(|key| retry(&own, key)), [Some(result(Status::Applied, 1)), None]);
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

//! Applies each command once, however often it is proposed.
//!
//! The rules are those of all client libraries, because a state that one of them saves is loaded by another: `sidecar/clients/sessions.json`
//! has them as examples.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use sha2::{Digest as _, Sha256};

use crate::wire::session_result::Status;
use crate::wire::{Session, SessionCommand, SessionResult, SessionState};

const MAX_SESSIONS: u64 = 16_384;
/// The longest name of a session, in bytes.
pub(crate) const MAX_NAME_BYTES: usize = 256;
const MAX_RESULT_BYTES: usize = 16 * 1024;
const MAX_RESULTS_BYTES: usize = 1024 * 1024;

/// The last command of each session, and its result.
#[derive(Debug, Default)]
pub(crate) struct Sessions {
    /// How many have begun.
    pub(crate) begun: u64,
    applied: u64,
    /// In the order in which they began.
    known: BTreeMap<u64, Session>,
    by_name: HashMap<Bytes, u64>,
    /// Those whose results are kept, in the order of their last commands.
    with_result: BTreeMap<u64, u64>,
    results_bytes: usize,
}

/// Returns the `SessionCommand.digest` of a command, which is never 0.
pub(crate) fn digest(command: &[u8]) -> u64 {
    Sha256::digest(command).first_chunk().map_or(0, |prefix| u64::from_le_bytes(*prefix)).max(1)
}

/// `SessionCommand.digest` for the commands of a bulk call.
pub(crate) fn bulk_digest(commands: &[&[u8]]) -> u64 {
    let mut digest = Sha256::new();
    for command in commands {
        digest.update((command.len() as u64).to_le_bytes());
        digest.update(command);
    }
    digest.finalize().first_chunk().map_or(0, |prefix| u64::from_le_bytes(*prefix)).max(1)
}

impl Sessions {
    /// Whether `command` repeats its session's last sequence number with other data. Both commands must have a digest.
    pub(crate) fn is_key_reused(&self, command: &SessionCommand) -> bool {
        let known = || self.known.get(self.by_name.get(&command.session)?);
        command.digest != 0
            && known().is_some_and(|known| {
                known.sequence == command.sequence && known.digest != 0 && known.digest != command.digest
            })
    }

    /// Applies a command, unless that was done before.
    pub(crate) fn apply(
        &mut self,
        command: SessionCommand,
        apply: impl FnOnce(&[u8]) -> Vec<u8>,
    ) -> SessionResult {
        let refused = |status: Status| SessionResult { status: status.into(), data: Bytes::new() };
        let applied = |data| SessionResult { status: Status::Applied.into(), data };
        let SessionCommand { session: name, sequence, data, begun, digest, .. } = command;
        let number = self.by_name.get(&name).copied();
        if let Some(known) = number.and_then(|number| self.known.get(&number)) {
            if sequence <= known.sequence {
                let result = known.result.clone().filter(|_| sequence == known.sequence);
                return result.map_or_else(|| refused(Status::ResultGone), applied);
            }
        } else {
            let may_be_forgotten = sequence > 1 || begun.saturating_add(MAX_SESSIONS) <= self.begun;
            if may_be_forgotten || name.is_empty() || name.len() > MAX_NAME_BYTES {
                return refused(Status::Expired);
            }
        }
        let result = Bytes::from(apply(&data));
        let number = number.unwrap_or_else(|| self.begin(name));
        self.applied += 1;
        self.record(number, sequence, digest, &result);
        applied(result)
    }

    fn begin(&mut self, name: Bytes) -> u64 {
        self.begun += 1;
        // Copied: a part of a message would keep all of it.
        let name = Bytes::copy_from_slice(&name);
        self.by_name.insert(name.clone(), self.begun);
        self.known.insert(self.begun, Session { session: name, begun: self.begun, ..Session::default() });
        if self.known.len() as u64 > MAX_SESSIONS
            && let Some(oldest) = self.known.first_key_value().map(|(oldest, _)| *oldest)
        {
            self.forget_result(oldest);
            if let Some(forgotten) = self.known.remove(&oldest) {
                self.by_name.remove(&forgotten.session);
            }
        }
        self.begun
    }

    /// Replaces a session's last command and its result.
    fn record(&mut self, number: u64, sequence: u64, digest: u64, result: &[u8]) {
        let Some(known) = self.known.get_mut(&number) else { return };
        if let Some(previous) = known.result.take() {
            self.results_bytes -= previous.len();
            self.with_result.remove(&known.applied);
        }
        (known.sequence, known.applied, known.digest) = (sequence, self.applied, digest);
        if result.len() <= MAX_RESULT_BYTES {
            // Copied: `apply` may have given a part of a larger buffer.
            known.result = Some(Bytes::copy_from_slice(result));
            self.results_bytes += result.len();
            self.with_result.insert(self.applied, number);
        }
        while self.results_bytes > MAX_RESULTS_BYTES
            && let Some(oldest) = self.with_result.first_key_value().map(|(_, number)| *number)
        {
            self.forget_result(oldest);
        }
    }

    fn forget_result(&mut self, number: u64) {
        let known = self.known.get_mut(&number);
        if let Some((applied, result)) = known.and_then(|known| Some((known.applied, known.result.take()?))) {
            self.results_bytes -= result.len();
            self.with_result.remove(&applied);
        }
    }

    /// Returns the sessions as a saved state without the application's data.
    pub(crate) fn state(&self) -> SessionState {
        let sessions = self.known.values().cloned().collect();
        SessionState { sessions, begun: self.begun, applied: self.applied, ..SessionState::default() }
    }
}

impl From<SessionState> for Sessions {
    fn from(SessionState { sessions, data: _, begun, applied, method: _ }: SessionState) -> Self {
        let mut loaded = Self { begun, applied, ..Self::default() };
        for known in sessions {
            loaded.by_name.insert(known.session.clone(), known.begun);
            if let Some(result) = &known.result {
                loaded.results_bytes += result.len();
                loaded.with_result.insert(known.applied, known.begun);
            }
            loaded.known.insert(known.begun, known);
        }
        loaded
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    fn vectors() -> Value {
        serde_json::from_str(include_str!("../../sessions.json")).unwrap()
    }

    #[test]
    fn a_session_does_not_keep_the_message_that_it_came_in() {
        let message = Bytes::from(vec![b'x'; 1 << 20]);
        let (session, data) = (message.slice(..16), message.slice(16..));
        let mut sessions = Sessions::default();
        sessions.apply(SessionCommand { session, sequence: 1, data, begun: 0, ..Default::default() }, |_| {
            Vec::new()
        });
        assert!(message.is_unique());
    }

    #[test]
    fn every_step_of_the_common_examples_is_done_as_by_all_clients() {
        let steps = vectors();
        let (mut sessions, mut others) = (Sessions::default(), 0);
        for step in steps["steps"].as_array().unwrap() {
            let data = step["length"].as_u64().map_or_else(
                || Bytes::from(step["data"].as_str().unwrap().to_owned()),
                |length| vec![b'x'; usize::try_from(length).unwrap()].into(),
            );
            for _ in 0..step["others"].as_u64().unwrap_or(0) {
                others += 1;
                let session = Bytes::from(format!("other {others}"));
                let begun = sessions.begun;
                let command =
                    SessionCommand { session, sequence: 1, data: data.clone(), begun, ..Default::default() };
                sessions.apply(command, <[u8]>::to_vec);
            }
            if let (Some(session), Some(sequence)) = (step["session"].as_str(), step["sequence"].as_u64()) {
                let session = Bytes::from(session.to_owned());
                let mut was_applied = false;
                let begun = sessions.begun - step["ago"].as_u64().unwrap_or(0);
                let command =
                    SessionCommand { session, sequence, data: data.clone(), begun, ..Default::default() };
                let result = sessions.apply(command, |command| {
                    was_applied = true;
                    command.to_vec()
                });
                let status = Status::try_from(result.status).unwrap();
                assert_eq!(status.as_str_name(), step["status"], "{step}");
                assert_eq!(
                    result.data,
                    if status == Status::Applied { data } else { Bytes::new() },
                    "{step}"
                );
                assert_eq!(was_applied, step["applied"], "{step}");
            }
            let saved = sessions.state();
            sessions = saved.clone().into();
            assert_eq!(sessions.state(), saved, "{step}");
        }
    }

    #[test]
    fn reused_keys_are_detected_as_by_all_clients() {
        let (vectors, mut sessions) = (vectors(), Sessions::default());
        let bytes = |text: &Value| Bytes::from(text.as_str().unwrap().to_owned());
        for vector in vectors["digests"].as_array().unwrap() {
            assert_eq!(digest(&bytes(&vector["data"])).to_string(), vector["digest"]);
        }
        for step in vectors["key_steps"].as_array().unwrap() {
            let (session, data) = (bytes(&step["session"]), bytes(&step["data"]));
            let command = SessionCommand {
                session: session.clone(),
                sequence: step["sequence"].as_u64().unwrap(),
                digest: if step["check"] == true { digest(&data) } else { 0 },
                begun: sessions.begun,
                data,
                is_key: true,
                ..SessionCommand::default()
            };
            assert_eq!(sessions.is_key_reused(&command), step["key_reused"], "{step}");
            let before = sessions.applied;
            let result = sessions.apply(command, <[u8]>::to_vec);
            assert_eq!(result.status().as_str_name(), step["status"], "{step}");
            assert_eq!(result.data, bytes(&step["result"]), "{step}");
            assert_eq!(sessions.applied > before, step["applied"], "{step}");
            sessions = sessions.state().into();
            let kept = step["kept"].as_str().map_or(0, |data| digest(data.as_bytes()));
            assert_eq!(sessions.known[&sessions.by_name[&session]].digest, kept, "{step}");
        }
    }
}

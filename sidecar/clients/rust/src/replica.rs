//! The state machine with its sessions and position. It has no network code, so the test kit runs it as well.

use std::io::BufRead;

use prost::Message as _;
use sha2::{Digest as _, Sha256};

use crate::codec::{self, Overrides};
use crate::machine::{self, Context, LoadError, SaveError, StateMachine};
use crate::saved::{self, Saved};
use crate::sessions::Sessions;
use crate::version;
use crate::wire::session_state::Method;
use crate::wire::{AppHello, Command, SessionCommand, SessionResult, SessionState, Welcome};

/// A longer digest is hashed.
const MAX_DIGEST_BYTES: usize = 1 << 10;

/// A command's place in the log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Position {
    pub(crate) number: u64,
    pub(crate) term: u64,
    /// The application version in force from this command on.
    pub(crate) version: u32,
}

#[derive(Debug)]
pub(crate) struct Replica<M> {
    pub(crate) machine: M,
    sessions: Sessions,
    cluster: u64,
    /// The last applied command.
    position: Position,
    /// The command that the replica must reach to count as caught up; `None` until the member has named it.
    replay_up_to: Option<u64>,
}

impl<M: StateMachine> Default for Replica<M> {
    fn default() -> Self {
        // The empty state's digest is taken before the member names a version, and must get a supported one.
        let position = Position { number: 0, term: 0, version: *M::supported_versions().end() };
        Self {
            machine: M::default(),
            sessions: Sessions::default(),
            cluster: 0,
            position,
            replay_up_to: None,
        }
    }
}

/// A saved state that is decoded and not installed yet.
pub(crate) struct Loaded<M> {
    machine: M,
    sessions: Sessions,
}

impl<M: StateMachine> Loaded<M> {
    pub(crate) fn read(
        reader: &mut dyn BufRead,
        version: u32,
        overrides: Overrides,
    ) -> Result<Self, LoadError> {
        let (state, machine) =
            saved::read(reader, |data, method| codec::load(data, method, version, overrides))?;
        Ok(Self { machine, sessions: state.into() })
    }
}

impl<M: StateMachine> Replica<M> {
    /// The number of the last applied command.
    pub(crate) const fn number(&self) -> u64 {
        self.position.number
    }

    /// How many sessions have begun in this state.
    pub(crate) const fn sessions_begun(&self) -> u64 {
        self.sessions.begun
    }

    /// The same count, once the replica has caught up.
    pub(crate) fn begun(&self) -> Option<u64> {
        self.replay_up_to.filter(|last| *last <= self.number()).map(|_| self.sessions.begun)
    }

    pub(crate) fn hello(&self, offers_digest: bool) -> AppHello {
        AppHello {
            instance: format!("process {}", std::process::id()),
            cluster_id: if self.number() == 0 { 0 } else { self.cluster },
            position: self.position.number,
            position_term: self.position.term,
            offers_digest,
            machine: machine::name::<M>(),
            min_version: *M::supported_versions().start(),
            version: *M::supported_versions().end(),
            answers_pings: true,
        }
    }

    pub(crate) fn welcome(&mut self, welcome: &Welcome) {
        self.cluster = welcome.cluster_id;
        self.position.version = welcome.version;
        // A replica that has a state stays usable while it catches up after a reconnection.
        if self.number() == 0 {
            self.replay_up_to = Some(welcome.replay_up_to);
        }
    }

    /// Returns the command's result, and whether its key was first used for another command.
    pub(crate) fn apply(&mut self, command: Command) -> (SessionResult, bool) {
        let Command { number, term, data, time_millis, seed, skipped: _, version } = command;
        let context = Context::new(number, time_millis, seed).with_version(version);
        // A skipped command is empty. Like one that no client library made, it has no session and is rejected.
        let command = SessionCommand::decode(data).unwrap_or_default();
        let key_reused = self.sessions.is_key_reused(&command);
        let result = self.sessions.apply(command, |command| self.machine.apply_with(command, &context));
        self.position = Position { number, term, version };
        (result, key_reused)
    }

    pub(crate) fn digest(&self) -> Option<Vec<u8>> {
        let digest = if version::is_declared::<M>() {
            self.machine.digest_version(self.position.version)?
        } else {
            self.machine.digest()?
        };
        Some(if digest.len() > MAX_DIGEST_BYTES { Sha256::digest(&digest).to_vec() } else { digest })
    }

    pub(crate) fn save(&self) -> Result<Saved, SaveError> {
        let (data, method) = self.save_machine()?;
        let state = SessionState { method: method.into(), ..self.sessions.state() };
        Ok(saved::frame(state, data, codec::needs_record::<M>(method)))
    }

    /// Saves the application's part of the state.
    pub(crate) fn save_machine(&self) -> Result<(Saved, Method), SaveError> {
        codec::save(&self.machine, self.position.version)
    }

    /// Frees the state before the one at `number` is loaded. Until then the replica has not caught up, even if the load fails.
    pub(crate) fn unload(&mut self, number: u64) {
        let replay_up_to = self.replay_up_to.max(Some(number));
        *self = Self { cluster: self.cluster, replay_up_to, ..Self::default() };
    }

    pub(crate) fn install(&mut self, loaded: Loaded<M>, position: Position) {
        (self.machine, self.sessions, self.position) = (loaded.machine, loaded.sessions, position);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Default)]
    struct Blob(Vec<u8>);

    impl StateMachine for Blob {
        fn apply(&mut self, _: &[u8]) -> Vec<u8> {
            Vec::new()
        }
        fn save(&self) -> Vec<u8> {
            self.0.clone()
        }
        fn load(state: &[u8]) -> Result<Self, LoadError> {
            Ok(Self(state.to_vec()))
        }
        fn digest(&self) -> Option<Vec<u8>> {
            Some(self.save())
        }
    }

    #[test]
    fn a_replica_that_started_on_an_empty_log_is_not_readable_during_a_load() {
        let mut replica = Replica { machine: Blob(b"state".to_vec()), ..Replica::default() };
        replica.welcome(&Welcome::default());
        assert_eq!(replica.begun(), Some(0));
        let saved = replica.save().unwrap();
        replica.unload(9);
        assert_eq!((replica.begun(), replica.machine.0.len()), (None, 0));
        let loaded =
            Loaded::read(&mut std::io::BufReader::new(saved.reader), 0, Overrides::of::<Blob>()).unwrap();
        replica.install(loaded, Position { number: 9, term: 1, version: 0 });
        assert_eq!((replica.begun(), &replica.machine.0[..]), (Some(0), &b"state"[..]));
    }

    #[test]
    fn only_a_digest_over_the_limit_is_hashed() {
        let digest = |length| Replica { machine: Blob(vec![7; length]), ..Replica::default() }.digest();
        assert_eq!(digest(1024), Some(vec![7; 1024]));
        assert_eq!(digest(1025), Some(Sha256::digest([7; 1025]).to_vec()));
    }
}

//! Tests that a state machine is deterministic and survives a save and load, without a cluster or a runtime.
//!
//! ```
//! # use outrigger_client::{LoadError, StateMachine};
//! # #[derive(Default)]
//! # struct Counter(u8);
//! # impl StateMachine for Counter {
//! #     fn apply(&mut self, _: &[u8]) -> Vec<u8> { self.0 += 1; self.save() }
//! #     fn save(&self) -> Vec<u8> { vec![self.0] }
//! #     fn load(state: &[u8]) -> Result<Self, LoadError> { Ok(Self(state[0])) }
//! # }
//! let results = outrigger_client::testing::check::<Counter>(["add", "add"]).unwrap();
//! assert_eq!(results, [[1], [2]]);
//! ```
//!
//! Replica 0 applies the commands without interruption. The others start once the system clock has reached the next second, which
//! exposes code that reads it. Replica 1 is saved and loaded after every command, replica 2 never, and the rest at random points.
//!
//! After each command, a replica's result and state are compared with those of replica 0. States are compared by
//! [`digest`](StateMachine::digest). Without one, the saved bytes are compared regardless of their order, so that `save` may iterate
//! over a `HashMap`; implement `digest` if `save` compresses its output or adds a timestamp. Every command costs a digest or a save on
//! each replica, so keep the state small.
//!
//! The kit cannot see a field that `save` forgets until it affects a result or the digest, nor differences between processes, such as
//! the host name.
//!
//! [`check`] runs at the newest version that the state machine supports. [`check_upgrade`] tests two builds together.

mod divergence;
#[cfg(test)]
mod tests;
mod upgrade;

use std::io::{self, BufReader};
use std::time::{Duration, SystemTime};
use std::{env, thread};

use bytes::Bytes;
use prost::Message as _;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use sha2::{Digest as _, Sha256};

pub use self::divergence::{Divergence, Kind};
pub use self::upgrade::{Phase, UpgradeError, check_upgrade};
use crate::callback::catch;
use crate::codec::Overrides;
use crate::machine::{SaveError, StateMachine};
use crate::replica::{Loaded, Position, Replica};
use crate::saved::Saved;
use crate::wire::{Command, SessionCommand};

/// The simulated time before the first command: 2026-01-01T00:00:00Z.
const START_MILLIS: u64 = 1_767_225_600_000;

/// Runs [`Check::run`] with the default settings.
///
/// # Errors
/// The first command at which replicas differ or fail.
pub fn check<M: StateMachine>(
    commands: impl IntoIterator<Item: AsRef<[u8]>>,
) -> Result<Vec<Vec<u8>>, Divergence> {
    Check::new().run::<M>(commands)
}

/// The settings of a test.
#[derive(Clone, Copy, Debug)]
#[must_use]
pub struct Check {
    seed: u64,
    replicas: usize,
}

impl Default for Check {
    fn default() -> Self {
        Self::new()
    }
}

impl Check {
    /// Uses 16 replicas, and the seed in `OUTRIGGER_TEST_SEED` or else a random one.
    ///
    /// # Panics
    /// If `OUTRIGGER_TEST_SEED` is not a number.
    pub fn new() -> Self {
        let text = env::var("OUTRIGGER_TEST_SEED").unwrap_or_default();
        let seed = text.parse().ok();
        assert!(
            seed.is_some() || text.is_empty(),
            "OUTRIGGER_TEST_SEED is {text:?}: expected an unsigned 64-bit integer"
        );
        Self { seed: seed.unwrap_or_else(rand::random), replicas: 16 }
    }

    /// Sets the seed of the contexts and the save points. It does not control the order of a `HashMap`.
    pub const fn seed(mut self, seed: u64) -> Self {
        self.seed = seed;
        self
    }

    /// Sets the number of replicas. Each additional one halves the chance that a choice between two `HashMap` entries goes unnoticed.
    ///
    /// # Panics
    /// If there are fewer than 2.
    pub const fn replicas(mut self, replicas: usize) -> Self {
        assert!(replicas >= 2, "a comparison needs at least 2 replicas");
        self.replicas = replicas;
        self
    }

    /// Applies the commands on every replica, and returns their results. It waits up to a second for the system clock.
    ///
    /// # Errors
    /// The first command at which replicas differ, or at which a method of `M` panics or returns an error.
    pub fn run<M: StateMachine>(
        &self,
        commands: impl IntoIterator<Item: AsRef<[u8]>>,
    ) -> Result<Vec<Vec<u8>>, Divergence> {
        let mut random = StdRng::seed_from_u64(self.seed);
        let commands: Vec<Bytes> =
            commands.into_iter().map(|data| Bytes::copy_from_slice(data.as_ref())).collect();
        let log = log(&commands, *M::supported_versions().end(), &mut random);
        let (mut reference, mut expected, mut findings) = (Replica::<M>::default(), Vec::new(), Vec::new());
        for (command, index) in log.iter().zip(0..) {
            match step(&mut reference, command, false) {
                Ok(observed) => expected.push(observed),
                Err(detail) => {
                    findings.push(Finding {
                        index,
                        kind: Kind::Failure,
                        replica: 0,
                        detail,
                        has_loaded: false,
                    });
                    break;
                }
            }
        }
        drop(reference);
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        thread::sleep(Duration::from_secs(1) - Duration::from_nanos(now.subsec_nanos().into()));
        for replica in 1..self.replicas {
            let reloads = || replica == 1 || (replica > 2 && random.random_ratio(1, 4));
            findings.extend(compare::<M>(replica, log.iter().zip(&expected), reloads));
        }
        match Divergence::first(&findings, &commands, self.seed) {
            Some(divergence) => Err(divergence),
            None => Ok(expected.into_iter().map(|observed| observed.result.into()).collect()),
        }
    }
}

/// What a replica shows after a command.
struct Observed {
    result: Bytes,
    state: State,
}

#[derive(PartialEq, Eq)]
enum State {
    Digest(Vec<u8>),
    /// A hash of how often each byte value occurs in the saved state.
    Saved(Vec<u8>),
}

/// The first command at which one replica went wrong.
struct Finding {
    index: usize,
    kind: Kind,
    replica: usize,
    detail: String,
    has_loaded: bool,
}

/// Wraps the commands as a client and the members do.
fn log(commands: &[Bytes], version: u32, random: &mut StdRng) -> Vec<Command> {
    let mut time_millis = START_MILLIS;
    let wrap = |(data, number): (&Bytes, u64)| {
        time_millis += random.random_range(0..1000);
        let command = SessionCommand {
            session: "test".into(),
            sequence: number,
            data: data.clone(),
            ..SessionCommand::default()
        };
        let data = command.encode_to_vec().into();
        Command { number, term: 1, data, time_millis, seed: random.random(), skipped: false, version }
    };
    commands.iter().zip(1..).map(wrap).collect()
}

fn compare<'a, M: StateMachine>(
    replica: usize,
    steps: impl Iterator<Item = (&'a Command, &'a Observed)>,
    mut reloads: impl FnMut() -> bool,
) -> Option<Finding> {
    let (mut running, mut has_loaded) = (Replica::<M>::default(), false);
    steps.enumerate().find_map(|(index, (command, expected))| {
        let reloads = reloads();
        has_loaded |= reloads;
        let (kind, detail) = match step(&mut running, command, reloads) {
            Err(detail) => (Kind::Failure, detail),
            Ok(Observed { result, .. }) if result != expected.result => {
                let (own, other) = (divergence::show(&result), divergence::show(&expected.result));
                (Kind::Result, format!("returned {own}, but replica 0 returned {other}"))
            }
            Ok(Observed { state, .. }) if state == expected.state => return None,
            Ok(Observed { state: State::Digest(_), .. }) => {
                (Kind::State, "has a different digest than replica 0".to_owned())
            }
            Ok(_) => (Kind::State, "saved different contents than replica 0".to_owned()),
        };
        Some(Finding { index, kind, replica, detail, has_loaded })
    })
}

/// Applies a command. If `reloads` is set, the state is then saved and loaded before it is observed.
fn step<M: StateMachine>(
    replica: &mut Replica<M>,
    command: &Command,
    reloads: bool,
) -> Result<Observed, String> {
    let (result, _) = call("apply", || Ok(replica.apply(command.clone())))?;
    if reloads {
        let saved = call("save", || replica.save())?;
        load(replica, saved, command)?;
    }
    Ok(Observed { result: result.data, state: observe(replica)? })
}

/// Loads a state whose last command is `last`.
fn load<M: StateMachine>(replica: &mut Replica<M>, saved: Saved, last: &Command) -> Result<(), String> {
    replica.unload(last.number);
    let loaded =
        call("load", || Loaded::read(&mut BufReader::new(saved.reader), last.version, Overrides::of::<M>()))?;
    replica.install(loaded, Position { number: last.number, term: last.term, version: last.version });
    Ok(())
}

fn observe<M: StateMachine>(replica: &Replica<M>) -> Result<State, String> {
    Ok(match call("digest", || Ok(replica.digest()))? {
        Some(digest) => State::Digest(digest),
        None => State::Saved(call("save", || unordered_hash(replica))?),
    })
}

fn call<T>(method: &str, code: impl FnOnce() -> Result<T, SaveError>) -> Result<T, String> {
    let result = catch(code).and_then(|result| result.map_err(|error| error.to_string()));
    result.map_err(|error| format!("failed in {method}: {error}"))
}

fn unordered_hash<M: StateMachine>(replica: &Replica<M>) -> Result<Vec<u8>, SaveError> {
    let (mut bytes, mut counts) = (Vec::new(), [0_u32; 256]);
    io::copy(&mut replica.save_machine()?.0.reader, &mut bytes)?;
    for byte in bytes {
        if let Some(count) = counts.get_mut(usize::from(byte)) {
            *count += 1;
        }
    }
    Ok(Sha256::digest(counts.map(u32::to_le_bytes).as_flattened()).to_vec())
}

//! Checks an upgrade, by comparing replicas that restart as either build with a reference that never restarts.
//!
//! Two builds may save equal states differently, so a state is loaded by the reference's build before it is compared.

mod report;
#[cfg(test)]
mod tests;

use std::fmt;

use bytes::Bytes;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

pub use self::report::{Phase, UpgradeError};
use super::divergence::show;
use super::{Check, Kind, Observed, State, call, load, log, observe, unordered_hash};
use crate::machine::StateMachine;
use crate::replica::Replica;
use crate::version;
use crate::wire::Command;

/// Runs [`Check::run_upgrade`] with the default settings.
///
/// # Errors
/// The phase and the command at which the builds differ or fail.
pub fn check_upgrade<Old: StateMachine, New: StateMachine>(
    commands: &[impl AsRef<[u8]>],
    new_commands: &[impl AsRef<[u8]>],
) -> Result<Vec<Vec<u8>>, UpgradeError> {
    Check::new().run_upgrade::<Old, New>(commands, new_commands)
}

impl Check {
    /// Checks every [`Phase`] of an upgrade from the build `Old` to `New`. Returns the results of `commands`, which both builds know,
    /// and then those of `new_commands`, which follow the rise to the newest version of `New`.
    ///
    /// The new commands are also tried before the rise, because a rollback would replay them: until then, `New` must treat them as
    /// `Old` does. Builds that declare no versions have no rise. States are compared as by [`run`](Self::run), which each build should
    /// pass first.
    ///
    /// # Errors
    /// The phase and the command at which the builds differ or fail.
    pub fn run_upgrade<Old: StateMachine, New: StateMachine>(
        &self,
        commands: &[impl AsRef<[u8]>],
        new_commands: &[impl AsRef<[u8]>],
    ) -> Result<Vec<Vec<u8>>, UpgradeError> {
        let all = commands.iter().map(AsRef::as_ref).chain(new_commands.iter().map(AsRef::as_ref));
        let all: Vec<Bytes> = all.map(Bytes::copy_from_slice).collect();
        let (from, to) = (*Old::supported_versions().end(), *New::supported_versions().end());
        check_declarations::<Old, New>().map_err(|detail| UpgradeError::declaration(detail, self.seed))?;
        let mut random = StdRng::seed_from_u64(self.seed);
        let log = log(&all, from, &mut random);
        let mut stage = Stage { check: *self, log, reference: Build::Old, old_version: from };
        let results = stage.run::<Old, New>(&mut random)?;
        if to == from {
            return Ok(results);
        }
        stage.insert_rise(commands.len(), to);
        let mut results = stage.run::<Old, New>(&mut random)?;
        stage.check_version_is_used::<Old, New>(commands.len())?;
        results.remove(commands.len());
        Ok(results)
    }
}

fn check_declarations<Old: StateMachine, New: StateMachine>() -> Result<(), String> {
    version::check_declaration(&Old::default())?;
    version::check_declaration(&New::default())?;
    let (from, supported) = (*Old::supported_versions().end(), New::supported_versions());
    if supported.contains(&from) {
        return Ok(());
    }
    Err(format!(
        "the old build runs at version {from}, and the new one supports {supported:?}: add version {from} to it"
    ))
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Build {
    Old,
    New,
}

impl fmt::Display for Build {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Old => "the old build",
            Self::New => "the new build",
        })
    }
}

/// What went wrong at one command.
struct Fault {
    kind: Kind,
    detail: String,
    /// The old build has loaded a state that the new one saved.
    is_rollback: bool,
}

/// A log, and the build that applies all of it as the reference.
struct Stage {
    check: Check,
    log: Vec<Command>,
    reference: Build,
    old_version: u32,
}

impl Stage {
    /// Raises the version after `count` commands. Only the new build can then apply the whole log.
    fn insert_rise(&mut self, count: usize, version: u32) {
        self.log.insert(count, Command { term: 1, skipped: true, ..Command::default() });
        for (command, number) in self.log.iter_mut().zip(1..).skip(count) {
            (command.number, command.version) = (number, version);
        }
        self.reference = Build::New;
    }

    /// Replica 1 is the new build and never restarts. Replicas 2 and 3 change builds after every command, and the rest at random.
    fn run<Old: StateMachine, New: StateMachine>(
        &self,
        random: &mut StdRng,
    ) -> Result<Vec<Vec<u8>>, UpgradeError> {
        let (mut reference, mut expected) = (Process::<Old, New>::start(self.reference), Vec::new());
        for command in &self.log {
            let observed = reference
                .apply(command)
                .and_then(|result| Ok(Observed { result, state: reference.observe()? }));
            expected.push(observed.map_err(|fault| self.error(command, fault))?);
        }
        for replica in 1..self.check.replicas.max(4) {
            let first = if replica % 2 == 0 && self.allows_old(0) { Build::Old } else { Build::New };
            let mut process = Process::<Old, New>::start(first);
            for (index, (command, expected)) in self.log.iter().zip(&expected).enumerate() {
                let (is_old, allows_old) = (process.build() == Build::Old, self.allows_old(index + 1));
                let restarts = matches!(replica, 2 | 3) || (replica > 3 && random.random_ratio(1, 4));
                let next = if is_old || !allows_old { Build::New } else { Build::Old };
                let next = (restarts || (is_old && !allows_old)).then_some(next);
                self.step(&mut process, command, expected, next)
                    .map_err(|fault| self.error(command, fault))?;
            }
        }
        Ok(expected.into_iter().map(|observed| observed.result.into()).collect())
    }

    /// Finds a new layout that is saved before the rise, even if the old build loads it by ignoring fields.
    fn check_version_is_used<Old: StateMachine, New: StateMachine>(
        &self,
        rise: usize,
    ) -> Result<(), UpgradeError> {
        let Some(last) = self.log.iter().take(rise).next_back() else { return Ok(()) };
        let saved = |build, count| {
            let mut process = Process::<Old, New>::start(build);
            let applied =
                self.log.iter().take(count).try_for_each(|command| process.apply(command).map(drop));
            applied.and_then(|()| process.saved_contents()).map_err(|fault| self.error(last, fault))
        };
        let (old, early) = (saved(Build::Old, rise)?, saved(Build::New, rise)?);
        if old != early && old == saved(Build::Old, rise)? && early == saved(Build::New, rise + 1)? {
            let what = "ignores its version when it saves: it writes the same before and after the rise, and not what the old build writes";
            return Err(self.error(last, Process::<Old, New>::start(Build::New).fault(Kind::State, what)));
        }
        Ok(())
    }

    /// Whether the old build may apply the command at this index, or run at the end of the log.
    fn allows_old(&self, index: usize) -> bool {
        self.log.get(index).or(self.log.last()).is_some_and(|command| command.version == self.old_version)
    }

    /// Applies a command, restarts the replica as `next` if that is set, and compares it with the reference.
    fn step<Old: StateMachine, New: StateMachine>(
        &self,
        process: &mut Process<Old, New>,
        command: &Command,
        expected: &Observed,
        next: Option<Build>,
    ) -> Result<(), Fault> {
        let (result, reference) = (process.apply(command)?, self.reference);
        if result != expected.result {
            let (own, other) = (show(&result), show(&expected.result));
            return Err(process.fault(
                Kind::Result,
                &format!("returned {own}, but a replay by {reference} returned {other}"),
            ));
        }
        if let Some(next) = next {
            *process = process.restart(next, command)?;
        }
        let differs = |what| format!("{what} than {reference} after a replay");
        match (process.observe()?, &expected.state) {
            (State::Digest(own), State::Digest(other)) if own != *other => {
                Err(process.fault(Kind::State, &differs("has a different digest")))
            }
            (own, other) if process.build() == reference => {
                if own == *other {
                    Ok(())
                } else {
                    Err(process.fault(Kind::State, &differs("saved different contents")))
                }
            }
            (_, other) => {
                let loaded = process.restart(reference, command)?;
                // Replica 1 has shown that the new build's own states load, so a later difference comes from this process's load.
                let suspect = if process.origin.is_some() { &*process } else { &loaded };
                if loaded.observe()? == *other {
                    Ok(())
                } else {
                    Err(suspect.fault(Kind::State, &differs("has a different state")))
                }
            }
        }
    }

    fn error(&self, command: &Command, fault: Fault) -> UpgradeError {
        let phase = match (command.version == self.old_version, fault.is_rollback) {
            (true, false) => Phase::Mixed,
            (true, true) => Phase::Rollback,
            (false, _) if command.skipped => Phase::Rise,
            (false, _) => Phase::AfterRise,
        };
        UpgradeError::at(phase, command, fault, self.check.seed)
    }
}

/// A replica between two restarts.
struct Process<Old, New> {
    replica: Either<Old, New>,
    /// The build whose state it loaded, and the last command in that state.
    origin: Option<(Build, u64)>,
}

enum Either<Old, New> {
    Old(Replica<Old>),
    New(Replica<New>),
}

impl<Old: StateMachine, New: StateMachine> Process<Old, New> {
    fn start(build: Build) -> Self {
        let replica = match build {
            Build::Old => Either::Old(Replica::default()),
            Build::New => Either::New(Replica::default()),
        };
        Self { replica, origin: None }
    }

    const fn build(&self) -> Build {
        match self.replica {
            Either::Old(_) => Build::Old,
            Either::New(_) => Build::New,
        }
    }

    fn apply(&mut self, command: &Command) -> Result<Bytes, Fault> {
        let applied = call("apply", || match &mut self.replica {
            Either::Old(replica) => Ok(replica.apply(command.clone())),
            Either::New(replica) => Ok(replica.apply(command.clone())),
        });
        applied.map(|(result, _)| result.data).map_err(|error| self.fault(Kind::Failure, &error))
    }

    fn observe(&self) -> Result<State, Fault> {
        let state = match &self.replica {
            Either::Old(replica) => observe(replica),
            Either::New(replica) => observe(replica),
        };
        state.map_err(|error| self.fault(Kind::Failure, &error))
    }

    fn saved_contents(&self) -> Result<Vec<u8>, Fault> {
        let hash = call("save", || match &self.replica {
            Either::Old(replica) => unordered_hash(replica),
            Either::New(replica) => unordered_hash(replica),
        });
        hash.map_err(|error| self.fault(Kind::Failure, &error))
    }

    /// Starts `build` from this process's state, whose last command is `last`.
    fn restart(&self, build: Build, last: &Command) -> Result<Self, Fault> {
        let saved = call("save", || match &self.replica {
            Either::Old(replica) => replica.save(),
            Either::New(replica) => replica.save(),
        });
        let saved = saved.map_err(|error| self.fault(Kind::Failure, &error))?;
        let mut next = Self { origin: Some((self.build(), last.number)), ..Self::start(build) };
        let loaded = match &mut next.replica {
            Either::Old(replica) => load(replica, saved, last),
            Either::New(replica) => load(replica, saved, last),
        };
        loaded.map_err(|error| next.fault(Kind::Failure, &error))?;
        Ok(next)
    }

    fn fault(&self, kind: Kind, what: &str) -> Fault {
        let origin = self
            .origin
            .map(|(saver, number)| format!(", given the state that {saver} saved after command {number},"));
        Fault {
            kind,
            detail: format!("{}{} {what}", self.build(), origin.unwrap_or_default()),
            is_rollback: self.build() == Build::Old && self.origin.is_some(),
        }
    }
}

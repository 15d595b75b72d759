//! The trait that an application implements.

use std::io::{BufRead, Write};
use std::ops::RangeInclusive;
use std::time::{Duration, SystemTime};

/// Why a saved state cannot be loaded.
pub type LoadError = Box<dyn std::error::Error + Send + Sync>;

/// Why a state cannot be saved.
pub type SaveError = Box<dyn std::error::Error + Send + Sync>;

/// A method that saves a state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SaveMethod {
    /// [`StateMachine::save`].
    Save,
    /// [`StateMachine::save_to`].
    SaveTo,
}

/// The state that an application replicates. [`Default`] is the empty state.
///
/// A panic in one of these methods is reported to the member, which shows it in its status. A panic while applying or loading then
/// aborts the process, because the state may be half changed. After a panic while saving or in `digest` the replica keeps serving,
/// unless the program is built with `panic = "abort"`.
///
/// These methods must not propose or read: see [`Error::is_reentrant`](crate::Error::is_reentrant).
pub trait StateMachine: Default + Send + 'static {
    /// Set this to false to save with [`save`](Self::save) although [`save_to`](Self::save_to) is overridden. The build still loads streamed
    /// states, so it can come before or after one that streams.
    const STREAMING: bool = true;

    /// Names the method with which builds on a library before 0.6.0 have saved, because their states do not record it. A state machine
    /// that streams refuses those states without it.
    const UNRECORDED_METHOD: Option<SaveMethod> = None;

    /// Applies a command and returns its result, of at most 512 KiB. Reject an invalid command with a result, never with a panic.
    fn apply(&mut self, command: &[u8]) -> Vec<u8>;

    /// Serializes the whole state. Another process loads it, possibly of another build: see
    /// [`supported_versions`](Self::supported_versions).
    fn save(&self) -> Vec<u8>;

    /// Restores a saved state. The previous state has been dropped.
    ///
    /// # Errors
    /// If the format is unknown to this build. The error is logged and reported to the member, and the load is retried.
    fn load(state: &[u8]) -> Result<Self, LoadError>;

    /// Applies a command with its [`Context`]. If you override this, the library no longer calls [`apply`](Self::apply),
    /// whose body can be `self.apply_with(command, &Context::default())`.
    fn apply_with(&mut self, command: &[u8], context: &Context) -> Vec<u8> {
        let _ = context;
        self.apply(command)
    }

    /// Returns a fingerprint of the state, which the members compare to detect divergence that no result has shown yet.
    ///
    /// It must be equal for equal states, also after a load and across builds. Over 1 KiB, its SHA-256 is sent instead, so
    /// `Some(self.save())` works if `save` is deterministic. Commands and reads wait while it runs. If the empty state returns `None`,
    /// the member never asks.
    fn digest(&self) -> Option<Vec<u8>> {
        None
    }

    /// Streams the state, so that it is never in memory twice. If you override this, the library no longer calls [`save`](Self::save).
    /// [`Application::start`](crate::Application::start) calls it once on the empty state, to learn whether it is overridden.
    ///
    /// The writer is buffered. Beyond 1 MiB it writes to an unlinked file in [`std::env::temp_dir`], or to memory if that directory
    /// is not writable. Commands and reads wait until this returns, but not for the upload.
    ///
    /// # Errors
    /// An error is logged and reported to the member, and the replica keeps serving. The default implementation returns a private
    /// error that makes the library call `save`.
    fn save_to(&self, writer: &mut dyn Write) -> Result<(), SaveError> {
        let _ = writer;
        Err(NotImplemented("save_to").into())
    }

    /// Restores what this build has saved, while it arrives from the member. If you also override [`save_to`](Self::save_to),
    /// [`load`](Self::load) still gets the states that [`save`](Self::save) wrote in an earlier build.
    ///
    /// # Errors
    /// As for `load`. Pass on the reader's errors: it fails if the connection breaks.
    fn load_from(reader: &mut dyn BufRead) -> Result<Self, LoadError> {
        let mut state = Vec::new();
        reader.read_to_end(&mut state)?;
        Self::load(&state)
    }

    /// Declares the oldest and the newest application version that this build supports. It must always return the same range.
    ///
    /// A new cluster starts at the newest version of its first replica. The version rises once all replicas support a higher one, and
    /// you can roll back until then. The member refuses a replica that does not support the version that it would need.
    ///
    /// With more than one version, [`save_version`](Self::save_version) and [`load_version`](Self::load_version) are required.
    /// [`Application::start`](crate::Application::start) checks that by saving and loading the empty state.
    #[must_use]
    fn supported_versions() -> RangeInclusive<u32> {
        0..=0
    }

    /// Writes the state in the layout of `version`, the one in force, so that every build that supports that version can load it. If
    /// you declare versions and override this, it replaces `save` and [`save_to`](Self::save_to).
    ///
    /// # Errors
    /// As for `save_to`.
    fn save_version(&self, writer: &mut dyn Write, version: u32) -> Result<(), SaveError> {
        let _ = (writer, version);
        Err(NotImplemented("save_version").into())
    }

    /// Restores a state that was saved at `version`. If you declare versions and override this, it replaces `load` and
    /// [`load_from`](Self::load_from).
    ///
    /// # Errors
    /// As for `load_from`.
    fn load_version(reader: &mut dyn BufRead, version: u32) -> Result<Self, LoadError> {
        let _ = (reader, version);
        Err(NotImplemented("load_version").into())
    }

    /// Replaces [`digest`](Self::digest) if you declare versions. All builds must return the same digest at the same `version`.
    fn digest_version(&self, version: u32) -> Option<Vec<u8>> {
        let _ = version;
        self.digest()
    }
}

/// Replicated facts about a command. They are the same on every replica and on every replay.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Context {
    /// The command's position in the log, from 1. Retries and skipped commands leave gaps. Numbers repeat after a backup is
    /// restored, so give other systems the [`fencing_token`](Self::fencing_token) instead.
    pub number: u64,
    /// Milliseconds since the Unix epoch. It never decreases, and is 0 for a stored command without a time.
    pub time_millis: u64,
    /// A seed for a random number generator; not for secrets. It is `number` for a stored command without a seed.
    pub seed: u64,
    /// The application version in force at this command. Apply the command as every build of that version does.
    pub version: u32,
}

impl Context {
    /// Builds a context, for tests that call [`StateMachine::apply_with`] directly. A `seed` of 0 is replaced by `number`.
    #[must_use]
    pub const fn new(number: u64, time_millis: u64, seed: u64) -> Self {
        Self { number, time_millis, seed: if seed == 0 { number } else { seed }, version: 0 }
    }

    /// Sets the version, which is 0 in a new context.
    #[must_use]
    pub const fn with_version(mut self, version: u32) -> Self {
        self.version = version;
        self
    }

    /// Returns `(time_millis << 20) + number`, which rises with every command. It also rises across a restore, because the clock does.
    ///
    /// It fits an `i64` but not a double, so send it as a string in JSON. For a command without a time it equals `number`.
    #[must_use]
    pub const fn fencing_token(&self) -> u64 {
        (self.time_millis << 20).wrapping_add(self.number)
    }

    /// Returns `time_millis` as a [`SystemTime`].
    #[must_use]
    pub fn time(&self) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_millis(self.time_millis)
    }
}

/// Tells a state machine that does not override the named method from one whose method failed.
#[derive(Debug, thiserror::Error)]
#[error("this state machine does not implement {0}")]
pub(crate) struct NotImplemented(pub(crate) &'static str);

/// The type's name without module paths, which differ between the binaries of one application. At most 256 bytes.
pub(crate) fn name<M>() -> String {
    let is_separator = |letter: char| !letter.is_alphanumeric() && letter != '_' && letter != ':';
    let paths = std::any::type_name::<M>().split_inclusive(is_separator);
    let mut name: String = paths.filter_map(|path| path.rsplit("::").next()).collect();
    while name.len() > 256 {
        name.pop();
    }
    name
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_keeps_type_arguments_and_drops_module_paths() {
        assert_eq!(name::<Context>(), "Context");
        assert_eq!(name::<Result<Context, Duration>>(), "Result<Context, Duration>");
    }

    #[test]
    fn a_fencing_token_adds_the_number_to_the_shifted_time() {
        assert_eq!(Context::new(3 << 20, 1, 0).fencing_token(), 4 << 20);
    }

    #[test]
    fn a_command_without_a_seed_uses_its_number() {
        assert_eq!((Context::new(7, 0, 0).seed, Context::new(7, 0, 9).seed), (7, 9));
    }
}

//! The state machines of the conformance suite.

use std::io::{BufRead, Write};
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{LazyLock, OnceLock};
use std::{env, str, thread};

use outrigger_client::{Context, LoadError, SaveError, SaveMethod, StateMachine};

pub(crate) static SAVES: AtomicU64 = AtomicU64::new(0);
pub(crate) static LOADS: AtomicU64 = AtomicU64::new(0);
/// Makes the calls of the command `nested`, and returns their error kinds.
pub(crate) static NESTED: OnceLock<Box<dyn Fn() -> String + Send + Sync>> = OnceLock::new();

static VERSIONS: LazyLock<RangeInclusive<u32>> = LazyLock::new(|| {
    let number = |name| env::var(name).ok()?.parse().ok();
    number("APP_VERSION").map_or(0..=0, |newest| number("APP_MIN_VERSION").unwrap_or(1)..=newest)
});

/// Implements `save` and `load`. `IS_OTHER` only changes the type's name.
#[derive(Debug, Default)]
pub(crate) struct Machine<const IS_OTHER: bool> {
    value: u64,
    trail: u64,
    blob: Vec<u8>,
}

/// Also implements `save_to` and `load_from`. `UNRECORDED` is a `SessionState.method`.
#[derive(Debug, Default)]
pub(crate) struct StreamingMachine<const STREAMING: bool, const UNRECORDED: u8>(Machine<false>);

const STREAM_PREFIX: [u8; 9] = *b"streamed\n";

/// The result of a read.
pub(crate) trait Summary: StateMachine {
    fn summary(&self) -> String;
}

impl<const IS_OTHER: bool> Summary for Machine<IS_OTHER> {
    fn summary(&self) -> String {
        format!("{} {} {}", self.value, self.trail, self.blob.len())
    }
}

impl<const STREAMING: bool, const UNRECORDED: u8> Summary for StreamingMachine<STREAMING, UNRECORDED> {
    fn summary(&self) -> String {
        self.0.summary()
    }
}

impl<const IS_OTHER: bool> Machine<IS_OTHER> {
    /// Returns `None` for an invalid command.
    #[allow(clippy::panic, reason = "the suite asks for a crash")]
    fn execute(&mut self, command: &str, context: &Context) -> Option<String> {
        let is_odd = env::var_os("DRIVER_ODD").is_some();
        Some(match command.split_once(' ').unwrap_or((command, "")) {
            ("add", amount) => {
                self.value = self.value.wrapping_add(amount.parse().ok()?);
                self.value.to_string()
            }
            ("get", "") => self.summary(),
            ("context", "") => {
                let parts = [context.number, context.time_millis, context.seed];
                self.record(&parts)
            }
            ("version", "") => {
                let parts = [context.version.into(), context.fencing_token()];
                self.record(&parts)
            }
            ("busy", millis) => {
                let end = std::time::Instant::now() + std::time::Duration::from_millis(millis.parse().ok()?);
                while std::time::Instant::now() < end {
                    std::hint::spin_loop();
                }
                self.value += 1;
                self.value.to_string()
            }
            ("slow", millis) => {
                std::thread::sleep(std::time::Duration::from_millis(if is_odd {
                    0
                } else {
                    millis.parse().ok()?
                }));
                self.value += 1;
                self.value.to_string()
            }
            ("large", length) => "x".repeat(length.parse().ok()?),
            ("fill", length) => {
                let length = length.parse().ok()?;
                self.blob = Vec::new();
                self.blob.resize(length, b'x');
                length.to_string()
            }
            ("odd-result", "") => if is_odd { "odd" } else { "even" }.to_owned(),
            ("odd-state", "") => {
                self.trail = self.trail.wrapping_add(is_odd.into());
                String::new()
            }
            ("poison", "") => panic!("poisoned"),
            ("nested", "") => NESTED.wait()(),
            _ => return None,
        })
    }

    /// Adds parts of a context to the trail, and returns them as a result.
    fn record(&mut self, parts: &[u64]) -> String {
        self.trail = parts.iter().copied().fold(self.trail.wrapping_mul(31), u64::wrapping_add);
        Vec::from_iter(parts.iter().map(u64::to_string)).join(" ")
    }

    fn write(&self, writer: &mut dyn Write) -> Result<(), SaveError> {
        count(&SAVES);
        writeln!(writer, "{}", self.summary())?;
        if env::var_os("DRIVER_FAIL_SAVE").is_some() {
            return Err("disk on fire".into());
        }
        Ok(writer.write_all(&self.blob)?)
    }

    fn read(reader: &mut dyn BufRead) -> Result<Self, LoadError> {
        let mut header = String::new();
        reader.read_line(&mut header)?;
        let numbers: Vec<u64> = header.split_whitespace().map(str::parse).collect::<Result<_, _>>()?;
        let [value, trail, length] = numbers[..] else {
            return Err(format!("invalid header {header:?}").into());
        };
        let mut blob = vec![0; length.try_into()?];
        reader.read_exact(&mut blob)?;
        let expected = [b'x'; 4096];
        if !blob.chunks(expected.len()).all(|chunk| expected.starts_with(chunk))
            || !reader.fill_buf()?.is_empty()
        {
            return Err("the blob is corrupt".into());
        }
        count(&LOADS);
        Ok(Self { value, trail, blob })
    }
}

impl<const IS_OTHER: bool> StateMachine for Machine<IS_OTHER> {
    fn apply(&mut self, command: &[u8]) -> Vec<u8> {
        self.apply_with(command, &Context::default())
    }

    #[allow(clippy::expect_used, reason = "`save` can only fail by panicking")]
    fn save(&self) -> Vec<u8> {
        let mut state = Vec::new();
        self.write(&mut state).expect("saving");
        state
    }

    fn load(mut state: &[u8]) -> Result<Self, LoadError> {
        Self::read(&mut state)
    }

    fn apply_with(&mut self, command: &[u8], context: &Context) -> Vec<u8> {
        let result = str::from_utf8(command).ok().and_then(|command| self.execute(command, context));
        result.map_or_else(|| b"bad".to_vec(), String::into_bytes)
    }

    fn digest(&self) -> Option<Vec<u8>> {
        Some(self.summary().into_bytes())
    }

    fn supported_versions() -> RangeInclusive<u32> {
        VERSIONS.clone()
    }

    fn save_version(&self, writer: &mut dyn Write, version: u32) -> Result<(), SaveError> {
        writer.write_all(prefix(version))?;
        self.write(writer)
    }

    fn load_version(reader: &mut dyn BufRead, version: u32) -> Result<Self, LoadError> {
        let mut found = vec![0; prefix(version).len()];
        reader.read_exact(&mut found)?;
        if found != prefix(version) {
            return Err(format!("the state is not of version {version}").into());
        }
        Self::read(reader)
    }
}

impl<const STREAMING: bool, const UNRECORDED: u8> StateMachine for StreamingMachine<STREAMING, UNRECORDED> {
    const STREAMING: bool = STREAMING;
    const UNRECORDED_METHOD: Option<SaveMethod> = match UNRECORDED {
        1 => Some(SaveMethod::Save),
        2 => Some(SaveMethod::SaveTo),
        _ => None,
    };

    fn apply(&mut self, _: &[u8]) -> Vec<u8> {
        unreachable!("the library calls apply_with")
    }

    fn save(&self) -> Vec<u8> {
        self.0.save()
    }

    fn load(state: &[u8]) -> Result<Self, LoadError> {
        Machine::load(state).map(Self)
    }

    fn apply_with(&mut self, command: &[u8], context: &Context) -> Vec<u8> {
        self.0.apply_with(command, context)
    }

    fn digest(&self) -> Option<Vec<u8>> {
        self.0.digest()
    }

    fn save_to(&self, writer: &mut dyn Write) -> Result<(), SaveError> {
        writer.write_all(&STREAM_PREFIX)?;
        self.0.write(writer)
    }

    fn load_from(reader: &mut dyn BufRead) -> Result<Self, LoadError> {
        let mut found = [0; STREAM_PREFIX.len()];
        reader.read_exact(&mut found)?;
        if found != STREAM_PREFIX {
            return Err("the state was not streamed".into());
        }
        Machine::read(reader).map(Self)
    }

    fn supported_versions() -> RangeInclusive<u32> {
        VERSIONS.clone()
    }

    fn save_version(&self, writer: &mut dyn Write, version: u32) -> Result<(), SaveError> {
        self.0.save_version(writer, version)
    }

    fn load_version(reader: &mut dyn BufRead, version: u32) -> Result<Self, LoadError> {
        Machine::load_version(reader, version).map(Self)
    }
}

/// What a saved state begins with.
const fn prefix(version: u32) -> &'static [u8] {
    if version == 2 { b"v2\n" } else { b"" }
}

/// Counts a call, except those with which `Application::start` examines the state machine on the main thread.
fn count(calls: &AtomicU64) {
    if thread::current().name() != Some("main") {
        calls.fetch_add(1, Ordering::Relaxed);
    }
}

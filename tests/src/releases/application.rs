//! An application on the Rust client library whose state is the list of its commands.
//!
//! The fixtures contain its commands and saved states, so their encoding must not change.

use std::io::{self, BufRead, Write};
use std::ops::RangeInclusive;

use anyhow::{Result, ensure};
use futures::future::try_join_all;
use outrigger_client::{Application, Context, LoadError, SaveError, StateMachine};

use crate::cluster::{ClusterMember, STEP};
use crate::wait;

/// Four commands of this size trigger a save at `--app-limit-bytes=1MiB`.
const COMMAND_SIZE_BYTES: usize = 20 << 10;
/// Items that start with this keep the time and seed of their command, after a space.
pub const STAMPED: &str = "stamped";

/// The application beside one member, which supports the versions 0 to `NEWEST`. It disconnects on drop.
#[derive(Debug)]
pub struct ListApp<const NEWEST: u32 = 0>(Application<List<NEWEST>>);

/// The application for the fixtures whose version is above 0. As the first replica of an unused log, it would set the version to 2.
pub type VersionedListApp = ListApp<2>;

#[derive(Debug, Default)]
struct List<const NEWEST: u32>(Vec<String>);

impl ListApp {
    /// Starts with an empty state, without waiting for the member.
    ///
    /// # Errors
    /// When the library does not start.
    pub fn start(member: &ClusterMember) -> Result<Self> {
        Ok(Self(Application::start(&member.app().to_string())?))
    }

    /// Connects with an empty state and waits until it has caught up.
    ///
    /// # Errors
    /// When it does not catch up in time.
    pub async fn connect(member: &ClusterMember) -> Result<Self> {
        Self::connect_with_versions(member).await
    }
}

impl<const NEWEST: u32> ListApp<NEWEST> {
    /// As [`ListApp::connect`], for any range of versions.
    ///
    /// # Errors
    /// When it does not catch up in time.
    pub async fn connect_with_versions(member: &ClusterMember) -> Result<Self> {
        let app = Self(Application::start(&member.app().to_string())?);
        wait::until_ok("the application's state", STEP, async || app.items().await).await?;
        Ok(app)
    }

    /// The application version in force.
    ///
    /// # Errors
    /// When the read times out.
    pub async fn version(&self) -> Result<u32> {
        Ok(self.0.version().await?)
    }

    /// Reads the list linearizably.
    ///
    /// # Errors
    /// When the read times out.
    pub async fn items(&self) -> Result<Vec<String>> {
        Ok(self.0.read(|list| list.0.clone()).await?)
    }

    /// Appends `count` items, each in a session that has the item's name.
    ///
    /// # Errors
    /// When a command fails.
    pub async fn append(&self, prefix: &str, count: usize) -> Result<()> {
        for number in 0..count {
            let item = format!("{prefix}-{number}");
            let command = format!("{item:COMMAND_SIZE_BYTES$}");
            self.0.propose_as(item.as_bytes(), command.as_bytes()).await?;
        }
        Ok(())
    }

    /// As [`ListApp::append`], with small concurrent commands, which share a log entry from feature level 3 on.
    ///
    /// # Errors
    /// When a command fails.
    pub async fn append_at_once(&self, prefix: &str, count: usize) -> Result<()> {
        let items: Vec<String> = (0..count).map(|number| format!("{prefix}-{number}")).collect();
        try_join_all(items.iter().map(|item| self.0.propose_as(item.as_bytes(), item.as_bytes()))).await?;
        Ok(())
    }

    /// Appends `KEY/0` to `KEY/2` in one bulk call with an idempotency key, which needs feature level 4. Returns their positions.
    ///
    /// # Errors
    /// When a command fails.
    pub async fn append_in_bulk(&self, key: &str) -> Result<Vec<usize>> {
        let items = [0, 1, 2].map(|number| format!("{key}/{number}"));
        let results = self.0.propose_many_as(key.as_bytes(), &items, STEP).await?;
        results.iter().map(|result| Ok(std::str::from_utf8(result)?.parse()?)).collect()
    }

    /// Checks that a retry of each [`ListApp::append_in_bulk`] returns the original results and is not applied.
    ///
    /// # Errors
    /// When a key or its results were lost, or there was no such call.
    pub async fn check_bulk_keys(&self) -> Result<()> {
        let items = self.items().await?;
        ensure!(items.iter().any(|item| item.ends_with("/0")), "no bulk call has appended to {items:?}");
        for (first, item) in (1_usize..).zip(&items) {
            let Some(key) = item.strip_suffix("/0") else { continue };
            let positions = self.append_in_bulk(key).await?;
            ensure!(positions == [first, first + 1, first + 2], "key {key} returned {positions:?}");
        }
        ensure!(self.items().await? == items, "a retry was applied");
        Ok(())
    }

    /// Checks that a retry in each session returns the original result and is not applied.
    ///
    /// # Errors
    /// When a session or its result was lost.
    pub async fn check_sessions(&self) -> Result<()> {
        let items = self.items().await?;
        for (position, item) in (1_usize..).zip(&items) {
            let session = item.split(' ').next().unwrap_or_default();
            // The list does not show whether the command was padded, and only the same command is a retry.
            let padded = format!("{session:COMMAND_SIZE_BYTES$}");
            let result = match self.0.propose_as(session.as_bytes(), padded.as_bytes()).await {
                Err(error) if error.is_key_reused() => {
                    self.0.propose_as(session.as_bytes(), session.as_bytes()).await?
                }
                other => other?,
            };
            ensure!(
                result == position.to_string(),
                "session {item} returned {result:?}, expected {position}"
            );
        }
        ensure!(self.items().await? == items, "a retry was applied");
        Ok(())
    }
}

impl<const NEWEST: u32> StateMachine for List<NEWEST> {
    fn apply(&mut self, command: &[u8]) -> Vec<u8> {
        self.0.push(String::from_utf8_lossy(command.trim_ascii_end()).into_owned());
        self.0.len().to_string().into_bytes()
    }

    fn apply_with(&mut self, command: &[u8], context: &Context) -> Vec<u8> {
        let mut item = command.trim_ascii_end().to_vec();
        if command.starts_with(STAMPED.as_bytes()) {
            item.extend(format!(" time={} seed={}", context.time_millis, context.seed).bytes());
        }
        if context.version > 0 {
            item.extend(format!(" version={}", context.version).bytes());
        }
        self.apply(&item)
    }

    fn save(&self) -> Vec<u8> {
        self.0.join("\n").into_bytes()
    }

    fn load(state: &[u8]) -> Result<Self, LoadError> {
        Ok(Self(std::str::from_utf8(state)?.lines().map(str::to_owned).collect()))
    }

    fn supported_versions() -> RangeInclusive<u32> {
        0..=NEWEST
    }

    fn save_version(&self, writer: &mut dyn Write, version: u32) -> Result<(), SaveError> {
        writer.write_all(header(version).as_bytes())?;
        Ok(writer.write_all(&self.save())?)
    }

    fn load_version(reader: &mut dyn BufRead, version: u32) -> Result<Self, LoadError> {
        let state = io::read_to_string(reader)?;
        let items = state.strip_prefix(header(version).as_str());
        Self::load(items.ok_or_else(|| format!("the state was not saved at version {version}"))?.as_bytes())
    }
}

/// The start of a saved state, so that loading it with another version fails.
fn header(version: u32) -> String {
    if version == 0 { String::new() } else { format!("version {version}\n") }
}

//! An application on the Rust client library whose state is the list of its commands.
//!
//! The fixtures contain its commands and saved states, so their encoding must not change.

use anyhow::{Result, ensure};
use outrigger_client::{Application, Context, LoadError, StateMachine};

use crate::cluster::{ClusterMember, STEP};
use crate::wait;

/// Four commands of this size trigger a save at `--app-limit-bytes=1MiB`.
const COMMAND_SIZE_BYTES: usize = 20 << 10;
/// Items that start with this keep the time and seed of their command, after a space.
pub const STAMPED: &str = "stamped";

/// The application beside one member; it disconnects on drop.
#[derive(Debug)]
pub struct ListApp(Application<List>);

#[derive(Debug, Default)]
struct List(Vec<String>);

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
        let app = Self::start(member)?;
        wait::until_ok("the application's state", STEP, async || app.items().await).await?;
        Ok(app)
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

    /// Checks that a retry in each session returns the original result and is not applied.
    ///
    /// # Errors
    /// When a session or its result was lost.
    pub async fn check_sessions(&self) -> Result<()> {
        let items = self.items().await?;
        for (position, item) in (1_usize..).zip(&items) {
            let session = item.split(' ').next().unwrap_or_default();
            let result = self.0.propose_as(session.as_bytes(), b"retry").await?;
            ensure!(
                result == position.to_string(),
                "session {item} returned {result:?}, expected {position}"
            );
        }
        ensure!(self.items().await? == items, "a retry was applied");
        Ok(())
    }
}

impl StateMachine for List {
    fn apply(&mut self, command: &[u8]) -> Vec<u8> {
        self.0.push(String::from_utf8_lossy(command.trim_ascii_end()).into_owned());
        self.0.len().to_string().into_bytes()
    }

    fn apply_with(&mut self, command: &[u8], context: &Context) -> Vec<u8> {
        if !command.starts_with(STAMPED.as_bytes()) {
            return self.apply(command);
        }
        let stamp = format!(" time={} seed={}", context.time_millis, context.seed);
        self.apply(&[command.trim_ascii_end(), stamp.as_bytes()].concat())
    }

    fn save(&self) -> Vec<u8> {
        self.0.join("\n").into_bytes()
    }

    fn load(state: &[u8]) -> Result<Self, LoadError> {
        Ok(Self(std::str::from_utf8(state)?.lines().map(str::to_owned).collect()))
    }
}

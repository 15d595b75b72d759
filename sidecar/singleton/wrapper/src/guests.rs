//! The wrapper's side of its *guests*: commands that use the files during a run, although the wrapper has not started them.
//!
//! A guest is an init container, which takes its turn before the program, or a command of `kubectl outrigger exec`. Each runs under a
//! [helper](super::guest) that holds a connection to the wrapper, and kills the command when that ends.
//!
//! The helper sends a line with its container's name, which is empty for a command. The wrapper sends [`YES`] when the command may start,
//! and the helper sends the exit code once all its processes are gone.
//! A command runs under the filter, so a line with the name of the run's handover follows its [`YES`]. Another says that its changes are stored.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use outrigger_gate::Barrier as _;
use outrigger_replicator::Stored;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::UnixStream;
use tokio::sync::{Mutex, watch};
use tokio::time::{sleep, timeout};

use super::{TICK, control};
use crate::error::Result;

pub(super) const YES: u8 = b'y';
/// A container's name has at most 63 bytes.
const MAX_LINE_BYTES: u64 = 64;
/// How long the end of a run waits for its guests to be killed. A standby undoes what they write after that.
const DEPARTURE: Duration = Duration::from_secs(2);

/// Where guests connect, given the socket of the pod's hooks.
pub(super) fn socket_beside(hooks: &Path) -> PathBuf {
    hooks.with_extension("guests")
}

#[derive(Clone, Default)]
pub(super) struct Guests {
    /// The init containers that wait for their turn.
    waiting: Arc<Mutex<HashMap<String, UnixStream>>>,
    /// That of the program that runs. Each command has a receiver until it is gone.
    run: watch::Sender<Option<Admission>>,
}

/// What a command needs of a run.
#[derive(Clone)]
pub(super) struct Admission {
    pub(super) barrier: Stored,
    pub(super) handover: String,
}

/// An init container whose command runs.
pub(super) struct Turn(UnixStream);

impl Guests {
    pub(super) fn serve(&self, hooks: &Path) -> Result<()> {
        let guests = self.clone();
        control::listen(&socket_beside(hooks), move |stream| guests.clone().receive(stream))
    }

    async fn receive(self, mut stream: UnixStream) -> Result<()> {
        let mut line = String::new();
        BufReader::new((&mut stream).take(MAX_LINE_BYTES)).read_line(&mut line).await?;
        match line.strip_suffix('\n') {
            Some("") => return self.attend(stream).await,
            Some(name) => drop(self.waiting.lock().await.insert(name.to_owned(), stream)),
            None => {}
        }
        Ok(())
    }

    async fn attend(&self, mut stream: UnixStream) -> Result<()> {
        let mut run = self.run.subscribe();
        let Some(Admission { barrier, handover }) = run.borrow_and_update().clone() else { return Ok(()) };
        stream.write_all(&[&[YES], handover.as_bytes(), b"\n"].concat()).await?;
        let has_exited = tokio::select! {
            code = stream.read_u8() => code.is_ok(),
            _ = run.changed() => false,
        };
        if has_exited && barrier.wait().await {
            return Ok(stream.write_u8(YES).await?);
        }
        Turn(stream).dismiss().await;
        Ok(())
    }

    /// Lets commands run from now on.
    pub(super) fn admit_commands(&self, admission: Admission) {
        self.run.send_replace(Some(admission));
    }

    /// Kills the commands that run, and refuses new ones.
    pub(super) async fn dismiss_commands(&self) {
        self.run.send_replace(None);
        timeout(DEPARTURE, self.run.closed()).await.unwrap_or_default();
    }

    /// Waits until the init container has connected.
    pub(super) async fn expect(&self, container: &str) {
        while !self.waiting.lock().await.contains_key(container) {
            sleep(TICK).await;
        }
    }

    /// Starts an init container's command, unless that container is down.
    pub(super) async fn start(&self, container: &str) -> Option<Turn> {
        let mut stream = self.waiting.lock().await.remove(container)?;
        stream.write_u8(YES).await.ok().map(|()| Turn(stream))
    }
}

impl Turn {
    /// The command's exit code, or `None` if its container was killed.
    pub(super) async fn exit_code(&mut self) -> Option<u8> {
        self.0.read_u8().await.ok()
    }

    /// Kills the command, and waits until it is gone.
    pub(super) async fn dismiss(mut self) {
        // If this fails, the helper has ended already.
        drop(self.0.shutdown().await);
        drop(timeout(DEPARTURE, self.exit_code()).await);
    }
}

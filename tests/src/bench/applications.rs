//! Starts a cluster with a counter as the state machine beside each member.

use std::net::SocketAddr;
use std::path::Path;

use anyhow::Result;
use outrigger_client::{Application, LoadError, StateMachine};
use tokio::sync::{Notify, oneshot};

use super::system::MEMBERS;
use super::{Side, System};
use crate::binaries;
use crate::cluster::Cluster;
use crate::counter_app::connected;
use crate::process::{Process, Spec};

/// Notifies its waiters whenever a Rust application begins to save its state.
pub(super) static SAVE_BEGAN: Notify = Notify::const_new();

/// Which client library the applications use.
#[derive(Clone, Copy, Debug)]
pub(super) enum Language {
    Rust,
    Python,
}

/// Starts members with these extra flags, and waits until each has its application.
pub(super) async fn with_apps(
    side: &Side,
    folder: &Path,
    language: Language,
    flags: &[String],
) -> Result<(System, Applications)> {
    let mut cluster = Cluster::prepare(&side.program, folder, MEMBERS).await?;
    cluster.has_apps = true;
    cluster.extra_flags.extend_from_slice(flags);
    cluster.spawn_all()?;
    cluster.found_and_form().await?;
    let apps = match language {
        Language::Rust => Applications::in_rust(cluster.members.iter().map(|member| member.app()).collect())?,
        Language::Python => Applications::in_python(&cluster, folder)?,
    };
    connected(&cluster).await?;
    Ok((System::Outrigger(Box::new(cluster)), apps))
}

/// A state machine as small as that of the Rust application.
const PYTHON: &str = "
import threading, outrigger
class Counter:
    value = 0
    def apply(self, command):
        self.value += len(command)
        return self.value.to_bytes(8, 'little')
    def save(self):
        return self.value.to_bytes(8, 'little')
    def load(self, state):
        self.value = int.from_bytes(state, 'little')
application = outrigger.start(Counter)
threading.Event().wait()
";

/// Counts the bytes of its commands. One that begins with `size ` makes the state as large as it says.
#[derive(Debug, Default)]
struct Counter {
    bytes: u64,
    rest: Vec<u8>,
}

impl StateMachine for Counter {
    fn apply(&mut self, command: &[u8]) -> Vec<u8> {
        self.bytes += command.len() as u64;
        let size =
            command.strip_prefix(b"size ").and_then(|size| std::str::from_utf8(size).ok()?.parse().ok());
        self.rest.resize(size.unwrap_or(self.rest.len()), 7);
        self.bytes.to_le_bytes().to_vec()
    }

    fn digest(&self) -> Option<Vec<u8>> {
        Some([self.bytes, self.rest.len() as u64].map(u64::to_le_bytes).concat())
    }

    fn save(&self) -> Vec<u8> {
        SAVE_BEGAN.notify_waiters();
        [&self.bytes.to_le_bytes(), self.rest.as_slice()].concat()
    }

    fn load(state: &[u8]) -> Result<Self, LoadError> {
        let (bytes, rest) = state.split_first_chunk().ok_or("fewer than 8 bytes")?;
        Ok(Self { bytes: u64::from_le_bytes(*bytes), rest: rest.to_vec() })
    }
}

/// The applications beside all members; they end with this.
#[derive(Debug)]
pub(super) enum Applications {
    /// On a thread of this process, which is not the load generator's.
    Rust {
        _end: oneshot::Sender<()>,
    },
    Python {
        _processes: Vec<Process>,
    },
}

impl Applications {
    fn in_rust(members: Vec<SocketAddr>) -> Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let (end, ended) = oneshot::channel::<()>();
        let run = move || {
            runtime.block_on(async {
                let start = |member: &SocketAddr| Application::<Counter>::start(&member.to_string());
                let running: Result<Vec<_>, _> = members.iter().map(start).collect();
                // The sender never sends; it is dropped.
                drop(ended.await);
                running.map(drop)
            })
        };
        std::thread::Builder::new().name("applications".to_owned()).spawn(run)?;
        Ok(Self::Rust { _end: end })
    }

    fn in_python(cluster: &Cluster, folder: &Path) -> Result<Self> {
        let python = binaries::client_in("application-python")?;
        let library = concat!(env!("CARGO_MANIFEST_DIR"), "/../sidecar/clients/python");
        let start = |member: &crate::cluster::ClusterMember| {
            let log = folder.join(format!("{}-app.log", member.name));
            let mut spec = Spec::new("the Python application", &python, log).argument("-c").argument(PYTHON);
            spec.environment.push(("PYTHONPATH".into(), library.into()));
            spec.environment.push(("OUTRIGGER_APP".into(), member.app().to_string().into()));
            Process::spawn(spec)
        };
        Ok(Self::Python { _processes: cluster.members.iter().map(start).collect::<Result<_>>()? })
    }
}

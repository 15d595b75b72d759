//! What the wrapper and its helpers are asked to do.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The default of `--probe-timeout`. A probe's command gets its timeout through it.
pub const TIMEOUT_VARIABLE: &str = "OUTRIGGER_PROBE_TIMEOUT";

/// The election and the program.
#[derive(Debug)]
pub struct Options {
    /// The election. Its keys have the prefix `NAME/`.
    pub name: String,
    /// The program and its arguments.
    pub command: Vec<OsString>,
    /// The lease's TTL, in whole seconds.
    pub ttl: Duration,
    /// The name of this candidate. The default is the host name.
    pub value: Option<String>,
    /// Where to serve the pod's probes and hooks. `None` outside a pod.
    pub socket: Option<PathBuf>,
    /// The files to store.
    pub files: Option<outrigger_replicator::Options>,
    /// The containers that run on the files before each run of the program, in this order.
    pub init_containers: Vec<String>,
    /// The program's startup probe.
    pub startup: Startup,
}

impl Options {
    pub(crate) fn routes(&self) -> &[outrigger_gate::Route] {
        self.files.as_ref().map_or(&[], |files| &files.routes)
    }
}

/// The program's startup probe. The kubelet would run it only once, while the pod is a standby.
#[derive(Debug)]
pub struct Startup {
    /// Its command, which is empty if there is no probe.
    pub startup_probe: Vec<OsString>,
    /// Seconds before the first attempt.
    pub startup_delay: u32,
    /// Seconds for each attempt.
    pub startup_period: u32,
    /// How many attempts may fail.
    pub startup_attempts: u32,
}

/// A helper of the wrapper. The wrapper starts `Exec` and `Watchdog` as `outrigger elect-hook VERB`, which must parse to them.
#[derive(Debug)]
pub enum Hook {
    /// Copies this program to a volume, and ends a hold.
    Install {
        /// The wrapper's socket.
        socket: PathBuf,
        /// The copy.
        to: PathBuf,
    },
    /// Sends a request to the wrapper, and runs the command if the response says so.
    Ask {
        /// The wrapper's socket.
        socket: PathBuf,
        /// Who asks.
        request: Request,
        /// The probe's `initialDelaySeconds`.
        delay: u32,
        /// It may be empty.
        command: Vec<OsString>,
    },
    /// Runs a command on the program's files, when the wrapper allows it.
    Guest {
        /// The wrapper's socket.
        socket: PathBuf,
        /// The init container whose command it is. Any other command runs once, beside the program.
        init_container: Option<String>,
        /// The command and its arguments.
        command: Vec<OsString>,
    },
    /// Probes a port, as the kubelet does.
    Check(Check),
    /// Waits, as a preStop hook of the type `sleep` does.
    Sleep {
        /// In seconds.
        duration: u32,
    },
    /// Becomes the program, which is killed when its parent dies.
    Exec {
        /// The parent's process ID.
        parent: i32,
        /// How the program is scheduled.
        scheduling: Scheduling,
        /// The program and its arguments.
        command: Vec<OsString>,
    },
    /// Runs the program, and kills all its processes at the last deadline from the wrapper.
    Watchdog(Watchdog),
}

/// How the program runs beside the wrapper.
#[derive(Clone, Debug, Default)]
pub struct Scheduling {
    /// It runs at nice 19.
    pub low_priority: bool,
    /// It runs only on these cores, if there are any.
    pub cores: Vec<usize>,
    /// Its soft limit of open files, which the wrapper has raised for the gate.
    pub open_files: Option<u64>,
    /// It has files. Whoever gets this option connects to the abstract socket with this name, and passes the filter's listener on there.
    pub filter: Option<String>,
}

impl Scheduling {
    pub(crate) fn flags(&self) -> impl Iterator<Item = String> {
        let cores = self.cores.iter().map(|core| format!("--core={core}"));
        let open_files = self.open_files.map(|limit| format!("--open-files={limit}"));
        let filter = self.filter.iter().map(|name| format!("--filter={name}"));
        cores.chain(open_files).chain(filter).chain(self.low_priority.then(|| "--low-priority".to_owned()))
    }
}

/// What the watchdog runs.
#[derive(Debug)]
pub struct Watchdog {
    /// The program's process group, or 0 for a new one.
    pub group: i32,
    /// The name of the abstract socket on which the wrapper listens.
    pub socket: String,
    /// How the program is scheduled.
    pub scheduling: Scheduling,
    /// The program and its arguments.
    pub command: Vec<OsString>,
}

/// A request on the wrapper's socket. The names are sent between releases.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// The container's startup probe.
    Candidate,
    /// Its liveness probe.
    Live,
    /// Its readiness probe.
    Ready,
    /// Its preStop hook.
    Stop,
    /// The sidecar is about to stop.
    Hold,
    /// The sidecar has started.
    Release,
}

/// A network probe.
#[derive(Debug)]
pub struct Check {
    /// What it sends.
    pub protocol: Protocol,
    /// The port.
    pub port: u16,
    /// The host's name or IP address.
    pub host: String,
    /// The HTTP path, or the gRPC service.
    pub path: String,
    /// HTTP headers, as `NAME:VALUE`.
    pub header: Vec<String>,
    /// Seconds until the probe fails.
    pub probe_timeout: u32,
}

/// The kind of a network probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// A connection.
    Tcp,
    /// A GET request.
    Http,
    /// The same, with TLS that verifies nothing.
    Https,
    /// gRPC's health check.
    Grpc,
}

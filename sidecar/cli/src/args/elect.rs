//! The arguments of `outrigger elect`, and of the helpers that it and the operator run.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand, ValueEnum};
use outrigger_wrapper::TIMEOUT_VARIABLE;

#[derive(Debug, Args)]
pub(crate) struct ElectArgs {
    /// The election. Its keys have the prefix NAME/, as with `etcdctl elect`
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub(crate) name: String,
    /// The program and its arguments. It must stay in the foreground
    #[arg(last = true, required = true)]
    pub(crate) command: Vec<OsString>,
    /// The lease's TTL, 2 to 3600. If the lease is not renewed, the program gets SIGTERM after 70% of it, and SIGKILL after 90%
    #[arg(long, value_name = "SECONDS", default_value_t = 5, value_parser = clap::value_parser!(u32).range(2..=3600))]
    pub(crate) ttl: u32,
    /// The name of this candidate [default: the host name]
    #[arg(long, value_name = "TEXT")]
    pub(crate) value: Option<String>,
    /// Where to serve the pod's probes and hooks
    #[arg(long, hide = true)]
    pub(crate) socket: Option<PathBuf>,
    /// A container that runs on the files before each run of the program. Repeatable
    #[arg(long, hide = true, value_name = "NAME", requires = "files", requires = "socket")]
    pub(crate) init_container: Vec<String>,
    #[command(flatten)]
    pub(crate) stored: super::files::StoredArgs,
    #[command(flatten)]
    pub(crate) startup: StartupArgs,
}

/// The program's startup probe. The kubelet would run it only once, while the pod is a standby.
#[derive(Debug, Args)]
pub(crate) struct StartupArgs {
    /// One word of the probe's command
    #[arg(long, hide = true, allow_hyphen_values = true)]
    pub(crate) startup_probe: Vec<OsString>,
    /// Seconds before the first attempt
    #[arg(long, hide = true, default_value_t = 0)]
    pub(crate) startup_delay: u32,
    /// Seconds for each attempt
    #[arg(long, hide = true, default_value_t = 10)]
    pub(crate) startup_period: u32,
    /// How many attempts may fail
    #[arg(long, hide = true, default_value_t = 3)]
    pub(crate) startup_attempts: u32,
}

/// Running pods have these commands in their spec, so they must stay compatible.
#[derive(Debug, Subcommand)]
pub(crate) enum HookVerb {
    /// Copy this program to a volume, and end a hold
    Install { socket: PathBuf, to: PathBuf },
    /// Send a request to `outrigger elect`, and run the command if its response says so
    Ask {
        socket: PathBuf,
        request: Request,
        /// The probe's initialDelaySeconds
        #[arg(long, default_value_t = 0)]
        delay: u32,
        #[arg(last = true)]
        command: Vec<OsString>,
    },
    /// Run a command on the program's files, when `outrigger elect` allows it
    Guest {
        socket: PathBuf,
        /// Run it before each run of the program, as this init container
        #[arg(long, value_parser = NonEmptyStringValueParser::new())]
        init_container: Option<String>,
        #[arg(last = true, required = true)]
        command: Vec<OsString>,
    },
    /// Probe a port, as the kubelet does
    Check(CheckArgs),
    /// Wait, as a preStop hook of the type `sleep` does
    Sleep {
        /// In seconds
        duration: u32,
    },
    /// Become the program, which is killed when its parent dies
    Exec {
        parent: i32,
        #[command(flatten)]
        scheduling: SchedulingArgs,
        #[arg(last = true, required = true)]
        command: Vec<OsString>,
    },
    /// Run the program, and kill all its processes at the last deadline from `outrigger elect`
    Watchdog(WatchdogArgs),
}

/// How the program gives way to `outrigger elect`.
#[derive(Debug, Args)]
pub(crate) struct SchedulingArgs {
    /// Run the program at nice 19
    #[arg(long)]
    pub(crate) low_priority: bool,
    /// Run it only on these cores
    #[arg(long = "core")]
    pub(crate) cores: Vec<usize>,
    /// Its soft limit of open files, which the wrapper has raised for the gate
    #[arg(long)]
    pub(crate) open_files: Option<u64>,
    /// The abstract socket on which the filter's listener is passed on
    #[arg(long)]
    pub(crate) filter: Option<String>,
}

/// Only the same binary passes these, so they may change.
#[derive(Debug, Args)]
pub(crate) struct WatchdogArgs {
    /// The program's process group, or 0 for a new one
    pub(crate) group: i32,
    /// The name of the abstract socket on which `outrigger elect` listens
    #[arg(long, default_value = "")]
    pub(crate) socket: String,
    #[command(flatten)]
    pub(crate) scheduling: SchedulingArgs,
    #[arg(last = true)]
    pub(crate) command: Vec<OsString>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Request {
    /// The container's startup probe
    Candidate,
    /// Its liveness probe
    Live,
    /// Its readiness probe
    Ready,
    /// Its preStop hook
    Stop,
    /// The sidecar is about to stop
    Hold,
    /// The sidecar has started
    Release,
}

#[derive(Debug, Args)]
pub(crate) struct CheckArgs {
    pub(crate) protocol: Protocol,
    pub(crate) port: u16,
    /// The kubelet expands no variable of the downward API in a probe's command, so the default is read here
    #[arg(long, env = "OUTRIGGER_POD_IP")]
    pub(crate) host: String,
    /// The HTTP path, or the gRPC service
    #[arg(long, default_value = "")]
    pub(crate) path: String,
    #[arg(long, value_name = "NAME:VALUE")]
    pub(crate) header: Vec<String>,
    /// Seconds until the probe fails. The default is for a pod template that does not state the probe's own
    #[arg(long, env = TIMEOUT_VARIABLE, default_value_t = 300)]
    pub(crate) probe_timeout: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Protocol {
    Tcp,
    Http,
    Https,
    Grpc,
}

//! Why a program cannot be run, stopped or probed.

use std::ffi::OsString;
use std::io;
use std::path::PathBuf;

use outrigger_connect::ConnectError;
use outrigger_replicator::FilesError;
use outrigger_seccomp::FilterError;
use outrigger_settings::singleton::VARIABLE;
use rustix::io::Errno;
use rustix::process::Pid;

pub(crate) type Result<T, E = WrapperError> = std::result::Result<T, E>;

/// Why the wrapper or one of its helpers has failed.
#[derive(Debug, thiserror::Error)]
pub enum WrapperError {
    /// A member refuses the candidate for good.
    #[error(transparent)]
    Connect(#[from] ConnectError),
    /// The endpoints have no client port.
    #[error("this command needs the client port: pass --endpoint HOST:PORT")]
    NoClientPort,
    /// The operator's description of the container does not parse.
    #[error("{VARIABLE} is invalid: remove it from the container's env")]
    Container(#[source] serde_json::Error),
    /// There is no program.
    #[error("the command is empty")]
    EmptyCommand,
    /// The program is not found.
    #[error("the program {0:?} is not an executable file: check its name, its mode and PATH")]
    NotExecutable(OsString),
    /// The program would become a user whom the wrapper cannot signal.
    #[error(
        "the program {0:?} is setuid root, and outrigger elect lacks CAP_KILL to stop it: run outrigger elect as root or as the \
         program's user instead"
    )]
    SetuidRoot(OsString),
    /// The program is a script that cannot start.
    #[error(
        "the interpreter {interpreter:?} of the program {program:?} does not exist: check its first line, and that its lines end with LF"
    )]
    NoInterpreter {
        /// The script.
        program: OsString,
        /// The path in its first line.
        interpreter: String,
    },
    /// The program must be PID 1.
    #[error(
        "the program {0:?} starts s6-overlay, which runs only as PID 1: set the command to the service's own program"
    )]
    NeedsInit(OsString),
    /// The filter knows only 64-bit system calls.
    #[error(
        "the program {0:?} is a 32-bit executable, whose system calls cannot be filtered: use a 64-bit one, or set \
         singleton.files.gateOnly (--gate-only)"
    )]
    Not64Bit(OsString),
    /// `/proc` is missing, or is that of another PID namespace.
    #[error("/proc does not show this PID namespace: mount it, so that the program's processes can be found")]
    ForeignProc,
    /// This process cannot become a subreaper.
    #[error("cannot adopt the program's orphans")]
    Subreaper(#[source] Errno),
    /// The signal handlers cannot be installed.
    #[error("cannot handle signals")]
    Signals(#[source] io::Error),
    /// The socket for the pod's hooks cannot be created.
    #[error("cannot listen on {path:?}")]
    Listen {
        /// The socket.
        path: PathBuf,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// A run has failed, and its program may still be there.
    #[error("cannot supervise the program")]
    Supervise(#[source] Box<Self>),
    /// The watchdog has not connected.
    #[error("the watchdog has exited at its start")]
    WatchdogExited,
    /// The watchdog's first deadline has passed.
    #[error("the leadership has ended before the program could start")]
    DeadlinePassed,
    /// A helper has lost its parent.
    #[error("outrigger elect has died")]
    WrapperDied(#[source] Option<io::Error>),
    /// `/proc` cannot be read.
    #[error("cannot list the program's processes")]
    ListProcesses(#[source] io::Error),
    /// A process cannot be signalled.
    #[error(transparent)]
    Denied(#[from] Denied),
    /// The wrapper is PID 1, and cannot kill the program itself.
    #[error("exiting, so that the kernel kills the container's processes")]
    Unkillable(#[source] Box<Self>),
    /// A command cannot be executed.
    #[error("cannot run {program:?}")]
    Exec {
        /// Its first word.
        program: OsString,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// This program cannot be copied to the pod's volume.
    #[error("cannot write {path:?}")]
    Install {
        /// The copy.
        path: PathBuf,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// A hook gets no response on the socket.
    #[error("outrigger elect does not respond")]
    NoResponse(#[source] Box<Self>),
    /// The wrapper has responded that the pod's probe must fail, for this reason.
    #[error("{0}")]
    FailedByWrapper(String),
    /// A command is refused, because its changes would not be stored.
    #[error("the program does not run in this pod now, so the command was not started: try again")]
    NotRunningHere,
    /// A command has not ended within the program's run.
    #[error(
        "the program's run has ended before the command's changes were stored, so they may be missing or partial: check them, and run it again"
    )]
    NotStored,
    /// A network probe has failed.
    #[error("the probe of port {port} failed")]
    Probe {
        /// The port.
        port: u16,
        /// The cause.
        #[source]
        source: Box<ProbeError>,
    },
    /// The files cannot be stored or read.
    #[error(transparent)]
    Files(#[from] FilesError),
    /// The system call filter cannot be entered.
    #[error(transparent)]
    Filter(#[from] FilterError),
    /// A message on the socket is invalid.
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    /// A system call has failed.
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl WrapperError {
    /// Whether the caller must change the options.
    pub const fn is_usage(&self) -> bool {
        matches!(self, Self::NoClientPort) || matches!(self, Self::Connect(error) if error.is_usage())
    }
}

/// A process that could not be signalled.
#[derive(Debug, thiserror::Error)]
#[error(
    "cannot signal process {pid} ({name}) of the program: {error}; outrigger elect needs CAP_KILL, or the same user as the program"
)]
pub struct Denied {
    pub(crate) pid: Pid,
    pub(crate) name: String,
    pub(crate) error: Errno,
}

/// Why a network probe has failed.
#[derive(Debug, thiserror::Error)]
pub enum ProbeError {
    /// Its time, in seconds, is over.
    #[error("no response within {0} s")]
    Timeout(u32),
    /// The gRPC service has this status.
    #[error("the service is {0}")]
    NotServing(&'static str),
    /// The HTTP response is an error.
    #[error("the status is {0}")]
    HttpStatus(hyper::StatusCode),
    /// There were this many redirects.
    #[error("stopped after {0} redirects")]
    Redirects(usize),
    /// A header has no colon.
    #[error("a header must be NAME:VALUE")]
    Header,
    /// A header's name is invalid.
    #[error(transparent)]
    HeaderName(#[from] hyper::header::InvalidHeaderName),
    /// A header's value is invalid.
    #[error(transparent)]
    HeaderValue(#[from] hyper::header::InvalidHeaderValue),
    /// The host or the path is invalid.
    #[error(transparent)]
    Url(#[from] url::ParseError),
    /// The HTTP request is invalid.
    #[error(transparent)]
    Request(#[from] hyper::http::Error),
    /// TLS cannot be set up.
    #[error(transparent)]
    Tls(#[from] outrigger_tls::PemError),
    /// There is no connection.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The HTTP exchange has failed.
    #[error(transparent)]
    Http(#[from] hyper::Error),
    /// There is no gRPC connection.
    #[error(transparent)]
    Transport(#[from] tonic::transport::Error),
    /// The gRPC call has failed.
    #[error(transparent)]
    Grpc(#[from] tonic::Status),
}

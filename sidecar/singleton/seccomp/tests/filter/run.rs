//! Starts a helper and its program, in the way that the real wrapper does.

use std::fs::{self, Permissions};
use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, ExitCode, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use outrigger_seccomp::{Handover, Notification, Observation, Response, Source, Tracer, enter_filter};
use rustix::process::{Pid, Signal, kill_current_process_group, kill_process_group};

/// How long a program may run. It is generous, for emulated and loaded machines.
pub(crate) const PATIENCE: Duration = Duration::from_secs(180);
pub(crate) const TRACING: Observation =
    Observation { is_filtered: true, reports_names: true, may_trace: true, keeps_dumpable: false };

/// A directory that every user can write to. It is removed with this value.
pub(crate) struct Directory(pub(crate) PathBuf);

impl Directory {
    pub(crate) fn new(parent: &Path) -> Self {
        let path = parent.canonicalize().unwrap().join(format!("outrigger-filter-{}", std::process::id()));
        fs::create_dir(&path).unwrap();
        fs::set_permissions(&path, Permissions::from_mode(0o777)).unwrap();
        Self(path)
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        fs::remove_dir_all(&self.0).unwrap();
    }
}

/// A case's program that is running. It is killed with this value.
pub(crate) struct Run {
    pub(crate) source: Arc<Source>,
    /// The program's working directory.
    pub(crate) directory: Directory,
    helper: Child,
    output: BufReader<ChildStdout>,
}

impl Run {
    pub(crate) fn start(
        name: &str,
        observation: Observation,
        decide: impl FnMut(Notification) + Send + 'static,
    ) -> Self {
        let (directory, handover) =
            (Directory::new(&std::env::temp_dir()), Handover::new(observation).unwrap());
        let mut command = myself(&["--as=helper", handover.name(), name]);
        command.current_dir(&directory.0).process_group(0).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut helper = command.spawn().unwrap();
        let source = handover.next_source().unwrap().unwrap();
        let receiver = Arc::clone(&source);
        std::thread::spawn(move || receiver.receive(decide).unwrap());
        Self { source, directory, output: BufReader::new(helper.stdout.take().unwrap()), helper }
    }

    pub(crate) fn plain(name: &str) -> Self {
        Self::start(name, TRACING, proceed)
    }

    /// Waits for the program to print a process ID.
    pub(crate) fn read_id(&mut self) -> u32 {
        let mut line = String::new();
        self.output.read_line(&mut line).unwrap();
        line.trim().parse().expect("the program has ended early")
    }

    /// Ends the program's [wait](crate::program::await_wrapper).
    pub(crate) fn release(&mut self) {
        self.helper.stdin.as_mut().unwrap().write_all(b"\n").unwrap();
    }

    pub(crate) fn is_running(&mut self) -> bool {
        self.helper.try_wait().unwrap().is_none()
    }

    /// The program must succeed.
    pub(crate) fn finish(mut self) {
        let status = self.helper.wait().unwrap();
        assert!(status.success(), "the program has failed: {status}");
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        if self.is_running() {
            kill_process_group(Pid::from_child(&self.helper), Signal::KILL).unwrap();
            self.helper.wait().unwrap();
        }
    }
}

pub(crate) fn proceed(notification: Notification) {
    notification.respond(Response::Continue);
}

/// This path also works for a user who cannot enter the build's directory.
pub(crate) fn myself(arguments: &[&str]) -> Command {
    let mut command = Command::new("/proc/self/exe");
    command.args(arguments);
    command
}

/// The helper's part. Unless the program succeeds in time, it kills all processes of the run.
pub(crate) fn help(handover: &str, name: &str) -> ExitCode {
    let mut tracer = Tracer::new(Some(handover)).unwrap();
    #[expect(clippy::zombie_processes, reason = "The tracer waits for it.")]
    let program = myself(&["--as=launcher", &tracer.filter().unwrap(), name]).spawn().unwrap();
    let began = Instant::now();
    let failure = loop {
        match tracer.wait(PATIENCE.saturating_sub(began.elapsed())).unwrap() {
            Some((pid, _)) if pid != Pid::from_child(&program) => {}
            Some((_, status)) if status.exit_status() == Some(0) => return ExitCode::SUCCESS,
            Some((_, status)) => break format!("has ended with {status:?}"),
            None => break format!("still runs after {PATIENCE:?}"),
        }
    };
    eprintln!("the program {failure}");
    kill_current_process_group(Signal::KILL).unwrap();
    ExitCode::FAILURE
}

/// The part of the helper's child, until it becomes the program.
pub(crate) fn launch(filter: &str, name: &str) -> ! {
    enter_filter(filter).unwrap();
    panic!("{}", myself(&["--as=program", name]).exec());
}

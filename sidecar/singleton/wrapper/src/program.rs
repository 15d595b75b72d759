//! The wrapper's handle on one run of the program, which it starts through the [watchdog](super::watchdog).

use std::ffi::OsString;
use std::io;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::SocketAddr;
use std::process::Child;
use std::time::Duration;

use rustix::process::{Pid, Signal, WaitStatus, getpid};
use tokio::io::{AsyncBufReadExt as _, BufReader, Lines};
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{UnixListener, UnixStream};

use super::state::Leadership;
use super::{TICK, now, processes};
use crate::error::{Denied, Result, WrapperError};
use crate::options::Scheduling;

/// Dropping it makes the watchdog kill the program.
pub(super) struct Program {
    /// `None` once it has exited.
    watchdog: Option<Pid>,
    reports: Lines<BufReader<OwnedReadHalf>>,
    deadlines: OwnedWriteHalf,
    main: Option<Pid>,
    /// The program's own process group, until it has been killed. Another one can then get its ID.
    group: Option<Pid>,
    /// The program is in the wrapper's process group.
    pub(super) shares_terminal: bool,
    /// Children that this process had before, for example from a shell script that ends with `exec`.
    unrelated: Vec<Pid>,
    /// That of the main process.
    pub(super) exit_code: Option<u8>,
    /// The watchdog was killed, so its exit does not prove that of the program.
    pub(super) is_unguarded: bool,
}

impl Program {
    /// Starts the program, unless `deadline` has passed by then.
    pub(super) async fn start(
        words: &[OsString],
        leadership: &Leadership,
        scheduling: &Scheduling,
        deadline: Duration,
    ) -> Result<Self> {
        let unrelated = processes::descendants(&[])?;
        // The program needs the standard streams, so the watchdog gets its connection by name.
        let name = format!("outrigger-elect-{}-{}", getpid(), now().as_nanos());
        let listener = std::os::unix::net::UnixListener::bind_addr(&SocketAddr::from_abstract_name(&name)?)?;
        listener.set_nonblocking(true)?;
        // Only the foreground process group can read a terminal, and gets Ctrl-C.
        let group = processes::terminal_group();
        let mut watchdog = processes::helper("watchdog")
            .args([Pid::as_raw(group).to_string(), format!("--socket={name}")])
            .args(scheduling.flags())
            .arg("--")
            .args(words)
            .env("OUTRIGGER_FENCING_TOKEN", leadership.token.to_string())
            .env("OUTRIGGER_ELECTION_KEY", &leadership.key)
            .spawn()?;
        let (reports, deadlines) =
            accept(&UnixListener::from_std(listener)?, &mut watchdog).await?.into_split();
        deadlines.writable().await?;
        let mut program = Self {
            watchdog: Some(Pid::from_child(&watchdog)),
            reports: BufReader::new(reports).lines(),
            deadlines,
            main: None,
            group: None,
            shares_terminal: group.is_some(),
            unrelated,
            exit_code: None,
            is_unguarded: false,
        };
        program.guard(deadline);
        let announced =
            tokio::time::timeout(deadline.saturating_sub(now()), program.reports.next_line()).await;
        program.main = announced.ok().and_then(|line| Pid::from_raw(line.ok()??.parse().ok()?));
        program.group = program.main.filter(|_| !program.shares_terminal);
        Ok(program)
    }

    /// Tells the watchdog when to kill the program. Returns false if it cannot be told now, or has exited.
    pub(super) fn guard(&self, deadline: Duration) -> bool {
        let millis = u64::try_from(deadline.as_millis()).unwrap_or(u64::MAX);
        // A watchdog that somebody has stopped would neither kill nor report.
        self.watchdog.is_some_and(|watchdog| processes::signal(watchdog, Signal::CONT).is_ok())
            && self.deadlines.try_write(&millis.to_ne_bytes()).is_ok()
    }

    /// Resolves when the main process exits, and never after that.
    pub(super) async fn main_exit(&mut self) {
        match self.reports.next_line().await {
            Ok(Some(line)) => self.exit_code = line.parse().ok().or(self.exit_code),
            Ok(None) | Err(_) => std::future::pending().await,
        }
    }

    /// Takes note of a child of this process that has been reaped.
    pub(super) fn note_exit(&mut self, pid: Pid, status: WaitStatus) {
        self.unrelated.retain(|other| *other != pid);
        if self.watchdog.take_if(|watchdog| *watchdog == pid).is_some() {
            self.is_unguarded = status.signaled();
            self.exit_code.get_or_insert(processes::exit_code(status));
        }
    }

    pub(super) fn is_gone(&self) -> io::Result<bool> {
        Ok(self.watchdog.is_none() && (!self.is_unguarded || self.processes()?.is_empty()))
    }

    pub(super) fn processes(&self) -> io::Result<Vec<Pid>> {
        let mut found = processes::descendants(&self.unrelated)?;
        found.retain(|pid| Some(*pid) != self.watchdog);
        Ok(found)
    }

    /// Signals only the main process, as a container runtime does.
    pub(super) fn signal_main(&self, signal: Signal) -> Result<(), Denied> {
        let Some(main) = self.main.filter(|_| self.exit_code.is_none()) else { return Ok(()) };
        processes::signal(main, signal)?;
        // A stopped process handles no signal until it is continued.
        let is_stop = matches!(signal, Signal::TERM | Signal::INT | Signal::QUIT);
        if is_stop { processes::signal(main, Signal::CONT) } else { Ok(()) }
    }

    /// Sends SIGTERM to all processes but those that pass on the others' last output.
    pub(super) fn terminate_all(&self) -> Result<()> {
        let mut found = self.processes()?;
        let readers = processes::pipe_readers(&found);
        found.retain(|pid| Some(*pid) == self.main || !readers.contains(pid));
        Ok(processes::signal_each(&found, Signal::TERM).and(processes::signal_each(&found, Signal::CONT))?)
    }

    pub(super) fn kill_all(&mut self) -> Result<()> {
        self.guard(Duration::ZERO);
        self.group.take().into_iter().for_each(processes::kill_group);
        processes::kill_descendants(&self.unrelated, self.watchdog)
    }
}

/// Any local process can connect to an abstract socket, so others are turned away.
async fn accept(listener: &UnixListener, watchdog: &mut Child) -> Result<UnixStream> {
    loop {
        if let Ok(accepted) = tokio::time::timeout(TICK, listener.accept()).await {
            let (stream, _) = accepted?;
            if stream.peer_cred()?.pid() == Some(Pid::from_child(watchdog).as_raw_pid()) {
                return Ok(stream);
            }
        }
        if watchdog.try_wait()?.is_some() {
            return Err(WrapperError::WatchdogExited);
        }
    }
}

//! Starts the program when this process leads, and stops it before the lease can expire.

use std::time::Duration;

use anyhow::{Context as _, Result};
use futures::StreamExt as _;
use futures::stream::{self, BoxStream, SelectAll};
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;

use super::processes::{self, Program, TICK};
use super::state::{Deadlines, Leadership, Running, State};
use super::{log, now, seconds};
use crate::args::elect::{ElectArgs, StartupArgs};

const FORWARDED: [Signal; 8] = [
    Signal::HUP,
    Signal::INT,
    Signal::QUIT,
    Signal::TERM,
    Signal::USR1,
    Signal::USR2,
    Signal::ALARM,
    Signal::WINCH,
];
/// The time from this process's own SIGTERM to its SIGKILL, if the lease lasts that long.
const GRACE: Duration = Duration::from_secs(10);

/// Why no program runs.
#[derive(Clone, Copy, Debug)]
pub(super) enum End {
    /// This process exits with that code.
    Exit(u8),
    /// The leadership was lost or in doubt.
    Deposed,
    /// The preStop hook of a standby has run.
    Withdrawn,
}

pub(super) struct Supervisor<'a> {
    args: &'a ElectArgs,
    state: &'a watch::Sender<State>,
    changes: watch::Receiver<State>,
    signals: SelectAll<BoxStream<'static, Signal>>,
}

impl<'a> Supervisor<'a> {
    pub(super) fn new(args: &'a ElectArgs, state: &'a watch::Sender<State>) -> Result<Self> {
        processes::ensure_executable(args.command.first().context("the command is empty")?)?;
        processes::adopt_orphans()?;
        let mut signals = SelectAll::new();
        // With a handler, the program would not inherit what `nohup` has set.
        let is_handled = |kind: &Signal| *kind != Signal::HUP || !processes::ignores_hangup();
        for kind in FORWARDED.into_iter().filter(is_handled).chain([Signal::CHILD]) {
            let mut received =
                signal(SignalKind::from_raw(kind.as_raw())).context("cannot handle signals")?;
            signals.push(
                stream::poll_fn(move |context| received.poll_recv(context)).map(move |()| kind).boxed(),
            );
        }
        Ok(Self { args, state, changes: state.subscribe(), signals })
    }

    /// Waits for the leadership, and runs the program until none of its processes is left.
    pub(super) async fn run_once(&mut self) -> Result<End> {
        loop {
            while processes::reap().is_some() {}
            if self.state.borrow().is_stopping {
                return Ok(End::Withdrawn);
            }
            let leadership = self.state.borrow().leadership().cloned();
            if let Some(held) =
                leadership.filter(|held| now() < self.state.borrow().deadlines(held.token).terminate)
            {
                return self.supervise(&held).await.context("cannot supervise the program");
            }
            if let Some(Signal::TERM | Signal::INT | Signal::QUIT) = self.wait(Duration::MAX).await {
                return Ok(End::Exit(0));
            }
        }
    }

    pub(super) async fn any_signal(&mut self) {
        while self.wait(Duration::MAX).await.is_none() {}
    }

    /// Waits for any event. Returns it if it is a signal for the program.
    async fn wait(&mut self, at_most: Duration) -> Option<Signal> {
        tokio::select! {
            biased;
            signal = self.signals.next() => signal.filter(|signal| *signal != Signal::CHILD),
            _ = self.changes.changed() => None,
            () = tokio::time::sleep(at_most) => None,
        }
    }

    async fn supervise(&mut self, leadership: &Leadership) -> Result<End> {
        let mut deadlines = self.state.borrow().deadlines(leadership.token);
        let mut run = Run::start(self.args, self.state, leadership)?;
        loop {
            // The watchdog may have acted on the previous deadline, so a renewal after it comes too late.
            if now() < deadlines.kill {
                deadlines = self.state.borrow().deadlines(leadership.token);
            }
            if let Some(end) = run.step(deadlines)? {
                run.program.finish()?;
                return Ok(end);
            }
            let next = [deadlines.terminate, deadlines.kill].into_iter().find_map(|at| at.checked_sub(now()));
            if let Some(signal) = self.wait(next.unwrap_or(TICK).min(TICK)).await {
                self.state
                    .send_modify(|state| state.is_stopping |= matches!(signal, Signal::TERM | Signal::INT));
                if run.exit_code.is_none() {
                    // As in a container, only the main process gets it. That may have just exited.
                    kill_process(run.program.pid, signal).unwrap_or_default();
                }
            }
        }
    }
}

/// Why a run ends, and when its remaining processes are killed.
#[derive(Clone, Copy)]
struct Ending {
    end: End,
    kill_at: Duration,
}

struct Run<'a> {
    state: &'a watch::Sender<State>,
    program: Program,
    /// `None` once it has passed.
    startup: Option<StartupProbe<'a>>,
    /// That of the main process.
    exit_code: Option<u8>,
    ending: Option<Ending>,
}

impl<'a> Run<'a> {
    fn start(args: &'a ElectArgs, state: &'a watch::Sender<State>, leadership: &Leadership) -> Result<Self> {
        let (program, startup) =
            (Program::start(&args.command, leadership)?, StartupProbe::new(&args.startup));
        state.send_modify(|state| {
            state.program = Some(Running { since: now(), has_started: startup.is_none() })
        });
        Ok(Self { state, program, startup, exit_code: None, ending: None })
    }

    fn step(&mut self, deadlines: Deadlines) -> Result<Option<End>> {
        self.reap();
        self.program.guard(deadlines.kill)?;
        let is_stopping = self.state.borrow().is_stopping;
        if self.ending.is_none() {
            if now() >= deadlines.terminate {
                self.stop(
                    End::Deposed,
                    GRACE,
                    "the leadership is lost or cannot be confirmed: stopping the program",
                );
            } else if let Some(code) = self.exit_code {
                // A shell dies of SIGTERM without passing it on, so its children get their own.
                let grace = if is_stopping { GRACE } else { Duration::ZERO };
                self.stop(End::Exit(code), grace, &format!("the program has exited with code {code}"));
            } else if !is_stopping && self.startup.as_mut().is_some_and(StartupProbe::has_failed) {
                self.stop(End::Exit(1), GRACE, "the startup probe has failed: stopping the program");
            }
        }
        let Some(Ending { end, kill_at }) = self.ending else { return Ok(None) };
        if let Some(code) = self.exit_code
            && self.program.processes()?.is_empty()
        {
            return Ok(Some(if is_stopping { End::Exit(code) } else { end }));
        }
        if now() >= kill_at.min(deadlines.kill) {
            self.program.signal(Signal::KILL);
        }
        Ok(None)
    }

    fn reap(&mut self) {
        while let Some((pid, code)) = processes::reap() {
            self.program.note_exit(pid);
            if pid == self.program.pid {
                self.exit_code.get_or_insert(code);
            }
            let attempt =
                self.startup.as_mut().and_then(|probe| probe.running.take_if(|running| *running == pid));
            if attempt.is_some() && code == 0 {
                self.startup = None;
                self.state.send_modify(|state| state.program.iter_mut().for_each(|it| it.has_started = true));
            }
        }
    }

    fn stop(&mut self, end: End, grace: Duration, reason: &str) {
        self.program.signal(Signal::TERM);
        self.ending = Some(Ending { end, kill_at: now() + grace });
        self.state.send_modify(|state| state.program = None);
        log(reason);
    }
}

struct StartupProbe<'a> {
    args: &'a StartupArgs,
    attempts: u32,
    next_at: Duration,
    running: Option<Pid>,
}

impl<'a> StartupProbe<'a> {
    fn new(args: &'a StartupArgs) -> Option<Self> {
        let next_at = now() + seconds(args.startup_delay);
        (!args.startup_probe.is_empty()).then_some(Self { args, attempts: 0, next_at, running: None })
    }

    /// Starts an attempt if one is due. Returns true if none is left.
    fn has_failed(&mut self) -> bool {
        if now() < self.next_at {
            return false;
        }
        if let Some(late) = self.running.take() {
            kill_process_group(late, Signal::KILL).unwrap_or_default();
        }
        // The first attempt can come before the program has run at all, so it does not count.
        if self.attempts > self.args.startup_attempts {
            return true;
        }
        (self.attempts, self.next_at) = (self.attempts + 1, now() + seconds(self.args.startup_period));
        self.running = processes::start_probe(&self.args.startup_probe).ok();
        false
    }
}

//! Starts the program when this process leads. Then it observes the program, and carries out what [`Run`] and [`Probes`] decide.

use std::ffi::OsString;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use outrigger_files::Fence;
use outrigger_gate::Gate;
use outrigger_replicator::{Session, Stage, Stored};
use outrigger_settings::files::PROBE_VARIABLE;
use outrigger_settings::singleton::Phase;
use outrigger_text::error_chain;
use rustix::process::{Pid, Signal, WaitOptions, WaitStatus};
use tokio::sync::{mpsc, watch};

use super::guests::{Admission, Guests};
use super::probes::{self, Kind, Probes};
use super::program::Program;
use super::run::{Action, Cause, End, Observed, Run};
use super::signals::{self, Received};
use super::state::{Deadlines, Leadership, Running, State};
use super::{Clients, DRAIN_TICK, Files, TICK, ids, log, now, preflight, processes};
use crate::error::{Result, WrapperError};
use crate::options::{Options, Scheduling, TIMEOUT_VARIABLE};

/// How often a failing probe is logged, with its error.
const PROBE_LOG_INTERVAL: Duration = Duration::from_secs(10);
/// For how long a leader that gives way waits for its killed processes. One that hangs on the disk runs no code again, and is left behind.
const UNFIT_EXIT: Duration = Duration::from_secs(2);
/// How often an unprivileged wrapper looks for processes that it could not stop.
const AUDIT_INTERVAL: Duration = Duration::from_secs(2);

pub(super) struct Supervisor<'a> {
    pub(super) args: &'a Options,
    scheduling: Scheduling,
    files: Option<Arc<Files>>,
    pub(super) gate: Option<Arc<Gate<Stored>>>,
    pub(super) guests: Guests,
    pub(super) state: &'a watch::Sender<State>,
    changes: watch::Receiver<State>,
    signals: mpsc::Receiver<Received>,
}

impl<'a> Supervisor<'a> {
    pub(super) fn new(
        args: &'a Options,
        state: &'a watch::Sender<State>,
        scheduling: Scheduling,
        files: Option<Arc<Files>>,
    ) -> Result<Self> {
        let program = args.command.first().ok_or(WrapperError::EmptyCommand)?;
        preflight::check(program)?;
        if let Some(files) =
            files.as_ref().filter(|_| args.files.as_ref().is_some_and(|stored| !stored.is_gate_only))
        {
            preflight::check_for_filter(program, files.has_no_new_privs)?;
        }
        processes::adopt_orphans()?;
        let signals = signals::receive().map_err(WrapperError::Signals)?;
        let guests = Guests::default();
        Ok(Self { args, scheduling, files, gate: None, guests, state, changes: state.subscribe(), signals })
    }

    /// Waits for the leadership, and runs the program until none of its processes is left.
    pub(super) async fn run_once(&mut self) -> Result<End> {
        loop {
            while reap().is_some() {}
            self.follow_successor();
            let leadership = {
                let state = self.state.borrow();
                if state.is_stopping {
                    return Ok(End::Withdraw);
                }
                if state.token.is_some() && (state.requeued == state.token || state.unfit.is_some()) {
                    return Ok(End::Requeue);
                }
                state.leadership().filter(|held| now() < state.deadlines(held.token).terminate).cloned()
            };
            if let Some(held) = leadership {
                let end = self.lead(&held).await.map_err(|error| WrapperError::Supervise(Box::new(error)))?;
                self.state.send_modify(|state| {
                    state.program = None;
                    state.files_phase = None;
                });
                return Ok(end);
            }
            let signal = self.wait(Duration::MAX).await.map(|received| received.signal);
            if let Some(Signal::TERM | Signal::INT | Signal::QUIT) = signal {
                return Ok(End::Exit(0));
            }
        }
    }

    pub(super) async fn any_signal(&mut self) {
        while self.wait(Duration::MAX).await.is_none() {}
    }

    /// Waits for any event. Returns it if it is a signal for the program.
    pub(super) async fn wait(&mut self, at_most: Duration) -> Option<Received> {
        tokio::select! {
            biased;
            received = self.signals.recv() => received.filter(|received| received.signal != Signal::CHILD),
            _ = self.changes.changed() => None,
            () = tokio::time::sleep(at_most) => None,
        }
    }

    async fn lead(&mut self, held: &Leadership) -> Result<End> {
        ids::skip_to_own();
        let Some(files) = self.files.clone() else { return self.supervise(held, None, None).await };
        if let Err(error) = self.open_gate() {
            log(&error_chain(&error));
            return Ok(End::Exit(1));
        }
        let mut session = files.start(Fence { key: held.key.clone(), token: held.token })?;
        self.state.send_modify(|state| state.files_phase = Some(Phase::Starting));
        let end = if let Some(end) = self.prepare_files(&mut session, held).await {
            end
        } else {
            ids::skip_to_own();
            let handover = session.observe(processes::all_below)?;
            let clients = Clients::new(session.barrier());
            self.guests.admit_commands(Admission { barrier: session.barrier(), handover: handover.clone() });
            let end = self.supervise(held, Some((&session, &clients)), Some(handover)).await?;
            self.state.send_modify(|state| {
                state.program = None;
                state.files_phase = Some(Phase::Stopping);
            });
            self.guests.dismiss_commands().await;
            if end == End::Exit(0) && !self.state.borrow().is_stopping {
                session.note_success();
            }
            if self.store_last_changes(&session, clients, held).await {
                files.note_finished(held.token);
            }
            end
        };
        session.end().await;
        Ok(end)
    }

    async fn supervise(
        &mut self,
        leadership: &Leadership,
        files: Option<(&Session, &Clients)>,
        filter: Option<String>,
    ) -> Result<End> {
        let mut deadlines = self.state.borrow().deadlines(leadership.token);
        let container = self.state.borrow().container.clone();
        let scheduling = Scheduling { filter, ..self.scheduling.clone() };
        let program = Program::start(&self.args.command, leadership, &scheduling, deadlines.kill).await?;
        let gate = self.gate.clone();
        let mut active = Active {
            state: self.state,
            session: files.map(|(session, _)| session),
            gate: gate.as_deref().zip(files.map(|(_, clients)| clients)),
            held_signal: None,
            token: leadership.token,
            since: now(),
            program,
            guarded_until: deadlines.kill,
            run: Run::new(self.state.borrow().grace()),
            probes: Probes::new(&self.args.startup, container.as_ref(), now()),
            probe: None,
            probe_logged_at: now(),
            logged_probe: None,
            trial: self.args.files.as_ref().map(|files| files.trial),
            passed_at: None,
            pre_stop: None,
            audit: (!processes::can_stop_any()).then(Audit::default),
            is_denial_logged: false,
            killed_at: None,
        };
        loop {
            // The watchdog may have acted on the previous deadline, so a renewal after it comes too late.
            if now() < deadlines.kill {
                deadlines = self.state.borrow().deadlines(leadership.token);
            }
            if let Some(end) = active.step(deadlines)? {
                return Ok(end);
            }
            // A stream of SIGCHLD would otherwise keep this loop from waiting, and the campaign from renewing the lease.
            tokio::task::yield_now().await;
            let next = [deadlines.terminate, deadlines.kill].into_iter().find_map(|at| at.checked_sub(now()));
            let tick = if active.is_draining() { DRAIN_TICK } else { TICK };
            tokio::select! {
                () = active.program.main_exit() => {}
                received = self.wait(next.unwrap_or(tick).min(tick)) => {
                    if let Some(received) = received {
                        active.forward(received);
                    }
                }
            }
        }
    }
}

/// The next child that has exited.
fn reap() -> Option<(Pid, WaitStatus)> {
    rustix::process::wait(WaitOptions::NOHANG).ok()?
}

/// One run, with the processes that the wrapper starts for it.
struct Active<'a> {
    state: &'a watch::Sender<State>,
    session: Option<&'a Session>,
    gate: Option<(&'a Gate<Stored>, &'a Clients)>,
    /// A stop signal that waits for the gate's connections.
    held_signal: Option<Signal>,
    token: i64,
    since: Duration,
    program: Program,
    guarded_until: Duration,
    run: Run,
    probes: Probes,
    probe: Option<Pid>,
    probe_logged_at: Duration,
    /// The probe that the log has last named as failing.
    logged_probe: Option<Kind>,
    /// For how long a new version must stay up. It is `None` once the program has.
    trial: Option<Duration>,
    /// When it had passed all its probes.
    passed_at: Option<Duration>,
    pre_stop: Option<Pid>,
    audit: Option<Audit>,
    is_denial_logged: bool,
    /// When all its processes had first been sent SIGKILL.
    killed_at: Option<Duration>,
}

impl Active<'_> {
    fn step(&mut self, deadlines: Deadlines) -> Result<Option<End>> {
        self.session.inspect(|session| session.lead_until(deadlines.kill));
        if deadlines.kill != self.guarded_until && self.program.guard(deadlines.kill) {
            self.guarded_until = deadlines.kill;
        }
        let mut seen = self.observe(deadlines)?;
        seen.has_busy_clients = self.direct_clients(&seen);
        let was_ending = self.run.cause().is_some();
        let action = self.run.step(&seen);
        self.judge_trial(seen.is_stopping);
        if let Some(signal) = self.held_signal.take_if(|_| self.run.is_drained()) {
            report(self.program.signal_main(signal));
        }
        match action {
            Action::Finish(_) => [self.probe, self.pre_stop].into_iter().flatten().for_each(kill_helper),
            Action::KillAll => self.kill()?,
            // Nothing would stop the remaining processes if this one died too.
            _ if self.program.is_unguarded => self.kill()?,
            Action::Wait if self.run.cause().is_none() && !seen.is_stopping => self.step_probes(),
            Action::Wait => {}
            Action::RunPreStop => {
                let hook = self.state.borrow().container.as_ref().map(|it| it.pre_stop.clone());
                let words = Vec::from_iter(hook.into_iter().flatten().map(OsString::from));
                self.pre_stop = start_helper(&words, false, Stdio::inherit());
            }
            Action::TerminateMain => report(self.program.signal_main(Signal::TERM)),
            Action::TerminateAll => report(self.program.terminate_all()),
        }
        if let Some(cause) = self.run.cause().filter(|_| !was_ending) {
            log(&self.describe(cause));
        }
        self.publish();
        Ok(if let Action::Finish(end) = action { Some(end) } else { None })
    }

    fn observe(&mut self, deadlines: Deadlines) -> Result<Observed> {
        while let Some((pid, status)) = reap() {
            self.program.note_exit(pid, status);
            self.pre_stop.take_if(|hook| *hook == pid);
            if self.probe.take_if(|probe| *probe == pid).is_some() {
                self.probes.finished(status.exit_status() == Some(0), now());
            }
        }
        let is_unstoppable = self.audit.as_mut().is_some_and(|audit| audit.has_failed(&self.program));
        let files = self.files_stage();
        let state = self.state.borrow();
        Ok(Observed {
            now: now(),
            deadlines,
            is_stopping: state.is_stopping,
            is_handover_requested: state.requeued == Some(self.token) || files == Stage::Superseded,
            has_failed: self.probes.has_failed() || is_unstoppable || files == Stage::Failed,
            has_busy_clients: false,
            is_pre_stop_running: self.pre_stop.is_some(),
            exit_code: self.program.exit_code,
            is_gone: self.program.is_gone()?
                || (state.unfit.is_some() && self.killed_at.is_some_and(|at| now() >= at + UNFIT_EXIT)),
        })
    }

    /// Only a program that is ready, and is not about to stop, gets new connections. Returns whether one that it has is busy.
    fn direct_clients(&self, seen: &Observed) -> bool {
        let Some((gate, clients)) = self.gate else { return false };
        let is_ready = self.probes.awaited().is_none_or(|next| next > Kind::Readiness);
        if is_ready && self.run.cause().is_none() && !seen.is_ending() {
            gate.pass_to(clients);
        } else {
            gate.hold();
        }
        if self.run.gives_up_clients(seen.now) {
            clients.reset();
        }
        clients.is_busy() && self.files_stage() == Stage::Serving
    }

    /// A version works once it has passed its probes and stayed up. If its pod is deleted before that time is over, it has not failed either.
    fn judge_trial(&mut self, is_stopping: bool) {
        if self.probes.awaited().is_some() || self.run.cause().is_some() {
            return;
        }
        let passed_at = *self.passed_at.get_or_insert_with(now);
        if self.trial.take_if(|trial| is_stopping || now() >= passed_at + *trial).is_some() {
            self.session.inspect(|session| session.end_trial());
        }
    }

    fn has_clients(&self) -> bool {
        self.gate.is_some() && !self.run.is_drained()
    }

    fn is_draining(&self) -> bool {
        self.has_clients() && (self.state.borrow().is_stopping || self.run.cause().is_some())
    }

    fn files_stage(&self) -> Stage {
        self.session.map_or(Stage::Serving, Session::stage)
    }

    fn step_probes(&mut self) {
        if let Some(kind) = self.logged_probe.take_if(|kind| self.probes.awaited() != Some(*kind)) {
            log(&format!("the program has passed its {} probe", kind.name()));
        }
        match self.probes.step(now()) {
            probes::Action::Wait => {}
            probes::Action::Abort => self.probe.into_iter().for_each(kill_helper),
            probes::Action::Start(words) => {
                let is_logged = now() >= self.probe_logged_at + PROBE_LOG_INTERVAL;
                if let Some(kind) = self.probes.awaited().filter(|_| is_logged) {
                    (self.probe_logged_at, self.logged_probe) = (now(), Some(kind));
                    log(&format!("the program has not passed its {} probe yet", kind.name()));
                }
                self.probe =
                    start_helper(&words, true, if is_logged { Stdio::inherit() } else { Stdio::null() });
                if self.probe.is_none() {
                    self.probes.finished(false, now());
                }
            }
        }
    }

    /// Fails if this process must exit to end the program.
    fn kill(&mut self) -> Result<()> {
        let Err(error) = self.program.kill_all() else {
            self.killed_at.get_or_insert_with(now);
            return Ok(());
        };
        if processes::is_init() {
            return Err(WrapperError::Unkillable(Box::new(error)));
        }
        if !std::mem::replace(&mut self.is_denial_logged, true) {
            log(&format!("{}; the lease is kept until that process exits", error_chain(&error)));
        }
        Ok(())
    }

    fn forward(&mut self, Received { signal, is_from_terminal }: Received) {
        // SIGQUIT stops nginx, but only makes a JVM print its threads.
        let is_stop = matches!(signal, Signal::TERM | Signal::INT);
        self.state.send_modify(|state| state.is_stopping |= is_stop);
        if is_from_terminal && self.program.shares_terminal {
            return;
        }
        if is_stop && self.has_clients() && self.held_signal.is_none() {
            self.held_signal = Some(signal);
        } else {
            report(self.program.signal_main(signal));
        }
    }

    fn describe(&self, cause: Cause) -> String {
        match cause {
            Cause::Deposed if self.state.borrow().unfit.is_some() => {
                "giving way to a standby: killing the program".to_owned()
            }
            Cause::Deposed => {
                "the leadership is lost or cannot be confirmed: stopping the program".to_owned()
            }
            Cause::HandOver | Cause::Failed if self.files_stage() != Stage::Serving => {
                "the gate is closed: stopping the program".to_owned()
            }
            Cause::HandOver => "the operator has asked for a handover: stopping the program".to_owned(),
            Cause::Exited(_) if self.program.is_unguarded => {
                "the watchdog was killed: killing the program".to_owned()
            }
            Cause::Exited(code) => format!("the program has exited with code {code}"),
            Cause::Failed if self.probes.has_failed() => {
                "the startup probe has failed: stopping the program".to_owned()
            }
            Cause::Failed => "the program could outlive its leadership: stopping it".to_owned(),
        }
    }

    fn publish(&self) {
        let running = Some(Running {
            since: self.since,
            awaited: self.probes.awaited(),
            is_ending: self.run.cause().is_some(),
            has_clients: self.has_clients(),
            guarded_until: self.guarded_until,
        });
        self.state.send_if_modified(|state| std::mem::replace(&mut state.program, running) != running);
    }
}

/// Finds a process that has become another user through a setuid program such as `sudo`, while the lease still protects it.
#[derive(Default)]
struct Audit {
    next_at: Duration,
    /// A short `sudo` in a script is tolerated, so a process counts only when it is found twice.
    suspects: Vec<Pid>,
    has_failed: bool,
}

impl Audit {
    fn has_failed(&mut self, program: &Program) -> bool {
        if !self.has_failed && now() >= self.next_at {
            self.next_at = now() + AUDIT_INTERVAL;
            let found = program.processes().unwrap_or_default().into_iter();
            let denials = Vec::from_iter(found.filter_map(|pid| processes::ensure_stoppable(pid).err()));
            if let Some(denied) = denials.iter().find(|denied| self.suspects.contains(&denied.pid)) {
                log(&denied.to_string());
                self.has_failed = true;
            }
            self.suspects = denials.iter().map(|denied| denied.pid).collect();
        }
        self.has_failed
    }
}

/// Starts a probe or a hook, unless its command is empty.
fn start_helper(words: &[OsString], is_probe: bool, errors: Stdio) -> Option<Pid> {
    words.first()?;
    let mut command = processes::child(words, &Scheduling::default());
    // The supervisor enforces the timeout.
    command.env(TIMEOUT_VARIABLE, u32::MAX.to_string()).envs(is_probe.then_some((PROBE_VARIABLE, "true")));
    let started = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(errors).spawn();
    started
        .map(|child| Pid::from_child(&child))
        .map_err(|error| log(&format!("cannot run {words:?}: {error}")))
        .ok()
}

fn kill_helper(pid: Pid) {
    processes::kill_group(pid);
    report(processes::signal(pid, Signal::KILL));
}

fn report(sent: Result<(), impl std::error::Error>) {
    if let Err(error) = sent {
        log(&error_chain(&error));
    }
}

//! `outrigger elect`: runs a program only while this process, the *wrapper*, leads an election (docs/internals/adr/0024-singleton.md).
//!
//! `campaign` keeps the lease through an `Election`, `supervisor` runs the program, and `control` serves a pod's hooks. They share a `State`.
//! The decisions are pure, in `state`, `run` and `probes`.

mod campaign;
mod check;
mod control;
mod cpu;
mod election;
mod error;
mod etcd;
mod files;
mod guest;
mod guests;
mod handover;
mod hooks;
mod ids;
mod log;
mod options;
mod preflight;
mod probes;
mod processes;
mod program;
mod relays;
mod run;
mod signals;
mod state;
mod supervisor;
mod watchdog;

use std::sync::Arc;
use std::time::Duration;

use outrigger_connect::Endpoints;
use outrigger_replicator::{FilesError, Members, Status};
use outrigger_settings::singleton::{Container, VARIABLE};
use outrigger_text::error_chain;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use rustix::time::{ClockId, clock_gettime};
use tokio::sync::watch;

use self::campaign::{Candidacy, Candidate};
use self::error::Result;
pub use self::error::{Denied, ProbeError, WrapperError};
use self::etcd::Etcd;
use self::guests::Guests;
pub use self::hooks::hook;
pub use self::log::log;
pub use self::options::{
    Check, Hook, Options, Protocol, Request, Scheduling, Startup, TIMEOUT_VARIABLE, Watchdog,
};
use self::run::End;
use self::state::{Standing, State};
use self::supervisor::Supervisor;

/// The longest wait between two readings of the clock, because timers stand still during a suspend.
const TICK: Duration = Duration::from_millis(100);

/// How often it is checked whether the gate's connections are done. New clients wait meanwhile.
const DRAIN_TICK: Duration = Duration::from_millis(20);

/// What all runs of a wrapper share.
type Files = outrigger_replicator::Files<Members>;

/// The gate's connections to one run.
type Clients = outrigger_gate::Run<outrigger_replicator::Stored>;

/// Campaigns, and runs the program whenever this process leads. Returns the exit code. It needs a runtime of one thread.
///
/// # Errors
/// If the program or its files cannot be used, or if a member refuses a candidate outside a pod.
pub async fn elect(endpoints: &Endpoints, options: &Options) -> Result<u8> {
    let code = take_part(endpoints, options).await;
    log::flush();
    if let Ok(code) = code {
        signals::repeat_interrupt(code);
    }
    code
}

async fn take_part(endpoints: &Endpoints, args: &Options) -> Result<u8> {
    let is_in_pod = args.socket.is_some();
    let container = if is_in_pod { container()? } else { None };
    let limit = cpu::Limit::own();
    let ttl = ttl(args.ttl, limit, container.as_ref());
    let cores = limit.map_or(Ok(Vec::new()), |limit| cpu::reserve_core(limit, cpu::cores()));
    let cores = cores.unwrap_or_else(|error| {
        log(&format!("cannot reserve a core, so the CPU limit may need a longer TTL: {error}"));
        Vec::new()
    });
    // A container cannot see its pod's limit, and its share of a busy node has a similar effect.
    let open_files = args.files.as_ref().and_then(|_| raise_open_files());
    let scheduling =
        Scheduling { low_priority: is_in_pod || limit.is_some(), cores, open_files, filter: None };
    let state = watch::Sender::new(State::new(ttl, container));
    let mut candidate = Candidate::new(Etcd::new(endpoints, &args.name, ttl)?, candidacy(args), &state);
    // A standby must not find a mistake only at the failover.
    let new_files = |options| -> Result<_> {
        let may_trace = outrigger_seccomp::may_trace(processes::helper("sleep").arg("60"))?;
        Ok(Files::new(options, Members::new(endpoints), may_trace)?)
    };
    let files = args.files.clone().map(new_files).transpose()?;
    let status = files.as_ref().map_or_else(|| Status::new(log), |files| files.status.clone());
    let mut supervisor = Supervisor::new(args, &state, scheduling, files.clone())?;
    if let Some(socket) = &args.socket {
        control::serve(socket, state.clone(), status)?;
        supervisor.guests.serve(socket)?;
    }
    let Some(files) = &files else { return take_turns(&mut candidate, &mut supervisor).await };
    tokio::select! {
        prepared = stand_by(files, supervisor.guests.clone(), args, &state) => prepared?,
        // It ends at once if the wrapper is told to stop.
        end = supervisor.run_once() => if let End::Exit(code) = end? { return Ok(code) },
    }
    let publish = |unfit: Option<String>| {
        state.send_if_modified(|state| std::mem::replace(&mut state.unfit, unfit.clone()) != unfit);
    };
    tokio::select! {
        biased;
        never = files.follow_fitness(publish) => match never {},
        code = take_turns(&mut candidate, &mut supervisor) => code,
    }
}

/// Runs the program whenever this process leads, until it must exit.
async fn take_turns(candidate: &mut Candidate<'_, Etcd>, supervisor: &mut Supervisor<'_>) -> Result<u8> {
    let state = supervisor.state;
    loop {
        let campaign = async {
            candidate.await_fitness().await;
            candidate.campaign().await
        };
        let end = tokio::select! {
            refused = campaign => return Err(refused.into()),
            end = supervisor.run_once() => end,
        };
        let code = match end {
            // The program may still run, so the lease is left to expire. Printing the error in the usual way could block the exit.
            Err(error) => {
                log(&error_chain(&error));
                return Ok(1);
            }
            Ok(End::Requeue) => {
                supervisor.before_requeue().await;
                candidate.requeue();
                continue;
            }
            Ok(End::Exit(code)) => Some(code),
            Ok(End::Withdraw) => None,
        };
        candidate.resign().await;
        let leave = async {
            supervisor.see_clients_off().await;
            // The kubelet stops the sidecar once this process has exited.
            while code.is_none() && state.borrow().keeps_quorum(now()) {
                tokio::time::sleep(TICK).await;
            }
        };
        tokio::select! {
            biased;
            () = leave => {}
            never = candidate.follow_leader() => match never {},
        }
        if code.is_none() {
            // An exit would kill the preStop hook. The image chooses the signal that follows it.
            supervisor.any_signal().await;
        }
        return Ok(code.unwrap_or(0));
    }
}

/// A candidate that had yet to download the files, or to start an init container, would make the clients wait.
async fn stand_by(
    files: &Arc<Files>,
    guests: Guests,
    args: &Options,
    state: &watch::Sender<State>,
) -> Result<()> {
    let stay_outside = |reason: String| state.send_modify(|state| state.standing = Standing::Outside(reason));
    stay_outside("it is getting the program's files".to_owned());
    files.stand_by().map_err(FilesError::System)?.await.unwrap_or(Ok(())).map_err(FilesError::from)?;
    for container in &args.init_containers {
        stay_outside(format!("its init container {container} has not started"));
        guests.expect(container).await;
    }
    Ok(())
}

/// The name that the program sees too.
#[must_use]
pub fn host_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

fn candidacy(args: &Options) -> Candidacy {
    let pod_ip = args.socket.as_ref().and_then(|_| std::env::var("OUTRIGGER_POD_IP").ok()?.parse().ok());
    Candidacy {
        entrances: args.routes().iter().filter_map(|route| route.entrance(pod_ip)).collect(),
        election: args.name.clone(),
        name: args.value.clone().unwrap_or_else(host_name),
        is_in_pod: args.socket.is_some(),
        // The exit of PID 1 has ended all processes of the container's previous run, so nobody has to wait for its lease.
        key_file: args.socket.as_ref().filter(|_| processes::is_init()).map(|it| it.with_extension("key")),
        now,
        log,
    }
}

/// The gate needs two descriptors for each client. Returns the previous limit, which the program gets.
fn raise_open_files() -> Option<u64> {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).ok().and(current)
}

/// What the operator says about the container.
fn container() -> Result<Option<Container>> {
    let parsed = std::env::var(VARIABLE).ok().map(|json| serde_json::from_str(&json)).transpose();
    parsed.map_err(WrapperError::Container)
}

/// The TTL to use. A default one is raised to fit the CPU limit, and any other gets a warning.
fn ttl(given: Duration, limit: Option<cpu::Limit>, container: Option<&Container>) -> Duration {
    let cores = cpu::cores().len();
    let Some(limit) = limit.filter(|limit| limit.safe_ttl(cores) > given) else { return given };
    let safe = limit.safe_ttl(cores);
    let need = format!("a CPU limit of {}m on {cores} cores needs a TTL of {safe:?}", limit.millicores());
    if container.is_some_and(|container| container.is_ttl_default) {
        log(&format!("{need}, which is used instead of {given:?}"));
        return safe;
    }
    log(&format!("warning: {need}; with {given:?}, a busy program may outlive its lease"));
    given
}

/// The time since boot. Unlike `Instant`, it includes a suspend, and can be sent to the watchdog.
fn now() -> Duration {
    Duration::try_from(clock_gettime(ClockId::Boottime)).unwrap_or_default()
}

const fn seconds(count: u32) -> Duration {
    Duration::from_secs(count as u64)
}

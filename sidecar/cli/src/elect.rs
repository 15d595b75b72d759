//! `outrigger elect` and `elect-hook`: turns their arguments into the options of `outrigger-wrapper`.

use std::path::PathBuf;
use std::time::Duration;

use outrigger_connect::default_to_etcdctl;
use outrigger_wrapper as wrapper;

use super::args::elect::{
    CheckArgs, ElectArgs, HookVerb, Protocol, Request, SchedulingArgs, StartupArgs, WatchdogArgs,
};
use super::args::endpoints::EndpointArgs;
use super::connect::{Endpoints, ask_password};
use super::error::CliError;
use super::files::ignore;

/// Returns the exit code.
pub(super) async fn elect(flags: EndpointArgs, args: ElectArgs) -> Result<u8, CliError> {
    let mut flags = flags.options()?;
    default_to_etcdctl(&mut flags, std::env::var("ETCDCTL_ENDPOINTS").ok().as_deref())?;
    ask_password(&mut flags.client)?;
    Ok(wrapper::elect(&Endpoints::new(&flags, None)?, &options(args)?).await?)
}

fn options(args: ElectArgs) -> Result<wrapper::Options, CliError> {
    let ElectArgs { name, command, ttl, value, socket, init_container, stored, startup } = args;
    let (confirmed_ignore, ignore) = (ignore(&stored.confirm_ignore)?, ignore(&stored.ignore)?);
    // A pod's socket is on a volume of its own.
    let set_aside = stored.set_aside.or_else(|| Some(socket.as_ref()?.parent()?.to_owned()));
    let files = stored.files.map(|root| outrigger_replicator::Options {
        election: name.clone(),
        root,
        ignore,
        confirmed_ignore,
        scratch: stored.scratch,
        set_aside: set_aside.unwrap_or_else(state_directory),
        host: wrapper::host_name(),
        wanted_host: stored.wanted_hostname,
        allows_any_host: stored.any_hostname,
        // The operator has made sure that a pod's directory is an emptyDir.
        is_disposable: socket.is_some(),
        routes: stored.gate,
        is_gate_only: stored.gate_only,
        keeps_dumpable: stored.keep_dumpable,
        shares_volume: stored.shared_volume,
        waits_for_import: stored.wait_for_import,
        owner: stored.files_owner,
        program_version: stored.program_version,
        trial: Duration::from_secs(stored.trial_seconds.into()),
        log: wrapper::log,
    });
    let StartupArgs { startup_probe, startup_delay, startup_period, startup_attempts } = startup;
    let startup = wrapper::Startup { startup_probe, startup_delay, startup_period, startup_attempts };
    Ok(wrapper::Options {
        name,
        command,
        ttl: Duration::from_secs(ttl.into()),
        value,
        socket,
        files,
        init_containers: init_container,
        startup,
    })
}

/// Where this user's programs keep their state.
fn state_directory() -> PathBuf {
    let given = std::env::var_os("XDG_STATE_HOME").map(PathBuf::from).filter(|path| path.is_absolute());
    given.unwrap_or_else(|| std::env::home_dir().unwrap_or_default().join(".local/state")).join("outrigger")
}

pub(super) fn hook(verb: HookVerb) -> Result<(), CliError> {
    Ok(wrapper::hook(match verb {
        HookVerb::Install { socket, to } => wrapper::Hook::Install { socket, to },
        HookVerb::Ask { socket, request, delay, command } => {
            wrapper::Hook::Ask { socket, request: request.into(), delay, command }
        }
        HookVerb::Guest { socket, init_container, command } => {
            wrapper::Hook::Guest { socket, init_container, command }
        }
        HookVerb::Check(CheckArgs { protocol, port, host, path, header, probe_timeout }) => {
            wrapper::Hook::Check(wrapper::Check {
                protocol: protocol.into(),
                port,
                host,
                path,
                header,
                probe_timeout,
            })
        }
        HookVerb::Sleep { duration } => wrapper::Hook::Sleep { duration },
        HookVerb::Exec { parent, scheduling, command } => {
            wrapper::Hook::Exec { parent, scheduling: scheduling.into(), command }
        }
        HookVerb::Watchdog(WatchdogArgs { group, socket, scheduling, command }) => {
            wrapper::Hook::Watchdog(wrapper::Watchdog {
                group,
                socket,
                scheduling: scheduling.into(),
                command,
            })
        }
    })?)
}

impl From<SchedulingArgs> for wrapper::Scheduling {
    fn from(SchedulingArgs { low_priority, cores, open_files, filter }: SchedulingArgs) -> Self {
        Self { low_priority, cores, open_files, filter }
    }
}

impl From<Request> for wrapper::Request {
    fn from(request: Request) -> Self {
        match request {
            Request::Candidate => Self::Candidate,
            Request::Live => Self::Live,
            Request::Ready => Self::Ready,
            Request::Stop => Self::Stop,
            Request::Hold => Self::Hold,
            Request::Release => Self::Release,
        }
    }
}

impl From<Protocol> for wrapper::Protocol {
    fn from(protocol: Protocol) -> Self {
        match protocol {
            Protocol::Tcp => Self::Tcp,
            Protocol::Http => Self::Http,
            Protocol::Https => Self::Https,
            Protocol::Grpc => Self::Grpc,
        }
    }
}

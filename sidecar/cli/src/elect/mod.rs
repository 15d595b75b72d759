//! `outrigger elect`: runs a program only while this process leads an election (docs/internals/adr/0024-singleton.md).

mod campaign;
mod check;
mod control;
mod hooks;
mod processes;
mod state;
mod supervisor;

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};
use tokio::sync::watch;

use self::campaign::Candidate;
pub(super) use self::hooks::hook;
use self::state::{Standing, State};
use self::supervisor::{End, Supervisor};
use crate::args::elect::ElectArgs;
use crate::args::endpoints::EndpointArgs;
use crate::connect::{self, Endpoints};
use crate::error::CliError;

/// Returns the exit code.
pub(super) async fn elect(mut flags: EndpointArgs, args: &ElectArgs) -> Result<u8, CliError> {
    connect::default_to_etcdctl(&mut flags, std::env::var("ETCDCTL_ENDPOINTS").ok().as_deref())?;
    flags.client.ask_password().map_err(CliError::Usage)?;
    let state = watch::Sender::new(State::new(seconds(args.ttl)));
    let mut candidate = Candidate::new(&Endpoints::new(&flags, None)?, args, &state)?;
    let mut supervisor = Supervisor::new(args, &state).map_err(CliError::Elect)?;
    if let Some(socket) = &args.socket {
        control::serve(socket, state.clone()).map_err(CliError::Elect)?;
    }
    loop {
        let end = tokio::select! {
            refused = candidate.campaign() => return Err(refused),
            // After an error the program may still run, so the lease is left to expire.
            end = supervisor.run_once() => end.map_err(CliError::Elect)?,
        };
        match end {
            End::Deposed => {
                candidate.withdraw();
                state.send_modify(|state| state.standing = Standing::Standby);
            }
            End::Exit(code) => {
                candidate.resign().await;
                return Ok(code);
            }
            End::Withdrawn => {
                candidate.resign().await;
                // An exit would kill the preStop hook. The image chooses the signal that follows it.
                supervisor.any_signal().await;
                return Ok(0);
            }
        }
    }
}

/// The time since boot. Unlike `Instant`, it includes a suspend, and can be sent to the watchdog.
fn now() -> Duration {
    Duration::try_from(clock_gettime(ClockId::Boottime)).unwrap_or_default()
}

fn seconds(count: u32) -> Duration {
    Duration::from_secs(count.into())
}

/// The prefix tells these lines from the program's own.
fn log(text: &str) {
    crate::output::note(&format!("outrigger elect: {text}"));
}

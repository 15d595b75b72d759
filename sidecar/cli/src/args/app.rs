//! The arguments of `outrigger app`.

use std::path::PathBuf;
use std::time::Duration;

use clap::Subcommand;
use outrigger_settings::parse;
use outrigger_text::at_least;

#[derive(Debug, Subcommand)]
pub(crate) enum AppVerb {
    /// Print a command of the application
    Show {
        /// The command's number [default: the one that this member's replica is stuck on]
        #[arg(value_parser = at_least::<u64, 1>)]
        number: Option<u64>,
        /// Also write the bytes that `apply` receives to this new file
        #[arg(long, value_name = "FILE")]
        file: Option<PathBuf>,
    },
    /// Skip a command permanently, if every member confirms that its replica has not applied it
    Skip {
        /// The command's number
        #[arg(value_parser = at_least::<u64, 1>)]
        number: u64,
        /// How long to wait for all members to confirm; CrashLoopBackOff delays a restart by up to 5m
        #[arg(long, value_name = "DURATION", default_value = "6m", value_parser = duration)]
        wait: Duration,
        /// Make one attempt, and succeed with the command still held if a member may confirm later: for `kubectl outrigger`
        #[arg(long, hide = true, conflicts_with = "wait")]
        keep_hold: bool,
    },
    /// Make this member's replica save its state now, and print the result or the error
    Save {
        /// How long to wait for the save
        #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = duration)]
        wait: Duration,
    },
    /// Print the application's version, and what its next rise waits for
    Version,
    /// Raise the application's version now; older replicas are refused from then on
    RaiseVersion {
        /// The new version, which every replica must support
        #[arg(value_name = "VERSION")]
        to: u32,
        /// Do not wait for replicas that are absent or unhealthy
        #[arg(long)]
        force: bool,
    },
    /// Clear the record that a replay has changed an acknowledged result, once you have checked the application's data
    ClearDivergence,
}

fn duration(text: &str) -> Result<Duration, String> {
    parse::duration(text).map_err(|found| format!("{}; {}", found.problem, found.fix))
}

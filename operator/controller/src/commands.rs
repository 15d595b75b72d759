//! From the command line to an exit code.

use std::io;
use std::process::ExitCode;

use clap::CommandFactory as _;
use outrigger_resources::cluster::build::Settings;
use outrigger_resources::completion;
use outrigger_resources::output;
use outrigger_text::error_chain;

use crate::args::{Args, Command, LogFormat, Operate};
use crate::controller;

/// Runs the command; errors go to standard error, like the log.
pub async fn execute(args: Args) -> ExitCode {
    match args.command {
        Command::Run(how) => run(*how).await,
        Command::Completion { shell } => {
            output::line(&mut io::stdout(), &completion::script(shell, Args::command())).ok();
            ExitCode::SUCCESS
        }
    }
}

async fn run(how: Operate) -> ExitCode {
    // kube's client would log whole responses, with users' objects in them; the operator logs failed calls itself.
    let usual = "warn,kube_client::client=off,outrigger_operator=info";
    let filter = tracing_subscriber::EnvFilter::try_from_default_env()
        .unwrap_or_else(|_| tracing_subscriber::EnvFilter::new(usual));
    // If standard error cannot be written, there is nowhere to report it.
    let subscriber = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_ansi(false)
        .with_writer(io::stderr)
        .log_internal_errors(false);
    match how.log_format {
        LogFormat::Json => subscriber.json().try_init().ok(),
        LogFormat::Text => subscriber.try_init().ok(),
    };
    let lifetimes = match how.lifetimes() {
        Ok(lifetimes) => lifetimes,
        Err(wrong) => {
            output::line(&mut io::stderr(), &format!("outrigger-operator: {wrong}")).ok();
            return ExitCode::from(2);
        }
    };
    let identity = how.pod_name.unwrap_or_else(host_name);
    let election = how.leader_election.then(|| controller::Election {
        namespace: how.operator_namespace.clone(),
        lease: how.lease_name,
        identity,
        watches: how.namespaces.clone(),
    });
    let settings = Settings {
        sidecar_image: how.sidecar_image,
        cluster_domain: how.cluster_domain,
        operator_namespace: how.operator_namespace,
        user_ids: !how.no_user_ids,
        network_policies: !how.no_network_policies,
        default_access: how.default_access,
    };
    let (namespaces, http) = (how.namespaces, how.http_listen);
    let rolls_at_once = how.rolls_at_once;
    let options = controller::Options { namespaces, settings, lifetimes, rolls_at_once, http, election };
    match controller::run(options).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            output::line(&mut io::stderr(), &format!("outrigger-operator: {}", error_chain(&error))).ok();
            ExitCode::FAILURE
        }
    }
}

/// The name of a process that has no pod name: its host's name and its process id.
fn host_name() -> String {
    let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
    format!("{host}-{}", std::process::id())
}

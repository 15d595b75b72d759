//! The command line: `outrigger run`, and everything that a person asks of a running member.
//!
//! Exit codes: 0 done, 1 failed, 2 bad usage. Answers go to standard output, errors with their fix to standard error.

mod adopt;
mod alarm;
mod app;
mod app_version;
mod args;
mod backup;
mod certs;
mod connect;
mod elect;
mod error;
mod files;
mod import;
mod kv;
mod lease;
mod lost;
mod member;
mod metadata;
mod migrate;
pub mod output;
mod retired;
mod run;
mod scrub;
mod snapshot;
mod status;
mod terminal;
mod txn;
mod txn_syntax;
mod unread;
mod wal_dump;
mod watch;

use std::io::Write as _;
use std::path::PathBuf;
use std::process::ExitCode;

pub use adopt::print_command_if_asked;
pub use args::Cli;
use args::endpoints::EndpointArgs;
use args::{AskVerb, LostVerb, MemberVerb, MetadataVerb, RetiredVerb, SnapshotVerb, Verb, WalVerb};
use clap::CommandFactory as _;
use connect::{Endpoints, or_socket};
use error::CliError;
use output::{Output, complain};
use outrigger_connect::{ConnectError, default_to_etcdctl};

/// Does what the command line says.
#[must_use]
pub fn main(cli: Cli) -> ExitCode {
    let Cli { endpoints, format, verb } = cli;
    let done = match verb {
        Verb::Run(args) => run::run(&args),
        Verb::Certs { dir, members } => certs::create(&dir, &members, &mut Output::stdout(format)),
        Verb::Completion { shell } => completion(shell),
        Verb::Migrate(args) => block_on(migrate::migrate(endpoints, args, Output::stdout(format))),
        Verb::Elect(args) => match block_on(elect::elect(endpoints, *args)) {
            Ok(code) => return ExitCode::from(code),
            Err(error) => Err(error),
        },
        Verb::ElectHook(verb) => elect::hook(verb),
        Verb::AdoptHook(verb) => adopt::hook(verb),
        Verb::Ask(verb) => ask(endpoints, verb, &mut Output::stdout(format)),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) if error.is_closed_pipe() => ExitCode::SUCCESS,
        Err(error) => {
            complain(&error);
            unread::discard();
            ExitCode::from(error.exit_code())
        }
    }
}

fn ask(flags: EndpointArgs, verb: AskVerb, output: &mut Output) -> Result<(), CliError> {
    let mut options = flags.options()?;
    // `run` reads the same variable, so that a command in its container needs no address.
    let data_dir = std::env::var_os("OUTRIGGER_DATA_DIR").map(PathBuf::from);
    if verb.uses_client_port() {
        // In a member's own container, that member remains the default.
        let list = std::env::var("ETCDCTL_ENDPOINTS").ok().filter(|_| data_dir.is_none());
        default_to_etcdctl(&mut options, list.as_deref())?;
        connect::ask_password(&mut options.client)?;
    }
    let endpoints = Endpoints::new(&options, data_dir.as_deref())?;
    block_on(dispatch(&endpoints, verb, output))
}

fn completion(shell: clap_complete::Shell) -> Result<(), CliError> {
    // The generator panics if a write fails, so it does not get standard output.
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "outrigger", &mut script);
    std::io::stdout().write_all(&script).map_err(CliError::Output)
}

/// A command against a running member, on a runtime of one thread.
fn block_on<T>(command: impl Future<Output = Result<T, CliError>>) -> Result<T, CliError> {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(CliError::Runtime)?;
    runtime.block_on(command)
}

async fn dispatch(endpoints: &Endpoints, verb: AskVerb, output: &mut Output) -> Result<(), CliError> {
    if verb.needs_one_member() {
        endpoints.ensure_one_member()?;
    }
    let uses_client_port = verb.uses_client_port();
    match execute(endpoints, verb, output).await {
        Err(error) if uses_client_port && error.is_connect(ConnectError::is_transport) => {
            Err(endpoints.diagnose().await.map_or(error, CliError::Connect))
        }
        done => done,
    }
}

async fn execute(endpoints: &Endpoints, verb: AskVerb, output: &mut Output) -> Result<(), CliError> {
    match verb {
        AskVerb::Status => status::show(endpoints, output).await,
        AskVerb::Get(args) => {
            or_socket(endpoints, async || kv::get(endpoints, args.clone(), output).await).await
        }
        AskVerb::Put(args) => kv::put(endpoints, args, output).await,
        AskVerb::Del(args) => {
            or_socket(endpoints, async || kv::del(endpoints, args.clone(), output).await).await
        }
        AskVerb::Import(args) => import::import(endpoints, &args, output).await,
        AskVerb::Files(verb) => files::run(endpoints, verb, output).await,
        AskVerb::Watch(args) => watch::watch(endpoints, args, output).await,
        AskVerb::Txn(args) => txn::run(endpoints, args, output).await,
        AskVerb::Compaction { revision } => {
            or_socket(endpoints, async || kv::compact(endpoints, revision, output).await).await
        }
        AskVerb::Lease(verb) => {
            or_socket(endpoints, async || lease::run(endpoints, verb.clone(), output).await).await
        }
        AskVerb::Alarm(verb) => {
            or_socket(endpoints, async || alarm::run(endpoints, verb, output).await).await
        }
        AskVerb::Member(MemberVerb::List) => member::list(endpoints, output).await,
        AskVerb::Member(MemberVerb::Remove { member }) => member::remove(endpoints, &member, output).await,
        AskVerb::Member(MemberVerb::Transfer { to }) => {
            member::transfer(endpoints, to.as_deref(), output).await
        }
        AskVerb::Metadata(MetadataVerb::List) => metadata::list(endpoints, output).await,
        AskVerb::Metadata(MetadataVerb::Get { key }) => metadata::get(endpoints, key, output).await,
        AskVerb::Metadata(MetadataVerb::Put { key, value }) => {
            metadata::put(endpoints, (key, value), output).await
        }
        AskVerb::Metadata(MetadataVerb::Delete { key }) => metadata::delete(endpoints, key, output).await,
        AskVerb::Snapshot(SnapshotVerb::Save { file }) => snapshot::save(endpoints, &file, output).await,
        AskVerb::Snapshot(SnapshotVerb::Export { dir, file, work_dir, when_asked, damage }) => {
            if file.as_os_str() == "-" {
                return snapshot::export_to_stdout(&dir, &work_dir, when_asked, &damage);
            }
            snapshot::export(&dir, &file, &damage, output)
        }
        AskVerb::Snapshot(SnapshotVerb::Stage(args)) => snapshot::stage(endpoints, &args, output).await,
        AskVerb::Snapshot(SnapshotVerb::Status { file }) => snapshot::status(&file, output),
        AskVerb::App(verb) => app::run(endpoints, verb, output).await,
        AskVerb::Backup(verb) => backup::run(endpoints, *verb, output).await,
        AskVerb::Retired(RetiredVerb::List(at)) => retired::list(&at.data_dir, output),
        AskVerb::Retired(RetiredVerb::Delete(at)) => retired::delete(&at.data_dir, output),
        AskVerb::Scrub { wait } => scrub::run(endpoints, wait, output).await,
        AskVerb::Lost(verb) => lost::run(endpoints, matches!(verb, LostVerb::Confirm), output).await,
        AskVerb::Drain => member::drain(endpoints, output).await,
        AskVerb::Wal(WalVerb::Dump { dir }) => wal_dump::dump(&dir, output),
    }
}

#[cfg(test)]
mod tests;

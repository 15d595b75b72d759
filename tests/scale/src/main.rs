//! `scale`: a real Kubernetes control plane on three members of Outrigger, driven by `make scale`.

use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, Result};
use clap::Parser;
use outrigger_tests::process;

mod compare;
mod control_plane;
mod counter;
mod faults;
mod informer;
mod objects;

/// Lines of each log that a failed run prints.
const LOG_LINES: usize = 8;

/// Runs kube-apiserver, kube-controller-manager and kube-scheduler on three members of Outrigger.
#[derive(Debug, Parser)]
#[command(name = "scale")]
struct Options {
    /// The `outrigger` executable.
    #[arg(long, value_name = "PATH")]
    outrigger: PathBuf,
    /// The folder with `kube-apiserver`, `kube-controller-manager` and `kube-scheduler`.
    #[arg(long, value_name = "DIR")]
    kubernetes: PathBuf,
    #[command(subcommand)]
    proof: Proof,
}

#[derive(Debug, clap::Subcommand)]
enum Proof {
    /// Members are killed, left behind and wiped under the control plane: no update is lost, and informers miss nothing.
    Faults,
    /// Nodes and pods on Outrigger and on etcd: how long they take, and what the store uses.
    Compare(compare::Options),
}

fn main() -> ExitCode {
    match outrigger_tests::isolation::enter().and_then(|()| run(&Options::parse())) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            // The causes in one line and no backtrace: what failed is the last line of the output.
            let said = writeln!(std::io::stderr(), "{error:#}");
            // 2: not even that could be said.
            ExitCode::from(if said.is_ok() { 1 } else { 2 })
        }
    }
}

fn run(options: &Options) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    let runtime = runtime.context("starting the clients' runtime")?;
    let folder = tempfile::tempdir().context("a folder for the data")?;
    let out = &mut std::io::stdout();
    let done = runtime.block_on(async {
        match &options.proof {
            Proof::Faults => faults::run(options, folder.path(), out).await,
            Proof::Compare(which) => compare::run(options, which, folder.path(), out).await,
        }
    });
    if let Err(error) = done {
        let kept = folder.keep();
        process::print_ends_of_logs(&kept, LOG_LINES, out)?;
        return Err(error.context(format!("data and logs are kept in {}", kept.display())));
    }
    Ok(())
}

//! `clients`: proves a program that uses somebody else's client of etcd's API (`tests/clients/README.md`).

use std::ffi::OsString;
use std::io::Write as _;
use std::path::PathBuf;

use anyhow::{Context, Result};
use clap::Parser;
use outrigger_tests::{binaries, clients, isolation};

/// Runs three processes of a program on three members, and kills each member once.
#[derive(Debug, Parser)]
struct Options {
    /// The `outrigger` executable; beside this one if not given.
    #[arg(long, value_name = "PATH")]
    outrigger: Option<PathBuf>,
    /// The program and its first arguments, as `tests/clients/build.sh` prints them.
    #[arg(required = true, trailing_var_arg = true)]
    command: Vec<OsString>,
}

fn main() -> Result<()> {
    isolation::enter()?;
    let options = Options::parse();
    let outrigger = options.outrigger.map_or_else(binaries::outrigger, Ok)?;
    let folder = tempfile::tempdir().context("a folder for the data")?;
    let runtime = tokio::runtime::Runtime::new().context("starting the runtime")?;
    let said = runtime.block_on(clients::prove(&outrigger, folder.path(), &options.command))?;
    writeln!(std::io::stdout(), "{said}")?;
    Ok(())
}

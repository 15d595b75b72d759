//! `chaos`: runs a cluster of real processes under faults, and judges what its clients saw.

use std::io::Write;
use std::process::ExitCode;

use anyhow::{Context, Result};
use clap::Parser;
use outrigger_tools::chaos::{self, Options};

fn main() -> ExitCode {
    match outrigger_tests::isolation::enter().and_then(|()| run(Options::parse())) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            // The causes in one line and no backtrace: what failed is the last line of the output.
            let said = writeln!(std::io::stderr(), "{error:#}");
            // 2: not even that could be said.
            ExitCode::from(if said.is_ok() { 1 } else { 2 })
        }
    }
}

fn run(options: Options) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    let runtime = runtime.context("starting the clients' runtime")?;
    runtime.block_on(chaos::run(options, &mut std::io::stdout()))
}

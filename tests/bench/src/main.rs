//! `bench`: prints how Outrigger compares with the real etcd on this machine, as Markdown.

use anyhow::{Context, Result, bail};
use clap::Parser;
use outrigger_bench::bench::{self, Options};
use tokio::signal::unix::{SignalKind, signal};

/// The load generator shares its cores with the servers, and allocates for every request.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> Result<()> {
    outrigger_tests::isolation::enter()?;
    let options = Options::parse();
    let mut runtime = if options.client_threads <= 1 {
        tokio::runtime::Builder::new_current_thread()
    } else {
        tokio::runtime::Builder::new_multi_thread()
    };
    // A load generator on one thread wakes no other threads, and leaves the other cores to the servers.
    let runtime = runtime.worker_threads(options.client_threads.max(1)).enable_all().build();
    let runtime = runtime.context("starting the load generator's runtime")?;
    runtime.block_on(run_until_signal(options))
}

/// Dropping the run stops its servers and deletes their data.
async fn run_until_signal(options: Options) -> Result<()> {
    let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    let (mut out, mut progress) = (std::io::stdout(), std::io::stderr());
    tokio::select! {
        ended = Box::pin(bench::run(options, &mut out, &mut progress)) => ended,
        _ = interrupt.recv() => bail!("interrupted"),
        _ = terminate.recv() => bail!("terminated"),
    }
}

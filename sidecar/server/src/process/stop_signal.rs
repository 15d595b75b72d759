//! What tells the process to stop: SIGTERM, SIGINT, or the end of standard input if that is configured.

use std::io::Read as _;

use anyhow::Context as _;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::oneshot;

/// Resolves when a person, a kubelet or a parent process stops this process.
///
/// # Errors
/// When a signal handler cannot be installed.
pub async fn told_to_stop(exit_with_stdin: bool) -> anyhow::Result<()> {
    let mut terminate = signal(SignalKind::terminate()).context("SIGTERM cannot be awaited")?;
    let mut interrupt = signal(SignalKind::interrupt()).context("SIGINT cannot be awaited")?;
    let input_ends =
        async { if exit_with_stdin { end_of_input().await } else { std::future::pending().await } };
    let why = tokio::select! {
        _ = terminate.recv() => "SIGTERM",
        _ = interrupt.recv() => "SIGINT",
        () = input_ends => "the end of standard input",
    };
    tracing::info!(why, "stopping");
    Ok(())
}

/// Waits until standard input ends, on a plain thread: at its shutdown the runtime would wait for a blocking read.
async fn end_of_input() {
    let (ended, end) = oneshot::channel();
    let read = move || {
        let _ended: oneshot::Sender<()> = ended;
        let (mut input, mut buffer) = (std::io::stdin(), [0; 256]);
        while input.read(&mut buffer).is_ok_and(|read| read > 0) {}
    };
    match std::thread::Builder::new().name("stdin".to_string()).spawn(read) {
        Ok(_) => drop(end.await),
        Err(error) => {
            tracing::error!(%error, "standard input cannot be watched");
            std::future::pending().await
        }
    }
}

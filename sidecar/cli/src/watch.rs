//! `watch`: prints the writes of keys as they happen, and resumes by itself after a lost connection or leader.

mod render;

use std::io;
use std::os::fd::AsFd as _;

use outrigger_connect::follow::Watch;
use outrigger_proto::etcdserverpb as pb;
use tokio::io::Interest;
use tokio::net::unix::pipe::Sender;

use super::args::WatchArgs;
use super::connect::{Endpoints, or_socket};
use super::error::CliError;
use super::kv::key_range;
use crate::output::{Output, note};

/// Watches until Ctrl-C, until nobody reads the output, or until the watch cannot go on.
pub(super) async fn watch(
    endpoints: &Endpoints,
    args: WatchArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    let (key, range_end) = key_range(&args.keys)?;
    let create = pb::WatchCreateRequest {
        key,
        range_end,
        prev_kv: args.prev_kv,
        start_revision: args.rev,
        // Progress moves the position of a quiet watch forward, so that it is not compacted away under it.
        progress_notify: true,
        ..pb::WatchCreateRequest::default()
    };
    let mut watch = Watch::new(endpoints, create, note);
    tokio::select! {
        ended = or_socket(endpoints, async || Ok(watch.run(&mut |event| render::event(event, output)).await?)) => ended,
        _ = tokio::signal::ctrl_c() => Ok(()),
        () = output_closed() => Ok(()),
    }
}

/// Resolves when standard output is a pipe that nobody reads any more, for a quiet watch writes nothing that would fail.
pub(super) async fn output_closed() {
    let stdout = io::stdout().as_fd().try_clone_to_owned().and_then(Sender::from_owned_fd_unchecked);
    match stdout {
        Ok(stdout) => drop(stdout.ready(Interest::ERROR).await),
        // What cannot be waited for, as a file, is never closed by others.
        Err(_) => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests;

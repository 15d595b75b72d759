//! The Unix socket between `outrigger elect` and the pod's probes, hooks and sidecar: one JSON request and one response per connection.
//!
//! After an in-place update, the sidecar's hooks are of another version than the server.

use std::fs::{File, Permissions};
use std::io::{self, Read as _};
use std::net::Shutdown;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use outrigger_replicator::Status;
use outrigger_settings::singleton::{ACCEPTED, Directive};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::watch;

use super::state::{Response, State};
use super::{TICK, now, seconds};
use crate::error::{Result, WrapperError};
use crate::options::Request;

const TIMEOUT: Duration = Duration::from_secs(3);
const MAX_BYTES: u64 = 16 << 10;

#[derive(Serialize, Deserialize)]
struct Message {
    request: Request,
    delay: u32,
}

pub(super) fn serve(path: &Path, state: watch::Sender<State>, files: Status) -> Result<()> {
    // A restart of the container does not run the pod's init containers again, so the pod stays outdated.
    let marker = path.with_extension("outdated");
    let is_outdated = marker.try_exists()?;
    state.send_modify(|state| state.direct(Directive::Outdated(is_outdated), now()));
    listen(path, move |stream| {
        tokio::time::timeout(TIMEOUT, respond(stream, state.clone(), files.clone(), marker.clone()))
    })
}

/// Gives each connection a task of its own.
pub(super) fn listen<F>(path: &Path, handle: impl Fn(UnixStream) -> F + Send + 'static) -> Result<()>
where
    F: Future<Output: Send + 'static> + Send + 'static,
{
    // The container's previous process leaves its socket behind.
    std::fs::remove_file(path).unwrap_or_default();
    let listener =
        UnixListener::bind(path).map_err(|source| WrapperError::Listen { path: path.to_owned(), source })?;
    // The sidecar has another user. Only the init containers that run on the files mount the volume too.
    std::fs::set_permissions(path, Permissions::from_mode(0o666))?;
    tokio::spawn(async move {
        loop {
            match listener.accept().await {
                Ok((stream, _)) => drop(tokio::spawn(handle(stream))),
                Err(_) => tokio::time::sleep(TICK).await,
            }
        }
    });
    Ok(())
}

/// `marker` is a file that exists while the pod is outdated.
async fn respond(
    mut stream: UnixStream,
    state: watch::Sender<State>,
    files: Status,
    marker: PathBuf,
) -> Result<()> {
    let mut bytes = Vec::new();
    (&mut stream).take(MAX_BYTES).read_to_end(&mut bytes).await?;
    if let Ok(directive) = serde_json::from_slice::<Directive>(&bytes) {
        if directive == Directive::ReportFiles {
            return Ok(stream.write_all(&serde_json::to_vec(&files.report())?).await?);
        }
        state.send_modify(|state| state.direct(directive, now()));
        if let Directive::Outdated(is_outdated) = directive {
            // A slow disk must not delay the renewal of the lease.
            let marked = tokio::task::spawn_blocking(move || mark(&marker, is_outdated));
            marked.await.map_err(io::Error::from)??;
        }
        return Ok(stream.write_all(ACCEPTED).await?);
    }
    let Message { request, delay } = serde_json::from_slice(&bytes)?;
    let mut response = Response::Skip;
    // A held send stops an event loop, and a restart would not bring the cluster back.
    if request != Request::Live || !files.is_holding_program() {
        state.send_modify(|state| response = state.respond(request, seconds(delay), now()));
    }
    if request == Request::Hold {
        // This task has a sender, so the channel stays open.
        drop(state.subscribe().wait_for(|state| !state.awaits_hold(now())).await);
    }
    Ok(stream.write_all(&serde_json::to_vec(&response)?).await?)
}

fn mark(marker: &Path, exists: bool) -> io::Result<()> {
    match (marker.try_exists()?, exists) {
        // An emptyDir outlives a crash of its node.
        (false, true) => File::create_new(marker)?.sync_all(),
        (true, false) => std::fs::remove_file(marker),
        (true, true) | (false, false) => Ok(()),
    }
}

pub(super) fn ask(path: &Path, request: Request, delay: u32) -> Result<Response> {
    let stream = std::os::unix::net::UnixStream::connect(path)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    serde_json::to_writer(&stream, &Message { request, delay })?;
    stream.shutdown(Shutdown::Write)?;
    Ok(serde_json::from_reader(stream.take(MAX_BYTES))?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_containers_next_process_knows_that_the_pod_is_outdated() {
        let folder = tempfile::tempdir().unwrap();
        let socket = folder.path().join("socket");
        let start = || {
            let state = watch::Sender::new(State::new(seconds(5), None));
            serve(&socket, state.clone(), Status::new(|_| {})).unwrap();
            state.borrow().exclusion().is_some()
        };
        assert!(!start());
        for is_outdated in [true, true, false, false] {
            let mut stream = UnixStream::connect(&socket).await.unwrap();
            stream.write_all(&serde_json::to_vec(&Directive::Outdated(is_outdated)).unwrap()).await.unwrap();
            stream.shutdown().await.unwrap();
            let mut response = Vec::new();
            stream.read_to_end(&mut response).await.unwrap();
            assert_eq!((response.as_slice(), start()), (ACCEPTED, is_outdated));
        }
    }
}

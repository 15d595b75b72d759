//! The admin socket, `admin.sock` in the data directory: it serves commands of the member's own user.
//!
//! A loopback address does not authenticate a caller: a service mesh's proxy, `hostNetwork` and `kubectl port-forward`
//! all connect from it. A socket file of mode 0600 does: only processes of the same user (`kubectl exec`) can connect.
//! The socket is created under the data directory's lock, so a socket file that exists already belongs to a dead
//! process.

use std::convert::Infallible;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use hyper_util::server::graceful::GracefulShutdown;
use hyper_util::service::TowerToHyperService;
use outrigger_dial::admin_socket::{Address, NAME};
use rustix::fs::{Mode, fchmod};
use socket2::{Domain, SockAddr, Socket, Type};
use tokio::net::UnixListener;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

/// Concurrent connections; more wait in the kernel's accept queue.
const MAX_CONNECTIONS: usize = 64;
const BACKLOG: i32 = 64;
/// Pause after a failed accept, for example when the process has no file descriptors left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(200);

/// Listens on `path`, and first removes the socket that a dead process left there.
fn listen(path: &Path) -> io::Result<UnixListener> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        Ok(()) | Err(_) => {}
    }
    let address = Address::of(path)?;
    let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    // Before `bind` creates the file: the file gets the socket's mode, so no other user can connect at any time.
    fchmod(&socket, Mode::RUSR | Mode::WUSR)?;
    socket.bind(&SockAddr::unix(&address.path)?)?;
    socket.listen(BACKLOG)?;
    socket.set_nonblocking(true)?;
    UnixListener::from_std(socket.into())
}

/// Adds the socket's server to `servers`.
///
/// If no socket can be created (some network file systems support none), this logs a warning and the member runs
/// without one.
pub fn serve(
    servers: &mut JoinSet<anyhow::Result<()>>,
    data_dir: &Path,
    routes: Router,
    stop: CancellationToken,
) {
    let path = data_dir.join(NAME);
    let listener = match listen(&path) {
        Ok(listener) => listener,
        Err(error) => {
            tracing::warn!(
                path = %path.display(),
                %error,
                "there is no admin socket: commands in this container use the admin port, and changes over HTTP need --http-token-file"
            );
            return;
        }
    };
    servers.spawn(async move {
        let connections = GracefulShutdown::new();
        tokio::select! {
            never = accept_all(&listener, &routes, &connections) => match never {},
            () = stop.cancelled() => {}
        }
        // The file is not removed: by now another process may own the directory, with a socket of its own under this
        // name.
        drop(listener);
        connections.shutdown().await;
        Ok(())
    });
}

async fn accept_all(listener: &UnixListener, routes: &Router, connections: &GracefulShutdown) -> Infallible {
    // gRPC uses HTTP/2 and curl HTTP/1: the builder detects the version from the first bytes.
    let mut server = Builder::new(TokioExecutor::new());
    server.http1().timer(TokioTimer::new());
    let free = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    loop {
        let permit = Arc::clone(&free).acquire_owned().await.ok();
        let stream = match listener.accept().await {
            Ok((stream, _)) => stream,
            Err(error) => {
                tracing::warn!(%error, "no connection can be accepted on the admin socket");
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        let service = TowerToHyperService::new(routes.clone());
        let served = connections.watch(server.serve_connection(TokioIo::new(stream), service).into_owned());
        tokio::spawn(async move {
            if let Err(error) = served.await {
                tracing::debug!(error, "a connection on the admin socket ended");
            }
            drop(permit);
        });
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{FileTypeExt as _, PermissionsExt as _};

    use outrigger_dial::admin_socket::connect;

    use super::*;

    #[tokio::test]
    async fn the_socket_is_its_users_alone_replaces_a_dead_ones_and_may_lie_deep() {
        let folder = tempfile::tempdir().unwrap();
        let deep = folder.path().join("d".repeat(100)).join("e".repeat(100));
        std::fs::create_dir_all(&deep).unwrap();
        for dir in [folder.path(), &deep] {
            let path = dir.join(NAME);
            drop(listen(&path).unwrap());
            assert_eq!(connect(&path).await.unwrap_err().kind(), io::ErrorKind::ConnectionRefused);
            let _listener = listen(&path).unwrap();
            connect(&path).await.unwrap();
            let found = std::fs::metadata(&path).unwrap();
            assert!(found.file_type().is_socket());
            assert_eq!(found.permissions().mode() & 0o777, 0o600, "{}", path.display());
        }
    }

    #[tokio::test]
    async fn a_member_goes_on_where_no_socket_can_be_made() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::create_dir(folder.path().join(NAME)).unwrap();
        let mut servers = JoinSet::new();
        serve(&mut servers, folder.path(), Router::new(), CancellationToken::new());
        assert!(servers.is_empty(), "a server that ends would end the member");
    }
}

//! The gate: a TCP relay that sends a client nothing before a [`Barrier`] lets it pass.
//!
//! The filter could hold the program's sends by itself, but an event loop would stand still meanwhile. Behind the gate, the program goes
//! on while its responses wait.

mod connector;
mod relay;
mod route;
#[cfg(test)]
mod tests;

use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use self::connector::Connector;
use self::relay::Gate;
pub use self::route::{Address, ListenError, Listener, Route};

/// Further clients wait in the kernel's backlog.
const MAX_CONNECTIONS: u64 = 16_384;
/// The descriptors that are left for the election and the files.
const RESERVED_DESCRIPTORS: u64 = 256;
/// How long the last responses may take after the program has exited.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);

/// What responses wait for.
pub trait Barrier: Send + Sync + 'static {
    /// It exists as long as one connection does.
    type Connection: Send;

    /// Resolves once all that the program has sent so far may leave, or to false if it never may.
    fn wait(&self) -> impl Future<Output = bool> + Send;

    /// The gate has connected from the first address to the program at the second, and holds all that it receives there.
    fn connected(&self, gate: SocketAddr, program: SocketAddr) -> Self::Connection;

    /// Tells a person about a mistake.
    fn warn(&self, text: &str);
}

/// Relays until `is_draining`, and then until the connections have ended. Dropping the future resets them.
///
/// # Errors
/// If the runtime cannot poll the listeners.
pub async fn serve(
    listeners: Vec<Listener>,
    barrier: impl Barrier,
    mut is_draining: watch::Receiver<bool>,
) -> io::Result<()> {
    let with_connector = |listener: Listener| {
        Ok((TcpListener::from_std(listener.socket)?, Arc::new(Connector::new(listener.inner))))
    };
    let listeners = listeners.into_iter().map(with_connector).collect::<io::Result<Vec<_>>>()?;
    let gate = Arc::new(Gate::new(barrier, is_draining.clone()));
    let descriptors =
        rustix::process::getrlimit(rustix::process::Resource::Nofile).current.unwrap_or(u64::MAX);
    let limit = (descriptors.saturating_sub(RESERVED_DESCRIPTORS) / 2).clamp(1, MAX_CONNECTIONS);
    let mut connections = JoinSet::new();
    let mut turn = 0;
    loop {
        // A busy port must not starve the others.
        turn = (turn + 1) % listeners.len().max(1);
        let accept = poll_fn(|context| {
            let in_turn = listeners.iter().cycle().skip(turn).take(listeners.len());
            let poll = |(listener, connector): &(TcpListener, Arc<Connector>)| {
                listener.poll_accept(context).map_ok(|(client, _)| (client, Arc::clone(connector)))
            };
            in_turn.map(poll).find(Poll::is_ready).unwrap_or(Poll::Pending)
        });
        tokio::select! {
            accepted = accept, if (connections.len() as u64) < limit => match accepted {
                Ok((client, connector)) => drop(connections.spawn(Arc::clone(&gate).relay(client, connector))),
                Err(_) => sleep(Duration::from_millis(10)).await,
            },
            Some(_) = connections.join_next() => {}
            _ = async { is_draining.wait_for(|is_draining| *is_draining).await.is_ok() } => break,
        }
    }
    drop(listeners);
    drop(timeout(DRAIN_TIMEOUT, connections.join_all()).await);
    Ok(())
}

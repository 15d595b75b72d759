//! The gate: a TCP relay that sends a client nothing before a [`Barrier`] lets it pass.
//!
//! The filter could hold the program's sends by itself, but an event loop would stand still meanwhile. Behind the gate, the program goes
//! on while its responses wait.
//!
//! A [`Gate`] outlasts the program's [`Run`]. A new connection waits, unread, until the program or the successor's gate has accepted it.

mod activity;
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

use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, sleep, timeout};

use self::connector::Connector;
use self::relay::{Destination, Program, Relay, Stage};
pub use self::route::{Address, Entrance, ListenError, Listener, Route};

/// Further clients wait in the kernel's backlog.
const MAX_CONNECTIONS: u64 = 16_384;
/// The descriptors that are left for the election and the files.
const RESERVED_DESCRIPTORS: u64 = 256;
/// How long the last responses may take after the program has exited.
const LAST_RESPONSES: Duration = Duration::from_secs(1);

/// What responses wait for.
pub trait Barrier: Send + Sync + 'static {
    /// It exists as long as one connection does.
    type Connection: Send;

    /// Resolves once all that the program has sent so far may leave, or to false if it never may.
    fn wait(&self) -> impl Future<Output = bool> + Send;

    /// The gate has connected from the first address to the program at the second, and holds all that it receives there.
    fn connected(&self, gate: SocketAddr, program: SocketAddr) -> Self::Connection;
}

/// The handle on the gate's thread, so that a flood of clients cannot delay its owner. Dropping it resets all connections.
#[derive(Debug)]
pub struct Gate<B> {
    relay: Arc<Relay<B>>,
    /// A message makes the thread stop listening, and then drop the receiver.
    close: mpsc::Sender<()>,
    _is_alive: oneshot::Sender<()>,
}

/// The connections to one run of the program. Dropping it resets them.
#[derive(Debug)]
pub struct Run<B>(Arc<Program<B>>);

impl<B: Barrier> Gate<B> {
    /// Begins to accept clients, who wait at first. `warn` tells a person about a mistake.
    ///
    /// # Errors
    /// If the process has no thread or descriptor left.
    pub fn open(listeners: Vec<Listener>, warn: fn(&str)) -> io::Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let with_connector = |listener: Listener| {
            let _entered = runtime.enter();
            let connector = Connector::new(listener.socket.local_addr()?, listener.inner, warn);
            Ok((TcpListener::from_std(listener.socket)?, Arc::new(connector)))
        };
        let listeners = listeners.into_iter().map(with_connector).collect::<io::Result<Vec<_>>>()?;
        let ((close, closing), (is_alive, dropped)) = (mpsc::channel(1), oneshot::channel::<()>());
        let gate = Self { relay: Arc::default(), close, _is_alive: is_alive };
        runtime.spawn(serve(listeners, Arc::clone(&gate.relay), closing));
        std::thread::Builder::new().name("gate".to_owned()).spawn(move || drop(runtime.block_on(dropped)))?;
        Ok(gate)
    }

    /// Passes new and waiting connections to the program.
    pub fn pass_to(&self, run: &Run<B>) {
        self.relay.direct(Destination::Program(Arc::clone(&run.0)));
    }

    /// Makes new connections wait. Once this has returned, the program gets no byte of a connection that [`Run::is_busy`] has not seen.
    pub fn hold(&self) {
        self.relay.direct(Destination::Unknown);
    }

    /// Joins new and waiting connections to the successor's gate. One whose port that lacks is reset.
    pub fn join(&self, successor: &[Entrance]) {
        self.relay.direct(Destination::Successor(successor.into()));
    }

    /// The time since a client has last connected, or the destination has changed.
    #[must_use]
    pub fn quiet_for(&self) -> Duration {
        self.relay.news_at.lock().elapsed()
    }

    /// Whether a connection waits for its destination, or for the successor's response.
    #[must_use]
    pub fn is_busy(&self) -> bool {
        self.relay.others.is_busy()
    }

    /// Stops listening. The clients that have connected are still served.
    pub async fn close(&self) {
        self.close.try_send(()).unwrap_or_default();
        self.close.closed().await;
    }
}

impl<B> Run<B> {
    /// Its responses wait for `barrier`.
    pub fn new(barrier: B) -> Self {
        Self(Arc::new(Program {
            barrier,
            activity: Arc::default(),
            stage: watch::Sender::new(Stage::Running),
        }))
    }

    /// Whether stopping the program now could fail a request.
    #[must_use]
    pub fn is_busy(&self) -> bool {
        self.0.activity.is_busy()
    }

    /// Resets the connections, because the program may be waiting for them to end before it exits.
    pub fn reset(&self) {
        self.0.stage.send_replace(Stage::Ended);
    }

    /// Passes on the last responses of a program that has exited.
    pub async fn finish(self) {
        self.0.stage.send_replace(Stage::Exited);
        let ended = async {
            while !self.0.activity.is_empty() {
                sleep(Duration::from_millis(2)).await;
            }
        };
        timeout(LAST_RESPONSES, ended).await.unwrap_or_default();
    }
}

impl<B> Drop for Run<B> {
    fn drop(&mut self) {
        self.reset();
    }
}

async fn serve<B: Barrier>(
    listeners: Vec<(TcpListener, Arc<Connector>)>,
    relay: Arc<Relay<B>>,
    mut closing: mpsc::Receiver<()>,
) {
    let descriptors =
        rustix::process::getrlimit(rustix::process::Resource::Nofile).current.unwrap_or(u64::MAX);
    let limit = (descriptors.saturating_sub(RESERVED_DESCRIPTORS) / 2).clamp(1, MAX_CONNECTIONS);
    let admit = |client: TcpStream, connector: &Arc<Connector>| {
        *relay.news_at.lock() = Instant::now();
        Arc::clone(&relay).serve(client, Arc::clone(connector), relay.others.begin())
    };
    let mut connections = tokio::task::JoinSet::new();
    let mut turn = 0;
    loop {
        // A busy port must not starve the others.
        turn = (turn + 1) % listeners.len().max(1);
        let accept = poll_fn(|context| {
            let in_turn = listeners.iter().cycle().skip(turn).take(listeners.len());
            let mut polls = in_turn.map(|(listener, connector)| {
                listener.poll_accept(context).map_ok(|(client, _)| (client, connector))
            });
            polls.find(Poll::is_ready).unwrap_or(Poll::Pending)
        });
        tokio::select! {
            accepted = accept, if (connections.len() as u64) < limit => match accepted {
                Ok((client, connector)) => drop(connections.spawn(admit(client, connector))),
                Err(_) => sleep(Duration::from_millis(10)).await,
            },
            Some(_) = connections.join_next() => {}
            _ = closing.recv() => break,
        }
    }
    // Closing a listener resets the clients in its backlog.
    for (listener, connector) in listeners {
        let Ok(listener) = listener.into_std() else { continue };
        let room = usize::try_from(limit).unwrap_or(usize::MAX).saturating_sub(connections.len());
        for client in listener.incoming().take(room).map_while(Result::ok) {
            if let Ok(client) = client.set_nonblocking(true).and_then(|()| TcpStream::from_std(client)) {
                connections.spawn(admit(client, &connector));
            }
        }
    }
    connections.detach_all();
}

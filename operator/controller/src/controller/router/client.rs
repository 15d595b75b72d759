//! The client for label requests, which is replaced after a failure.
//!
//! A connection to an API server on a dead node stays open and silent. The other connections in the same pool are likely to be dead too.

use std::sync::{Mutex, MutexGuard, PoisonError};

use kube::Client;

type Connect = Box<dyn Fn() -> Result<Client, kube::Error> + Send + Sync>;

pub(crate) struct LabelClient {
    connect: Connect,
    current: Mutex<Client>,
}

impl LabelClient {
    /// `connect` makes a client with an empty connection pool.
    pub(crate) fn new(
        connect: impl Fn() -> Result<Client, kube::Error> + Send + Sync + 'static,
    ) -> Result<Self, kube::Error> {
        Ok(Self { current: Mutex::new(connect()?), connect: Box::new(connect) })
    }

    pub(super) fn current(&self) -> Client {
        self.lock().clone()
    }

    /// Makes later requests open new connections.
    pub(super) fn reconnect(&self) {
        match (self.connect)() {
            Ok(client) => *self.lock() = client,
            Err(error) => tracing::warn!(%error, "cannot create a new client for label requests"),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Client> {
        self.current.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

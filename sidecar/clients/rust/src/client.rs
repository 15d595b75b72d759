//! A client without a replica.

use std::time::Duration;

use bytes::Bytes;
use tokio::sync::mpsc;

use crate::error::{BulkError, Error};
use crate::member::Member;
use crate::proposer::{Options, Proposer};
use crate::wire::WatchResponse;
use crate::{callback, version, watch};

/// Proposes commands from a process that has no replica, such as a worker.
///
/// Another process in the pod must run the [`Application`](crate::Application), which computes the results. To read, propose a command
/// that changes nothing.
#[derive(Debug)]
pub struct Client(Proposer);

impl Client {
    /// Takes the same address as [`Application::start`](crate::Application::start), and connects on first use.
    ///
    /// # Errors
    /// [`Error::Address`].
    ///
    /// # Panics
    /// Outside a Tokio runtime.
    pub fn new(address: &str) -> Result<Self, Error> {
        Ok(Self(Proposer::new(Member::new(address)?)))
    }

    /// Like [`Application::propose`](crate::Application::propose).
    ///
    /// # Errors
    /// [`Error`] says whether the command is applied.
    pub async fn propose(&self, command: &[u8]) -> Result<Bytes, Error> {
        self.propose_with(command, Options::new()).await
    }

    /// Like [`Application::propose_as`](crate::Application::propose_as).
    ///
    /// # Errors
    /// [`Error`] says whether the command is applied.
    pub async fn propose_as(&self, key: &[u8], command: &[u8]) -> Result<Bytes, Error> {
        self.propose_with(command, Options::new().key(key)).await
    }

    /// Proposes with [`Options`].
    ///
    /// # Errors
    /// [`Error`] says whether the command is applied.
    pub async fn propose_with(&self, command: &[u8], options: Options<'_>) -> Result<Bytes, Error> {
        self.0.propose(command, options, None).await
    }

    /// Like [`Application::propose_many`](crate::Application::propose_many).
    ///
    /// # Errors
    /// [`BulkError`] says which commands are applied.
    pub async fn propose_many(
        &self,
        commands: &[impl AsRef<[u8]> + Sync],
        timeout: Duration,
    ) -> Result<Vec<Bytes>, BulkError> {
        let commands = commands.iter().map(AsRef::as_ref).collect();
        self.0.propose_many(None, commands, timeout, None).await
    }

    /// Like [`Application::propose_many_as`](crate::Application::propose_many_as).
    ///
    /// # Errors
    /// [`BulkError`] says which commands are applied.
    pub async fn propose_many_as(
        &self,
        key: &[u8],
        commands: &[impl AsRef<[u8]> + Sync],
        timeout: Duration,
    ) -> Result<Vec<Bytes>, BulkError> {
        let commands = commands.iter().map(AsRef::as_ref).collect();
        self.0.propose_many(Some(key), commands, timeout, None).await
    }

    /// Like [`Application::version`](crate::Application::version).
    ///
    /// # Errors
    /// [`Error::Timeout`], for example without a quorum or without a replica in the pod.
    pub async fn version(&self) -> Result<u32, Error> {
        callback::forbid_reentry(&self.0.member)?;
        version::read(self.0.stub.clone()).await
    }

    /// Like [`Application::watch`](crate::Application::watch).
    #[must_use]
    pub fn watch(&self) -> mpsc::Receiver<WatchResponse> {
        watch::start(self.0.stub.clone())
    }
}

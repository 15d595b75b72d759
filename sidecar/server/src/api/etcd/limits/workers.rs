//! Runs long work on a bounded number of other threads, because the thread that serves connections also runs Raft.

use std::sync::Arc;

use outrigger_core::error::Refusal;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;

use crate::api::etcd::errors::ClientError;

/// A share of the blocking pool. When all of its threads are busy, work waits in the order of its arrival.
#[derive(Clone, Debug)]
pub(in crate::api::etcd) struct Workers(Arc<Semaphore>);

impl Workers {
    pub(in crate::api::etcd) fn new(threads: usize) -> Self {
        Self(Arc::new(Semaphore::new(threads)))
    }

    /// Work that has begun runs to its end even if the caller is dropped, and keeps its thread until then.
    ///
    /// # Errors
    /// `Stopped` when the member stops.
    pub(in crate::api::etcd) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ClientError> {
        let permit = self.occupy().await;
        let work = move || {
            let _permit = permit;
            work()
        };
        tokio::task::spawn_blocking(work).await.map_err(|_| ClientError::Refused(Refusal::Stopped))
    }

    /// As [`Workers::run`], for the body of a response. A body is not polled while its client does not read, and would then keep a thread unused.
    ///
    /// Dropping the future gives up the wait for a thread.
    pub(in crate::api::etcd) fn spawn<T: Send + 'static, W: FnOnce() -> T + Send + 'static>(
        &self,
        work: W,
    ) -> impl Future<Output = Result<T, ClientError>> + Send + use<T, W> {
        let (mut task, workers) = (JoinSet::new(), self.clone());
        task.spawn(async move { workers.run(work).await });
        async move {
            task.join_next().await.and_then(Result::ok).unwrap_or(Err(ClientError::Refused(Refusal::Stopped)))
        }
    }

    /// Waits for a free thread. The semaphore is never closed.
    pub(in crate::api::etcd) async fn occupy(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.0).acquire_owned().await.ok()
    }
}

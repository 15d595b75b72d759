//! Bounds the large responses in flight, each of which has a few encoded pieces in memory.

use std::sync::Arc;
use std::time::Duration;

use outrigger_core::error::Refusal;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::api::etcd::errors::ClientError;
use crate::memory::ClientBuffers;

/// How long a request waits for a slot.
const SLOT_TIMEOUT: Duration = Duration::from_secs(5);

/// The slot of one large response.
pub(in crate::api::etcd) type ResponseSlot = OwnedSemaphorePermit;

/// The slots, and the requests that wait for one.
#[derive(Debug)]
pub(in crate::api::etcd) struct LargeResponses {
    slots: Arc<Semaphore>,
    limit: usize,
    waiting: Semaphore,
}

impl LargeResponses {
    pub(super) fn new(buffers: &ClientBuffers) -> Self {
        let limit = buffers.large_responses;
        Self {
            slots: Arc::new(Semaphore::new(limit)),
            limit,
            waiting: Semaphore::new(buffers.waiting_calls()),
        }
    }

    /// Waits for a slot.
    ///
    /// # Errors
    /// `TooManyRequests` when none is free in time, or too many requests wait for one.
    pub(in crate::api::etcd) async fn slot(&self) -> Result<ResponseSlot, ClientError> {
        let too_many = || ClientError::Refused(Refusal::TooManyRequests);
        let _waits = self.waiting.try_acquire().map_err(|_| too_many())?;
        // The waits are boxed, so that the futures of small responses stay small.
        let slot =
            Box::pin(tokio::time::timeout(SLOT_TIMEOUT, Arc::clone(&self.slots).acquire_owned())).await;
        slot.ok().and_then(Result::ok).ok_or_else(too_many)
    }

    /// The slot that was taken before the proposal, or else the next free one. A committed command always gets its response, so there is no timeout.
    ///
    /// # Errors
    /// `Stopped` when the member stops.
    pub(in crate::api::etcd) async fn slot_after_commit(
        &self,
        taken: Option<ResponseSlot>,
    ) -> Result<ResponseSlot, ClientError> {
        if let Some(slot) = taken {
            return Ok(slot);
        }
        Box::pin(Arc::clone(&self.slots).acquire_owned())
            .await
            .map_err(|_| ClientError::Refused(Refusal::Stopped))
    }

    pub(in crate::api::etcd) fn in_flight(&self) -> usize {
        self.limit - self.slots.available_permits()
    }
}

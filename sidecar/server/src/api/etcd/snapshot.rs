//! `Maintenance.Snapshot`: the member's state as a file of etcd's, in blobs, the last of which is its checksum.

use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::stream;
use outrigger_core::auth::Auth;
use outrigger_proto::etcdserverpb as pb;
use outrigger_text::error_chain;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::ReceiverStream;
use tonic::codegen::BoxStream;
use tonic::{Code, Response, Status};

use super::answer::patience;
use super::caller::Caller;
use super::context::ClientContext;
use crate::api::refusals::unreadable_code;
use crate::etcd_file::{CHECKSUM_BYTES, STORAGE_VERSION};
use crate::handle::lifecycle_commands::{self, LifecycleCommand, LifecycleRefusal, SnapshotFile};

/// As etcd's.
const BLOB_BYTES: usize = 32 << 10;
/// Blobs that wait for the client: each one alone would be a hand-over between two threads.
const BLOBS_AHEAD: usize = 8;

impl ClientContext {
    /// Takes a fresh snapshot and begins to send it.
    pub(super) async fn snapshot(
        &self,
        caller: &Caller,
    ) -> Result<Response<BoxStream<pb::SnapshotResponse>>, Status> {
        let node = self.serving()?;
        let who = self.authorize(&node, caller, Auth::check_admin).await?;
        let command = |reply| LifecycleCommand::Snapshot { reply };
        let taken = async {
            lifecycle_commands::ask(&self.lifecycle, command).await.map_err(|refusal| refused(&refusal))
        };
        let file = self.audited(caller, who.as_ref(), serde_json::json!({}), taken).await?;
        // The file may be newer than the state that was checked.
        self.authorize(&node, &caller.lasting(who.as_ref()), Auth::check_admin).await?;
        Ok(Response::new(responses(file)))
    }
}

/// The stream ends without an error only after the whole file.
fn responses(file: SnapshotFile) -> BoxStream<pb::SnapshotResponse> {
    let (answers, taken) = mpsc::channel(BLOBS_AHEAD);
    let mut blobs = Blobs { answers, runtime: Handle::current(), waited: Duration::ZERO, sent: 0 };
    // The error does not go through the channel, which is full if the client is too slow.
    let written = tokio::task::spawn_blocking(move || blobs.write(file));
    let failure = stream::once(written).filter_map(|written| {
        written.unwrap_or_else(|error| Err(unreadable(&error.to_string()))).err().map(Err)
    });
    Box::pin(ReceiverStream::new(taken).map(Ok).chain(failure))
}

/// etcd's client retries `UNAVAILABLE` without a message, so a failure that lasts must have another code.
fn refused(refusal: &LifecycleRefusal) -> Status {
    let code = if let LifecycleRefusal::Unreadable(error) = refusal {
        unreadable_code(error)
    } else if matches!(refusal, LifecycleRefusal::Disk(_)) {
        Code::Internal
    } else {
        Code::Unavailable
    };
    Status::new(code, format!("etcdserver: {}", error_chain(refusal)))
}

fn unreadable(why: &str) -> Status {
    Status::data_loss(format!("etcdserver: the snapshot file could not be read: {why}"))
}

struct Blobs {
    answers: mpsc::Sender<pb::SnapshotResponse>,
    runtime: Handle,
    /// How long the client has let this wait, and the bytes that were sent.
    waited: Duration,
    sent: u64,
}

impl Blobs {
    fn write(&mut self, file: SnapshotFile) -> Result<(), Status> {
        let SnapshotFile { total_bytes, mut chunks } = file;
        while let Some(chunk) = chunks.blocking_recv() {
            let mut chunk = chunk.map_err(|error| unreadable(&error.to_string()))?;
            while !chunk.is_empty() {
                let blob = chunk.split_to(BLOB_BYTES.min(chunk.len()));
                self.send(blob, total_bytes)?;
            }
        }
        if self.sent == total_bytes { Ok(()) } else { Err(unreadable("it ended early")) }
    }

    /// Sends a blob, unless the client reads more slowly than any other large response may be read.
    fn send(&mut self, blob: Bytes, total_bytes: u64) -> Result<(), Status> {
        self.sent += blob.len() as u64;
        // As in etcd, the checksum does not count.
        let remaining_bytes = total_bytes.saturating_sub(CHECKSUM_BYTES + self.sent);
        let version = STORAGE_VERSION.to_owned();
        let response = pb::SnapshotResponse { header: None, remaining_bytes, blob, version };
        let (began, limit) = (Instant::now(), patience(self.sent, self.waited));
        let sent = self.runtime.block_on(async { timeout(limit, self.answers.send(response)).await });
        self.waited += began.elapsed();
        let Ok(sent) = sent else {
            tracing::warn!(total_bytes, waited = ?self.waited, "ending a snapshot download, because its client reads too slowly");
            return Err(Status::deadline_exceeded(format!(
                "etcdserver: the snapshot of {total_bytes} bytes is incomplete, because the client kept the member waiting for {} s: \
                 download it again without pausing",
                self.waited.as_secs()
            )));
        };
        sent.map_err(|_| Status::cancelled("the client has disconnected"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The answers for a file of `bytes` bytes that is `missing` bytes shorter than announced.
    async fn answers(bytes: usize, missing: u64) -> Vec<Result<pb::SnapshotResponse, Status>> {
        let (file, chunks) = mpsc::channel(8);
        for chunk in Bytes::from(vec![7; bytes]).chunks(256 << 10) {
            file.send(Ok(Bytes::copy_from_slice(chunk))).await.unwrap();
        }
        drop(file);
        responses(SnapshotFile { total_bytes: bytes as u64 + missing, chunks }).collect().await
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_pauses_for_too_long_gets_an_error_after_the_blobs() {
        let (file, chunks) = mpsc::channel(1);
        file.send(Ok(vec![7; 1 << 20].into())).await.unwrap();
        let responses = responses(SnapshotFile { total_bytes: 1 << 20, chunks });
        while !file.is_closed() {
            tokio::time::advance(Duration::from_secs(1)).await;
        }
        let mut responses: Vec<_> = responses.collect().await;
        assert_eq!(responses.pop().unwrap().unwrap_err().code(), Code::DeadlineExceeded);
        assert!(responses.len() == BLOBS_AHEAD && responses.iter().all(Result::is_ok));
    }

    #[tokio::test]
    async fn a_file_comes_in_blobs_that_tell_what_is_left() {
        for bytes in [1, 512, BLOB_BYTES, 300_000] {
            let answers: Vec<_> = answers(bytes, 0).await.into_iter().map(Result::unwrap).collect();
            let mut sent = 0;
            for answer in answers {
                assert!(answer.blob.len() <= BLOB_BYTES && answer.blob.iter().all(|byte| *byte == 7));
                sent += answer.blob.len();
                assert_eq!(answer.remaining_bytes, (bytes as u64).saturating_sub(32 + sent as u64));
            }
            assert_eq!(sent, bytes);
        }
    }

    #[test]
    fn a_full_disk_has_a_code_that_clients_do_not_retry() {
        let full = LifecycleRefusal::Disk(std::io::ErrorKind::StorageFull.into());
        assert_eq!(refused(&full).code(), Code::Internal);
        assert_eq!(refused(&LifecycleRefusal::Busy).code(), Code::Unavailable);
    }

    #[tokio::test]
    async fn a_file_that_ends_early_is_an_error() {
        let answers = answers(1000, 1).await;
        assert_eq!(answers.last().unwrap().as_ref().unwrap_err().code(), tonic::Code::DataLoss);
    }
}

//! `Maintenance.Snapshot`: the member's state as a file of etcd's, in blobs, the last of which is its checksum.

use std::time::{Duration, Instant};

use bytes::Bytes;
use outrigger_core::auth::Auth;
use outrigger_proto::etcdserverpb as pb;
use outrigger_text::error_chain;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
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

type Answer = Result<pb::SnapshotResponse, Status>;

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
        let (answers, taken) = mpsc::channel(BLOBS_AHEAD);
        let (runtime, waited) = (Handle::current(), Duration::ZERO);
        tokio::task::spawn_blocking(move || {
            let _end = Blobs { answers, runtime, waited, sent: 0 }.write(file);
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(taken))))
    }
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

/// The client has disconnected or reads too slowly, or was told of an error.
#[derive(Debug)]
struct Over;

struct Blobs {
    answers: mpsc::Sender<Answer>,
    runtime: Handle,
    /// How long the client has let this wait, and the bytes that were sent.
    waited: Duration,
    sent: u64,
}

impl Blobs {
    fn write(&mut self, file: SnapshotFile) -> Result<(), Over> {
        let SnapshotFile { total_bytes, mut chunks } = file;
        while let Some(chunk) = chunks.blocking_recv() {
            let mut chunk = match chunk {
                Ok(chunk) => chunk,
                Err(error) => return self.fail(&error.to_string()),
            };
            while !chunk.is_empty() {
                let blob = chunk.split_to(BLOB_BYTES.min(chunk.len()));
                self.blob(blob, total_bytes)?;
            }
        }
        if self.sent == total_bytes { Ok(()) } else { self.fail("it ended early") }
    }

    fn blob(&mut self, blob: Bytes, total_bytes: u64) -> Result<(), Over> {
        self.sent += blob.len() as u64;
        // As in etcd, the checksum does not count.
        let remaining_bytes = total_bytes.saturating_sub(CHECKSUM_BYTES + self.sent);
        let version = STORAGE_VERSION.to_owned();
        self.answer(Ok(pb::SnapshotResponse { header: None, remaining_bytes, blob, version }))
    }

    fn fail(&mut self, why: &str) -> Result<(), Over> {
        let text = format!("etcdserver: the snapshot file could not be read: {why}");
        self.answer(Err(Status::data_loss(text))).and(Err(Over))
    }

    /// Sends an answer, unless the client reads more slowly than any other large answer may be read.
    fn answer(&mut self, answer: Answer) -> Result<(), Over> {
        let began = Instant::now();
        let sent =
            async { tokio::time::timeout(patience(self.sent, self.waited), self.answers.send(answer)).await };
        let is_sent = matches!(self.runtime.block_on(sent), Ok(Ok(())));
        self.waited += began.elapsed();
        if is_sent { Ok(()) } else { Err(Over) }
    }
}

#[cfg(test)]
mod tests {
    use tokio_stream::StreamExt as _;

    use super::*;

    /// The answers for a file of `bytes` bytes that is `missing` bytes shorter than announced.
    async fn answers(bytes: usize, missing: u64) -> Vec<Answer> {
        let (file, chunks) = mpsc::channel(8);
        for chunk in Bytes::from(vec![7; bytes]).chunks(256 << 10) {
            file.send(Ok(Bytes::copy_from_slice(chunk))).await.unwrap();
        }
        drop(file);
        let (answers, taken) = mpsc::channel(1);
        let (runtime, total_bytes) = (Handle::current(), bytes as u64 + missing);
        let written = tokio::task::spawn_blocking(move || {
            let file = SnapshotFile { total_bytes, chunks };
            Blobs { answers, runtime, waited: Duration::ZERO, sent: 0 }.write(file)
        });
        let answers = ReceiverStream::new(taken).collect().await;
        assert_eq!(written.await.unwrap().is_ok(), missing == 0);
        answers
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

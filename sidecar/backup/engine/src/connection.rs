//! The requests that backups and restores send to the admin port of a member.

use std::fs::File;
use std::path::Path;
use std::time::Duration;

use outrigger_connect::{Asked, Endpoints, transmit};
use outrigger_proto::v1::admin_client::AdminClient;
use outrigger_proto::v1::{
    ArchiveStatus, ReadLogRequest, ReadLogResponse, SnapshotRequest, StageRequest, Staged, StatusRequest,
    StatusResponse,
};
use outrigger_settings::MAX_REQUEST_BYTES;
use outrigger_text::PathError;
use tonic::transport::Channel;

use super::draft::Draft;
use super::error::RestoreError;
use super::reporter::Reporter;

/// The form in which a member sends its state.
#[derive(Clone, Copy, Debug)]
pub(super) enum Content {
    /// An etcd snapshot file.
    Snapshot,
    /// The base of a log archive.
    Base,
}

/// A connection to one member.
pub(super) struct Connection(pub(super) Asked<AdminClient<Channel>>);

impl Connection {
    /// `timeout` limits each response, in place of that of the endpoints.
    pub(super) async fn open(
        endpoints: &Endpoints,
        address: &str,
        timeout: Option<Duration>,
    ) -> Result<Self, RestoreError> {
        Ok(Self(endpoints.member(address, timeout).await?))
    }

    /// Gets the member's status.
    pub(super) async fn status(&mut self) -> Result<StatusResponse, RestoreError> {
        let answer = self.0.within.answer(self.0.client.status(StatusRequest {})).await;
        Ok(answer.map_err(|status| self.0.refused_read(&status))?.into_inner())
    }

    /// Streams the member's state into a file, which appears only when it is complete, and returns its length.
    pub(super) async fn receive(
        &mut self,
        content: Content,
        request: SnapshotRequest,
        path: &Path,
        reporter: &dyn Reporter,
    ) -> Result<u64, RestoreError> {
        let Self(asked) = self;
        let progress = reporter.progress("Saving the snapshot");
        let answer = match content {
            Content::Snapshot => asked.within.answer(asked.client.snapshot(request)).await,
            Content::Base => asked.within.answer(asked.client.base(request)).await,
        };
        let mut stream = answer.map_err(|status| asked.refused_read(&status))?.into_inner();
        let mut draft = Draft::create(path)?;
        let mut total = 0;
        while let Some(part) =
            asked.within.answer(stream.message()).await.map_err(|status| asked.refused_read(&status))?
        {
            total = part.total_bytes;
            draft.write(&part.chunk)?;
            progress.set_total(total);
            progress.add(part.chunk.len());
            if draft.written() > total {
                return Err(RestoreError::Overlong { path: path.to_owned(), total });
            }
        }
        draft.finish(total)
    }

    /// Sends the file that `first` describes to a member with an empty disk.
    pub(super) async fn stage(self, first: StageRequest, from: &Path) -> Result<Staged, RestoreError> {
        let file = File::open(from).map_err(PathError::of(from, "read"))?;
        Ok(transmit(self.0, first, (file, from)).await?)
    }

    /// Reads committed entries.
    pub(super) async fn read_log(
        &mut self,
        request: ReadLogRequest,
    ) -> Result<ReadLogResponse, RestoreError> {
        let mut client = self.0.client.clone().max_decoding_message_size(2 * MAX_REQUEST_BYTES as usize);
        Ok(self.0.read(client.read_log(request)).await?.into_inner())
    }

    /// Publishes the archiver's status in the member's.
    pub(super) async fn report_archive(&mut self, status: ArchiveStatus) -> Result<(), RestoreError> {
        let answer = self.0.within.answer(self.0.client.report_archive(status)).await;
        Ok(answer.map(drop).map_err(|status| self.0.refused(&status))?)
    }
}

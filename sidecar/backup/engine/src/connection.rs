//! The requests that backups and restores send to the admin port of a member.

use std::fmt::Debug;
use std::path::Path;
use std::time::Duration;

use outrigger_proto::v1::{
    ArchiveStatus, ReadLogRequest, ReadLogResponse, SnapshotRequest, StageRequest, Staged, StatusResponse,
};

use super::Pending;

/// The form in which a member sends its state.
#[derive(Clone, Copy, Debug)]
pub enum Content {
    /// An etcd snapshot file.
    Snapshot,
    /// The base of a log archive.
    Base,
}

/// Opens connections to members.
pub trait Connector: Debug {
    /// `timeout` limits each response, in place of the connector's default.
    fn connect<'a>(&'a self, address: &'a str, timeout: Option<Duration>)
    -> Pending<'a, Box<dyn Connection>>;
}

/// A connection to one member.
pub trait Connection {
    /// Gets the member's status.
    fn status(&mut self) -> Pending<'_, StatusResponse>;

    /// Streams the member's state into a file, which appears only when it is complete.
    fn receive<'a>(&'a mut self, content: Content, request: SnapshotRequest, to: &'a Path)
    -> Pending<'a, ()>;

    /// Sends the file that `first` describes to a member with an empty disk.
    fn stage(self: Box<Self>, first: StageRequest, from: &Path) -> Pending<'_, Staged>;

    /// Reads committed entries.
    fn read_log(&mut self, request: ReadLogRequest) -> Pending<'_, ReadLogResponse>;

    /// Publishes the archiver's status in the member's.
    fn report_archive(&mut self, status: ArchiveStatus) -> Pending<'_, ()>;
}

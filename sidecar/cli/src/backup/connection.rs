//! Connects backups and restores to members, with the TLS settings and the timeout of the command line.

use std::fs::File;
use std::path::Path;
use std::time::Duration;

use outrigger_connect::{ConnectError, transmit};
use outrigger_proto::v1::admin_client::AdminClient;
use outrigger_proto::v1::{
    ArchiveStatus, ReadLogRequest, ReadLogResponse, SnapshotRequest, StageRequest, Staged, StatusRequest,
    StatusResponse,
};
use outrigger_restore::{
    Connection, Connector, Content, MemberError, MemberErrorKind, Pending, RestoreError,
};
use outrigger_server::api::MAX_REQUEST_BYTES;
use tonic::Code;
use tonic::transport::Channel;

use crate::connect::{Asked, Endpoints};
use crate::error::CliError;
use crate::snapshot;

/// The members that a command reaches through its endpoints.
#[derive(Debug)]
pub(super) struct Members<'a>(pub(super) &'a Endpoints);

struct Member(Asked<AdminClient<Channel>>);

impl Connector for Members<'_> {
    fn connect<'a>(
        &'a self,
        address: &'a str,
        timeout: Option<Duration>,
    ) -> Pending<'a, Box<dyn Connection>> {
        Box::pin(async move {
            let asked: Box<dyn Connection> =
                Box::new(Member(self.0.member(address, timeout).await.map_err(failed)?));
            Ok(asked)
        })
    }
}

impl Connection for Member {
    fn status(&mut self) -> Pending<'_, StatusResponse> {
        Box::pin(async move {
            let answer = self.0.within.answer(self.0.client.status(StatusRequest {})).await;
            answer.map(tonic::Response::into_inner).map_err(|status| failed(self.0.refused_read(&status)))
        })
    }

    fn receive<'a>(
        &'a mut self,
        content: Content,
        request: SnapshotRequest,
        to: &'a Path,
    ) -> Pending<'a, ()> {
        Box::pin(async move {
            snapshot::receive(&mut self.0, content, request, to).await.map(drop).map_err(failed)
        })
    }

    fn stage(self: Box<Self>, first: StageRequest, from: &Path) -> Pending<'_, Staged> {
        Box::pin(async move {
            let unreadable = |source| RestoreError::File { path: from.to_owned(), done: "read", source };
            let file = File::open(from).map_err(unreadable)?;
            transmit(self.0, first, (file, from)).await.map_err(failed)
        })
    }

    fn read_log(&mut self, request: ReadLogRequest) -> Pending<'_, ReadLogResponse> {
        Box::pin(async move {
            let mut client = self.0.client.clone().max_decoding_message_size(2 * MAX_REQUEST_BYTES);
            let answer = self.0.within.answer(client.read_log(request)).await;
            answer.map(tonic::Response::into_inner).map_err(|status| failed(self.0.refused_read(&status)))
        })
    }

    fn report_archive(&mut self, status: ArchiveStatus) -> Pending<'_, ()> {
        Box::pin(async move {
            let answer = self.0.within.answer(self.0.client.report_archive(status)).await;
            answer.map(drop).map_err(|status| failed(self.0.refused(&status)))
        })
    }
}

#[allow(clippy::wildcard_enum_match_arm, reason = "`is_temporary` decides for every variant")]
fn failed(error: impl Into<CliError>) -> RestoreError {
    let error = error.into();
    // The local file has failed, not the member.
    if let CliError::Restore(error) = error {
        return error;
    }
    let kind = match &error {
        error if error.is_temporary() => MemberErrorKind::Temporary,
        CliError::Connect(ConnectError::Certificates { .. }) => MemberErrorKind::Certificate,
        CliError::Connect(ConnectError::Refused { code: Code::OutOfRange, .. }) => {
            MemberErrorKind::OutOfRange
        }
        _ => MemberErrorKind::Permanent,
    };
    RestoreError::Member(MemberError { kind, error: Box::new(error) })
}

#[cfg(test)]
mod tests {
    use std::io;

    use outrigger_text::error_chain;
    use tonic::Status;

    use super::*;

    #[test]
    fn an_error_keeps_its_message_and_exit_code_on_the_way_through_a_backup() {
        let refused = |status: Status| CliError::from(ConnectError::refused("a:2380", &status, false));
        let file = CliError::File { path: "a.db".into(), done: "read", source: io::Error::other("gone") };
        for (error, expected) in [
            (refused(Status::unavailable("no leader")), Some(MemberErrorKind::Temporary)),
            (refused(Status::out_of_range("compacted")), Some(MemberErrorKind::OutOfRange)),
            (file, Some(MemberErrorKind::Permanent)),
            (RestoreError::Usage("a directory".to_owned()).into(), None),
        ] {
            let seen = |error: &CliError| (error_chain(error), error.exit_code(), error.is_temporary());
            let before = seen(&error);
            let converted = failed(error);
            let kind = if let RestoreError::Member(member) = &converted { Some(member.kind) } else { None };
            assert_eq!(kind, expected);
            assert_eq!(seen(&converted.into()), before);
        }
    }
}

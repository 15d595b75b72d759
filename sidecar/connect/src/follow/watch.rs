//! Passes on the writes of keys as they happen, and resumes by itself after a lost connection or leader.

use std::io;
use std::time::Duration;

use futures::StreamExt as _;
use outrigger_proto::etcdserverpb as pb;
use outrigger_proto::mvccpb::Event;
use outrigger_text::error_chain;
use pb::watch_client::WatchClient;
use pb::watch_request::RequestUnion;
use tonic::metadata::MetadataValue;
use tonic::{Request, Status, Streaming};

use super::error::FollowError;
use super::position::Position;
use crate::client_port::ClientChannel;
use crate::endpoints::{Asked, Endpoints};
use crate::error::ConnectError;

/// How long the command waits before it tries again to resume.
const RETRY_AFTER: Duration = Duration::from_millis(500);

/// Why a running watch was interrupted; what to do about it is to wait, whatever the error advises elsewhere.
fn reason(error: &FollowError) -> String {
    if let FollowError::Connect(ConnectError::Refused { text, .. }) = error {
        text.clone()
    } else {
        error_chain(error)
    }
}

/// Why a stream of responses ended.
enum Ended {
    /// The watch cannot go on.
    Finally(FollowError),
    /// The watch can be resumed.
    Interrupted(FollowError),
}

/// Takes each event once.
type Show<'a> = dyn FnMut(&Event) -> io::Result<()> + 'a;

/// A watch that resumes after a lost connection or leader.
#[derive(Debug)]
pub struct Watch<'a> {
    endpoints: &'a Endpoints,
    create: pb::WatchCreateRequest,
    position: Position,
    note: fn(&str),
}

impl<'a> Watch<'a> {
    /// Sends no request.
    pub fn new(endpoints: &'a Endpoints, create: pb::WatchCreateRequest, note: fn(&str)) -> Self {
        Self { endpoints, position: Position::new(create.start_revision), create, note }
    }

    /// Fails at once if the watch cannot begin; once it has begun, it is resumed for as long as it takes.
    pub async fn run(&mut self, show: &mut Show<'_>) -> Result<(), FollowError> {
        let mut told = None;
        loop {
            let error = match self.follow(show, &mut told).await {
                Ended::Interrupted(error)
                    if self.position.has_begun() && !error.is_connect(ConnectError::is_denied) =>
                {
                    error
                }
                Ended::Finally(error)
                    if self.position.has_begun() && error.is_connect(ConnectError::is_stale_token) =>
                {
                    error
                }
                Ended::Interrupted(error) | Ended::Finally(error) => return Err(error),
            };
            // The token may have expired since the watch began.
            self.endpoints.forget_token();
            // The same reason is told once, however long it lasts.
            let reason = reason(&error);
            if told.as_ref() != Some(&reason) {
                (self.note)(&format!(
                    "interrupted, resuming from revision {}: {reason}",
                    self.position.next()
                ));
                told = Some(reason);
            }
            tokio::time::sleep(RETRY_AFTER).await;
        }
    }

    /// Shows the events of one stream until it ends.
    async fn follow(&mut self, show: &mut Show<'_>, told: &mut Option<String>) -> Ended {
        let mut asked = match self.endpoints.watch().await {
            Ok(asked) => asked,
            Err(error) => return Ended::Interrupted(error.into()),
        };
        let interrupted =
            |asked: &Asked<_>, status: &Status| Ended::Interrupted(asked.refused_read(status).into());
        let within = asked.within;
        let (mut responses, first) = match within.answer(self.begin(&mut asked.client)).await {
            Ok(begun) => begun,
            Err(status) => return interrupted(&asked, &status),
        };
        let mut response = first;
        loop {
            if let Err(error) = self.take(&response, show) {
                return Ended::Finally(error);
            }
            if response.created {
                let again = if told.take().is_some() { " again" } else { "" };
                let next = self.position.next();
                (self.note)(&format!("watching{again} from revision {next}; Ctrl-C ends it"));
                let newest = response.header.as_ref().map_or(0, |header| header.revision);
                if next > newest + 1 {
                    (self.note)(&format!(
                        "the newest write has revision {newest}: those before {next} will not be shown"
                    ));
                }
            }
            response = match responses.message().await {
                Ok(Some(response)) => response,
                Ok(None) => return interrupted(&asked, &Status::unavailable("the stream has ended")),
                Err(status) => return interrupted(&asked, &status),
            };
        }
    }

    /// Opens a stream, and waits for the first response: whether the watch was created.
    async fn begin(
        &self,
        client: &mut WatchClient<ClientChannel>,
    ) -> Result<(Streaming<pb::WatchResponse>, pb::WatchResponse), Status> {
        let create = pb::WatchCreateRequest { start_revision: self.position.next(), ..self.create.clone() };
        let create = pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        // The request stays open, because some servers and proxies end a stream whose client has ended its own half.
        let requests = futures::stream::iter([create]).chain(futures::stream::pending());
        let mut request = Request::new(requests);
        // A member without a leader gets no writes: it ends the stream, instead of being silent.
        request.metadata_mut().insert("hasleader", MetadataValue::from_static("true"));
        let mut responses = client.watch(request).await?.into_inner();
        let first = responses.message().await?;
        Ok((responses, first.ok_or_else(|| Status::unavailable("the stream has ended"))?))
    }

    /// Shows a response's events, and moves the position behind them.
    ///
    /// # Errors
    /// Those that end the watch: it was cancelled, another cluster answers, or the output fails.
    fn take(&mut self, response: &pb::WatchResponse, show: &mut Show<'_>) -> Result<(), FollowError> {
        let next = self.position.after(response)?;
        for event in &response.events {
            show(event)?;
        }
        self.position = next;
        Ok(())
    }
}

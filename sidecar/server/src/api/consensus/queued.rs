//! A proposal from its arrival until the replica's backlog lets it enter the log.

use std::time::Duration;

use bytes::Bytes;
use outrigger_proto::v1;
use tonic::Status;
use tonic::metadata::MetadataMap;

use super::backpressure::Ticket;
use super::{ConsensusContext, limits, not_proposed};
use crate::api::etcd::parse_timeout;
use crate::net::listener::{Call, Requests};

/// The largest command, in bytes.
const MAX_COMMAND_BYTES: usize = 1 << 20;
/// The largest shared entry. Members accept this size whatever their `--max-request-bytes`.
pub(super) const ENTRY_BYTES: usize = 64 << 10;
/// More than a command's encoding adds to its bytes.
pub(super) const FRAMING_BYTES: usize = 56;
/// The commands of one request. Their results must fit below the limit for unread ones, because they are sent together.
const MAX_COMMANDS: usize = 32;

pub(super) struct Queued {
    pub(super) request: v1::ProposeRequest,
    pub(super) ticket: Ticket,
    pub(super) memory: Call,
}

/// The gRPC deadline, less the time for a refusal to reach the caller.
pub(super) fn grpc_timeout(metadata: &MetadataMap) -> Duration {
    let timeout = metadata.get("grpc-timeout").and_then(|value| parse_timeout(value.to_str().ok()?));
    timeout.map_or(Duration::MAX, |timeout| {
        timeout - (timeout / 10).clamp(Duration::from_millis(50), Duration::from_secs(1)).min(timeout / 2)
    })
}

impl Queued {
    /// `timeout` applies if the request has none.
    pub(super) fn new(
        context: &ConsensusContext,
        connection: &Requests,
        request: v1::ProposeRequest,
        timeout: Option<Duration>,
    ) -> Result<Self, Status> {
        let v1::ProposeRequest { command, shrinks, timeout_ms, following: offered } = request;
        let size = command.len();
        if size == 0 || size > MAX_COMMAND_BYTES {
            let message = format!("the command has {size} bytes: 1 to {MAX_COMMAND_BYTES} are allowed");
            return Err(not_proposed(Status::invalid_argument(message)));
        }
        // Commands are copied, because a part of the receive buffer would keep all of it uncounted.
        let (mut following, mut bytes) = (Vec::new(), size + FRAMING_BYTES);
        for next in offered.iter().take(MAX_COMMANDS - 1) {
            if next.is_empty() || bytes + next.len() + FRAMING_BYTES > ENTRY_BYTES {
                break;
            }
            bytes += next.len() + FRAMING_BYTES;
            following.push(Bytes::copy_from_slice(next));
        }
        let memory = limits::reserve(connection, 1 + following.len(), bytes, shrinks).map_err(|status| {
            context.metrics.refused("too_many_requests");
            not_proposed(status)
        })?;
        let timeout = (timeout_ms > 0).then(|| Duration::from_millis(timeout_ms.into())).or(timeout);
        let ticket = context.backpressure.ticket(1 + following.len(), timeout);
        let request =
            v1::ProposeRequest { command: Bytes::copy_from_slice(&command), shrinks, timeout_ms, following };
        Ok(Self { request, ticket, memory })
    }

    pub(super) async fn wait(mut self, context: &ConsensusContext) -> Result<Self, Status> {
        self.ticket.wait().await.map_err(|status| {
            context.metrics.application().overloaded();
            not_proposed(status)
        })?;
        Ok(self)
    }
}

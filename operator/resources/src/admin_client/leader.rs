//! `Admin.WatchLeader`, as a stream that reconnects.

use std::sync::Arc;
use std::time::Duration;

use futures::{Stream, stream};
use outrigger_proto::v1::{WatchLeaderRequest, WatchLeaderResponse};
use tonic::{Response, Status, Streaming};

use super::{AdminClients, AdminError, Call, Callee};

/// A member repeats its response every 5 s. After this much silence it counts as frozen or cut off.
const SILENCE: Duration = Duration::from_secs(8);
/// The wait before a stream is opened again, for each failure in a row. A Raft election can end all streams just when the leader changes.
const RECONNECT_STEP: Duration = Duration::from_millis(100);
/// The longest such wait.
const RECONNECT_DELAY: Duration = Duration::from_secs(1);

impl AdminClients {
    /// A member's responses and failures. The stream never ends.
    pub fn watch_leader(
        self: Arc<Self>,
        at: Callee,
        request: WatchLeaderRequest,
    ) -> impl Stream<Item = Result<WatchLeaderResponse, AdminError>> + Send {
        let watch = Watch { clients: self, at, request, responses: None, failures: 0 };
        stream::unfold(watch, |mut watch| async move {
            if watch.failures > 0 {
                watch.responses = None;
                tokio::time::sleep((RECONNECT_STEP * watch.failures).min(RECONNECT_DELAY)).await;
            }
            let response = watch.next().await;
            watch.failures = if response.is_ok() { 0 } else { watch.failures.saturating_add(1) };
            Some((response, watch))
        })
    }
}

struct Watch {
    clients: Arc<AdminClients>,
    at: Callee,
    request: WatchLeaderRequest,
    responses: Option<Streaming<WatchLeaderResponse>>,
    failures: u32,
}

impl Watch {
    async fn next(&mut self) -> Result<WatchLeaderResponse, AdminError> {
        let connect = self.clients.deadlines.connect;
        let call = Call { name: "WatchLeader", address: &self.at.address, connect, deadline: SILENCE };
        let mut responses = match self.responses.take() {
            Some(responses) => responses,
            None => {
                let mut client = self.clients.client(&self.at)?;
                call.finish(client.watch_leader(self.request.clone())).await?
            }
        };
        let message = async {
            let response = responses.message().await?;
            response.map(Response::new).ok_or_else(|| Status::unavailable("the stream has ended"))
        };
        let response = call.finish(message).await?;
        self.responses = Some(responses);
        Ok(response)
    }
}

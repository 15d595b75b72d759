//! Requests that several commands make.

use std::io::{self, Read};
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use outrigger_proto::etcdserverpb as pb;
use outrigger_proto::v1::admin_client::AdminClient;
use outrigger_proto::v1::{StageRequest, Staged};
use outrigger_text::{PathError, Progress};
use pb::lease_client::LeaseClient;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;
use tonic::transport::Channel;

use crate::client_port::ClientChannel;
use crate::endpoints::{Asked, Endpoints};
use crate::error::ConnectError;

/// A message's part of the file: the protocol allows 1 MiB.
const CHUNK_BYTES: u64 = 256 << 10;

/// The first key after all keys that begin with `prefix`: its last byte below 255 is incremented, and the rest is cut
/// off.
pub fn prefix_end(prefix: &[u8]) -> Bytes {
    let mut end = prefix.to_vec();
    while let Some(last) = end.pop() {
        if last < u8::MAX {
            end.push(last + 1);
            return Bytes::from(end);
        }
    }
    Bytes::from_static(&[0])
}

/// Runs a command for the client port. If that denies a command without credentials, it is repeated on the admin socket, if one is in use.
///
/// The client port comes first, so that a command acts as the local user wherever that is enough.
pub async fn or_socket<T, E>(
    endpoints: &Endpoints,
    is_denied: impl FnOnce(&E) -> bool,
    note: impl FnOnce(&str),
    mut command: impl AsyncFnMut() -> Result<T, E>,
) -> Result<T, E> {
    let denied = match command().await {
        Err(error) if is_denied(&error) => error,
        done => return done,
    };
    if !endpoints.turn_to_socket().await {
        return Err(denied);
    }
    note("the client port denied this command: repeating it as administrator on the admin socket");
    command().await
}

/// Renews a lease once.
pub async fn first_answer(
    client: &mut LeaseClient<ClientChannel>,
    id: i64,
) -> Result<pb::LeaseKeepAliveResponse, Status> {
    let request = futures::stream::iter([pb::LeaseKeepAliveRequest { id }]);
    let mut answers = client.lease_keep_alive(request).await?.into_inner();
    answers.message().await?.ok_or_else(|| Status::unavailable("the stream has ended"))
}

/// Sends a file to a member with an empty disk; `first` says what comes, and `from` is what errors call it.
pub async fn transmit(
    mut asked: Asked<AdminClient<Channel>>,
    first: StageRequest,
    (mut file, from): (impl Read + Send + 'static, &Path),
) -> Result<Staged, ConnectError> {
    let (requests, taken) = mpsc::channel(2);
    let start = if first.migration.is_some() { Progress::always } else { Progress::start };
    let progress = Arc::new(start("Staging the snapshot"));
    progress.set_total(first.total_bytes);
    let sent = Arc::clone(&progress);
    let read = tokio::task::spawn_blocking(move || {
        let mut request = first;
        // The member has ended the call: its answer says why.
        while requests.blocking_send(request).is_ok() {
            let mut chunk = Vec::new();
            if Read::by_ref(&mut file).take(CHUNK_BYTES).read_to_end(&mut chunk)? == 0 {
                break;
            }
            sent.add(chunk.len());
            request = StageRequest { chunk: chunk.into(), ..StageRequest::default() };
        }
        Ok(())
    });
    let answer = asked.within.answer(asked.client.stage(ReceiverStream::new(taken))).await;
    read.await
        .map_err(io::Error::from)
        .flatten()
        .map_err(PathError::of(from, "read"))
        .map_err(ConnectError::Unreadable)?;
    let answer = answer.map_err(|status| asked.refused(&status))?.into_inner();
    Ok(answer.staged.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_of_a_prefix_of_the_greatest_bytes_is_no_end() {
        assert_eq!(prefix_end(b"a\xff\xff").as_ref(), b"b");
        assert_eq!(prefix_end(b"\xff").as_ref(), [0]);
    }
}

//! Calls whose messages are bytes, so that a server can be sent anything, and nothing of its answers is lost.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result};
use bytes::{Buf as _, BufMut as _, Bytes};
use futures::stream;
use outrigger_tests::etcd_wire::lazy_channel;
use tokio::sync::{mpsc, watch};
use tonic::client::Grpc;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::metadata::MetadataKey;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

use super::http;

/// Time for an answer; both servers give up earlier by themselves.
const ANSWER: Duration = Duration::from_secs(20);
/// Messages that one stream may have waiting to be sent.
const UNSENT: usize = 16;

/// How a call ended: with OK, or with a code and its text.
pub(crate) type End = Result<(), (Code, String)>;

/// What a call or a stream has answered so far.
#[derive(Clone, Debug, Default)]
pub(crate) struct Received {
    /// The messages in order.
    pub(crate) messages: Vec<Bytes>,
    /// Set once the answer has ended.
    pub(crate) end: Option<End>,
}

/// One of the two servers.
#[derive(Clone, Debug)]
pub(crate) struct Server {
    pub(super) address: SocketAddr,
    /// `NAME: VALUE`, sent with every request as a header or as gRPC metadata.
    pub(super) header: Option<String>,
    grpc: Grpc<Channel>,
}

impl Server {
    /// The server at this address; connects on the first call.
    ///
    /// # Errors
    /// Never for an address of this form.
    pub(crate) fn at(address: SocketAddr) -> Result<Self> {
        let channel = lazy_channel(address).context("making a channel")?;
        Ok(Self { address, header: None, grpc: Grpc::new(channel).max_decoding_message_size(256 << 20) })
    }

    /// The same server, with `NAME: VALUE` in every request.
    #[must_use]
    pub(crate) fn with_header(self, header: Option<String>) -> Self {
        Self { header, ..self }
    }

    /// Sends one message and receives the whole answer, whether it is one message or many.
    ///
    /// # Errors
    /// When the answer does not end in time.
    pub(crate) async fn call(&self, path: PathAndQuery, message: Bytes) -> Result<Received> {
        let mut stream = self.open(path.clone());
        stream.send(message).await;
        stream.end();
        let received = stream.wait(ANSWER, |received| received.end.is_some()).await;
        received.with_context(|| format!("no end of the answer to {path} within {ANSWER:?}"))
    }

    /// Begins a stream.
    #[must_use]
    pub(crate) fn open(&self, path: PathAndQuery) -> Stream {
        let (messages, unsent) = mpsc::channel::<Bytes>(UNSENT);
        let (answer, received) = watch::channel(Received::default());
        let server = self.clone();
        // The answer's headers may come with its first message only, so everything is received beside the caller.
        tokio::spawn(async move {
            tokio::select! {
                end = receive(server, path, unsent, &answer) => {
                    let end = end.map_err(|status| (status.code(), status.message().to_owned()));
                    answer.send_modify(|received| received.end = Some(end));
                }
                () = answer.closed() => {}
            }
        });
        Stream { messages: Some(messages), received }
    }

    /// The response to an HTTP request, as text.
    pub(super) async fn call_http(&self, request: &str) -> Result<String> {
        let response =
            tokio::time::timeout(ANSWER, http::call(self.address, self.header.as_deref(), request));
        response.await.with_context(|| format!("no response from {} within {ANSWER:?}", self.address))?
    }

    /// Sends an HTTP request. The stream's messages are text.
    pub(super) fn open_http(&self, request: String) -> Stream {
        let (response, received) = watch::channel(Received::default());
        let Self { address, header, .. } = self.clone();
        tokio::spawn(async move {
            let report = |text: String| response.send_modify(|received| received.messages.push(text.into()));
            tokio::select! {
                end = http::stream(address, header.as_deref(), &request, report) => {
                    let end = end.map_err(|error| (Code::Unknown, format!("{error:#}")));
                    response.send_modify(|received| received.end = Some(end));
                }
                () = response.closed() => {}
            }
        });
        Stream { messages: None, received }
    }
}

async fn receive(
    Server { mut grpc, header, .. }: Server,
    path: PathAndQuery,
    unsent: mpsc::Receiver<Bytes>,
    answer: &watch::Sender<Received>,
) -> Result<(), Status> {
    grpc.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
    let unsent = stream::unfold(unsent, async |mut unsent| unsent.recv().await.map(|next| (next, unsent)));
    let mut request = Request::new(Box::pin(unsent));
    if let Some((name, value)) = header.as_ref().and_then(|header| header.split_once(':')) {
        let invalid = || Status::internal(format!("the script's metadata {name} is invalid"));
        let key = MetadataKey::from_bytes(name.as_bytes()).map_err(|_| invalid())?;
        request.metadata_mut().insert(key, value.trim().parse().map_err(|_| invalid())?);
    }
    let mut messages = grpc.streaming(request, path, Raw).await?.into_inner();
    while let Some(message) = messages.message().await? {
        answer.send_modify(|received| received.messages.push(message));
    }
    Ok(())
}

/// A stream to one of the servers; dropping it ends it.
#[derive(Debug)]
pub(crate) struct Stream {
    /// `None` once the client has said that it sends nothing more.
    messages: Option<mpsc::Sender<Bytes>>,
    received: watch::Receiver<Received>,
}

impl Stream {
    /// Sends a message, unless the stream has ended.
    pub(crate) async fn send(&self, message: Bytes) {
        if let Some(messages) = &self.messages {
            // A server that ended the stream receives nothing more; its end is in what was received.
            drop(messages.send(message).await);
        }
    }

    /// Says that nothing more will be sent; the server may go on answering.
    pub(crate) fn end(&mut self) {
        self.messages = None;
    }

    /// What was received until now.
    #[must_use]
    pub(crate) fn received(&self) -> Received {
        self.received.borrow().clone()
    }

    /// Waits until more has come than [`Stream::received`] had when this was last waited for; for ever once the stream has ended.
    pub(crate) async fn changed(&mut self) {
        if self.received.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    /// Waits until what was received satisfies `is_enough`; `None` when it does not in time.
    pub(crate) async fn wait(
        &mut self,
        within: Duration,
        is_enough: impl Fn(&Received) -> bool,
    ) -> Option<Received> {
        let enough = self.received.wait_for(|received| is_enough(received));
        let received = tokio::time::timeout(within, enough).await.ok()?;
        received.ok().map(|received| received.clone())
    }
}

/// Messages as their bytes.
#[derive(Clone, Copy, Debug)]
struct Raw;

impl Codec for Raw {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for Raw {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, item: Bytes, out: &mut EncodeBuf<'_>) -> Result<(), Status> {
        out.put(item);
        Ok(())
    }
}

impl Decoder for Raw {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, message: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(message.copy_to_bytes(message.remaining())))
    }
}

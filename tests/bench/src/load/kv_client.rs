//! The load generator's gRPC client for unary KV calls, directly on HTTP/2.
//!
//! The generator shares its cores with the servers, so its own CPU time lowers every rate that it measures. tonic's client spawns
//! tasks for each call, and makes one `writev` for each request of 256 bytes or more. This client sends the requests that are ready
//! in one write, as etcd's Go client does.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use h2::client::SendRequest;
use outrigger_proto::Message;
use outrigger_tests::etcd_wire::{
    PutRequest, PutResponse, RangeRequest, RangeResponse, TxnRequest, TxnResponse,
};
use outrigger_tls::Connector;
use tokio::io::{AsyncRead, AsyncWrite, BufWriter, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::Mutex;
use tonic::Status;
use tonic::codegen::http::header::{CONTENT_TYPE, TE};
use tonic::codegen::http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Uri};

use super::{Login, REQUEST_DEADLINE};

/// [`REQUEST_DEADLINE`] in gRPC's notation.
const GRPC_TIMEOUT: HeaderValue = HeaderValue::from_static("30000000u");
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// 64 clients share a connection: with the default windows of 64 KiB they would wait for one another.
const CONNECTION_WINDOW_BYTES: u32 = 4 << 20;
const STREAM_WINDOW_BYTES: u32 = 1 << 20;
/// The write buffer of grpc-go.
const WRITE_BUFFER_BYTES: usize = 32 << 10;
/// A compression flag and the message's length.
const PREFIX_BYTES: usize = 5;

/// A client of one server. Clones share one connection, which is opened on first use and again after it broke.
#[derive(Clone, Debug)]
pub(super) struct KvClient {
    server: Arc<Server>,
    /// `None` before the first call, and after the connection broke.
    sender: Option<SendRequest<Bytes>>,
}

#[derive(Debug)]
struct Server {
    address: SocketAddr,
    tls: Option<Connector>,
    headers: HeaderMap,
    put: Uri,
    range: Uri,
    txn: Uri,
    connection: Mutex<Option<SendRequest<Bytes>>>,
}

impl KvClient {
    pub(super) fn new(address: SocketAddr, login: Option<&Login>) -> anyhow::Result<Self> {
        let scheme = if login.is_some() { "https" } else { "http" };
        let uri = |method: &str| format!("{scheme}://{address}/etcdserverpb.KV/{method}").parse::<Uri>();
        let mut headers = HeaderMap::from_iter([
            (CONTENT_TYPE, HeaderValue::from_static("application/grpc")),
            (TE, HeaderValue::from_static("trailers")),
            (HeaderName::from_static("user-agent"), HeaderValue::from_static("outrigger-bench")),
            (HeaderName::from_static("grpc-timeout"), GRPC_TIMEOUT),
        ]);
        if let Some(login) = login {
            headers.insert("token", HeaderValue::from_bytes(login.token.as_bytes())?);
        }
        let server = Server {
            address,
            tls: login.map(|login| login.pki.connector(None)).transpose()?,
            headers,
            put: uri("Put")?,
            range: uri("Range")?,
            txn: uri("Txn")?,
            connection: Mutex::default(),
        };
        Ok(Self { server: Arc::new(server), sender: None })
    }

    pub(super) async fn put(&mut self, request: &PutRequest) -> Result<PutResponse, Status> {
        self.call(self.server.put.clone(), request).await
    }

    pub(super) async fn get(&mut self, key: Bytes, serializable: bool) -> Result<RangeResponse, Status> {
        let request = RangeRequest { key, serializable, ..RangeRequest::default() };
        self.call(self.server.range.clone(), &request).await
    }

    pub(super) async fn txn(&mut self, request: &TxnRequest) -> Result<TxnResponse, Status> {
        self.call(self.server.txn.clone(), request).await
    }

    async fn call<A: Message + Default>(&mut self, uri: Uri, request: &impl Message) -> Result<A, Status> {
        let response = tokio::time::timeout(REQUEST_DEADLINE, self.exchange(uri, framed(request))).await;
        let mut response = response.map_err(|_| Status::deadline_exceeded("no response"))??;
        let length = response.try_get_u8().and_then(|_| response.try_get_u32());
        if length.ok().map(|length| length as usize) != Some(response.len()) {
            return Err(Status::internal("the response is not one gRPC message"));
        }
        A::decode(response).map_err(|error| Status::internal(error.to_string()))
    }

    /// Sends a request's body, and returns that of a response whose status is OK.
    async fn exchange(&mut self, uri: Uri, body: Bytes) -> Result<BytesMut, Status> {
        let broken = |error: h2::Error| Status::unavailable(error.to_string());
        let sender = match usable(self.sender.take()).await {
            Some(sender) => sender,
            None => Box::pin(self.server.connection()).await?,
        };
        let mut request = Request::new(());
        *request.method_mut() = Method::POST;
        *request.uri_mut() = uri;
        *request.headers_mut() = self.server.headers.clone();
        let (response, mut stream) =
            self.sender.insert(sender).send_request(request, false).map_err(broken)?;
        stream.send_data(body, true).map_err(broken)?;
        let (head, mut stream) = response.await.map_err(broken)?.into_parts();
        let mut body = BytesMut::new();
        while let Some(data) = stream.data().await.transpose().map_err(broken)? {
            stream.flow_control().release_capacity(data.len()).map_err(broken)?;
            body.extend_from_slice(&data);
        }
        // An error that precedes all messages is in the headers.
        let trailers = stream.trailers().await.map_err(broken)?.unwrap_or(head.headers);
        if trailers.get(Status::GRPC_STATUS).is_some_and(|code| code == "0") {
            return Ok(body);
        }
        Err(Status::from_header_map(&trailers).unwrap_or_else(|| Status::internal("no grpc-status")))
    }
}

impl Server {
    /// The shared connection, which is opened if there is no usable one.
    async fn connection(&self) -> Result<SendRequest<Bytes>, Status> {
        let mut shared = self.connection.lock().await;
        if let Some(sender) = usable(shared.clone()).await {
            return Ok(sender);
        }
        let opened = tokio::time::timeout(CONNECT_TIMEOUT, self.open()).await;
        let opened = opened.map_err(anyhow::Error::from).flatten();
        let sender = opened.map_err(|error| Status::unavailable(format!("{}: {error:#}", self.address)))?;
        Ok(shared.insert(sender).clone())
    }

    async fn open(&self) -> anyhow::Result<SendRequest<Bytes>> {
        let socket = TcpStream::connect(self.address).await?;
        socket.set_nodelay(true)?;
        match &self.tls {
            Some(tls) => handshake(tls.connect(&self.address.ip().to_string(), socket).await?).await,
            None => handshake(socket).await,
        }
    }
}

/// The sender once it can start a call; `None` if its connection broke.
async fn usable(sender: Option<SendRequest<Bytes>>) -> Option<SendRequest<Bytes>> {
    sender?.ready().await.ok()
}

async fn handshake(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
) -> anyhow::Result<SendRequest<Bytes>> {
    let (sender, connection) = h2::client::Builder::new()
        .enable_push(false)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .initial_window_size(STREAM_WINDOW_BYTES)
        .handshake(Unvectored(BufWriter::with_capacity(WRITE_BUFFER_BYTES, stream)))
        .await?;
    // The task ends with the last sender. The calls in flight report its error.
    tokio::spawn(connection);
    Ok(sender)
}

fn framed(message: &impl Message) -> Bytes {
    let length = message.encoded_len();
    let mut frame = Vec::with_capacity(PREFIX_BYTES + length);
    frame.put_u8(0);
    frame.put_u32(u32::try_from(length).unwrap_or(u32::MAX));
    message.encode_raw(&mut frame);
    frame.into()
}

/// A stream without vectored writes, for which h2 copies payloads of up to 1 KiB into one buffer instead of flushing after each.
struct Unvectored<S>(S);

impl<S: AsyncRead + Unpin> AsyncRead for Unvectored<S> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().0).poll_read(cx, buf)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Unvectored<S> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().0).poll_write(cx, buf)
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().0).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().0).poll_shutdown(cx)
    }
}

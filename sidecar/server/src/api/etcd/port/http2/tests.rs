use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use h2::client::{ResponseFuture, SendRequest};
use http_body::Frame;
use http_body_util::{BodyExt as _, StreamBody};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tonic::body::Body;

use super::*;

type Reply = BoxFuture<'static, Result<Response<Body>, Infallible>>;

/// A served connection, and the client's end of it.
struct Served {
    client: DuplexStream,
    stop: CancellationToken,
    ended: JoinHandle<Result<(), h2::Error>>,
    writes: Arc<AtomicUsize>,
}

struct CountedWrites<W>(W, Arc<AtomicUsize>);

impl<W: AsyncWrite + Unpin> AsyncWrite for CountedWrites<W> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<std::io::Result<usize>> {
        self.1.fetch_add(1, Ordering::Relaxed);
        Pin::new(&mut self.0).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}

fn served(service: impl FnMut(Request<RequestBody>) -> Reply + Send + 'static) -> Served {
    let (client, server) = tokio::io::duplex(1 << 20);
    let (stop, writes) = (CancellationToken::new(), Arc::default());
    let (reader, writer) = tokio::io::split(server);
    let server = tokio::io::join(reader, CountedWrites(writer, Arc::clone(&writes)));
    let ended = tokio::spawn(serve(server, Limits::default(), stop.clone(), service));
    Served { client, stop, ended, writes }
}

async fn connect(stream: DuplexStream) -> SendRequest<Bytes> {
    let (client, connection) = h2::client::handshake(stream).await.unwrap();
    tokio::spawn(connection);
    client
}

fn post() -> Request<()> {
    Request::post("http://member/").body(()).unwrap()
}

fn call(client: &SendRequest<Bytes>) -> ResponseFuture {
    client.clone().send_request(post(), true).unwrap().0
}

fn reply(body: Body) -> Reply {
    ready(Ok(Response::new(body))).boxed()
}

fn text(text: &str) -> Body {
    Body::new(text.to_owned())
}

/// A service that hands each call to the test, which responds with a body.
fn scripted() -> (impl FnMut(Request<RequestBody>) -> Reply, mpsc::UnboundedReceiver<oneshot::Sender<Body>>) {
    let (calls, received) = mpsc::unbounded_channel();
    let service = move |_| {
        let (respond, body) = oneshot::channel();
        calls.send(respond).unwrap();
        body.map(|body| Ok(Response::new(body.unwrap()))).boxed()
    };
    (service, received)
}

/// With a paused clock, this returns once all other tasks wait.
async fn settle() {
    tokio::time::sleep(Duration::from_millis(1)).await;
}

/// Fails a test with a paused clock that would wait forever.
async fn in_time<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(600), future).await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn responses_that_are_ready_at_once_share_one_write() {
    let served = served(|_| reply(text("ok")));
    let client = connect(served.client).await;
    settle().await;
    let before = served.writes.load(Ordering::Relaxed);
    for response in (0..50).map(|_| call(&client)).collect::<Vec<_>>() {
        assert_eq!(response.await.unwrap().headers()["content-length"], "2");
    }
    assert_eq!(served.writes.load(Ordering::Relaxed) - before, 1);
}

#[tokio::test(start_paused = true)]
async fn more_calls_than_a_task_has_budget_for_get_their_responses() {
    let (service, mut calls) = scripted();
    let client = connect(served(service).client).await;
    let responses: Vec<_> = (0..1000).map(|_| call(&client)).collect();
    let mut waiting = Vec::new();
    while waiting.len() < responses.len() {
        waiting.push(in_time(calls.recv()).await.unwrap());
    }
    let start = Instant::now();
    waiting.into_iter().for_each(|respond| respond.send(text("ok")).unwrap());
    in_time(futures::future::try_join_all(responses)).await.unwrap();
    assert_eq!(start.elapsed(), Duration::ZERO, "only a timer woke the connection");
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_call_is_dropped_before_and_after_its_headers() {
    let (service, mut calls) = scripted();
    let client = connect(served(service).client).await;
    let response = call(&client);
    let mut respond = calls.recv().await.unwrap();
    drop(response);
    in_time(respond.closed()).await;

    let response = call(&client);
    let (frames, body) = mpsc::channel::<Result<Frame<Bytes>, Infallible>>(1);
    let body = StreamBody::new(tokio_stream::wrappers::ReceiverStream::new(body));
    calls.recv().await.unwrap().send(Body::new(body)).unwrap();
    drop(response.await.unwrap());
    in_time(frames.closed()).await;
}

#[tokio::test(start_paused = true)]
async fn an_endless_body_is_polled_only_as_fast_as_the_client_reads() {
    const PIECE: &[u8] = &[7; 16 << 10];
    let polled = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&polled);
    let piece = move || {
        assert!(counted.fetch_add(PIECE.len(), Ordering::Relaxed) < 4 << 20, "nothing holds the body back");
        Ok::<_, Infallible>(Frame::data(Bytes::from_static(PIECE)))
    };
    let endless = move |_| reply(Body::new(StreamBody::new(futures::stream::repeat_with(piece.clone()))));
    let client = connect(served(endless).client).await;
    let mut body = call(&client).await.unwrap().into_body();
    let mut read = 0;
    while read < 1 << 20 {
        settle().await;
        // The client's window is 64 KiB.
        assert!(polled.load(Ordering::Relaxed) <= read + (64 << 10) + 2 * PIECE.len());
        let data = in_time(body.data()).await.unwrap().unwrap();
        body.flow_control().release_capacity(data.len()).unwrap();
        read += data.len();
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_larger_than_the_windows_arrives_with_its_length() {
    const BYTES: usize = 4 * CONNECTION_WINDOW_BYTES as usize;
    let measure = |request: Request<RequestBody>| {
        let announced = http_body::Body::size_hint(request.body()).exact();
        let body = request.into_body().collect().map(|body| body.unwrap().to_bytes().len());
        body.map(move |bytes| Ok(Response::new(text(&format!("{announced:?} {bytes}"))))).boxed()
    };
    let mut client = connect(served(measure).client).await;
    let mut request = post();
    request.headers_mut().insert("content-length", BYTES.into());
    let (response, mut body) = client.send_request(request, false).unwrap();
    body.send_data(vec![0; BYTES].into(), true).unwrap();
    let seen = in_time(response).await.unwrap().into_body().data().await.unwrap().unwrap();
    assert_eq!(seen, format!("Some({BYTES}) {BYTES}"));
}

#[tokio::test(start_paused = true)]
async fn a_stopped_connection_ends_after_its_last_call() {
    let (service, mut calls) = scripted();
    let served = served(service);
    let client = connect(served.client).await;
    let response = call(&client);
    let respond = calls.recv().await.unwrap();
    served.stop.cancel();
    settle().await;
    assert!(client.clone().ready().await.is_err_and(|error| error.is_go_away()));
    assert!(!served.ended.is_finished());
    respond.send(text("ok")).unwrap();
    assert_eq!(response.await.unwrap().into_body().data().await.unwrap().unwrap(), "ok");
    in_time(served.ended).await.unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_idle_client_keeps_its_connection_only_if_it_answers_pings() {
    let Limits { keepalive_interval, keepalive_timeout, .. } = Limits::default();
    let answering = served(|_| reply(Body::empty()));
    let client = connect(answering.client).await;
    tokio::time::sleep(10 * (keepalive_interval + keepalive_timeout)).await;
    call(&client).await.unwrap();

    let mut silent = served(|_| reply(Body::empty())).client;
    silent.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").await.unwrap();
    tokio::time::sleep(keepalive_interval / 2).await;
    // HEADERS of `GET /`, which postpone the ping.
    silent.write_all(b"\0\0\x03\x01\x05\0\0\0\x01\x82\x86\x84").await.unwrap();
    let start = Instant::now();
    in_time(silent.read_to_end(&mut Vec::new())).await.unwrap();
    assert_eq!(start.elapsed().as_secs(), (keepalive_interval + keepalive_timeout).as_secs());
}

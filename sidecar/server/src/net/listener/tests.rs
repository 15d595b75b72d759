//! How the ports treat clients that connect and stay silent, over real connections.

use std::net::SocketAddr;

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::*;
use crate::api::{ClientContext, HttpContext, serve_clients, serve_http, testing};
use crate::handle::process_state::ProcessState;
use crate::metrics::Metrics;

/// Far above every limit of these tests, so that a loaded machine does not fail one.
const PATIENCE: Duration = Duration::from_secs(30);

/// Limits that a test can wait for.
pub(crate) fn short() -> Limits {
    Limits {
        connections: 3,
        opening: Duration::from_millis(200),
        keepalive_interval: Duration::from_millis(100),
        keepalive_timeout: Duration::from_millis(100),
        ..Limits::default()
    }
}

async fn listener() -> (TcpListener, SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    (listener, address)
}

async fn client_port(limits: Limits) -> SocketAddr {
    let (listener, address) = listener().await;
    let context = ClientContext {
        member: testing::nodeless(ProcessState::default()),
        identity: testing::identity(),
        metrics: Arc::new(Metrics::new()),
        lifecycle: testing::no_lifecycle(),
        max_request_bytes: 1024,
        ..testing::client_context()
    };
    tokio::spawn(serve_clients(listener, limits, context, std::future::pending()));
    address
}

async fn http_port(limits: Limits) -> SocketAddr {
    let (listener, address) = listener().await;
    let context = HttpContext {
        member: testing::nodeless(ProcessState::default()),
        identity: testing::identity(),
        metrics: Arc::new(Metrics::new()),
        access: Arc::default(),
        audit: <_>::default(),
    };
    tokio::spawn(serve_http(listener, limits, context, std::future::pending()));
    address
}

/// What the server sends until it closes the connection; fails if it does not close it.
async fn said_until_closed(stream: &mut TcpStream, what: &str) -> Vec<u8> {
    let mut said = Vec::new();
    match tokio::time::timeout(PATIENCE, stream.read_to_end(&mut said)).await {
        // If the server closes the connection without reading all bytes, the client gets a reset.
        Ok(Ok(_) | Err(_)) => said,
        Err(_) => panic!("still open: {what}"),
    }
}

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// The head of empty settings.
const SETTINGS: &[u8] = &[0, 0, 0, 4, 0, 0, 0, 0, 0];

#[tokio::test]
async fn a_grpc_connection_that_never_begins_to_speak_or_goes_silent_is_closed() {
    let address = client_port(short()).await;
    let whole = [PREFACE, SETTINGS].concat();
    // The last one opens correctly, but then answers no ping.
    for sent in [&b""[..], &PREFACE[..10], PREFACE, &whole] {
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(sent).await.unwrap();
        said_until_closed(&mut stream, &format!("{} bytes of an opening", sent.len())).await;
    }
}

#[tokio::test]
async fn an_http_connection_that_sends_no_whole_head_is_closed() {
    let address = http_port(short()).await;
    for sent in [&b""[..], b"GET /liv", b"GET /livez HTTP/1.1\r\nHost: a\r\n"] {
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(sent).await.unwrap();
        said_until_closed(&mut stream, &format!("{:?}", String::from_utf8_lossy(sent))).await;
    }
    // A connection that is idle after one request is closed, too.
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(b"GET /livez HTTP/1.1\r\nHost: a\r\n\r\n").await.unwrap();
    let said = said_until_closed(&mut stream, "after one request").await;
    assert!(said.starts_with(b"HTTP/1.1 200 OK\r\n"), "{}", String::from_utf8_lossy(&said));
}

#[tokio::test]
async fn bytes_that_drip_do_not_keep_a_connection_open() {
    let (listener, address) = listener().await;
    let mut context = Box::pin(grpc(listener, short()));
    let mut stream = TcpStream::connect(address).await.unwrap();
    let mut taken = futures::StreamExt::next(&mut context).await.unwrap().unwrap();
    let (mut byte, mut read) = ([0], 0);
    // Sends a byte whenever the last one was read: without the deadline, this would send the whole opening.
    let error = loop {
        stream.write_all(&PREFACE[read..=read]).await.unwrap();
        match taken.read_exact(&mut byte).await {
            Ok(_) => read += 1,
            Err(error) => break error,
        }
        tokio::time::sleep(short().opening / 10).await;
    };
    assert_eq!(error.kind(), io::ErrorKind::TimedOut);
    assert!(read < HTTP2_OPENING_BYTES, "{read}");
}

#[tokio::test]
async fn a_probe_is_answered_while_half_sent_requests_hold_every_place() {
    // Long enough that no connection is closed for its silence during this test.
    let limits = Limits { opening: PATIENCE * 2, ..short() };
    let address = http_port(limits).await;
    let mut half = Vec::new();
    for _ in 0..limits.connections * 2 {
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(b"GET /livez HTTP/1.1\r\nHost: ").await.unwrap();
        half.push(stream);
    }
    for _ in 0..10 {
        let mut probe = TcpStream::connect(address).await.unwrap();
        probe.write_all(b"GET /livez HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n").await.unwrap();
        let said = said_until_closed(&mut probe, "a probe").await;
        assert!(said.starts_with(b"HTTP/1.1 200 OK\r\n"), "{}", String::from_utf8_lossy(&said));
    }
    // The oldest connections were closed, although they had time left.
    said_until_closed(&mut half[0], "the oldest half-sent request").await;
}

#[tokio::test]
async fn who_reads_nothing_is_let_go_though_nobody_wants_the_place() {
    let (listener, address) = listener().await;
    let context = Acceptor::new(listener, Limits { unread: Duration::from_millis(500), ..short() });
    let _reads_nothing = TcpStream::connect(address).await.unwrap();
    let (mut socket, _) = context.accept().await;
    // More than both ends' buffers hold.
    let write_all = async { while socket.write_all(&[0; 1 << 16]).await.is_ok() {} };
    tokio::time::timeout(PATIENCE, write_all).await.expect("the write ends");
}

#[tokio::test]
async fn tcp_keepalive_is_enabled() {
    let (listener, address) = listener().await;
    let stream = TcpStream::connect(address).await.unwrap();
    Acceptor::new(listener, Limits::default()).prepare(&stream);
    let socket = SockRef::from(&stream);
    assert!(socket.keepalive().unwrap());
    assert!(socket.tcp_keepalive_time().unwrap() < Limits::default().unread);
}

#[test]
fn the_client_port_gets_most_of_the_open_files() {
    for (files, other_ports, clients) in
        [(20_000, 1024, 17_440), (4096, 480, 2624), (1024, 96, 320), (0, 16, 16)]
    {
        assert_eq!((connections(files), client_connections(files)), (other_ports, clients), "{files}");
    }
}

//! Bursts that queue up while a member is paused must not close the connection.
//!
//! The test and the server share one thread, so the server reads nothing until the socket buffers are full.

use std::time::Duration;

use outrigger_core::types::Index;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::tests::serve;
use crate::api::testing;
use crate::handle::inbox::Input;

// RFC 9113 §6.
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const GOAWAY: u8 = 7;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;
/// A gRPC message: a `RangeRequest` for the key `a`.
const RANGE: &[u8] = b"\0\0\0\0\x03\x0a\x01a";
const LAST_STREAM: u32 = 1_000_001;

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    [&[0, 0, u8::try_from(payload.len()).unwrap(), kind, flags], &stream.to_be_bytes()[..], payload].concat()
}

fn open(stream: u32, method: &str) -> Vec<u8> {
    let text = |text: &str| [&[u8::try_from(text.len()).unwrap()], text.as_bytes()].concat();
    // RFC 7541 §6: `POST` and `http` by index, the path and the content type as literals.
    let path = text(&format!("/etcdserverpb.{method}"));
    let headers = [&b"\x83\x86\x04"[..], &path, b"\x0f\x10", &text("application/grpc")].concat();
    frame(HEADERS, END_HEADERS, stream, &headers)
}

fn streams(count: u32) -> impl Iterator<Item = u32> {
    (0..count).map(|number| 2 * number + 1)
}

/// Sends the burst and one more request, which must get a response. Lease renewals stay pending, as during an election.
async fn survives(burst: Vec<u8>) {
    let mut pending = Vec::new();
    let node = move |input| {
        if let Input::Read { caller } = input {
            drop(caller.send(Ok(Index(100))));
        } else {
            pending.push(input);
        }
    };
    let port = serve(testing::scripted(testing::leader_status(), node), 1024).await;
    let (mut reader, mut writer) = TcpStream::connect(port.address).await.unwrap().into_split();
    let preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0".to_vec();
    let last = [open(LAST_STREAM, "KV/Range"), frame(DATA, END_STREAM, LAST_STREAM, RANGE)].concat();
    let requests = [preface, burst, last].concat();
    let response = async {
        loop {
            let mut header = [0; 9];
            reader.read_exact(&mut header).await.unwrap();
            let [high, middle, low, kind, _, stream @ ..] = header;
            let mut payload = vec![0; u32::from_be_bytes([0, high, middle, low]) as usize];
            reader.read_exact(&mut payload).await.unwrap();
            assert_ne!(kind, GOAWAY, "{}", payload.escape_ascii());
            if u32::from_be_bytes(stream) == LAST_STREAM {
                return kind;
            }
        }
    };
    let both = async { tokio::join!(writer.write_all(&requests), response).1 };
    assert_eq!(tokio::time::timeout(Duration::from_secs(60), both).await.unwrap(), HEADERS);
}

#[tokio::test]
async fn cancelled_requests_leave_the_connection_open() {
    let cancel = 8_u32.to_be_bytes();
    let cancelled = |stream| [open(stream, "KV/Range"), frame(RST_STREAM, 0, stream, &cancel)].concat();
    survives(streams(6000).flat_map(cancelled).collect()).await;
}

#[tokio::test]
async fn requests_whose_end_comes_in_a_later_frame_leave_the_connection_open() {
    let begun = streams(3000).flat_map(|stream| [open(stream, "KV/Range"), frame(DATA, 0, stream, RANGE)]);
    let ended = streams(3000).map(|stream| frame(DATA, END_STREAM, stream, &[]));
    survives(begun.chain(ended).flatten().collect()).await;
}

#[tokio::test]
async fn thousands_of_pending_lease_renewals_leave_the_connection_open() {
    // A `LeaseKeepAliveRequest` for lease 1.
    let renewal = frame(DATA, 0, 1, b"\0\0\0\0\x02\x08\x01");
    survives([open(1, "Lease/LeaseKeepAlive"), renewal.repeat(9000)].concat()).await;
}

//! Targets for the first bytes of a client's connection, and for its JSON requests.

use std::io::Cursor;
use std::pin::pin;
use std::task::{Context, Poll, Waker};

use outrigger_server::api::etcd::fuzz;
use outrigger_server::net::detect::{self, Protocol};
use tokio::io::{AsyncRead, AsyncReadExt as _};

const HTTP2_PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// Splits, decodes and encodes a stream of JSON requests. The first byte gives the size of the pieces in which it arrives.
pub fn json_stream(input: &[u8]) {
    if let Some((piece, body)) = input.split_first() {
        fuzz::json_stream(body, usize::from(*piece) + 1);
    }
}

pub(crate) fn json_seeds() -> Vec<Vec<u8>> {
    let large = format!(r#"{{"success":[{{"requestPut":{{"value":"{}"}}}},{{}}]}}"#, "QUJD".repeat(2100));
    let bodies = [
        r#"{"create_request":{"key":"Pz8\/","filters":["NOPUT",1],"start_revision":"1e2"}} {"cancel_request":{}}"#,
        "{\"ID\":7}\n{\"ID\":\"-8\",\"other\":[\"}\\\"{\",null]}",
        r#"{"compare":[{"key":"YQ","target":"MOD","mod_revision":0}],"failure":[{"request_txn":{"success":[{}]}}]}"#,
        &large,
    ];
    bodies.iter().map(|body| [&[16], body.as_bytes()].concat()).collect()
}

/// Detects the protocol of a connection, which must lose no byte. The first byte says where its data is split.
pub fn protocol_detection(input: &[u8]) {
    let Some((at, sent)) = input.split_first() else { return };
    let (first, second) = sent.split_at(usize::from(at % 32).min(sent.len()));
    let reader = Cursor::new(first.to_vec()).chain(Cursor::new(second.to_vec()));
    let found = pin!(detected(reader)).poll(&mut Context::from_waker(Waker::noop()));
    let is_undecided = sent.len() < HTTP2_PREFACE.len() && HTTP2_PREFACE.starts_with(sent);
    let protocol = if sent.starts_with(HTTP2_PREFACE) { Protocol::Http2 } else { Protocol::Http1 };
    let expected = (!is_undecided).then(|| (sent.starts_with(&[0x16]), protocol, sent.to_vec()));
    assert_eq!(found, Poll::Ready(expected));
}

/// Whether the connection starts with TLS, its protocol, and all its bytes.
async fn detected(reader: impl AsyncRead + Send + Unpin + 'static) -> Option<(bool, Protocol, Vec<u8>)> {
    let (is_tls, stream) = detect::tls(Box::new(tokio::io::join(reader, tokio::io::sink()))).await.ok()?;
    let (protocol, mut stream) = detect::protocol(stream).await.ok()?;
    let mut read = Vec::new();
    stream.read_to_end(&mut read).await.ok()?;
    Some((is_tls, protocol, read))
}

pub(crate) fn protocol_seeds() -> Vec<Vec<u8>> {
    let starts: [&[u8]; 3] =
        [HTTP2_PREFACE, b"POST /v3/kv/put HTTP/1.1\r\n\r\n", b"\x16\x03\x01\x02\x00\x01"];
    starts.iter().map(|start| [&[3], *start, &[0; 9]].concat()).collect()
}

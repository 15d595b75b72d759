//! Clients that connect and send little, over real connections.

use std::time::Duration;

use outrigger_tls::{Authority, Cluster, Ends, Expected, Identity, Leaf, Material, Pem, Source, Window};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use tonic::transport::server::Connected as _;

use super::*;
use crate::net::listener::tests::short;

/// Far above every limit of these tests, so that a loaded machine does not fail one.
const PATIENCE: Duration = Duration::from_secs(30);

fn certificates(directory: &std::path::Path) -> Pem {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap().as_secs();
    let window = Window { now: i64::try_from(now).unwrap(), lifetime: 3600 };
    let cluster = Cluster { namespace: "shop".into(), name: "orders".into() };
    let authority = Authority::mint(&cluster, window).unwrap();
    let leaf = Leaf { identity: Identity::member(cluster, "orders-0"), dns_names: Vec::new() };
    let issued = authority.issue(&leaf, window).unwrap();
    for (file, text) in [
        ("tls.crt", &issued.certificate),
        ("tls.key", &issued.key),
        ("ca.crt", &authority.issued().certificate),
    ] {
        std::fs::write(directory.join(file), text).unwrap();
    }
    Source { directory: directory.to_owned(), name: "tls".into() }.read().unwrap()
}

fn peer_tls(directory: &std::path::Path) -> Arc<PeerTls> {
    let source = Source { directory: directory.to_owned(), name: "tls".into() };
    PeerTls::load(source, "orders-0", Arc::new(crate::metrics::Metrics::new())).unwrap().0
}

#[tokio::test]
async fn handshakes_that_never_end_leave_a_place_to_a_peer_and_take_none_from_it() {
    let directory = tempfile::tempdir().unwrap();
    let pem = certificates(directory.path());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let at = listener.local_addr().unwrap();
    // No handshake runs out of time while this test runs.
    let limits = Limits { opening: PATIENCE * 2, ..short() };
    let mut incoming = Box::pin(incoming(listener, limits, peer_tls(directory.path())));
    let (told, mut peers) = tokio::sync::mpsc::channel(4);
    tokio::spawn(async move { while told.send(incoming.next().await.unwrap().unwrap()).await.is_ok() {} });
    let ends = Ends::new(Arc::new(Material::read(&pem).unwrap())).unwrap();
    let mut silent = Vec::new();
    let mut accepted = Vec::new();
    for _ in 0..2 {
        for _ in 0..limits.connections * 2 {
            silent.push(TcpStream::connect(at).await.unwrap());
        }
        let socket = TcpStream::connect(at).await.unwrap();
        let shaken = tokio::time::timeout(PATIENCE, ends.connect(socket, Expected::Member("orders-0"))).await;
        let stream = shaken.expect("in time").expect("the peer has a place");
        accepted.push((stream, tokio::time::timeout(PATIENCE, peers.recv()).await.unwrap().unwrap()));
    }
    // The first peer is still connected after the second wave.
    let (stream, connection) = &mut accepted[0];
    stream.write_all(b"x").await.unwrap();
    stream.flush().await.unwrap();
    assert_eq!(connection.read_u8().await.unwrap(), b'x');
}

#[tokio::test]
async fn slow_handshakes_end_in_time_and_hold_up_nobody() {
    let directory = tempfile::tempdir().unwrap();
    let pem = certificates(directory.path());
    let tls = peer_tls(directory.path());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let at = listener.local_addr().unwrap();
    // All three places are taken: by clients that send nothing, half a record, or a byte now and then.
    let limits = Limits { opening: Duration::from_secs(1), ..short() };
    let mut incoming = Box::pin(incoming(listener, limits, tls));
    let server = tokio::spawn(async move { incoming.next().await.unwrap().unwrap().connect_info().info });
    let mut silent = TcpStream::connect(at).await.unwrap();
    let mut half = TcpStream::connect(at).await.unwrap();
    half.write_all(&[0x16, 3, 1, 0, 200, 1]).await.unwrap();
    let (mut drip_in, mut drip_out) = TcpStream::connect(at).await.unwrap().into_split();
    let dripping = tokio::spawn(async move {
        // A record of 255 bytes, one byte every 50 ms: it would take far longer than the limit.
        drip_out.write_all(&[0x16, 3, 1, 0, 255]).await.unwrap();
        while drip_out.write_all(&[1]).await.is_ok() {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    });
    let mut rest = Vec::new();
    for slow in [&mut silent, &mut half] {
        drop(tokio::time::timeout(PATIENCE, slow.read_to_end(&mut rest)).await.expect("closed in time"));
    }
    drop(tokio::time::timeout(PATIENCE, drip_in.read_to_end(&mut rest)).await.expect("closed in time"));
    dripping.abort();
    // All three places are free again.
    let ends = Ends::new(Arc::new(Material::read(&pem).unwrap())).unwrap();
    let socket = TcpStream::connect(at).await.unwrap();
    let _stream = tokio::time::timeout(PATIENCE, ends.connect(socket, Expected::Member("orders-0"))).await;
    let caller = tokio::time::timeout(PATIENCE, server).await.expect("taken in").unwrap();
    assert!(matches!(caller, Caller::Named(identity) if identity.member_name() == Some("orders-0")));
}

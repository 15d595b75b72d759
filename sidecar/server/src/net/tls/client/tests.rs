//! Handshakes, refusals and reloads over in-memory streams.

use std::fs;
use std::path::Path;

use outrigger_tls::{
    Authority, Cluster, Connector, Issued, KeyPairPem, PemFile, Protocols, ServerTrust, Window,
};

use super::*;
use crate::net::tls::reload::now;

const FROM: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 1);

fn hour(ago: i64) -> Window {
    Window { now: now() - ago * 3600, lifetime: 3600 }
}

fn ca() -> Authority {
    Authority::mint_for_clients(&Cluster { namespace: "shop".into(), name: "orders".into() }, hour(0))
        .unwrap()
}

fn write(folder: &Path, server: &Issued) {
    fs::write(folder.join("tls.crt"), &server.certificate).unwrap();
    fs::write(folder.join("tls.key"), &server.key).unwrap();
}

fn settings(folder: &Path) -> ClientTlsSettings {
    ClientTlsSettings {
        server: ServerCertificate::Files { certificate: folder.join("tls.crt"), key: folder.join("tls.key") },
        clients: None,
        plaintext: Plaintext::None,
        protocols: Protocols::default(),
        wait_for_files: false,
    }
}

async fn self_signed(clients: Option<ClientCertificates>) -> Arc<ClientTls> {
    let settings =
        ClientTlsSettings { server: ServerCertificate::SelfSigned, clients, ..settings(Path::new("")) };
    ClientTls::start(settings, Arc::new(Metrics::new())).await.unwrap()
}

#[tokio::test]
async fn a_request_that_follows_the_handshake_at_once_is_not_cut_by_its_limit() {
    let (folder, ca) = (tempfile::tempdir().unwrap(), ca());
    let ca_file = folder.path().join("ca.crt");
    fs::write(&ca_file, &ca.issued().certificate).unwrap();
    let tls = self_signed(Some(ClientCertificates { ca_file, crl_file: None, is_required: true })).await;
    let Issued { certificate, key } = ca.issue_client("billing", hour(0)).unwrap();
    let own = KeyPairPem { certificate: PemFile::new("crt", certificate), key: PemFile::new("key", key) };
    let connector = Connector::new(ServerTrust::SkipVerification, Some(&own)).unwrap();
    let (client, server) = tokio::io::duplex(1 << 20);
    let request = vec![7; 100_000];
    let send = async {
        let mut stream = connector.connect("localhost", client).await.unwrap();
        stream.write_all(&request).await.unwrap();
        stream.shutdown().await.unwrap();
        stream
    };
    let (_client, secured) = tokio::join!(send, tls.accept(Box::new(server), FROM));
    let (mut secured, mut received) = (secured.unwrap(), Vec::new());
    secured.stream.read_to_end(&mut received).await.unwrap();
    assert!(received == request);
    assert_eq!(secured.common_name.as_deref(), Some("billing"));
}

#[tokio::test]
async fn an_oversized_handshake_is_refused_without_waiting_for_its_end() {
    let tls = self_signed(None).await;
    let (mut client, server) = tokio::io::duplex(1 << 20);
    // Two records of 12 KiB, which begin a ClientHello of 60 KiB.
    let record = [&[0x16, 3, 1, 0x30, 0, 1, 0, 0xf0, 0][..], &[0; 0x3000 - 4]].concat();
    client.write_all(&record.repeat(2)).await.unwrap();
    let accepted = tokio::time::timeout(Duration::from_secs(20), tls.accept(Box::new(server), FROM)).await;
    assert!(accepted.unwrap().is_none());
}

#[tokio::test]
async fn a_plaintext_client_is_told_to_use_tls_in_its_protocol() {
    let tls = self_signed(None).await;
    for (request, start) in [
        (&b"GET /health HTTP/1.1\r\n\r\n"[..], &b"HTTP/1.1 400 "[..]),
        (b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", &[0, 0, 53, 7]),
    ] {
        let (mut client, server) = tokio::io::duplex(1024);
        client.write_all(request).await.unwrap();
        client.shutdown().await.unwrap();
        tls.refuse_plaintext(Box::new(server), FROM).await;
        let mut response = Vec::new();
        client.read_to_end(&mut response).await.unwrap();
        assert!(response.starts_with(start) && String::from_utf8_lossy(&response).contains(TLS_REQUIRED));
    }
}

#[tokio::test]
async fn missing_files_stop_the_start_unless_the_member_waits_for_them() {
    let folder = tempfile::tempdir().unwrap();
    let metrics = Arc::new(Metrics::new());
    let error = ClientTls::start(settings(folder.path()), Arc::clone(&metrics)).await.unwrap_err();
    assert!(format!("{error:#}").contains("tls.crt: No such file"), "{error:#}");
    let waiting = ClientTlsSettings { wait_for_files: true, ..settings(folder.path()) };
    let tls = ClientTls::start(waiting, Arc::clone(&metrics)).await.unwrap();
    let status = metrics.client_tls().status().unwrap();
    assert!(!status.serving && status.files_missing && status.problem.contains("tls.crt"), "{status:?}");
    let (client, server) = tokio::io::duplex(1 << 16);
    let connector = Connector::new(ServerTrust::SkipVerification, None).unwrap();
    let (connected, accepted) = tokio::join!(
        async { connector.connect("a", client).await.map(drop) },
        tls.accept(Box::new(server), FROM)
    );
    assert!(accepted.is_none() && connected.unwrap_err().to_string().contains("InternalError"));
}

#[test]
fn only_a_valid_set_replaces_the_one_in_use() {
    let (folder, ca, metrics) = (tempfile::tempdir().unwrap(), ca(), Arc::new(Metrics::new()));
    let issue = |name: &str, ago| ca.issue_server(&[name.to_owned()], hour(ago)).unwrap();
    let certificates = Arc::new(Certificates::new(settings(folder.path()), Arc::clone(&metrics)).unwrap());
    let mut reloader = Reloader::new(Arc::clone(&certificates), None);
    let first = issue("first", 0);
    for (files, in_use, problem) in [
        (issue("old", 2), "old", "has expired"),
        (first.clone(), "first", ""),
        (Issued { key: first.key.clone(), ..issue("mismatched", 0) }, "first", "does not match"),
        (issue("expired", 2), "first", "new server certificate has expired"),
        (first.clone(), "first", ""),
        (Issued { certificate: String::new(), key: String::new() }, "first", "is empty"),
        (first.clone(), "first", ""),
        (issue("second", 0), "second", ""),
    ] {
        write(folder.path(), &files);
        if let Err(error) = reloader.check() {
            certificates.report(&error);
        }
        assert!(reloader.check().is_ok(), "a problem is reported once");
        let status = metrics.client_tls().status().unwrap();
        assert_eq!(status.names, [in_use]);
        assert!(
            status.problem.contains(problem) && status.problem.is_empty() == problem.is_empty(),
            "{status:?}"
        );
    }
}

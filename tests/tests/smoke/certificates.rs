//! The peer and admin port under mutual TLS, with real processes, and with callers that must be refused.

use std::process::Command;
use std::sync::Arc;

use anyhow::{Result, ensure};
use outrigger_proto::v1;
use outrigger_proto::v1::admin_client::AdminClient;
use outrigger_proto::v1::peer_client::PeerClient;
use outrigger_tests::binaries;
use outrigger_tests::cluster::{Cluster, OPERATOR, STEP};
use outrigger_tests::pki::Pki;
use outrigger_tls::{Ends, Who};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName};
use tempfile::TempDir;
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpStream;
use tonic::transport::Channel;
use tonic::{Code, Status};

use crate::fixture::prepared;

async fn started_with_tls() -> Result<(TempDir, Cluster, Arc<Pki>)> {
    let (folder, mut cluster) = prepared(3).await?;
    let pki = cluster.enable_tls().await?;
    cluster.spawn_all()?;
    cluster.found_and_form().await?;
    Ok((folder, cluster, pki))
}

async fn connect(cluster: &Cluster, index: usize, ends: &Ends) -> Result<Channel> {
    cluster.member(index)?.connect_as(ends).await
}

/// The member's status, if a caller with this certificate gets it.
async fn status(cluster: &Cluster, index: usize, ends: &Ends) -> Result<v1::StatusResponse> {
    let mut admin = AdminClient::new(connect(cluster, index, ends).await?);
    Ok(admin.status(v1::StatusRequest {}).await?.into_inner())
}

async fn until_metric(cluster: &Cluster, index: usize, name: &str, at_least: u64) -> Result<()> {
    let reached = async || {
        let value = cluster.member(index)?.metric(name).await?;
        ensure!(value >= at_least, "it is {value}");
        Ok(())
    };
    cluster.seen(&format!("{name} >= {at_least}"), reached).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn strangers_plain_text_and_nobody_are_refused_and_counted() -> Result<()> {
    let (_folder, cluster, pki) = started_with_tls().await?;
    for index in 0..3 {
        cluster.put(index, &format!("k{index}"), "v").await?;
        assert!(status(&cluster, index, &pki.ends(OPERATOR)?).await.is_ok());
    }
    let failures = "outrigger_peer_tls_handshake_failures_total";
    let before = cluster.member(0)?.metric(failures).await?;
    // Plain text.
    let plain = Channel::from_shared(format!("http://{}", cluster.member(0)?.peer())).unwrap();
    let answer = match plain.connect().await {
        Ok(channel) => AdminClient::new(channel).status(v1::StatusRequest {}).await.map(drop),
        Err(error) => Err(Status::unavailable(error.to_string())),
    };
    assert!(answer.is_err(), "plain text is answered");
    // Another authority's certificate, with the right name.
    pki.another_ca()?.issue("stranger", Who::Operator, &[])?;
    assert!(status(&cluster, 0, &pki.ends("stranger")?).await.is_err());
    // No client certificate; the server's is verified by its DNS name, as any tool does.
    let member = cluster.member(0)?;
    let mut roots = rustls::RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(pki.folder.join("ca.crt"))?)?;
    let nobody =
        rustls::ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .with_root_certificates(roots)
            .with_no_client_auth();
    let socket = TcpStream::connect(member.peer()).await?;
    let name = ServerName::try_from(cluster.host(member))?;
    let shaken = tokio_rustls::TlsConnector::from(Arc::new(nobody)).connect(name, socket).await;
    // The refusal may arrive after the client has finished its part of the handshake.
    let error = match shaken {
        Ok(mut stream) => stream.read_u8().await.unwrap_err(),
        Err(error) => error,
    };
    assert!(error.to_string().contains("CertificateRequired"), "{error}");
    until_metric(&cluster, 0, failures, before + 3).await?;
    assert!(
        cluster.member(0)?.metric("outrigger_peer_tls_certificate_expiry_seconds").await? > 1_700_000_000
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_speaks_under_its_own_name_alone_and_changes_nothing() -> Result<()> {
    let (_folder, cluster, pki) = started_with_tls().await?;
    let one = pki.ends("orders-1")?;
    let zero = status(&cluster, 0, &one).await?;
    let id = |name: &str| zero.members.iter().find(|member| member.name == name).unwrap().id;
    let hello = |name: &str, from: u64| v1::Hello {
        cluster_id: zero.cluster_id,
        from,
        to: zero.member_id,
        name: name.into(),
        level: zero.level,
        ..v1::Hello::default()
    };
    let exchange = async |hello: v1::Hello, ends: &Ends| -> Result<(), Status> {
        let channel = connect(&cluster, 0, ends).await.unwrap();
        let kind = Some(v1::exchange_request::Kind::Hello(hello));
        // Kept open, because the peer's stream would end with this one.
        let requests = futures::StreamExt::chain(
            futures::stream::iter([v1::ExchangeRequest { kind }]),
            futures::stream::pending(),
        );
        let mut answers = PeerClient::new(channel).exchange(requests).await?.into_inner();
        answers.message().await.map(drop)
    };
    // Another member's name, another member's id, an unknown id under another member's name, and the operator as a
    // member.
    for (hello, ends) in [
        (hello("orders-2", id("orders-2")), &one),
        (hello("orders-1", id("orders-2")), &one),
        (hello("orders-2", 77), &one),
        (hello("orders-1", id("orders-1")), &pki.ends(OPERATOR)?),
    ] {
        let refused = exchange(hello.clone(), ends).await.unwrap_err();
        assert_eq!(refused.code(), Code::PermissionDenied, "{hello:?}: {refused}");
    }
    exchange(hello("orders-1", id("orders-1")), &one).await?;
    exchange(hello("orders-1", 77), &one).await.expect("an id that nobody here knows yet");
    let channel = connect(&cluster, 0, &one).await?;
    let mut admin = AdminClient::new(channel);
    let join = |name: &str| v1::JoinRequest {
        cluster_id: zero.cluster_id,
        member_id: 77,
        name: name.into(),
        address: "orders-9.peers.test:2380".into(),
        ..v1::JoinRequest::default()
    };
    let refused = [
        admin.join(join("orders-2")).await.map(drop),
        admin.form(v1::FormRequest { cluster_id: zero.cluster_id }).await.map(drop),
        admin.admit(v1::AdmitRequest::default()).await.map(drop),
        admin.remove(v1::RemoveRequest::default()).await.map(drop),
        admin.drain(v1::DrainRequest {}).await.map(drop),
    ];
    for answer in refused {
        assert_eq!(answer.unwrap_err().code(), Code::PermissionDenied);
    }
    let joined = admin.join(join("orders-1")).await.unwrap_err();
    assert_ne!(joined.code(), Code::PermissionDenied, "its own name is a question for the roster: {joined}");
    let counted = "outrigger_peer_calls_refused_total{reason=\"wrong_certificate\"}";
    assert_eq!(cluster.member(0)?.metric(counted).await?, 9);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_command_line_shows_the_members_own_certificate() -> Result<()> {
    let (_folder, mut cluster) = prepared(1).await?;
    let pki = cluster.enable_tls().await?;
    cluster.spawn(0)?;
    cluster.until(0, "up", |_| true).await?;
    let (program, endpoint) = (binaries::outrigger()?, cluster.member(0)?.client().to_string());
    let run = |arguments: &[&str]| {
        Command::new(&program)
            .args(["--endpoint", &endpoint, "--timeout", "5s"])
            .args(arguments)
            .output()
            .unwrap()
    };
    let directory = pki.folder.to_str().unwrap();
    let shown = run(&["--tls-dir", directory, "--tls-name", "orders-0", "status"]);
    assert!(shown.status.success(), "{shown:?}");
    assert!(String::from_utf8_lossy(&shown.stdout).contains("orders-0"), "{shown:?}");
    let drained = run(&["--tls-dir", directory, "--tls-name", "orders-0", "drain"]);
    assert!(drained.status.success(), "{drained:?}");
    let plain = run(&["status"]);
    assert_eq!(plain.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&plain.stderr).contains("--tls-dir"), "{plain:?}");
    let missing = run(&["--tls-dir", directory, "status"]);
    let said = String::from_utf8_lossy(&missing.stderr).into_owned();
    assert!(said.contains("tls.crt") && said.contains("--tls-name"), "{said}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_members_certificate_is_not_started_with() -> Result<()> {
    let (_folder, mut cluster) = prepared(2).await?;
    let pki = cluster.enable_tls().await?;
    pki.issue("orders-0", Who::Member("orders-1".into()), &[])?;
    cluster.spawn(0)?;
    let process = cluster.member_mut(0)?.process()?;
    let ended = process.ended(STEP).await?;
    assert!(!ended.success());
    let logs = process.log();
    assert!(
        logs.contains("outrigger://shop/orders/member/orders-1") && logs.contains("--peer-tls-name"),
        "{logs}"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_authority_is_replaced_and_a_broken_set_kept_out_without_a_restart() -> Result<()> {
    let (_folder, mut cluster, pki) = started_with_tls().await?;
    let (old, new) = (&*pki, pki.another_ca()?);
    let old_operator = pki.ends(OPERATOR)?;
    let reloads = "outrigger_peer_tls_reloads_total";
    let mut seen = [0; 3];
    let taken = async |seen: &mut [u64; 3]| {
        for (index, seen) in seen.iter_mut().enumerate() {
            until_metric(&cluster, index, reloads, *seen + 1).await?;
            *seen = cluster.member(index)?.metric(reloads).await?;
        }
        anyhow::Ok(())
    };
    // First both authorities are trusted, then the new one signs, then the old one is dropped.
    pki.trust(&[old, &new])?;
    taken(&mut seen).await?;
    cluster.put(1, "believed", "1").await?;
    cluster.issue_certificates(&new)?;
    taken(&mut seen).await?;
    cluster.put(2, "signed", "2").await?;
    assert!(status(&cluster, 0, &old_operator).await.is_err(), "it does not believe the new one");
    // Each changed file is a new set of certificates, so wait until every member has the last one.
    let believes_old = async |index: usize| {
        old.issue("former", Who::Operator, &[])?;
        anyhow::Ok(status(&cluster, index, &pki.ends("former")?).await.is_ok())
    };
    assert!(believes_old(0).await?, "the overlap");
    pki.trust(&[&new])?;
    for index in 0..3 {
        let rejected = async || {
            ensure!(!believes_old(index).await?, "it is still trusted");
            Ok(())
        };
        cluster.seen("the removal of the old CA", rejected).await?;
    }
    cluster.put(0, "dropped", "3").await?;
    // With a broken set, the present one stays in use.
    let failures = "outrigger_peer_tls_reload_failures_total";
    let before = cluster.member(0)?.metric(failures).await?;
    pki.write("orders-0.crt", "garbage")?;
    until_metric(&cluster, 0, failures, before + 1).await?;
    assert!(status(&cluster, 0, &pki.ends(OPERATOR)?).await.is_ok());
    for key in ["believed", "signed", "dropped"] {
        assert!(cluster.get(0, key).await?.is_some(), "{key}");
    }
    for member in &mut cluster.members {
        assert!(member.process()?.is_running(), "the process that was started first still runs");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restarted_member_comes_back_under_certificates_and_a_killed_leader_is_followed() -> Result<()> {
    let (_folder, mut cluster, _) = started_with_tls().await?;
    cluster.put(0, "before", "1").await?;
    let leader = cluster.leader().await?;
    cluster.kill(leader)?;
    let other = (leader + 1) % 3;
    cluster.put(other, "during", "2").await?;
    cluster.spawn(leader)?;
    cluster.put(leader, "after", "3").await?;
    for key in ["before", "during", "after"] {
        assert!(cluster.get(leader, key).await?.is_some(), "{key}");
    }
    Ok(())
}

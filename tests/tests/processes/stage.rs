//! `outrigger backup stage` against a member that the test plays.

use std::convert::Infallible;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::task::{Context, Poll};

use anyhow::{Context as _, Result, ensure};
use futures::future::BoxFuture;
use outrigger_proto::v1::{StageRequest, StageResponse, Staged};
use outrigger_tests::addresses::AddressRange;
use outrigger_tests::binaries;
use outrigger_tests::cluster::Cluster;
use serde_json::Value;
use tokio::sync::Mutex;
use tonic::body::Body;
use tonic::codegen::http;
use tonic::server::{ClientStreamingService, Grpc, NamedService};
use tonic::transport::server::TcpIncoming;
use tonic::{Request, Response, Status, Streaming};
use tonic_prost::ProstCodec;

/// An empty disk with room for so many bytes; it remembers what it was sent.
#[derive(Clone, Default)]
struct Played {
    room: u64,
    sent: Arc<Mutex<Vec<StageRequest>>>,
}

impl ClientStreamingService<StageRequest> for Played {
    type Response = StageResponse;
    type Future = BoxFuture<'static, Result<Response<StageResponse>, Status>>;

    fn call(&mut self, request: Request<Streaming<StageRequest>>) -> Self::Future {
        let Self { room, sent } = self.clone();
        Box::pin(async move {
            let mut requests = request.into_inner();
            while let Some(request) = requests.message().await? {
                if request.total_bytes > room {
                    return Err(Status::resource_exhausted("the disk is too small"));
                }
                sent.lock().await.push(request);
            }
            let first = sent.lock().await.first().cloned();
            let first = first.ok_or_else(|| Status::invalid_argument("nothing was sent"))?;
            let StageRequest { total_bytes: bytes, sha256, source, .. } = first;
            let staged = Staged { sha256, source, bytes, keys: 1, revision: 2 };
            Ok(Response::new(StageResponse { staged: Some(staged) }))
        })
    }
}

impl NamedService for Played {
    const NAME: &'static str = "outrigger.v1.Admin";
}

impl tonic::codegen::Service<http::Request<Body>> for Played {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        assert_eq!(request.uri().path(), "/outrigger.v1.Admin/Stage");
        let member = self.clone();
        Box::pin(async move { Ok(Grpc::new(ProstCodec::default()).client_streaming(member, request).await) })
    }
}

/// Runs the command on this folder; returns its report, and whether it succeeded.
async fn stage(folder: &Path, member: &str, flags: &[&str]) -> Result<(Value, bool)> {
    let report = folder.join("report");
    let mut command = Command::new(binaries::outrigger()?);
    command.args(["backup", "stage", "--member", member, "--member-id", "00000000000000ff"]).args(flags);
    command
        .arg("--folder")
        .arg(folder.join("claim"))
        .arg("--work-dir")
        .arg(folder)
        .arg("--report")
        .arg(&report);
    let output = tokio::task::spawn_blocking(move || command.output()).await??;
    let report = fs::read_to_string(report)?;
    let report = serde_json::from_str(&report).with_context(|| format!("{report:?} {output:?}"))?;
    Ok((report, output.status.success()))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_disk_is_sent_a_whole_backup_that_fits() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let outrigger = binaries::outrigger()?;
    let home = folder.path().join("claim/shop/orders/0000000000000001/requested");
    fs::create_dir_all(&home)?;
    let cluster = Cluster::start(&outrigger, &folder.path().join("members"), 1).await?;
    let request = outrigger_tests::etcd_wire::PutRequest {
        key: "a".into(),
        value: vec![7; 1 << 20].into(),
        ..Default::default()
    };
    cluster.member(0)?.etcd()?.put(request, outrigger_tests::cluster::STEP).await?;
    let newest = home.join("20261129T120000Z-b-1.db");
    let saved = Command::new(&outrigger)
        .args(["snapshot", "save", "--admin-endpoint", &cluster.member(0)?.peer().to_string()])
        .arg(&newest)
        .status()?;
    ensure!(saved.success());
    let bytes = fs::read(&newest)?;
    fs::write(home.join("20261129T115959Z-a-1.db"), "an older one, which is none")?;

    let range = AddressRange::claim()?;
    let listener = TcpIncoming::bind((range.address(1), 2380).into())?;
    let member = listener.local_addr()?.to_string();
    let played = Played { room: 2 << 20, ..Played::default() };
    let server = tonic::transport::Server::builder().add_service(played.clone());
    let serving = tokio::spawn(server.serve_with_incoming(listener));

    let (report, succeeded) = stage(folder.path(), &member, &["--latest", "shop/orders"]).await?;
    ensure!(succeeded && report["keys"] == 1 && report["bytes"] == bytes.len(), "{report}");
    ensure!(report["taken"].as_str().is_some_and(|taken| taken.ends_with('Z')), "{report}");
    let sent = std::mem::take(&mut *played.sent.lock().await);
    ensure!(sent[0].member_id == 0xff && sent[0].source == report["key"].as_str().unwrap_or_default());
    ensure!(sent.iter().all(|request| request.chunk.len() <= 1 << 20));
    ensure!(sent.iter().flat_map(|request| request.chunk.iter().copied()).eq(bytes.iter().copied()));

    let key = ["--key", "shop/orders/0000000000000001/requested/20261129T120000Z-b-1.db"];
    let other = "0".repeat(64);
    for (flags, words) in [
        (["--sha256", &other], "is wanted"),
        (["--quota-bytes", "1000000"], "more than the quota"),
        (
            ["--key", "shop/orders/0000000000000001/requested/20261129T115959Z-a-1.db"],
            "is not an etcd snapshot",
        ),
        (["--latest", "shop/order"], "there is no file"),
    ] {
        let flags = if flags[0].starts_with("--q") || flags[0].starts_with("--s") {
            [key, flags].concat()
        } else {
            flags.to_vec()
        };
        let (report, succeeded) = stage(folder.path(), &member, &flags).await?;
        ensure!(
            !succeeded && report["error"].as_str().unwrap_or_default().contains(words),
            "{words}: {report}"
        );
        ensure!(played.sent.lock().await.is_empty(), "{words}: it was sent nevertheless");
    }
    serving.abort();
    Ok(())
}

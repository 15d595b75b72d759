//! On SIGTERM, a member closes its client port and completes the requests in flight before it stops the node.

use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use futures::stream;
use outrigger_tests::cluster::{ClusterMember, STEP};
use outrigger_tests::etcd_wire::PutRequest;
use outrigger_tests::wait;
use rustix::process::Signal;
use tokio::net::TcpStream;
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::fixture::prepared;

/// How long a member waits for requests in flight.
const GRACE_PERIOD: Duration = Duration::from_secs(1);
const ATTEMPTS: usize = 5;

/// Starts a put, sends SIGTERM, and sends the put's body once the client port is closed.
///
/// Returns whether the put succeeded. It may fail only after the grace period, which a loaded machine can exceed.
async fn put_during_shutdown(member: &mut ClusterMember) -> Result<bool> {
    let mut client = member.etcd()?;
    let (started, has_started) = oneshot::channel();
    let (release, released) = oneshot::channel::<()>();
    let body = stream::once(async move {
        started.send(()).ok();
        released.await.ok();
        PutRequest { key: "k".into(), value: "v".into(), ..PutRequest::default() }
    });
    let mut writer = client.clone();
    let put = tokio::spawn(async move { writer.put_streamed(body).await });
    timeout(STEP, has_started).await??;
    // The member accepts the requests of a connection in order, so the put is in flight after this response.
    client.status(STEP).await?;

    let (address, signalled) = (member.client(), Instant::now());
    member.process()?.signal(Signal::TERM)?;
    wait::until("a closed client port", STEP, async || TcpStream::connect(address).await.err()).await?;
    drop(release);
    let response = timeout(STEP, put).await??;
    let elapsed = signalled.elapsed();
    ensure!(response.is_ok() || elapsed >= GRACE_PERIOD, "{elapsed:?} after SIGTERM: {response:?}");

    let status = member.process()?.ended(STEP).await?;
    ensure!(status.success(), "{status}");
    Ok(response.is_ok())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_put_in_flight_at_sigterm_is_committed_and_answered() -> Result<()> {
    let (_folder, mut cluster) = prepared(1).await?;
    cluster.spawn(0)?;
    cluster.found_and_form().await?;
    for _ in 0..ATTEMPTS {
        let succeeded = put_during_shutdown(cluster.member_mut(0)?).await?;
        cluster.spawn(0)?;
        cluster.serving().await?;
        if succeeded {
            ensure!(cluster.get(0, "k").await?.as_deref() == Some("v"), "the put is lost");
            return Ok(());
        }
    }
    bail!("the put failed in all {ATTEMPTS} shutdowns")
}

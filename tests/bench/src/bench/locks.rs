//! Measures the Lock service: how often clients own a lock, when all want the same one, and when each has its own.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use futures::FutureExt as _;
use futures::future::try_join_all;
use outrigger_proto::etcdserverpb::LeaseGrantRequest;
use outrigger_proto::etcdserverpb::lease_client::LeaseClient;
use outrigger_proto::v3lockpb::lock_client::LockClient;
use outrigger_proto::v3lockpb::{LockRequest, UnlockRequest};
use outrigger_tests::etcd_wire::lazy_channel;

use super::table::Better;
use super::{Run, System};
use crate::load::Meters;

const CLIENTS: usize = 64;
const TTL_SECONDS: i64 = 60;
const WARM_UP: Duration = Duration::from_secs(1);

/// Locks that are owned and released as often as it goes, by 64 clients with a connection each.
pub(super) async fn locks(run: &mut Run, system: &System, place: usize) -> Result<()> {
    let endpoint = system.leader_endpoint().await?;
    for (names, label) in [(1, "64 clients, one lock"), (CLIENTS, "64 clients, a lock each")] {
        let owned = Arc::new(AtomicU64::new(0));
        let clients = (0..CLIENTS).map(|client| own(endpoint, format!("lock-{}", client % names), &owned));
        let measured = async {
            tokio::time::sleep(WARM_UP).await;
            let (start, meters) = (Instant::now(), Meters::read(&system.pids())?);
            let before = owned.load(Ordering::Relaxed);
            tokio::time::sleep(run.options.measured()).await;
            let count = owned.load(Ordering::Relaxed) - before;
            let (_, [servers, _, _]) = Meters::read(&system.pids())?.since(&meters);
            anyhow::Ok((count, start.elapsed(), servers))
        };
        let (count, elapsed, servers) = tokio::select! {
            measured = measured => measured?,
            failed = try_join_all(clients).map(|ended| ended.map(drop)) => {
                failed?;
                anyhow::bail!("the clients ended")
            }
        };
        let count = f64::from(u32::try_from(count)?).max(1.0);
        run.table.add(place, label, ("locks/s", Better::Higher), count / elapsed.as_secs_f64());
        let micros = servers.as_secs_f64() * 1e6 / count;
        run.table.add(place, label, ("server CPU µs/lock", Better::Lower), micros);
    }
    Ok(())
}

/// Locks and unlocks a name for ever.
async fn own(endpoint: SocketAddr, name: String, owned: &AtomicU64) -> Result<()> {
    let channel = lazy_channel(endpoint).context("making a channel")?;
    let grant = LeaseGrantRequest { id: 0, ttl: TTL_SECONDS };
    let lease = LeaseClient::new(channel.clone()).lease_grant(grant).await?.into_inner().id;
    let mut client = LockClient::new(channel);
    loop {
        let request = LockRequest { name: name.clone().into_bytes().into(), lease };
        let key = client.lock(request).await?.into_inner().key;
        owned.fetch_add(1, Ordering::Relaxed);
        client.unlock(UnlockRequest { key }).await?;
    }
}

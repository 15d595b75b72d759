//! Leases across a leader failover.

use anyhow::{Result, ensure};
use outrigger_proto::etcdserverpb::lease_client::LeaseClient;
use outrigger_proto::etcdserverpb::{LeaseKeepAliveRequest, LeaseRevokeRequest};
use outrigger_tests::cluster::STEP;
use outrigger_tests::etcd_wire::{PutRequest, lazy_channel};

use crate::fixture::started;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_leader_expires_renews_and_revokes_the_leases_of_the_old_one() -> Result<()> {
    let (_folder, mut cluster) = started().await?;
    let leader = cluster.leader().await?;
    let follower = (leader + 1) % 3;
    let mut client = cluster.member(follower)?.etcd()?;
    let (long, short) = (client.grant(1000, STEP).await?, client.grant(3, STEP).await?);
    for (key, lease) in [("short", short), ("long", long)] {
        client.put(PutRequest { key: key.into(), lease, ..PutRequest::default() }, STEP).await?;
    }
    cluster.kill(leader)?;
    let expired = async || {
        ensure!(cluster.get(follower, "short").await?.is_none(), "its key still exists");
        Ok(())
    };
    cluster.seen("the expiry of the short lease", expired).await?;
    cluster.spawn(leader)?;
    for place in 0..3 {
        assert_eq!(cluster.get(place, "short").await?, None);
        assert!(cluster.get(place, "long").await?.is_some());
    }

    let mut leases = LeaseClient::new(lazy_channel(cluster.member(leader)?.client())?);
    for (id, ttl) in [(long, 1000), (short, 0)] {
        let request = futures::stream::iter([LeaseKeepAliveRequest { id }]);
        let response = leases.lease_keep_alive(request).await?.into_inner().message().await?;
        assert_eq!(response.map(|response| response.ttl), Some(ttl));
    }
    leases.lease_revoke(LeaseRevokeRequest { id: long }).await?;
    for place in 0..3 {
        assert_eq!(cluster.get(place, "long").await?, None);
    }
    Ok(())
}

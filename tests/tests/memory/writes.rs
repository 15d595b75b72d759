//! Writes that fill a cluster, and free it again.

use anyhow::{Context, Result, ensure};
use outrigger_tests::attacks::WITHIN;
use outrigger_tests::cluster::Cluster;
use outrigger_tests::etcd_wire::{
    Client, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, RequestUnion, TxnRequest,
};
use outrigger_tests::wait;
use tonic::Status;

/// What etcd's clients compare an error with.
const NO_SPACE: &str = "etcdserver: mvcc: database space exceeded";
pub(crate) const TIMED_OUT: &str = "etcdserver: request timed out";

/// The smallest WAL segments and value files, and snapshots as often as the defaults take them.
pub(crate) const SMALL_FILES: [&str; 2] = ["--wal-segment-bytes=6MiB", "--snapshot-every-bytes=6MiB"];
pub(crate) const NO_COMPACTION: &str = "--auto-compaction-retention=0";

/// The sizes of a put, and its lease or 0.
#[derive(Clone, Copy)]
pub(crate) struct Shape {
    pub(crate) key_bytes: usize,
    pub(crate) value_bytes: usize,
    pub(crate) lease: i64,
}

impl Shape {
    /// Writes the keys, padded, in one transaction. Returns the error if that is refused for lack of space.
    pub(crate) async fn write(
        self,
        client: &mut Client,
        keys: impl Iterator<Item = String>,
    ) -> Result<Option<Status>> {
        let put = |key: String| {
            let key = [key.as_bytes(), &vec![0; self.key_bytes - key.len()]].concat().into();
            let value = vec![7; self.value_bytes].into();
            let put = PutRequest { key, value, lease: self.lease, ..PutRequest::default() };
            RequestOp { request: Some(RequestUnion::RequestPut(put)) }
        };
        match client
            .txn(TxnRequest { success: keys.map(put).collect(), ..TxnRequest::default() }, WITHIN)
            .await
        {
            Ok(_) => Ok(None),
            Err(status) if status.message() == NO_SPACE => Ok(Some(status)),
            Err(status) => Err(status.into()),
        }
    }
}

/// Deletes the keys from `first` up to `end`, and compacts all history.
pub(crate) async fn delete_and_compact(
    client: &mut Client,
    first: &'static str,
    end: &'static str,
) -> Result<()> {
    let request =
        DeleteRangeRequest { key: first.into(), range_end: end.into(), ..DeleteRangeRequest::default() };
    let header = match client.delete(request, WITHIN).await {
        // Applying a large delete can take longer than the member's request timeout.
        Err(status) if status.message() == TIMED_OUT => {
            let request =
                RangeRequest { key: first.into(), range_end: end.into(), count_only: true, ..<_>::default() };
            wait::until_ok("the end of a delete that timed out", WITHIN, async || {
                let response = client.range(request.clone(), WITHIN).await?;
                ensure!(response.count == 0, "{} keys remain", response.count);
                anyhow::Ok(response.header)
            })
            .await?
        }
        response => {
            let response = response?;
            ensure!(response.deleted > 0, "no key from {first} to {end}");
            response.header
        }
    };
    client.compact(header.context("no header")?.revision, WITHIN).await?;
    Ok(())
}

/// Waits until a member has applied what the leader has.
pub(crate) async fn caught_up(cluster: &Cluster, place: usize) -> Result<()> {
    // A follower may have acknowledged a write that the leader has not applied yet.
    cluster.get(cluster.leader().await?, "probe").await?;
    let leader = cluster.leader_status().await?;
    cluster
        .until(place, "the leader's keys", |now| {
            now.applied_index >= leader.applied_index && now.keys == leader.keys
        })
        .await?;
    Ok(())
}

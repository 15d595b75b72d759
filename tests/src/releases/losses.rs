//! A cluster of one member that has lost values. A range that includes a lost key fails, so its contents are read after deleting those keys.

use anyhow::{Result, ensure};
use outrigger_proto::v1::LostValuesRequest;
use tonic::Code;

use super::contents::{Contents, current_revision};
use super::writes;
use crate::cluster::{Cluster, ClusterMember, STEP};
use crate::etcd_wire::DeleteRangeRequest;
use crate::stored_values::Values;

/// The number of the value whose loss is in the fixture's snapshot.
pub const IN_SNAPSHOT: usize = 0;
/// The number of the value whose loss is in the WAL after that snapshot.
pub const IN_WAL: usize = 4;

/// Checks that exactly the values with these numbers are declared lost.
///
/// # Errors
/// When the member lists others, or does not respond.
pub async fn check(member: &ClusterMember, numbers: &[usize]) -> Result<()> {
    let lost = member.admin()?.lost_values(LostValuesRequest::default()).await?.into_inner().lost;
    let keys: Vec<String> = lost.iter().map(|value| value.key.escape_ascii().to_string()).collect();
    let expected: Vec<String> = numbers.iter().copied().map(Values::key).collect();
    ensure!(keys == expected, "the lost keys are {keys:?}, not {expected:?}");
    Ok(())
}

/// Checks the fixture's lost keys, deletes them with their history, and reads what remains.
///
/// # Errors
/// When other keys are lost, or a request fails.
pub async fn delete_and_read(cluster: &Cluster) -> Result<Contents> {
    let (member, numbers) = (cluster.member(0)?, [IN_SNAPSHOT, IN_WAL]);
    check(member, &numbers).await?;
    let mut client = member.etcd()?;
    for key in numbers.map(Values::key) {
        let read = client.get(&key.clone().into(), false, STEP).await;
        ensure!(read.as_ref().is_err_and(|status| status.code() == Code::DataLoss), "{key}: {read:?}");
        client.delete(DeleteRangeRequest { key: key.into(), ..DeleteRangeRequest::default() }, STEP).await?;
    }
    cluster.put(0, "after", "the deletion").await?;
    writes::compact(member.address, current_revision(member.address).await?).await?;
    cluster.put(0, "after", "the compaction").await?;
    Contents::with_versions(member).await
}

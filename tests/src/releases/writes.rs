//! Requests that together produce every kind of key-value, lease, alarm and metadata entry.
//!
//! Each round writes under its own prefix, so that a later round does not hide the loss of an earlier one.

use std::net::Ipv4Addr;

use anyhow::{Result, ensure};
use bytes::Bytes;
use outrigger_proto::etcdserverpb as pb;
use outrigger_proto::v1::SetMetadataRequest;
use pb::alarm_request::AlarmAction;
use pb::compare::{CompareResult, CompareTarget, TargetUnion};
use pb::kv_client::KvClient;
use pb::lease_client::LeaseClient;
use pb::maintenance_client::MaintenanceClient;
use pb::request_op::Request;

use super::contents::{alarms, current_revision, metadata_request};
use super::{Features, channel, users};
use crate::cluster::{Cluster, ClusterMember, STEP};
use crate::wait;

/// A TTL restarts with each leader, so it only has to outlast one test.
const LEASE_TTL_SECONDS: i64 = 86_400;
/// Below the request limit of [`super::SMALL_WAL_FLAGS`].
const PADDING_ENTRY_BYTES: usize = 240 << 10;

/// Writes keys, metadata and, where supported, leases and users through one member.
///
/// # Errors
/// When a request fails; the same for every function here.
pub async fn round(member: &ClusterMember, features: Features, round: i64) -> Result<()> {
    for (name, value) in [("kept", Some(r#"{"zone":"a"}"#)), ("removed", Some("1")), ("removed", None)] {
        let key = format!("{name}-{round}");
        if features >= Features::Level1 {
            member.admin()?.set_metadata(SetMetadataRequest { key, value: value.map(Bytes::from) }).await?;
        } else {
            let method = if value.is_some() { "PUT" } else { "DELETE" };
            metadata_request(member.address, method, &format!("/{key}"), value.unwrap_or_default()).await?;
        }
    }
    if features >= Features::Level2 {
        users::round(member.address, round).await?;
    }
    keys(member.address, features, round).await
}

/// The keys and leases of [`round`], which need only the client port.
///
/// # Errors
/// As [`round`].
pub async fn keys(address: Ipv4Addr, features: Features, round: i64) -> Result<()> {
    let mut client = KvClient::new(channel(address)?);
    let key = |name: &str| Bytes::from(format!("{round}/{name}"));
    let delete = |key, range_end| pb::DeleteRangeRequest { key, range_end, prev_kv: true };
    for (name, value) in
        [("a", "1"), ("a", "2"), ("empty", ""), ("again", "1"), ("dir/1", "1"), ("dir/2", "2")]
    {
        client.put(put(key(name), value)).await?;
    }
    client.put(put("shared", round.to_string())).await?;
    client.put(put([b"\0\xff\x80".as_slice(), &key("\n")].concat(), b"\xff\0\xfe".as_slice())).await?;
    client.put(pb::PutRequest { ignore_value: true, prev_kv: true, ..put(key("a"), "") }).await?;
    client.delete_range(delete(key("again"), Bytes::new())).await?;
    client.put(put(key("again"), "2")).await?;
    client.delete_range(delete(key("dir/"), key("dir0"))).await?;
    client.txn(comparisons(&key("a"))).await?;
    let operations = [
        Request::RequestRange(pb::RangeRequest { key: key("a"), limit: 1, ..Default::default() }),
        Request::RequestPut(put(key("txn"), "1")),
        Request::RequestDeleteRange(delete(key("again"), Bytes::new())),
    ];
    client.txn(pb::TxnRequest { success: operations.map(operation).into(), ..Default::default() }).await?;
    // From feature level 2 on, replaying the last two requests reads a value file.
    client.put(put(key("large"), format!("{round:0>100}"))).await?;
    client.put(pb::PutRequest { ignore_value: true, ..put(key("large"), "") }).await?;
    client.txn(comparisons(&key("large"))).await?;
    if features >= Features::Level1 {
        let mut leases = LeaseClient::new(channel(address)?);
        let (kept, revoked) = (round * 10 + 1, round * 10 + 2);
        for (id, name) in [(kept, "leased"), (revoked, "revoked")] {
            leases.lease_grant(pb::LeaseGrantRequest { id, ttl: LEASE_TTL_SECONDS + id }).await?;
            client.put(pb::PutRequest { lease: id, ..put(key(name), "1") }).await?;
        }
        client.put(pb::PutRequest { ignore_lease: true, ..put(key("leased"), "2") }).await?;
        leases.lease_revoke(pb::LeaseRevokeRequest { id: revoked }).await?;
    }
    Ok(())
}

/// Compacts the history below `revision`.
///
/// # Errors
/// As [`round`].
pub async fn compact(address: Ipv4Addr, revision: i64) -> Result<()> {
    KvClient::new(channel(address)?).compact(pb::CompactionRequest { revision, physical: false }).await?;
    Ok(())
}

/// Raises an alarm.
///
/// # Errors
/// As [`round`].
pub async fn raise_alarm(address: Ipv4Addr, alarm: pb::AlarmType, member_id: u64) -> Result<()> {
    let request = pb::AlarmRequest { action: AlarmAction::Activate.into(), member_id, alarm: alarm.into() };
    MaintenanceClient::new(channel(address)?).alarm(request).await?;
    Ok(())
}

/// Clears all alarms.
///
/// # Errors
/// As [`round`].
pub async fn clear_alarms(address: Ipv4Addr) -> Result<()> {
    let mut client = MaintenanceClient::new(channel(address)?);
    for pb::AlarmMember { member_id, alarm } in alarms(address).await? {
        client.alarm(pb::AlarmRequest { action: AlarmAction::Deactivate.into(), member_id, alarm }).await?;
    }
    Ok(())
}

/// Grows the log by at least `size_bytes` without changing the state, by deleting a long key that does not exist.
///
/// # Errors
/// As [`round`].
pub async fn pad_log(address: Ipv4Addr, size_bytes: usize) -> Result<()> {
    let mut client = KvClient::new(channel(address)?);
    let request = pb::DeleteRangeRequest { key: vec![0; PADDING_ENTRY_BYTES].into(), ..Default::default() };
    for _ in 0..size_bytes.div_ceil(PADDING_ENTRY_BYTES) {
        wait::until_ok("a padding entry", STEP, async || client.delete_range(request.clone()).await).await?;
    }
    Ok(())
}

/// Pads the log until every running member has a snapshot of everything that is committed now.
///
/// # Errors
/// When a member takes no snapshot in time.
pub async fn force_snapshot(cluster: &Cluster) -> Result<()> {
    let index = cluster.current_status(cluster.leader().await?).await?.commit_index;
    for member in cluster.members.iter().filter(|member| member.process.is_some()) {
        let has_snapshot = async || {
            let newest = member.status().await?.snapshot_index;
            if newest <= index {
                pad_log(member.address, PADDING_ENTRY_BYTES).await?;
            }
            ensure!(newest > index, "its newest snapshot is at {newest}");
            Ok(())
        };
        cluster.seen(&format!("a snapshot of {} after index {index}", member.name), has_snapshot).await?;
    }
    Ok(())
}

/// Overwrites one key until the member has compacted everything written before. Needs a small `--quota-bytes`.
///
/// # Errors
/// When the member does not compact in time.
pub async fn force_auto_compaction(cluster: &Cluster, place: usize) -> Result<()> {
    let member = cluster.member(place)?;
    let before = cluster.seen("the revision", async || current_revision(member.address).await).await?;
    let has_compacted = async || {
        cluster.put(place, "overwritten", &"v".repeat(32 << 10)).await?;
        let compacted = member.metric("outrigger_kv_compacted_revision").await?;
        ensure!(compacted.cast_signed() > before, "the compacted revision is {compacted}");
        Ok(())
    };
    cluster.seen("an automatic compaction", has_compacted).await
}

fn put(key: impl Into<Bytes>, value: impl Into<Bytes>) -> pb::PutRequest {
    pb::PutRequest { key: key.into(), value: value.into(), ..Default::default() }
}

fn operation(request: Request) -> pb::RequestOp {
    pb::RequestOp { request: Some(request) }
}

/// Nested transactions that use every comparison target and operator on `key`, and store each outcome.
fn comparisons(key: &Bytes) -> pb::TxnRequest {
    let cases = [
        (CompareTarget::Version, CompareResult::Equal, TargetUnion::Version(3)),
        (CompareTarget::Create, CompareResult::Greater, TargetUnion::CreateRevision(1)),
        (CompareTarget::Mod, CompareResult::Less, TargetUnion::ModRevision(4)),
        (CompareTarget::Value, CompareResult::NotEqual, TargetUnion::Value("3".into())),
        (CompareTarget::Lease, CompareResult::Equal, TargetUnion::Lease(0)),
    ];
    let nested = cases.map(|(target, result, value)| {
        let outcome_key = [key.as_ref(), b"/".as_slice(), target.as_str_name().as_bytes()].concat();
        let store =
            |outcome: &'static str| vec![operation(Request::RequestPut(put(outcome_key.clone(), outcome)))];
        let compare = vec![pb::Compare {
            key: key.clone(),
            range_end: Bytes::new(),
            target: target.into(),
            result: result.into(),
            target_union: Some(value),
        }];
        operation(Request::RequestTxn(pb::TxnRequest {
            compare,
            success: store("true"),
            failure: store("false"),
        }))
    });
    pb::TxnRequest { success: nested.into(), ..Default::default() }
}

//! Flips bytes in the value files of all members at once.
//!
//! Each round writes new values and damages each of them on one member, so all other members keep an intact copy whatever
//! earlier rounds did.

use std::time::Duration;

use anyhow::{Result, ensure};
use futures::future::try_join_all;
use outrigger_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use outrigger_proto::v1::Phase;
use outrigger_tests::cluster::{Cluster, ClusterMember, STEP};
use outrigger_tests::etcd_wire::RangeRequest;
use outrigger_tests::journal::{Change, Journal, shortened};
use outrigger_tests::stored_values::Values;
use outrigger_tests::stored_values::copies::{REPAIRS, StoredCopy, check_undamaged};
use outrigger_tests::wait;

const VALUES_PER_MEMBER: usize = 4;
const VALUE_BYTES: usize = 2048;
/// A member notices nothing if it is just moving the values to another file. The round is then repeated.
const MAX_ROUNDS: usize = 5;
/// A member updates its metrics of values once a second.
const METRICS_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct ValueDamage {
    journal: Journal,
    /// The values of all rounds so far.
    written: Values,
    /// Each member's count of repairs before the current strike.
    repairs_before: Vec<u64>,
    /// The repairs during all strikes.
    pub(super) repairs: u64,
}

impl ValueDamage {
    pub(super) fn new(journal: Journal) -> Self {
        let written = Values { numbers: 0..0, value_bytes: VALUE_BYTES };
        Self { journal, written, repairs_before: Vec::new(), repairs: 0 }
    }

    pub(super) async fn strike(&mut self, cluster: &Cluster) -> Result<()> {
        self.repairs_before = repairs(cluster).await?;
        self.round(cluster).await
    }

    /// Reads all values through all members, and checks that each member has counted a repair.
    pub(super) async fn check_repairs(&mut self, cluster: &Cluster) -> Result<()> {
        let mut rounds = 1;
        loop {
            self.check_values(cluster).await?;
            let counted = async || self.new_repairs(cluster).await;
            let new = wait::until_ok("a repair by every member", METRICS_TIMEOUT, counted).await;
            if new.is_ok() || rounds == MAX_ROUNDS {
                self.repairs += new?;
                return Ok(());
            }
            self.round(cluster).await?;
            rounds += 1;
        }
    }

    /// Waits until the members have replaced their damaged files.
    pub(super) async fn heal(&self, cluster: &Cluster) -> Result<()> {
        for member in &cluster.members {
            let is_repaired = async || check_undamaged(member).await;
            cluster.seen(&format!("{} to replace its damaged files", member.name), is_repaired).await?;
        }
        self.check_values(cluster).await
    }

    /// Checks that no member is faulted, and that each serves the values of all rounds.
    pub(super) async fn check_values(&self, cluster: &Cluster) -> Result<()> {
        try_join_all(cluster.members.iter().map(|member| self.check_member(cluster, member))).await.map(drop)
    }

    async fn check_member(&self, cluster: &Cluster, member: &ClusterMember) -> Result<()> {
        // The watchers have brought every value into the value cache. Sorting by value reads the files nevertheless.
        let request = RangeRequest {
            key: "large/".into(),
            range_end: "large0".into(),
            sort_target: SortTarget::Value.into(),
            sort_order: SortOrder::Ascend.into(),
            ..RangeRequest::default()
        };
        let range = async || Ok(member.etcd()?.range(request.clone(), STEP).await?);
        let pairs = cluster.seen(&format!("the values of {}", member.name), range).await?.kvs;
        let count = self.written.numbers.len();
        ensure!(pairs.len() == count, "{} serves {} of {count} values", member.name, pairs.len());
        for (number, pair) in pairs.iter().enumerate() {
            let is_right = pair.key == Values::key(number) && pair.value == self.written.value(number);
            ensure!(is_right, "{} serves {pair:?} as value {number}", member.name);
        }
        let status = member.status().await?;
        ensure!(status.phase() != Phase::Faulted, "{} is faulted: {}", member.name, status.fault);
        Ok(())
    }

    /// The number of repairs during this strike. Fails if a member has counted none.
    async fn new_repairs(&self, cluster: &Cluster) -> Result<u64> {
        let counts = repairs(cluster).await?.into_iter().zip(&self.repairs_before);
        let new: Vec<u64> = counts.map(|(now, before)| now.saturating_sub(*before)).collect();
        ensure!(!new.contains(&0), "the members counted {new:?}");
        Ok(new.iter().sum())
    }

    async fn round(&mut self, cluster: &Cluster) -> Result<()> {
        let (first, size) = (self.written.numbers.end, cluster.members.len());
        let values = Values { numbers: first..first + size * VALUES_PER_MEMBER, ..self.written };
        for number in values.numbers.clone() {
            let value = shortened(values.value(number).as_bytes());
            self.journal.attempts(vec![Change::Put { key: Values::key(number), value }]);
        }
        values.write(cluster, 0).await?;
        self.written.numbers.end = values.numbers.end;
        let mut copies = Vec::new();
        for (place, member) in cluster.members.iter().enumerate() {
            // The load pushes the values out of the member's write buffer.
            let found = cluster.seen("the values in files", async || values.copies(&member.data)).await?;
            copies.extend(found.into_iter().filter(|copy| copy.number % size == place));
        }
        copies.iter().try_for_each(StoredCopy::flip)
    }
}

async fn repairs(cluster: &Cluster) -> Result<Vec<u64>> {
    try_join_all(cluster.members.iter().map(|member| member.metric(REPAIRS))).await
}

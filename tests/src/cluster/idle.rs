//! Stops a cluster without leaving an entry in only some logs.
//!
//! A leader appends entries of its own, for example to raise the feature level. So a plain kill can leave unequal logs even without clients.

use anyhow::{Result, ensure};
use outrigger_proto::v1::StatusResponse;

use super::Cluster;

/// How often an entry may get between the check and the kills before the cluster counts as busy.
const ATTEMPTS: usize = 10;

impl Cluster {
    /// Kills all members, which must be running, once they have the same log and have applied all of it.
    ///
    /// # Errors
    /// When the cluster does not become idle in time.
    pub async fn stop_idle(&mut self) -> Result<()> {
        let leader = self.stop_idle_followers().await?;
        self.kill(leader)
    }

    /// As [`Self::stop_idle`], but the last leader keeps running without a quorum. Returns its place.
    ///
    /// # Errors
    /// When the cluster does not become idle in time.
    pub async fn stop_idle_followers(&mut self) -> Result<usize> {
        for _ in 0..ATTEMPTS {
            let (leader, idle) = self.seen("equal, applied logs", async || self.idle_leader().await).await?;
            let followers: Vec<usize> = (0..self.members.len()).filter(|place| *place != leader).collect();
            if followers.is_empty() {
                return Ok(leader);
            }
            followers.iter().try_for_each(|place| self.kill(*place))?;
            // After it has stepped down, its log cannot grow, and its status has every entry that it may have sent.
            let alone = self.until(leader, "no leader", |status| status.leader_id == 0).await?;
            if (alone.term, alone.last_index) == (idle.term, idle.last_index) {
                return Ok(leader);
            }
            followers.iter().try_for_each(|place| self.spawn(*place))?;
        }
        anyhow::bail!(
            "the log grew during each of {ATTEMPTS} attempts to stop the cluster: stop its clients first"
        )
    }

    /// The leader's place and status, if every member has persisted and applied its whole log.
    async fn idle_leader(&self) -> Result<(usize, StatusResponse)> {
        let place = self.leader().await?;
        let leader = self.member(place)?.status().await?;
        ensure!(leader.leader_id == leader.member_id, "{} no longer leads", leader.name);
        let end = leader.last_index;
        // A follower acknowledges only entries that it has persisted.
        let behind =
            leader.members.iter().find(|peer| peer.id != leader.member_id && peer.match_index != end);
        ensure!(behind.is_none(), "{behind:?} has not persisted entry {end}");
        for member in &self.members {
            let status = member.status().await?;
            let is_idle = (status.term, status.last_index, status.applied_index) == (leader.term, end, end);
            ensure!(
                is_idle,
                "the leader's log ends at {end} in term {}, but the status is {status:?}",
                leader.term
            );
        }
        Ok((place, leader))
    }
}

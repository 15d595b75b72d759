//! Founding by hand, step by step, as the operator does it: found, wait for the configuration, form.

use anyhow::{Context, Result, ensure};
use outrigger_proto::v1::{
    AdmitRequest, FormRequest, FoundRequest, Member, Phase, RosterEntry, StatusResponse,
};

use super::{Cluster, PEER_PORT};

impl Cluster {
    /// Founds the cluster, waits until all members are voters, forms it, and waits until every member serves; returns its id.
    ///
    /// # Errors
    /// When a step is not seen in time.
    pub async fn found_and_form(&mut self) -> Result<u64> {
        let cluster_id = self.found().await?;
        self.configured(self.members.len()).await?;
        self.form(cluster_id).await?;
        self.serving().await?;
        Ok(cluster_id)
    }

    /// Waits until all members report an empty disk, then founds the cluster on the first one; returns its id.
    ///
    /// # Errors
    /// When a member does not answer, or the founder refuses.
    pub async fn found(&mut self) -> Result<u64> {
        let request = self.founding().await?;
        let cluster_id = request.cluster_id;
        self.member(0)?.admin()?.found(request).await.context("founding")?;
        Ok(cluster_id)
    }

    /// Waits until all members report an empty disk; returns what founds a cluster of them on the first one.
    ///
    /// # Errors
    /// When a member does not answer in time.
    pub async fn founding(&self) -> Result<FoundRequest> {
        let mut seeds = Vec::new();
        for member in &self.members {
            let what = format!("an empty {}", member.name);
            let probe = async || {
                let status = member.status().await?;
                ensure!(status.phase() == Phase::Empty, "its phase is {:?}", status.phase());
                Ok(status)
            };
            let status = self.seen(&what, probe).await?;
            seeds.push(Member {
                id: status.member_id,
                name: member.name.clone(),
                address: format!("{}:{PEER_PORT}", self.host(member)),
                ..Member::default()
            });
        }
        let roster =
            seeds.iter().map(|seed| RosterEntry { name: seed.name.clone(), learner: false }).collect();
        let cluster_id = rand::random::<u64>() >> 1 | 1;
        let member_id = seeds.first().map_or(0, |seed| seed.id);
        Ok(FoundRequest { cluster_id, member_id, roster, seeds })
    }

    /// Waits until a leader reports `voters` voters, no joint configuration, and that a majority has applied this configuration.
    ///
    /// # Errors
    /// When that is not seen in time.
    pub async fn configured(&self, voters: usize) -> Result<StatusResponse> {
        let what = format!("{voters} voters outside a joint configuration");
        let probe = async || {
            let status = self.leader_status().await?;
            let conf = status.conf_state.clone().unwrap_or_default();
            ensure!(conf.voters.len() == voters && conf.voters_outgoing.is_empty(), "it is {conf:?}");
            let applied = status.configurations.iter();
            let applied = applied.filter(|one| one.configuration_index >= status.configuration_index).count();
            ensure!(applied > voters / 2, "applied by {applied}: {:?}", status.configurations);
            Ok(status)
        };
        self.seen(&what, probe).await
    }

    /// Admits the first `size` members as the whole roster, and waits until they are the voters; retries with a newer index.
    ///
    /// # Errors
    /// When that is not seen in time.
    pub async fn admit(&self, size: usize) -> Result<()> {
        self.set_roster(&Vec::from_iter(0..size.min(self.members.len()))).await?;
        self.configured(size).await?;
        Ok(())
    }

    /// Sets the desired membership to these members, without waiting for the configuration to follow.
    ///
    /// # Errors
    /// When no leader accepts it in time.
    pub async fn set_roster(&self, places: &[usize]) -> Result<()> {
        let entry = |place: &usize| {
            let member = self.member(*place)?;
            Ok(RosterEntry { name: member.name.clone(), learner: member.is_learner })
        };
        let roster = places.iter().map(entry).collect::<Result<Vec<_>>>()?;
        let admit = async || {
            let now = self.leader_status().await?;
            let leader = self.members.iter().find(|member| member.name == now.name).context("the leader")?;
            let request = AdmitRequest {
                cluster_id: now.cluster_id,
                expected_configuration_index: now.configuration_index,
                roster: roster.clone(),
            };
            leader.admin()?.admit(request).await.context("admitting")
        };
        self.seen(&format!("a roster of {places:?}"), admit).await?;
        Ok(())
    }

    /// Waits until a member whose disk was emptied is a voter under a new id, and `old` is no voter any more.
    ///
    /// # Errors
    /// When that is not seen in time.
    pub async fn back_as_a_new_voter(&self, place: usize, old: u64) -> Result<StatusResponse> {
        let member = self.member(place)?;
        let is_back = async || {
            let status = member.status().await?;
            let voters = &status.conf_state.as_ref().context("no configuration yet")?.voters;
            ensure!(status.phase() == Phase::Member && status.formed, "it is {:?}", status.phase());
            ensure!(voters.contains(&status.member_id) && !voters.contains(&old), "voters {voters:x?}");
            Ok(status)
        };
        self.seen(&format!("{} back as a voter", member.name), is_back).await
    }

    /// Asks the leader to form the cluster.
    ///
    /// # Errors
    /// When the leader refuses, or there is none.
    pub async fn form(&self, cluster_id: u64) -> Result<()> {
        let leader = self.leader().await?;
        let member = self.members.get(leader).context("the leader's place")?;
        member.admin()?.form(FormRequest { cluster_id }).await.context("forming")?;
        Ok(())
    }
}

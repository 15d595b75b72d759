//! Permanent learners, which are listed after the voters in [`Cluster::members`].

use std::ops::Range;

use anyhow::{Result, ensure};

use super::Cluster;

impl Cluster {
    /// Admits and starts `count` more learners, waits until all members serve, and returns the places of the new ones.
    ///
    /// # Errors
    /// When that is not seen in time.
    pub async fn add_learners(&mut self, count: u8) -> Result<Range<usize>> {
        let first = self.members.len();
        for _ in 0..count {
            let ordinal = self.members.iter().filter(|member| member.is_learner).count();
            let name = format!("{}-learners-{ordinal}", self.name);
            let place = self.lay_out(name, u8::try_from(self.members.len())?);
            self.member_mut(place)?.is_learner = true;
        }
        let places = first..self.members.len();
        self.publish()?;
        self.set_roster(&Vec::from_iter(0..places.end)).await?;
        places.clone().try_for_each(|place| self.spawn(place))?;
        self.serving().await?;
        Ok(places)
    }

    /// Waits until the leader's configuration has exactly these members as its learners, under their present ids.
    ///
    /// A restarted learner may still be replaying its WAL then: [`Cluster::serving`] waits for that.
    ///
    /// # Errors
    /// When that is not seen in time.
    pub async fn has_learners(&self, places: Range<usize>) -> Result<()> {
        let probe = async || {
            let mut expected = Vec::new();
            for place in places.clone() {
                expected.push(self.member(place)?.status().await?.member_id);
            }
            let mut learners = self.leader_status().await?.conf_state.unwrap_or_default().learners;
            expected.sort_unstable();
            learners.sort_unstable();
            ensure!(learners == expected, "the learners are {learners:x?}, not {expected:x?}");
            Ok(())
        };
        self.seen(&format!("the learners {places:?}"), probe).await
    }
}

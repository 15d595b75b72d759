//! Volumes that are wiped, and data that is damaged where it lies.
//!
//! Both take acknowledged data from a disk, and raft promises nothing once a majority has lost it. So a majority of the disks
//! that count is always spared. All other faults may come together.

use std::path::PathBuf;

use outrigger_core::types::{ClusterId, MemberId};
use outrigger_plan::founding::Founding;
use outrigger_storage::identity::DataDir;

use super::{SECOND, Time, World, pods};
use crate::disk::{Damage, SimDisk};
use crate::random::Random;

/// Until there is a formed cluster, volumes are lost at least this far apart.
const BETWEEN_LOSSES: Time = 40 * SECOND;

impl World {
    pub(super) fn wipe(&mut self, pod: u8) -> bool {
        if !self.may_lose(pod) {
            return false;
        }
        self.nemesis.last_loss = Some(self.now);
        self.replace_volume(pod);
        if self.chance.chance(250) {
            // The first start on the new volume ends while it makes the data directory.
            let changes = self.chance.within(0, 8) as u32;
            self.light_fuse(pod, changes, false);
        }
        true
    }

    /// Whether this pod's data may be lost.
    ///
    /// It may if a majority of every set of voters, present or next, keeps its disks. Before there is a cluster, it may if the
    /// last loss was a while ago.
    fn may_lose(&mut self, pod: u8) -> bool {
        if self.pod(pod).is_none_or(|pod| !pod.wanted) || self.is_guardian(pod) {
            return false;
        }
        let latched = match self.operator.register {
            Founding::Latched(cluster) => Some(ClusterId(cluster.get())),
            Founding::None | Founding::Staging | Founding::Permitted(_) | Founding::Abandoning(_) => {
                self.known.formed
            }
        };
        let Some(cluster) = latched else {
            // A cluster with one voter settles at once. Its only disk may be lost before the operator records the cluster, and
            // then only a person can help.
            if let Founding::Permitted(permit) = &self.operator.register
                && permit.size.voter_count() == 1
                && self.disk_of(pod, ClusterId(permit.cluster.get())).is_some()
            {
                return false;
            }
            return self.nemesis.last_loss.is_none_or(|last| last + BETWEEN_LOSSES <= self.now);
        };
        let Some((index, conf)) = self.known.configurations.get(&cluster) else { return false };
        let stays = |other: &u8| *other != pod && !self.has_rotten(*other);
        let (kept, named): (Vec<MemberId>, Vec<bool>) = (0..self.pods.len() as u8)
            .filter(stays)
            .filter_map(|other| {
                self.disk_of(other, cluster).map(|id| (id, self.operator.voters().contains(&other)))
            })
            .unzip();
        let is_kept = |of: &[MemberId]| {
            of.is_empty() || of.iter().filter(|id| kept.contains(id)).count() > of.len() / 2
        };
        // Until a majority has the newest configuration on disk, members that left may still be needed to complete the change.
        let knows = |id: &&MemberId| self.known.durable.get(id).is_some_and(|durable| durable >= index);
        let is_settled =
            conf.voters.iter().filter(knows).filter(|id| kept.contains(id)).count() > conf.voters.len() / 2;
        // The members that the spec names decide after the next change, so a majority of them has to keep its disks, too.
        let named = named.into_iter().filter(|is_named| *is_named).count();
        is_settled
            && is_kept(&conf.voters)
            && is_kept(&conf.voters_outgoing)
            && named > self.operator.voters().len() / 2
    }

    /// The member that a pod's disk belongs to, if it is one of this cluster; its process need not run.
    fn disk_of(&self, pod: u8, cluster: ClusterId) -> Option<MemberId> {
        let disk = &self.pod(pod)?.volume.disk;
        let identity = disk.undisturbed(|disk| DataDir::load(disk, &pods::data_dir())).ok().flatten()?;
        (identity.cluster == Some(cluster)).then_some(identity.member)
    }

    /// Damages durable data and kills the process, so that its next start has to find the damage.
    pub(super) fn damage(
        &mut self,
        pod: u8,
        choose: impl FnOnce(&SimDisk, &mut Random) -> Option<(PathBuf, usize, Damage)>,
    ) -> bool {
        if !matches!(self.operator.register, Founding::Latched(_)) || !self.may_lose(pod) {
            return false;
        }
        let Some(disk) = self.process(pod).map(|process| process.disk.clone()) else { return false };
        let chance = &mut self.chance;
        let Some((path, offset, damage)) = disk.undisturbed(|disk| choose(disk, chance)) else {
            return false;
        };
        let Some(volume) = self.pod(pod).map(|pod| pod.volume.number) else { return false };
        if !disk.damage(&path, offset, &damage) {
            return false;
        }
        self.nemesis.rotten.entry(volume).or_default().insert(path);
        self.nemesis.last_loss = Some(self.now);
        self.crash(pod, false)
    }
}

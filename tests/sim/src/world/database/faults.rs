//! Carries out the disk and network faults of a run with a database, and records when they began and until when they last.
//!
//! A network fault also affects replication. A disk fault affects only the member, because the database has a volume of its own.

use std::collections::BTreeMap;

use outrigger_core::status::Role;

use super::patroni::PODS;
use crate::schedule::{Container, Impairment, Kind, Target};
use crate::world::{MS, SECOND, Time, World};

/// A member recovers from a fault within this time: it reconnects, catches up, and clears a stall.
const RECOVERS_WITHIN: Time = 15 * SECOND;

#[derive(Debug, Default)]
pub(super) struct Faults {
    /// When the last member has recovered.
    felt_until: Time,
    /// By pod, until when its member's disk is full.
    full_until: [Option<Time>; PODS as usize],
    /// Since when a fault has kept each of these pods' members from counting toward the quorum.
    pub(super) disabled: BTreeMap<u8, Time>,
}

impl World {
    /// Whether a disk or network fault is active, or has only just ended.
    pub(super) fn is_impaired(&self) -> bool {
        self.now < self.database.faults.felt_until && !self.nemesis.is_over
    }

    pub(super) fn find_target(&self, target: Target) -> Option<u8> {
        let leads = |pod: &u8| self.status_of(*pod).is_some_and(|status| status.role == Role::Leader);
        match target {
            Target::Primary => self.database.patroni.last_promoted(),
            Target::Standby => self.database.patroni.synchronous_standby(),
            Target::RaftLeader => (0..PODS).find(leads),
            Target::Pod(pod) => Some(pod),
        }
    }

    /// Returns false if the pod does not exist, or if its member is down and the fault needs it.
    pub(super) fn impair(&mut self, pod: u8, how: Impairment, ms: u32) -> bool {
        let until = self.now + u64::from(ms) * MS;
        let peers = || (0..PODS).filter(move |peer| *peer != pod);
        let has_begun = self.database.pods.contains_key(&pod)
            && match how {
                Impairment::Partition => self.for_a_while(&Kind::Partition { side: vec![pod], ms }),
                Impairment::NothingArrives => {
                    peers().all(|from| self.for_a_while(&Kind::OneWay { from, to: pod, ms }))
                }
                Impairment::NothingLeaves => {
                    peers().all(|to| self.for_a_while(&Kind::OneWay { from: pod, to, ms }))
                }
                Impairment::OneWay { to } => self.for_a_while(&Kind::OneWay { from: pod, to, ms }),
                Impairment::SlowNetwork { extra_ms } => self.for_a_while(&Kind::SlowNetwork { extra_ms, ms }),
                Impairment::LossyNetwork { drop } => {
                    self.for_a_while(&Kind::Lossy { drop, duplicate: 0, late: drop, ms })
                }
                Impairment::SlowDisk { sync_ms } => self.for_a_while(&Kind::SlowDisk { pod, sync_ms, ms }),
                Impairment::HungDisk => self.for_a_while(&Kind::HungDisk { pod, ms }),
                Impairment::FullDisk => self.set_full(pod, Some(until)),
                Impairment::PowerLoss => {
                    self.crash(pod, true);
                    self.crash_container(pod, Container::Sidecar, until);
                    self.crash_container(pod, Container::Database, until)
                }
            };
        if has_begun {
            let faults = &mut self.database.faults;
            faults.felt_until = faults.felt_until.max(until + RECOVERS_WITHIN);
            self.database.history.disturb(self.now);
            self.tell(None, || format!("database: {how:?} at pod {pod} for {ms} ms"), u64::from(pod));
        }
        has_begun
    }

    /// Frees a full disk when that is due, and records whether the member is disabled. The other faults end by themselves.
    pub(super) fn follow_faults(&mut self, pod: u8) {
        let until = self.database.faults.full_until.get(usize::from(pod)).copied().flatten();
        if until.is_some_and(|until| until <= self.now) {
            self.set_full(pod, None);
        }
        if self.is_disabled(pod) {
            self.database.faults.disabled.entry(pod).or_insert(self.now);
        } else {
            self.database.faults.disabled.remove(&pod);
        }
    }

    /// Whether a fault keeps the pod's member from acknowledging any entry now.
    pub(super) fn is_disabled(&self, pod: u8) -> bool {
        let is_cut = |peer| peer == pod || !self.passes(pod, peer) || !self.passes(peer, pod);
        self.is_impaired()
            && ((0..PODS).all(is_cut)
                || self.pod(pod).is_some_and(|there| self.now < there.hung_disk)
                || self.database.pods.get(&pod).is_some_and(|there| self.now < there.sidecar_starts_at)
                || self.status_of(pod).is_some_and(|status| status.shortage.log))
    }

    /// Whether the pod's member follows the raft leader or is that leader, and no fault disables it or separates the two.
    pub(super) fn is_connected(&self, pod: u8) -> bool {
        let has_leader = self.status_of(pod).is_some_and(|status| status.formed && status.leader.is_some());
        let is_reached = |leader| self.passes(pod, leader) && self.passes(leader, pod);
        has_leader && !self.is_disabled(pod) && self.find_target(Target::RaftLeader).is_some_and(is_reached)
    }

    fn set_full(&mut self, pod: u8, until: Option<Time>) -> bool {
        let Some(disk) = self.pod(pod).map(|there| there.volume.disk.clone()) else { return false };
        let Some(full_until) = self.database.faults.full_until.get_mut(usize::from(pod)) else {
            return false;
        };
        *full_until = until;
        let capacity = until.map(|_| disk.used_bytes());
        disk.with_faults(|faults| faults.capacity = capacity);
        true
    }
}

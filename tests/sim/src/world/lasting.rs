//! One lasting partial fault in a settled cluster, with the rules that must hold while it lasts.
//!
//! The schedule's faults overlap, so they may leave no healthy majority. Here exactly one member is impaired, or all disks are
//! equally slow, or only the leader's disk works, or the members are far apart.

use outrigger_core::status::{NodeStatus, Role};
use outrigger_core::types::Term;

use super::probes::Service;
use super::{MS, SECOND, Time, World};
use crate::coverage::LASTING;
use crate::random::Random;

const PURPOSE: u64 = 0x1a57;
const LASTS: Time = 15 * SECOND;
const PROBE_EVERY: Time = 250 * MS;
/// The longest interruption while a stalled leader hands over.
const HAND_OVER_WITHIN: Time = 3 * SECOND;
/// The longest interruption while a leader with a broken link is replaced: it steps down, and the election may need several rounds.
const ELECTION_WITHIN: Time = 10 * SECOND;
/// How long a WAL write takes when all disks are slow: longer than the stall timeout.
const SLOW_WRITE: Time = 1_500 * MS;
/// The longest round trip between distant members, and their longest WAL write.
const DISTANT: Time = 300 * MS;

/// In the order of [`LASTING`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    HungDisk,
    HungApplier,
    /// The victim receives nothing from its peers.
    NothingArrives,
    /// No peer receives anything from the victim.
    NothingLeaves,
    /// One direction between the leader and a follower, which is the victim.
    OneLink,
    AllDisksSlow,
    /// Nothing can be committed, but the leader still serves reads, and every member keepalives.
    FollowerDisksHung,
    /// A long round trip, with or without slow disks.
    Distant,
}

const FAULTS: [Fault; LASTING.len()] = [
    Fault::HungDisk,
    Fault::HungApplier,
    Fault::NothingArrives,
    Fault::NothingLeaves,
    Fault::OneLink,
    Fault::AllDisksSlow,
    Fault::FollowerDisksHung,
    Fault::Distant,
];

impl World {
    /// Injects the seed's lasting fault, and checks the cluster until the fault ends. Returns false if the cluster is too small.
    pub(super) fn check_lasting_fault(&mut self) -> bool {
        let voters = self.operator.voters();
        let leads = |pod: &u8| self.status_of(*pod).is_some_and(|status| status.role == Role::Leader);
        let Some(leader) =
            voters.iter().copied().find(leads).filter(|_| voters.len() >= 3 && self.violation.is_none())
        else {
            return false;
        };
        let mut random = Random::new(self.schedule.seed, PURPOSE);
        let Some((fault, name)) = FAULTS.into_iter().zip(LASTING).nth(random.below(FAULTS.len())) else {
            return false;
        };
        let mut from_leader = voters.iter().copied().cycle().skip_while(|pod| *pod != leader);
        let follower = from_leader.nth(1 + random.below(voters.len() - 1)).unwrap_or(leader);
        let spares_leader = matches!(fault, Fault::OneLink | Fault::FollowerDisksHung);
        let victim = if !spares_leader && random.chance(750) { leader } else { follower };
        let healthy: Vec<u8> = self
            .operator
            .pods()
            .into_iter()
            .filter(|pod| *pod != victim || matches!(fault, Fault::AllDisksSlow | Fault::Distant))
            .collect();
        self.start_probes(&healthy);
        self.start_lease_bounds(&healthy);

        self.tell(None, || format!("{name}: orders-{victim}, under the leader orders-{leader}"), 12);
        let (term, end) = (self.status_of(leader).map(|status| status.term), self.now + LASTS);
        let links: Vec<(u8, u8)> = match fault {
            Fault::NothingArrives => healthy.iter().map(|pod| (*pod, victim)).collect(),
            Fault::NothingLeaves => healthy.iter().map(|pod| (victim, *pod)).collect(),
            Fault::OneLink if random.chance(500) => vec![(leader, victim)],
            Fault::OneLink => vec![(victim, leader)],
            Fault::HungDisk
            | Fault::HungApplier
            | Fault::AllDisksSlow
            | Fault::FollowerDisksHung
            | Fault::Distant => Vec::new(),
        };
        self.links.cut.extend(links.into_iter().map(|link| (link, (end, name))));
        // The longest WAL write of a working quorum, if the leader is part of one.
        let write = match fault {
            Fault::Distant => Some(self.move_apart(&mut random, end)),
            Fault::AllDisksSlow => Some(SLOW_WRITE),
            Fault::FollowerDisksHung => None,
            Fault::HungDisk
            | Fault::HungApplier
            | Fault::NothingArrives
            | Fault::NothingLeaves
            | Fault::OneLink => (victim != leader).then_some(0),
        };
        while self.violation.is_none() && self.now < end {
            self.hang(fault, victim, leader, end);
            self.send_probes();
            self.use_leases();
            self.run_until(self.now + PROBE_EVERY);
            self.check_probes(fault, name, leader);
            if let Some(write) = write {
                // The expiry waits for the write in progress, and then for its own.
                self.check_abandoned_leases(leader, term, 2 * write);
            }
            if matches!(fault, Fault::AllDisksSlow | Fault::Distant) {
                self.check_stability(term);
            }
        }
        self.links.distance = 0;
        if self.is_felt(fault, victim) {
            self.coverage.note(name);
        }
        self.stop_probes();
        true
    }

    /// Sets a round trip of up to [`DISTANT`], and in half of the runs slows all disks. Returns the longest WAL write.
    fn move_apart(&mut self, random: &mut Random, end: Time) -> Time {
        let round_trip = if random.chance(500) { DISTANT } else { random.within(0, DISTANT) };
        let write = if random.chance(500) { random.within(0, DISTANT) } else { 0 };
        self.links.distance = round_trip / 2;
        self.pods.iter_mut().for_each(|pod| pod.slow_disk = (end, write));
        write
    }

    fn hang(&mut self, fault: Fault, victim: u8, leader: u8, end: Time) {
        for (ordinal, pod) in (0..).zip(&mut self.pods) {
            match fault {
                Fault::HungDisk if ordinal == victim => pod.hung_disk = end,
                Fault::HungApplier if ordinal == victim => pod.slow_applier = end,
                Fault::AllDisksSlow => pod.hung_disk = self.now + SLOW_WRITE,
                Fault::FollowerDisksHung if ordinal != leader => pod.hung_disk = end,
                Fault::FollowerDisksHung
                | Fault::HungDisk
                | Fault::HungApplier
                | Fault::NothingArrives
                | Fault::NothingLeaves
                | Fault::OneLink
                | Fault::Distant => {}
            }
        }
    }

    fn check_probes(&mut self, fault: Fault, name: &str, leader: u8) {
        if let Some(pod) = self.probes.lease_lost_at() {
            let what = format!("{name}: orders-{pod} no longer finds the lease; {}", self.all_shown());
            self.broken("a lease that is renewed does not expire", what);
        }
        let within = match fault {
            Fault::HungDisk | Fault::HungApplier | Fault::FollowerDisksHung | Fault::Distant => {
                HAND_OVER_WITHIN
            }
            Fault::NothingArrives | Fault::NothingLeaves | Fault::OneLink | Fault::AllDisksSlow => {
                ELECTION_WITHIN
            }
        };
        let mut late: Vec<(u8, Service)> = self.probes.not_served_since(self.now.saturating_sub(within));
        if fault == Fault::FollowerDisksHung {
            // A follower applies only the entries that it has persisted, so its reads wait for its disk.
            late.retain(|late| *late == (leader, Service::Read) || late.1 == Service::Lease);
        }
        if !late.is_empty() {
            let what = format!("{name}: {late:?} failed for {} s; {}", within / SECOND, self.all_shown());
            self.broken("a healthy majority serves during a fault", what);
        }
    }

    fn check_stability(&mut self, term: Option<Term>) {
        for pod in self.operator.pods() {
            let Some(status) = self.status_of(pod) else { continue };
            if Some(status.term) != term || status.leader.is_none() || status.stall.is_unhealthy {
                let what = format!("orders-{pod} has {:?}; {}", status.stall, self.all_shown());
                self.broken("equally slow members keep their leader and stay ready", what);
            }
        }
    }

    fn is_felt(&self, fault: Fault, victim: u8) -> bool {
        self.status_of(victim).is_some_and(|status| match fault {
            Fault::HungDisk => status.stall.wal && status.stall.is_unhealthy,
            Fault::HungApplier => status.stall.applier && status.stall.is_unhealthy,
            Fault::AllDisksSlow | Fault::FollowerDisksHung => status.stall.wal,
            Fault::Distant => true,
            Fault::NothingArrives | Fault::NothingLeaves | Fault::OneLink => {
                let others = self.operator.voters().into_iter().filter_map(|pod| self.status_of(pod));
                others.map(|other| other.commit).max() > Some(status.commit)
            }
        })
    }

    pub(super) fn status_of(&self, pod: u8) -> Option<NodeStatus> {
        Some(self.process(pod)?.running()?.node().status())
    }
}

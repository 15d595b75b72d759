//! Bursts of requests and short faults, a few milliseconds apart.
//!
//! A follower is ahead of its leader for less than a round trip. The schedule's faults and clients are too sparse to hit that moment.

use outrigger_core::event::Event;
use outrigger_core::log::ConfState;
use outrigger_core::status::Role;

use super::streams::Echo;
use super::{MS, SECOND, Time, World};
use crate::random::Random;

const PURPOSE: u64 = 0x7ace;
const OF_SCALING: u64 = 0x7ace_5ca1;
const BURSTS: usize = 12;
const STEPS: usize = 40;
/// Longer than it takes to withdraw an announcement, and shorter than an election timeout.
const LONGEST_FAULT: Time = 700 * MS;
/// The sizes that a cluster of three voters goes through, and the pods that it then has.
const SIZES: [u8; 3] = [4, 5, 3];
const PODS: [u8; 5] = [0, 1, 2, 3, 4];
/// The next size follows after this time at the latest: faults of the schedule may still block the operator.
const LONGEST_SCALING: Time = 20 * SECOND;

/// The pods of a staged race.
#[derive(Clone, Copy)]
struct Cast {
    leader: u8,
    /// It receives the clients' requests.
    follower: u8,
    third: u8,
}

impl World {
    pub(super) fn race(&mut self) {
        if self.schedule.database || self.schedule.faults.is_empty() || self.operator.replicas == 1 {
            return;
        }
        let mut random = Random::new(self.schedule.seed, PURPOSE);
        let pods = self.operator.pods();
        for _ in 0..BURSTS {
            self.burst(&pods, &mut random);
        }
        // These take too many steps to happen by chance.
        for stage in [
            Self::late_read_request,
            Self::restart_after_commit,
            Self::announcement_without_entries,
            Self::announcement_to_next_boot,
        ] {
            self.run_until(self.now + 2 * LONGEST_FAULT);
            let leads = |pod: &u8| self.status_of(*pod).is_some_and(|status| status.role == Role::Leader);
            if let Some(leader) = (0..3).find(leads).filter(|_| self.operator.voters() == [0, 1, 2]) {
                let follower = (leader + 1 + random.below(2) as u8) % 3;
                stage(self, Cast { leader, follower, third: 3 - leader - follower });
            }
        }
        self.run_until(self.now + LONGEST_FAULT);
        self.race_with_scaling();
    }

    fn burst(&mut self, pods: &[u8], random: &mut Random) {
        for step in 0..STEPS {
            let [pod, other] = [(); 2].map(|()| random.pick(pods).copied().unwrap_or(0));
            match random.below(10) {
                0..3 => self.send_write(pod),
                3..7 => self.send_read(pod),
                _ => self.short_fault(pod, other, random),
            }
            let longest = if step < STEPS / 2 { 2 * MS } else { 60 * MS };
            self.run_until(self.now + random.within(0, longest));
        }
        self.run_until(self.now + LONGEST_FAULT);
    }

    /// In half of the runs with three voters, the operator scales to four, five and three while followers commit by themselves.
    fn race_with_scaling(&mut self) {
        let mut random = Random::new(self.schedule.seed, OF_SCALING);
        // Learners and the arbiter have the numbers of the pods that would be added.
        if self.operator.replicas != 3
            || self.schedule.learners > 0
            || self.schedule.arbiter
            || !random.chance(500)
        {
            return;
        }
        let reached = SIZES.map(|replicas| self.scale_under_load(replicas, &mut random));
        if !reached.contains(&false) {
            self.coverage.note("scaled to four, five and three voters in a race");
        }
    }

    /// Returns whether the cluster reached this size.
    ///
    /// Elections would keep learners from being promoted, so a burst starts only with the joint configuration.
    fn scale_under_load(&mut self, replicas: u8, random: &mut Random) -> bool {
        self.tell(None, || format!("race: scale to {replicas}"), replicas.into());
        self.operator.replicas = replicas;
        let (end, mut has_burst) = (self.now + LONGEST_SCALING, false);
        while self.violation.is_none() && self.now < end {
            let Some(conf) = self.newest_configuration() else { return false };
            if !conf.is_joint() && conf.voters.len() == usize::from(replicas) {
                return true;
            }
            if conf.is_joint() && !std::mem::replace(&mut has_burst, true) {
                self.coverage.note("race burst in a joint configuration");
                self.burst(&PODS, random);
            }
            let [pod, other] = [(); 2].map(|()| random.below(3) as u8);
            let time = random.within(0, 250 * MS);
            match random.below(10) {
                0..3 => self.send_write(pod),
                3..7 => self.send_read(pod),
                7..9 => self.delay_messages(pod, other, self.now + time),
                _ => self.hang_disk_for(pod, time),
            }
            self.run_until(self.now + random.within(0, 60 * MS));
        }
        false
    }

    fn newest_configuration(&self) -> Option<&ConfState> {
        self.known.configurations.get(&self.known.formed?).map(|(_, conf)| conf)
    }

    /// A read request reaches a leader that has been replaced, and that has a newer read of its own.
    fn late_read_request(&mut self, Cast { leader, follower, third }: Cast) {
        self.delay_messages(follower, leader, self.now + 400 * MS);
        self.send_read(follower);
        self.run_until(self.now + MS);
        for other in [follower, third] {
            self.cut_for(leader, other, LONGEST_FAULT);
            self.cut_for(other, leader, LONGEST_FAULT);
        }
        self.run_until(self.now + 5 * MS);
        self.suspect_leader();
        self.run_until(self.now + 350 * MS);
        self.send_read(leader);
    }

    /// A follower commits a write, and restarts before the leader has its acknowledgement.
    fn restart_after_commit(&mut self, Cast { leader, follower, third }: Cast) {
        self.hang_disk_for(third, LONGEST_FAULT);
        self.send_write(follower);
        self.run_until(self.now + MS);
        self.delay_messages(follower, leader, self.now + LONGEST_FAULT);
        self.run_until(self.now + 50 * MS);
        if self.process(follower).is_some() {
            self.end_process(follower, false);
            self.start_pod_after(follower, MS, 10 * MS);
        }
        for _ in 0..100 {
            self.send_read(third);
            self.run_until(self.now + 2 * MS);
        }
    }

    /// A follower gets an announcement but not its entries, and the next leader writes others in their place.
    fn announcement_without_entries(&mut self, Cast { leader, follower, third }: Cast) {
        self.hang_disk_for(leader, 15 * MS);
        self.cut_for(leader, follower, 10 * MS);
        self.cut_for(leader, third, LONGEST_FAULT);
        for _ in 0..8 {
            self.send_write(follower);
            self.run_until(self.now + MS / 2);
        }
        self.cut_for(follower, leader, LONGEST_FAULT);
        self.run_until(self.now + 50 * MS);
        self.cut_for(leader, follower, LONGEST_FAULT);
        self.run_until(self.now + 5 * MS);
        self.suspect_leader();
    }

    /// A follower agrees to ignore an announcement and restarts. Its next boot gets a duplicate of the announcement.
    fn announcement_to_next_boot(&mut self, Cast { leader, follower, third }: Cast) {
        let (until, arrival) = (self.now + 30 * MS, self.now + 350 * MS);
        self.links.echo = Some(Echo { from: leader, to: follower, until, arrival });
        self.hang_disk_for(third, LONGEST_FAULT);
        self.hang_disk_for(follower, arrival - self.now);
        self.send_write(follower);
        self.run_until(self.now + 250 * MS);
        if self.process(follower).is_some() {
            self.end_process(follower, true);
            self.start_pod_after(follower, MS, 10 * MS);
        }
        self.run_until(arrival - 10 * MS);
        self.cut_for(follower, leader, LONGEST_FAULT);
        for _ in 0..20 {
            self.send_read(third);
            self.run_until(self.now + 5 * MS);
        }
    }

    fn cut_for(&mut self, from: u8, to: u8, time: Time) {
        self.links.cut.insert((from, to), (self.now + time, "race"));
    }

    fn hang_disk_for(&mut self, pod: u8, time: Time) {
        let until = self.now + time;
        self.change_pod(pod, |pod| pod.hung_disk = until);
    }

    fn suspect_leader(&mut self) {
        for pod in self.operator.pods() {
            self.tell_node(pod, |term| Event::LeaderGone { term });
        }
    }

    fn short_fault(&mut self, pod: u8, other: u8, random: &mut Random) {
        let longest = if random.chance(400) { 10 * MS } else { LONGEST_FAULT };
        let time = random.within(0, longest);
        match random.below(20) {
            0..7 => self.cut_for(pod, other, time),
            7..10 => self.delay_messages(pod, other, self.now + time),
            10..15 => self.hang_disk_for(pod, time),
            15 => drop(self.transfer_to(pod)),
            16 if self.process(pod).is_some() => {
                self.end_process(pod, random.chance(500));
                self.start_pod_after(pod, MS, 50 * MS);
            }
            17.. => self.suspect_leader(),
            _ => {}
        }
    }
}

//! A model of PostgreSQL under Patroni with `synchronous_mode_strict`, after Patroni's "Replication modes". It knows nothing of the plan.
//!
//! A write is acknowledged once the primary and its synchronous standby have it, and only those two may be promoted. The primary publishes a
//! new standby some seconds after it has lost one, and until then nobody can take over.
//!
//! A primary keeps its role as long as its keepalives succeed. A promotion, a new synchronous standby and the release of the leader key need a write.

use super::TICK;
use crate::random::Random;
use crate::world::{SECOND, Time};

/// The most pods of a run.
pub(super) const PODS: u8 = 7;
/// The lifetime of the leader key and of the members' keys.
const TTL: Time = 30 * SECOND;
/// A primary that cannot reach its sidecar for this long demotes itself.
const RETRY_TIMEOUT: Time = 10 * SECOND;
/// The primary waits this long for PostgreSQL to confirm a new synchronous standby.
const CONFIRMATION: Time = 2 * SECOND;
/// PostgreSQL's `wal_sender_timeout` and `wal_receiver_timeout`. Until then a standby that is cut off still counts as streaming.
const REPLICATION_TIMEOUT: Time = 60 * SECOND;

#[derive(Debug)]
pub(super) struct Patroni {
    random: Random,
    loop_wait: Time,
    /// Whether a standby stays ready after it has lost its primary, which depends on the version and on the probe.
    stays_ready: bool,
    nodes: [Node; PODS as usize],
    lock: Lock,
    /// The `/sync` key: the pod that was promoted last, and its synchronous standby.
    sync: Option<(u8, Option<u8>)>,
    /// The primary's `synchronous_standby_names`, and when it writes that to the `/sync` key.
    named: Option<(u8, Time)>,
    /// The `/failover` key: the pod that a switchover is to promote.
    candidate: Option<u8>,
    /// The number of acknowledged writes.
    pub(super) acknowledged: u64,
}

/// The leader key.
#[derive(Clone, Copy, Debug)]
enum Lock {
    Free { race_at: Time },
    Held { pod: u8, expires_at: Time },
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Node {
    pub(super) role: Role,
    /// How many of the acknowledged writes its volume has; `None` without a data directory.
    pub(super) writes: Option<u64>,
    /// Whether its sidecar serves its keepalives now.
    pub(super) has_store: bool,
    /// Whether its sidecar serves its writes now.
    pub(super) can_write: bool,
    /// Since when the network separates it from the primary.
    pub(super) cut_off_at: Option<Time>,
    reached_store_at: Time,
    could_write_at: Time,
    next_loop: Time,
    /// From when it streams from the primary and has caught up.
    streams_from: Option<Time>,
    has_streamed: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Role {
    #[default]
    Stopped,
    Standby,
    Primary,
}

impl Patroni {
    pub(super) fn new(mut random: Random) -> Self {
        Self {
            loop_wait: if random.chance(500) { 5 * SECOND } else { 10 * SECOND },
            stays_ready: random.chance(600),
            random,
            nodes: Default::default(),
            lock: Lock::Free { race_at: 0 },
            sync: None,
            named: None,
            candidate: None,
            acknowledged: 0,
        }
    }

    pub(super) fn node(&self, pod: u8) -> Node {
        self.nodes.get(usize::from(pod)).copied().unwrap_or_default()
    }

    pub(super) fn change(&mut self, pod: u8, change: impl FnOnce(&mut Node)) {
        self.nodes.get_mut(usize::from(pod)).into_iter().next().map(change);
    }

    pub(super) fn primary(&self) -> Option<u8> {
        (0..PODS).find(|pod| self.node(*pod).role == Role::Primary)
    }

    /// The pod that the leader key names.
    pub(super) fn leader_key(&self) -> Option<u8> {
        if let Lock::Held { pod, .. } = self.lock { Some(pod) } else { None }
    }

    pub(super) fn last_promoted(&self) -> Option<u8> {
        Some(self.sync?.0)
    }

    pub(super) fn synchronous_standby(&self) -> Option<u8> {
        self.sync?.1
    }

    /// Whether a pod leads, or would as soon as the leader key is free. Its sidecar must have served writes at `since` or later.
    pub(super) fn can_lead(&self, pod: u8, since: Time) -> bool {
        let node = self.node(pod);
        let is_listed = |(leader, standby)| node.writes.is_some() && (leader == pod || standby == Some(pod));
        node.role != Role::Stopped && node.could_write_at >= since && self.sync.is_none_or(is_listed)
    }

    pub(super) fn is_streaming(&self, pod: u8, now: Time) -> bool {
        self.node(pod).streams_from.is_some_and(|from| from <= now)
    }

    /// Whether the primary's writes reach it.
    fn receives(&self, pod: u8, now: Time) -> bool {
        self.is_streaming(pod, now) && self.node(pod).cut_off_at.is_none()
    }

    /// The result of its readiness probe.
    pub(super) fn is_ready(&self, pod: u8, now: Time) -> bool {
        let node = self.node(pod);
        node.role == Role::Primary || self.is_streaming(pod, now) || (self.stays_ready && node.has_streamed)
    }

    pub(super) fn start(&mut self, pod: u8, now: Time) {
        self.change(pod, |node| (node.role, node.next_loop) = (Role::Standby, now));
    }

    /// Ends a process without a warning. The leader key stays until it expires.
    pub(super) fn kill(&mut self, pod: u8) {
        self.demote(pod);
        self.change(pod, |node| node.role = Role::Stopped);
    }

    /// Shuts a process down in order. A primary deletes the leader key, if it can write.
    pub(super) fn stop(&mut self, pod: u8, now: Time) {
        if self.primary() == Some(pod) && self.node(pod).can_write {
            self.release(now);
        }
        self.kill(pod);
    }

    /// Makes a streaming standby the synchronous one and the candidate, and demotes the primary. Returns false if that is refused.
    pub(super) fn switch_over(&mut self, to: u8, now: Time) -> bool {
        let is_possible =
            |from: &u8| self.node(*from).can_write && self.node(to).can_write && self.receives(to, now);
        let Some(from) = self.primary().filter(is_possible) else { return false };
        let writes = self.node(from).writes;
        self.change(to, |node| node.writes = writes);
        self.demote(from);
        (self.sync, self.candidate) = (Some((from, Some(to))), Some(to));
        self.release(now);
        true
    }

    /// Lets every process act. Without `has_quorum`, no lease expires.
    pub(super) fn tick(&mut self, now: Time, has_quorum: bool) {
        match self.lock {
            Lock::Held { pod, .. } if !has_quorum => self.lock = Lock::Held { pod, expires_at: now + TTL },
            Lock::Held { expires_at, .. } if expires_at <= now => self.release(now),
            Lock::Held { .. } | Lock::Free { .. } => {}
        }
        // Before any process acts: the former primary defers only to a candidate that can write now.
        for node in &mut self.nodes {
            if node.role != Role::Stopped && node.has_store && node.can_write {
                node.could_write_at = now;
            }
        }
        for pod in 0..PODS {
            let node = self.node(pod);
            let is_due = node.next_loop <= now;
            let next_loop = if is_due { now + self.loop_wait } else { node.next_loop };
            let is_connected = node.role != Role::Stopped && node.has_store;
            let reached_store_at = if is_connected { now } else { node.reached_store_at };
            self.change(pod, |node| {
                (node.next_loop, node.reached_store_at) = (next_loop, reached_store_at);
                // A stream that has not caught up never does.
                let is_behind = node.streams_from.is_some_and(|from| now <= from + TICK);
                if node.cut_off_at.is_some_and(|at| is_behind || at + REPLICATION_TIMEOUT <= now) {
                    node.streams_from = None;
                }
            });
            match node.role {
                Role::Primary if reached_store_at + RETRY_TIMEOUT <= now => self.demote(pod),
                Role::Primary if is_connected => self.lead(pod, is_due, now),
                Role::Standby if is_connected => self.follow(pod, is_due, now),
                Role::Stopped | Role::Standby | Role::Primary => {}
            }
        }
        self.write(now);
    }

    fn lead(&mut self, pod: u8, is_due: bool, now: Time) {
        self.lock = Lock::Held { pod, expires_at: now + TTL };
        if !self.node(pod).can_write {
            return;
        }
        let is_candidate =
            |other: &u8| self.is_streaming(*other, now) && self.node(*other).reached_store_at + TTL > now;
        match self.named {
            Some((standby, from)) if is_candidate(&standby) => {
                // A standby is published once it has every acknowledged write.
                if from <= now && self.node(standby).writes >= Some(self.acknowledged) {
                    self.sync = Some((pod, Some(standby)));
                }
            }
            Some(_) | None if is_due => {
                let candidates: Vec<u8> = (0..PODS).filter(is_candidate).collect();
                self.named = self.random.pick(&candidates).map(|standby| (*standby, now + CONFIRMATION));
                self.sync = Some((pod, None));
            }
            Some(_) | None => {}
        }
    }

    fn follow(&mut self, pod: u8, is_due: bool, now: Time) {
        let node = self.node(pod);
        let may_take_lock = match self.lock {
            Lock::Free { race_at } => race_at <= now,
            Lock::Held { pod: holder, .. } => holder == pod,
        };
        // The former primary resumes if the candidate is gone.
        let defers = self.candidate.is_some_and(|other| other != pod && self.can_lead(other, now));
        if may_take_lock && !defers && self.can_lead(pod, now) {
            self.candidate = None;
            self.lock = Lock::Held { pod, expires_at: now + TTL };
            self.sync = Some((pod, None));
            self.change(pod, |node| (node.role, node.writes) = (Role::Primary, node.writes.or(Some(0))));
        } else if is_due
            && self.primary().is_some()
            && node.streams_from.is_none()
            && node.cut_off_at.is_none()
        {
            let from = now + self.random.within(SECOND, 4 * SECOND);
            self.change(pod, |node| node.streams_from = Some(from));
        }
    }

    /// A client writes once. The asynchronous standbys lack that write.
    fn write(&mut self, now: Time) {
        let Some(primary) = self.primary() else { return };
        let synchronous = self.named.map(|(pod, _)| pod).filter(|pod| self.receives(*pod, now));
        // A primary that lacks acknowledged writes passes that loss on to its standbys.
        let before = self.node(primary).writes.unwrap_or(0);
        let after = before + u64::from(synchronous.is_some());
        self.acknowledged += after - before;
        for pod in 0..PODS {
            if pod == primary || self.receives(pod, now) {
                let writes = if pod == primary || Some(pod) == synchronous { after } else { before };
                self.change(pod, |node| (node.writes, node.has_streamed) = (Some(writes), pod != primary));
            }
        }
    }

    fn demote(&mut self, pod: u8) {
        if self.primary() == Some(pod) {
            self.named = None;
            self.nodes.iter_mut().for_each(|node| node.streams_from = None);
        }
        self.change(pod, |node| {
            (node.role, node.streams_from, node.has_streamed) = (Role::Standby, None, false)
        });
    }

    fn release(&mut self, now: Time) {
        self.lock = Lock::Free { race_at: now + self.random.within(SECOND, 5 * SECOND) };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run_for_a_minute(patroni: &mut Patroni, now: &mut Time) {
        for _ in 0..60 * SECOND / TICK {
            *now += TICK;
            patroni.tick(*now, true);
        }
    }

    #[test]
    fn a_switchover_promotes_its_candidate_whatever_the_pods_numbers() {
        let (mut patroni, mut now) = (Patroni::new(Random::new(1, 0)), 0);
        for pod in 0..3 {
            patroni.start(pod, now);
            patroni.change(pod, |node| (node.has_store, node.can_write) = (true, true));
        }
        run_for_a_minute(&mut patroni, &mut now);
        assert_eq!(patroni.primary(), Some(0));
        for candidate in [2, 1, 2, 0] {
            assert!(patroni.switch_over(candidate, now));
            run_for_a_minute(&mut patroni, &mut now);
            assert_eq!(patroni.primary(), Some(candidate));
        }
    }
}

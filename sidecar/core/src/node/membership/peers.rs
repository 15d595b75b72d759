//! The reports of the other members, and the boots that sent them.
//!
//! raft-rs's leader never lowers the index that it takes a follower to have. That index holds for one boot only: corruption of a
//! log's last frame looks like a torn write, so a member may restart with less than it acknowledged. With the handshake of
//! a newer boot, the leader therefore starts over with that peer (nothing matched, probe from the log's end), and drops late
//! messages of an older boot. Lowering is safe: a commit index never falls, and an uncommitted entry needs the peer's
//! acknowledgement again.
//!
//! This does not repair everything. An entry whose quorum included the lost copy is on one disk fewer than promised, until it is
//! sent again. If only a bare majority had the entry, corruption at one member and the absence of another are two failures, and
//! three members tolerate one. Nothing here protects a *vote* that is lost with the last frame.

use std::collections::BTreeMap;

use outrigger_mutants::mutant;

use crate::level::Level;
use crate::log::ConfState;
use crate::memory_pressure::Pressure;
use crate::status::ReplicaReport;
use crate::types::{Boot, Index, MemberId};
use crate::wire::ReportWire;

/// Largest number of peers outside the membership that are remembered.
const MAX_STRANGERS: usize = 64;

/// The state that a member reports to its leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::node) struct Report {
    /// The newest configuration that is applied there and whose commit is durable there.
    pub(in crate::node) configuration: Index,
    /// The member's disk has no room for the log's reserve.
    pub(in crate::node) disk_full: bool,
    /// The member never campaigns again.
    pub(in crate::node) draining: bool,
    /// The member's WAL or applier is slow or stalled.
    pub(in crate::node) slow: bool,
    /// How close the state is to what the member's memory limit holds.
    pub(in crate::node) memory: Pressure,
    pub(in crate::node) replica: ReplicaReport,
    pub(in crate::node) arbiter: bool,
}

impl From<Report> for ReportWire {
    fn from(report: Report) -> Self {
        Self {
            durable_configuration_index: report.configuration.0,
            disk_full: report.disk_full,
            draining: report.draining,
            slow: report.slow,
            arbiter: report.arbiter,
            memory_percent: report.memory.percent().into(),
            replica_health: report.replica.health.into(),
            replica_version: report.replica.version,
        }
    }
}

impl From<ReportWire> for Report {
    fn from(wire: ReportWire) -> Self {
        Self {
            configuration: Index(wire.durable_configuration_index),
            disk_full: wire.disk_full,
            draining: wire.draining,
            slow: wire.slow,
            arbiter: wire.arbiter,
            memory: Pressure::from_percent(wire.memory_percent.into()),
            replica: ReplicaReport { health: wire.replica_health(), version: wire.replica_version },
        }
    }
}

/// One other member.
#[derive(Clone, Copy, Debug, Default)]
struct Peer {
    boot: Option<Boot>,
    /// The number of the newest forward that this boot sent.
    newest_forward: u64,
    /// The tick at which the peer was last heard.
    heard_at: Option<u64>,
    /// The tick since which this learner's log has been close to the leader's.
    caught_up_since: Option<u64>,
    report: Report,
    /// The tick at which the report arrived.
    reported_at: Option<u64>,
}

/// How a message's boot relates to the known boot of the peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::node) enum BootStanding {
    /// The one that made the last handshake, or the peer is a stranger that was forgotten.
    Current,
    /// The boot is from before a restart, or runs on a copy of the directory: its messages are ignored.
    Older,
    /// The boot seems newer, but has made no handshake: the message is damaged or false.
    ///
    /// To believe it would silence the peer's true process for good.
    Unmet,
}

/// See the module.
#[derive(Debug, Default)]
pub(in crate::node) struct Peers {
    known: BTreeMap<MemberId, Peer>,
    refused_messages: u64,
    /// The commit index that the followers were told last.
    told_commit: Index,
    /// The last report, the leader that got it, and the tick at which it was sent.
    told: (Option<MemberId>, Report),
    told_at: u64,
    /// The tick at which this member's own address was last announced.
    announced_at: u64,
    /// A feature level that all members understand, and the tick since which they do.
    next_level: Option<(Level, u64)>,
}

/// Whether these are a majority of the voters, in both halves of a joint configuration.
pub(in crate::node) fn is_quorum(conf_state: &ConfState, are_in: impl Fn(MemberId) -> bool) -> bool {
    let is_majority = |voters: &[MemberId]| {
        voters.is_empty() || voters.iter().filter(|id| are_in(**id)).count() > voters.len() / 2
    };
    is_majority(&conf_state.voters) && is_majority(&conf_state.voters_outgoing)
}

impl Peers {
    /// Records the boot that made a handshake, unless a newer one is known; true if the peer has restarted since it was last met.
    pub(in crate::node) fn meets(&mut self, id: MemberId, boot: Boot) -> bool {
        let peer = self.known.entry(id).or_default();
        if peer.boot.is_some_and(|known| known.count >= boot.count) {
            return false;
        }
        let has_restarted = peer.boot.is_some();
        if has_restarted {
            peer.caught_up_since = None;
            (peer.report.configuration, peer.report.draining) = (Index(0), false);
            (peer.report.replica, peer.report.arbiter) = (ReplicaReport::default(), false);
            // It may run an older build now, and has not said so yet.
            self.next_level = None;
        }
        (peer.boot, peer.newest_forward) = (Some(boot), 0);
        has_restarted
    }

    /// Compares the boot of a message with the one that made the peer's last handshake.
    pub(in crate::node) fn standing(&self, id: MemberId, boot: Boot) -> BootStanding {
        match self.newest_boot(id) {
            None => BootStanding::Current,
            Some(known) if known == boot => BootStanding::Current,
            Some(known) if known.count >= boot.count => BootStanding::Older,
            Some(_) => BootStanding::Unmet,
        }
    }

    /// Forgets peers that are no members while there are too many, but never the sender of the present message.
    pub(in crate::node) fn forget_strangers(
        &mut self,
        speaker: MemberId,
        members: usize,
        conf_state: &ConfState,
    ) {
        while self.known.len() > members + MAX_STRANGERS {
            let stranger =
                self.known.keys().find(|id| **id != speaker && !conf_state.contains(**id)).copied();
            match stranger {
                Some(id) => self.known.remove(&id),
                None => break,
            };
        }
    }

    /// The newest known boot of the peer.
    pub(in crate::node) fn newest_boot(&self, id: MemberId) -> Option<Boot> {
        self.known.get(&id).and_then(|peer| peer.boot)
    }

    /// The nonce of the peer's boot, for messages to it; 0 if it is not known.
    pub(in crate::node) fn nonce(&self, id: MemberId) -> u64 {
        self.newest_boot(id).map_or(0, |boot| boot.nonce)
    }

    /// Whether this forward is newer than all before it.
    ///
    /// A repeat must be neither proposed nor refused, because both would also answer the first one.
    pub(in crate::node) fn is_new_forward(&mut self, id: MemberId, number: u64) -> bool {
        // The deduplication windows are a second guard: a planted bug in them shows only if this guard is off, too.
        if mutant!(AppliedTwice) || mutant!(WindowsNotInSnapshot) {
            return true;
        }
        let Some(peer) = self.known.get_mut(&id) else { return true };
        let is_new = number > peer.newest_forward;
        peer.newest_forward = peer.newest_forward.max(number);
        is_new
    }

    pub(in crate::node) fn refused_message(&mut self) {
        self.refused_messages += 1;
    }

    /// Messages that were dropped unread since the start.
    pub(in crate::node) fn refused_messages(&self) -> u64 {
        self.refused_messages
    }

    pub(in crate::node) fn heard(&mut self, id: MemberId, now: u64) {
        self.known.entry(id).or_default().heard_at = Some(now);
    }

    /// A learner was let in: it has one election timeout to be heard, before it counts as gone.
    pub(in crate::node) fn expected(&mut self, id: MemberId, now: u64) {
        self.known.entry(id).or_default().heard_at.get_or_insert(now);
    }

    /// Ticks since each peer was last heard, without the peers that never were.
    pub(in crate::node) fn silent_ticks(&self, now: u64) -> impl Iterator<Item = (MemberId, u64)> {
        self.known.iter().filter_map(move |(id, peer)| Some((*id, now - peer.heard_at?)))
    }

    pub(in crate::node) fn reported(&mut self, id: MemberId, report: Report, now: u64) {
        let peer = self.known.entry(id).or_default();
        (peer.report, peer.reported_at) = (report, Some(now));
    }

    pub(in crate::node) fn has_reported_since(&self, id: MemberId, tick: u64) -> bool {
        self.known.get(&id).is_some_and(|peer| peer.reported_at >= Some(tick))
    }

    /// The member's last report; before the first one, the default.
    pub(in crate::node) fn report(&self, id: MemberId) -> Report {
        self.known.get(&id).map(|peer| peer.report).unwrap_or_default()
    }

    /// The peers that reported memory pressure and were heard since the tick.
    pub(in crate::node) fn memory_pressures(&self, since: u64) -> impl Iterator<Item = (MemberId, Pressure)> {
        self.known
            .iter()
            .filter(move |(_, peer)| peer.report.memory > Pressure::NONE && peer.heard_at >= Some(since))
            .map(|(id, peer)| (*id, peer.report.memory))
    }

    /// Takes note of whether a learner's log is close to the leader's end.
    pub(in crate::node) fn learner_is_close(&mut self, id: MemberId, is_close: bool, now: u64) {
        let peer = self.known.entry(id).or_default();
        peer.caught_up_since = is_close.then(|| peer.caught_up_since.unwrap_or(now));
    }

    /// The learners that have been close to the leader's log for so many ticks.
    pub(in crate::node) fn caught_up(&self, now: u64, ticks: u64) -> Vec<MemberId> {
        let is_caught_up = |peer: &Peer| peer.caught_up_since.is_some_and(|since| now - since >= ticks);
        self.known.iter().filter(|(_, peer)| is_caught_up(peer)).map(|(id, _)| *id).collect()
    }

    /// The level to raise the cluster's to: the one that all members understand, once they have for so many ticks.
    pub(in crate::node) fn agreed_level(
        &mut self,
        next: Option<Level>,
        now: u64,
        ticks: u64,
    ) -> Option<Level> {
        let known = self.next_level.filter(|(level, _)| Some(*level) == next);
        self.next_level = next.map(|level| known.unwrap_or((level, now)));
        self.next_level.filter(|(_, since)| now - since >= ticks).map(|(level, _)| level)
    }

    /// Ticks until [`Peers::agreed_level`] gives a level, if all members understand a higher one.
    pub(in crate::node) fn next_level_in(&self, now: u64, ticks: u64) -> Option<u64> {
        self.next_level.map(|(_, since)| (since + ticks).saturating_sub(now))
    }

    /// Forgets the reports that were sent to earlier leaders, because this member leads from now on.
    pub(in crate::node) fn lead(&mut self) {
        for peer in self.known.values_mut() {
            let Peer { boot, newest_forward, .. } = *peer;
            let report = Report { arbiter: peer.report.arbiter, ..Report::default() };
            *peer = Peer { boot, newest_forward, report, ..Peer::default() };
        }
        self.next_level = None;
    }

    /// Records the commit index that the followers know or will know with the next message; true if it is news to them.
    pub(in crate::node) fn tell_commit(&mut self, committed: Index) -> bool {
        std::mem::replace(&mut self.told_commit, committed) < committed
    }

    /// Where this member's report has to go now; `None` if nowhere.
    pub(in crate::node) fn report_due(
        &mut self,
        leader: Option<MemberId>,
        report: Report,
        now: u64,
        election_ticks: u64,
    ) -> Option<Audience> {
        let is_stale = now >= self.told_at + election_ticks;
        if self.told == (leader, report) && !is_stale {
            return None;
        }
        (self.told, self.told_at) = ((leader, report), now);
        match leader {
            // Followers rank the candidates, and take turns in saving, without the leader.
            _ if report.arbiter => Some(Audience::Everyone),
            Some(leader) => Some(Audience::Leader(leader)),
            None => is_stale.then_some(Audience::Everyone),
        }
    }

    /// Whether it is time to announce this member's own address again.
    pub(in crate::node) fn announcement_due(&mut self, now: u64, election_ticks: u64) -> bool {
        let is_due = now >= self.announced_at + election_ticks;
        if is_due {
            self.announced_at = now;
        }
        is_due
    }
}

/// The receivers of a report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::node) enum Audience {
    Leader(MemberId),
    /// Without a leader, the report goes to every member: a removed member gets an answer that it was removed, and silence would
    /// not tell it.
    Everyone,
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: MemberId = MemberId(2);

    fn boot(count: u64, nonce: u64) -> Boot {
        Boot { count, nonce }
    }

    #[test]
    fn only_a_handshake_with_a_higher_count_replaces_a_boot() {
        let mut peers = Peers::default();
        assert!(!peers.meets(PEER, boot(3, 30)), "the first one is no restart");
        for (boot, standing) in [
            (boot(3, 30), BootStanding::Current),
            (boot(3, 31), BootStanding::Older),
            (boot(5, 50), BootStanding::Unmet),
            (boot(3, 30), BootStanding::Current),
        ] {
            assert_eq!(peers.standing(PEER, boot), standing, "{boot:?}");
        }
        assert!(peers.meets(PEER, boot(5, 50)));
        for older in [boot(3, 30), boot(4, 40), boot(5, 51)] {
            assert!(!peers.meets(PEER, older));
            assert_eq!(peers.standing(PEER, older), BootStanding::Older, "{older:?}");
        }
        assert_eq!(peers.standing(PEER, boot(5, 50)), BootStanding::Current);
        assert_eq!(peers.nonce(PEER), 50);
    }

    #[test]
    fn a_forward_counts_once_within_a_boot() {
        let mut peers = Peers::default();
        peers.meets(PEER, boot(1, 1));
        let fresh: Vec<bool> = [1, 1, 3, 2, 3, 4].map(|number| peers.is_new_forward(PEER, number)).into();
        assert_eq!(fresh, [true, false, true, false, false, true]);
        peers.meets(PEER, boot(2, 2));
        assert!(peers.is_new_forward(PEER, 1));
    }

    #[test]
    fn a_restart_takes_back_what_was_reported_of_the_configuration() {
        let mut peers = Peers::default();
        peers.meets(PEER, boot(1, 1));
        peers.reported(
            PEER,
            Report { configuration: Index(7), disk_full: true, draining: true, ..Report::default() },
            3,
        );
        peers.learner_is_close(PEER, true, 3);
        peers.meets(PEER, boot(2, 2));
        assert_eq!(peers.report(PEER), Report { disk_full: true, ..Report::default() });
        assert_eq!(peers.caught_up(100, 1), []);
    }

    #[test]
    fn a_level_is_agreed_on_after_a_while_in_which_nobody_restarted() {
        let mut peers = Peers::default();
        let next = Some(Level(2));
        peers.meets(PEER, boot(1, 1));
        assert_eq!(peers.agreed_level(next, 5, 10), None);
        assert_eq!(peers.agreed_level(next, 14, 10), None);
        assert_eq!(peers.next_level_in(14, 10), Some(1));
        assert_eq!(peers.agreed_level(next, 15, 10), next);
        peers.meets(PEER, boot(2, 2));
        assert_eq!(peers.agreed_level(next, 16, 10), None);
        assert_eq!(peers.agreed_level(None, 25, 10), None, "a member is silent");
        assert_eq!(peers.next_level_in(25, 10), None);
        assert_eq!(peers.agreed_level(next, 30, 10), None);
        assert_eq!(peers.agreed_level(next, 40, 10), next);
    }

    #[test]
    fn members_are_never_forgotten_and_strangers_are() {
        let mut peers = Peers::default();
        let conf_state = ConfState { voters: vec![PEER], ..ConfState::default() };
        for id in (2..300).map(MemberId) {
            peers.meets(id, boot(1, id.0));
            peers.forget_strangers(id, 1, &conf_state);
            assert_eq!(peers.nonce(id), id.0, "who speaks is known");
        }
        assert_eq!(peers.known.len(), 1 + MAX_STRANGERS);
        assert_eq!(peers.nonce(PEER), 2);
    }

    #[test]
    fn a_learner_is_caught_up_after_it_was_close_without_a_break() {
        let mut peers = Peers::default();
        for (now, is_close) in [(1, true), (2, false), (3, true), (4, true)] {
            peers.learner_is_close(PEER, is_close, now);
        }
        assert_eq!((peers.caught_up(12, 10), peers.caught_up(13, 10)), (vec![], vec![PEER]));
        peers.lead();
        assert_eq!(peers.caught_up(13, 10), []);
    }

    #[test]
    fn a_newcomer_counts_as_heard_once() {
        let mut peers = Peers::default();
        peers.expected(PEER, 5);
        peers.expected(PEER, 9);
        assert_eq!(peers.silent_ticks(15).collect::<Vec<_>>(), [(PEER, 10)]);
    }

    #[test]
    fn a_quorum_is_a_majority_of_both_halves() {
        let ids = |list: &[u64]| list.iter().copied().map(MemberId).collect::<Vec<_>>();
        for (voters, outgoing, expected) in [
            (ids(&[1, 2, 4]), vec![], true),
            (ids(&[1, 2, 3]), vec![], false),
            (ids(&[1, 4]), vec![], true),
            (ids(&[1, 2]), vec![], false),
            (ids(&[1, 4, 5]), ids(&[1, 2, 3]), false),
        ] {
            let conf_state = ConfState { voters, voters_outgoing: outgoing, ..ConfState::default() };
            assert_eq!(is_quorum(&conf_state, |id| ![2, 3].contains(&id.0)), expected, "{conf_state:?}");
        }
    }

    #[test]
    fn a_report_goes_out_when_it_is_news_and_now_and_then() {
        let mut peers = Peers::default();
        let report = Report { configuration: Index(3), ..Report::default() };
        let to_leader = Some(Audience::Leader(PEER));
        assert_eq!(peers.report_due(Some(PEER), report, 1, 10), to_leader);
        assert_eq!(peers.report_due(Some(PEER), report, 10, 10), None);
        assert_eq!(peers.report_due(Some(PEER), report, 11, 10), to_leader, "messages get lost");
        let drains = Report { draining: true, ..report };
        assert_eq!(peers.report_due(Some(PEER), drains, 12, 10), to_leader);
        assert_eq!(peers.report_due(None, drains, 13, 10), None, "the next leader may be there in a moment");
        assert_eq!(peers.report_due(None, drains, 23, 10), Some(Audience::Everyone));
    }
}

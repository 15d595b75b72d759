//! What this member is short of, when it takes a snapshot, and how much of the log it keeps.

use std::collections::BTreeMap;

use crate::event::Damage;
use crate::log::ConfState;
use crate::log_view::WRITE_UNIT_BYTES;
use crate::snapshot::SnapshotHeader;
use crate::status::Shortage;
use crate::types::{Index, MemberId};

/// More than the log writes for an entry beside its data.
const ENTRY_OVERHEAD_BYTES: u64 = 64;

/// The part of the log that is kept for the receiver of a snapshot, which needs the entries after it next.
#[derive(Clone, Copy, Debug)]
struct Pin {
    /// The index of the stream's snapshot.
    index: Index,
    /// The size of the log from there to the newest snapshot, in bytes.
    bytes: u64,
}

/// See the module.
#[derive(Debug, Default)]
pub(in crate::node) struct Space {
    shortage: Shortage,
    /// A snapshot is due whatever the size of the log, because only the log release after it frees space.
    is_snapshot_due: bool,
    is_snapshot_running: bool,
    /// Whether a transfer found that the newest snapshot's file is gone.
    is_snapshot_missing: bool,
    damage: Option<Damage>,
    /// Whether the last snapshot that started may have the index of the one before.
    may_rewrite: bool,
    /// The size of the newest snapshot's file, in bytes.
    snapshot_size: u64,
    /// The header of the newest snapshot file that a leader sent.
    received: Option<SnapshotHeader>,
    streams: BTreeMap<MemberId, Pin>,
    /// The receivers that have their snapshot, and are fetching what was written during its transfer.
    catching_up: BTreeMap<MemberId, Pin>,
    /// The most disk space that the entries of this boot have taken.
    taken_bytes: u64,
    /// The part of it that the shortage is known to include.
    written_bytes: u64,
    /// On the leader, `taken_bytes` when each member was last heard.
    taken_when_heard: BTreeMap<MemberId, u64>,
}

impl Space {
    pub(in crate::node) fn shortage(&self) -> Shortage {
        self.shortage
    }

    /// Records the shortage; true if the disk has just become full.
    pub(in crate::node) fn short_of(&mut self, shortage: Shortage) -> bool {
        let is_full_now = shortage.disk && !self.shortage.disk;
        self.shortage = shortage;
        is_full_now
    }

    /// Whether the log has room for entries with data of these lengths; if so, they count as taken.
    pub(in crate::node) fn log_takes(&mut self, lengths: impl Iterator<Item = usize>) -> bool {
        let bytes: u64 = lengths.map(|length| length as u64 + ENTRY_OVERHEAD_BYTES).sum();
        let taken_bytes = self.taken_bytes + bytes.next_multiple_of(WRITE_UNIT_BYTES);
        let fits =
            !self.shortage.log || taken_bytes - self.written_bytes <= self.shortage.log_allowance_bytes;
        if fits {
            self.taken_bytes = taken_bytes;
        }
        fits
    }

    /// All entries are persisted. The disk is measured after each write, so the allowance begins anew.
    pub(in crate::node) fn log_written(&mut self) {
        self.written_bytes = self.taken_bytes;
    }

    pub(in crate::node) fn heard(&mut self, members: impl Iterator<Item = MemberId>, conf_state: &ConfState) {
        self.taken_when_heard.extend(members.map(|id| (id, self.taken_bytes)));
        self.taken_when_heard.retain(|id, _| conf_state.contains(*id));
    }

    /// How much the log has grown since the leader last heard the member.
    pub(in crate::node) fn missed_bytes(&self, id: MemberId) -> u64 {
        self.taken_bytes - self.taken_when_heard.get(&id).copied().unwrap_or_default()
    }

    /// Asks for a snapshot soon, however small the log is.
    pub(in crate::node) fn snapshot_due(&mut self) {
        self.is_snapshot_due = true;
    }

    pub(in crate::node) fn snapshot_missing(&mut self) {
        self.is_snapshot_missing = true;
    }

    pub(in crate::node) fn is_snapshot_missing(&self) -> bool {
        self.is_snapshot_missing
    }

    pub(in crate::node) fn set_damage(&mut self, damage: Option<Damage>) {
        self.damage = damage;
    }

    pub(in crate::node) fn damaged_through(&self) -> Index {
        self.damage.unwrap_or_default().wal_through
    }

    pub(in crate::node) fn may_rewrite(&self) -> bool {
        self.may_rewrite
    }

    /// Whether to take a snapshot now; if so, it counts as running.
    ///
    /// `is_wanted`: a follower needs one. `log_bytes`: the size of the entries since the last one. `every_bytes`: see
    /// [`crate::node::NodeConfig::snapshot_every_bytes`].
    pub(in crate::node) fn starts_snapshot(
        &mut self,
        is_wanted: bool,
        log_bytes: u64,
        every_bytes: u64,
    ) -> bool {
        let is_log_long = log_bytes > every_bytes.max(self.snapshot_size);
        // A full disk may need several snapshots to empty its sparse value files, and refuses the writes that would come in between.
        let may_rewrite = self.damage.is_some() || self.shortage.disk;
        let is_due = self.is_snapshot_due && (log_bytes > 0 || may_rewrite);
        if self.is_snapshot_running || !(is_wanted || is_log_long || is_due) {
            return false;
        }
        (self.is_snapshot_running, self.is_snapshot_due) = (true, false);
        (self.may_rewrite, self.is_snapshot_missing) = (may_rewrite, false);
        true
    }

    /// Records that the running snapshot is durable, in a file of this size.
    pub(in crate::node) fn snapshot_taken(&mut self, size_bytes: u64) {
        (self.is_snapshot_running, self.snapshot_size) = (false, size_bytes);
    }

    /// Adds the log between the last snapshot and the new one to what each active snapshot stream keeps.
    pub(in crate::node) fn log_grew(&mut self, log_bytes: u64) {
        self.streams.values_mut().chain(self.catching_up.values_mut()).for_each(|pin| pin.bytes += log_bytes);
    }

    /// A leader's snapshot replaces the state, so the snapshot that was being taken does not count any more.
    pub(in crate::node) fn installed(&mut self) {
        self.is_snapshot_running = false;
    }

    /// Records that a leader's snapshot file is durable here; the message that announces it follows.
    pub(in crate::node) fn file_received(&mut self, header: SnapshotHeader) {
        self.received = Some(header);
    }

    pub(in crate::node) fn received(&self) -> Option<&SnapshotHeader> {
        self.received.as_ref()
    }

    pub(in crate::node) fn stream_begins(&mut self, to: MemberId, snapshot: Index) {
        self.catching_up.remove(&to);
        self.streams.insert(to, Pin { index: snapshot, bytes: 0 });
    }

    /// The members that a snapshot is being sent to.
    pub(in crate::node) fn snapshot_receivers(&self) -> impl Iterator<Item = MemberId> {
        self.streams.keys().copied()
    }

    /// Ends a stream, and gives the index of its snapshot.
    pub(in crate::node) fn stream_ends(&mut self, to: MemberId, is_delivered: bool) -> Option<Index> {
        let pin = self.streams.remove(&to)?;
        // Without a later snapshot, the log after the receiver's is there anyway.
        self.catching_up.extend((is_delivered && pin.bytes > 0).then_some((to, pin)));
        Some(pin.index)
    }

    /// Keeps no more for the receivers that have reached the newest snapshot, or that this member does not lead.
    pub(in crate::node) fn follow_receivers(
        &mut self,
        snapshot: Index,
        matched: impl Fn(MemberId) -> Option<Index>,
    ) {
        self.catching_up.retain(|member, pin| {
            pin.index = matched(*member).map_or(snapshot, |index| index.max(pin.index));
            pin.index < snapshot
        });
    }

    /// How much of the log below the newest snapshot is kept: the entries above the index, and the newest ones up to so many
    /// bytes.
    ///
    /// On a full disk, nothing is kept for late followers: they get another snapshot.
    pub(in crate::node) fn kept_log(
        &self,
        snapshot: Index,
        trailing_bytes: usize,
        max_pinned_bytes: u64,
    ) -> (Index, usize) {
        if self.shortage.disk {
            return (snapshot, 0);
        }
        let pins = self
            .streams
            .values()
            .chain(self.catching_up.values())
            .filter(|pin| pin.bytes <= max_pinned_bytes);
        (pins.map(|pin| pin.index).min().unwrap_or(snapshot).min(snapshot), trailing_bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::memory_pressure::Pressure;

    const MAX_PINNED_BYTES: u64 = 1000;
    const FULL: Shortage =
        Shortage { disk: true, quota: false, log: false, log_allowance_bytes: 0, memory: Pressure::NONE };

    #[test]
    fn a_snapshot_is_taken_when_it_is_wanted_due_or_the_log_outgrows_the_last_one() {
        for (is_wanted, is_due, log_bytes, starts) in [
            (false, false, 100, false),
            (false, false, 101, true),
            (true, false, 0, true),
            (false, true, 0, false),
            (false, true, 1, true),
        ] {
            let mut space = Space::default();
            space.snapshot_taken(100);
            if is_due {
                space.snapshot_due();
            }
            assert_eq!(
                space.starts_snapshot(is_wanted, log_bytes, 50),
                starts,
                "{is_wanted} {is_due} {log_bytes}"
            );
        }
    }

    #[test]
    fn on_a_full_disk_a_due_snapshot_needs_no_new_entry() {
        let mut space = Space::default();
        space.short_of(FULL);
        space.snapshot_due();
        assert!(space.starts_snapshot(false, 0, 50));
        assert!(space.may_rewrite());
        space.snapshot_taken(1);
        assert!(!space.starts_snapshot(false, 0, 50), "one snapshot for each request");
    }

    #[test]
    fn one_snapshot_runs_at_a_time() {
        let mut space = Space::default();
        assert!(space.starts_snapshot(true, 9, 5));
        assert!(!space.starts_snapshot(true, 9, 5));
        space.snapshot_taken(1);
        assert!(space.starts_snapshot(true, 9, 5));
        space.installed();
        assert!(space.starts_snapshot(true, 9, 5));
    }

    #[test]
    fn a_stream_keeps_the_log_behind_its_snapshot_up_to_a_bound() {
        let mut space = Space::default();
        space.stream_begins(MemberId(2), Index(5));
        space.stream_begins(MemberId(3), Index(8));
        assert_eq!(space.kept_log(Index(20), 7, MAX_PINNED_BYTES), (Index(5), 7));
        assert_eq!(space.stream_ends(MemberId(2), false), Some(Index(5)));
        assert_eq!(space.kept_log(Index(20), 7, MAX_PINNED_BYTES), (Index(8), 7));
        space.log_grew(MAX_PINNED_BYTES);
        assert_eq!(space.kept_log(Index(20), 7, MAX_PINNED_BYTES), (Index(8), 7));
        space.log_grew(1);
        assert_eq!(space.kept_log(Index(20), 7, MAX_PINNED_BYTES), (Index(20), 7));
    }

    #[test]
    fn the_log_is_kept_until_the_receiver_has_reached_the_newest_snapshot() {
        let mut space = Space::default();
        space.stream_begins(MemberId(2), Index(5));
        space.log_grew(1);
        space.stream_ends(MemberId(2), true);
        let kept = [(20, 0), (20, 12), (20, 20), (30, 20)].map(|(snapshot, matched)| {
            space.follow_receivers(Index(snapshot), |_| Some(Index(matched)));
            space.kept_log(Index(snapshot), 7, MAX_PINNED_BYTES).0
        });
        assert_eq!(kept, [5, 12, 20, 30].map(Index));
    }

    #[test]
    fn on_a_full_disk_nothing_is_kept_below_the_snapshot() {
        let mut space = Space::default();
        space.stream_begins(MemberId(2), Index(5));
        assert!(space.short_of(FULL));
        assert!(!space.short_of(FULL), "it was full before");
        assert_eq!(space.kept_log(Index(20), 7, MAX_PINNED_BYTES), (Index(20), 0));
    }
}

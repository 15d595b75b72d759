//! Brings back a follower that a full disk has stopped, once the state fits on it again.
//!
//! Such a follower cannot take the entries that would free its space, so only a snapshot from after them helps. The size of the log
//! does not cause one: deletes are small, and the leader may be idle.

use std::collections::BTreeMap;

use crate::node::Node;
use crate::types::{Index, MemberId};

/// How long a follower has to free space with its own snapshot, in election timeouts.
const PATIENCE_TIMEOUTS: u64 = 30;
/// The first and the longest pause between two snapshots for one follower, in election timeouts. The state may never fit.
const PAUSE_TIMEOUTS: [u64; 2] = [4, 256];

/// The leader's followers that lack committed entries and have no room.
#[derive(Debug, Default)]
pub(in crate::node) struct FullFollowers(BTreeMap<MemberId, Wait>);

/// It ends when the follower's log grows.
#[derive(Debug)]
struct Wait {
    matched: Index,
    /// The tick from which the next snapshot may be taken.
    due_at: u64,
    pause_timeouts: u64,
    /// The log is no longer kept for this follower.
    needs_snapshot: bool,
    /// A snapshot has not fitted since the last one was taken for this follower.
    has_refused: bool,
}

impl FullFollowers {
    fn wait(&mut self, id: MemberId, matched: Index, due_at: u64) -> &mut Wait {
        let [pause_timeouts, _] = PAUSE_TIMEOUTS;
        let new = Wait { matched, due_at, pause_timeouts, needs_snapshot: false, has_refused: false };
        self.0.entry(id).or_insert(new)
    }
}

impl Node {
    /// The follower's disk had no room for the snapshot that it was sent.
    pub(in crate::node) fn snapshot_did_not_fit(&mut self, id: MemberId) {
        if let Some(matched) = self.lacking_after(id) {
            self.full_followers.wait(id, matched, self.elections.now()).has_refused = true;
        }
    }

    pub(in crate::node) fn tick_full_followers(&mut self) {
        let (now, timeout) = (self.elections.now(), u64::from(self.config.election_ticks));
        let mut followers = std::mem::take(&mut self.full_followers);
        followers.0.retain(|id, wait| self.lacking_after(*id) == Some(wait.matched));
        for id in self.raw.raft.prs().iter().map(|(id, _)| MemberId(*id)) {
            if self.peers.report(id).disk_full
                && let Some(matched) = self.lacking_after(id)
            {
                followers.wait(id, matched, now + PATIENCE_TIMEOUTS * timeout);
            }
        }
        let has_news = self.raw.store().snapshot_header().is_none_or(|it| it.index < self.applying.applied());
        let mut releases_log = false;
        for (id, wait) in followers.0.iter_mut().filter(|(_, wait)| wait.due_at <= now) {
            let is_receiving = self.space.snapshot_receivers().any(|receiver| receiver == *id);
            if !wait.has_refused && (is_receiving || !self.peers.report(*id).disk_full) {
                continue;
            }
            // Otherwise the new snapshot releases it, so that the follower is not sent the older one first.
            releases_log |= !wait.needs_snapshot && !has_news;
            wait.needs_snapshot = true;
            if has_news {
                let [_, longest] = PAUSE_TIMEOUTS;
                (wait.due_at, wait.has_refused) = (now + wait.pause_timeouts * timeout, false);
                wait.pause_timeouts = longest.min(2 * wait.pause_timeouts);
                self.space.snapshot_due();
            }
        }
        self.full_followers = followers;
        if releases_log {
            self.release_log();
        }
    }

    /// The log up to this index is released, so that raft-rs sends the full followers this snapshot instead of their next entry.
    pub(in crate::node) fn released_for_full_followers(&self, snapshot: Index) -> Index {
        let overdue = self.full_followers.0.iter().filter(|(_, wait)| wait.needs_snapshot);
        let next = overdue.filter_map(|(id, _)| self.raw.raft.prs().get(id.0)).map(|it| Index(it.next_idx));
        next.filter(|next| *next <= snapshot).max().unwrap_or_default()
    }

    /// On the leader, the last entry of a live follower that lacks committed ones.
    fn lacking_after(&self, id: MemberId) -> Option<Index> {
        let progress =
            self.raw.raft.prs().get(id.0).filter(|_| self.is_leader() && id != self.config.own.id)?;
        let matched = Index(progress.matched);
        (matched < self.commit() && self.liveness().is_alive(id)).then_some(matched)
    }
}

//! Episodes of memory pressure. Simulated keyspaces are tiny, so ballast counts toward a member's keyspace: it grows, stays and is freed.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use outrigger_core::error::Refusal;
use outrigger_core::memory_pressure::{Limit, Pressure, Usage};
use outrigger_core::mvcc::Command;
use outrigger_core::types::MemberId;

use super::event::At;
use super::process::Running;
use super::{Time, World};
use crate::random::Random;

const PURPOSE: u64 = 0x3e30;
const LIMIT: Limit = Limit { bytes: 256 << 20, idle_bytes: 32 << 20, promised_bytes: 64 << 20 };
/// Growth is refused from about 140 MiB on.
const PEAK_BALLAST_BYTES: u64 = 160 << 20;
/// Client buffers make the measurement vary by this much.
const NOISE_BYTES: u64 = 12 << 20;

/// What a client's write must come to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Due {
    /// It grows the keyspace, and its member has no memory.
    Refused,
    /// It frees memory, or is needed for that.
    NotRefusedForMemory,
}

#[derive(Debug, Default)]
pub(super) struct Memory {
    /// The last episode of each pod.
    pub(super) episodes: BTreeMap<u8, Range<Time>>,
    /// The members whose pressure was ever full.
    were_full: BTreeSet<MemberId>,
    /// By process and caller.
    due: BTreeMap<(At, (usize, u64)), Due>,
}

impl World {
    /// Updates the member's pressure, as its meter does.
    pub(super) fn measure_memory(&mut self, pod: u8, running: &mut Running) {
        let Some(episode) = self.nemesis.memory.episodes.get(&pod).filter(|it| it.contains(&self.now)) else {
            running.shortage.memory = Pressure::NONE;
            return;
        };
        let from_edge = (self.now - episode.start).min(episode.end - self.now);
        let ramp = ((episode.end - episode.start) / 4).max(1);
        let keyspace_bytes = running.view.memory_bytes() + PEAK_BALLAST_BYTES * from_edge.min(ramp) / ramp;
        let noise = Random::new(self.schedule.seed, PURPOSE ^ self.now << 16).within(0, NOISE_BYTES);
        let usage = Usage {
            measured_bytes: LIMIT.idle_bytes + keyspace_bytes / 5 * 6 + noise,
            keyspace_bytes,
            keys: running.view.len() as u64,
            ..Usage::default()
        };
        running.shortage.memory = LIMIT.pressure(usage, running.shortage.memory);
        if running.shortage.memory.is_full() {
            self.nemesis.memory.were_full.insert(running.own.id);
            self.feel("low memory", pod);
        }
    }

    /// Notes a write that the node takes now, with the pressure that it was last told.
    pub(super) fn see_write(&mut self, at: At, running: &Running, caller: (usize, u64), command: &[u8]) {
        if self.nemesis.memory.were_full.is_empty() || caller.0 >= self.schedule.clients.into() {
            return;
        }
        if Command::from_bytes(command).is_some_and(|command| !command.grows()) {
            self.nemesis.memory.due.insert((at, caller), Due::NotRefusedForMemory);
        } else if running.shortage.memory.is_full() {
            self.nemesis.memory.due.insert((at, caller), Due::Refused);
        }
    }

    /// Checks a write's outcome. The linearizability check shows that a refused one had no effect.
    pub(super) fn see_write_answered(&mut self, at: At, caller: (usize, u64), refusal: Option<&Refusal>) {
        let due = self.nemesis.memory.due.remove(&(at, caller));
        let what = || format!("orders-{}: {refusal:?} for call {caller:?}", at.pod);
        if let Some(Refusal::NoMemory(member)) = refusal {
            self.coverage.note("write refused for lack of memory");
            if due == Some(Due::NotRefusedForMemory) || !self.nemesis.memory.were_full.contains(member) {
                self.broken("only growth is refused for memory, and for a member that lacks it", what());
            }
        } else if due == Some(Due::Refused) && refusal.is_none() {
            self.broken("a member without memory accepts no growth", what());
        }
    }
}

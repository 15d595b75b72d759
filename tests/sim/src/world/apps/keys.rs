//! Idempotency keys: clients that repeat single commands and bulk calls at any member, and a model of what replicas may be given.

use std::collections::BTreeMap;

use bytes::Bytes;
use outrigger_core::app_log::{AppLog, Applied, KeyRecords, KeyResult, KeyUse};
use outrigger_core::mvcc::KvOp;

use crate::random::Random;
use crate::world::World;

const PURPOSE: u64 = 0x6e75;
/// How many of the newest keys are repeated.
const RECENT_KEYS: u64 = 4;
/// The most that the key of a bulk call adds to a command.
pub(super) const MAX_ADDED_BYTES: u64 = 10;

#[derive(Debug)]
pub(super) struct Keys {
    random: Random,
    newest: u64,
    /// By call.
    proposed: BTreeMap<u64, KeyUse>,
    /// By name, the last position that replicas were given, and its command's number. A skipped single command is not here.
    given: BTreeMap<Bytes, Given>,
}

#[derive(Clone, Copy, Debug)]
struct Given {
    position: u64,
    number: u64,
}

impl Keys {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            random: Random::new(seed, PURPOSE),
            newest: RECENT_KEYS,
            proposed: BTreeMap::new(),
            given: BTreeMap::new(),
        }
    }

    /// Now and then gives a call a key: a new or a recent one, and for a bulk call mostly the position that this member expects.
    pub(super) fn draw(&mut self, call: u64, log: &AppLog) -> Option<Box<KeyUse>> {
        if !self.random.chance(300) {
            return None;
        }
        self.newest += u64::from(self.random.chance(400));
        let key = self.newest - self.random.within(0, RECENT_KEYS);
        let name = name(key);
        let next = log.keys().get(&name).map_or(1, |known| known.count + 1);
        let position = if key.is_multiple_of(3) { next + u64::from(self.random.chance(200)) } else { 0 };
        // With 0, the call is so old that its key may have expired.
        let fresh_below = if self.random.chance(50) { 0 } else { u64::MAX };
        let used = KeyUse { name, digest: key, position, fresh_below };
        self.proposed.insert(call, used.clone());
        Some(Box::new(used))
    }

    /// The bytes of a command: its call's number and, as in a `SessionCommand`, the key of its bulk call.
    pub(super) fn command(call: u64, key: Option<&KeyUse>) -> Bytes {
        let bulk_key = key
            .filter(|key| key.position > 0)
            .map(|key| [&[7 << 3 | 2, key.name.len() as u8], &key.name[..]].concat());
        match bulk_key {
            Some(field) => [&field[..], &[1 << 3 | 1], &call.to_le_bytes()].concat().into(),
            None => call.to_le_bytes().to_vec().into(),
        }
    }

    /// What a save stores before it ends.
    pub(super) fn results(saved: u64) -> KvOp {
        let results = vec![KeyResult { first: saved, position: 0, data: name(saved) }];
        KvOp::RememberKeys(KeyRecords { results, is_complete: true, ..KeyRecords::default() })
    }
}

fn name(key: u64) -> Bytes {
    key.to_string().into()
}

impl World {
    /// Checks a command when the first replica is given it.
    pub(super) fn check_key(&mut self, call: u64, applied: &Applied) {
        let keys = &mut self.apps.keys;
        let Some(KeyUse { name, position, fresh_below, .. }) = keys.proposed.get(&call).cloned() else {
            return;
        };
        let before = keys.given.get(&name).copied();
        if applied.skipped && position == 0 {
            return self.coverage.note("command with a key skipped");
        }
        keys.given.insert(name.clone(), Given { position, number: applied.at.number });
        let is_allowed = match before {
            None => position <= 1 && fresh_below > 0,
            Some(before) => before.position > 0 && position == before.position + 1,
        };
        if !is_allowed {
            let what = format!(
                "command {} has position {position} of {name:?}, after {before:?}",
                applied.at.number
            );
            self.broken("a key's commands are applied once, and in order", what);
        }
    }

    /// A member has the recent keys of the commands in its log, and no others.
    pub(super) fn check_key_table(&mut self, log: &AppLog) {
        let keys = &self.apps.keys;
        let wrong = (keys.newest - RECENT_KEYS..=keys.newest).map(name).find(|name| {
            let Some(known) = log.keys().get(name) else {
                return keys
                    .given
                    .get(name)
                    .is_some_and(|given| given.position == 0 && given.number <= log.last().number);
            };
            let is_its_command = |applied: &Applied| {
                (!applied.skipped || known.is_skipped)
                    && keys.proposed.get(&applied.caller.call).is_some_and(|used| used.name == name)
            };
            known.last > log.last().number
                || log.command(known.last).is_some_and(|applied| !is_its_command(applied))
        });
        if let Some(name) = wrong {
            let what = format!("{name:?} is {:?} after command {}", log.keys().get(&name), log.last().number);
            self.broken("a key is known exactly if its command is applied", what);
        }
    }
}

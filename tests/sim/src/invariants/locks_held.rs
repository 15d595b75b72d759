//! A lock has one holder, who keeps it until it is released, and a call that gives up alone leaves no key.

use std::collections::{BTreeMap, BTreeSet};

use outrigger_core::types::Revision;

use super::Invariant;
use crate::observation::{Leased, LockFact, Locked, Observation};

#[derive(Debug, Default)]
struct Key {
    is_rewritten: bool,
    is_granted: bool,
    /// Whether it was the oldest key at any time.
    was_first: bool,
    /// Whether something other than a release deleted it.
    is_deleted: bool,
}

/// The keys that the committed log has created, by create revision.
#[derive(Debug, Default)]
pub(super) struct LocksHeld {
    keys: BTreeMap<Revision, Key>,
    queue: BTreeSet<Revision>,
}

impl Invariant for LocksHeld {
    fn name(&self) -> &'static str {
        "a lock has one holder until it is released"
    }

    fn observe(&mut self, seen: &Observation) -> Result<(), String> {
        if matches!(seen, Observation::Leased(Leased::Unknown)) {
            // The replay of the log starts again from a snapshot.
            *self = Self::default();
        }
        let Observation::Locked(Locked { created, what }) = *seen else { return Ok(()) };
        if what == LockFact::Created {
            self.keys.insert(created, Key::default());
        }
        let Some(key) = self.keys.get_mut(&created) else { return Ok(()) };
        match what {
            LockFact::Created => drop(self.queue.insert(created)),
            LockFact::Rewritten => key.is_rewritten = true,
            LockFact::Released | LockFact::Deleted => {
                key.is_deleted = what == LockFact::Deleted;
                self.queue.remove(&created);
            }
            LockFact::Granted if !key.was_first => {
                return Err(format!("the key of revision {created} was granted behind an older key"));
            }
            LockFact::Granted => key.is_granted = true,
            LockFact::GivenUp if !key.is_rewritten && self.queue.contains(&created) => {
                return Err(format!("the only call of the key of revision {created} gave up and left it"));
            }
            LockFact::GivenUp => {}
        }
        if key.is_granted && key.is_deleted {
            return Err(format!("the key of revision {created} was granted, and deleted without a release"));
        }
        if let Some(first) = self.queue.first().and_then(|first| self.keys.get_mut(first)) {
            first.was_first = true;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::traces::*;
    use super::LockFact::{Created, Deleted, GivenUp, Granted, Released, Rewritten};
    use super::*;

    const NAME: &str = "a lock has one holder until it is released";

    fn trace(facts: &[(i64, LockFact)]) -> Vec<Observation> {
        facts.iter().map(|&(at, what)| Observation::Locked(Locked { created: Revision(at), what })).collect()
    }

    #[test]
    fn a_grant_out_of_turn() {
        breaks_only(NAME, &trace(&[(2, Created), (3, Created), (3, Granted)]));
        breaks_only(NAME, &trace(&[(2, Created), (3, Created), (3, Released), (2, Released), (3, Granted)]));
    }

    #[test]
    fn a_granted_key_that_is_deleted() {
        breaks_only(NAME, &trace(&[(2, Created), (2, Granted), (2, Deleted)]));
        breaks_only(NAME, &trace(&[(2, Created), (2, Deleted), (2, Granted)]));
    }

    #[test]
    fn a_key_that_is_left_behind() {
        breaks_only(NAME, &trace(&[(2, Created), (2, GivenUp)]));
    }

    #[test]
    fn late_grants_and_keys_that_calls_share() {
        breaks_nothing(&trace(&[(2, Created), (3, Created), (2, Released), (3, Granted), (2, Granted)]));
        breaks_nothing(&trace(&[(2, Created), (2, Rewritten), (2, GivenUp), (2, Deleted), (2, GivenUp)]));
    }
}

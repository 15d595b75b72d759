//! Applies an [`Amend`]: the only change of keys that creates no revision.

use crate::mvcc::commands::amend_command::{Amend, MAX_AMENDED_KEYS};
use crate::mvcc::response::{KeyValue, KvRefusal};
use crate::mvcc::state::row::{Mark, Meta, Row};
use crate::mvcc::state::view::View;
use crate::mvcc::values::spill::Spill;
use crate::types::{Index, LeaseId};

impl Amend {
    pub(in crate::mvcc) fn apply(
        &self,
        view: &mut View,
        spill: &mut Spill,
        index: Index,
    ) -> Result<(), KvRefusal> {
        let is_unwritten = view.revision == self.revision && view.compacted == self.revision;
        let is_valid =
            self.pairs.len() <= MAX_AMENDED_KEYS && self.pairs.iter().all(|pair| self.is_valid(pair));
        // Two writes of one revision need different numbers, also if they arrive in different commands.
        let first_sub = index.0.saturating_mul(MAX_AMENDED_KEYS as u64);
        let first_sub = i32::try_from(first_sub).ok().filter(|_| is_unwritten && is_valid);
        let first_sub = first_sub.ok_or(KvRefusal::NotAmendable)?.cast_unsigned();
        for (sub, pair) in (first_sub..).zip(&self.pairs) {
            view.erase(&pair.key);
            let KeyValue { create_revision, mod_revision, version, .. } = *pair;
            if version > 0 {
                // As in the import of a snapshot, a key outlives a lease that is missing.
                let lease = view.leases.get(LeaseId(pair.lease)).map_or(0, |lease| lease.id.0);
                let mark = Mark { revision: mod_revision, sub };
                let meta = Meta { create_revision, version, lease };
                view.install_unlogged(&Row::put(
                    mark,
                    &pair.key,
                    meta,
                    &pair.value,
                    spill.place(&pair.value),
                ));
            }
        }
        Ok(())
    }

    /// A row that does not parse would make the next snapshot unreadable.
    fn is_valid(&self, pair: &KeyValue) -> bool {
        let KeyValue { create_revision, mod_revision, version, lease, .. } = *pair;
        let is_past =
            version > 0 && (1..=mod_revision).contains(&create_revision) && mod_revision < self.revision;
        let parses = || {
            let row = Row::put(
                Mark::start_of(mod_revision),
                &pair.key,
                Meta { create_revision, version, lease },
                &[],
                None,
            );
            row.is_valid()
        };
        version == 0 || (is_past && parses())
    }
}

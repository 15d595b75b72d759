//! What to do about an entry whose value no member has supplied, when no member has applied it either.
//!
//! An entry fails only if no member has ever applied it and none ever will: each must have persisted a hold. If one may have applied it, its
//! outcome must not change. Checksums then reproduce it, unless it orders values; such an entry waits for a copy or a restore.

use outrigger_mutants::mutant;
use outrigger_storage::snapshot_store::Hold;

use super::board::Standing;

/// A member that was in the cluster at the entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Witness {
    /// It waits at the entry, and lacks the value.
    Waits(Standing),
    /// It may yet supply the value or apply the entry.
    Undecided,
    Silent,
    Removed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Decision {
    Wait,
    Hold,
    Fail,
    ByChecksum,
    /// A member may have applied the entry, and only the value can tell with which outcome.
    Refuse,
}

/// `is_confirmed`: a person has given the value up.
pub(super) fn decide(
    own: Standing,
    others: &[Witness],
    is_decided_by_checksums: bool,
    is_confirmed: bool,
) -> Decision {
    let has = |wanted| others.contains(&wanted) || Witness::Waits(own) == wanted;
    let is_silent = has(Witness::Silent) && !mutant!(SilentMemberHolds);
    // A confirmed hold may be for an entry that has been applied.
    let may_be_applied = is_silent
        || has(Witness::Removed)
        || has(Witness::Waits(Standing::Replaying))
        || has(Witness::Waits(Standing::Held(Hold::Confirmed)));
    if has(Witness::Undecided) {
        Decision::Wait
    } else if !may_be_applied {
        if has(Witness::Waits(Standing::Unapplied)) { Decision::Hold } else { Decision::Fail }
    } else if !is_decided_by_checksums {
        if mutant!(ConfirmedEntryFails) && is_confirmed && !is_silent {
            Decision::ByChecksum
        } else {
            Decision::Refuse
        }
    } else if is_silent && !is_confirmed {
        Decision::Wait
    } else {
        Decision::ByChecksum
    }
}

#[cfg(test)]
mod tests {
    use super::Decision::{ByChecksum, Fail, Refuse, Wait};
    use super::Standing::{Held, Replaying, Unapplied};
    use super::Witness::{Removed, Silent, Undecided, Waits};
    use super::*;

    #[test]
    fn an_entry_fails_only_once_no_member_can_have_applied_it() {
        let held = Held(Hold::Unapplied);
        let keeps_outcome = [Refuse, ByChecksum, Refuse, ByChecksum];
        // The decisions for an ordering and for an equality, without and then with a person's confirmation.
        let table = [
            (Unapplied, Waits(held), [Decision::Hold; 4]),
            (held, Waits(Unapplied), [Decision::Hold; 4]),
            (held, Waits(held), [Fail; 4]),
            (held, Undecided, [Wait; 4]),
            (held, Silent, [Refuse, Wait, Refuse, ByChecksum]),
            (held, Removed, keeps_outcome),
            (held, Waits(Replaying), keeps_outcome),
            (Replaying, Waits(held), keeps_outcome),
            (held, Waits(Held(Hold::Confirmed)), keeps_outcome),
        ];
        for (own, other, expected) in table {
            let cases = [(false, false), (true, false), (false, true), (true, true)];
            let found =
                cases.map(|(is_equality, is_confirmed)| decide(own, &[other], is_equality, is_confirmed));
            assert_eq!(found, expected, "{own:?} beside {other:?}");
        }
    }
}

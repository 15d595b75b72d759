//! What to do about an entry whose value no member has supplied, when no member has applied it either.
//!
//! An entry fails only if no member has ever applied it and none ever will: each must have persisted a hold. If one may have applied it, its
//! outcome must not change. Checksums then reproduce it, unless it orders values; only a person may fail such an entry.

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
    Hold(Hold),
    Fail,
    ByChecksum,
}

/// `is_confirmed`: a person has given the value up.
pub(super) fn decide(
    own: Standing,
    others: &[Witness],
    is_decided_by_checksums: bool,
    is_confirmed: bool,
) -> Decision {
    const CONFIRMED: Witness = Witness::Waits(Standing::Held(Hold::Confirmed));
    let all = || others.iter().copied().chain([Witness::Waits(own)]);
    let has = |wanted| all().any(|witness| witness == wanted);
    if has(Witness::Undecided) {
        Decision::Wait
    } else if has(Witness::Silent) && !mutant!(SilentMemberHolds) {
        // It may return with the entry applied, so the entry must not fail.
        if is_confirmed && is_decided_by_checksums { Decision::ByChecksum } else { Decision::Wait }
    } else if !has(Witness::Waits(Standing::Replaying)) && !has(Witness::Removed) && !has(CONFIRMED) {
        if has(Witness::Waits(Standing::Unapplied)) {
            Decision::Hold(Hold::Unapplied)
        } else {
            Decision::Fail
        }
    } else if is_decided_by_checksums || all().all(|witness| matches!(witness, CONFIRMED | Witness::Removed))
    {
        Decision::ByChecksum
    } else if is_confirmed || has(CONFIRMED) {
        Decision::Hold(Hold::Confirmed)
    } else {
        Decision::Wait
    }
}

#[cfg(test)]
mod tests {
    use super::Decision::{ByChecksum, Fail, Wait};
    use super::Standing::{Held, Replaying, Unapplied};
    use super::Witness::{Removed, Silent, Undecided, Waits};
    use super::*;

    #[test]
    fn an_entry_fails_only_once_no_member_can_have_applied_it() {
        let (held, confirmed) = (Held(Hold::Unapplied), Held(Hold::Confirmed));
        let (hold, confirm) = (Decision::Hold(Hold::Unapplied), Decision::Hold(Hold::Confirmed));
        // The decisions for an ordering and for an equality, without and then with a person's confirmation.
        let table = [
            (Unapplied, Waits(held), [hold; 4]),
            (held, Waits(Unapplied), [hold; 4]),
            (held, Waits(held), [Fail; 4]),
            (held, Undecided, [Wait; 4]),
            (held, Silent, [Wait, Wait, Wait, ByChecksum]),
            (held, Removed, [Wait, ByChecksum, confirm, ByChecksum]),
            (held, Waits(Replaying), [Wait, ByChecksum, confirm, ByChecksum]),
            (Replaying, Waits(held), [Wait, ByChecksum, confirm, ByChecksum]),
            (Replaying, Waits(confirmed), [confirm, ByChecksum, confirm, ByChecksum]),
            (confirmed, Waits(confirmed), [ByChecksum; 4]),
            (confirmed, Removed, [ByChecksum; 4]),
        ];
        for (own, other, expected) in table {
            let cases = [(false, false), (true, false), (false, true), (true, true)];
            let found =
                cases.map(|(is_equality, is_confirmed)| decide(own, &[other], is_equality, is_confirmed));
            assert_eq!(found, expected, "{own:?} beside {other:?}");
        }
    }
}

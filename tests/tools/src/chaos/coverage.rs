//! Which kinds of faults the watchers went through: a history that was never in danger proves nothing.

use std::collections::BTreeSet;

use outrigger_tests::history::Revision;

use crate::watchers::judge::Call;

/// A fault that is over.
#[derive(Clone, Debug)]
pub(super) struct Past {
    /// The name of its kind.
    pub(super) kind: &'static str,
    /// The client address of the member that was hit.
    pub(super) member: String,
    /// A revision from before it.
    pub(super) before: Revision,
    /// A revision from after it.
    pub(super) after: Revision,
}

/// The kinds that no watcher went through.
///
/// A watcher went through a fault if it watched through the member that was hit, in one call from before the fault to after it.
#[must_use]
pub(super) fn missed(faults: &[Past], calls: &[Call]) -> BTreeSet<&'static str> {
    let went_through = |fault: &&Past| {
        calls.iter().any(|call| {
            let from_before = call.created_at.is_some_and(|created| created <= fault.before);
            call.member == fault.member && from_before && call.position > Some(fault.after)
        })
    };
    let met: BTreeSet<&str> = faults.iter().filter(went_through).map(|fault| fault.kind).collect();
    faults.iter().map(|fault| fault.kind).filter(|kind| !met.contains(kind)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fault_is_met_by_a_call_through_its_member_from_before_it_to_after_it() {
        let fault = |kind, member: &str| Past {
            kind,
            member: member.into(),
            before: Revision(5),
            after: Revision(9),
        };
        let faults = [fault("kill", "a"), fault("kill", "b"), fault("pause", "b")];
        let call = |member: &str, created, position| Call {
            member: member.into(),
            created_at: Some(Revision(created)),
            position: Some(Revision(position)),
        };
        for (calls, kinds) in [
            (vec![call("a", 5, 10)], vec!["pause"]),
            (vec![call("b", 5, 10)], vec![]),
            (vec![call("b", 6, 10), call("b", 5, 9), call("", 5, 10)], vec!["kill", "pause"]),
        ] {
            assert_eq!(missed(&faults, &calls), BTreeSet::from_iter(kinds), "{calls:?}");
        }
    }
}

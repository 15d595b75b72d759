//! Keeps a rolling update away from sidecars that are too old for it.
//!
//! A current member works only beside the previous release, and a singleton's pods would keep their older wrappers. So an older cluster
//! is upgraded cold: a hibernation stops all members, and they wake with the current image.

use super::live::volumes_terminating;
use super::sizes;
use super::step::{Decision, Step};
use super::wait::Wait;
use crate::facts::{Facts, Report};
use crate::ids::{PodId, Pool, quorum};

/// The major and minor version of the oldest sidecar that a rolling update may start from.
pub const OLDEST_SIDECAR: (u32, u32) = (0, 5);

/// Whether the quorum depends on sidecars that are too old. The pod template must then stay, or a recreated pod could not rejoin.
///
/// A recovery restarts all members too, so it needs no hibernation.
#[must_use]
pub fn needs_cold_upgrade(facts: &Facts) -> bool {
    let supported = facts.reports().filter(|(_, report)| !is_too_old(report)).count();
    too_old(facts).next().is_some()
        && supported < quorum(facts.voter_pods().count())
        && !facts.is_stopped()
        && !facts.recovery.is_active()
}

/// Takes the place of every other step while such a sidecar runs.
pub(super) fn decide(facts: &Facts) -> Option<Decision> {
    let (first, report) = too_old(facts).next().filter(|_| !facts.is_stopped())?;
    if facts.hibernated {
        // A member that is down must not prevent the upgrade.
        return Some(volumes_terminating(facts).map_or(sizes::set(facts, Pool::Main, 0), Decision::Wait));
    }
    let is_outdated =
        facts.pods.get(&first).is_some_and(|pod| pod.outdated) && !facts.terminating.contains(&first);
    let others_serve = facts.voter_pods().all(|(pod, fact)| pod == first || fact.serves);
    if is_outdated && others_serve && facts.restart_outdated && !needs_cold_upgrade(facts) {
        return Some(Decision::Act(Step::RestartPod { pod: first }));
    }
    let pods = facts.names(too_old(facts).map(|(pod, _)| pod));
    Some(Decision::Wait(Wait::ColdUpgradeNeeded { pods, version: report.version.clone() }))
}

fn too_old(facts: &Facts) -> impl Iterator<Item = (PodId, &Report)> {
    facts
        .pods
        .iter()
        .filter_map(|(pod, fact)| Some((*pod, fact.report().filter(|report| is_too_old(report))?)))
}

/// Whether the sidecar is known to be from before the previous release.
///
/// A version that cannot be read does not count, because no hibernation would end the wait for it.
pub(super) fn is_too_old(report: &Report) -> bool {
    release(report).is_some_and(|release| release < OLDEST_SIDECAR)
}

/// Whether the sidecar is known to be of the previous release or a later one.
pub(super) fn is_supported(report: &Report) -> bool {
    release(report).is_some_and(|release| release >= OLDEST_SIDECAR)
}

fn release(report: &Report) -> Option<(u32, u32)> {
    let mut numbers = report.version.split('.');
    Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::decide::fixture::*;
    use crate::decide::tests::{act, wait};

    /// Three outdated pods, of which these have a sidecar that is too old.
    fn with_old(ordinals: &[u8]) -> Facts {
        let mut facts = healthy(3);
        facts.pods.values_mut().for_each(|pod| pod.outdated = true);
        for ordinal in ordinals {
            edit(&mut facts, *ordinal, |report| report.version = "0.4.0".to_owned());
        }
        facts
    }

    #[test]
    fn a_cluster_of_old_sidecars_is_not_rolled_but_hibernates_even_with_a_member_down() {
        for (old, is_one_down) in [(&[0, 1, 2][..], false), (&[0, 1], false), (&[0, 1], true), (&[0], true)] {
            let mut facts = with_old(old);
            if is_one_down {
                silence(&mut facts, 2);
            }
            let wait = wait(&facts);
            assert!(needs_cold_upgrade(&facts) && wait.needs_a_person(), "{wait}");
            assert!(wait.to_string().contains("set spec.hibernated to true"), "{wait}");
            facts.hibernated = true;
            assert_eq!(act(&facts), Step::SetPods { pool: Pool::Main, from: 3, to: 0 });
            facts.pools[Pool::Main].pods_wanted = 0;
            assert!(!needs_cold_upgrade(&facts), "the stopped StatefulSet gets the current image");
        }
    }

    #[test]
    fn one_old_sidecar_beside_a_supported_quorum_is_replaced_first() {
        let mut facts = with_old(&[1]);
        assert!(!needs_cold_upgrade(&facts));
        assert_eq!(act(&facts), Step::RestartPod { pod: PodId::main(1) });
        facts.pods.get_mut(&PodId::main(1)).unwrap().outdated = false;
        assert!(matches!(wait(&facts), Wait::ColdUpgradeNeeded { .. }), "the spec names the old image");
    }

    #[test]
    fn versions_are_compared_as_numbers() {
        for (version, expected) in [
            ("0.1.0", true),
            ("0.4.9", true),
            ("0.5.0", false),
            ("0.10.0", false),
            ("1.0.0", false),
            ("", false),
        ] {
            let mut facts = healthy(1);
            edit(&mut facts, 0, |report| report.version = version.to_owned());
            assert_eq!(needs_cold_upgrade(&facts), expected, "{version}");
        }
    }
}

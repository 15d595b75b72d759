//! The condition `Degraded` for data that is damaged, lost, or not known to be a complete copy of etcd's.

use outrigger_proto::integrity::{AWAITED_VALUE_REMEDY, DAMAGE_REMEDY, LOST_KEYS_REMEDY};
use outrigger_proto::migration;

use crate::cluster::facts::{Facts, Integrity};
use crate::crd::conditions::{Reason, Verdict};

/// The [`verdict`], if clients miss data because of it. Damage that another copy repairs does not count.
pub(super) fn wrong_data(facts: &Facts) -> Option<Verdict> {
    let reasons = [Reason::ValueAwaited, Reason::KeysLost, Reason::MigrationUnverified];
    verdict(facts).filter(|found| reasons.contains(&found.reason))
}

/// The most urgent finding gives the reason, and the message has all of them.
pub(super) fn verdict(facts: &Facts) -> Option<Verdict> {
    let reports = || facts.all_reports().filter_map(|(pod, report)| Some((pod, report.integrity?)));
    let pods = |matches: fn(&Integrity) -> bool| {
        let pods = Vec::from_iter(reports().filter(|(_, found)| matches(found)).map(|(pod, _)| pod));
        (!pods.is_empty()).then(|| pods.join(", "))
    };
    let lost_keys = reports().map(|(_, found)| found.lost_keys).max().filter(|keys| *keys > 0);
    // A member that is behind has an older record.
    let newest = facts.all_reports().map(|(_, report)| report).max_by_key(|report| report.applied);
    let migration = newest.map(|report| &report.migration_problem).filter(|problem| !problem.is_empty());
    let replacement = if facts.wanted_voters().voter_count() < 3 {
        "set spec.replicas to 3, so that it can be replaced"
    } else {
        "it is replaced according to spec.repair while all other members are healthy"
    };
    let findings = [
        pods(|found| found.awaited_value.is_some()).map(|pods| {
            Verdict::yes(
                Reason::ValueAwaited,
                format!("{pods} cannot apply writes without a damaged value: {AWAITED_VALUE_REMEDY}"),
            )
        }),
        lost_keys.map(|keys| {
            Verdict::yes(
                Reason::KeysLost,
                format!("keys whose value no member has: {keys}; {LOST_KEYS_REMEDY}"),
            )
        }),
        migration.map(|problem| {
            Verdict::yes(Reason::MigrationUnverified, format!("{problem}: {}", migration::REMEDY))
        }),
        pods(|found| found.failing_for.is_some()).map(|pods| {
            Verdict::yes(Reason::VolumeFailing, format!("the volume of {pods} keeps failing: {replacement}"))
        }),
        pods(|found| found.damaged_files > 0).map(|pods| {
            Verdict::yes(
                Reason::FilesDamaged,
                format!("damaged files of {pods} are not repaired yet: {DAMAGE_REMEDY}"),
            )
        }),
    ];
    findings
        .into_iter()
        .flatten()
        .reduce(|first, next| Verdict { message: format!("{}; {}", first.message, next.message), ..first })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
    use outrigger_plan::decide::fixture::{edit, healthy};

    use super::*;
    use crate::cluster::ids::Index;
    use crate::cluster::status::{Context, decide};
    use crate::crd::{Phase, RaftClusterStatus, conditions};

    #[test]
    fn damage_degrades_a_cluster_with_the_most_urgent_reason_and_its_remedy() {
        let damaged = Integrity { damaged_files: 1, ..Integrity::default() };
        for (integrity, reason, remedy) in [
            (damaged, "FilesDamaged", "free space"),
            (Integrity { failing_for: Some(Duration::ZERO), ..damaged }, "VolumeFailing", "spec.replicas"),
            (Integrity { lost_keys: 2, ..damaged }, "KeysLost", "outrigger lost list"),
            (
                Integrity { awaited_value: Some(Index(7)), lost_keys: 2, ..damaged },
                "ValueAwaited",
                "start the missing members",
            ),
        ] {
            let mut facts = healthy(1);
            edit(&mut facts, 0, |report| report.integrity = Some(integrity));
            let (previous, now) = (RaftClusterStatus::default(), Time(<_>::default()));
            let (_, status) = decide(&facts, Context { previous: &previous, generation: None, now: &now });
            let found = status.conditions.iter().find(|found| found.type_ == conditions::DEGRADED).unwrap();
            assert_eq!(
                (status.phase, &*found.status, &*found.reason),
                (Some(Phase::Degraded), "True", reason)
            );
            assert!(found.message.contains(remedy), "{}", found.message);
        }
    }

    #[test]
    fn a_cluster_is_not_ready_for_as_long_as_clients_miss_data() {
        let now = Time(<_>::default());
        let status = |facts: &Facts, previous: &RaftClusterStatus| {
            decide(facts, Context { previous, generation: None, now: &now }).1
        };
        let ready = |status: &RaftClusterStatus| {
            let found = status.conditions.iter().find(|found| found.type_ == conditions::READY).unwrap();
            format!("{} {}", found.status, found.reason)
        };
        let intact = Integrity::default();
        for (integrity, migration, expected) in [
            (Integrity { damaged_files: 1, ..intact }, "", "True Settled"),
            (Integrity { lost_keys: 1, damaged_files: 1, ..intact }, "", "False KeysLost"),
            (Integrity { awaited_value: Some(Index(7)), ..intact }, "", "False ValueAwaited"),
            (intact, migration::UNFINISHED, "False MigrationUnverified"),
        ] {
            let mut facts = healthy(1);
            edit(&mut facts, 0, |report| {
                (report.integrity, report.migration_problem) = (Some(integrity), migration.to_owned());
            });
            let found = status(&facts, &RaftClusterStatus::default());
            assert_eq!(ready(&found), expected);
            assert_eq!(ready(&status(&healthy(1), &found)), "True Settled", "after {expected}");
        }
    }
}

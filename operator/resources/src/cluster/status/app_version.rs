//! The application's versions in the status. An application that declares none gets no fields.

use crate::cluster::facts::{Facts, Report, StateMachine};
use crate::crd::{ApplicationVersionStatus, RaftClusterStatus, VersionRange};

/// The next value of `status.applicationVersion`. Without a leader it keeps the version, unless a recovery has replaced the cluster.
pub(super) fn of_cluster(
    facts: &Facts,
    leader: Option<&Report>,
    previous: &RaftClusterStatus,
) -> Option<ApplicationVersionStatus> {
    let Some(leader) = leader else {
        let is_same = previous.cluster_id == facts.founding.cluster().map(|cluster| cluster.to_string());
        let current = previous.application_version.as_ref().filter(|_| is_same)?.current;
        return Some(ApplicationVersionStatus { current, next: None, message: None });
    };
    let machines = || facts.all_reports().filter_map(|(_, report)| report.application.as_ref());
    // The leader may be an arbiter, which reports no state machine.
    let machine = leader.application.as_ref().or_else(|| machines().max_by_key(|machine| machine.version))?;
    let next = machine.next_version.as_ref();
    machines().any(has_versions).then(|| ApplicationVersionStatus {
        current: machine.version.into(),
        next: next.map(|next| next.version.into()),
        message: next.map(|next| next.message.clone()).filter(|message| !message.is_empty()),
    })
}

/// The value of a member's `supportedVersions`.
pub(super) fn supported(report: &Report, leader: Option<&Report>) -> Option<VersionRange> {
    let range = report.application.as_ref()?.supported.as_ref()?;
    let mut machines = leader.into_iter().chain([report]).filter_map(|report| report.application.as_ref());
    machines
        .any(has_versions)
        .then(|| VersionRange { min: (*range.start()).into(), max: (*range.end()).into() })
}

fn has_versions(machine: &StateMachine) -> bool {
    machine.version > 0
        || machine.next_version.is_some()
        || machine.supported.as_ref().is_some_and(|range| *range.end() > 0)
}

#[cfg(test)]
mod tests {
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
    use k8s_openapi::jiff::Timestamp;

    use super::super::{Context, decide};
    use super::*;
    use crate::cluster::facts::Application::{UnsupportedVersion, Well};
    use crate::cluster::facts::NextVersion;
    use crate::cluster::founding::Founding;
    use crate::cluster::ids::Pool;
    use crate::cluster::plan::fixture::*;
    use crate::crd::Phase;

    fn status(facts: &Facts, previous: &RaftClusterStatus) -> RaftClusterStatus {
        decide(facts, Context { previous, generation: Some(1), now: &Time(Timestamp::UNIX_EPOCH) }).1
    }

    #[test]
    fn versions_appear_once_a_replica_declares_one() {
        let mut facts = healthy(3);
        run_replicas(&mut facts, 0, &[Well; 3]);
        edit_machine(&mut facts, 0, |machine| machine.supported = Some(0..=0));
        let before = status(&facts, &RaftClusterStatus::default());
        assert_eq!((&before.application_version, before.members[0].supported_versions), (&None, None));
        edit_machine(&mut facts, 2, |machine| machine.supported = Some(0..=1));
        let next = NextVersion { version: 1, message: "orders-0 is too old".to_owned() };
        edit_machine(&mut facts, 1, |machine| machine.next_version = Some(next));
        let after = status(&facts, &before);
        let ranges = [0, 2].map(|pod| after.members[pod].supported_versions.unwrap().to_string());
        assert_eq!(ranges, ["0", "0-1"]);
        let version = after.application_version.unwrap().to_string();
        assert_eq!(version, "version 0; version 1 is pending: orders-0 is too old");
    }

    #[test]
    fn the_version_outlasts_the_pods_but_not_the_cluster() {
        let mut facts = healthy(3);
        run_replicas(&mut facts, 2, &[Well; 3]);
        let before = status(&facts, &RaftClusterStatus::default());
        edit(&mut facts, 1, |leader| leader.application = None);
        assert_eq!(status(&facts, &before).application_version, before.application_version);
        facts.pods.clear();
        assert_eq!(status(&facts, &before).application_version.unwrap().current, 2);
        facts.founding = Founding::Latched(cluster(B));
        assert_eq!(status(&facts, &before).application_version, None);
    }

    #[test]
    fn a_refused_learner_degrades_the_cluster_with_its_members_message() {
        let mut facts = with_learners(healthy(3), 1);
        run_replicas(&mut facts, 2, &[Well; 3]);
        edit_machine(&mut facts, Pool::Learners.pod(0), |machine| {
            (machine.version, machine.state) = (2, UnsupportedVersion)
        });
        edit(&mut facts, Pool::Learners.pod(0), |report| {
            report.application_failure = "1 is not 2".to_owned()
        });
        let status = status(&facts, &RaftClusterStatus::default());
        assert_eq!(status.phase, Some(Phase::Degraded));
        let found = status.conditions.iter().find(|found| found.reason == "UnsupportedVersion").unwrap();
        assert!(found.message.ends_with("orders-learners-0: 1 is not 2"), "{found:?}");
    }
}

//! Combines the members' `WatchLeader` streams into one answer.
//!
//! The response with the highest version wins, so a member that lags or was frozen cannot move the label back.

use std::collections::BTreeMap;

use outrigger_proto::v1::WatchLeaderResponse;

use crate::crd::leader_service::LeaderServiceStatus;

/// What is known about the leader.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Leader {
    /// No member has answered yet, and not all have failed.
    #[default]
    Pending,
    /// This pod leads.
    Pod(String),
    /// The arbiter leads. It has no application to route to.
    Arbiter,
    /// The key does not exist, or the election has no candidate.
    Nobody,
    /// The value names no pod of the cluster.
    Unknown,
    /// No member is reachable and has a quorum.
    Unconfirmed,
}

impl Leader {
    /// Whether the selected pod, if there is one, only holds its clients until a program is ready. That does not count as an endpoint.
    #[must_use]
    pub fn makes_clients_wait(&self, service: &LeaderServiceStatus) -> bool {
        service.gated && *self == Self::Unknown
    }
}

/// A member's stream has ended: it is unreachable, frozen or without a quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unavailable;

/// The state of all streams for one request.
#[derive(Debug, Default)]
pub struct Reports {
    newest: WatchLeaderResponse,
    /// By pod: the outcome of its last message, or `None` before the first.
    streams: BTreeMap<String, Option<Result<(), Unavailable>>>,
}

impl Reports {
    /// Sets the pods that are asked.
    pub fn expect(&mut self, pods: impl IntoIterator<Item = String>) {
        let with_outcome = |pod: String| {
            let outcome = self.streams.get(&pod).copied().flatten();
            (pod, outcome)
        };
        self.streams = pods.into_iter().map(with_outcome).collect();
    }

    /// Records a pod's response or failure.
    pub fn record(&mut self, pod: String, outcome: Result<WatchLeaderResponse, Unavailable>) {
        let outcome = outcome.map(|response| {
            if response.version >= self.newest.version {
                self.newest = response;
            }
        });
        self.streams.insert(pod, Some(outcome));
    }

    /// The version of the newest response.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.newest.version
    }

    /// The combined answer.
    #[must_use]
    pub fn leader(&self) -> Leader {
        let any = |outcome| self.streams.values().any(|found| *found == outcome);
        if any(Some(Ok(()))) {
            match (self.newest.exists, self.newest.member.as_str()) {
                (false, _) => Leader::Nobody,
                (true, "") => Leader::Unknown,
                (true, pod) => Leader::Pod(pod.to_owned()),
            }
        } else if any(None) {
            Leader::Pending
        } else {
            Leader::Unconfirmed
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reports() -> Reports {
        let mut reports = Reports::default();
        reports.expect(["a", "b"].map(str::to_owned));
        reports
    }

    fn response(version: u64, member: &str) -> WatchLeaderResponse {
        WatchLeaderResponse { version, member: member.to_owned(), exists: true }
    }

    #[test]
    fn a_late_response_does_not_move_the_leader_back() {
        let mut reports = reports();
        reports.record("b".into(), Ok(response(8, "b")));
        reports.record("b".into(), Err(Unavailable));
        reports.expect(["a".to_owned()]);
        reports.record("a".into(), Ok(response(7, "a")));
        assert_eq!((reports.leader(), reports.version()), (Leader::Pod("b".into()), 8));
        reports.record("a".into(), Ok(response(9, "")));
        assert_eq!(reports.leader(), Leader::Unknown);
        reports.record("a".into(), Ok(WatchLeaderResponse { exists: false, ..response(10, "") }));
        assert_eq!(reports.leader(), Leader::Nobody);
    }

    #[test]
    fn one_member_with_a_quorum_is_enough_and_necessary() {
        let mut reports = reports();
        reports.record("a".into(), Err(Unavailable));
        assert_eq!(reports.leader(), Leader::Pending);
        reports.record("b".into(), Ok(response(1, "a")));
        assert_eq!(reports.leader(), Leader::Pod("a".into()));
        reports.record("b".into(), Err(Unavailable));
        assert_eq!(reports.leader(), Leader::Unconfirmed);
        reports.expect([]);
        assert_eq!(reports.leader(), Leader::Unconfirmed);
    }
}

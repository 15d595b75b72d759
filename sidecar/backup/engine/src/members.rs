//! Which member is asked for a snapshot.

use std::path::Path;
use std::time::Duration;

use futures::future::join_all;
use outrigger_backup::ConnectRetry;
use outrigger_connect::{ConnectError, Endpoints};
use outrigger_proto::v1::{Phase, Role, SnapshotRequest, StatusResponse};
use outrigger_text::error_chain;

use super::connection::{Connection, Content};
use super::error::RestoreError;
use super::reporter::Reporter;

/// The lag in entries up to which a follower is in step, as for the operator.
const IN_STEP_ENTRIES: u64 = 1_024;

/// A member writes the whole file before it answers: it has so long, and longer for many keys.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(300);
/// What a slow disk writes in a second.
pub(super) const SLOW_BYTES_A_SECOND: u64 = 10 << 20;

/// A member that can be asked.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Candidate {
    pub(super) address: String,
    pub(super) status: StatusResponse,
}

impl Candidate {
    /// Streams the member's state into a file.
    pub(super) async fn receive(
        &self,
        endpoints: &Endpoints,
        (content, linearizable): (Content, bool),
        to: &Path,
        reporter: &dyn Reporter,
    ) -> Result<(), RestoreError> {
        let size = u64::try_from(self.status.db_size_bytes).unwrap_or(0);
        let within = SNAPSHOT_TIMEOUT + Duration::from_secs(size / SLOW_BYTES_A_SECOND);
        let mut connection = Connection::open(endpoints, &self.address, Some(within)).await?;
        connection.receive(content, SnapshotRequest { linearizable }, to, reporter).await.map(drop)
    }
}

/// Asks all members for their status; those that can give a snapshot, the best first.
///
/// # Errors
/// `NoSnapshot` if there is none until `--connect-retry` has passed.
pub(super) async fn candidates(
    endpoints: &Endpoints,
    members: &[String],
    connect_retry: Duration,
) -> Result<Vec<Candidate>, RestoreError> {
    ConnectRetry::within(connect_retry).run(|| ask_all(endpoints, members), RestoreError::is_temporary).await
}

pub(super) async fn ask_all(
    endpoints: &Endpoints,
    members: &[String],
) -> Result<Vec<Candidate>, RestoreError> {
    let mut problems = Vec::new();
    let mut answers = Vec::new();
    for (address, answer) in
        members.iter().zip(join_all(members.iter().map(|address| status(endpoints, address))).await)
    {
        match answer {
            Ok(status) if is_serving(&status) => answers.push(Candidate { address: address.clone(), status }),
            Ok(status) => {
                problems.push(format!("{address} is not serving: {}{}", status.waiting_for, status.fault))
            }
            // The certificate is the same for every member.
            Err(error @ RestoreError::Connect(ConnectError::Certificates { .. })) => return Err(error),
            Err(error) => problems.push(error_chain(&error)),
        }
    }
    let answers = in_order(answers);
    if answers.is_empty() { Err(RestoreError::NoSnapshot { problems }) } else { Ok(answers) }
}

async fn status(endpoints: &Endpoints, address: &str) -> Result<StatusResponse, RestoreError> {
    let mut connection = Connection::open(endpoints, address, None).await?;
    connection.status().await
}

fn is_serving(status: &StatusResponse) -> bool {
    status.phase() == Phase::Member && status.formed
}

/// Followers that are in step by their leader's word, then the leader, then the others. Of equal ones the most advanced is first.
fn in_order(mut candidates: Vec<Candidate>) -> Vec<Candidate> {
    let leaders = candidates.iter().filter(|member| member.status.role() == Role::Leader);
    let leader = leaders.max_by_key(|member| member.status.term).map(|member| member.status.clone());
    let rank = |status: &StatusResponse| {
        let Some(leader) = &leader else { return 0 };
        if status.member_id == leader.member_id {
            return 1;
        }
        let known = leader.members.iter().find(|member| member.id == status.member_id);
        let applied = status.applied_index.saturating_add(IN_STEP_ENTRIES) >= leader.commit_index;
        let is_in_step =
            known.is_some_and(|member| member.active && member.lag <= IN_STEP_ENTRIES) && applied;
        if is_in_step { 0 } else { 2 }
    };
    candidates.sort_by_key(|member| {
        let StatusResponse { term, applied_index, .. } = member.status;
        (rank(&member.status), std::cmp::Reverse((term, applied_index)))
    });
    // A disk of a former cluster may answer under one of the names.
    let cluster =
        leader.as_ref().or(candidates.first().map(|first| &first.status)).map(|status| status.cluster_id);
    candidates.retain(|member| Some(member.status.cluster_id) == cluster);
    candidates
}

#[cfg(test)]
mod tests {
    use outrigger_proto::v1::Member;

    use super::*;

    fn member(id: u64, role: Role, applied_index: u64) -> Candidate {
        let status = StatusResponse {
            cluster_id: 7,
            member_id: id,
            role: role.into(),
            applied_index,
            commit_index: 5_000,
            term: 3,
            ..StatusResponse::default()
        };
        Candidate { address: id.to_string(), status }
    }

    fn leading(members: [(u64, u64, bool); 2]) -> Candidate {
        let mut leader = member(1, Role::Leader, 5_000);
        let known = members.map(|(id, lag, active)| Member { id, lag, active, ..Member::default() });
        leader.status.members = known.to_vec();
        leader
    }

    fn order(candidates: Vec<Candidate>) -> Vec<u64> {
        in_order(candidates).iter().map(|member| member.status.member_id).collect()
    }

    #[test]
    fn a_follower_in_step_is_asked_before_the_leader_and_one_that_lags_last() {
        let follower = |id, applied| member(id, Role::Follower, applied);
        let table = [
            (leading([(2, 9, true), (3, 2_000, true)]), 5_000, [2, 1, 3]),
            (leading([(2, 9, false), (3, 5, true)]), 5_000, [3, 1, 2]),
            (leading([(2, 9, true), (3, 9, true)]), 5_000, [3, 2, 1]),
            (leading([(2, 9, true), (3, 9, true)]), 100, [2, 1, 3]),
        ];
        for (leader, third, expected) in table {
            assert_eq!(order(vec![leader, follower(2, 4_991), follower(3, third)]), expected);
        }
        assert_eq!(order(vec![follower(2, 10), follower(3, 30), follower(1, 20)]), [3, 1, 2], "nobody leads");
    }

    #[test]
    fn a_member_of_another_cluster_is_not_asked() {
        let mut other = member(9, Role::Follower, 9_999);
        other.status.cluster_id = 8;
        assert_eq!(order(vec![other, leading([(2, 0, true), (3, 0, true)])]), [1]);
    }
}

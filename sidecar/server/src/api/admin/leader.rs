//! `Admin.WatchLeader`: which member is the raft leader, wins an election, or is named by a key.
//!
//! Every response follows a ReadIndex, so a member without a quorum sends none. A response holds a member's name and never a value.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use outrigger_core::error::Refusal;
use outrigger_core::status::NodeStatus;
use outrigger_core::types::Revision;
use outrigger_proto::v1::watch_leader_request::Source;
use outrigger_proto::v1::{WatchLeaderRequest, WatchLeaderResponse};
use tonic::Status;

use crate::api::etcd::Holder;
use crate::api::refusals::admin_status;
use crate::handle::inbox::NodeHandle;

/// How often an unchanged response is repeated, so that the caller notices a frozen member or a lost quorum.
const REPEAT_INTERVAL: Duration = Duration::from_secs(5);
/// The shortest time between two reads, which bounds the cost of a key that is written all the time.
const MIN_INTERVAL: Duration = Duration::from_millis(25);

/// The responses to one request. They end with the first error.
///
/// `is_anonymous`: the caller has no certificate and does not use the admin socket.
pub(super) fn watch(
    node: Arc<NodeHandle>,
    request: WatchLeaderRequest,
    is_anonymous: bool,
) -> Result<BoxStream<'static, Result<WatchLeaderResponse, Status>>, Status> {
    let holder = match request.source {
        Some(Source::Key(name) | Source::Election(name)) if name.is_empty() => {
            return Err(Status::invalid_argument("the name of the key or election is empty"));
        }
        Some(Source::Key(key)) => Some(Holder::of_key(key)),
        Some(Source::Election(name)) => Some(Holder::of_election(&name)),
        None => None,
    };
    let watcher = Watcher { node, holder, is_anonymous, last: None };
    let responses = stream::unfold(Some(watcher), |watcher| async move {
        let mut watcher = watcher?;
        let response = watcher.next().await;
        let rest = response.is_ok().then_some(watcher);
        Some((response, rest))
    });
    Ok(responses.boxed())
}

struct Watcher {
    node: Arc<NodeHandle>,
    /// `None` for the raft leader.
    holder: Option<Holder>,
    is_anonymous: bool,
    /// The state that the last read saw.
    last: Option<(Arc<NodeStatus>, Revision)>,
}

impl Watcher {
    async fn next(&mut self) -> Result<WatchLeaderResponse, Status> {
        loop {
            self.changed().await.map_err(|refusal| admin_status(&refusal))?;
            if let Some(response) = self.read().await? {
                return Ok(response);
            }
        }
    }

    /// Resolves when the next read is due.
    async fn changed(&self) -> Result<(), Refusal> {
        let Some((before, revision)) = &self.last else { return Ok(()) };
        tokio::time::sleep(MIN_INTERVAL).await;
        let raft = |status: &NodeStatus| (status.term, status.leader, status.configuration_index);
        let mut statuses = self.node.status_changes();
        let raft_changed = async {
            let changed = statuses.wait_for(|status| raft(status) != raft(before)).await;
            changed.map(drop).map_err(|_| Refusal::Stopped)
        };
        let key_changed = async {
            match &self.holder {
                Some(holder) => holder.changed(&self.node, *revision).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            changed = raft_changed => changed,
            changed = key_changed => changed,
            () = tokio::time::sleep(REPEAT_INTERVAL) => Ok(()),
        }
    }

    /// A linearizable read. `None` if the raft leader is wanted and the published status does not name it.
    async fn read(&mut self) -> Result<Option<WatchLeaderResponse>, Status> {
        self.node.read_barrier().await.map_err(|refusal| admin_status(&refusal))?;
        let published = self.node.view().await.ok_or_else(|| admin_status(&Refusal::NoLeader))?;
        let status = self.node.status();
        self.last = Some((Arc::clone(&status), published.kv.revision()));
        let Some(holder) = self.holder.clone() else { return Ok(raft_leader(&status)) };
        if self.is_anonymous && published.kv.auth().is_enabled() {
            return Err(Status::permission_denied(
                "authentication is enabled, so the plaintext peer port reads no keys: turn on peer TLS",
            ));
        }
        let version = published.applied.0;
        let value = tokio::task::spawn_blocking(move || holder.value(&published.kv)).await;
        let value = value.map_err(|_| admin_status(&Refusal::Stopped))?;
        // The roster keeps a pod's name while its member is being replaced.
        let roster = status.roster.iter().map(|entry| &entry.name);
        let mut names = roster.chain(status.members.iter().map(|member| &member.route.name));
        let member = value.as_deref().and_then(|value| names.find(|name| is_named(value, name)));
        Ok(Some(WatchLeaderResponse {
            version,
            member: member.cloned().unwrap_or_default(),
            exists: value.is_some(),
        }))
    }
}

fn raft_leader(status: &NodeStatus) -> Option<WatchLeaderResponse> {
    let leader = status.members.iter().find(|member| Some(member.route.id) == status.leader)?;
    Some(WatchLeaderResponse { version: status.term.0, member: leader.route.name.clone(), exists: true })
}

/// Whether a value is a pod's name, or begins with it as in `POD.service`, `POD:8080`, `http://POD/` and `POD_uuid`.
fn is_named(value: &[u8], pod: &str) -> bool {
    let scheme = value.iter().take_while(|byte| byte.is_ascii_alphanumeric()).count();
    let host = value.get(scheme..).and_then(|rest| rest.strip_prefix(b"://")).unwrap_or(value);
    let continues_name = |byte: &u8| byte.is_ascii_alphanumeric() || *byte == b'-';
    host.strip_prefix(pod.as_bytes()).is_some_and(|rest| !rest.first().is_some_and(continues_name))
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::Ordering;

    use outrigger_core::mvcc::{Command, DeleteRange, KeyRange, KvOp, Put};
    use outrigger_core::roster::RosterEntry;
    use outrigger_core::types::{MemberId, Term};
    use tonic::Code;

    use super::*;
    use crate::api::testing;

    type Responses = BoxStream<'static, Result<WatchLeaderResponse, Status>>;

    fn open(node: &Arc<NodeHandle>, source: Option<Source>) -> Responses {
        watch(Arc::clone(node), WatchLeaderRequest { cluster_id: testing::CLUSTER.0, source }, false).unwrap()
    }

    /// The next response, which must not be a mere repetition.
    async fn next(responses: &mut Responses) -> Result<(String, bool), Status> {
        let response = tokio::time::timeout(REPEAT_INTERVAL, responses.next()).await.unwrap().unwrap()?;
        Ok((response.member, response.exists))
    }

    async fn put(node: &NodeHandle, key: &'static str, value: &'static str) {
        let put = Put { key: key.into(), value: value.into(), ..Put::default() };
        node.propose(Command::new(KvOp::Put(put))).await.unwrap();
    }

    #[test]
    fn a_value_names_a_pod_if_it_begins_with_the_whole_name() {
        for value in
            ["pg-1", "pg-1\n", "pg-1.pg-peers.shop.svc", "pg-1:5432", "https://pg-1:8008/a", "pg-1_3f6e"]
        {
            assert!(is_named(value.as_bytes(), "pg-1"), "{value}");
        }
        for value in ["", "pg-", "pg-10", "pg-1-0", "my-pg-1", "pg-1a", "pg-2/http://pg-1", "\"pg-1\""] {
            assert!(!is_named(value.as_bytes(), "pg-1"), "{value}");
        }
    }

    #[tokio::test]
    async fn a_key_is_reported_as_missing_as_a_member_or_as_unknown_without_its_value() {
        let (member, served) = testing::watched_and_applying();
        let roster = vec![RosterEntry::learner("orders-learners-0")];
        served.status.send_replace(Arc::new(NodeStatus { roster, ..testing::leader_status() }));
        let node = member.node().unwrap();
        let mut responses = open(&node, Some(Source::Key("primary".into())));
        assert_eq!(next(&mut responses).await.unwrap(), (String::new(), false));
        for (value, member) in
            [("orders-2", "orders-2"), ("secret", ""), ("orders-learners-0", "orders-learners-0")]
        {
            put(&node, "primary", value).await;
            assert_eq!(next(&mut responses).await.unwrap(), (member.to_owned(), true));
        }
    }

    #[tokio::test]
    async fn the_oldest_candidate_wins_an_election() {
        let (member, _served) = testing::watched_and_applying();
        let node = member.node().unwrap();
        for (key, value) in [("jobs-old/1", "orders-0"), ("jobs/9", "orders-1"), ("jobs/2", "orders-2")] {
            put(&node, key, value).await;
        }
        let mut responses = open(&node, Some(Source::Election("jobs".into())));
        assert_eq!(next(&mut responses).await.unwrap().0, "orders-1");
        let range = KeyRange { key: "jobs/9".into(), end: "".into() };
        node.propose(Command::new(KvOp::DeleteRange(DeleteRange { range, ..DeleteRange::default() })))
            .await
            .unwrap();
        assert_eq!(next(&mut responses).await.unwrap().0, "orders-2");
    }

    #[tokio::test]
    async fn the_raft_leader_is_reported_only_with_a_quorum() {
        let (member, served) = testing::watched_and_applying();
        let mut responses = open(&member.node().unwrap(), None);
        assert_eq!(next(&mut responses).await.unwrap().0, "orders-0");
        let elect = |term: u64, leader: u64| {
            let status =
                NodeStatus { term: Term(term), leader: Some(MemberId(leader)), ..testing::leader_status() };
            served.status.send_replace(Arc::new(status));
        };
        elect(8, 3);
        let response = responses.next().await.unwrap().unwrap();
        assert_eq!((response.member.as_str(), response.version), ("orders-2", 8));
        served.refuses_reads.store(true, Ordering::SeqCst);
        elect(9, 1);
        assert_eq!(next(&mut responses).await.unwrap_err().code(), Code::Unavailable);
        assert!(responses.next().await.is_none());
    }
}
